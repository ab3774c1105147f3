package recordwriter

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// segmentBytes is the size at which a segment is sealed, and the lowest limit of a window.
	segmentBytes = 64 << 10
	// maxWindowBytes exceeds the five requests that franz-go has in flight to a broker.
	maxWindowBytes = 8 << 20
	// slotBytes is what a record counts besides its Size.
	slotBytes = 64
	// targetLatency is how long a record should stay in a full window. It is well below any delivery timeout.
	targetLatency = 4 * time.Second
)

// window holds copies of the records from the oldest one that is not yet stored. Its limit bounds the memory, and how
// far the other partitions can pass one that is unavailable.
//
// The limit follows the throughput. A slow link thus gets small batches, whose acknowledgements show progress.
type window struct {
	limit int
	// onOutcome is called for each slot once it has its error or its offset.
	onOutcome func(*slot)

	sealed []*segment // Oldest first.
	bytes  int        // Of the sealed segments.
	open   *segment   // It is nil or takes the next record.
	unused []*segment
}

// segment holds consecutive records. Its memory is reused once all are stored.
type segment struct {
	slots []*slot // Those beyond the length are reused.
	data  []byte
	bytes int

	// unfinished counts the records without an outcome, plus one until the segment is sealed. done ends at zero.
	unfinished atomic.Int32
	done       context.Context //nolint:containedctx // kgo.Client.Flush takes it.
	setDone    context.CancelFunc
	hasFailure atomic.Bool

	sealedAt    time.Time
	windowBytes int // The bytes of the window at sealedAt.
}

// slot is a record in a window.
type slot struct {
	kgo.Record
	number  int
	err     error
	promise func(*kgo.Record, error)
}

// add returns a copy of r, whose promise the caller must pass to franz-go. It ignores the limit.
func (w *window) add(number int, r *kgo.Record) *slot {
	if w.open == nil {
		w.open = w.newSegment()
	}
	g := w.open
	s := g.nextSlot(w.onOutcome)
	headers := s.Headers[:0]
	for _, h := range r.Headers {
		headers = append(headers, kgo.RecordHeader{Key: h.Key, Value: g.clone(h.Value)})
	}
	s.number, s.Record = number, kgo.Record{
		Key: g.clone(r.Key), Value: g.clone(r.Value), Headers: headers, Timestamp: r.Timestamp, Partition: r.Partition,
	}
	g.unfinished.Add(1)
	if g.bytes += slotBytes + int(Size(r)); g.bytes >= segmentBytes {
		w.seal()
	}
	return s
}

func (w *window) newSegment() (g *segment) {
	if last := len(w.unused) - 1; last >= 0 {
		g, w.unused = w.unused[last], w.unused[:last]
	} else {
		g = new(segment)
	}
	// A large record does not leave a large buffer in each segment.
	if g.data == nil || cap(g.data) > 2*max(g.bytes, segmentBytes) {
		g.slots, g.data = nil, make([]byte, 0, segmentBytes)
	}
	g.slots, g.data, g.bytes = g.slots[:0], g.data[:0], 0
	g.unfinished.Store(1)
	g.done, g.setDone = context.WithCancel(context.Background())
	return g
}

func (g *segment) nextSlot(onOutcome func(*slot)) *slot {
	i := len(g.slots)
	g.slots = slices.Grow(g.slots, 1)[:i+1]
	if g.slots[i] == nil {
		s := new(slot)
		s.promise = func(_ *kgo.Record, err error) {
			if s.err = err; err != nil {
				g.hasFailure.Store(true)
			}
			onOutcome(s)
			g.finishOne()
		}
		g.slots[i] = s
	}
	return g.slots[i]
}

// clone keeps the difference between null and empty.
func (g *segment) clone(data []byte) []byte {
	if data == nil {
		return nil
	}
	start := len(g.data)
	g.data = append(g.data, data...)
	return g.data[start:]
}

func (g *segment) finishOne() {
	if g.unfinished.Add(-1) == 0 {
		g.setDone()
	}
}

// await returns once each record of a sealed segment has an outcome. Meanwhile no batch lingers.
func (g *segment) await(p *producer) {
	if g.done.Err() == nil {
		_ = p.current.Flush(g.done) // It returns once g or the client is done.
		<-g.done.Done()
	}
}

func (w *window) seal() {
	g := w.open
	w.open, w.sealed, w.bytes = nil, append(w.sealed, g), w.bytes+g.bytes
	g.sealedAt, g.windowBytes = time.Now(), w.bytes
	g.finishOne()
}

// makeRoom releases the oldest segments that are stored, and waits for them while the window is full. It returns
// early if a record has failed.
func (w *window) makeRoom(p *producer) {
	for w.open == nil && len(w.sealed) > 0 {
		g := w.sealed[0]
		if g.done.Err() == nil {
			if w.bytes < w.limit {
				return
			}
			g.await(p)
			limit := float64(g.windowBytes) * targetLatency.Seconds() / time.Since(g.sealedAt).Seconds()
			w.limit = int(min(max(limit, segmentBytes), maxWindowBytes))
		}
		if g.hasFailure.Load() {
			return
		}
		w.sealed, w.bytes, w.unused = w.sealed[1:], w.bytes-g.bytes, append(w.unused, g)
	}
}

// drain empties the window once each record has an outcome. It returns those that have failed, in order.
func (w *window) drain(p *producer) (failed []*slot) {
	if w.open != nil {
		w.seal()
	}
	for _, g := range w.sealed {
		if g.await(p); !g.hasFailure.Load() {
			w.unused = append(w.unused, g)
			continue
		}
		failed = append(failed, slices.DeleteFunc(g.slots, func(s *slot) bool { return s.err == nil })...)
	}
	w.sealed, w.bytes = nil, 0
	return failed
}
