package killtest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/compat-tests/harness/loopdisk"
	"minikafka/internal/testutil/testtier"
)

func powerFailures(t *testing.T) int { return testtier.Size{CI: 5, Endurance: 50}.Get(t) }

// With default settings, every acknowledged record must be durable.
func TestAcknowledgedRecordsSurvivePowerLoss(t *testing.T) {
	if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
		return
	}
	p := newPowerLossTest(t)
	cycles := powerFailures(t)
	p.runCycles(cycles)
	total, acked := p.countRecords()
	require.Greater(t, acked, cycles, "test is vacuous: too few records were acknowledged")
	t.Logf("%d power failures: %d records sent, %d acknowledged, none lost; %d topics created, none lost; slowest startup %s",
		cycles, total, acked, len(p.topics), p.maxStart)
}

// Without flushing (Kafka's default), power loss may drop recent records, but the broker must start
// and never serve gaps or corrupt data. A sync at a random time simulates kernel writeback. If a
// newer segment survives while the tail of an older one is lost, a strict partition stays offline, and
// the test truncates it. Otherwise it would continue with a hole.
func TestPowerLossWithoutFlushLosesASuffix(t *testing.T) {
	if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
		return
	}
	p := newPowerLossTest(t, brokerproc.NotDurable, "minikafka.sole.replica.strict.enable=true")
	p.lossy = true
	p.runCycles(max(powerFailures(t)/2, 5))
	total, acked := p.countRecords()
	require.Positive(t, acked)
	require.Positive(t, p.lost, "test is vacuous: no power failure lost a record")
	t.Logf("%d records sent, %d acknowledged and kept, %d acknowledged and lost from log tails; %d partitions offline with a gap; %d topics created, none lost; slowest startup %s",
		total, acked, p.lost, p.offline, len(p.topics), p.maxStart)
}

// powerLossTest is a crashTest on a loop device that also creates topics.
type powerLossTest struct {
	*crashTest
	disk *loopdisk.Disk

	mu               sync.Mutex
	topics           map[string]kadm.TopicID // topics whose creation was acknowledged
	newTopics        []string                // topics created in the latest cycle
	firstRecordAcked map[string]bool         // topics whose first record was acknowledged

	scannedLogBytes int // bytes of broker output already scanned
	offline         int // partitions that were offline at startup due to a gap
}

func newPowerLossTest(t *testing.T, properties ...string) *powerLossTest {
	s := *seed
	if s == 0 {
		s = uint64(time.Now().UnixNano())
	}
	t.Logf("seed %d", s)
	d := loopdisk.New(t, 4096)
	broker, err := brokerproc.New(
		t.TempDir(), append(properties, "log.segment.bytes=1048576", "log.dirs="+filepath.Join(d.Dir, "data"))...,
	)
	require.NoError(t, err)
	t.Cleanup(func() { _ = broker.Kill() })
	p := &powerLossTest{disk: d, topics: map[string]kadm.TopicID{}, firstRecordAcked: map[string]bool{}}
	p.crashTest = &crashTest{t: t, broker: broker, cycles: powerFailures(t), rng: rand.New(rand.NewPCG(s, 1))}
	p.crash = func() error { return broker.CutPower(d) }
	for i := range p.histories {
		p.histories[i] = &sendHistory{sent: map[int32][]*sentRecord{}}
	}
	return p
}

func (p *powerLossTest) runCycles(n int) {
	for cycle := range n {
		p.restartAndVerify(cycle)
		ctx, cancel := context.WithCancel(p.t.Context())
		var creating sync.WaitGroup
		creating.Go(func() { p.createTopics(ctx, cycle) })
		if p.lossy {
			after := time.Duration(50+p.rng.IntN(300)) * time.Millisecond
			creating.Go(func() {
				time.Sleep(after)
				// sync fails if the power is already cut.
				_ = exec.Command("sync", "-f", p.disk.Dir).Run()
			})
		}
		p.produceAndKill()
		cancel()
		creating.Wait()
		p.disk.Remount()
	}
	p.restartAndVerify(n)
}

// restartAndVerify starts the broker and verifies all acknowledged records and topics.
func (p *powerLossTest) restartAndVerify(cycle int) {
	start := time.Now()
	require.NoError(p.t, p.broker.Run(), "start of cycle %d", cycle)
	p.maxStart = max(p.maxStart, time.Since(start))
	if cycle == 0 {
		p.createTopic()
		return
	}
	if p.lossy {
		p.repairCorruptLogs()
	}
	p.verify(cycle)
	cl, err := kgo.NewClient(kgo.SeedBrokers(p.broker.Addr))
	require.NoError(p.t, err)
	defer cl.Close()
	listed, err := kadm.NewClient(cl).ListTopics(p.t.Context())
	require.NoError(p.t, err)
	for name, id := range p.topics {
		require.True(p.t, listed.Has(name), "cycle %d: acknowledged topic %s is lost", cycle, name)
		require.Equal(p.t, id, listed[name].ID, "cycle %d: topic %s", cycle, name)
	}
	p.verifyNewTopics(cl)
}

// verifyNewTopics checks the first records of the topics created in the latest cycle and writes to
// all their partitions. Power may have failed at any point during directory creation.
func (p *powerLossTest) verifyNewTopics(cl *kgo.Client) {
	if len(p.newTopics) == 0 {
		return
	}
	ends, err := kadm.NewClient(cl).ListEndOffsets(p.t.Context(), p.newTopics...)
	require.NoError(p.t, err)
	var records []*kgo.Record
	for _, name := range p.newTopics {
		for i := range int32(newTopicPartitions) {
			o, ok := ends.Lookup(name, i)
			require.True(p.t, ok && o.Err == nil, "%s-%d: %v", name, i, o.Err)
			if i == 0 && p.firstRecordAcked[name] {
				require.EqualValues(p.t, 1, o.Offset, "the first record of %s was acknowledged and is lost", name)
			}
			records = append(records, &kgo.Record{Topic: name, Partition: i, Value: []byte(name)})
		}
	}
	producer, err := kgo.NewClient(kgo.SeedBrokers(p.broker.Addr), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(p.t, err)
	defer producer.Close()
	require.NoError(p.t, producer.ProduceSync(p.t.Context(), records...).FirstErr())
	p.newTopics = nil
}

// newTopicPartitions is the partition count of the topics created during a cycle.
const newTopicPartitions = 3

var corruptLogPattern = regexp.MustCompile(
	`it stays offline.* error="(?:records are missing after )?(\S+\.log)(?: is corrupt at position (\d+))?`)

// repairCorruptLogs truncates each offline log at the place in the broker's log message.
func (p *powerLossTest) repairCorruptLogs() {
	cl, err := kgo.NewClient(kgo.SeedBrokers(p.broker.Addr))
	require.NoError(p.t, err)
	// DescribeLogDirs loads all logs.
	_, err = kadm.NewClient(cl).DescribeAllLogDirs(p.t.Context(), nil)
	require.NoError(p.t, err)
	cl.Close()
	log := p.broker.Log()
	found := corruptLogPattern.FindAllStringSubmatch(log[p.scannedLogBytes:], -1)
	p.scannedLogBytes = len(log)
	if len(found) == 0 {
		return
	}
	require.NoError(p.t, p.broker.Stop())
	for _, m := range found {
		p.offline++
		p.t.Logf("%s", m[0])
		files, err := os.ReadDir(filepath.Dir(m[1]))
		require.NoError(p.t, err)
		for _, f := range files {
			if base, _, _ := strings.Cut(f.Name(), "."); len(base) == 20 && base > filepath.Base(m[1])[:20] {
				require.NoError(p.t, os.Remove(filepath.Join(filepath.Dir(m[1]), f.Name())))
			}
		}
		if m[2] == "" {
			continue // The file itself is valid.
		}
		size, err := strconv.ParseInt(m[2], 10, 64)
		require.NoError(p.t, err)
		require.NoError(p.t, os.Truncate(m[1], size))
	}
	require.NoError(p.t, os.Remove(filepath.Join(p.disk.Dir, "data", "recovery-point-offset-checkpoint")))
	require.NoError(p.t, p.broker.Run())
}

// createTopics creates topics sequentially until ctx is done or a request fails.
func (p *powerLossTest) createTopics(ctx context.Context, cycle int) {
	cl, err := kgo.NewClient(
		kgo.SeedBrokers(p.broker.Addr), kgo.RequestRetries(0), kgo.RecordPartitioner(kgo.ManualPartitioner()),
	)
	if err != nil {
		p.t.Error(err)
		return
	}
	defer cl.Close()
	for i := 0; ctx.Err() == nil; i++ {
		name := fmt.Sprintf("t-%d-%d", cycle, i)
		r, err := kadm.NewClient(cl).CreateTopic(ctx, newTopicPartitions, 1, nil, name)
		if err != nil {
			return // The broker has crashed.
		}
		p.mu.Lock()
		p.topics[name] = r.ID
		p.newTopics = append(p.newTopics, name)
		p.mu.Unlock()
		// Skipped in lossy mode, because syncing a new log also persists earlier writes.
		if i%2 == 0 && !p.lossy {
			p.produceFirstRecord(ctx, cl, name)
		}
		select {
		case <-ctx.Done():
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// produceFirstRecord writes to a new topic. It closes cl when ctx is done, because the producer
// would otherwise retry forever.
func (p *powerLossTest) produceFirstRecord(ctx context.Context, cl *kgo.Client, name string) {
	defer context.AfterFunc(ctx, cl.Close)()
	err := cl.ProduceSync(ctx, &kgo.Record{Topic: name, Value: []byte(name)}).FirstErr()
	if err == nil {
		p.mu.Lock()
		p.firstRecordAcked[name] = true
		p.mu.Unlock()
	}
}

// This is TestTransactionsAreAtomicUnderKill with power loss instead of SIGKILL.
func TestTransactionsAreAtomicUnderPowerLoss(t *testing.T) {
	if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
		return
	}
	s := *seed
	if s == 0 {
		s = uint64(time.Now().UnixNano())
	}
	cycles := powerFailures(t)
	t.Logf("%d power failures, seed %d", cycles, s)
	d := loopdisk.New(t, 4096)
	broker, err := brokerproc.New(t.TempDir(), "log.segment.bytes=1048576",
		"transaction.state.log.num.partitions=5", "log.dirs="+filepath.Join(d.Dir, "data"))
	require.NoError(t, err)
	t.Cleanup(func() { _ = broker.Kill() })
	require.NoError(t, broker.Run())
	createTxnTopic(t, broker.Addr)
	history, stop := startTxnProducers(t, broker.Addr, s)
	rng := rand.New(rand.NewPCG(s, 99))
	for i := range cycles {
		history.awaitCommits(t, i+1)
		time.Sleep(200*time.Millisecond + time.Duration(rng.IntN(600))*time.Millisecond)
		require.NoError(t, broker.CutPower(d))
		d.Remount()
		require.NoError(t, broker.Run())
	}
	time.Sleep(200 * time.Millisecond)
	require.NoError(t, broker.Kill())
	stop()
	require.NoError(t, broker.Run())
	awaitNoOpenTransactions(t, broker.Addr)
	verifyTxns(t, broker.Addr, history, cycles)
}

// A killed process's unsynced writes are only guaranteed to be visible on the same mount, so a
// remount must trigger log recovery.
func TestDiskRemountAfterKillTriggersLogRecovery(t *testing.T) {
	if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
		return
	}
	d := loopdisk.New(t, 256)
	broker, err := brokerproc.New(t.TempDir(), brokerproc.NotDurable, "log.dirs="+filepath.Join(d.Dir, "data"))
	require.NoError(t, err)
	t.Cleanup(func() { _ = broker.Kill() })
	require.NoError(t, broker.Run())
	// The marker's first line identifies the mount on which the logs were known to be intact.
	marker := func() string {
		text, _ := os.ReadFile(filepath.Join(d.Dir, "data", ".running"))
		mount, _, _ := strings.Cut(string(text), "\n")
		return mount
	}
	require.Eventually(t, func() bool { return marker() != "" }, 30*time.Second, 10*time.Millisecond)
	first := marker()
	require.NoError(t, broker.Kill())
	require.NoError(t, broker.Run())
	require.Equal(t, first, marker(), "the marker must stay valid after a kill without a remount")
	require.NoError(t, broker.Kill())
	d.Remount()
	require.Equal(t, first, marker())
	require.NoError(t, broker.Run())
	require.Eventually(t, func() bool { return marker() != "" && marker() != first }, 30*time.Second,
		10*time.Millisecond,
		"logs were assumed intact after a remount")
}
