package logstore

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/internal/lib/clock"
)

// This file runs the flushes that flush.messages requires, outside the append path. They take one of two ways:
//
//   - A round copies the new bytes of all waiting logs to the directory's journal, and syncs that once. One round
//     runs at a time, and the requests that arrive during it share the next one. On a slow disk, it first waits
//     for the clients of the previous one (flushwindow.go).
//   - A log that cannot use the journal, for example after a large write, syncs its own files.
//
// Invariants:
//
//   - A log has at most one flush queued or running. Requests that arrive in the meantime share the
//     next one (group commit), which waits behind the other logs of the directory.
//   - Every request is followed by a flush that starts after it, and then by a call of the listener.
//   - Flushes continue until the log needs none, or until one fails.
//   - A round waits for no log's flushMu or appendMu, so a log that is busy or stalled delays only itself.
//   - Directories share no queue, lock or limit, so a stalled directory delays only its own logs.

// MaxConcurrentFlushes is the number of logs of one directory that sync their own files at the same time. Each
// flush occupies an operating system thread.
const MaxConcurrentFlushes = 64

// FlushListener receives the results of the flushes requested with Log.RequestFlush.
type FlushListener interface {
	// OnFlush is called without locks, and possibly concurrently. latency includes the time in the
	// queue. If err is not nil, the log's unflushed records must not be acknowledged.
	OnFlush(latency time.Duration, err error)
}

// flushRequest is the state of a log's requested flushes.
type flushRequest struct {
	mu       sync.Mutex
	listener FlushListener
	active   bool // A flush is queued or running.
	pending  bool // A request has arrived since the last flush started.
	// end is the durable end after the last flush, and previousEnd the one after the flush before it.
	end         int64
	previousEnd atomic.Int64
}

// queuedFlush is an entry of a flushQueue.
type queuedFlush struct {
	log      *Log
	queuedAt time.Time
}

// flushQueue schedules the flushes of one directory.
type flushQueue struct {
	mu sync.Mutex
	// forRound holds the logs that wait for a round, and forOwnSync those that wait to sync their own files.
	forRound, forOwnSync []queuedFlush
	isRoundRunning       bool
	ownSyncs             int // The number of logs that are syncing their own files.
	// running holds the value that checked had at the start of each running flush or round, in ascending order.
	running []time.Duration
	checked time.Duration // The sum of the intervals passed to checkRunning.
	manual  bool          // Only Store.RunNextFlush starts flushes.
	flushPacing

	pending, completed, latencyNanos atomic.Int64
}

// NeedsFlush reports whether flush.messages forbids acknowledging the records below end until they are
// flushed. With flush.messages=1, that is so unless all of them are durable. It does not block.
func (l *Log) NeedsFlush(end int64) bool {
	return end-l.durableEnd() >= l.config.Load().FlushMessages
}

// AcknowledgeableEnd returns the offset below which flush.messages allows records to be acknowledged:
// the end of the durable records while the log needs a flush, and otherwise the log end offset.
func (l *Log) AcknowledgeableEnd() int64 {
	if end := l.leo.Load(); !l.NeedsFlush(end) {
		return end
	}
	return l.durableEnd()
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
	q := &l.logDir().flushes
	switch {
	case !r.active:
		r.active = true
		q.add(l)
	case q.isDiskSlow.Load():
		q.startNext() // This may be the last request that the round waits for.
	}
}

func (q *flushQueue) add(l *Log) {
	f := queuedFlush{log: l, queuedAt: clock.WithoutOffset(l.clock).Now()}
	q.pending.Add(1)
	mayUseJournal := l.MayUseJournal()
	q.mu.Lock()
	defer q.mu.Unlock()
	if mayUseJournal {
		q.forRound = append(q.forRound, f)
	} else {
		q.forOwnSync = append(q.forOwnSync, f)
	}
	q.startNextLocked()
}

func (q *flushQueue) startNext() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.startNextLocked()
}

func (q *flushQueue) startNextLocked() {
	if q.manual {
		return
	}
	if q.paceLocked() {
		go q.runRound(q.beginRoundLocked())
	}
	for len(q.forOwnSync) > 0 && q.ownSyncs < MaxConcurrentFlushes {
		go q.runOwnSync(q.beginOwnSyncLocked())
	}
}

func (q *flushQueue) beginRoundLocked() (started time.Duration) {
	q.isRoundRunning = true
	q.running = append(q.running, q.checked)
	return q.checked
}

func (q *flushQueue) beginOwnSyncLocked() (f queuedFlush, started time.Duration) {
	f = q.forOwnSync[0]
	q.forOwnSync[0] = queuedFlush{}
	q.forOwnSync = q.forOwnSync[1:]
	q.ownSyncs++
	q.running = append(q.running, q.checked)
	return f, q.checked
}

// endLocked ends the flush or round that began at started, and starts the next ones.
func (q *flushQueue) endLocked(started time.Duration) {
	i := slices.Index(q.running, started)
	q.running = slices.Delete(q.running, i, i+1)
	q.startNextLocked()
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

// runOwnSync flushes one log.
func (q *flushQueue) runOwnSync(f queuedFlush, started time.Duration) {
	l := f.log
	l.flushRequest.begin()
	// On a full disk it waits without locks, because only the deletion of segments may free space.
	err := l.env.retry.doSync(l.path().get(), isDiskFullError, l.Flush)
	if err == nil {
		err = l.flushLogStart()
	}
	q.mu.Lock()
	q.ownSyncs--
	q.endLocked(started)
	q.mu.Unlock()
	q.complete(f, err).notify()
}

// begin records that a flush starts, and so covers the requests up to now.
func (r *flushRequest) begin() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pending = false
}

// flushResult is a pending call of a FlushListener.
type flushResult struct {
	listener FlushListener
	latency  time.Duration
	err      error
}

func (r flushResult) notify() { r.listener.OnFlush(r.latency, r.err) }

// complete ends a flush, and queues the next one if the log needs it. The caller must notify the listener
// last, because that sends responses.
func (q *flushQueue) complete(f queuedFlush, err error) flushResult {
	l := f.log
	latency := clock.WithoutOffset(l.clock).Now().Sub(f.queuedAt)
	q.completed.Add(1)
	q.latencyNanos.Add(int64(latency))
	r := &l.flushRequest
	r.mu.Lock()
	defer r.mu.Unlock()
	r.previousEnd.Store(r.end)
	r.end = l.durableEnd()
	// A roll during the flush keeps the recovery point low, so no new request need have arrived.
	isIncomplete := err == nil && l.NeedsFlush(l.leo.Load())
	r.active = r.pending || isIncomplete
	if r.active {
		l.logDir().flushes.add(l) // The log may have moved to another directory.
	}
	q.pending.Add(-1)
	return flushResult{r.listener, latency, err}
}

// RunNextFlush performs the oldest requested flush of the first directory that has one, and reports
// whether there was any. If that flush may use the journal, it is a round. It requires Options.ManualFlushes.
func (s *Store) RunNextFlush() bool {
	// Simultaneous requests arrive in the order of a map, which would make a simulation irreproducible.
	byAge := func(a, b queuedFlush) int {
		return cmp.Or(a.queuedAt.Compare(b.queuedAt), cmp.Compare(a.log.tp.String(), b.log.tp.String()))
	}
	for _, d := range s.dirs {
		q := &d.flushes
		q.mu.Lock()
		slices.SortStableFunc(q.forRound, byAge)
		slices.SortStableFunc(q.forOwnSync, byAge)
		switch {
		case len(q.forRound) > 0 && (len(q.forOwnSync) == 0 || byAge(q.forRound[0], q.forOwnSync[0]) < 0):
			started := q.beginRoundLocked()
			q.mu.Unlock()
			q.runRound(started)
			return true
		case len(q.forOwnSync) > 0:
			f, started := q.beginOwnSyncLocked()
			q.mu.Unlock()
			q.runOwnSync(f, started)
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
		list[i] = FlushStats{
			Dir:       d.path,
			Completed: q.completed.Load(),
			Latency:   time.Duration(q.latencyNanos.Load()),
			Pending:   int(q.pending.Load()),
		}
	}
	return list
}
