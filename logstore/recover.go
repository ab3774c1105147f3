package logstore

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/segmentfile"
	"minikafka/protocol"
)

// This file implements log recovery (Kafka's LogLoader). append.go describes the writes that a
// crash can interrupt.
//
// The batches in the .log files are the source of truth. Indexes, the leader epoch cache and
// producer state are derived from them. Recovery must:
//
//   - keep every record below the recovery point, or else fail with a *CorruptError;
//   - leave only complete batches, in offset order, and derived state that matches them;
//   - truncate only what an interrupted write can explain. Anything else may be the last copy of
//     committed records, so it stays on disk for an operator or until a peer replaces the log.
//
// How much must be verified depends on how the previous process ended:
//
//   - After a clean shutdown everything is synced. Only the active segment's last batch headers
//     are read, to find the log end offset.
//   - After a process kill the page cache is intact, so only the last write can be torn. Only the
//     batches after the newest producer snapshot are verified (fastrecovery.go).
//   - After a power failure any unsynced page may be missing, in any order. Every segment from the
//     one that contains the recovery point is verified, and its indexes are rebuilt.
//
// A segment whose offset index is missing is always verified. Corruption in the segments that
// recovery skips is left to the scrubber.
//
// logLoader.load and its caller order the steps as follows:
//
//  1. Complete or roll back an interrupted compaction (recoverSwapFiles), because that determines
//     which segments exist.
//  2. Load the leader epoch checkpoint, so that recovered batches extend it.
//  3. Recover the segments in offset order. A segment's transaction index depends on the
//     transactions that are open at its base offset, so producer state is rebuilt up to there first.
//  4. At the first invalid batch, decide before modifying the segment (recovertail.go). The tail is
//     torn only if it is at or above the recovery point and no valid batch follows it, in this
//     segment or a later one. A torn tail is truncated and the later segments are deleted. An offset
//     gap between segments is treated likewise, unless the log was compacted (checkGap).
//  5. Publish the log end offset, and only then trim the leader epochs and producer snapshots to
//     it. Entries beyond it describe lost records, whose offsets new records will reuse.
//
// Recovery after a crash does not advance the recovery point, because it does not sync the records
// that it has verified. If it is interrupted, the next start verifies them again. Those that the journal's
// replay has synced can still be acknowledged without a flush (resumeJournaling).

// recoverSegments recovers l.loaded, removes truncated segments from it, and returns the log end
// offset. For each segment, the first case that applies decides:
//
//   - Its offset index is missing: it is verified in full.
//   - It is flushed, or the shutdown was clean: its indexes are trusted.
//   - The process was killed: only its newest batches are verified.
//   - Otherwise, or if one of these shortcuts finds an invalid index: it is verified in full.
func (l *logLoader) recoverSegments() (end int64, err error) {
	from := len(l.loaded) // The first segment that may have unflushed writes.
	if !l.checkpoint.cleanShutdown {
		from = l.loaded.floor(l.checkpoint.recoveryPoint)
	}
	end = l.loaded[0].base
	for i, s := range l.loaded {
		last := i == len(l.loaded)-1
		var opened, truncated bool
		switch {
		case !l.onDisk.indexed[s.base]: // Rebuilding the indexes needs a full scan.
		case i < from:
			end, opened, err = l.openFlushedSegment(s, last, end)
		case l.checkpoint.writesIntact: // The process was killed, but the page cache has survived.
			end, truncated, opened, err = l.tryFastRecovery(i)
		}
		if err != nil {
			return 0, err
		}
		if !opened {
			end, truncated, err = l.recoverAndCheckGap(i)
			if err != nil {
				return 0, err
			}
		}
		if truncated {
			if err := l.removeSegments(l.loaded[i+1:], 0 /* delay */); err != nil {
				return 0, err
			}
			l.loaded = l.loaded[:i+1]
			break
		}
	}
	// A log can lose its last segments or batches without leaving an invalid byte. Only the recovery
	// point reveals that, unless all the lost records were deleted anyway.
	hasFlushedRecords := l.checkpoint.recoveryPoint > l.checkpoint.logStart
	if hasFlushedRecords && end < l.checkpoint.recoveryPoint {
		s := l.loaded.active()
		return 0, &CorruptError{
			File: s.filePath(layout.LogSuffix), Position: s.size.Load(), Offset: end, Cause: errEndMissing,
			Reason: fmt.Sprintf("the log was flushed up to offset %d", l.checkpoint.recoveryPoint),
		}
	}
	return end, nil
}

// openFlushedSegment opens a segment that needs no recovery. opened is false if its indexes must be
// rebuilt. newEnd is the log end offset for the active segment, and end for any other.
func (l *logLoader) openFlushedSegment(s *segment, active bool, end int64) (newEnd int64, opened bool, err error) {
	if !active {
		s.synced.Store(s.size.Load())
		return end, true, nil
	}
	newEnd, err = s.openWithTrustedIndexes(l.config.Load().SegmentIndexBytes)
	if err == nil {
		return newEnd, true, nil
	}
	if !needsIndexRebuild(err) {
		return 0, false, err
	}
	l.logger.Warn("rebuilding segment indexes", "file", s.filePath(layout.LogSuffix), "error", err)
	return end, false, nil
}

// recoverAndCheckGap recovers segment i and checks for an offset gap before the next segment. If
// truncated is set, the later segments have no valid batches and must be deleted.
func (l *logLoader) recoverAndCheckGap(i int) (end int64, truncated bool, err error) {
	s := l.loaded[i]
	if err := l.recoverProducersTo(s.base); err != nil {
		return 0, false, err
	}
	end, truncated, err = l.recoverSegment(i)
	if err != nil || truncated || i == len(l.loaded)-1 {
		return end, truncated, err
	}
	if end < l.loaded[i+1].base {
		truncated, err = l.checkGap(i, end)
		if err != nil || truncated {
			return end, truncated, err
		}
	}
	if err := s.finalize(false); err != nil {
		return 0, false, err
	}
	s.unloadIndexes()
	return end, false, nil
}

// checkGap handles an offset gap between end, where recovered segment i ends, and the next segment.
// If truncated is set, the later segments have no valid batches and must be deleted.
// The first case that applies decides:
//
//   - The manifest shows that segment i is complete. The gap is left to checkSegments.
//   - The log is compacted. The gap is accepted, but recorded if a power failure can explain it too.
//   - The gap is above the recovery point and no valid batch follows it. The log ends at the gap.
//   - The log may be compacted. The gap is recorded, so that another replica confirms it.
//   - Otherwise the result is a *CorruptError.
func (l *logLoader) checkGap(i int, end int64) (truncated bool, err error) {
	s := l.loaded[i]
	next := l.loaded[i+1].base
	isComplete := func(m manifestSegment) bool { return m.Base == s.base && m.Size == s.size.Load() }
	if l.expected != nil && slices.ContainsFunc(l.expected.Segments, isComplete) {
		return false, nil // No write was interrupted, and checkSegments finds the segments that are missing.
	}
	// The cleaner flushes the log and checkpoints the recovery point before it creates offset gaps,
	// so it did not create a gap above a known recovery point. Elsewhere, a missing cleaner
	// checkpoint entry does not rule out compaction; see offsetgap.go.
	flushed := l.checkpoint.cleanShutdown || end < l.checkpoint.recoveryPoint
	mayBeCleaned := flushed || l.checkpoint.recoveryPoint == 0
	if !l.checkpoint.compacted && mayBeCleaned && l.loaded.hasCompactionTraces(i) {
		l.checkpoint.compacted = true
		l.noteCompacted()
	}
	if l.checkpoint.compacted {
		// A gap above both checkpoints may be due to a power failure.
		isAboveCheckpoints := !flushed && s.base >= l.checkpoint.cleanedTo
		if isAboveCheckpoints && !l.acceptGapWithoutCheckpoints(i) {
			l.recordFound(newOffsetGap(s, end, next))
		}
		return false, nil
	}
	// A power failure preserved a new segment but lost the unflushed tail of the previous one.
	size := s.size.Load()
	epoch := l.epochs.Entries().EpochForOffset(end - 1)
	gap := segmentTail{offset: end, position: size, size: size, epoch: epoch, cause: errOffsetGap}
	err = l.checkSafeToTruncate(i, gap)
	if _, mustKeep := errors.AsType[*CorruptError](err); mustKeep {
		mayBeCompacted := l.config.Load().CleanupCompact || l.loaded.hasCompactionTraces(i)
		if mayBeCompacted {
			// The recovery point may be stale, or the gap copied from a compacted leader.
			l.recordFound(newOffsetGap(s, end, next))
			return false, nil
		}
	}
	if err != nil {
		return false, err
	}
	l.logger.Warn("deleting segments after an offset gap", "logEndOffset", end, "next", next)
	return true, nil
}

// acceptGapWithoutCheckpoints reports whether traces of compaction explain the gap after segment i in a sole replica
// that has no checkpoint entries, such as a restored stray log. All gaps of such a log are above its checkpoints, and
// no leader can confirm them, so each would be reported as a loss. Its manifest still reveals lost segments.
func (l *logLoader) acceptGapWithoutCheckpoints(i int) bool {
	c := l.checkpoint
	hasCheckpoints := c.recoveryPoint > 0 || c.highWatermark > 0 || c.cleanedTo >= 0
	if !l.replicas.IsSoleReplica || hasCheckpoints {
		return false
	}
	if l.loaded.hasCompactionTraces(i) {
		l.noteCompacted()
	}
	return l.cleanedTo.Load() >= 0
}

// needsIndexRebuild reports whether err indicates a corrupt index or segment tail.
func needsIndexRebuild(err error) bool {
	return errors.Is(err, segmentfile.ErrCorruptIndex) ||
		errors.Is(err, segmentfile.ErrPartialBatch) ||
		errors.Is(err, segmentfile.ErrInvalidBatch) ||
		errors.Is(err, errIndexMismatch)
}

var errIndexMismatch = errors.New("index does not match the log segment")

// openWithTrustedIndexes loads the active segment's indexes after a clean shutdown and scans the
// batch headers after the last entry.
func (s *segment) openWithTrustedIndexes(indexBytes int32) (end int64, err error) {
	if err := s.loadIndexes(indexBytes); err != nil {
		return 0, err
	}
	f, err := s.log.acquire()
	if err != nil {
		return 0, err
	}
	defer s.log.release()
	end, err = s.rescanTail(f)
	if err != nil {
		return end, err
	}
	s.synced.Store(s.size.Load())
	last, _ := s.timeIndex.LastEntry()
	// The time index must be rewritten if it lacks an entry for the segment's max timestamp.
	s.indexesDirty = last != s.maxTimestamp.Load()
	return end, nil
}

// recoverSegment verifies every batch of segment i, rebuilds its indexes, and truncates a torn
// tail. If truncated is set, the later segments must be deleted.
func (l *logLoader) recoverSegment(i int) (end int64, truncated bool, err error) {
	s := l.loaded[i]
	f, err := s.log.acquire()
	if err != nil {
		return 0, false, err
	}
	defer s.log.release()
	config := l.config.Load()
	s.offsetIndex = segmentfile.NewOffsetIndex(s.base, config.SegmentIndexBytes)
	s.timeIndex = segmentfile.NewTimeIndex(s.base, config.SegmentIndexBytes)
	s.maxTimestamp.Store(-1)
	s.bytesSinceIndex = 0
	// Defer writes to the transaction index file, which must stay unchanged if the log turns out to
	// be corrupt.
	s.txnIndex = segmentfile.NewTxnIndex(l.fs, s.filePath(layout.TxnIndexSuffix), nil)
	s.txnIndex.DeferWrites(true)
	l.onDisk.txnsVerified[s.base] = true
	end, truncated, err = l.verifyFrom(segmentTail{f: f, size: s.size.Load(), offset: s.base, epoch: -1}, i)
	if err != nil {
		return 0, false, err
	}
	return end, truncated, errors.Join(s.txnIndex.Rewrite(), s.writeIndexes(false))
}

// validPrefix is the part of a segment that stays valid if the next batch overlaps the previous one.
type validPrefix struct {
	position int64
	offset   int64
}

// validPrefixAfter returns the prefix after h, which was expected at offset. A batch that follows an offset
// gap is not part of it, because its raised base offset would explain both the gap and the overlap.
func validPrefixAfter(h *segmentfile.Header, offset int64) validPrefix {
	if h.Magic == 2 && h.BaseOffset > offset {
		return validPrefix{h.Position, offset}
	}
	return validPrefix{h.EndPosition(), h.LastOffset + 1}
}

// unexpectedOffsetsError returns the error for h, which was expected at offset.
func (v validPrefix) unexpectedOffsetsError(file string, h *segmentfile.Header, offset int64) error {
	if h.BaseOffset >= offset { // There is no overlap, so the previous batch is valid.
		v = validPrefix{h.Position, offset}
	}
	return &CorruptError{
		File: file, Position: v.position, Offset: v.offset, Cause: segmentfile.ErrInvalidBatch,
		Reason: fmt.Sprintf("a batch with a valid checksum has unexpected offsets %d to %d",
			h.BaseOffset, h.LastOffset),
	}
}

// verifyFrom verifies and indexes segment i after a known-good prefix, and truncates a torn tail.
// The scan ends in one of these ways:
//
//   - At the end of the file, or at preallocated space, which is removed.
//   - At a torn tail, which is removed. truncated is then set.
//   - At any other invalid batch, or one with unexpected offsets. The result is a *CorruptError, and
//     the file is unchanged.
func (l *logLoader) verifyFrom(from segmentTail, i int) (end int64, truncated bool, err error) {
	s := l.loaded[i]
	f := from.f
	fileSize := from.size
	config := l.config.Load()
	r := segmentfile.NewBatchReader(f, from.position, fileSize, nil)
	end = from.offset
	epoch := from.epoch
	valid := validPrefix{from.position, from.offset}
	for {
		h, b, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			tail := segmentTail{f: f, position: r.Position(), size: fileSize, offset: end, epoch: epoch, cause: err}
			truncated, err = l.isTornTail(i, tail)
			if err != nil {
				return 0, false, err
			}
			break
		}
		overlapsPrevious := h.BaseOffset < end
		overflowsIndex := h.LastOffset-s.base > math.MaxInt32
		if overlapsPrevious || overflowsIndex {
			// The checksum matches, so this is not a torn write. The checksum does not cover
			// offsets.
			return 0, false, valid.unexpectedOffsetsError(f.Name(), &h, end)
		}
		if h.Magic == 2 && h.LeaderEpoch < epoch {
			// The batch stays readable, but the state derived from it is in doubt ("stale").
			// Overwriting cannot repair that, so Repair asks for a replacement of the log.
			cause := fmt.Errorf("%w %d follows leader epoch %d", errEpoch, h.LeaderEpoch, epoch)
			l.recordFound(newCorruption(staleState, s, h.BaseOffset, h.LastOffset+1, cause))
		}
		if err := s.indexBatch(&h, config.IndexIntervalBytes); err != nil {
			return 0, false, err
		}
		if err := l.recoverBatch(s, &h, b); err != nil {
			return 0, false, err
		}
		// If h follows an offset gap and the next batch overlaps it, h has the corrupt offset.
		valid = validPrefixAfter(&h, end)
		end = h.LastOffset + 1
		epoch = h.LeaderEpoch
	}
	validSize := r.Position()
	l.producerStateOffset = end
	s.size.Store(validSize)
	if truncated {
		l.logger.Warn("truncating torn tail of segment",
			"file", f.Name(), "position", validSize, "bytes", fileSize-validSize, "logEndOffset", end)
	}
	// Truncate even if the size is unchanged. This frees space reserved by a killed broker and
	// erases stale data beyond the end of the file, which could reappear if a later power failure
	// persists a new size without the new data.
	mayHaveReservedSpace := validSize >= minSegmentBytesToReserve
	if validSize < fileSize || mayHaveReservedSpace || !l.checkpoint.writesIntact {
		if err := f.Truncate(validSize); err != nil {
			return 0, false, err
		}
	}
	if validSize < fileSize {
		s.truncated.Store(true) // The next sync must make the new length durable.
	}
	return end, truncated, nil
}

// recoverProducersTo rebuilds producer state up to the base offset of the next segment to recover,
// and rewrites the snapshot there because it may be torn.
func (l *logLoader) recoverProducersTo(base int64) error {
	if base == 0 {
		l.producers.Reset()
	} else if l.producerStateOffset != base {
		offsets, err := l.snapshots().list()
		if err != nil {
			return err
		}
		if err := l.restoreProducers(l.loaded, offsets, base); err != nil {
			return err
		}
	}
	if base <= l.loaded[0].base { // No replay can have rebuilt that snapshot.
		return nil
	}
	l.lastSnapshot = -1
	return l.snapshotProducers(base)
}

// recoverBatch applies a valid batch to the leader epoch cache and the producer state.
func (l *logLoader) recoverBatch(s *segment, h *segmentfile.Header, b protocol.Batch) error {
	if h.Magic != 2 {
		return nil
	}
	l.recoverEpoch(h)
	if !b.HasProducerID() {
		return nil
	}
	return l.applyBatch(s, b)
}
