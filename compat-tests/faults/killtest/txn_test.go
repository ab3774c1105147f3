package killtest

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/testtier"
)

const (
	txnTopic             = "txnkill"
	txnProducers         = 6
	txnTimeout           = 5 * time.Second
	txnCompletionTimeout = 2 * txnTimeout
)

// txnOutcome is the result of a transaction as observed by its producer.
type txnOutcome int

const (
	unknown txnOutcome = iota // commit unacknowledged; all or no records must be visible
	committed
	aborted // aborted, or no commit was requested
)

type txn struct {
	outcome txnOutcome
	records int
}

// txnHistory records transactions, keyed by producer and transaction number.
type txnHistory struct {
	mu   sync.Mutex
	txns map[[2]uint32]*txn

	commits atomic.Int64
}

func (l *txnHistory) recordOutcome(producer, number uint32, records int, f txnOutcome) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.txns[[2]uint32{producer, number}] = &txn{f, records}
}

// awaitCommits waits until more than n transactions have committed.
func (l *txnHistory) awaitCommits(t *testing.T, n int) {
	t.Helper()
	require.Eventually(t, func() bool { return l.commits.Load() > int64(n) }, hangTimeout, 10*time.Millisecond,
		"too few transactions were committed")
}

// Six producers, some using transaction version 1, run while the broker is killed repeatedly. A
// read_committed consumer must then see all records of committed transactions, none of aborted
// ones, and all or none if the commit was unacknowledged. No transaction may outlive its timeout.
func TestTransactionsAreAtomicUnderKill(t *testing.T) {
	checkTransactionsUnderKill(t, testtier.Size{CI: 20, Endurance: 1000}.Get(t))
}

func TestUnflushedTransactionsAreAtomicUnderKill(t *testing.T) {
	checkTransactionsUnderKill(t, testtier.Size{CI: 10, Endurance: 200}.Get(t), brokerproc.NotDurable)
}

func TestTransactionsV1AreAtomicUnderKill(t *testing.T) {
	brokerproc.UseTransactionsV1(t)
	checkTransactionsUnderKill(t, testtier.Size{CI: 20, Endurance: 200}.Get(t))
}

func checkTransactionsUnderKill(t *testing.T, kills int, properties ...string) {
	s := *seed
	if s == 0 {
		s = uint64(time.Now().UnixNano())
	}
	t.Logf("%d kills, seed %d", kills, s)
	broker, err := brokerproc.New(t.TempDir(), append(properties, "log.segment.bytes=1048576")...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = broker.Kill() })
	require.NoError(t, broker.Run())
	createTxnTopic(t, broker.Addr)
	history, stop := startTxnProducers(t, broker.Addr, s)
	rng := rand.New(rand.NewPCG(s, 99))
	for i := range kills {
		history.awaitCommits(t, i+1)
		time.Sleep(200*time.Millisecond + time.Duration(rng.IntN(600))*time.Millisecond)
		require.True(t, broker.Running(), "broker exited unexpectedly")
		require.NoError(t, broker.Kill())
		require.NoError(t, broker.Run())
	}
	time.Sleep(200 * time.Millisecond)
	require.NoError(t, broker.Kill()) // The producers stop too, so open transactions must time out.
	stop()
	require.NoError(t, broker.Run())
	awaitNoOpenTransactions(t, broker.Addr)
	verifyTxns(t, broker.Addr, history, kills)
}

// startTxnProducers runs all producers until stop is called.
func startTxnProducers(t *testing.T, addr string, seed uint64) (history *txnHistory, stop func()) {
	history = &txnHistory{txns: map[[2]uint32]*txn{}}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for p := range uint32(txnProducers) {
		wg.Go(func() { runTxnProducer(ctx, addr, p, history, rand.New(rand.NewPCG(seed, uint64(p)))) })
	}
	return history, func() {
		cancel()
		wg.Wait()
	}
}

func createTxnTopic(t *testing.T, addr string) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr))
	require.NoError(t, err)
	defer cl.Close()
	_, err = kadm.NewClient(cl).CreateTopic(t.Context(), partitions, 1, nil, txnTopic)
	require.NoError(t, err)
}

// runTxnProducer runs transactions until ctx is done. After an error, it creates a new client with
// the same transactional ID.
func runTxnProducer(ctx context.Context, addr string, producer uint32, history *txnHistory, rng *rand.Rand) {
	opts := []kgo.Opt{
		kgo.SeedBrokers(addr), kgo.DefaultProduceTopic(txnTopic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.TransactionalID(fmt.Sprintf("txn-%d", producer)), kgo.TransactionTimeout(txnTimeout),
		kgo.MetadataMinAge(10 * time.Millisecond),
	}
	if producer%3 == 2 {
		opts = append(opts, kgo.MaxVersions(txnV1APIVersions()))
	}
	for number := uint32(0); ctx.Err() == nil; {
		cl, err := kgo.NewClient(opts...)
		if err != nil {
			panic(err)
		}
		// Cancellation alone does not fail an in-flight record.
		stop := context.AfterFunc(ctx, cl.Close)
		for ok := true; ok && ctx.Err() == nil; number++ {
			ok = runTransaction(ctx, cl, producer, number, history, rng)
		}
		stop()
		cl.Close()
	}
}

func runTransaction(
	ctx context.Context, cl *kgo.Client, producer, number uint32, history *txnHistory, rng *rand.Rand,
) bool {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	records, commit := 1+rng.IntN(10), rng.IntN(3) > 0
	history.recordOutcome(producer, number, records, aborted)
	if cl.BeginTransaction() != nil {
		return false
	}
	batch := make([]*kgo.Record, 0, records)
	for i := range records {
		value := binary.BigEndian.AppendUint32(nil, producer)
		value = binary.BigEndian.AppendUint32(value, number)
		value = binary.BigEndian.AppendUint32(value, uint32(i))
		batch = append(batch, &kgo.Record{Partition: int32(rng.IntN(partitions)), Value: value})
	}
	if cl.ProduceSync(ctx, batch...).FirstErr() != nil {
		if rng.IntN(2) == 0 { // Otherwise leave the abort to the next InitProducerId.
			_ = cl.EndTransaction(ctx, kgo.TryAbort)
		}
		return false
	}
	if !commit {
		return cl.EndTransaction(ctx, kgo.TryAbort) == nil
	}
	history.recordOutcome(producer, number, records, unknown)
	if cl.EndTransaction(ctx, kgo.TryCommit) != nil {
		return false
	}
	history.recordOutcome(producer, number, records, committed)
	history.commits.Add(1)
	return true
}

// awaitNoOpenTransactions waits until all transactions have completed or timed out.
func awaitNoOpenTransactions(t *testing.T, addr string) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr))
	require.NoError(t, err)
	defer cl.Close()
	adm := kadm.NewClient(cl)
	deadline := time.Now().Add(txnCompletionTimeout)
	for {
		open, err := adm.ListTransactions(t.Context(), nil, []string{"Ongoing", "PrepareCommit", "PrepareAbort"})
		require.NoError(t, err)
		ends, err := adm.ListEndOffsets(t.Context(), txnTopic)
		require.NoError(t, err)
		stable, err := adm.ListCommittedOffsets(t.Context(), txnTopic)
		require.NoError(t, err)
		same := true
		ends.Each(func(o kadm.ListedOffset) {
			s, ok := stable.Lookup(o.Topic, o.Partition)
			same = same && ok && s.Offset == o.Offset
		})
		if len(open) == 0 && same {
			return
		}
		require.False(t, time.Now().After(deadline),
			"transactions still open: %v; high watermarks %v, last stable offsets %v", open, ends, stable)
		time.Sleep(50 * time.Millisecond)
	}
}

func verifyTxns(t *testing.T, addr string, history *txnHistory, atLeast int) {
	found := readCommitted(t, addr)
	counts := map[txnOutcome]int{}
	for key, sent := range history.txns {
		counts[sent.outcome]++
		got := found[key]
		for index, n := range got {
			require.True(t, n == 1, "record %d of transaction %v appears %d times", index, key, n)
		}
		switch sent.outcome {
		case committed:
			require.Len(t, got, sent.records, "committed transaction %v is lost or torn", key)
		case aborted:
			require.Empty(t, got, "records of aborted transaction %v are visible", key)
		case unknown:
			require.Contains(t, []int{0, sent.records}, len(got), "transaction %v is partially visible", key)
		}
	}
	for key := range found {
		require.NotNil(t, history.txns[key], "transaction %v was never sent", key)
	}
	require.Greater(t, counts[committed], atLeast, "test is vacuous: too few transactions were committed")
	t.Logf("transactions: %d committed, %d aborted, %d unknown", counts[committed], counts[aborted], counts[unknown])
}

// readCommitted counts the occurrences of each committed record, by transaction and record index.
func readCommitted(t *testing.T, addr string) map[[2]uint32]map[uint32]int {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.ConsumeTopics(txnTopic), kgo.FetchMaxWait(50*time.Millisecond),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	require.NoError(t, err)
	defer cl.Close()
	ends, err := kadm.NewClient(cl).ListEndOffsets(ctx, txnTopic)
	require.NoError(t, err)
	remaining := map[int32]int64{}
	require.NoError(t, ends.Error())
	ends.Each(func(o kadm.ListedOffset) {
		if o.Offset > 0 {
			remaining[o.Partition] = o.Offset
		}
	})
	found := map[[2]uint32]map[uint32]int{}
	for len(remaining) > 0 {
		fetches := cl.PollFetches(ctx)
		require.NoError(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			if r.Offset+1 >= remaining[r.Partition] { // The last record is a transaction marker.
				delete(remaining, r.Partition)
			}
			if r.Attrs.IsControl() {
				return
			}
			key := [2]uint32{binary.BigEndian.Uint32(r.Value), binary.BigEndian.Uint32(r.Value[4:])}
			if found[key] == nil {
				found[key] = map[uint32]int{}
			}
			found[key][binary.BigEndian.Uint32(r.Value[8:])]++
		})
	}
	return found
}

// txnV1APIVersions returns API versions that limit a client to the protocol before KIP-890.
func txnV1APIVersions() *kversion.Versions {
	v := kversion.Stable()
	v.SetMaxKeyVersion(0, 11)
	v.SetMaxKeyVersion(26, 4)
	v.SetMaxKeyVersion(28, 4)
	return v
}
