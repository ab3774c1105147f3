package logstore

import (
	"errors"
	"fmt"
	"io"
	"math"

	"minikafka/internal/vfs"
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
type lookup struct {
	most int32                   // max.decompressed.message.bytes
	all  *protocol.Decompression // Decompression budget of the request. May be nil.
	over bool                    // The budget was exhausted before this lookup started.
}

func (l *Log) lookupWithin(all *protocol.Decompression) lookup {
	return lookup{l.config.Load().MaxDecompressedMessageBytes, all, all.Over()}
}

// cachedLookup caches a result of findRecordInBatch. When a client retries after ErrLookupLimit,
// completed lookups use no budget, so each retry makes progress.
type foundRecord struct {
	in              batchHeader
	ts, start, cuts int64
	TimestampedOffset
}

// OffsetForTimestamp returns the first record with timestamp >= ts between the log start offset and
// upTo. It returns ErrLookupLimit if the request's decompression budget, which may be nil, is
// exhausted.
func (l *Log) OffsetForTimestamp(ts, upTo int64, all *protocol.Decompression) (TimestampedOffset, error) {
	by := l.lookupWithin(all)
	for {
		found, err := l.lookupTimestamp(ts, upTo, by)
		if !errors.Is(err, errRemoved) {
			return found, err
		}
	}
}

func (l *Log) lookupTimestamp(ts, upTo int64, by lookup) (TimestampedOffset, error) {
	if err := l.usable(); err != nil {
		return noOffset(), err
	}
	cuts := l.cuts.Load()
	start := l.logStart.Load()
	segments := l.segments()
	for _, s := range segments[segments.floor(start):] {
		if s.base >= upTo {
			break
		}
		largest, err := s.largestTimestamp()
		if err != nil {
			return noOffset(), l.readRaced(cuts, err)
		}
		if largest < ts {
			continue
		}
		found, err := l.lookupInSegment(s, ts, start, by)
		if err != nil {
			return noOffset(), l.readRaced(cuts, err)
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
func (l *Log) lookupInSegment(s *segment, ts, start int64, by lookup) (TimestampedOffset, error) {
	floor, err := s.timeFloor(ts, l.config.Load().SegmentIndexBytes)
	if err != nil {
		return noOffset(), err
	}
	f, err := s.log.acquire(false)
	if err != nil {
		return noOffset(), err
	}
	defer s.log.release()
	size := s.size.Load()
	first, found, err := s.locate(f, max(floor, start), size)
	if err != nil || !found {
		return noOffset(), err
	}
	scan := scanHeaders(f, first.position, size)
	defer scan.done()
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
		found, err := l.firstRecord(f, &h, ts, start, by)
		if err != nil || found.Offset >= 0 {
			return found, err
		}
	}
}

// findRecordInBatch returns the first record in a batch with timestamp >= ts and offset >= start.
func (l *Log) firstRecord(f vfs.File, h *batchHeader, ts, start int64, by lookup) (TimestampedOffset, error) {
	if h.magic != 2 { // A legacy message set is represented by its last offset.
		return TimestampedOffset{h.lastOffset, h.maxTimestamp, -1}, nil
	}
	found := &foundRecord{*h, ts, start, l.cuts.Load(), noOffset()}
	if last := l.found.Load(); last != nil && last.in == found.in && last.ts == ts && last.start == start && last.cuts == found.cuts {
		return last.TimestampedOffset, nil
	}
	err := eachRecord(f, h, by, func(r TimestampedOffset) bool {
		if r.Timestamp >= ts && r.Offset >= start {
			found.TimestampedOffset = r
			return false
		}
		return true
	})
	if err == nil {
		l.found.Store(found)
	}
	return found.TimestampedOffset, err
}

// eachRecord calls fn with the records of a batch until it returns false.
func eachRecord(f vfs.File, h *batchHeader, by lookup, fn func(r TimestampedOffset) bool) error {
	b := protocol.Batch(make([]byte, h.size))
	if err := readFull(f, b, h.position); err != nil {
		return err
	}
	if by.over && b.Codec() != protocol.CodecNone {
		return ErrLookupLimit
	}
	it := b.SkimWithin(by.most, by.all)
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
		return fmt.Errorf("%s at %d: %w: %w", f.Name(), h.position, errFrame, err)
	}
	return nil
}

// MaxTimestamp returns the first record with the largest timestamp. See OffsetForTimestamp for
// budget.
func (l *Log) MaxTimestamp(all *protocol.Decompression) (TimestampedOffset, error) {
	by := l.lookupWithin(all)
	for {
		found, err := l.lookupMaxTimestamp(by)
		if !errors.Is(err, errRemoved) {
			return found, err
		}
	}
}

func (l *Log) lookupMaxTimestamp(by lookup) (TimestampedOffset, error) {
	cuts := l.cuts.Load()
	if err := l.usable(); err != nil {
		return noOffset(), err
	}
	start := l.logStart.Load()
	segments := l.segments()
	var in *segment
	most := int64(-1)
	for _, s := range segments[segments.floor(start):] {
		largest, err := s.largestTimestampFrom(start, by)
		if err != nil {
			return noOffset(), l.readRaced(cuts, err)
		}
		if largest > most {
			in, most = s, largest
		}
	}
	if in == nil {
		return noOffset(), nil
	}
	found, err := l.lookupInSegment(in, most, start, by)
	if err != nil {
		return noOffset(), l.readRaced(cuts, err)
	}
	return found, nil
}

// largestTimestampFrom returns the largest timestamp at or after offset start, or -1 if there is
// none. Unlike largestTimestamp, it excludes records below the log start offset.
func (s *segment) largestTimestampFrom(start int64, by lookup) (int64, error) {
	largest, err := s.largestTimestamp()
	if err != nil || start <= s.base {
		return largest, err
	}
	// The largest timestamp is usually near the end, which avoids scanning every batch header.
	if before, err := s.timeFloor(largest, math.MaxInt32); err != nil || before >= start {
		return largest, err
	}
	f, err := s.log.acquire(false)
	if err != nil {
		return 0, err
	}
	defer s.log.release()
	newest := int64(-1)
	err = s.eachHeader(func(h *batchHeader) error {
		switch {
		case h.lastOffset < start || h.maxTimestamp <= newest:
		case h.baseOffset >= start || h.magic != 2:
			newest = h.maxTimestamp
		default:
			return eachRecord(f, h, by, func(r TimestampedOffset) bool {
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
