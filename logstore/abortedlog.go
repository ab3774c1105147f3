package logstore

import (
	"errors"
	"math"
	"slices"

	"minikafka/protocol"
)

// This file implements read_committed reads on top of the segments' transaction indexes, and
// rebuilds corrupt transaction indexes.

// AbortedTxn is an entry in the aborted transactions list of a read_committed fetch response.
type AbortedTxn struct{ ProducerID, FirstOffset int64 }

// ReadCommitted is like Read but also returns the aborted transactions that overlap the records.
func (l *Log) ReadCommitted(offset, upTo int64, maxBytes int32, minOne bool) (ReadResult, error) {
	for {
		r, err := l.Read(offset, upTo, maxBytes, minOne)
		if err != nil || r.Records == nil {
			return r, err
		}
		if r.Aborted, err = l.abortedIn(offset, r); err == nil {
			return r, nil
		}
		r.Records.Release()
		if !errors.Is(err, errRemoved) {
			return ReadResult{}, err
		}
	}
}

// abortedTxnsForRead returns the aborted transactions that overlap r, which was read starting at
// offset from. Only the end position of r is known, so as in Kafka the range extends to the next
// index entry or segment. It returns errSegmentRemoved if the segment was removed after the read.
func (l *Log) abortedIn(from int64, r ReadResult) ([]AbortedTxn, error) {
	list, err := l.aborted(from, func() (int64, error) {
		upTo, found, err := r.segment.upperBound(r.Records.position + int64(r.Records.size))
		if err != nil || found {
			return upTo, err
		}
		segments := l.segments()
		// The segment is absent if the log moved to another directory.
		if i := slices.Index(segments, r.segment); i >= 0 && i+1 < len(segments) {
			return segments[i+1].base, nil
		}
		return l.leo.Load(), nil
	})
	if segments := l.segments(); err == nil && segments[segments.floor(r.segment.base)] != r.segment {
		return nil, errRemoved
	}
	return list, err
}

// abortedTxns returns the aborted transactions that overlap [from, upTo).
func (l *Log) aborted(from int64, upTo func() (int64, error)) ([]AbortedTxn, error) {
	if err := l.usable(); err != nil {
		return nil, err
	}
	rows, err := l.abortedEntries(l.segments(), from, upTo)
	if err != nil {
		return nil, l.readFailed(err)
	}
	list := make([]AbortedTxn, len(rows))
	for i, e := range rows {
		list[i] = AbortedTxn{e.ProducerID, e.FirstOffset}
	}
	return list, nil
}

// collectTxnIndexEntries returns the transaction index entries that overlap [from, upTo). It calls
// upTo only if there are candidates. Entries with a marker below from are skipped: their last
// stable offset is at most from, so they cannot end the search.
func (l *Log) abortedEntries(segments segmentList, from int64, upTo func() (int64, error)) (list []abortedEntry, err error) {
	end := int64(-1)
	for _, s := range segments[segments.floor(from):] {
		txns, err := l.txnsOf(s)
		if err != nil {
			return nil, err
		}
		if txns = txns[len(rowsBelow(txns, from)):]; len(txns) == 0 {
			continue
		}
		if end < 0 {
			if end, err = upTo(); err != nil {
				return nil, err
			}
		}
		var complete bool
		if list, complete = collectAborted(list, txns, end); complete {
			break
		}
	}
	return list, nil
}

// segmentTxnEntries returns the entries of a segment's transaction index. The slice is safe to read
// without a lock because existing entries are never modified.
func (l *Log) txnsOf(s *segment) ([]abortedEntry, error) {
	if err := l.loadAborted(s); err != nil {
		return nil, err
	}
	s.indexMu.RLock()
	defer s.indexMu.RUnlock()
	return s.aborted.entries, nil
}

// ensureTxnIndex loads a segment's transaction index if necessary, and rebuilds it if it is
// corrupt.
func (l *Log) loadAborted(s *segment) error {
	s.indexMu.RLock()
	loaded := s.aborted != nil
	s.indexMu.RUnlock()
	if loaded {
		return nil
	}
	x, err := loadAborted(l.fs, s.filePath(txnIndexSuffix), s.base)
	damaged := errors.Is(err, errCorruptIndex)
	if damaged {
		l.logger.Warn("rebuilding corrupt transaction index", "err", err)
		x, err = l.abortedFromBatches(s)
	}
	if err != nil {
		return err
	}
	s.indexMu.Lock()
	defer s.indexMu.Unlock()
	switch {
	case s.aborted != nil: // Another goroutine loaded the index and may have appended to it.
		return nil
	case s.log.isRemoved(): // The file was missing or belongs to the replacement segment.
		return errRemoved
	}
	s.aborted = x
	if damaged {
		return x.rewrite()
	}
	return nil
}

// rebuildTxnIndex builds a segment's transaction index by replaying its batches.
func (l *Log) abortedFromBatches(s *segment) (*abortedIndex, error) {
	snapshots, err := l.snapshots()
	if err != nil {
		return nil, err
	}
	state := newProducerState(l.config.Load().ProducerIDExpiration)
	if _, err := l.producerStateAt(state, l.segments(), snapshots, s.base); err != nil {
		return nil, err
	}
	x := &abortedIndex{fs: l.fs, path: s.filePath(txnIndexSuffix)}
	err = s.eachProducerBatch(s.base, math.MaxInt64, func(b protocol.Batch) {
		if e, ok := state.applyIndexed(b); ok {
			x.entries = append(x.entries, e)
		}
	})
	return x, err
}
