package txncheck

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/faults/txncheck/history"
)

const pollInterval = 200 * time.Millisecond

// offsetWatcher polls group offsets and last stable offsets, bypassing the fault proxy.
type offsetWatcher struct {
	*runner
	client       *kgo.Client
	admin        *kadm.Client
	offsets      []history.OffsetSample
	stalls       []history.LSOStall
	activeStalls map[history.Partition]stalledLSO
}

// stalledLSO tracks a last stable offset that is stuck below the high watermark. observed excludes
// most broker downtime, during which no transaction can complete.
type stalledLSO struct {
	offset   int64
	lastSeen time.Duration
	observed time.Duration
}

func (w *runner) newOffsetWatcher() *offsetWatcher {
	direct := &clientNetwork{}
	opts := w.clientOptions(direct)
	if w.Proxy != nil {
		opts = append(opts, kgo.Dialer(func(ctx context.Context, network, _ string) (net.Conn, error) {
			return direct.dial(ctx, network, w.Broker.Addr())
		}))
	}
	cl, err := kgo.NewClient(opts...)
	if err != nil {
		panic(err)
	}
	return &offsetWatcher{
		runner:       w,
		client:       cl,
		admin:        kadm.NewClient(cl),
		activeStalls: map[history.Partition]stalledLSO{},
	}
}

func (w *offsetWatcher) run(ctx context.Context) {
	defer w.client.Close()
	for sleep(ctx, max(pollInterval, 2*w.operationInterval(0))) {
		w.pollOffsets(ctx)
	}
	for p := range w.activeStalls {
		w.finishStall(p)
	}
}

func (w *offsetWatcher) pollOffsets(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if got, err := w.admin.FetchOffsets(ctx, processorGroup); err == nil {
		now := w.recorder.now()
		got.Each(func(o kadm.OffsetResponse) {
			if o.Err == nil && o.At >= 0 {
				w.offsets = append(w.offsets, history.OffsetSample{
					Partition: history.Partition{Topic: o.Topic, Index: o.Partition},
					Offset:    o.At,
					At:        now,
				})
			}
		})
	}
	stable, err := w.admin.ListCommittedOffsets(ctx, w.topicNames()...)
	if err != nil {
		return
	}
	ends, err := w.admin.ListEndOffsets(ctx, w.topicNames()...)
	if err != nil {
		return
	}
	ends.Each(func(end kadm.ListedOffset) {
		s, ok := stable.Lookup(end.Topic, end.Partition)
		if !ok || s.Err != nil || end.Err != nil {
			return
		}
		p := history.Partition{Topic: end.Topic, Index: end.Partition}
		previous, stalled := w.activeStalls[p]
		if stalled && previous.offset != s.Offset {
			w.finishStall(p)
			stalled = false
		}
		now := w.recorder.now()
		switch {
		case stalled:
			w.activeStalls[p] = stalledLSO{
				s.Offset, now, previous.observed + min(now-previous.lastSeen, 5*pollInterval),
			}
		case s.Offset < end.Offset:
			w.activeStalls[p] = stalledLSO{s.Offset, now, 0}
		}
	})
}

// finishStall stops tracking p's stalled last stable offset and records the stall if it exceeded
// one second.
func (w *offsetWatcher) finishStall(p history.Partition) {
	previous := w.activeStalls[p]
	delete(w.activeStalls, p)
	if previous.observed > time.Second {
		w.stalls = append(w.stalls, history.LSOStall{
			Partition: p,
			Offset:    previous.offset,
			Duration:  previous.observed,
		})
	}
}

// awaitNoOpenTransactions waits until no transaction is open. On timeout, it returns descriptions
// of the open transactions.
func (w *offsetWatcher) awaitNoOpenTransactions(ctx context.Context, timeout time.Duration) (open []string) {
	for deadline := time.Now().Add(timeout); ; {
		open = w.listOpenTransactions(ctx)
		if len(open) == 0 || time.Now().After(deadline) || !sleep(ctx, pollInterval) {
			return open
		}
	}
}

func (w *offsetWatcher) listOpenTransactions(ctx context.Context) (open []string) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	listed, err := w.admin.ListTransactions(ctx, nil, []string{
		"Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence",
	})
	if err != nil {
		return []string{err.Error()}
	}
	for _, t := range listed.Sorted() {
		open = append(open, fmt.Sprintf("%s of producer %d: %s", t.TxnID, t.ProducerID, t.State))
	}
	stable, err := w.admin.ListCommittedOffsets(ctx, w.topicNames()...)
	if err != nil {
		return append(open, err.Error())
	}
	ends, err := w.admin.ListEndOffsets(ctx, w.topicNames()...)
	if err != nil {
		return append(open, err.Error())
	}
	ends.Each(func(end kadm.ListedOffset) {
		s, ok := stable.Lookup(end.Topic, end.Partition)
		if !ok || s.Err != nil || end.Err != nil || s.Offset != end.Offset {
			open = append(open, fmt.Sprintf("%s-%d: last stable offset %d (%v), high watermark %d",
				end.Topic, end.Partition, s.Offset, s.Err, end.Offset))
		}
	})
	return open
}

// groupOffsets returns the committed offsets of the processor group.
func (w *offsetWatcher) groupOffsets(ctx context.Context) (map[history.Partition]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	got, err := w.admin.FetchOffsets(ctx, processorGroup)
	if err != nil {
		return nil, err
	}
	final := map[history.Partition]int64{}
	got.Each(func(o kadm.OffsetResponse) {
		if o.At >= 0 {
			final[history.Partition{Topic: o.Topic, Index: o.Partition}] = o.At
		}
	})
	return final, nil
}
