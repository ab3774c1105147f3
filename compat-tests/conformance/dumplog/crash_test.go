package dumplog

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// The broker is killed while clients write transactions, transactional offsets, idempotent batches
// in all codecs and a compacted topic. Both tools inspect the files before log recovery. The broker
// then recovers and the workload resumes.
func TestDumpLogSegmentsAcceptsSegmentsAfterKill(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	b, err := brokerproc.New(
		t.TempDir(), append([]string{"log.flush.offset.checkpoint.interval.ms=300"}, cleanerProperties...)...,
	)
	require.NoError(t, err)
	t.Cleanup(func() { _ = b.Kill() })
	data := filepath.Join(b.Dir, "data")
	const kills = 2
	for incarnation := range kills + 1 {
		require.NoError(t, b.Run())
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		if incarnation == 0 {
			createTopic(ctx, t, b.Addr, "plain", nil)
			createTopic(ctx, t, b.Addr, "txn", nil)
			createTopic(ctx, t, b.Addr, "short", map[string]string{
				"retention.bytes":      "1000000",
				"file.delete.delay.ms": "0",
			})
			createTopic(ctx, t, b.Addr, "compacted", map[string]string{
				"cleanup.policy": "compact", "delete.retention.ms": "200", "file.delete.delay.ms": "100", "min.cleanable.dirty.ratio": "0.01",
			})
			_, _ = produceKeyedRecords(ctx, t, b.Addr, "plain")
		}
		// A new group avoids waiting for the previous run's members to expire.
		load := startLoad(ctx, t, b.Addr, fmt.Sprint("once-", incarnation))
		time.Sleep(2 * time.Second)
		load.awaitAcknowledged(map[string]int{"txn": 21, "offsets": 1, "compacted": 201})
		if incarnation < kills {
			require.NoError(t, b.Kill())
		}
		written := load.stop()
		cancel()
		if incarnation == kills {
			require.NoError(t, b.Stop())
		}
		t.Logf("broker incarnation %d acknowledged %v", incarnation, written)
		switch incarnation {
		case kills - 1: // These files have been through a kill, a recovery and a second kill.
			compareAll(t, data, originKilledMiniKafka)
		case kills:
			compareAll(t, data, originMiniKafka)
		}
	}
}

// produceInterval limits the log size, because DumpLogSegments verifies a time index in quadratic
// time.
const produceInterval = 20 * time.Millisecond

// loadGenerator produces to all test topics and tolerates broker crashes.
type loadGenerator struct {
	t       *testing.T
	addr    string
	ctx     context.Context
	cancel  context.CancelFunc
	writers sync.WaitGroup

	mu      sync.Mutex
	clients []*kgo.Client
	written map[string]int // Acknowledged records per topic.
}

// startLoad produces in the background.
func startLoad(ctx context.Context, t *testing.T, addr, group string) *loadGenerator {
	t.Helper()
	ctx, cancel := context.WithCancel(ctx)
	l := &loadGenerator{t: t, addr: addr, ctx: ctx, cancel: cancel, written: map[string]int{}}
	for i, topic := range []string{"plain", "short", "compacted"} {
		var producers []*kgo.Client
		for _, codec := range codecs[i:] {
			producers = append(producers, l.newClient(kgo.ProducerBatchCompression(codec)))
		}
		l.writers.Go(func() { l.writeKeys(topic, producers) })
	}
	for i := range 2 {
		id := fmt.Sprint("dumplog-", i)
		cl := l.newClient(kgo.TransactionalID(id), kgo.TransactionTimeout(30*time.Second))
		l.writers.Go(func() { l.writeTransactions(cl, id) })
	}
	session, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(addr), kgo.TransactionalID("once"),
		kgo.TransactionTimeout(30*time.Second),
		kgo.ConsumerGroup(group), kgo.ConsumeTopics("plain"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchMaxBytes(20_000), kgo.SessionTimeout(6*time.Second), kgo.RetryTimeout(2*time.Second))
	require.NoError(t, err)
	l.clients = append(l.clients, session.Client())
	l.writers.Go(func() { l.writeOffsets(session) })
	return l
}

func (l *loadGenerator) newClient(opts ...kgo.Opt) *kgo.Client {
	cl := newClient(l.t, l.addr, append(opts, kgo.RetryTimeout(2*time.Second))...)
	l.clients = append(l.clients, cl)
	return cl
}

// awaitAcknowledged waits until the acknowledged record counts reach minCounts.
func (l *loadGenerator) awaitAcknowledged(minCounts map[string]int) {
	l.t.Helper()
	brokerproc.Await(l.t, waitTimeout, "acknowledgments", func(context.Context) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		for topic, count := range minCounts {
			if l.written[topic] < count {
				return fmt.Errorf("acknowledged %v, want at least %v", l.written, minCounts)
			}
		}
		return nil
	})
}

// stop returns the acknowledged record counts. It closes the clients, because canceling the context
// does not abort the in-flight batches of an idempotent producer.
func (l *loadGenerator) stop() map[string]int {
	l.cancel()
	var closing sync.WaitGroup
	for _, cl := range l.clients {
		closing.Go(cl.Close)
	}
	closing.Wait()
	l.writers.Wait()
	return l.written
}

func (l *loadGenerator) countAcknowledged(topic string, n int) {
	l.mu.Lock()
	l.written[topic] += n
	l.mu.Unlock()
}

func (l *loadGenerator) writeKeys(topic string, producers []*kgo.Client) {
	value := make([]byte, 2000)
	for i := 0; l.ctx.Err() == nil; i++ {
		records := make([]*kgo.Record, 30)
		for j := range records {
			value[j]++
			records[j] = &kgo.Record{
				Topic: topic,
				Key:   fmt.Appendf(nil, "key %d", (i*30+j)%500),
				Value: append([]byte(nil), value...),
			}
			if j%7 == 0 {
				records[j].Value = nil
			}
		}
		if producers[i%len(producers)].ProduceSync(l.ctx, records...).FirstErr() == nil {
			l.countAcknowledged(topic, len(records))
		}
		time.Sleep(produceInterval)
	}
}

func (l *loadGenerator) writeTransactions(cl *kgo.Client, id string) {
	for i := 0; l.ctx.Err() == nil; i++ {
		if cl.BeginTransaction() != nil {
			return
		}
		for _, topic := range []string{"txn", "compacted"} {
			if cl.ProduceSync(l.ctx, &kgo.Record{
				Topic: topic,
				Key:   fmt.Appendf(nil, "%s %d", id, i%9),
				Value: []byte(id),
			}).FirstErr() == nil {
				l.countAcknowledged(topic, 1)
			}
		}
		// The broker may be killed before it responds.
		_ = cl.EndTransaction(l.ctx, kgo.TransactionEndTry(i%3 != 0))
		time.Sleep(produceInterval)
	}
}

// writeOffsets runs an exactly-once consumer that commits its offsets in transactions.
func (l *loadGenerator) writeOffsets(session *kgo.GroupTransactSession) {
	for i := 0; l.ctx.Err() == nil; i++ {
		if session.PollRecords(l.ctx, 20).NumRecords() == 0 || session.Begin() != nil {
			continue
		}
		if session.ProduceSync(l.ctx, &kgo.Record{Topic: "txn", Value: []byte("once")}).FirstErr() != nil {
			return
		}
		if committed, err := session.End(l.ctx, kgo.TransactionEndTry(i%4 != 3)); err == nil && committed {
			l.countAcknowledged("offsets", 1)
		}
		time.Sleep(produceInterval)
	}
}
