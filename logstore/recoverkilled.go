package logstore

import (
	"errors"
	"io"
	"slices"
	"sort"

	"minikafka/internal/vfs"
)

// This file implements fast recovery after a process kill, when the page cache still has all writes
// (runningmarker.go) and only the last write can be torn. A producer snapshot is written after the
// records and index entries it covers, so only batches after the newest snapshot need verification.
//
// Any inconsistency falls back to full recovery of the segment.

// tryFastRecovery opens segment i. opened is false if the segment needs full recovery.
func (l *loading) openIntact(i int) (end int64, cut, opened bool, err error) {
	s := l.found[i]
	f, err := s.log.acquire(false)
	if err != nil {
		return 0, false, false, err
	}
	defer s.log.release()
	if i == len(l.found)-1 {
		end, cut, opened, err = l.resume(f)
	} else {
		end, opened, err = l.openRolled(f, s, l.found[i+1].base)
	}
	if rebuildable(err) {
		return 0, false, false, nil
	}
	return end, cut, opened, err
}

// fastRecoverRolledSegment checks only the tail of a rolled, possibly unflushed segment.
func (l *loading) openRolled(f vfs.File, s *segment, next int64) (end int64, opened bool, err error) {
	if err := s.loadIndexes(l.config.Load().SegmentIndexBytes); err != nil {
		return 0, false, err
	}
	defer s.forgetIndexes()
	last, err := s.lastBelow(f, next)
	s.maxTimestamp.Store(timestampUnknown)
	end = last.lastOffset + 1
	if err != nil || last.end() != s.size.Load() || end != next && !l.was.compacted {
		return 0, false, err
	}
	return end, true, l.noteEpochs(f, s, last.epoch)
}

// fastRecoverActiveSegment recovers the active segment from its newest producer snapshot.
func (l *loading) resume(f vfs.File) (end int64, cut, opened bool, err error) {
	s, size := l.found.active(), l.found.active().size.Load()
	at, err := l.newestSnapshot(max(s.base, l.logStart.Load()))
	if err != nil || at < 0 {
		return 0, false, false, err
	}
	from, err := l.resumeAt(f, s, at)
	if err != nil {
		l.producersAt = -1 // Force full recovery to rebuild the producer state.
		s.size.Store(size)
		return 0, false, false, err
	}
	from.size = size
	rows := s.aborted.entries
	s.aborted.entries, s.aborted.draft = slices.Clone(rowsBelow(rows, at)), true
	if end, cut, err = l.verifyFrom(from, len(l.found)-1); err != nil {
		return 0, false, false, err
	}
	s.aborted.draft = false
	if !slices.Equal(rows, s.aborted.entries) {
		err = s.aborted.rewrite()
	}
	s.unsaved = true
	return end, cut, true, err
}

// loadNewestSnapshot restores producer state from the newest valid snapshot above offset. It
// returns the snapshot's offset, or -1 if there is none.
func (l *Log) newestSnapshot(offset int64) (at int64, err error) {
	offsets, err := l.snapshots()
	if err != nil {
		return -1, err
	}
	for _, at := range slices.Backward(offsets) {
		if at <= offset {
			break
		}
		data, err := l.fs.ReadFile(l.snapshotPath(at))
		if err == nil {
			err = l.producers.restore(data, l.clock.Now().UnixMilli())
		}
		if err == nil {
			l.lastSnapshot, l.progressAt = at, at
			return at, nil
		}
		if !errors.Is(err, errCorruptSnapshot) {
			return -1, err
		}
	}
	return -1, nil
}

// restoreSegmentState restores a segment's size and indexes as of snapshotOffset and returns the
// point where verification starts. It returns errIndexMismatch if the log does not match the
// snapshot or index.
func (l *Log) resumeAt(f vfs.File, s *segment, at int64) (from tail, err error) {
	if err := s.loadIndexes(l.config.Load().SegmentIndexBytes); err != nil {
		return from, err
	}
	s.offsets.truncateTo(at)
	s.times.truncateTo(at)
	last, err := s.lastBelow(f, at)
	if err != nil {
		return from, err
	}
	if last.lastOffset+1 != at {
		return from, errIndexBeyond
	}
	s.size.Store(last.end())
	s.saved.Store(last.end())
	if _, err := s.rescanTail(f); err != nil {
		return from, err
	}
	if s.aborted, err = loadAborted(l.fs, s.filePath(txnIndexSuffix), s.base); err != nil {
		return from, err
	}
	return tail{f: f, position: last.end(), offset: at, epoch: last.epoch}, l.noteEpochs(f, s, last.epoch)
}

// lastBatchBelow returns the last complete batch with a base offset below offset, scanning from the
// nearest index entry.
func (s *segment) lastBelow(f vfs.File, offset int64) (last batchHeader, err error) {
	entry, position := s.offsets.lookup(offset - 1)
	scan := scanHeaders(f, position, s.size.Load())
	defer scan.done()
	last = batchHeader{lastOffset: s.base - 1, epoch: -1}
	for {
		h, err := scan.next()
		if position > 0 && last.size == 0 && (err != nil || h.lastOffset != entry) {
			return last, errIndexBeyond
		}
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, errShort), errors.Is(err, errFrame), err == nil && h.baseOffset >= offset:
			return last, nil
		case err != nil:
			return last, err
		}
		last = h
	}
}

// recoverEpochs adds the segment's leader epochs that are missing from the checkpoint file. last is
// the epoch of its last batch. Epochs are monotonic, so each is found by binary search on the
// offset index.
func (l *Log) noteEpochs(f vfs.File, s *segment, last int32) error {
	for known := l.epochs.entries().latest(); known < last; known = l.epochs.entries().latest() {
		position, err := s.lastOfEpoch(f, known)
		if err != nil {
			return err
		}
		scan := scanHeaders(f, position, s.size.Load())
		for err == nil && l.epochs.entries().latest() == known {
			var h batchHeader
			if h, err = scan.next(); err == nil {
				l.noteEpoch(&h)
			}
		}
		scan.done()
		if err != nil {
			return errIndexBeyond
		}
	}
	return nil
}

// searchEpochPosition returns the position of the last indexed batch with a leader epoch <= epoch,
// or 0 if there is none.
func (s *segment) lastOfEpoch(f vfs.File, epoch int32) (position int64, err error) {
	entries := s.offsets.entries
	later := sort.Search(len(entries), func(i int) bool {
		at := int64(entries[i].position)
		scan := scanHeaders(f, at, min(at+headerSize, s.size.Load()))
		defer scan.done()
		h, _ := scan.next() // errPartialBatch is expected because only the header is read.
		if h.lastOffset != s.base+int64(entries[i].relative) {
			err = errIndexBeyond
		}
		return h.epoch > epoch
	})
	if later > 0 {
		position = int64(entries[later-1].position)
	}
	return position, err
}
