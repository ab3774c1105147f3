package api

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker"
	"minikafka/broker/brokermetrics"
	"minikafka/broker/brokerregistry"
	"minikafka/internal/spec/health"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testport"
	"minikafka/internal/testutil/testtier"
	"minikafka/internal/testutil/vfstest"
	"minikafka/logstore"
	"minikafka/protocol"
)

// TestEachPrometheusAlertRuleFires scrapes brokers with a real Prometheus and provokes the
// condition of every rule in docs/alerts.yml. Run it with `make compat NAME=external-tools`.
func TestEachPrometheusAlertRuleFires(t *testing.T) {
	testtier.OnlyByName(t)
	prereq.Need(t, prereq.Prometheus)
	const web = "minikafka.http.listeners=127.0.0.1:0"
	starter := testcluster.WithoutTasks()
	starter.SchemaRegistry, starter.Metrics = brokerregistry.New, brokermetrics.New
	nodes := starter.StartStaticQuorum(t, 3, web, "minikafka.log.scrub.interval.ms=1000",
		"transaction.partition.verification.enable=false", "transaction.max.timeout.ms=1000",
		"minikafka.schema.registry.listeners=127.0.0.1:0", "log.cleaner.backoff.ms=200",
		"minikafka.sole.replica.strict.enable=true") // A corrupt replica must stay corrupt.
	mem := vfstest.NewMem()
	const lossReport = "/a/00000000000000000000.t-0.lost"
	require.NoError(t, mem.Mkdir("/a", 0o755))
	require.NoError(t, logstore.WriteAtomic(mem, lossReport, nil))
	var broken atomic.Bool
	var outputBlocked atomic.Int64
	a := newTestCA(t)
	a.validity = 365 * 24 * time.Hour
	settings := configMap{t, t.TempDir()}
	settings.update("limit", "1000", "rack", "a")
	var task, mirror *broker.TaskEnv
	tasks := []broker.Task{{Name: "test", BlocksStartup: true, Run: func(_ context.Context, env *broker.TaskEnv) error {
		task = env
		return nil
	}}, {Name: "mirror.dr", BlocksStartup: true, Run: func(_ context.Context, env *broker.TaskEnv) error {
		mirror = env
		return nil
	}}}
	unlimited := debug.SetMemoryLimit(256 << 20) // A broker reads its memory budget when it starts.
	disks, err := testcluster.TryStart(t,
		broker.Options{
			Tasks:           fixedTasks(tasks...),
			Metrics:         brokermetrics.New,
			LogOutputStatus: func() (int64, time.Duration) { return 0, time.Duration(outputBlocked.Load()) },
			FS: vfstest.Faulty(mem, func(_ vfstest.Op, path string, _ int) error {
				if broken.Load() && strings.HasPrefix(path, "/b/") {
					return syscall.EIO
				}
				if strings.Contains(path, "aux.events") {
					return syscall.EINVAL
				}
				return nil
			}),
		},
		append(a.brokerTLSProperties("listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0"),
			settings.properties("log.dirs=/a,/b", "max.connections=${dir:DIR:limit}",
				"broker.rack=${dir:DIR:rack}")...)...)
	debug.SetMemoryLimit(unlimited)
	require.NoError(t, err)
	p := startPrometheus(t, map[string][]*broker.Broker{
		"cluster": {nodes.Node(1).Broker, nodes.Node(2).Broker, nodes.Node(3).Broker},
		"disks":   {disks},
	})

	c := testclient.New(t, nodes.Node(1).Addr)
	createTopicWithMinISR(t, c, "written", "1", 1, 2, 3)
	createTopicWithMinISR(t, c, "strict", "3", 1, 2, 3)
	createTopicWithMinISR(t, c, "alone", "1", 3)
	createTopicWithMinISR(t, c, "unclean", "1", 3, 2)
	p.awaitFiring("KafkaRecordsLost")
	require.NoError(t, mem.Remove(lossReport))
	p.awaitNoAlerts(4)
	createTopicWithMinISR(t, c, "hanging", "1", 1)
	awaitLeaderOnNode(t, nodes.Node(1).Addr, "hanging", 1)
	openTransaction(t, nodes.Node(1).Addr, "hanging")

	stop := make(chan struct{})
	written := produceUntilStopped(t, c, "written", stop)
	committed := kadm.Offsets{}
	committed.AddOffset("written", 0, 0, -1)
	require.NoError(t, kadm.NewClient(c).CommitAllOffsets(t.Context(), "slow", committed))
	p.awaitFiring("KafkaConsumerGroupLagGrowing", "KafkaDiskFillingUp")
	close(stop)
	<-written

	task.Report(syscall.ENOENT)
	p.awaitFiring("KafkaBackgroundTaskFailing")
	provokeMirrorAlerts(p, mirror)
	task.SetMetrics([]health.Metric{
		{Name: "minikafka_balance_blocked_partitions", Value: 1},
		{Name: "minikafka_balance_paused", Value: 1},
		{Name: "minikafka_backup_overdue", Value: 1},
		{Name: "minikafka_backup_problems", Value: 1},
	})
	p.awaitFiring("KafkaBalancerBlocked", "KafkaBalancerPaused", "KafkaBackupOverdue", "KafkaBackupFailing")

	a.validity = 13 * 24 * time.Hour
	a.brokerTLSProperties()
	p.awaitFiring("KafkaCertificateExpiringSoon")

	settings.update("limit", "1000", "rack", "b")
	p.awaitFiring("KafkaConfigRestartRequired")
	settings.update("limit", "invalid", "rack", "b")
	p.awaitFiring("KafkaConfigReloadFailing")

	onDisks := testclient.New(t, disks.Endpoints()[0].Address())
	provokeLimitAlerts(t, p, onDisks)
	testclient.CreateTopic(t, onDisks, "aux.events", 1)
	p.awaitFiring("KafkaLogUnavailable")
	const partitions = 6
	testclient.CreateTopic(t, onDisks, "t", partitions)
	broken.Store(true)
	for i := range int32(partitions) { // Half of the partitions are in /b.
		onDisks.Produce(t.Context(), &kgo.Record{Topic: "t", Key: fmt.Append(nil, i), Value: []byte("lost")}, nil)
	}
	p.awaitFiring("KafkaLogDirectoryOffline")

	produceCorruptRecord(t, c, nodes.Node(3).Dir, "alone")
	p.awaitFiring("KafkaCorruptReplica")
	produceUncleanableSegment(t, c, nodes.Node(1).Dir)
	p.awaitFiring("KafkaCompactionFailed")

	outputBlocked.Store(int64(time.Minute))
	p.awaitFiring("KafkaLogOutputBlocked")
	speedUp := nodes.DelayDisk(2, testcluster.DiskDelay{Path: ".probe", Delay: 1100 * time.Millisecond})
	p.awaitFiring("KafkaSlowWrites", "KafkaHangingTransaction")
	speedUp()
	unblock := nodes.BlockBrokerPort(1)
	p.awaitFiring("KafkaPeerUnreachable")
	unblock()

	free := nodes.FillDisk(2)
	p.awaitFiring("KafkaDiskUnwritable")
	awaitPartitionOnNode(t, nodes.Node(1).Addr, "unclean", func(p kmsg.MetadataResponseTopicPartition) bool {
		return slices.Equal(p.ISR, []int32{3})
	})

	createTopicWithMinISR(t, c, "_schemas", "1", 3) // It has one replica and is not compacted.
	p.awaitFiring("KafkaSchemaRegistryDegraded")
	createTopicWithMinISR(t, c, "__transaction_state", "1", 1)
	p.awaitFiring("KafkaInternalTopicTooFewReplicas")

	nodes.KillNode(3)
	free() // Node 2 can no longer catch up with node 3.
	p.awaitFiring("KafkaBrokerDown", "KafkaHealthUnknown", "KafkaControllerDown", "KafkaQuorumAtRisk")
	p.awaitFiring("KafkaUnderReplicatedPartitions", "KafkaUnderMinISRPartitions", "KafkaOfflinePartitions")
	p.awaitFiring("KafkaSchemaRegistryUnavailable")
	require.Eventually(t, func() bool { // Node 2 is electable once it has noticed the free space.
		results, err := kadm.NewClient(c).ElectLeaders(t.Context(), kadm.ElectLiveReplica,
			kadm.TopicsSet{"unclean": {0: {}}})
		result := results["unclean"][0].Err
		return err == nil && (result == nil || errors.Is(result, kerr.ElectionNotNeeded))
	}, alertTimeout, 100*time.Millisecond)
	p.awaitFiring("KafkaUncleanLeaderElection")
	createTopicWithMinISR(t, c, "followed", "1", 2, 1) // Without a quorum, node 2 remains its leader.
	awaitLeaderOnNode(t, nodes.Node(1).Addr, "followed", 2)
	nodes.KillNode(2)
	p.awaitFiring("KafkaNoActiveController", "KafkaReplicationFailing")
	require.Equal(t, p.rules, p.fired, "every alert rule must be triggered by this test")
}

// alertTimeout only detects hangs. Some conditions must last for half a minute before they are reported.
const alertTimeout = 2 * time.Minute

// awaitLeaderOnNode waits until the metadata of the node at addr has the leader of a topic's partition 0.
func awaitLeaderOnNode(t *testing.T, addr, topic string, leader int32) {
	t.Helper()
	awaitPartitionOnNode(t, addr, topic, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader == leader })
}

// awaitPartitionOnNode waits until a topic's partition 0 satisfies isReady in the metadata of the node at addr.
func awaitPartitionOnNode(t *testing.T, addr, topic string, isReady func(kmsg.MetadataResponseTopicPartition) bool) {
	t.Helper()
	client := protocol.Client{Address: addr}
	defer client.Close()
	req := &kmsg.MetadataRequest{Version: 4, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	require.Eventually(t, func() bool {
		resp, err := client.Do(t.Context(), req)
		if err != nil {
			return false
		}
		partitions := resp.(*kmsg.MetadataResponse).Topics[0].Partitions
		return len(partitions) > 0 && isReady(partitions[0])
	}, alertTimeout, 10*time.Millisecond, "unexpected state of %s", topic)
}

// openTransaction writes a transactional record that no coordinator knows of.
func openTransaction(t *testing.T, leader, topic string) {
	t.Helper()
	var b protocol.Builder
	b.Reset(protocol.BuilderOptions{ProducerID: 1 << 40, Transactional: true})
	b.Append(time.Now().UnixMilli(), nil, []byte("open"), nil)
	batch, err := b.AppendTo(nil)
	require.NoError(t, err)
	client := protocol.Client{Address: leader}
	defer client.Close()
	resp, err := client.Do(t.Context(), &kmsg.ProduceRequest{
		Version: 11, TransactionID: new("unknown"), Acks: -1, TimeoutMillis: 30_000, // Before transaction version 2.
		Topics: []kmsg.ProduceRequestTopic{{
			Topic:      topic,
			Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}},
		}},
	})
	require.NoError(t, err)
	require.Zero(t, resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode)
}

// provokeLimitAlerts makes a single broker with a 256 MiB budget reject an internal topic and new state.
func provokeLimitAlerts(t *testing.T, p *prometheus, c *kgo.Client) {
	t.Helper()
	_, err := kadm.NewClient(c).CreateTopic(t.Context(), 1, 3, nil, "__minikafka_locks")
	require.ErrorIs(t, err, kerr.InvalidReplicationFactor)
	p.awaitFiring("KafkaInternalTopicMissing")

	for i := range 1000 { // Each ID is charged about 90 KB.
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionalID = new(fmt.Sprint(i, strings.Repeat("x", 30_000)))
		req.TransactionTimeoutMillis = 1000
		if i == 0 {
			_, err = c.Request(t.Context(), req) // Creates the coordinator's topic.
			require.NoError(t, err)
		}
		_, err = c.SeedBrokers()[0].Request(t.Context(), req)
		require.NoError(t, err)
	}
	p.awaitFiring("KafkaMemoryLimitReached")
}

// provokeMirrorAlerts publishes the series and the error of a mirror that is behind.
func provokeMirrorAlerts(p *prometheus, env *broker.TaskEnv) {
	set := func(skipped float64) {
		var series []health.Metric
		for name, value := range map[string]float64{
			"rpo_seconds":           90,
			"max_rpo_seconds":       60,
			"failed_partitions":     1,
			"skipped_offsets_total": skipped,
		} {
			series = append(series, health.Metric{
				Name:   "minikafka_mirror_" + name,
				Labels: map[string]string{"mirror": "dr"},
				Value:  value,
			})
		}
		env.SetMetrics(series)
	}
	set(0)
	env.Report(syscall.ECONNREFUSED)
	p.awaitFiring("KafkaMirrorRPOExceeded", "KafkaMirrorPartitionsFailed", "KafkaMirrorDegraded")
	set(100)
	p.awaitFiring("KafkaMirrorSkippedOffsets")
}

// produceCorruptRecord produces a record to an empty topic and changes a checksummed byte of it in dir.
func produceCorruptRecord(t *testing.T, c *kgo.Client, dir, topic string) {
	t.Helper()
	testclient.ProduceRange(t, c, topic, 0, 1)
	f, err := os.OpenFile(filepath.Join(dir, topic+"-0", "00000000000000000000.log"), os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte{0xff}, 62)
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

// produceUncleanableSegment creates a compacted topic in node 1's directory dir. Its first batch has a valid
// checksum, but claims to be compressed with gzip.
func produceUncleanableSegment(t *testing.T, c *kgo.Client, dir string) {
	t.Helper()
	const topic, checksumAt, attributesAt = "uncleanable", 17, 21
	createTopicWithMinISR(t, c, topic, "1", 1)
	produce := func() error {
		return c.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Key: []byte("k")}).FirstErr()
	}
	_, err := kadm.NewClient(c).AlterTopicConfigs(t.Context(), []kadm.AlterConfig{
		{Name: "cleanup.policy", Value: new("compact")}, {Name: "min.cleanable.dirty.ratio", Value: new("0")},
	}, topic)
	require.NoError(t, err)
	require.NoError(t, produce())
	f, err := os.OpenFile(filepath.Join(dir, topic+"-0", "00000000000000000000.log"), os.O_RDWR, 0)
	require.NoError(t, err)
	batch, err := io.ReadAll(f)
	require.NoError(t, err)
	batch[attributesAt+1] = 1
	checksum := crc32.Checksum(batch[attributesAt:], crc32.MakeTable(crc32.Castagnoli))
	binary.BigEndian.PutUint32(batch[checksumAt:], checksum)
	_, err = f.WriteAt(batch, 0)
	require.NoError(t, errors.Join(err, f.Close()))
	_, err = kadm.NewClient(c).AlterTopicConfigs(t.Context(),
		[]kadm.AlterConfig{{Name: "segment.ms", Value: new("1")}}, topic)
	require.NoError(t, err)
	require.Eventually(t, func() bool { // The config may not have reached the leader yet.
		segments, _ := filepath.Glob(filepath.Join(dir, topic+"-0", "*.log"))
		return produce() == nil && len(segments) > 1
	}, alertTimeout, 100*time.Millisecond)
}

// produceUntilStopped produces a few megabytes per second until stop is closed.
func produceUntilStopped(t *testing.T, c *kgo.Client, topic string, stop <-chan struct{}) (ended <-chan struct{}) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		batch := make([]*kgo.Record, 200)
		for i := range batch {
			batch[i] = &kgo.Record{Topic: topic, Value: make([]byte, 1000)}
			_, _ = rand.Read(batch[i].Value)
		}
		for {
			select {
			case <-stop:
				return
			case <-time.After(50 * time.Millisecond):
				_ = c.ProduceSync(t.Context(), batch...)
			}
		}
	}()
	return done
}

// prometheus is a Prometheus process that scrapes and evaluates rules twice a second.
type prometheus struct {
	t            *testing.T
	url          string
	rules, fired []string // Sorted alert names.
}

// startPrometheus starts Prometheus with the rules in docs/alerts.yml, scraping the given jobs.
func startPrometheus(t *testing.T, jobs map[string][]*broker.Broker) *prometheus {
	t.Helper()
	rules, err := os.ReadFile("../../../docs/alerts.yml")
	require.NoError(t, err)
	var names []string
	for _, alert := range regexp.MustCompile(`- alert: (\w+)`).FindAllSubmatch(rules, -1) {
		names = append(names, string(alert[1]))
	}
	slices.Sort(names)
	// Fire immediately.
	rules = regexp.MustCompile(`(?m)^ +for: .*\n`).ReplaceAll(rules, nil)
	// Shorten the windows of trends. The other windows determine for how long an event is reported.
	rules = regexp.MustCompile(`((?:predict_linear|deriv|min_over_time)\(\w+)\[\w+\]`).
		ReplaceAll(rules, []byte("${1}[4s]"))
	file := filepath.Join(t.TempDir(), "alerts.yml")
	require.NoError(t, os.WriteFile(file, rules, 0o600))
	settings := "rule_files: [" + file + "]\nscrape_configs:\n"
	for job, nodes := range jobs {
		var targets []string
		for _, b := range nodes {
			targets = append(targets, b.HTTPAddress())
		}
		settings += fmt.Sprintf("  - {job_name: %s, static_configs: [{targets: [%q]}]}\n",
			job, strings.Join(targets, `","`))
	}
	p := runPrometheus(t, strings.ReplaceAll(settings, `\"`, `"`))
	p.rules = names
	return p
}

// runPrometheus starts Prometheus with the given YAML config and a 500 ms scrape interval.
func runPrometheus(t *testing.T, settings string) *prometheus {
	t.Helper()
	dir := t.TempDir()
	settings = "global: {scrape_interval: 500ms, scrape_timeout: 500ms, evaluation_interval: 500ms}\n" + settings
	require.NoError(t, os.WriteFile(filepath.Join(dir, "prometheus.yml"), []byte(settings), 0o600))
	address := testport.Addr(t)

	cmd := exec.Command("prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data",
		"--web.listen-address="+address, "--log.level=warn")
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, os.Stderr, os.Stderr
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	return &prometheus{t: t, url: "http://" + address}
}

// getJSON decodes a response of the Prometheus HTTP API. It returns false if the server is not up
// yet.
func (p *prometheus) getJSON(path string, into any) bool {
	resp, err := http.Get(p.url + path) //nolint:noctx // The test has its own timeout.
	if err != nil {
		return false
	}
	defer func() { _ = resp.Body.Close() }()
	return json.NewDecoder(resp.Body).Decode(into) == nil
}

// firingAlerts returns the labels of each firing alert.
func (p *prometheus) firingAlerts() (alerts []map[string]string, ok bool) {
	var response struct {
		Data struct {
			Alerts []struct{ Labels map[string]string }
		}
	}
	ok = p.getJSON("/api/v1/alerts", &response)
	for _, a := range response.Data.Alerts {
		alerts = append(alerts, a.Labels)
	}
	return alerts, ok
}

// awaitNoAlerts waits until the given number of nodes is being scraped and no alert is firing.
func (p *prometheus) awaitNoAlerts(nodes int) {
	p.t.Helper()
	var alerts []map[string]string
	require.Eventually(p.t, func() bool {
		var up struct {
			Data struct{ Result []struct{ Value []any } }
		}
		p.getJSON("/api/v1/query?query="+url.QueryEscape(`count(kafka_server_replicamanager_leadercount >= 0)`), &up)
		if len(up.Data.Result) != 1 || up.Data.Result[0].Value[1] != fmt.Sprint(nodes) {
			return false
		}
		var ok bool
		alerts, ok = p.firingAlerts()
		// Other processes may be filling the host's disk. The job "disks" has a file system of its own.
		alerts = slices.DeleteFunc(alerts, func(labels map[string]string) bool {
			return labels["alertname"] == "KafkaDiskFillingUp" && labels["job"] == "cluster"
		})
		return ok && len(alerts) == 0
	}, alertTimeout, 100*time.Millisecond, "alerts firing on a healthy cluster: %v", &alerts)
}

func (p *prometheus) awaitFiring(wanted ...string) {
	p.t.Helper()
	for _, name := range wanted {
		require.Eventually(p.t, func() bool {
			alerts, _ := p.firingAlerts()
			return slices.ContainsFunc(alerts, func(labels map[string]string) bool {
				return labels["alertname"] == name
			})
		}, alertTimeout, 100*time.Millisecond, name)
	}
	p.fired = slices.Sorted(slices.Values(append(p.fired, wanted...)))
}
