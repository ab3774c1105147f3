package langs

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/spec/health"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/storagematrix"
	"minikafka/internal/testutil/testtier"
)

// crashTest crashes all nodes of a cluster repeatedly under clients that are never restarted.
type crashTest struct {
	t        *testing.T
	cluster  *brokerproc.Cluster
	broker   *brokerproc.Broker // The first node.
	dataDirs []string           // The log directory of each node.
	client   *kgo.Client
	admin    *kadm.Client
	workers  []*worker
}

func newCrashTest(t *testing.T, cluster *brokerproc.Cluster, dataDirs ...string) *crashTest {
	client := newFranzClient(t, cluster.Addr())
	return &crashTest{
		t: t, cluster: cluster, broker: cluster.Nodes[0], dataDirs: dataDirs,
		client: client, admin: kadm.NewClient(client),
	}
}

// startCrashTest starts a single broker.
func startCrashTest(t *testing.T, dataDir string, configure func(*brokerproc.Broker)) *crashTest {
	b, err := brokerproc.New(t.TempDir(), "log.dirs="+dataDir)
	require.NoError(t, err)
	configure(b)
	t.Cleanup(func() {
		_ = b.Kill()
		if t.Failed() {
			t.Logf("broker log:\n%s", tail(b.Log()))
		}
	})
	require.NoError(t, b.Run())
	return newCrashTest(t, brokerproc.ClusterOf(t, b), dataDir)
}

// runAsDev makes b run `minikafka dev` with the given "key=value" overrides, instead of `minikafka server`.
func runAsDev(b *brokerproc.Broker, dataDir string, overrides ...string) {
	b.BeforeStart = func(cmd *exec.Cmd) {
		cmd.Args = append(cmd.Args[:slices.Index(cmd.Args, "server")], "dev", "--listen", b.Addr,
			"--data-dir", dataDir, "--http", "none", "--control-port", "0")
		for _, override := range overrides {
			cmd.Args = append(cmd.Args, "--override", override)
		}
	}
}

func crashCount(t *testing.T) int { return testtier.Size{CI: 3, Endurance: 100}.Get(t) }

// sleepRandomly moves a crash to a random point of the clients' work.
func sleepRandomly(limit time.Duration) { time.Sleep(rand.N(limit)) }

func (c *crashTest) startWorker(program clientProgram, role string, args ...string) *worker {
	w := program.startWorker(c.t, program.name+" "+role, role, append(args, "bootstrap="+c.cluster.Addr())...)
	c.workers = append(c.workers, w)
	return w
}

// await waits for a condition. It fails as soon as a worker has exited or has got an error.
func (c *crashTest) await(what string, check func(context.Context) error) {
	c.t.Helper()
	brokerproc.Await(c.t, testTimeout, what, func(ctx context.Context) error {
		for _, w := range c.workers {
			require.Empty(c.t, w.events("error"), "%s got an error while waiting for %s", w.name, what)
			select {
			case <-w.exited:
				require.FailNow(c.t, w.name+" has exited while waiting for "+what)
			default:
			}
		}
		return check(ctx)
	})
}

func (c *crashTest) stopWorkers(workers ...*worker) {
	for _, w := range slices.Clone(workers) {
		w.stop()
		require.Empty(c.t, w.events("error"), "%s got an error", w.name)
		c.workers = slices.DeleteFunc(c.workers, func(other *worker) bool { return other == w })
	}
}

func (c *crashTest) requireNoLossReport() {
	c.t.Helper()
	for _, dir := range c.dataDirs {
		reports, err := filepath.Glob(filepath.Join(dir, "*.lost"))
		require.NoError(c.t, err)
		require.Empty(c.t, reports, "a broker has reported a loss")
	}
}

func (c *crashTest) awaitHealthy() {
	c.await("a healthy broker", func(ctx context.Context) error {
		c.requireNoLossReport()
		report, err := storagematrix.Health(ctx, c.broker.Addr)
		if err == nil && report.Status != health.Healthy {
			err = fmt.Errorf("the problems are %+v", report.Problems)
		}
		return err
	})
}

// A development broker is killed on tmpfs and restarts in a new mount namespace, so it cannot prove that
// it has lost no write. Java and librdkafka run transactions, whose records are deleted as soon as they
// have been read or have expired.
func TestTransactionalProducersSurviveKillsOnTmpfs(t *testing.T) {
	prereq.Need(t, prereq.Langs, prereq.Root)
	t.Parallel()
	c := startDevelopmentBrokerOnTmpfs(t)
	_, err := c.admin.CreateTopic(t.Context(), 3, 1,
		map[string]*string{"retention.ms": new("100"), "segment.ms": new("100")}, "expiring")
	require.NoError(t, err)
	var readers []*transactionReader
	for i, program := range []clientProgram{java, confluent} {
		topic := fmt.Sprint("transactions-", i)
		createTopic(t, c.client, topic, 3)
		producer := c.startWorker(program, "transact", "txid="+topic, "topics="+topic+",expiring")
		readers = append(readers, newTransactionReader(c, topic, producer))
	}

	awaitProgress := func() {
		for _, r := range readers {
			r.readCommits(len(r.producer.events("committed")) + 2)
		}
	}
	awaitProgress()
	for kill := range crashCount(t) {
		c.fillScratchTopic()
		sleepRandomly(300 * time.Millisecond)
		if kill%10 == 0 {
			c.awaitCheckpoint(scratchTopic) // Its entry then outlives the topic.
		}
		for _, r := range readers {
			r.readCommits(len(r.producer.events("committed")))
			r.trim()
		}
		c.recreateScratchTopic()
		sleepRandomly(150 * time.Millisecond) // A log is created 100 ms after its topic.
		require.NoError(t, c.broker.Kill())
		require.NoError(t, c.broker.Run())
		awaitProgress()
		c.requireNoLossReport()
	}

	c.stopWorkers(c.workers...)
	for _, r := range readers {
		commits := len(r.producer.events("committed"))
		r.readCommits(commits)
		r.requireNoMoreRecords(commits)
		t.Logf("%d kills: %s committed %d transactions and aborted %d",
			crashCount(t), r.producer.name, commits, len(r.producer.events("aborted")))
	}
	c.awaitHealthy()
	require.Equal(t, crashCount(t), strings.Count(c.broker.Log(), "unflushed writes may be lost"),
		"the broker must not be able to tell a kill from a power failure")
}

func startDevelopmentBrokerOnTmpfs(t *testing.T) *crashTest {
	dir := t.TempDir()
	out, err := exec.Command("mount", "-t", "tmpfs", "none", dir).CombinedOutput()
	require.NoError(t, err, "%s", out)
	t.Cleanup(func() { _ = exec.Command("umount", "-l", dir).Run() })
	dataDir := filepath.Join(dir, "data")
	return startCrashTest(t, dataDir, func(b *brokerproc.Broker) {
		b.Wrapper = []string{"unshare", "--mount"}
		runAsDev(b, dataDir, "log.initial.task.delay.ms=0", "log.retention.check.interval.ms=100")
	})
}

// scratchTopic is replaced with a shorter topic of the same name before each kill.
const scratchTopic = "scratch"

func (c *crashTest) fillScratchTopic() {
	c.recreateScratchTopic()
	c.await("records in the scratch topic", func(ctx context.Context) error {
		c.client.PurgeTopicsFromClient(scratchTopic)
		return c.client.ProduceSync(ctx, &kgo.Record{Topic: scratchTopic}, &kgo.Record{Topic: scratchTopic}).FirstErr()
	})
}

// recreateScratchTopic also commits an offset of the earlier topic, as a consumer that is still running would.
func (c *crashTest) recreateScratchTopic() {
	c.await("a new scratch topic", func(ctx context.Context) error {
		_, _ = c.admin.DeleteTopic(ctx, scratchTopic) // It may not exist. Any other failure also fails the creation.
		_, err := c.admin.CreateTopic(ctx, 1, 1, nil, scratchTopic)
		return err
	})
	offsets := kadm.Offsets{}
	offsets.AddOffset(scratchTopic, 0, 2, -1)
	c.await("a commit", func(ctx context.Context) error {
		c.client.PurgeTopicsFromClient(scratchTopic)
		return c.admin.CommitAllOffsets(ctx, scratchTopic, offsets)
	})
}

// awaitCheckpoint waits until the high watermark checkpoint shows that partition 0 of topic has records.
func (c *crashTest) awaitCheckpoint(topic string) {
	entry := regexp.MustCompile(`(?m)^` + topic + ` 0 [1-9]`)
	c.await("a checkpoint of "+topic, func(context.Context) error {
		data, err := os.ReadFile(filepath.Join(c.dataDirs[0], "replication-offset-checkpoint"))
		if err == nil && !entry.Match(data) {
			err = fmt.Errorf("the checkpoint is %q", data)
		}
		return err
	})
}

// transactionReader checks that each partition of a topic has exactly the committed transactions of a
// "transact" worker.
type transactionReader struct {
	*crashTest
	topic    string
	producer *worker
	consumer *kgo.Client
	// By partition, the number of records read and the offset after the last one.
	counts [3]int
	next   [3]int64
}

func newTransactionReader(c *crashTest, topic string, producer *worker) *transactionReader {
	consumer := newFranzClient(c.t, c.broker.Addr, kgo.ConsumeTopics(topic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond))
	return &transactionReader{crashTest: c, topic: topic, producer: producer, consumer: consumer}
}

func (r *transactionReader) poll(ctx context.Context, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r.consumer.PollFetches(ctx).EachRecord(func(record *kgo.Record) {
		p := record.Partition
		require.Equal(r.t, strconv.Itoa(r.counts[p]), string(record.Value),
			"offset %d of %s-%d", record.Offset, r.topic, p)
		r.counts[p]++
		r.next[p] = record.Offset + 1
	})
}

// readCommits reads until every partition has delivered count transactions.
func (r *transactionReader) readCommits(count int) {
	r.t.Helper()
	r.await(fmt.Sprintf("%d commits in %s", count, r.topic), func(ctx context.Context) error {
		r.poll(ctx, 100*time.Millisecond)
		if slices.Min(r.counts[:]) < count {
			return fmt.Errorf("the partitions have delivered %v", r.counts)
		}
		return nil
	})
}

func (r *transactionReader) requireNoMoreRecords(count int) {
	r.poll(r.t.Context(), time.Second)
	require.Equal(r.t, [3]int{count, count, count}, r.counts)
}

// trim deletes the records that were read.
func (r *transactionReader) trim() {
	offsets := kadm.Offsets{}
	for partition, next := range r.next {
		offsets.AddOffset(r.topic, int32(partition), next, -1)
	}
	r.await("the deletion of records", func(ctx context.Context) error {
		deleted, err := r.admin.DeleteRecords(ctx, offsets)
		return errors.Join(err, deleted.Error())
	})
}
