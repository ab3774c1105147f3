package logstore

import (
	"errors"
	"math"
	"slices"

	"minikafka/protocol"
)

// This file joins the transaction indexes of the segments to the log: who reads them, and how one that is damaged is
// made anew.

// AbortedTxn is one row of the aborted list of a read_committed fetch.
type AbortedTxn struct{ ProducerID, FirstOffset int64 }

// ReadCommitted is Read for a caller that must know which of the transactions were aborted.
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

// abortedIn lists what a reader of r, which was read from offset from on, must drop. As in Kafka it is
// that and what else begins before the next index entry, or the next segment: the end of the records is
// known as a position only. errRemoved: the segment has gone since, and what it knew of them.
func (l *Log) abortedIn(from int64, r ReadResult) ([]AbortedTxn, error) {
	list, err := l.aborted(from, func() (int64, error) {
		upTo, found, err := r.segment.upperBound(r.Records.position + int64(r.Records.size))
		if err != nil || found {
			return upTo, err
		}
		segments := l.segments()
		if i := slices.Index(segments, r.segment); i >= 0 && i+1 < len(segments) { // it is gone when the log has moved meanwhile
			return segments[i+1].base, nil
		}
		return l.leo.Load(), nil
	})
	if segments := l.segments(); err == nil && segments[segments.floor(r.segment.base)] != r.segment {
		return nil, errRemoved
	}
	return list, err
}

// aborted lists the aborted transactions of which a reader of [from, upTo) must know.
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

// abortedEntries are the rows of the transaction indexes that touch [from, upTo). upTo is only asked for when there may be some. Rows with
// a marker below from are passed over: the last stable offset that they name is from at most, and so completes nothing.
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

// txnsOf are the rows of a segment's transaction index. They do not change; an append adds others behind them.
func (l *Log) txnsOf(s *segment) ([]abortedEntry, error) {
	if err := l.loadAborted(s); err != nil {
		return nil, err
	}
	s.indexMu.RLock()
	defer s.indexMu.RUnlock()
	return s.aborted.entries, nil
}

// loadAborted brings a segment's transaction index into memory. One that is damaged is made anew from the batches.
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
		l.logger.Warn("rebuilding a transaction index", "err", err)
		x, err = l.abortedFromBatches(s)
	}
	if err != nil {
		return err
	}
	s.indexMu.Lock()
	defer s.indexMu.Unlock()
	switch {
	case s.aborted != nil: // somebody else was faster, and may have added rows
		return nil
	case s.log.isRemoved(): // the file was no longer there, or is another segment's
		return errRemoved
	}
	s.aborted = x
	if damaged {
		return x.rewrite()
	}
	return nil
}

// abortedFromBatches is the transaction index that the batches of a segment make.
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
