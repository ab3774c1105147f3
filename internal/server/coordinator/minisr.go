package coordinator

import (
	"errors"
	"slices"
	"time"
)

// Under min ISR, Kafka's group coordinator appends a record and waits for the high watermark, so a
// brief shortage of replicas only delays the response. A shard appends nothing then, because its
// reads would have to wait for the uncommitted record. It delays the request instead.

// WriteAwaitingReplicas is like Write. If the partition is under min ISR, the request waits up to
// Options.CommitTimeout for more replicas before it fails with ErrNotEnoughReplicas. Later reads
// may overtake it, but later writes do not.
func (s *Shard[M]) WriteAwaitingReplicas(step Step[M]) *Call {
	return s.submit(queuedRequest[M]{step: step, awaitsReplicas: true})
}

// holdOrReject handles a request that cannot run, because Log.CheckWritable has returned err.
func (s *Shard[M]) holdOrReject(o queuedRequest[M], err error, now time.Time) {
	mayWait := o.awaitsReplicas && errors.Is(err, ErrNotEnoughReplicas)
	if !mayWait || len(s.held) >= maxQueued {
		o.call.finish(nil, err)
		return
	}
	o.heldUntil = now.Add(s.o.CommitTimeout)
	s.held = append(s.held, o)
}

// releaseHeld returns the requests of a round, in which the held ones precede ops. While the
// partition is under min ISR, it returns only ops, and fails the held requests that have timed out.
func (s *Shard[M]) releaseHeld(ops []queuedRequest[M], writableErr error, now time.Time) []queuedRequest[M] {
	if len(s.held) > 0 && !errors.Is(writableErr, ErrNotEnoughReplicas) {
		ops = slices.Concat(s.held, ops)
		s.held = nil
	}
	for len(s.held) > 0 && deadlineReached(s.held[0].heldUntil, now) {
		s.held[0].call.finish(nil, writableErr)
		s.held[0] = queuedRequest[M]{} // The backing array must not keep it in memory.
		s.held = s.held[1:]
	}
	return ops
}
