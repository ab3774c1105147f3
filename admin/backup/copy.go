package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/admin"
	"minikafka/protocol"
)

// The copy of a partition combines batches that were read at different times, by this backup and by earlier ones,
// while compaction, retention and elections change the log. It relies on what the responses show, and not on the
// topic's configs, which can change at any time. A gap is an offset without a record; only compaction leaves one.
//
// Invariants:
//   - One history. Before the copy reuses extents, and after each failed request or new connection, the log must
//     still have the last reused batch and the last copied one, byte for byte. That includes their leader epochs,
//     so the batches before them are the same too.
//   - A copy that reuses extents has no gap in its new batches. A gap could be a removed tombstone or abort marker
//     whose records the old extents still have.
//   - No key is lost. A response with a gap moves the end of the copy to that response's high watermark, because
//     the record that replaced a removed one is below it.
//   - No abort marker is lost. If a gap follows records of an open transaction from an earlier response, the log
//     must still have them. Compaction removes a marker only after all records of its transaction.
//
// If a check fails, the copy starts again without reuse.
type partitionCopy struct {
	job    *job
	reader *partitionReader
	writer *packWriter
	// stored is the partition in the index. Its extents are guarded by job.mu.
	stored *partition

	// start is the log start offset, and end the offset that the copy must reach.
	start, end int64
	// from, if it is above start, is the base offset of the first batch to copy. The extents can then have a hole.
	from int64
	// reusedBytes is the size of the extents of earlier backups.
	reusedBytes int64
	// wasOvertaken is true if the copy had to start again after the log had lost records that it had when it began.
	wasOvertaken bool
	next         int64    // The first offset that is not copied yet.
	covered      int64    // The offset at which the extents end. It is below next after a gap at the end of the log.
	reusable     []extent // The extents of earlier backups from next on.
	// reusedAnchor and copiedAnchor identify the last reusable batch and the last copied one.
	reusedAnchor, copiedAnchor anchor
	// open holds the next offset of the last batch of each open transaction, by producer ID.
	open map[int64]int64
	// seenHighWatermark is the high watermark of the previous response.
	seenHighWatermark int64
	// hasCheckedOpen is true if crossGap has checked the open transactions for the current response.
	hasCheckedOpen bool
	// firstRead is the time of the first response, and gapDelay the time from it to the last response with a gap.
	firstRead time.Time
	gapDelay  time.Duration
}

// anchor identifies a batch. The zero value identifies none.
type anchor struct {
	end      int64
	checksum uint64
}

const (
	// maxCopyAttempts bounds the copies of a partition that a failed check ends.
	maxCopyAttempts = 10
	// defaultMarkerWait is how long after its start a backup waits for the marker of a transaction whose state it
	// cannot see.
	defaultMarkerWait = 10 * time.Second
)

var errLogChanged = errors.New("compaction or an election changed batches that were already copied")

// run copies the partition. candidates are the extents that earlier backups or phases have of it.
func (c *partitionCopy) run(ctx context.Context, candidates []extent) error {
	c.start, c.end = c.stored.Start, c.stored.End
	for failures := 0; ; {
		err := c.attempt(ctx, candidates)
		if err == nil {
			return nil
		}
		c.writer.discardExtent()
		if !errors.Is(err, errLogChanged) && !errors.Is(err, kerr.OffsetOutOfRange) {
			return err
		}
		previousStart := c.start
		hasCopied := c.copiedAnchor != anchor{}
		if err := c.updateBounds(ctx); err != nil {
			return err
		}
		if hasCopied && c.start > previousStart {
			c.wasOvertaken = true
		}
		// Retention can overtake the copy only until the log start offset reaches the end.
		if errors.Is(err, errLogChanged) || c.start == previousStart {
			candidates = nil
			failures++
			if failures == maxCopyAttempts {
				return admin.Errorf(admin.ErrUnavailable, "failed to copy partition %s in %d attempts: %v; raise the "+
					"backup's rate or the topic's min.compaction.lag.ms", c.reader, failures, err)
			}
		}
	}
}

// updateBounds limits the copy to the offsets that the log still has.
func (c *partitionCopy) updateBounds(ctx context.Context) error {
	bounds, err := c.job.cluster.readTopicBounds(ctx, c.reader.topic)
	if err != nil {
		return err
	}
	log := bounds[c.reader.partition]
	if log.End < c.end {
		c.job.addRecordGap("partition %s was truncated from offset %d to %d during the backup",
			c.reader, c.end, log.End)
	}
	c.start = log.Start
	c.end = max(log.Start, min(c.end, log.End))
	return nil
}

func (c *partitionCopy) attempt(ctx context.Context, candidates []extent) error {
	*c = partitionCopy{
		job: c.job, reader: c.reader, writer: c.writer, stored: c.stored,
		start: c.start, end: c.end, from: c.from, open: map[int64]int64{}, wasOvertaken: c.wasOvertaken,
	}
	c.next = max(c.start, min(c.from, c.end))
	c.covered = c.next
	if err := c.selectReusable(ctx, candidates); err != nil {
		return err
	}
	// All reusable extents are stored now, so that the progress of an interrupted backup has them.
	c.job.setExtents(c.stored, slices.Clone(c.reusable))
	c.reusable = slices.DeleteFunc(c.reusable, func(e extent) bool { return e.To <= c.next })
	for c.next < c.end {
		if len(c.reusable) > 0 && c.reusable[0].From <= c.next {
			c.reuseExtent()
		} else if err := c.copyResponse(ctx, func() bool { return c.next >= c.end }); err != nil {
			return err
		}
	}
	if err := c.awaitMarkers(ctx); err != nil {
		return err
	}
	c.writer.sealExtent(c.open)
	c.finish()
	return nil
}

// selectReusable sets c.reusable to the candidates that the log still has.
func (c *partitionCopy) selectReusable(ctx context.Context, candidates []extent) error {
	reusable := slices.DeleteFunc(slices.Clone(candidates), func(e extent) bool {
		return e.To <= c.start || e.To > c.end
	})
	if len(reusable) == 0 {
		return nil
	}
	last := &reusable[len(reusable)-1]
	a := anchor{last.To, last.LastBatch}
	if err := c.checkAnchor(ctx, a); errors.Is(err, errLogChanged) {
		return nil
	} else if err != nil {
		return err
	}
	c.reusable, c.reusedAnchor = reusable, a
	c.reader.interrupted = false // The check is newer than any interruption.
	return nil
}

func (c *partitionCopy) checkAnchor(ctx context.Context, a anchor) error {
	if a == (anchor{}) {
		return nil
	}
	batch, err := c.reader.batchEndingAt(ctx, a.end)
	isSameBatch := batch != nil && xxhash.Sum64(batch) == a.checksum
	if err == nil && !isSameBatch {
		return errLogChanged
	}
	return err
}

func (c *partitionCopy) reuseExtent() {
	e := c.reusable[0]
	c.reusable = c.reusable[1:]
	c.writer.sealExtent(c.open)
	if e.Pack.owner() != c.job.ID {
		c.reusedBytes += e.Size
	}
	c.next = e.To
	c.covered = e.To
	clear(c.open)
	for _, id := range e.OpenProducers {
		c.open[id] = e.To // The offset is not used, because a copy that reuses extents accepts no gap.
	}
}

// copyResponse fetches from c.next, and copies batches until isDone is true or a reusable extent starts.
func (c *partitionCopy) copyResponse(ctx context.Context, isDone func() bool) error {
	from := c.next
	resp, err := c.reader.fetch(ctx, from, c.job.fetchBytes())
	if err != nil {
		return err
	}
	wasInterrupted := c.reader.interrupted
	c.reader.interrupted = false
	hasAnchor := c.reusedAnchor != anchor{} || c.copiedAnchor != anchor{}
	if wasInterrupted && hasAnchor {
		// The response is dropped, because another election could separate it from the checks.
		if err := c.checkAnchor(ctx, c.reusedAnchor); err != nil {
			return err
		}
		return c.checkAnchor(ctx, c.copiedAnchor)
	}
	if c.firstRead.IsZero() {
		c.firstRead = resp.readAt
	}
	// A response can report a high watermark that it was too early to read up to.
	emptyUntil := min(c.seenHighWatermark, resp.highWatermark)
	c.seenHighWatermark = resp.highWatermark
	c.hasCheckedOpen = false
	switch {
	case len(resp.batches) > 0:
		return c.copyBatches(ctx, resp, isDone)
	case resp.highWatermark < c.end:
		return fmt.Errorf("the high watermark fell to %d: %w", resp.highWatermark, kerr.OffsetOutOfRange)
	case emptyUntil > from: // The log ends with a gap.
		if err := c.crossGap(ctx, from, resp.highWatermark); err != nil {
			return err
		}
		c.next = emptyUntil
	}
	return nil
}

func (c *partitionCopy) copyBatches(ctx context.Context, resp fetched, isDone func() bool) error {
	from := c.next
	limit := int64(math.MaxInt64)
	if len(c.reusable) > 0 {
		limit = c.reusable[0].From
	}
	size := 0
	var last protocol.Batch
	for _, b := range resp.batches {
		if isDone() || c.next == limit {
			break
		}
		// Only the log start offset can be inside a batch.
		overlapsCopied := b.BaseOffset() < c.next && c.next != c.start
		if overlapsCopied || b.NextOffset() <= c.next || b.NextOffset() > limit {
			return errLogChanged
		}
		if b.BaseOffset() > c.next || b.Count() <= b.LastOffsetDelta() {
			if err := c.crossGap(ctx, from, resp.highWatermark); err != nil {
				return err
			}
		}
		if err := c.copyBatch(ctx, b); err != nil {
			return err
		}
		size += len(b)
		last = b
	}
	if last != nil {
		c.copiedAnchor = anchor{last.NextOffset(), xxhash.Sum64(last)}
	}
	return awaitRate(ctx, c.job.limiter, int64(size))
}

// crossGap applies the invariants about gaps to a response that starts at offset from.
func (c *partitionCopy) crossGap(ctx context.Context, from, highWatermark int64) error {
	if c.reusedAnchor != (anchor{}) {
		return errLogChanged
	}
	c.end = max(c.end, highWatermark)
	if from > c.start {
		c.gapDelay = time.Since(c.firstRead)
	}
	if c.hasCheckedOpen {
		return nil
	}
	c.hasCheckedOpen = true
	for _, end := range c.open {
		if end > from {
			continue
		}
		if batch, err := c.reader.batchEndingAt(ctx, end); err != nil {
			return err
		} else if batch == nil || batch.Count() == 0 {
			return errLogChanged
		}
	}
	return nil
}

func (c *partitionCopy) copyBatch(ctx context.Context, b protocol.Batch) error {
	if !c.writer.fits(len(b)) {
		c.writer.sealExtent(c.open)
	}
	if err := c.writer.appendBatch(ctx, c.stored, c.covered, b); err != nil {
		return err
	}
	c.next = b.NextOffset()
	c.covered = c.next
	switch {
	case !b.IsTransactional():
	case b.IsControl():
		delete(c.open, b.ProducerID())
	case b.Count() > 0:
		c.open[b.ProducerID()] = c.next
	}
	return nil
}

// awaitMarkers continues the copy while a transaction is open whose coordinator the snapshot could not ask. It may
// have been committed before the backup started.
func (c *partitionCopy) awaitMarkers(ctx context.Context) error {
	unknown := maps.Clone(c.open)
	maps.DeleteFunc(unknown, func(id, _ int64) bool { return c.job.knownProducers[id] })
	isDone := func() bool {
		maps.DeleteFunc(unknown, func(id, _ int64) bool { return c.open[id] == 0 })
		return len(unknown) == 0 && c.next >= c.end
	}
	// After the deadline, the copy still reads the markers that the log has by then.
	limit := int64(math.MaxInt64)
	for !isDone() && c.next < max(c.end, limit) {
		isLate := time.Now().After(c.job.markerDeadline)
		if err := c.copyResponse(ctx, isDone); err != nil {
			return err
		}
		if isLate && c.seenHighWatermark > 0 {
			limit = min(limit, c.seenHighWatermark)
		}
	}
	if len(unknown) > 0 && c.job.hasHiddenTransactions {
		c.job.addRecordGap("partition %s has an open transaction that may be committed, but a restore aborts it; "+
			"the principal needs Describe on all transactional IDs", c.reader)
	} else if len(unknown) > 0 {
		c.job.warnf("partition %s has an open transaction that no coordinator lists, and a restore aborts it; "+
			"it is new or hanging, or an ACL denies Describe on its transactional ID", c.reader)
	}
	return nil
}

// finish stores the offsets of the copy, and reports a gap if it may have missed a tombstone.
func (c *partitionCopy) finish() {
	retentionMs, err := strconv.ParseInt(c.reader.topic.config("delete.retention.ms"), 10, 64)
	if err == nil && c.gapDelay > 0 && c.gapDelay.Milliseconds() >= retentionMs {
		c.job.addRecordGap("copying compacted partition %s took longer than its delete.retention.ms, "+
			"so the backup may have keys that were deleted meanwhile; raise that config or the backup's rate", c.reader)
	}
	c.job.mu.Lock()
	defer c.job.mu.Unlock()
	c.stored.Start, c.stored.End = c.start, c.next
}
