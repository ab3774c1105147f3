package replication

import (
	"context"
	"math"
	"time"

	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/topics"
	"minikafka/logstore"
	"minikafka/protocol"
)

// This file applies flush.messages to replication (docs/design/storage.md). Appends do not flush. They request a
// background flush, and whatever would acknowledge their records waits for it:
//
//   - The leader gives the ISR tracker only offsets that need no flush, so the high watermark never
//     passes its own unflushed records. Followers read up to the log end offset, so their flushes
//     overlap with the leader's. On a slow disk, they read when the leader's round starts (logstore.Log.Withhold).
//   - An acks=1 request waits for the leader's flush (CheckFlushed), also if its batch is a duplicate.
//   - A follower's fetch offset is its acknowledgment, so a partition is left out of the fetch session
//     while that offset needs a flush (nextFetchPosition). The test is on the log's state and not on the
//     preceding event, so it also covers restarts, truncations, config changes and directory moves.
//   - With flush.messages=1, the low watermark that DeleteRecords waits for counts only durable log start
//     offsets. A follower leaves the fetch session for these too.
//
// With flush.messages=1, every record below the high watermark is therefore durable on the entire ISR, unless
// it was committed under another config. Recovery and elections must not infer durability from the config.

// flushListener implements logstore.FlushListener and logstore.ReleaseListener for a Partition.
type flushListener Partition

// OnRelease completes the fetches of followers from which the log has withheld its records.
func (l *flushListener) OnRelease() { l.watchers.wake(nil) }

// OnFlush completes the operations that waited for the flush.
func (l *flushListener) OnFlush(latency time.Duration, err error) {
	p := (*Partition)(l)
	p.flushLatency.Store(int64(latency))
	if err != nil {
		p.failFlushWaiters(err)
		return
	}
	if p.flushErr.Load() != nil { // An earlier flush lacked space during startup.
		p.flushErr.Store(nil)
	}
	var actions ActionQueue
	p.publishFlushed(&actions)
	actions.TryCompleteAll()
}

func (p *Partition) failFlushWaiters(err error) {
	p.flushErr.Store(&err)
	p.watchers.wake(nil)
}

// requestFlush starts a background flush of the log. It does not block.
func (p *Partition) requestFlush() { p.log.RequestFlush((*flushListener)(p)) }

// flushBatch delays the flushes that one request or response causes until its last append, so that they share one
// sync of the journal. Otherwise the first partition would start a sync, and the others would wait for a second one.
type flushBatch struct {
	partitions []*Partition
	// waiters counts only what clients have sent. The writes of coordinators follow each other, so waiting for
	// more of them would delay a lone client.
	waiters logstore.Waiters
}

// add requests a flush of p. It does so immediately if the log must sync its own files anyway. fetched holds
// the batches that a follower has appended, and is nil for a leader.
func (b *flushBatch) add(p *Partition, fetched []byte) {
	if !p.log.MayUseJournal() {
		p.requestFlush()
		return
	}
	b.partitions = append(b.partitions, p)
	switch {
	case !p.log.CountsWaiters() || topics.IsInternal(p.tp.Topic):
	case fetched == nil:
		b.waiters.Count, b.waiters.MinRequests = 1, 1
	default:
		batches := countDataBatches(fetched)
		b.waiters.Count += batches
		b.waiters.MinRequests = max(b.waiters.MinRequests, batches) // A request has one batch for each partition.
		b.waiters.IsReplicated = true
	}
}

// countDataBatches returns the number of complete batches that are not transaction markers.
func countDataBatches(batches []byte) (n int) {
	for len(batches) > 0 {
		batch, rest, err := protocol.NextBatch(batches)
		if err != nil {
			break
		}
		if !batch.IsControl() {
			n++
		}
		batches = rest
	}
	return n
}

// start requests the delayed flushes and empties the batch.
func (b *flushBatch) start() {
	if b.waiters.Count > 0 {
		b.partitions[0].log.AddWaiters(b.waiters)
	}
	for _, p := range b.partitions {
		p.requestFlush()
	}
	clear(b.partitions)
	*b = flushBatch{partitions: b.partitions[:0]}
}

// requestFlush requests a flush of p with the next StartFlushes, or immediately if o is nil.
func (o *ActionQueue) requestFlush(p *Partition) {
	if o == nil {
		p.requestFlush()
	} else {
		o.flushes.add(p, nil /* fetched */)
	}
}

// StartFlushes requests the flushes that the appends with this queue need. It must follow the last of them, before
// anything waits for their records. It does not block, and the receiver may be nil.
func (o *ActionQueue) StartFlushes() {
	if o != nil {
		o.flushes.start()
	}
}

// StartMarkerFlushes is like StartFlushes for transaction markers, which count as a coordinator's writes.
func (o *ActionQueue) StartMarkerFlushes() {
	o.flushes.waiters = logstore.Waiters{}
	o.flushes.start()
}

// requestStartFlush starts a background flush if the log start offset must become durable. It does not block.
func (p *Partition) requestStartFlush() {
	if p.log.StartNeedsFlush() {
		p.requestFlush()
	}
}

// needsFlush reports whether the log has records that must not be acknowledged yet.
func (p *Partition) needsFlush() bool { return p.log.NeedsFlush(p.log.LogEndOffset()) }

// flushIfSoleReplica flushes the recovered records of a log that was just opened, unless the journal's replay has
// synced them. Otherwise ListOffsets would fail until the first background flush, which it never does on a sole
// replica in Apache Kafka.
func flushIfSoleReplica(log *logstore.Log, state *metadata.Partition) error {
	if len(state.Replicas) > 1 || log.Condition().IsCorrupt() || !log.NeedsFlush(log.LogEndOffset()) {
		return nil
	}
	return log.Flush()
}

// flushesByCount reports whether flush.messages applies, as it does by default.
func (p *Partition) flushesByCount() bool { return p.config.Load().log.FlushMessages != math.MaxInt64 }

// publishFlushed reports the flushed records to the ISR tracker, if this replica leads, and wakes the
// waiters.
func (p *Partition) publishFlushed(actions *ActionQueue) {
	// Load the role before the offset. A log is not truncated within a started leader epoch, and
	// advanceLogEnd ignores the offset if that epoch has ended.
	if role := p.role.Load(); role.isLeader && role.epochStarted {
		p.advanceLogEnd(p.log.AcknowledgeableEnd(), role.leaderEpoch, actions)
	}
	p.watchers.wake(actions) // The high watermark need not have changed for an acks=1 request to complete.
}

// MayBeFlushed is a lock-free check of whether CheckFlushed could report done.
func (p *Partition) MayBeFlushed(lastOffset int64, leaderEpoch int32) bool {
	return !p.log.NeedsFlush(lastOffset+1) || p.flushErr.Load() != nil || !p.role.Load().hasLedSince(leaderEpoch)
}

// CheckFlushed is like CheckCommitted, but waits only until the leader has satisfied flush.messages.
func (p *Partition) CheckFlushed(lastOffset int64, leaderEpoch int32) (done bool, err error) {
	// Test the offset before checking leadership. Afterwards it could belong to another leader's records.
	needsFlush := p.log.NeedsFlush(lastOffset + 1)
	if err := p.role.Load().checkLedSince(leaderEpoch); err != nil {
		return true, err
	}
	if needsFlush {
		return p.checkFlushFailed()
	}
	return true, nil
}

// checkFlushFailed ends a wait with the error of a failed flush, if there was one.
func (p *Partition) checkFlushFailed() (done bool, err error) {
	if failure := p.flushErr.Load(); failure != nil {
		return true, *failure
	}
	return false, nil
}

// AwaitFlushes blocks until the records that the partitions have now satisfy flush.messages, their
// flushes fail, timeout elapses or ctx is done. The flushes must have been requested.
func AwaitFlushes(ctx context.Context, partitions []*Partition, timeout time.Duration) {
	if len(partitions) == 0 {
		return
	}
	ends := make([]int64, len(partitions))
	for i, p := range partitions {
		ends[i] = p.log.LogEndOffset()
	}
	timer := clock.WithoutOffset(partitions[0].clock).NewTimer(timeout)
	defer timer.Stop()
	wake := make(chan struct{}, 1)
	for i, p := range partitions {
		if !p.awaitFlush(ctx, ends[i], wake, timer) {
			return
		}
	}
}

// awaitFlush waits for the records below end. It returns false if timer fires or ctx is done first.
func (p *Partition) awaitFlush(ctx context.Context, end int64, wake chan struct{}, timer clock.Timer) bool {
	defer p.Watch(wake)()
	for p.log.NeedsFlush(end) && p.flushErr.Load() == nil {
		select {
		case <-wake:
		case <-timer.C():
			return false
		case <-ctx.Done():
			return false
		}
	}
	if p.role.Load().isLeader {
		p.publishFlushed(nil) // OnFlush may not have raised the high watermark yet.
	}
	return true
}
