package chaos

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/faults/txncheck"
	"minikafka/compat-tests/faults/txncheck/history"
	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/testtier"
)

var (
	seed        = flag.Uint64("seed", 0, "random seed for faults and clients; 0 picks a seed")
	nodeCount   = flag.Int("nodes", 3, "number of nodes")
	controllers = flag.Int("controllers", 0, "number of nodes that are also controllers; 0 means all")
	replicas    = flag.Int("replicas", 3,
		"replication factor, at least 3; min.insync.replicas is one less, and a power failure hits all but two replicas")
	burst = flag.Int("burst", 40,
		"maximum records per burst of a non-transactional producer; the checker needs 2 GB per 5 million records")
	faultFilter = flag.String("only", "", "inject only faults whose name contains this string")
	synced      = flag.Bool("synced", true,
		"flush each write, and cut the power of all nodes together; false gives Apache Kafka's flush default")
	upgradeFrom = flag.String("upgrade-from", "",
		"absolute path of an older minikafka; the nodes start with it and are upgraded under load before the first fault")
	apacheKafka = flag.Bool("kafka", false, "test Apache Kafka instead of minikafka")
)

func TestNoDataLossUnderHostFaults(t *testing.T) {
	if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
		return
	}
	if *seed == 0 && !testtier.AtLeast(t, testtier.Endurance) {
		*seed = 1 // The seed selects the faults, so a check applies the same ones to every change.
	}
	if *seed == 0 {
		*seed = rand.Uint64()
	}
	t.Logf("seed %d", *seed)
	if !*apacheKafka {
		faults = append(faults, operationalFaults...)
	}
	faults = slices.DeleteFunc(faults, func(f fault) bool {
		return !strings.Contains(f.name, *faultFilter) ||
			f.name == clockSkewFault && *apacheKafka ||
			f.name == clusterPowerLossFault && !*synced
	})
	flush := brokerproc.NotDurable
	if *synced {
		flush = "log.flush.interval.messages=1" // Apache Kafka and the binary of -upgrade-from have another default.
	}
	options := clusterOptions{
		nodes:         *nodeCount,
		controllers:   cmp.Or(*controllers, *nodeCount),
		replicas:      *replicas,
		diskMegabytes: 4096,
		apacheKafka:   *apacheKafka,
	}
	c := newCluster(t, options,
		flush,
		fmt.Sprint("broker.session.timeout.ms=", brokerSessionTimeout.Milliseconds()),
		"broker.heartbeat.interval.ms=500", "replica.lag.time.max.ms=5000",
		fmt.Sprint("controller.quorum.fetch.timeout.ms=", quorumFetchTimeout.Milliseconds()),
		"controller.quorum.election.timeout.ms=500",
		"group.initial.rebalance.delay.ms=0", "group.min.session.timeout.ms=1000",
		"group.consumer.min.session.timeout.ms=1000",
		"group.consumer.session.timeout.ms=3000", "group.consumer.min.heartbeat.interval.ms=100",
		"group.consumer.heartbeat.interval.ms=300",
		"offsets.topic.num.partitions=5", "transaction.state.log.num.partitions=5", "auto.create.topics.enable=false",
		"log.segment.bytes=16777216", "log.segment.delete.delay.ms=5000")
	for _, x := range c.nodes {
		if !*apacheKafka {
			require.NoError(t, x.Configure("minikafka.log.scrub.interval.ms=15000",
				"minikafka.log.scrub.bytes.per.second=268435456"))
		}
	}
	workloads := c.newExtraWorkloads(t)
	n := &faultInjector{
		cluster:     c,
		monitor:     &workloads.monitor,
		rng:         rand.New(rand.NewPCG(*seed, 9)),
		faultCounts: map[string]int{},
	}
	injectFaults := n.run
	if *upgradeFrom != "" {
		for _, x := range c.nodes {
			x.Binary = *upgradeFrom
		}
		injectFaults = n.upgradeAndRun
	}
	if !*apacheKafka {
		injectFaults = n.withBalancer(injectFaults)
	}
	duration := testtier.Duration{CI: time.Minute, Endurance: 10 * time.Minute}
	result, err := txncheck.Run(t.Context(), txncheck.Config{
		Broker:              c,
		Replicas:            int16(*replicas),
		Seed:                *seed,
		Duration:            duration.Get(t),
		Producers:           6,
		Processors:          3,
		IdempotentProducers: 6,
		Burst:               *burst,
		Racks:               []string{nodeRack(1), nodeRack(2), nodeRack(3)},
		InjectFaults:        func(ctx context.Context) error { return workloads.run(ctx, injectFaults) },
		Restart:             func() error { return errors.Join(c.Kill(), c.Run(), c.awaitFullISR(t.Context())) },
		// A transaction cannot complete while a partition has no leader.
		TxnTimeout:      5 * time.Second,
		TxnTimeoutGrace: 40 * time.Second,
		Log:             t.Logf,
	})
	total := 0
	for _, name := range slices.Sorted(maps.Keys(n.faultCounts)) {
		t.Logf("%4d × %s", n.faultCounts[name], name)
		total += n.faultCounts[name]
	}
	t.Logf("%4d faults", total)
	require.NoError(t, err)
	report := history.Check(result.History)
	t.Log(result.Summary(report))
	shown := map[history.AnomalyKind]int{}
	// Limit the output per kind, so that follow-on anomalies do not hide the root cause.
	for _, a := range report.Anomalies {
		if shown[a.Kind]++; shown[a.Kind] <= 10 {
			t.Errorf("%s: %s", a.Kind, a.Text)
		}
	}
	assert.Empty(t, shown, "anomalies with seed %d", *seed)
	require.Positive(t, report.Committed)
	require.Positive(t, report.NonTransactional)
	workloads.verify(t)
	require.EventuallyWithT(t, c.requireNoLeaks, 2*time.Minute, time.Second,
		"resources leaked after the clients closed")
	for _, x := range c.nodes {
		resident, peak, _ := x.RSS()
		t.Logf("node %d: RSS %d MiB, peak %d MiB since its last start", x.id, resident>>20, peak>>20)
	}
	committed := n.highWatermarks(t)
	require.NoError(t, c.Stop())
	c.requireIdenticalReplicas(t, committed)
}

// Leak thresholds, above the needs of an idle node in a small cluster.
const maxSockets, maxGoroutines, maxRSSBytes = 100, 300, 256 << 20

// requireNoLeaks checks each node for leaked sockets, files, goroutines and memory, and checks that
// its partition directories match the metadata.
func (c *cluster) requireNoLeaks(t *assert.CollectT) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	topics, err := c.admin.ListTopicsWithInternal(ctx)
	require.NoError(t, err)
	for _, x := range c.nodes {
		sockets, deleted := x.countOpenFiles()
		require.Less(t, sockets, maxSockets, "sockets of node %d", x.id)
		require.Zero(t, deleted, "deleted files that node %d has open", x.id)
		if !*apacheKafka {
			require.Less(t, x.goroutineCount(t), maxGoroutines, "goroutines of node %d", x.id)
			resident, _, err := x.RSS()
			require.NoError(t, err)
			require.Less(t, resident, int64(maxRSSBytes), "memory of node %d", x.id)
		}
		want := []string{metadataLog}
		topics.EachPartition(func(p kadm.PartitionDetail) {
			if slices.Contains(p.Replicas, int32(x.id)) {
				want = append(want, fmt.Sprintf("%s-%d", p.Topic, p.Partition))
			}
		})
		entries, err := os.ReadDir(filepath.Join(x.disk.Dir, "data"))
		require.NoError(t, err)
		var actual []string
		for _, e := range entries {
			// Stray directories are left for the operator.
			if e.IsDir() && !strings.HasSuffix(e.Name(), "-stray") {
				actual = append(actual, e.Name())
			}
		}
		require.ElementsMatch(t, want, actual, "logs of node %d", x.id)
	}
}

func (x *node) goroutineCount(t *assert.CollectT) (n int) {
	resp, err := http.Get("http://" + x.ip + ":8080/metrics")
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	_, value, _ := strings.Cut(string(text), "\ngo_goroutines ")
	_, err = fmt.Sscan(value, &n)
	require.NoError(t, err)
	return n
}

// extraWorkloads holds the workloads that run concurrently with txncheck's.
type extraWorkloads struct {
	*cluster
	adminWorkload
	compactionWorkload
	probe   offsetProber
	monitor availabilityMonitor
}

func (c *cluster) newExtraWorkloads(t *testing.T) *extraWorkloads {
	client := func(options ...kgo.Opt) *kgo.Client {
		cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(c.Seeds...))...)
		require.NoError(t, err)
		t.Cleanup(cl.Close)
		return cl
	}
	return &extraWorkloads{
		c,
		adminWorkload{
			admin:   kadm.NewClient(client(kgo.RequestRetries(0))),
			rng:     rand.New(rand.NewPCG(*seed, 10)),
			topics:  map[string]topicState{},
			deleted: map[string]bool{},
		},
		compactionWorkload{
			client:        client(),
			rng:           rand.New(rand.NewPCG(*seed, 11)),
			lastAcked:     map[string]int{},
			indeterminate: map[string][]int{},
		},
		offsetProber{watermarks: map[int32][]watermarkSample{}},
		availabilityMonitor{},
	}
}

// run runs the workloads until injectFaults returns.
func (s *extraWorkloads) run(ctx context.Context, injectFaults func(context.Context) error) error {
	policy, ratio, roll, minISR := "compact", "0.01", "2000", strconv.Itoa(s.replicas-1)
	if _, err := s.cluster.admin.CreateTopic(ctx, 2, int16(s.replicas), map[string]*string{
		"cleanup.policy":            &policy,
		"min.cleanable.dirty.ratio": &ratio,
		"segment.ms":                &roll,
		"min.insync.replicas":       &minISR,
	}, compactedTopic); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGUSR1)
	s.log("run `kill -USR1 %d` to stop injecting faults and start verification", os.Getpid())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop() // Stop the clients even if a node fails to restart.
	clients.Go(func() { s.adminWorkload.run(ctx) })
	clients.Go(func() { s.compactionWorkload.run(ctx) })
	for _, x := range s.nodes {
		clients.Go(func() { s.probe.run(ctx, x) })
	}
	// The last fault needs the monitor after ctx is done.
	monitorCtx, stopMonitor := context.WithCancel(context.WithoutCancel(ctx))
	defer stopMonitor()
	err := s.monitor.run(monitorCtx, s.cluster, &clients, !*apacheKafka)
	if err == nil {
		err = injectFaults(ctx)
	}
	if err != nil {
		s.compactionWorkload.client.Close() // An in-flight record would otherwise block forever.
	}
	return err
}

// verify compares the cluster's final state with the acknowledged changes.
func (s *extraWorkloads) verify(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	require.NoError(t, s.awaitFullISR(ctx))
	for _, x := range s.nodes {
		client, err := kgo.NewClient(kgo.SeedBrokers(x.Addr))
		require.NoError(t, err)
		actual, err := describeTopics(ctx, kadm.NewClient(client))
		client.Close()
		require.NoError(t, err)
		assert.Empty(t, s.adminWorkload.mismatches(actual), "topics described through node %d", x.id)
	}
	actual, err := readLatestValues(ctx, s.Seeds)
	require.NoError(t, err)
	assert.Empty(t, s.compactionWorkload.mismatches(actual))
	t.Logf("%d topic changes (%d topics exist, %d deleted); %d values written to %d keys",
		s.changes, len(s.topics), len(s.deleted), s.ackedCount, len(s.lastAcked))
	outOfRange := s.probe.outOfRangeErrors
	t.Logf("fetches at earlier high watermarks: %d served, %d out of range", s.probe.served, len(outOfRange))
	if !*apacheKafka { // Apache Kafka does not guarantee this.
		assert.Empty(t, outOfRange[:min(len(outOfRange), 10)], "committed offsets are out of range")
		t.Logf("%d health checks", s.monitor.healthChecks)
		assert.Positive(t, s.monitor.healthChecks)
		assert.Empty(t, s.monitor.violations)
	}
	require.Positive(t, s.probe.served)
	require.Positive(t, s.changes)
	require.Positive(t, s.ackedCount)
}
