package txncheck

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/faults/txncheck/history"
)

// processor is a consume-transform-produce group member that copies inputTopic to outputTopic. It
// restarts its client periodically.
type processor struct {
	*runner
	id    string
	txnV1 bool
	// intermittent makes the member repeatedly join and leave, to force rebalances.
	intermittent bool
	rng          *rand.Rand
}

func (c *processor) run(ctx context.Context) {
	for ctx.Err() == nil {
		lifetime := time.Duration(5+c.rng.IntN(20)) * time.Second
		if c.intermittent {
			lifetime = time.Duration(2+c.rng.IntN(4)) * time.Second
		}
		c.runClient(ctx, c.clientLifetime(lifetime))
		if c.intermittent {
			sleep(ctx, time.Duration(3+c.rng.IntN(8))*time.Second)
		}
	}
}

func (c *processor) runClient(ctx context.Context, lifetime time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, lifetime)
	defer cancel()
	dialer := &clientNetwork{resetOnClose: c.txnV1}
	opts := append(c.clientOptions(dialer), kgo.TransactionalID(c.id), kgo.TransactionTimeout(c.TxnTimeout),
		kgo.ConsumerGroup(processorGroup), kgo.ConsumeTopics(inputTopic), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if !c.Steady {
		opts = append(opts, kgo.SessionTimeout(3*time.Second), kgo.HeartbeatInterval(300*time.Millisecond),
			kgo.RebalanceTimeout(5*time.Second))
	}
	if c.txnV1 {
		opts = append(opts, withTxnV1())
	}
	// Mix classic and KIP-848 members, so that the group converts between the protocols.
	if c.Steady || c.rng.IntN(2) == 0 {
		opts = append(opts, kgo.ServerSideBalancer())
	}
	session, err := kgo.NewGroupTransactSession(opts...)
	if err != nil {
		panic(err)
	}
	cl := &producerClient{Client: session.Client(), network: dialer, writer: c.recorder.nextWriterID()}
	stop := context.AfterFunc(ctx, func() {
		time.Sleep(time.Second) // Let the current transaction finish.
		dialer.kill()
		cl.Close()
	})
	for ctx.Err() == nil && c.processBatch(ctx, session, cl) {
		sleep(ctx, c.operationInterval(0))
	}
	if stop() && c.rng.IntN(2) == 0 {
		dialer.kill() // Simulate a crash instead of leaving the group.
	}
	session.CloseAllowingRebalance()
}

// processBatch copies the records of one poll in a transaction. It returns false if the client must
// be restarted.
func (c *processor) processBatch(ctx context.Context, session *kgo.GroupTransactSession, cl *producerClient) bool {
	poll, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	fetches := session.PollRecords(poll, 1+c.rng.IntN(40))
	cancel()
	if fetches.IsClientClosed() {
		return false
	}
	consumed := fetches.Records()
	if len(consumed) == 0 {
		return true
	}
	if !c.succeeded(c.id, session.Begin()) {
		return false
	}
	t := c.recorder.addTxn(&history.Txn{ID: c.id})
	records := make([]*kgo.Record, 0, len(consumed))
	for _, r := range consumed {
		source, _ := decodeValues(r)
		t.Reads = append(t.Reads, source)
		to := history.Partition{Topic: outputTopic, Index: int32(uint32(source) % outputPartitions)}
		records = append(records, addWrite(t, cl.nextValue(), to, source))
	}
	// Do not cancel a transaction that can still finish. The connections close one second after ctx
	// is done.
	ctx = context.WithoutCancel(ctx)
	if !c.succeeded(c.id, recordAcks(t, session.ProduceSync(ctx, records...))) {
		_, err := session.End(ctx, kgo.TryAbort)
		return c.succeeded(c.id, err)
	}
	switch roll := c.rng.IntN(100); {
	case roll < 10:
		_, err := session.End(ctx, kgo.TryAbort)
		return c.succeeded(c.id, err)
	case roll < 13 && !c.Steady:
		cl.network.kill()
		return false
	}
	t.Outcome, t.CommitSentAt = history.Unknown, c.recorder.now()
	committed, err := session.End(ctx, kgo.TryCommit)
	if committed && err == nil {
		t.Outcome, t.CommitAckedAt = history.Committed, c.recorder.now()
		c.processorCommits.Add(1)
		c.notifyCommit(c.id)
	}
	return c.succeeded(c.id, err)
}
