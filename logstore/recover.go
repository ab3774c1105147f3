package logstore

import (
	"errors"
	"fmt"
	"io"
	"math"

	"minikafka/protocol"
)

// recoverSegments recovers l.loaded, removes truncated segments from it, and returns the log end
// offset. It verifies segments with a missing or corrupt index and, after an unclean shutdown, all
// segments from the recovery point onward.
func (l *logLoader) recoverSegments() (end int64, err error) {
	from := len(l.loaded)
	if !l.checkpoint.cleanShutdown {
		from = l.loaded.floor(l.checkpoint.recoveryPoint)
	}
	end = l.loaded[0].base
	for i, s := range l.loaded {
		last := i == len(l.loaded)-1
		var opened, truncated bool
		switch {
		case !l.onDisk.indexed[s.base]:
		case i < from:
			end, opened, err = l.openFlushedSegment(s, last, end)
		case l.checkpoint.writesIntact:
			end, truncated, opened, err = l.tryFastRecovery(i)
		}
		if err == nil && !opened {
			end, truncated, err = l.recoverAndCheckGap(i)
		}
		if err != nil {
			return 0, err
		}
		if truncated {
			if err := l.removeSegments(l.loaded[i+1:], 0); err != nil {
				return 0, err
			}
			l.loaded = l.loaded[:i+1]
			break
		}
	}
	if end < l.checkpoint.recoveryPoint && l.checkpoint.recoveryPoint > l.checkpoint.logStart {
		s := l.loaded.active()
		return 0, &CorruptError{
			File: s.filePath(logSuffix), Position: s.size.Load(), Offset: end, Cause: errPartialBatch,
			Reason: fmt.Sprintf("the log was flushed up to offset %d", l.checkpoint.recoveryPoint),
		}
	}
	return end, nil
}

// openFlushedSegment opens a segment that needs no recovery. opened is false if its indexes must be
// rebuilt. newEnd is the log end offset for the active segment, and end for any other.
func (l *Log) openFlushedSegment(s *segment, active bool, end int64) (newEnd int64, opened bool, err error) {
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
	l.logger.Warn("rebuilding segment indexes", "file", s.filePath(logSuffix), "error", err)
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
	if next := l.loaded[i+1].base; end < next && !l.checkpoint.compacted {
		// A power failure preserved a new segment but lost the unflushed tail of the previous one.
		gap := segmentTail{offset: end, position: s.size.Load(), size: s.size.Load(), epoch: l.epochs.entries().epochForOffset(end - 1), cause: errOffsetGap}
		if err := l.checkSafeToTruncate(i, gap); err != nil {
			return 0, false, err
		}
		l.logger.Warn("deleting segments after an offset gap", "logEndOffset", end, "next", next)
		return end, true, nil
	}
	// The cleaner checkpoints the recovery point before it creates offset gaps.
	if next := l.loaded[i+1].base; end < next && end >= l.checkpoint.recoveryPoint && s.base >= l.cleanedTo.Load() {
		l.recordCorruption(0, newOffsetGap(s, end, next))
	}
	if err := s.finalize(false); err != nil {
		return 0, false, err
	}
	s.unloadIndexes()
	return end, false, nil
}

// needsIndexRebuild reports whether err indicates a corrupt index or segment tail.
func needsIndexRebuild(err error) bool {
	return errors.Is(err, errCorruptIndex) || errors.Is(err, errPartialBatch) || errors.Is(err, errInvalidBatch) || errors.Is(err, errIndexMismatch)
}

var errIndexMismatch = errors.New("index does not match the log segment")

// openWithTrustedIndexes loads the active segment's indexes after a clean shutdown and scans the
// batch headers after the last entry.
func (s *segment) openWithTrustedIndexes(indexBytes int32) (end int64, err error) {
	if err := s.loadIndexes(indexBytes); err != nil {
		return 0, err
	}
	f, err := s.log.acquire(false)
	if err != nil {
		return 0, err
	}
	defer s.log.release()
	if end, err = s.rescanTail(f); err == nil {
		s.synced.Store(s.size.Load())
		last, _ := s.timeIndex.lastEntry()
		// The time index must be rewritten if it lacks an entry for the segment's max timestamp.
		s.indexesDirty = last != s.maxTimestamp.Load()
	}
	return end, err
}

// recoverSegment verifies every batch of segment i, rebuilds its indexes, and truncates a torn
// tail. If truncated is set, the later segments must be deleted.
func (l *logLoader) recoverSegment(i int) (end int64, truncated bool, err error) {
	s := l.loaded[i]
	f, err := s.log.acquire(false)
	if err != nil {
		return 0, false, err
	}
	defer s.log.release()
	config := l.config.Load()
	s.offsetIndex, s.timeIndex = newOffsetIndex(s.base, config.SegmentIndexBytes), newTimeIndex(s.base, config.SegmentIndexBytes)
	s.maxTimestamp.Store(-1)
	s.bytesSinceIndex = 0
	// Defer writes to the transaction index file, which must stay unchanged if the log turns out to
	// be corrupt.
	s.txnIndex = &txnIndex{fs: l.fs, path: s.filePath(txnIndexSuffix), deferWrites: true}
	end, truncated, err = l.verifyFrom(segmentTail{f: f, size: s.size.Load(), offset: s.base, epoch: -1}, i)
	if err != nil {
		return 0, false, err
	}
	return end, truncated, errors.Join(s.txnIndex.rewrite(), s.writeIndexes(false))
}

// verifyFrom verifies and indexes segment i after a known-good prefix, and truncates a torn tail.
func (l *logLoader) verifyFrom(from segmentTail, i int) (end int64, truncated bool, err error) {
	s, f, fileSize, config := l.loaded[i], from.f, from.size, l.config.Load()
	r := batchReader{f: f, position: from.position, end: fileSize}
	end, epoch := from.offset, from.epoch
	for {
		h, b, err := r.next()
		if err == nil && (h.baseOffset < end || h.lastOffset-s.base > math.MaxInt32) {
			// The checksum matches, so this is not a torn write. The checksum does not cover
			// offsets.
			return 0, false, &CorruptError{
				File: f.Name(), Position: h.position, Offset: end, Cause: errInvalidBatch,
				Reason: fmt.Sprintf("a batch with a valid checksum has unexpected offsets %d to %d", h.baseOffset, h.lastOffset),
			}
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			if truncated, err = l.isTornTail(i, segmentTail{f, r.position, fileSize, end, epoch, err}); err != nil {
				return 0, false, err
			}
			break
		}
		if h.magic == 2 && h.epoch < epoch {
			cause := fmt.Errorf("%w: leader epoch %d follows leader epoch %d", errInvalidBatch, h.epoch, epoch)
			l.recordCorruption(0, newStaleState(s, h.baseOffset, h.lastOffset+1, cause))
		}
		if err := s.indexBatch(&h, config.IndexIntervalBytes); err != nil {
			return 0, false, err
		}
		if err := l.recoverBatch(s, &h, b); err != nil {
			return 0, false, err
		}
		end, epoch = h.lastOffset+1, h.epoch
	}
	l.producerStateOffset = end
	s.size.Store(r.position)
	if truncated {
		l.logger.Warn("truncating torn tail of segment", "file", f.Name(), "position", r.position, "bytes", fileSize-r.position, "logEndOffset", end)
	}
	// Truncate even if the size is unchanged. This frees space reserved by a killed broker and
	// erases stale data beyond the end of the file, which could reappear if a later power failure
	// persists a new size without the new data.
	if r.position < fileSize || r.position >= minSegmentBytesToReserve || !l.checkpoint.writesIntact {
		if err := f.Truncate(r.position); err != nil {
			return 0, false, err
		}
	}
	if r.position < fileSize {
		s.truncated.Store(true)
	}
	return end, truncated, nil
}

// recoverProducersTo rebuilds producer state up to the base offset of the next segment to recover,
// and rewrites the snapshot there because it may be torn.
func (l *logLoader) recoverProducersTo(base int64) error {
	if l.producerStateOffset != base || base == 0 {
		offsets, err := l.listSnapshots()
		if err != nil {
			return err
		}
		if err := l.restoreProducers(l.loaded, offsets, base); err != nil {
			return err
		}
	}
	if base <= l.logStart.Load() {
		return nil
	}
	l.lastSnapshot = -1
	return l.snapshotProducers(base)
}

// recoverBatch applies a valid batch to the leader epoch cache and the producer state.
func (l *Log) recoverBatch(s *segment, h *batchHeader, b protocol.Batch) error {
	if h.magic != 2 {
		return nil
	}
	l.recoverEpoch(h)
	if !b.HasProducerID() {
		return nil
	}
	return l.applyBatch(s, b)
}
