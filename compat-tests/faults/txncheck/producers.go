package txncheck

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/faults/txncheck/history"
)

// txnProducer runs transactions with one transactional ID and restarts its client after each
// failure.
type txnProducer struct {
	*runner
	id    string
	txnV1 bool
	rng   *rand.Rand
}

// producerClient is one incarnation of a producer, with a unique writer ID.
type producerClient struct {
	*kgo.Client
	network *clientNetwork
	writer  uint32
	seq     uint32
}

func (c *producerClient) nextValue() history.Value {
	c.seq++
	return history.NewValue(c.writer, c.seq)
}

func (p *txnProducer) newClient() *producerClient {
	dialer := &clientNetwork{resetOnClose: p.txnV1}
	opts := append(p.clientOptions(dialer), kgo.TransactionalID(p.id), kgo.TransactionTimeout(p.TxnTimeout))
	if p.txnV1 {
		opts = append(opts, withTxnV1())
	}
	cl, err := kgo.NewClient(opts...)
	if err != nil {
		panic(err)
	}
	return &producerClient{Client: cl, network: dialer, writer: p.recorder.nextWriterID()}
}

func (p *txnProducer) run(ctx context.Context) {
	for ctx.Err() == nil {
		cl := p.newClient()
		for p.runTransaction(ctx, cl) &&
			sleep(ctx, p.operationInterval(time.Duration(p.rng.IntN(30))*time.Millisecond)) {
		}
		if p.rng.IntN(2) == 0 {
			cl.network.kill() // Simulate a crash. Like Close, it leaves any transaction open.
		}
		cl.Close()
	}
}

// runTransaction runs one transaction and reports whether the client can be reused.
func (p *txnProducer) runTransaction(ctx context.Context, cl *producerClient) bool {
	if p.Steady { // With Config.Steady, the last transaction finishes even after the run ends.
		ctx = context.WithoutCancel(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, p.TxnTimeout+5*time.Second)
	defer cancel()
	// Close the client when ctx is done, because cancellation alone does not fail an in-flight
	// record.
	stop := context.AfterFunc(ctx, func() { cl.network.kill(); cl.Close() })
	defer stop()
	if !p.succeeded(p.id, cl.BeginTransaction()) {
		return false
	}
	t := p.recorder.addTxn(&history.Txn{ID: p.id})
	if !p.succeeded(p.id, p.produceRecords(ctx, cl, t)) {
		switch {
		case !p.Steady && p.rng.IntN(3) == 0: // Leave the abort to the next InitProducerId.
			return false
		default:
			return p.succeeded(p.id, cl.EndTransaction(ctx, kgo.TryAbort))
		}
	}
	switch roll := p.rng.IntN(1000); {
	case roll < 200:
		return p.succeeded(p.id, cl.EndTransaction(ctx, kgo.TryAbort))
	case p.Steady: // Config.Steady disables the deliberate crashes, fencing and timeouts below.
	case roll < 240:
		return false
	case roll < 270:
		p.commitAfterFencing(ctx, cl, t)
		return false
	case roll < 273:
		if !sleep(ctx, p.TxnTimeout+time.Duration(p.rng.IntN(2000))*time.Millisecond) {
			return false
		}
	}
	return p.commit(ctx, cl, t)
}

// produceRecords sends one to three rounds of records to up to four random partitions, or, with
// Config.Steady, to all partitions in turn.
func (p *txnProducer) produceRecords(ctx context.Context, cl *producerClient, t *history.Txn) error {
	targets := make([]history.Partition, 2+p.rng.IntN(3))
	for i, n := range p.rng.Perm(len(p.partitions))[:len(targets)] {
		targets[i] = p.partitions[n]
	}
	for round := range 1 + p.rng.IntN(3) {
		if round > 0 && !sleep(ctx, time.Duration(p.rng.IntN(20))*time.Millisecond) {
			return ctx.Err()
		}
		records := make([]*kgo.Record, 1+p.rng.IntN(4))
		for i := range records {
			target := targets[p.rng.IntN(len(targets))]
			if p.Steady {
				// At this low rate, random targets would leave some partitions empty in a short run.
				target = p.partitions[p.steadyWrites.Add(1)%int64(len(p.partitions))]
			}
			records[i] = addWrite(t, cl.nextValue(), target, 0)
		}
		if err := recordAcks(t, cl.ProduceSync(ctx, records...)); err != nil {
			return err
		}
	}
	return nil
}

func (p *txnProducer) commit(ctx context.Context, cl *producerClient, t *history.Txn) bool {
	t.Outcome, t.CommitSentAt = history.Unknown, p.recorder.now()
	if !p.succeeded(p.id, cl.EndTransaction(ctx, kgo.TryCommit)) {
		return false
	}
	t.Outcome, t.CommitAckedAt = history.Committed, p.recorder.now()
	p.producerCommits.Add(1)
	p.notifyCommit(p.id)
	return true
}

// commitAfterFencing fences cl by initializing another client with the same transactional ID, then
// tries to commit with cl.
func (p *txnProducer) commitAfterFencing(ctx context.Context, cl *producerClient, t *history.Txn) {
	other := p.newClient()
	defer other.Close()
	defer other.network.kill()
	if _, _, err := other.ProducerID(ctx); err != nil {
		return
	}
	t.FencedAt = p.recorder.now()
	p.commit(ctx, cl, t)
}
