package txncheck

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/faults/txncheck/history"
)

// idempotentProducer writes without transactions, with several batches in flight. It restarts its
// client periodically.
type idempotentProducer struct {
	*runner
	id  string
	rng *rand.Rand
}

func (p *idempotentProducer) run(ctx context.Context) {
	for ctx.Err() == nil {
		p.runClient(ctx, p.clientLifetime(time.Duration(2+p.rng.IntN(18))*time.Second))
	}
}

func (p *idempotentProducer) runClient(ctx context.Context, lifetime time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, lifetime)
	defer cancel()
	dialer := &clientNetwork{}
	cl, err := kgo.NewClient(
		append(append(p.clientOptions(dialer), kgo.MaxBufferedRecords(200)), p.IdempotentOptions...)...,
	)
	if err != nil {
		panic(err)
	}
	var mu sync.Mutex // guards the history entries of in-flight records
	stop := context.AfterFunc(ctx, func() { dialer.kill(); cl.Close() })
	defer stop()
	writer := p.recorder.nextWriterID()
	pause := time.Duration(2+p.rng.IntN(20)) * time.Millisecond
	remaining := 0
	for seq := uint32(1); remaining > 0 || sleep(ctx, p.operationInterval(pause)); seq++ {
		if remaining--; remaining < 0 {
			remaining = p.rng.IntN(max(p.Burst, 1))
		}
		target := history.Partition{Topic: idempotentTopic, Index: int32(p.rng.IntN(idempotentPartitions))}
		t := &history.Txn{ID: p.id, NonTransactional: true, Outcome: history.Unknown}
		record := addWrite(t, history.NewValue(writer, seq), target, 0)
		p.recorder.addTxn(t)
		cl.Produce(ctx, record, func(r *kgo.Record, err error) {
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				t.Outcome = history.Committed
				t.Writes[0].Offset = r.Offset
				p.notifyCommit(p.id)
			}
		})
	}
	dialer.kill()
	cl.Close() // Close waits for all callbacks.
	mu.Lock()
	defer mu.Unlock()
}
