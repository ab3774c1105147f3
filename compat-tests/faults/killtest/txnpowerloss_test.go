package killtest

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net"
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
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/compat-tests/harness/loopdisk"
	"minikafka/internal/testutil/testtier"
)

// A node with default settings loses power while transactional producers of both versions and
// idempotent producers keep running. Random logs are synced before each failure, so each log loses
// a different tail. The test checks that:
//
//   - no record is served of a transaction that the application did not ask to commit;
//   - no transaction stays open, although their timeout is longer than the test's;
//   - every producer continues after each restart;
//   - each commit that is acknowledged after a restart is whole, unless a later failure may affect it.
//
// It reports how many of the other commits are incomplete.
func TestOpenTransactionsAreAtomicUnderPowerLossWithoutFlush(t *testing.T) {
	if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
		return
	}
	failures := testtier.Size{CI: 4, Release: 100, Endurance: 1000}.Get(t)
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
		p.collectLossReports()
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
	// startedIn and ackedIn count the restarts before the transaction's start, and before the
	// response to its commit.
	startedIn, ackedIn int32
	// isSynced is true if the transaction was complete before a sync in the run that acknowledged it.
	isSynced bool
}

// powerLossProducer runs the transactions of one transactional ID.
type powerLossProducer struct {
	id      uint32
	restart *atomic.Int32
	// endTxnSentIn is the number of restarts before the connection of the latest EndTxn was opened.
	endTxnSentIn atomic.Int32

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
	// lossReports has the names of the loss reports that each restart has written.
	lossReports map[int32][]string
}

func newTxnPowerLossTest(t *testing.T, seed uint64) *txnPowerLossTest {
	p := &txnPowerLossTest{t: t, rng: rand.New(rand.NewPCG(seed, 99)), lossReports: map[int32][]string{}}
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

// endTxnObserver is a connection that records when it sends an EndTxn request.
type endTxnObserver struct {
	net.Conn
	producer *powerLossProducer
	openedIn int32
}

func (c *endTxnObserver) Write(frame []byte) (int, error) {
	if len(frame) >= 6 && int16(binary.BigEndian.Uint16(frame[4:])) == kmsg.EndTxn.Int16() {
		c.producer.endTxnSentIn.Store(c.openedIn)
	}
	return c.Conn.Write(frame)
}

func (p *powerLossProducer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	openedIn := p.restart.Load()
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &endTxnObserver{conn, p, openedIn}, nil
}

func powerLossTransactionalID(producer uint32) string { return fmt.Sprintf("txn-%d", producer) }

// run keeps its client for as long as that can start another transaction.
func (p *powerLossProducer) run(ctx context.Context, opts []kgo.Opt, rng *rand.Rand) {
	opts = append(opts, kgo.Dialer(p.dial), kgo.TransactionalID(powerLossTransactionalID(p.id)),
		kgo.TransactionTimeout(15*time.Minute))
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
	p.update(func() {
		txn.outcome = committed
		txn.ackedIn = p.endTxnSentIn.Load()
	})
}

// commitsIn returns the transactions whose commit was acknowledged after the given restart.
func (p *powerLossProducer) commitsIn(restart int32) (list []*powerLossTxn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, txn := range p.txns {
		if txn.outcome == committed && txn.ackedIn == restart {
			list = append(list, txn)
		}
	}
	return list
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
	require.NoError(p.t, cutPower(p.broker, p.disk))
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
		hasContinued := func() bool { return len(producer.commitsIn(restart)) >= 2 }
		require.Eventually(p.t, hasContinued, hangTimeout, 5*time.Millisecond,
			"transactional producer %d does not continue after restart %d", producer.id, restart)
		commits := producer.commitsIn(restart)
		complete = append(complete, commits[:len(commits)-1]...) // The last one may lack its markers.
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

// collectLossReports notes and removes the loss reports of the latest restart.
func (p *txnPowerLossTest) collectLossReports() {
	paths, err := filepath.Glob(filepath.Join(p.dataDir, "*.lost"))
	require.NoError(p.t, err)
	restart := p.restart.Load()
	for _, path := range paths {
		p.lossReports[restart] = append(p.lossReports[restart], filepath.Base(path))
		require.NoError(p.t, os.Remove(path))
	}
	require.NoError(p.t, exec.Command("sync", p.dataDir).Run())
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

// hasLossReport reports whether the restart after txn has reported a loss in a partition in which
// it lacks a record.
func (p *txnPowerLossTest) hasLossReport(txn *powerLossTxn, found map[uint32]int) bool {
	reports := strings.Join(p.lossReports[txn.ackedIn+1], " ")
	for i, partition := range txn.partitions {
		if found[uint32(i)] == 0 && strings.Contains(reports, fmt.Sprintf(".%s-%d.", txnTopic, partition)) {
			return true
		}
	}
	return false
}

func (p *txnPowerLossTest) verify() {
	found := readCommitted(p.t, p.broker.Addr)
	var commits, synced, interrupted, incomplete, partial, reported, recreated int
	for _, producer := range p.producers {
		recreated += producer.recreated - 1
		for number, txn := range producer.txns {
			key := [2]uint32{producer.id, uint32(number)}
			records := found[key]
			isWhole := len(records) == len(txn.partitions)
			for index, n := range records {
				require.Equal(p.t, 1, n, "record %d of transaction %v is duplicated", index, key)
			}
			switch {
			case txn.outcome == aborted:
				require.Empty(p.t, records, "transaction %v is visible without a commit", key)
				continue
			case txn.outcome == unknown:
				interrupted++
				continue
			case txn.isSynced:
				require.True(p.t, isWhole, "transaction %v (restarts %d to %d) has %d of %d records",
					key, txn.startedIn, txn.ackedIn, len(records), len(txn.partitions))
				synced++
			case !isWhole:
				incomplete++
				partial += min(len(records), 1)
				if p.hasLossReport(txn, records) {
					reported++
				}
			}
			commits++
		}
	}
	log := p.broker.Log()
	aborts := strings.Count(log, "aborted an open transaction after lost writes")
	p.t.Logf("%d commits were acknowledged. All %d that were synced after a restart are whole", commits, synced)
	p.t.Logf("%d earlier commits are incomplete: %d partly and %d entirely lost; %d of them had a loss report",
		incomplete, partial, incomplete-partial, reported)
	p.t.Logf("%d commits failed, and %d clients were recreated; recovery committed %d and aborted %d open transactions",
		interrupted, recreated, strings.Count(log, "committed an open transaction after lost writes"), aborts)
	require.Positive(p.t, incomplete+aborts, "test is vacuous: no power failure affected a transaction")
}
