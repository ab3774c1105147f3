package logstore

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"time"

	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/segmentfile"
	"minikafka/protocol"
)

// This file implements one compaction pass over a log (Kafka's Cleaner). cleaner.go selects the log,
// compactfilter.go decides which records stay, and compactswap.go installs the result.
//
//	log start       firstDirty         end       firstUncleanable       log end
//	    |---- clean ----|---- mapped ----|-- unmapped --|---- uncleanable ----|
//
// A pass maps each key in the dirty range to its latest offset, until the map is full at end. It
// then rewrites every segment that starts below end, without the records that the map supersedes.
//
// Invariants:
//
//   - Retained records keep their offsets and order. The latest committed record of a key stays,
//     unless it is an expired tombstone.
//   - Only decided records supersede others. firstUncleanable is at most the last stable offset and
//     the active segment's base offset, and aborted records never enter the map.
//   - A tombstone outlives the records that it deletes, and a marker the records of its
//     transaction. Removal takes two passes: one sets the batch's delete horizon (KIP-534), and one
//     after the horizon removes it, provided that every replica is in the ISR (docs/design/recovery.md).
//   - The header of each active producer's last batch stays, so that its sequence number survives a
//     rebuild of producer state. So does that of the batch that ends at firstUncleanable, so that a
//     reader of the cleaned range advances to its end.
//
// The steps of run are ordered so that a crash or an abort after any of them is harmless:
//
//  1. Flush the inactive segments and the leader epochs. Otherwise a power failure could keep the
//     removal of a record and lose the newer record that superseded it.
//  2. Build the offset map.
//  3. Checkpoint the recovery point, and the fact that the log is compacted. Recovery and the
//     scrubber need both to accept the offset gaps of step 4 without further evidence.
//  4. Clean and swap in one group of segments at a time, in offset order. Older records thus
//     disappear before the tombstones and markers that cover them, and transaction state carries
//     over from group to group. A cleaned segment has the suffix .cleaned while it is written and
//     .swap once it is complete and durable. Startup deletes the former and installs the latter.
//  5. Advance the cleaner checkpoint to end. Keys below it are never mapped again, so advancing it
//     earlier could leave superseded records forever. Repeating a pass is merely wasted work.
//
// A pass holds no lock while it reads and writes, so the log can change under it. Appends do not
// touch its range. Truncation, retention and newly found corruption do, so each swap checks for them
// under flushMu and aborts the pass.

// errCompactionAborted means that compaction was interrupted by truncation, retention, deletion,
// shutdown or lack of resources. The current group of segments is unchanged and is retried later.
var errCompactionAborted = errors.New("compaction aborted")

// CleanResult holds the statistics of one compaction pass.
type CleanResult struct {
	From, To                int64 // The dirty offset range that was processed. To is exclusive.
	BytesBefore, BytesAfter int64
	Keys                    int
	Elapsed                 time.Duration
}

// compaction holds the state of one compaction pass over one log.
type compaction struct {
	log              *Log
	target           logToClean
	nowMs            int64
	isClockSuspect   bool // nowMs must not cause a deletion.
	keys             *offsetMap
	lastMappedOffset int64        // Last offset covered by the offset map.
	checkpoint       func() error // Writes the recovery point and cleaner checkpoints.
	// throttle is called with the number of bytes read or written. If it returns an error,
	// compaction is aborted.
	throttle  func(int) error
	buf, out  []byte
	converted []byte // Buffer for a legacy message set converted to a v2 batch.
	result    CleanResult

	maxSegmentBytes int64 // Size limit of a cleaned segment.
}

// run compacts the target range and advances the cleaner checkpoint.
func (c *compaction) run() error {
	start := c.log.clock.Now()
	c.result.From = c.target.firstDirty
	if c.target.truncationSeq%2 == 1 { // The range was computed during a truncation.
		return errCompactionAborted
	}
	// Flush segments and leader epochs first: the epochs of removed records cannot be rebuilt.
	if err := c.log.flushInactive(); err != nil {
		return err
	}
	// Sync the leader epoch checkpoint explicitly, because its first version is written without a
	// sync.
	if err := layout.SyncFile(c.log.fs, filepath.Join(c.log.path().get(), layout.EpochsFile)); err != nil {
		return err
	}
	if err := c.buildOffsetMap(); err != nil {
		return err
	}
	c.result.Keys = c.keys.count
	end := c.lastMappedOffset + 1
	if end <= c.target.firstDirty {
		return nil
	}
	// Write the cleaner checkpoint before creating offset gaps, so that recovery accepts them.
	if c.log.cleanedTo.Load() < 0 {
		if err := c.log.setCleanedTo(c.target.firstDirty, c.target.truncationSeq); err != nil {
			return err
		}
	}
	if err := c.checkpoint(); err != nil {
		return err
	}
	// Building the map consumed its own transaction state. This one starts at the first segment and
	// is shared by all groups, because a transaction can span them.
	txns := newCleanedTxnMetadata()
	segments := c.log.segments().below(end)
	for _, group := range c.groupSegments(segments) {
		if err := c.cleanGroup(group, txns); err != nil {
			return err
		}
	}
	if err := c.log.setCleanedTo(end, c.target.truncationSeq); err != nil {
		return err
	}
	c.result.To = end
	c.result.Elapsed = c.log.clock.Now().Sub(start)
	return c.checkpoint()
}

// setCleanedTo records the first dirty offset. It fails if the log was truncated since
// truncationSeq was read, because records appended after the truncation were not compacted.
func (l *Log) setCleanedTo(offset, truncationSeq int64) error {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if l.truncationSeq.Load() != truncationSeq {
		return errCompactionAborted
	}
	l.cleanedTo.Store(offset)
	return nil
}

// buildOffsetMap maps each key in the dirty range to its latest offset. It stops when the map is
// full.
func (c *compaction) buildOffsetMap() error {
	all := c.log.segments()
	dirty := all.startingAt(c.target.firstDirty).below(c.target.firstUncleanable)
	aborted, err := c.log.collectTxnIndexEntries(all, c.target.firstDirty, func() (int64, error) {
		return c.target.firstUncleanable, nil
	})
	if err != nil {
		return err
	}
	txns := newCleanedTxnMetadata()
	txns.addAbortedTxns(aborted)
	c.lastMappedOffset = -1
	for i, s := range dirty {
		full := false
		err := c.eachBatch(s, c.target.firstDirty, func(b protocol.Batch) (more bool, err error) {
			more, err = c.addBatchToOffsetMap(b, txns)
			full = !more
			return more, err
		})
		if err != nil || full {
			return err
		}
		next := c.target.firstUncleanable
		if i+1 < len(dirty) {
			next = dirty[i+1].base
		}
		// Extend the mapped range to the next segment, because this segment may end with an offset
		// gap.
		c.lastMappedOffset = max(c.lastMappedOffset, next-1)
	}
	return nil
}

// addBatchToOffsetMap adds the keys of a batch to the offset map. more is false if the map is full.
func (c *compaction) addBatchToOffsetMap(b protocol.Batch, txns *cleanedTxnMetadata) (more bool, err error) {
	if b.IsControl() {
		if _, err := txns.onControlBatch(b); err != nil {
			return false, err
		}
	} else if !txns.onDataBatch(b) {
		it := b.Scan(c.log.config.Load().maxStoredRecordBytes())
		defer it.Close()
		var r protocol.RecordSummary
		for it.Next(&r) {
			offset := b.BaseOffset() + int64(r.OffsetDelta)
			if !r.HasKey || offset < c.target.firstDirty {
				continue
			}
			if !c.keys.put(r.KeyHash, offset) {
				// The mapped range may end inside a batch, so that even a batch with more keys than the
				// map can hold makes progress.
				return false, nil
			}
			c.lastMappedOffset = max(c.lastMappedOffset, offset)
		}
		if err := it.Err(); err != nil {
			return false, err
		}
	}
	c.lastMappedOffset = max(c.lastMappedOffset, b.LastOffset())
	return true, nil
}

// eachBatch calls fn for each checksum-verified batch of s, starting with the batch that contains
// offset from, until fn returns false.
func (c *compaction) eachBatch(s *segment, from int64, fn func(b protocol.Batch) (more bool, err error)) error {
	size := s.size.Load()
	if size == 0 {
		return nil
	}
	f, err := s.log.acquire()
	if errors.Is(err, errSegmentRemoved) {
		return errCompactionAborted
	}
	if err != nil {
		return err
	}
	defer s.log.release()
	first, found, err := s.findBatch(f, from, size)
	if err != nil || !found {
		return err
	}
	r := segmentfile.NewBatchReader(f, first.Position, size, c.buf)
	defer func() { c.buf = r.Buffer() }()
	throttledPos := r.Position()
	minOffset := s.base
	endOffset := c.segmentEndOffset(s)
	for {
		h, b, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		switch {
		case s.size.Load() < size, c.log.truncationSeq.Load() != c.target.truncationSeq:
			return errCompactionAborted
		case err != nil:
			return fmt.Errorf("reading batch in %s at position %d: %w", f.Name(), r.Position(), err)
		case h.BaseOffset < minOffset || h.LastOffset >= endOffset:
			// Offsets need their own corruption check, because the CRC does not cover the base
			// offset.
			err := fmt.Errorf("%w: offset %d is outside [%d, %d)",
				protocol.ErrCorrupt, h.LastOffset, minOffset, endOffset)
			return wrapWithPosition(err, f.Name(), h.Position)
		case h.Magic != 2: // Retained legacy messages are rewritten as a v2 batch.
			c.converted, err = protocol.AppendUpconverted(
				c.converted[:0], b, c.log.config.Load().MaxDecompressedMessageBytes,
			)
			if err != nil {
				return wrapWithPosition(err, f.Name(), h.Position)
			}
			b = c.converted
		}
		minOffset = h.LastOffset + 1
		if more, err := fn(b); err != nil || !more {
			return wrapWithPosition(err, f.Name(), h.Position)
		}
		if n := r.Position() - throttledPos; n >= segmentfile.IOChunkSize {
			throttledPos = r.Position()
			if err := c.throttle(int(n)); err != nil {
				return err
			}
		}
	}
}

// segmentEndOffset returns the exclusive upper bound of the offsets in the inactive segment s.
func (c *compaction) segmentEndOffset(s *segment) int64 {
	all := c.log.segments()
	if i := all.floor(s.base); i+1 < len(all) {
		return all[i+1].base
	}
	return c.target.firstUncleanable
}

// checkOutputSize returns an error if n more bytes must not be appended to the cleaned segment.
// The output can exceed the input because batches are recompressed and gain a delete horizon.
func (c *compaction) checkOutputSize(dest *cleanedSegment, n int64) error {
	size := dest.segment.size.Load() + n
	if size > c.maxSegmentBytes {
		return fmt.Errorf("%w: segment of %d bytes would grow beyond %d",
			errCompactionOverflow, dest.inputBytes, c.maxSegmentBytes)
	}
	// Free space is checked again because other logs write to the same disk.
	err := c.log.logDir().checkCompactionSpace(n)
	if err != nil && size > 2*dest.inputBytes {
		// Fail permanently, because every retry would fill the disk again and block producers of
		// other partitions.
		return fmt.Errorf("%w: segment of %d bytes grew to %d and filled the disk",
			errCompactionOverflow, dest.inputBytes, size)
	}
	return err
}

func wrapWithPosition(err error, file string, position int64) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("compacting batch in %s at position %d: %w", file, position, err)
}

// groupSegments groups adjacent segments that fit into one cleaned segment.
func (c *compaction) groupSegments(segments segmentList) []segmentList {
	config := c.log.config.Load()
	var groups []segmentList
	for i := 0; i < len(segments); {
		first := segments[i]
		size := first.size.Load()
		index := c.fileSize(first, layout.IndexSuffix)
		times := c.fileSize(first, layout.TimeIndexSuffix)
		n := i + 1
		for ; n < len(segments); n++ {
			s := segments[n]
			end := c.target.firstUncleanable
			if n+1 < len(segments) {
				end = segments[n+1].base
			}
			size += s.size.Load()
			index += c.fileSize(s, layout.IndexSuffix)
			times += c.fileSize(s, layout.TimeIndexSuffix)
			indexLimit := int64(config.SegmentIndexBytes)
			isTooLarge := size > int64(config.SegmentBytes) || index > indexLimit || times > indexLimit
			overflowsOffsets := s.size.Load() > 0 && end-1-first.base > math.MaxInt32
			if isTooLarge || overflowsOffsets {
				break
			}
		}
		groups = append(groups, segments[i:n])
		i = n
	}
	return groups
}

// fileSize returns the size of a segment's index file, or 0 if it is missing.
func (c *compaction) fileSize(s *segment, suffix string) int64 {
	info, err := c.log.fs.Stat(s.filePath(suffix))
	if err != nil {
		return 0
	}
	return info.Size()
}

// cleanGroup writes the retained records of a group of segments to a new segment and swaps it in.
func (c *compaction) cleanGroup(group segmentList, txns *cleanedTxnMetadata) (err error) {
	var before int64
	for _, s := range group {
		before += s.size.Load()
	}
	if err := c.log.logDir().checkCompactionSpace(before); err != nil {
		return err
	}
	dest, err := c.newCleanedSegment(group[0])
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			c.log.discardCleaned(dest)
		}
	}()
	dest.inputBytes = before
	txns.onAbortRetained = dest.txnIndex().Append
	// The header of each producer's last batch is kept, because it has the sequence number.
	c.log.appendMu.Lock()
	lastRecords := c.log.producers.LastRecords()
	c.log.appendMu.Unlock()
	config := c.log.config.Load()
	hooks := c.log.env.hooks.Load()
	// A replica outside the ISR may have a record but not yet its tombstone or marker.
	hasLaggingReplica := hooks != nil && !hooks.IsFullyReplicated(c.log)
	w := batchRewriter{maxRecordBytes: config.maxStoredRecordBytes(), filter: &compactionFilter{
		keys:             c.keys,
		lastMappedOffset: c.lastMappedOffset,
		nowMs:            c.nowMs,
		deleteRetention:  config.DeleteRetentionMs,
		upperBound:       c.target.firstUncleanable,
		txns:             txns,
		producers:        lastRecords,
		holdExpired:      hasLaggingReplica || c.isClockSuspect,
		omitHorizons:     c.isClockSuspect,
	}}
	for _, s := range group {
		if err := c.cleanSegment(s, dest, txns, &w); err != nil {
			return err
		}
	}
	if err := dest.finalize(); err != nil {
		return fmt.Errorf("writing cleaned segment: %w", err)
	}
	if w.skippedHorizons > 0 {
		c.log.cleanerLogger().Warn("retaining tombstones because recompression would inflate their batches",
			"batches", w.skippedHorizons)
	}
	// Retention falls back to the modification time, which compaction must not renew.
	last := group[len(group)-1]
	if info, err := c.log.fs.Stat(last.filePath(layout.LogSuffix)); err == nil {
		cleanedPath := dest.segment.filePath(layout.LogSuffix + layout.CleanedSuffix)
		if err := c.log.fs.SetModTime(cleanedPath, info.ModTime()); err != nil {
			return fmt.Errorf("setting modification time of cleaned segment: %w", err)
		}
	}
	c.result.BytesBefore += before
	c.result.BytesAfter += dest.segment.size.Load()
	return c.log.replaceSegments(dest, group, c.target.truncationSeq)
}

// cleanSegment appends the retained records of s to the cleaned segment.
func (c *compaction) cleanSegment(s *segment, dest *cleanedSegment, txns *cleanedTxnMetadata, w *batchRewriter) error {
	end := c.segmentEndOffset(s)
	aborted, err := c.log.collectTxnIndexEntries(c.log.segments(), s.base, func() (int64, error) { return end, nil })
	if err != nil {
		return err
	}
	txns.addAbortedTxns(aborted)
	interval := c.log.config.Load().IndexIntervalBytes
	c.out = c.out[:0]
	flush := func() error {
		if len(c.out) == 0 {
			return nil
		}
		if err := c.checkOutputSize(dest, int64(len(c.out))); err != nil {
			return err
		}
		if err := dest.append(c.out, interval); err != nil {
			return fmt.Errorf("writing cleaned segment: %w", err)
		}
		n := len(c.out)
		c.out = c.out[:0]
		return c.throttle(n)
	}
	err = c.eachBatch(s, 0 /* from */, func(b protocol.Batch) (bool, error) {
		var err error
		c.out, err = w.rewrite(c.out, b)
		if err != nil {
			return false, err
		}
		if len(c.out) >= segmentfile.IOChunkSize {
			err = flush()
		}
		return true, err
	})
	if err != nil {
		return err
	}
	return flush()
}

// newCleanedSegment creates a .cleaned segment, which is not yet visible to readers.
func (c *compaction) newCleanedSegment(first *segment) (*cleanedSegment, error) {
	l := c.log
	s := newSegment(l.files, l.path(), first.base, first.created, l.config.Load())
	s.log.suffix = layout.LogSuffix + layout.CleanedSuffix
	s.maxTimestamp.Store(-1)
	for _, suffix := range segmentSuffixes {
		err := l.fs.Remove(s.filePath(suffix + layout.CleanedSuffix))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, fmt.Errorf("removing stale cleaned segment: %w", err)
		}
	}
	if _, err := s.log.acquireOrCreate(); err != nil {
		return nil, fmt.Errorf("creating cleaned segment: %w", err)
	}
	s.log.release()
	size := l.config.Load().SegmentIndexBytes
	s.offsetIndex = segmentfile.NewOffsetIndex(s.base, size)
	s.timeIndex = segmentfile.NewTimeIndex(s.base, size)
	s.txnIndex = segmentfile.NewTxnIndex(l.fs, s.filePath(layout.TxnIndexSuffix+layout.CleanedSuffix), nil)
	return &cleanedSegment{segment: s}, nil
}
