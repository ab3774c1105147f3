package producers

import (
	"math"
	"slices"
	"sort"
	"sync"
)

// A producer expires by the time of its last write on the broker's clock. Record timestamps say nothing about that:
// a backfill writes old ones, and a client with a wrong clock writes future ones.
//
// Neither a batch nor a snapshot stores that time. The state therefore keeps a short list of WriteTime, which the log
// saves in its manifest, and a rebuilt entry takes its time from there. Every error is on the safe side:
//
//   - A WriteTime is never earlier than the writes that it covers, so any element may be dropped.
//   - A write that no element covers counts as made when the log was loaded.

const (
	// writeTimesPerExpiration is the number of WriteTime elements that one expiration period has. A restart delays
	// an expiration by up to one of these steps.
	writeTimesPerExpiration = 32
	// unknownWriteMs is the time of a write that no WriteTime covers.
	unknownWriteMs = math.MaxInt64
)

// WriteTime states that this replica had written all producer batches below an offset by some time. The field names
// are part of the manifest's format.
type WriteTime struct {
	End    int64
	UnixMs int64
}

// writeTimes is a list in which End increases and UnixMs does not decrease.
type writeTimes struct {
	// mu is a leaf lock for State.WriteTimes. The owner of the State holds it only to change the list.
	mu   sync.Mutex
	list []WriteTime
}

// search returns the index of the element that covers offset, or the length of the list.
func (w *writeTimes) search(offset int64) int {
	return sort.Search(len(w.list), func(i int) bool { return offset < w.list[i].End })
}

// timeOf returns the latest time at which offset can have been written, or unknownWriteMs.
func (w *writeTimes) timeOf(offset int64) int64 {
	if i := w.search(offset); i < len(w.list) {
		return w.list[i].UnixMs
	}
	return unknownWriteMs
}

// limitTo moves the times after nowMs to nowMs.
func (w *writeTimes) limitTo(nowMs int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range w.list {
		w.list[i].UnixMs = min(w.list[i].UnixMs, nowMs)
	}
}

// WriteTimes returns a copy of the write times of the offsets below end. It is safe for concurrent use.
func (s *State) WriteTimes(end int64) []WriteTime {
	w := &s.writeTimes
	w.mu.Lock()
	defer w.mu.Unlock()
	if end <= 0 {
		return nil
	}
	list := slices.Clone(w.list[:min(w.search(end-1)+1, len(w.list))])
	if n := len(list); n > 0 {
		list[n-1].End = min(list[n-1].End, end)
	}
	return list
}

// SetWriteTimes replaces the write times with a result of WriteTimes. Only later calls of Restore and Apply use them.
func (s *State) SetWriteTimes(list []WriteTime) {
	s.writeTimes.mu.Lock()
	defer s.writeTimes.mu.Unlock()
	s.writeTimes.list = list
}

// TruncateWriteTimes forgets when the offsets from end on were written, because other batches will get them.
func (s *State) TruncateWriteTimes(end int64) { s.SetWriteTimes(s.WriteTimes(end)) }

// RecordWrite records that the offsets below end which have no write time were written at nowMs. For a new batch, it
// must precede Apply. It reports whether it has started another step of the list.
func (s *State) RecordWrite(end, nowMs int64) (isNewStep bool) {
	w := &s.writeTimes
	w.mu.Lock()
	defer w.mu.Unlock()
	expirationMs := s.expiration.Milliseconds()
	if n := len(w.list); n > 0 {
		last := &w.list[n-1]
		if end <= last.End {
			return false
		}
		stepMs := max(expirationMs/writeTimesPerExpiration, 1)
		if nowMs/stepMs <= last.UnixMs/stepMs {
			*last = WriteTime{End: end, UnixMs: max(last.UnixMs, nowMs)}
			return false
		}
	}
	// The newest expired element also covers the offsets of the older ones.
	for len(w.list) > 1 && nowMs-w.list[1].UnixMs >= expirationMs {
		w.list = w.list[1:]
	}
	w.list = append(w.list, WriteTime{End: end, UnixMs: nowMs})
	return true
}

// CompleteWriteTimes ends the load of a log that ends at end. The writes whose time is unknown count as made at nowMs.
func (s *State) CompleteWriteTimes(end, nowMs int64) {
	s.TruncateWriteTimes(end)
	for _, p := range s.byID {
		if p.lastWriteMs == unknownWriteMs {
			s.RecordWrite(end, nowMs)
			p.lastWriteMs = nowMs
		}
	}
}

// restoredWriteMs returns the time of the last write of a producer from a snapshot. A snapshot lacks the offset of a
// marker, but the marker's timestamp comes from a broker's clock.
func (s *State) restoredWriteMs(p *producerEntry) int64 {
	if p.count == 0 {
		return s.lastTimestampMs(p)
	}
	batchMs := s.writeTimes.timeOf(p.lastBatch().LastOffset)
	if hasMarker := p.CoordinatorEpoch >= 0; hasMarker {
		return max(batchMs, s.lastTimestampMs(p))
	}
	return batchMs
}
