package logstore

import (
	"log/slog"
	"sync"
	"time"

	"minikafka/internal/clock"
)

// RunOnce is the interval of a task that runs only once after startup, like an interval of 0 in
// Kafka's scheduler.
const Never time.Duration = -1

// flushCheckInterval is how often logs are checked against flush.ms.
const flushCheck = 5 * time.Second

// scheduler runs a store's background work on one goroutine: checkpoints, retention, flushes and
// delayed file deletion (compare KafkaScheduler). Other goroutines only enqueue work.
type background struct {
	store  *Store
	clock  clock.Clock
	logger *slog.Logger
	kick   chan struct{} // Signals new work. Capacity 1.
	quit   chan struct{}
	done   chan struct{}

	mu      sync.Mutex
	flush   []*Log
	removal []removal
	started bool

	tasks []task // Run by the scheduler goroutine or by RunDueTasks.
}

// delayedDeletion is a file deletion scheduled for a later time.
type removal struct {
	at   time.Time
	what string
	do   func() error
}

func newBackground(s *Store) *background {
	return &background{
		store: s, clock: s.o.Clock, logger: s.o.Logger,
		kick: make(chan struct{}, 1), quit: make(chan struct{}), done: make(chan struct{}),
	}
}

func (b *background) wake() {
	select {
	case b.kick <- struct{}{}:
	default:
	}
}

// scheduleFlush queues a flush of the log's inactive segments.
func (b *background) flushInactive(l *Log) {
	b.mu.Lock()
	b.flush = append(b.flush, l)
	b.mu.Unlock()
	b.wake()
}

// scheduleDeletion deletes files after delay. The files are already renamed as deleted, so if the
// broker stops first, the next startup removes them.
func (b *background) after(delay time.Duration, what string, do func() error) {
	b.mu.Lock()
	b.removal = append(b.removal, removal{b.clock.Now().Add(delay), what, do})
	b.mu.Unlock()
	b.wake()
}

// periodicTask is a background task that runs at a fixed interval.
type task struct {
	every time.Duration
	due   time.Time
	do    func(now time.Time)
}

const defaultInitialTaskDelay = 30 * time.Second

// periodicTasks returns the store's recurring tasks. Checkpoint errors are ignored here because
// they are already logged and take the directory offline.
func (b *background) periodic(now time.Time) []task {
	o := &b.store.o
	checkpoint := func(name string) func(time.Time) {
		return func(time.Time) { _ = b.store.checkpointAll(name) }
	}
	list := []task{
		{every: flushCheck, do: b.store.flushByTime},
		{every: flushCheck, do: b.store.easeNextStart},
		{every: o.HighWatermarkInterval, do: checkpoint(highWatermarkFile)},
		{every: o.RecoveryPointInterval, do: checkpoint(recoveryPointFile)},
		{every: o.LogStartInterval, do: checkpoint(logStartFile)},
		{every: o.RetentionCheckInterval, do: func(time.Time) { b.store.deleteOldSegments() }},
	}
	for i := range list {
		t := &list[i]
		t.due = now.Add(t.every)
		if t.every == Never {
			t.due = now.Add(o.InitialTaskDelay)
		}
	}
	retention := &list[len(list)-1]
	retention.due = now.Add(min(o.InitialTaskDelay, retention.every))
	// Honor a longer delay: the operator may need time to rescue old records.
	if o.InitialTaskDelay > defaultInitialTaskDelay {
		retention.due = now.Add(o.InitialTaskDelay)
	}
	return list
}

func (b *background) run() {
	defer close(b.done)
	timer := b.clock.NewTimer(flushCheck)
	defer timer.Stop()
	for {
		select {
		case <-b.quit:
			return
		case <-b.kick:
		case <-timer.C():
		}
		next := b.tend()
		timer.Stop()
		timer.Reset(max(next.Sub(b.clock.Now()), 0))
	}
}

// RunDueTasks runs the background tasks that are due and returns the next due time.
func (s *Store) Tend() (next time.Time) { return s.bg.tend() }

func (b *background) tend() (next time.Time) {
	if b.store.epochMoved.Swap(false) {
		b.store.markAnew()
	}
	b.flushRolled()
	next = b.removeDue()
	if b.store.logStartMoved.Swap(false) {
		_ = b.store.checkpointAll(logStartFile)
	}
	for i := range b.tasks {
		next = earlier(next, b.tasks[i].run(b.clock.Now()))
	}
	return next
}

// runIfDue runs the task if it is due. It returns the next due time, or zero if there is none.
func (t *task) run(now time.Time) time.Time {
	if t.due.IsZero() || now.Before(t.due) {
		return t.due
	}
	t.do(now)
	t.due = now.Add(t.every)
	if t.every == Never {
		t.due = time.Time{}
	}
	return t.due
}

// earlierDeadline returns the earlier of a and b. The zero time means no deadline.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

func (b *background) flushRolled() {
	b.mu.Lock()
	logs := b.flush
	b.flush = nil
	b.mu.Unlock()
	for _, l := range logs {
		if err := l.flushInactive(); err != nil && l.offline.Load() == nil {
			l.logger.Error("failed to flush rolled segments", "err", err)
		}
	}
}

// runDueDeletions runs the file deletions that are due. It returns the next due time, or zero if
// none is pending.
func (b *background) removeDue() (next time.Time) {
	now := b.clock.Now()
	var due []removal
	b.mu.Lock()
	kept := b.removal[:0]
	for _, r := range b.removal {
		if r.at.After(now) {
			kept = append(kept, r)
			if next.IsZero() || r.at.Before(next) {
				next = r.at
			}
		} else {
			due = append(due, r)
		}
	}
	b.removal = kept
	b.mu.Unlock()
	for _, r := range due {
		if err := r.do(); err != nil {
			b.logger.Warn("failed to remove deleted log files", "files", r.what, "err", err)
		}
	}
	return next
}

// stop stops the scheduler goroutine. Pending deletions are completed at the next startup.
func (b *background) stop() {
	close(b.quit)
	if b.started {
		<-b.done
	}
}
