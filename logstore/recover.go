package logstore

import (
	"errors"
	"fmt"
	"io"
	"math"

	"minikafka/protocol"
)

// recoverSegments leaves the segments that stand in found, and returns the log end offset. After an unclean stop all from
// the one that holds the recovery point on are read and verified; a segment whose index is missing or
// corrupt always is.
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
			Reason: fmt.Sprintf("the log was on disk up to offset %d", l.was.recoveryPoint),
		}
	}
	return end, nil
}

// openWhole opens a segment that the last stop left whole; opened is false when its indexes must be
// rebuilt after all. Of the active one it finds the end; what it returns for others is end as it was.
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
	l.logger.Warn("rebuilding the indexes of a segment", "file", s.filePath(logSuffix), "err", err)
	return end, false, nil
}

// recoverOne recovers found[i] and holds its end against the beginning of the next. cut: the later
// ones must go, they hold nothing valid.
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
		// A power failure kept a new segment and lost the unsynced end of the one before it.
		gap := tail{offset: end, position: s.size.Load(), size: s.size.Load(), epoch: l.epochs.entries().at(end - 1), cause: errGap}
		if err := l.judgeTail(i, gap); err != nil {
			return 0, false, err
		}
		l.logger.Warn("cutting segments behind a gap", "logEndOffset", end, "next", next)
		return end, true, nil
	}
	if err := s.finish(false); err != nil {
		return 0, false, err
	}
	s.forgetIndexes()
	return end, false, nil
}

// rebuildable says that an error of opening a segment is one of its derived files or its tail.
func rebuildable(err error) bool {
	return errors.Is(err, errCorruptIndex) || errors.Is(err, errShort) || errors.Is(err, errFrame) || errors.Is(err, errIndexBeyond)
}

var errIndexBeyond = errors.New("index points beyond the log")

// openTrusted loads the indexes of the active segment after a stop that left them whole, and reads the
// headers after the last entry.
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
		s.unsaved = last != s.maxTimestamp.Load() // the closing entry is missing
	}
	return end, err
}

// recoverSegment verifies every batch of found[i], rebuilds its indexes, and cuts a torn tail. cut
// says that it did, and that later segments must go: they hold nothing valid.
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
	s.aborted = &abortedIndex{fs: l.fs, path: s.filePath(txnIndexSuffix), draft: true} // a corrupt log keeps what it has
	end, cut, err = l.verifyFrom(tail{f: f, size: s.size.Load(), offset: s.base, epoch: -1}, i)
	if err != nil {
		return 0, false, err
	}
	return end, cut, errors.Join(s.aborted.rewrite(), s.writeIndexes(false))
}

// verifyFrom reads found[i] from a place up to which everything is known of it, and cuts a torn tail.
func (l *loading) verifyFrom(from tail, i int) (end int64, cut bool, err error) {
	s, f, fileSize, config := l.found[i], from.f, from.size, l.config.Load()
	r := batchReader{f: f, position: from.position, end: fileSize}
	end, epoch := from.offset, from.epoch
	for {
		h, b, err := r.next()
		if err == nil && (h.baseOffset < end || h.lastOffset-s.base > math.MaxInt32) {
			// Its checksum is right, so this is no torn tail. Offsets are outside the checksum.
			return 0, false, &CorruptError{
				File: f.Name(), Position: h.position, Offset: end, Cause: errFrame,
				Reason: fmt.Sprintf("a valid batch has offsets %d to %d", h.baseOffset, h.lastOffset),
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
		l.logger.Warn("cutting a torn tail", "file", f.Name(), "position", r.position, "bytes", fileSize-r.position, "logEndOffset", end)
	}
	// The file is also cut where it ends already. That gives back the room that a killed broker had reserved. And it wipes what a
	// power failure left beyond the end: if the next one keeps a new size and not the new bytes, those old records would be back.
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

// recoverProducersTo brings the producer state to the base of a segment that is recovered next, and
// writes its snapshot anew: the one there may be torn.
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

// recoverBatch takes what the derived state needs from a batch that is valid.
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
