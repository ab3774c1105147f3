package logstore

import (
	"errors"
	"fmt"
	"io"

	"minikafka/internal/lib/vfs"
	"minikafka/protocol"
)

// TimestampedOffset holds a record's offset, timestamp (Unix ms) and leader epoch. Offset is -1 if
// no record matched.
type TimestampedOffset struct {
	Offset, Timestamp int64
	LeaderEpoch       int32
}

func noOffset() TimestampedOffset {
	return TimestampedOffset{Offset: -1, Timestamp: -1, LeaderEpoch: -1}
}

// lookupLimits bounds the decompression done by a timestamp lookup.
type lookupLimits struct {
	// maxRecordBytes limits the decompressed size of one record.
	maxRecordBytes int32
	budget         *protocol.DecompressionBudget // Decompression budget of the request. May be nil.
	// exhausted is set if the request's decompression budget was used up before this lookup
	// started.
	exhausted bool
}

func (l *Log) newLookupLimits(budget *protocol.DecompressionBudget) lookupLimits {
	return lookupLimits{l.config.Load().maxStoredRecordBytes(), budget, budget.Exhausted()}
}

// cachedLookup caches a result of findRecordInBatch. When a client retries after ErrLookupLimit,
// completed lookups use no budget, so each retry makes progress.
type cachedLookup struct {
	batch                    batchHeader
	ts, start, truncationSeq int64
	TimestampedOffset
}

// OffsetForTimestamp returns the first record with timestamp >= ts between the log start offset and
// upTo. It returns ErrLookupLimit if the request's decompression budget, which may be nil, is
// exhausted.
func (l *Log) OffsetForTimestamp(ts, upTo int64, budget *protocol.DecompressionBudget) (TimestampedOffset, error) {
	limits := l.newLookupLimits(budget)
	for {
		found, err := l.lookupTimestamp(ts, upTo, limits)
		if !errors.Is(err, errSegmentRemoved) {
			return found, err
		}
	}
}

func (l *Log) lookupTimestamp(ts, upTo int64, limits lookupLimits) (TimestampedOffset, error) {
	if err := l.checkOnline(); err != nil {
		return noOffset(), err
	}
	truncationSeq := l.truncationSeq.Load()
	start := l.logStart.Load()
	segments := l.segments()
	for _, s := range segments[segments.floor(start):] {
		if s.base >= upTo {
			break
		}
		largest, err := s.largestTimestamp()
		if err != nil {
			return noOffset(), l.handleRacingReadError(truncationSeq, err)
		}
		if largest < ts {
			continue
		}
		found, err := l.lookupInSegment(s, ts, start, limits)
		if err != nil {
			return noOffset(), l.handleRacingReadError(truncationSeq, err)
		}
		switch {
		case found.Offset < 0: // The matching records are below the log start offset.
			continue
		case found.Offset >= upTo:
			return noOffset(), nil
		}
		return found, nil
	}
	return noOffset(), nil
}

// lookupInSegment finds a timestamp using the time index, the offset index, and then a batch scan.
func (l *Log) lookupInSegment(s *segment, ts, start int64, limits lookupLimits) (TimestampedOffset, error) {
	f, err := s.log.acquire(false)
	if err != nil {
		return noOffset(), err
	}
	defer s.log.release()
	position, err := s.lookupTimeIndex(f, ts, start)
	if err != nil {
		return noOffset(), err
	}
	size := s.size.Load()
	if position == 0 {
		first, found, err := s.findBatch(f, start, size)
		if err != nil || !found {
			return noOffset(), err
		}
		position = first.position
	}
	scan := scanHeaders(f, position, size)
	defer scan.release()
	for {
		h, err := scan.next()
		if errors.Is(err, io.EOF) {
			return noOffset(), nil
		}
		if err != nil {
			return noOffset(), err
		}
		if h.maxTimestamp < ts || h.lastOffset < start {
			continue
		}
		found, err := l.findRecordInBatch(f, &h, ts, start, limits)
		if err != nil || found.Offset >= 0 {
			return found, err
		}
	}
}

// findRecordInBatch returns the first record in a batch with timestamp >= ts and offset >= start.
func (l *Log) findRecordInBatch(
	f vfs.File, h *batchHeader, ts, start int64, limits lookupLimits,
) (TimestampedOffset, error) {
	if h.magic != 2 { // A legacy message set is represented by its last offset.
		return TimestampedOffset{h.lastOffset, h.maxTimestamp, -1}, nil
	}
	found := &cachedLookup{*h, ts, start, l.truncationSeq.Load(), noOffset()}
	last := l.lastLookup.Load()
	if last != nil && last.batch == found.batch && last.ts == ts && last.start == start &&
		last.truncationSeq == found.truncationSeq {
		return last.TimestampedOffset, nil
	}
	err := eachRecord(f, h, limits, func(r TimestampedOffset) bool {
		if r.Timestamp >= ts && r.Offset >= start {
			found.TimestampedOffset = r
			return false
		}
		return true
	})
	if err == nil {
		l.lastLookup.Store(found)
	}
	return found.TimestampedOffset, err
}

// eachRecord calls fn with the records of a batch until it returns false.
func eachRecord(f vfs.File, h *batchHeader, limits lookupLimits, fn func(r TimestampedOffset) bool) error {
	b := protocol.Batch(make([]byte, h.size))
	if err := readFull(f, b, h.position); err != nil {
		return err
	}
	if limits.exhausted && b.Codec() != protocol.CodecNone {
		return ErrLookupLimit
	}
	it := b.IterateSkippingPayloads(limits.maxRecordBytes, limits.budget)
	defer it.Close()
	var r protocol.Record
	for it.Next(&r) {
		ts := b.BaseTimestamp() + r.TimestampDelta
		if b.IsLogAppendTime() {
			ts = b.MaxTimestamp()
		}
		if !fn(TimestampedOffset{b.BaseOffset() + int64(r.OffsetDelta), ts, b.LeaderEpoch()}) {
			return nil
		}
	}
	if err := it.Err(); errors.Is(err, protocol.ErrRecordSize) {
		return err
	} else if err != nil {
		return fmt.Errorf("decoding batch in %s at position %d: %w: %w", f.Name(), h.position, errInvalidBatch, err)
	}
	return nil
}

// MaxTimestamp returns the first record with the largest timestamp. See OffsetForTimestamp for
// budget.
func (l *Log) MaxTimestamp(budget *protocol.DecompressionBudget) (TimestampedOffset, error) {
	limits := l.newLookupLimits(budget)
	for {
		found, err := l.lookupMaxTimestamp(limits)
		if !errors.Is(err, errSegmentRemoved) {
			return found, err
		}
	}
}

func (l *Log) lookupMaxTimestamp(limits lookupLimits) (TimestampedOffset, error) {
	truncationSeq := l.truncationSeq.Load()
	if err := l.checkOnline(); err != nil {
		return noOffset(), err
	}
	start := l.logStart.Load()
	segments := l.segments()
	var maxSegment *segment
	maxTimestamp := int64(-1)
	for _, s := range segments[segments.floor(start):] {
		largest, err := s.largestTimestampFrom(start, limits)
		if err != nil {
			return noOffset(), l.handleRacingReadError(truncationSeq, err)
		}
		if largest > maxTimestamp {
			maxSegment, maxTimestamp = s, largest
		}
	}
	if maxSegment == nil {
		return noOffset(), nil
	}
	found, err := l.lookupInSegment(maxSegment, maxTimestamp, start, limits)
	if err != nil {
		return noOffset(), l.handleRacingReadError(truncationSeq, err)
	}
	return found, nil
}

// largestTimestampFrom returns the largest timestamp at or after offset start, or -1 if there is
// none. Unlike largestTimestamp, it excludes records below the log start offset.
func (s *segment) largestTimestampFrom(start int64, limits lookupLimits) (int64, error) {
	largest, err := s.largestTimestamp()
	if err != nil || start <= s.base {
		return largest, err
	}
	f, err := s.log.acquire(false)
	if err != nil {
		return 0, err
	}
	defer s.log.release()
	// The largest timestamp is usually near the end, which avoids scanning every batch header.
	if position, err := s.lookupTimeIndex(f, largest, start); err != nil || position > 0 {
		return largest, err
	}
	newest := int64(-1)
	err = s.eachHeader(func(h *batchHeader) error {
		switch {
		case h.lastOffset < start || h.maxTimestamp <= newest:
		case h.baseOffset >= start || h.magic != 2:
			newest = h.maxTimestamp
		default:
			return eachRecord(f, h, limits, func(r TimestampedOffset) bool {
				if r.Offset >= start {
					newest = max(newest, r.Timestamp)
				}
				return true
			})
		}
		return nil
	})
	return newest, err
}
