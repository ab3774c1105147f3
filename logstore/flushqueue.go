package logstore

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/internal/lib/clock"
)

// This file runs the flushes that flush.messages requires, outside the append path (ADR 0037).
//
// Invariants:
//
//   - A log has at most one flush queued or running. Requests that arrive in the meantime share the
//     next one (group commit), which waits behind the other logs of the directory.
//   - Every request is followed by a flush that starts after it, and then by a call of the listener.
//   - Flushes continue until the log needs none, or until one fails.
//   - Directories share no queue, lock or limit, so a stalled directory delays only its own logs.

// MaxConcurrentFlushes is the number of logs of one directory that are flushed at the same time. Each
// flush occupies an operating system thread.
const MaxConcurrentFlushes = 64

// FlushListener receives the results of the flushes requested with Log.RequestFlush.
type FlushListener interface {
	// OnFlush is called without locks, and possibly concurrently. latency includes the time in the
	// queue. If err is not nil, the log is offline and its unflushed records never become durable.
	OnFlush(latency time.Duration, err error)
}

// flushRequest is the state of a log's requested flushes.
type flushRequest struct {
	mu       sync.Mutex
	listener FlushListener
	active   bool // A flush is queued or running.
	pending  bool // A request has arrived since the last flush started.
}

// queuedFlush is an entry of a flushQueue.
type queuedFlush struct {
	log      *Log
	queuedAt time.Time
	started  time.Duration // The value of flushQueue.checked when the flush left the queue.
}

// flushQueue limits the concurrent flushes of one directory.
type flushQueue struct {
	mu      sync.Mutex
	waiting []queuedFlush
	running []time.Duration // queuedFlush.started of each running flush, in ascending order.
	checked time.Duration   // The sum of the intervals passed to checkRunning.
	manual  bool            // Only Store.RunNextFlush starts flushes.

	completed, latencyNanos atomic.Int64
}

// NeedsFlush reports whether flush.messages forbids acknowledging the records below end until they are
// flushed. With flush.messages=1, that is so unless all of them are durable. It does not block.
func (l *Log) NeedsFlush(end int64) bool {
	return end-l.recoveryPoint.Load() >= l.config.Load().FlushMessages
}

// AcknowledgeableEnd returns the offset below which flush.messages allows records to be acknowledged:
// the recovery point while the log needs a flush, and otherwise the log end offset.
func (l *Log) AcknowledgeableEnd() int64 {
	if end := l.leo.Load(); !l.NeedsFlush(end) {
		return end
	}
	return l.recoveryPoint.Load()
}

// AcknowledgeableStart returns the offset below which records may be acknowledged as deleted. With
// flush.messages=1, it trails the log start offset until a requested flush has made that durable.
func (l *Log) AcknowledgeableStart() int64 {
	start := l.logStart.Load()
	if l.IsDurable() && !l.env.standalone {
		return min(start, l.flushedStart.Load())
	}
	return start
}

// StartNeedsFlush reports whether AcknowledgeableStart is below the log start offset. It does not block.
func (l *Log) StartNeedsFlush() bool { return l.AcknowledgeableStart() < l.logStart.Load() }

// RequestFlush flushes the records and the log start offset in the background, and reports the result to
// listener, which must be the same in all calls. It does not block, and may be called with any lock held.
func (l *Log) RequestFlush(listener FlushListener) {
	r := &l.flushRequest
	r.mu.Lock()
	defer r.mu.Unlock()
	r.listener = listener
	r.pending = true
	if !r.active {
		r.active = true
		l.logDir().flushes.add(l)
	}
}

func (q *flushQueue) add(l *Log) {
	f := queuedFlush{log: l, queuedAt: clock.WithoutOffset(l.clock).Now()}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = append(q.waiting, f)
	q.startNextLocked()
}

func (q *flushQueue) startNextLocked() {
	if !q.manual && len(q.waiting) > 0 && len(q.running) < MaxConcurrentFlushes {
		go q.run(q.dequeueLocked())
	}
}

func (q *flushQueue) dequeueLocked() queuedFlush {
	f := q.waiting[0]
	q.waiting[0] = queuedFlush{}
	q.waiting = q.waiting[1:]
	f.started = q.checked
	q.running = append(q.running, f.started)
	return f
}

// checkRunning must be called every interval. It returns for how many whole intervals, as a duration, the
// oldest flush has been running. Time in the queue does not count, because it only shows load.
func (q *flushQueue) checkRunning(interval time.Duration) (age time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.running) > 0 {
		age = q.checked - q.running[0]
	}
	q.checked += interval
	return age
}

// run performs one flush. It calls the listener last, because that may send responses to slow clients.
func (q *flushQueue) run(f queuedFlush) {
	l := f.log
	r := &l.flushRequest
	r.mu.Lock()
	r.pending = false
	r.mu.Unlock()

	err := l.Flush()
	if err == nil {
		err = l.flushLogStart()
	}
	latency := clock.WithoutOffset(l.clock).Now().Sub(f.queuedAt)
	q.completed.Add(1)
	q.latencyNanos.Add(int64(latency))

	q.mu.Lock()
	i := slices.Index(q.running, f.started)
	q.running = slices.Delete(q.running, i, i+1)
	q.startNextLocked()
	q.mu.Unlock()

	r.mu.Lock()
	listener := r.listener
	// A roll during the flush keeps the recovery point low, so no new request need have arrived.
	isIncomplete := err == nil && l.NeedsFlush(l.leo.Load())
	r.active = r.pending || isIncomplete
	if r.active {
		l.logDir().flushes.add(l) // The log may have moved to another directory.
	}
	r.mu.Unlock()
	listener.OnFlush(latency, err)
}

// RunNextFlush performs the oldest requested flush of the first directory that has one, and reports
// whether there was any. It requires Options.ManualFlushes.
func (s *Store) RunNextFlush() bool {
	for _, d := range s.dirs {
		q := &d.flushes
		q.mu.Lock()
		if len(q.waiting) > 0 {
			// Simultaneous requests arrive in the order of a map, which would make a simulation irreproducible.
			slices.SortStableFunc(q.waiting, func(a, b queuedFlush) int {
				return cmp.Or(a.queuedAt.Compare(b.queuedAt), cmp.Compare(a.log.tp.String(), b.log.tp.String()))
			})
			f := q.dequeueLocked()
			q.mu.Unlock()
			q.run(f)
			return true
		}
		q.mu.Unlock()
	}
	return false
}

// FlushStats describes the flushes that flush.messages has caused in one log directory.
type FlushStats struct {
	Dir       string
	Completed int64
	Latency   time.Duration // Sum over the completed flushes, including their time in the queue.
	Pending   int           // Number of logs whose flush is queued or running.
}

// FlushStats returns the statistics of each log directory. It performs no I/O.
func (s *Store) FlushStats() []FlushStats {
	list := make([]FlushStats, len(s.opts.Dirs))
	for i, d := range s.dirs[:len(list)] {
		q := &d.flushes
		q.mu.Lock()
		list[i] = FlushStats{
			Dir:       d.path,
			Completed: q.completed.Load(),
			Latency:   time.Duration(q.latencyNanos.Load()),
			Pending:   len(q.waiting) + len(q.running),
		}
		q.mu.Unlock()
	}
	return list
}
