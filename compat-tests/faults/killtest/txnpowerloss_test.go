package killtest

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/compat-tests/harness/loopdisk"
	"minikafka/internal/testutil/testtier"
)

// A node without durable mode loses power while transactional producers of both versions and
// idempotent producers keep running. Random logs are synced before each failure, so each log loses
// a different tail. The test checks that:
//
//   - no transaction stays open, although their timeout is longer than the test's;
//   - every producer continues after each restart, if necessary with a new client;
//   - each transaction that starts after a restart is atomic, unless a later failure may affect it.
//
// It reports how many of the other transactions are partial or wrong.
func TestTransactionsContinueAfterPowerLossWithoutFlush(t *testing.T) {
	if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
		return
	}
	failures := testtier.Size{CI: 4, Endurance: 1000}.Get(t)
	s := *seed
	if s == 0 {
		s = uint64(time.Now().UnixNano())
	}
	t.Logf("%d power failures, seed %d", failures, s)
	p := newTxnPowerLossTest(t, s)
	stop := p.startProducers(s)
	defer stop()
	p.awaitProgressAndSync()
	for i := range failures {
		duration := time.Duration(100+p.rng.IntN(400)) * time.Millisecond
		if i%10 == 9 {
			duration += 5 * time.Second // A loss is reported only if a checkpoint has seen the records.
		}
		p.syncRandomLogs(duration)
		p.failPower()
		p.awaitProgressAndSync()
	}
	stop()
	p.abortLastTransactions()
	awaitNoOpenTransactions(t, p.broker.Addr)
	p.verify()
}

// powerLossTxn is a transaction as its application sees it.
type powerLossTxn struct {
	partitions []int32 // The partition of each record.
	outcome    txnOutcome
	startedIn  int32 // The number of restarts before the transaction's start.
	// isSynced is true if the transaction was complete before a sync in the run in which it started.
	isSynced bool
}

// powerLossProducer runs the transactions of one transactional ID.
type powerLossProducer struct {
	id      uint32
	restart *atomic.Int32

	mu        sync.Mutex
	txns      []*powerLossTxn
	recreated int
}

type txnPowerLossTest struct {
	t         *testing.T
	broker    *brokerproc.Broker
	disk      *loopdisk.Disk
	dataDir   string
	rng       *rand.Rand
	restart   atomic.Int32 // The number of restarts so far.
	producers []*powerLossProducer
	// idempotentAcks counts the acknowledged records of each idempotent producer.
	idempotentAcks [2]atomic.Int64
}

func newTxnPowerLossTest(t *testing.T, seed uint64) *txnPowerLossTest {
	p := &txnPowerLossTest{t: t, rng: rand.New(rand.NewPCG(seed, 99))}
	p.disk = loopdisk.New(t, 4096)
	p.dataDir = filepath.Join(p.disk.Dir, "data")
	broker, err := brokerproc.New(t.TempDir(), brokerproc.NotDurable, "log.dirs="+p.dataDir)
	require.NoError(t, err)
	p.broker = broker
	t.Cleanup(func() { _ = broker.Kill() })
	require.NoError(t, broker.Run())
	createTxnTopic(t, broker.Addr)
	return p
}

func (p *txnPowerLossTest) clientOptions() []kgo.Opt {
	return []kgo.Opt{
		kgo.SeedBrokers(p.broker.Addr),
		kgo.DefaultProduceTopic(txnTopic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(0),
		kgo.MetadataMinAge(10 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }),
	}
}

// startProducers runs all producers until stop is called.
func (p *txnPowerLossTest) startProducers(seed uint64) (stop func()) {
	ctx, cancel := context.WithCancel(p.t.Context())
	var running sync.WaitGroup
	for id := range uint32(txnProducers) {
		producer := &powerLossProducer{id: id, restart: &p.restart}
		p.producers = append(p.producers, producer)
		running.Go(func() { producer.run(ctx, p.clientOptions(), rand.New(rand.NewPCG(seed, uint64(id)))) })
	}
	for i := range p.idempotentAcks {
		client, err := kgo.NewClient(p.clientOptions()...)
		require.NoError(p.t, err)
		context.AfterFunc(ctx, client.Close)
		running.Go(func() {
			for number := uint32(0); ctx.Err() == nil; number++ {
				value := txnRecordValue(txnProducers+uint32(i), number, 0)
				record := &kgo.Record{Partition: int32(number % partitions), Value: value}
				if client.ProduceSync(ctx, record).FirstErr() == nil {
					p.idempotentAcks[i].Add(1)
				}
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// txnRecordValue returns a value in the format that readCommitted expects.
func txnRecordValue(producer, number, index uint32) []byte {
	value := binary.BigEndian.AppendUint32(nil, producer)
	value = binary.BigEndian.AppendUint32(value, number)
	return binary.BigEndian.AppendUint32(value, index)
}

func powerLossTransactionalID(producer uint32) string { return fmt.Sprintf("txn-%d", producer) }

// run keeps its client for as long as that can start another transaction.
func (p *powerLossProducer) run(ctx context.Context, opts []kgo.Opt, rng *rand.Rand) {
	opts = append(opts, kgo.TransactionalID(powerLossTransactionalID(p.id)), kgo.TransactionTimeout(15*time.Minute))
	if p.id%2 == 1 {
		opts = append(opts, kgo.MaxVersions(txnV1APIVersions()))
	}
	for ctx.Err() == nil {
		client, err := kgo.NewClient(opts...)
		if err != nil {
			panic(err)
		}
		stop := context.AfterFunc(ctx, client.Close) // Cancellation alone does not fail an in-flight record.
		for ctx.Err() == nil && client.BeginTransaction() == nil {
			p.runTransaction(ctx, client, rng)
		}
		stop()
		client.Close()
		p.update(func() { p.recreated++ })
	}
}

func (p *powerLossProducer) update(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
}

// runTransaction sends the records one at a time, so that a failure can fall between any two requests.
func (p *powerLossProducer) runTransaction(ctx context.Context, client *kgo.Client, rng *rand.Rand) {
	txn := &powerLossTxn{outcome: aborted, startedIn: p.restart.Load()}
	for range 1 + rng.IntN(4) {
		txn.partitions = append(txn.partitions, int32(rng.IntN(partitions)))
	}
	var number uint32
	p.update(func() {
		number = uint32(len(p.txns))
		p.txns = append(p.txns, txn)
	})
	// The slow producers often have no more than one transaction in the unsynced part of a log.
	maxPause := time.Duration(1+p.id/2*20) * time.Millisecond
	pause := func() { time.Sleep(time.Duration(rng.Int64N(int64(maxPause)))) }
	defer pause()
	commits := rng.IntN(4) > 0
	for i, partition := range txn.partitions {
		record := &kgo.Record{Partition: partition, Value: txnRecordValue(p.id, number, uint32(i))}
		if client.ProduceSync(ctx, record).FirstErr() != nil {
			commits = false
			break
		}
		pause()
	}
	if !commits {
		_ = client.EndTransaction(ctx, kgo.TryAbort) // The next BeginTransaction shows whether the client is usable.
		return
	}
	p.update(func() { txn.outcome = unknown })
	if client.EndTransaction(ctx, kgo.TryCommit) != nil {
		_ = client.EndTransaction(ctx, kgo.TryAbort)
		return
	}
	p.update(func() { txn.outcome = committed })
}

// completeIn returns the transactions that started after the given restart, up to but excluding the latest
// commit, which may lack its markers.
func (p *powerLossProducer) completeIn(restart int32) (complete []*powerLossTxn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var started []*powerLossTxn
	for _, txn := range p.txns {
		if txn.startedIn != restart {
			continue
		}
		if txn.outcome == committed {
			complete = started
		}
		started = append(started, txn)
	}
	return complete
}

// syncRandomLogs simulates the kernel's writeback of single files for the given time.
func (p *txnPowerLossTest) syncRandomLogs(duration time.Duration) {
	segments, err := filepath.Glob(filepath.Join(p.dataDir, "*", "*.log"))
	require.NoError(p.t, err)
	segments = slices.DeleteFunc(segments, func(path string) bool {
		info, err := os.Stat(path)
		return err != nil || info.Size() == 0
	})
	// In half of the runs, the logs lose most of what they have received since the last sync.
	maxPause := []time.Duration{20 * time.Millisecond, duration / 2}[p.rng.IntN(2)]
	for deadline := time.Now().Add(duration); time.Now().Before(deadline); {
		if f, err := os.Open(segments[p.rng.IntN(len(segments))]); err == nil {
			require.NoError(p.t, f.Sync())
			require.NoError(p.t, f.Close())
		}
		time.Sleep(time.Duration(p.rng.Int64N(int64(maxPause))))
	}
}

func (p *txnPowerLossTest) failPower() {
	require.True(p.t, p.broker.Running(), "broker exited unexpectedly")
	require.NoError(p.t, p.broker.CutPower(p.disk))
	p.disk.Remount()
	p.restart.Add(1)
	require.NoError(p.t, p.broker.Run())
}

// awaitProgressAndSync waits until each producer has continued, and no transaction from before the
// restart is open. It then makes all writes durable.
func (p *txnPowerLossTest) awaitProgressAndSync() {
	restart := p.restart.Load()
	var complete []*powerLossTxn
	for _, producer := range p.producers {
		hasContinued := func() bool { return len(producer.completeIn(restart)) >= 2 }
		require.Eventually(p.t, hasContinued, hangTimeout, 5*time.Millisecond,
			"transactional producer %d does not continue after restart %d", producer.id, restart)
		complete = append(complete, producer.completeIn(restart)...)
	}
	for i := range p.idempotentAcks {
		before := p.idempotentAcks[i].Load()
		require.Eventually(p.t, func() bool { return p.idempotentAcks[i].Load() > before+partitions }, hangTimeout,
			5*time.Millisecond, "idempotent producer %d does not continue after restart %d", i, restart)
	}
	p.awaitStableOffsets()
	require.NoError(p.t, exec.Command("sync", "-f", p.disk.Dir).Run())
	for _, txn := range complete {
		txn.isSynced = true
	}
}

// awaitStableOffsets waits until the last stable offsets have reached the current high watermarks.
func (p *txnPowerLossTest) awaitStableOffsets() {
	client, err := kgo.NewClient(p.clientOptions()...)
	require.NoError(p.t, err)
	defer client.Close()
	admin := kadm.NewClient(client)
	ends, err := admin.ListEndOffsets(p.t.Context(), txnTopic)
	require.NoError(p.t, err)
	require.NoError(p.t, ends.Error())
	require.Eventually(p.t, func() bool {
		stable, err := admin.ListCommittedOffsets(p.t.Context(), txnTopic)
		isStable := err == nil
		ends.Each(func(end kadm.ListedOffset) {
			isStable = isStable && stable[txnTopic][end.Partition].Offset >= end.Offset
		})
		return isStable
	}, hangTimeout, 5*time.Millisecond, "a transaction hangs after restart %d", p.restart.Load())
}

// abortLastTransactions ends the transactions that were open when the producers stopped.
func (p *txnPowerLossTest) abortLastTransactions() {
	for _, producer := range p.producers {
		client, err := kgo.NewClient(append(p.clientOptions(),
			kgo.TransactionalID(powerLossTransactionalID(producer.id)))...)
		require.NoError(p.t, err)
		_, _, err = client.ProducerID(p.t.Context())
		client.Close()
		require.NoError(p.t, err)
	}
}

func (p *txnPowerLossTest) verify() {
	found := readCommitted(p.t, p.broker.Addr)
	var synced, others, incomplete, uncommitted, recreated int
	for _, producer := range p.producers {
		recreated += producer.recreated - 1
		for number, txn := range producer.txns {
			key := [2]uint32{producer.id, uint32(number)}
			records := found[key]
			for index, n := range records {
				require.Equal(p.t, 1, n, "record %d of transaction %v is duplicated", index, key)
			}
			isIncomplete := txn.outcome == committed && len(records) < len(txn.partitions)
			isUncommitted := txn.outcome == aborted && len(records) > 0
			if txn.isSynced {
				require.False(p.t, isIncomplete || isUncommitted,
					"transaction %v after restart %d has %d of %d records and outcome %v",
					key, txn.startedIn, len(records), len(txn.partitions), txn.outcome)
				synced++
				continue
			}
			others++
			if isIncomplete {
				incomplete++
			} else if isUncommitted {
				uncommitted++
			}
		}
	}
	aborts := strings.Count(p.broker.Log(), "aborted an open transaction that no coordinator knows")
	p.t.Logf("all %d synced transactions are atomic; of %d others, %d commits are incomplete and %d aborts are visible",
		synced, others, incomplete, uncommitted)
	p.t.Logf("%d clients were recreated, and recovery aborted %d open transactions", recreated, aborts)
	require.Positive(p.t, incomplete+aborts, "test is vacuous: no power failure affected a transaction")
}
