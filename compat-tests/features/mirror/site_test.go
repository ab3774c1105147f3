package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

const (
	testTimeout  = 90 * time.Second
	pollInterval = 100 * time.Millisecond
	// mirrorName names the mirror in tests that have only one.
	mirrorName = "dr"
)

// kafkaSource is true while TestFromApacheKafka runs. No test is parallel.
var kafkaSource bool

// TestFromApacheKafka repeats the tests whose source site is never a mirror destination.
func TestFromApacheKafka(t *testing.T) {
	kafkaSource = true
	t.Cleanup(func() { kafkaSource = false })
	testtier.Run(t, testtier.Release,
		TestCopyHasSameOffsetsAndRecords,
		TestPromoteCopiesFinalRecordsAndOffsets,
		TestFailoverFreezesRunningSourceOrStops,
		TestLeaderKillsCauseNoGapOrDuplicate,
		TestSourceTruncationIsReportedAndResynced,
	)
	testtier.Run(t, testtier.Endurance,
		TestWANSiteLossUnderTransactionalLoad,
		TestFailoverWithOpenTransactionAndCollidingIDs,
		TestPipelineSkipsNoInputAfterFailover,
		TestSourceRestoredFromBackupIsReportedAndResynced,
		TestRecordsDeletedBeforeCopyAreCounted,
		TestMissedTombstoneIsReportedAsStale,
		TestReplacedSourceDestroysNoLocalData,
		TestRPOGrowsWhileSourceIsUnreachable,
		TestLocalTopicIsNeverAdopted,
	)
}

// isolate is brokerproc.Isolate, because the sites use the default ports. It also installs the consumers.
func isolate(t *testing.T) bool {
	prereq.Need(t, prereq.Kafka, prereq.Langs)
	return brokerproc.Isolate(t, brokerproc.PrivateNetwork)
}

// network is the subnet of one site.
type network struct {
	prefix string // The first three octets, with a trailing dot.
	// wrapper prefixes a command line to run the command in the site's network namespace, if any.
	wrapper []string
}

// loopbackNetwork returns a random loopback subnet, so that all sites can use the default ports.
func loopbackNetwork() network {
	return network{prefix: fmt.Sprintf("127.%d.%d.", 1+rand.IntN(254), rand.IntN(256))}
}

func (n network) host(nodeID int) string { return n.prefix + strconv.Itoa(10+nodeID) }

// site is one cluster.
type site struct {
	*brokerproc.Cluster
	t *testing.T
	network
	client *kgo.Client
	admin  *kadm.Client
}

// siteProperties returns the broker configs of a site with n nodes.
func siteProperties(n int) []string {
	return []string{
		fmt.Sprint("default.replication.factor=", n), fmt.Sprint("min.insync.replicas=", (n+1)/2),
		"offsets.topic.num.partitions=3",
		"transaction.state.log.num.partitions=3", "auto.create.topics.enable=false", "log.cleaner.backoff.ms=200",
		"group.min.session.timeout.ms=1000",
	}
}

// startSite starts a Mini Kafka cluster of n combined nodes.
func startSite(t *testing.T, n int, properties ...string) *site {
	t.Helper()
	return startSiteOn(t, loopbackNetwork(), n, brokerproc.MiniKafka, properties...)
}

// startSource starts a cluster of the implementation that kafkaSource selects.
func startSource(t *testing.T, n int, properties ...string) *site {
	t.Helper()
	return startSiteOn(t, loopbackNetwork(), n, sourceImplementation(), properties...)
}

func sourceImplementation() brokerproc.Implementation {
	if kafkaSource {
		return brokerproc.ApacheKafka
	}
	return brokerproc.MiniKafka
}

// startSiteOn starts a cluster of n combined nodes on a network.
func startSiteOn(t *testing.T, network network, n int, impl brokerproc.Implementation, properties ...string) *site {
	t.Helper()
	spec := brokerproc.CombinedNodes(impl, n, append(siteProperties(n), properties...)...)
	spec.NodeTimeout = 2 * testTimeout
	spec.CLIWrapper = network.wrapper
	if impl == brokerproc.ApacheKafka {
		spec.Properties = append(spec.Properties, "log.initial.task.delay.ms=0")
	}
	for i := range spec.InitialNodes {
		host := network.host(i + 1)
		node := &spec.InitialNodes[i]
		node.Addr = host + ":9092"
		node.ControllerAddr = host + ":9093"
		node.Properties = []string{"minikafka.http.listeners=" + host + ":8080"}
		node.Wrapper = network.wrapper
	}
	return newSite(t, brokerproc.NewCluster(t, spec), network)
}

// newSite starts the stopped nodes of cluster and connects to it. The site's clients produce to
// Record.Partition.
func newSite(t *testing.T, cluster *brokerproc.Cluster, network network) *site {
	t.Helper()
	cluster.ClientOptions = []kgo.Opt{
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(10 * time.Millisecond), kgo.UnknownTopicRetries(-1), kgo.ProducerLinger(0),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }),
	}
	s := &site{Cluster: cluster, t: t, network: network}
	s.start()
	s.connect()
	return s
}

// connect creates the site's admin client and waits until all brokers are unfenced.
func (s *site) connect() {
	s.t.Helper()
	s.client = s.Client()
	s.admin = kadm.NewClient(s.client)
	s.AwaitUnfenced(s.Nodes...)
}

// kill sends SIGKILL to all nodes.
func (s *site) kill() { require.NoError(s.t, s.Kill()) }

// start starts all stopped nodes.
func (s *site) start() { require.NoError(s.t, s.Run()) }

// eventually retries check until it returns nil, and fails the test after testTimeout.
func eventually(t *testing.T, check func(context.Context) error) {
	t.Helper()
	brokerproc.Await(t, testTimeout, "the check to pass", check)
}

// mirror runs a `minikafka mirror` command, requires it to succeed and returns its output.
func (s *site) mirror(args ...string) string {
	s.t.Helper()
	out, status := s.RunCLI(append([]string{"mirror"}, args...)...)
	require.Zero(s.t, status, "minikafka mirror %s:\n%s", strings.Join(args, " "), out)
	return out
}

// description holds the fields of `mirror show -o json` that tests check.
type description struct {
	RPOSeconds *float64 // Nil before the first checkpoint.
	BlockedBy  string
}

func (s *site) describe() (d description) {
	s.t.Helper()
	eventually(s.t, func(context.Context) error {
		out, _ := s.RunCLI("mirror", "show", mirrorName, "-o", "json")
		if err := json.NewDecoder(strings.NewReader(out)).Decode(&d); err != nil {
			return fmt.Errorf("%w:\n%s", err, out)
		}
		return nil
	})
	return d
}

// awaitRPO waits until all initial copies are complete and the RPO is at most maxRPO.
func (s *site) awaitRPO(maxRPO time.Duration) {
	s.t.Helper()
	eventually(s.t, func(context.Context) error {
		if out, status := s.RunCLI("mirror", "show", mirrorName, "--max-rpo", maxRPO.String()); status != 0 {
			return fmt.Errorf("exit status %d:\n%.3000s", status, out)
		}
		return nil
	})
}

// awaitDescription waits until the output of `mirror show` matches pattern.
func (s *site) awaitDescription(pattern string) {
	s.t.Helper()
	eventually(s.t, func(context.Context) error {
		if out, _ := s.RunCLI("mirror", "show", mirrorName); !regexp.MustCompile(pattern).MatchString(out) {
			return fmt.Errorf("mirror show does not print %q:\n%s", pattern, out)
		}
		return nil
	})
}

// metric returns the sum of a metric's samples on all running nodes.
func (s *site) metric(name string) (sum float64) {
	s.t.Helper()
	for i, node := range s.Nodes {
		if !node.Running() {
			continue
		}
		for line := range strings.Lines(httpGet(s.t, "http://"+s.host(i+1)+":8080/metrics")) {
			if strings.HasPrefix(line, name+"{") || strings.HasPrefix(line, name+" ") {
				value, err := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' '):]), 64)
				require.NoError(s.t, err)
				sum += value
			}
		}
	}
	return sum
}

// awaitMetric waits until the sum of a metric's samples is in the closed range from low to high.
func (s *site) awaitMetric(name string, low, high float64) {
	s.t.Helper()
	eventually(s.t, func(context.Context) error {
		if got := s.metric(name); got < low || got > high {
			return fmt.Errorf("%s is %v, want %v to %v", name, got, low, high)
		}
		return nil
	})
}

func httpGet(t *testing.T, url string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	require.NoError(t, err)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return string(body)
}

// createTopic creates a topic with "key=value" configs and waits until its partitions have leaders.
func (s *site) createTopic(topic string, partitions int32, configs ...string) {
	s.t.Helper()
	values := map[string]*string{}
	for _, c := range configs {
		key, value, _ := strings.Cut(c, "=")
		values[key] = &value
	}
	eventually(s.t, func(ctx context.Context) error {
		if _, err := s.admin.CreateTopic(ctx, partitions, -1, values, topic); err != nil &&
			!errors.Is(err, kerr.TopicAlreadyExists) {
			return err
		}
		_, err := s.endOffsets(ctx, topic)
		return err
	})
}

// endOffsets returns the high watermark of each partition.
func (s *site) endOffsets(ctx context.Context, topic string) (map[int32]int64, error) {
	listed, err := s.admin.ListEndOffsets(ctx, topic)
	if err != nil {
		return nil, err
	}
	offsets := map[int32]int64{}
	listed.Each(func(o kadm.ListedOffset) { offsets[o.Partition] = o.Offset })
	if err := listed.Error(); err != nil {
		return nil, err
	}
	if len(offsets) == 0 {
		return nil, kerr.UnknownTopicOrPartition
	}
	return offsets, nil
}

// commitOffset commits a group's offset for partition 0.
func (s *site) commitOffset(group, topic string, offset int64) {
	s.t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, offset, -1)
	eventually(s.t, func(ctx context.Context) error { return s.admin.CommitAllOffsets(ctx, group, offsets) })
}

// committedOffsets returns a group's committed offset for each partition that has one.
func (s *site) committedOffsets(group, topic string) (offsets map[int32]int64) {
	s.t.Helper()
	eventually(s.t, func(ctx context.Context) error {
		fetched, err := s.admin.FetchOffsets(ctx, group)
		if errors.Is(err, kerr.GroupIDNotFound) {
			err = nil
		}
		offsets = map[int32]int64{}
		for p, o := range fetched[topic] {
			offsets[p] = o.At
		}
		return errors.Join(err, fetched.Error())
	})
	return offsets
}

// awaitCommittedOffset waits until a group's committed offset for partition 0 is at least want.
func (s *site) awaitCommittedOffset(group, topic string, want int64) {
	s.t.Helper()
	eventually(s.t, func(context.Context) error {
		if got := s.committedOffsets(group, topic)[0]; got < want {
			out, _ := s.RunCLI("mirror", "show", mirrorName)
			return fmt.Errorf("group %s is at offset %d of %s, want %d\n%s", group, got, topic, want, out)
		}
		return nil
	})
}
