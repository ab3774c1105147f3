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
func (l *loading) recoverSegments() (end int64, err error) {
	from := len(l.found)
	if !l.was.clean {
		from = l.found.floor(l.was.recoveryPoint)
	}
	end = l.found[0].base
	for i, s := range l.found {
		last := i == len(l.found)-1
		var opened, cut bool
		switch {
		case !l.onDisk.indexed[s.base]:
		case i < from:
			end, opened, err = l.openWhole(s, last, end)
		case l.was.intact:
			end, cut, opened, err = l.openIntact(i)
		}
		if err == nil && !opened {
			end, cut, err = l.recoverOne(i)
		}
		if err != nil {
			return 0, err
		}
		if cut {
			if err := l.removeSegments(l.found[i+1:], 0); err != nil {
				return 0, err
			}
			l.found = l.found[:i+1]
			break
		}
	}
	if end < l.was.recoveryPoint && l.was.recoveryPoint > l.was.logStart {
		s := l.found.active()
		return 0, &CorruptError{
			File: s.filePath(logSuffix), Position: s.size.Load(), Offset: end, Cause: errShort,
			Reason: fmt.Sprintf("the log was flushed up to offset %d", l.was.recoveryPoint),
		}
	}
	return end, nil
}

// openFlushedSegment opens a segment that needs no recovery. opened is false if its indexes must be
// rebuilt. newEnd is the log end offset for the active segment, and end for any other.
func (l *Log) openWhole(s *segment, active bool, end int64) (newEnd int64, opened bool, err error) {
	if !active {
		s.synced.Store(s.size.Load())
		return end, true, nil
	}
	newEnd, err = s.openTrusted(l.config.Load().SegmentIndexBytes)
	if err == nil {
		return newEnd, true, nil
	}
	if !rebuildable(err) {
		return 0, false, err
	}
	l.logger.Warn("rebuilding segment indexes", "file", s.filePath(logSuffix), "err", err)
	return end, false, nil
}

// recoverAndCheckGap recovers segment i and checks for an offset gap before the next segment. If
// truncated is set, the later segments have no valid batches and must be deleted.
func (l *loading) recoverOne(i int) (end int64, cut bool, err error) {
	s := l.found[i]
	if err := l.recoverProducersTo(s.base); err != nil {
		return 0, false, err
	}
	end, cut, err = l.recoverSegment(i)
	if err != nil || cut || i == len(l.found)-1 {
		return end, cut, err
	}
	if next := l.found[i+1].base; end < next && !l.was.compacted {
		// A power failure preserved a new segment but lost the unflushed tail of the previous one.
		gap := tail{offset: end, position: s.size.Load(), size: s.size.Load(), epoch: l.epochs.entries().at(end - 1), cause: errGap}
		if err := l.judgeTail(i, gap); err != nil {
			return 0, false, err
		}
		l.logger.Warn("deleting segments after an offset gap", "logEndOffset", end, "next", next)
		return end, true, nil
	}
	if err := s.finish(false); err != nil {
		return 0, false, err
	}
	s.forgetIndexes()
	return end, false, nil
}

// needsIndexRebuild reports whether err indicates a corrupt index or segment tail.
func rebuildable(err error) bool {
	return errors.Is(err, errCorruptIndex) || errors.Is(err, errShort) || errors.Is(err, errFrame) || errors.Is(err, errIndexBeyond)
}

var errIndexBeyond = errors.New("index does not match the log segment")

// openWithTrustedIndexes loads the active segment's indexes after a clean shutdown and scans the
// batch headers after the last entry.
func (s *segment) openTrusted(indexBytes int32) (end int64, err error) {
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
		last, _ := s.times.lastEntry()
		s.unsaved = last != s.maxTimestamp.Load() // The closing time index entry is missing.
	}
	return end, err
}

// recoverSegment verifies every batch of segment i, rebuilds its indexes, and truncates a torn
// tail. If truncated is set, the later segments must be deleted.
func (l *loading) recoverSegment(i int) (end int64, cut bool, err error) {
	s := l.found[i]
	f, err := s.log.acquire(false)
	if err != nil {
		return 0, false, err
	}
	defer s.log.release()
	config := l.config.Load()
	s.offsets, s.times = newOffsetIndex(s.base, config.SegmentIndexBytes), newTimeIndex(s.base, config.SegmentIndexBytes)
	s.maxTimestamp.Store(-1)
	s.sinceIndex = 0
	// Leave the file unchanged in case the log is corrupt.
	s.aborted = &abortedIndex{fs: l.fs, path: s.filePath(txnIndexSuffix), draft: true}
	end, cut, err = l.verifyFrom(tail{f: f, size: s.size.Load(), offset: s.base, epoch: -1}, i)
	if err != nil {
		return 0, false, err
	}
	return end, cut, errors.Join(s.aborted.rewrite(), s.writeIndexes(false))
}

// verifyFrom verifies and indexes segment i after a known-good prefix, and truncates a torn tail.
func (l *loading) verifyFrom(from tail, i int) (end int64, cut bool, err error) {
	s, f, fileSize, config := l.found[i], from.f, from.size, l.config.Load()
	r := batchReader{f: f, position: from.position, end: fileSize}
	end, epoch := from.offset, from.epoch
	for {
		h, b, err := r.next()
		if err == nil && (h.baseOffset < end || h.lastOffset-s.base > math.MaxInt32) {
			// The checksum matches, so this is not a torn write. The checksum does not cover
			// offsets.
			return 0, false, &CorruptError{
				File: f.Name(), Position: h.position, Offset: end, Cause: errFrame,
				Reason: fmt.Sprintf("a batch with a valid checksum has unexpected offsets %d to %d", h.baseOffset, h.lastOffset),
			}
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			if cut, err = l.mustCut(i, tail{f, r.position, fileSize, end, epoch, err}); err != nil {
				return 0, false, err
			}
			break
		}
		if err := s.indexBatch(&h, config.IndexIntervalBytes); err != nil {
			return 0, false, err
		}
		if err := l.recoverBatch(s, &h, b); err != nil {
			return 0, false, err
		}
		end, epoch = h.lastOffset+1, h.epoch
	}
	l.producersAt = end
	s.size.Store(r.position)
	if cut {
		l.logger.Warn("truncating torn tail of segment", "file", f.Name(), "position", r.position, "bytes", fileSize-r.position, "logEndOffset", end)
	}
	// Truncate even if the size is unchanged. This frees space reserved by a killed broker and
	// erases stale data beyond the end of the file, which could reappear if a later power failure
	// persists a new size without the new data.
	if r.position < fileSize || r.position >= reserveFrom || !l.was.intact {
		if err := f.Truncate(r.position); err != nil {
			return 0, false, err
		}
	}
	if r.position < fileSize {
		s.cut.Store(true)
	}
	return end, cut, nil
}

// recoverProducersTo rebuilds producer state up to the base offset of the next segment to recover,
// and rewrites the snapshot there because it may be torn.
func (l *loading) recoverProducersTo(base int64) error {
	if l.producersAt != base || base == 0 {
		offsets, err := l.snapshots()
		if err != nil {
			return err
		}
		if err := l.restoreProducers(l.found, offsets, base); err != nil {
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
	l.noteEpoch(h)
	if !b.HasProducerID() {
		return nil
	}
	return l.applyBatch(s, b)
}
