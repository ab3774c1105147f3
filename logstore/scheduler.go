package logstore

import (
	"log/slog"
	"sync"
	"time"

	"minikafka/internal/lib/clock"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/producers"
)

// RunOnce is the interval of a task that runs only once after startup, like an interval of 0 in
// Kafka's scheduler.
const RunOnce time.Duration = -1

// maintenanceInterval is the interval of the tasks that have no config.
const maintenanceInterval = 5 * time.Second

// scheduler runs a store's background work: checkpoints, retention, flushes and delayed file deletion
// (compare KafkaScheduler). Other goroutines only enqueue work. With one directory, the work runs on the
// scheduler's goroutine. With several, that goroutine performs no I/O; see runInDir.
type scheduler struct {
	store  *Store
	clock  clock.Clock
	logger *slog.Logger
	// wakeCh wakes the scheduler goroutine when work is queued. Its capacity is 1.
	wakeCh chan struct{}
	quit   chan struct{}
	done   chan struct{}

	closeQuit sync.Once

	mu               sync.Mutex
	pendingFlushes   []*Log
	pendingDeletions []delayedDeletion
	started          bool
	// dirQueues holds the waiting tasks of each queue that has a worker goroutine. It is nil if
	// tasks run on the caller's goroutine.
	dirQueues map[dirQueueKey][]dirTask
	workers   sync.WaitGroup

	tasks []periodicTask // tasks are run by the scheduler goroutine or by RunDueTasks.
}

// delayedDeletion is a file deletion scheduled for a later time.
type delayedDeletion struct {
	dir         *logDir
	due         time.Time
	description string
	run         func() error
}

func newScheduler(s *Store) *scheduler {
	return &scheduler{
		store: s, clock: s.opts.Clock, logger: s.opts.Logger,
		wakeCh: make(chan struct{}, 1), quit: make(chan struct{}), done: make(chan struct{}),
	}
}

func (b *scheduler) wake() {
	select {
	case b.wakeCh <- struct{}{}:
	default:
	}
}

// scheduleFlush queues a flush of the log's inactive segments.
func (b *scheduler) scheduleFlush(l *Log) {
	b.mu.Lock()
	// One flush covers all rolls. Otherwise a busy disk would keep the other tasks behind a long backlog.
	if !l.flushScheduled.Swap(true) {
		b.pendingFlushes = append(b.pendingFlushes, l)
	}
	b.mu.Unlock()
	b.wake()
}

// scheduleDeletion deletes files after delay. The files are already renamed as deleted, so if the
// broker stops first, the next startup removes them.
func (b *scheduler) scheduleDeletion(d *logDir, delay time.Duration, description string, do func() error) {
	b.mu.Lock()
	b.pendingDeletions = append(b.pendingDeletions, delayedDeletion{d, b.clock.Now().Add(delay), description, do})
	b.mu.Unlock()
	b.wake()
}

// maxDelayedDeletions is the number of pending deletions from which a deleted log is removed without
// delay. Otherwise a client that creates and deletes topics could fill the memory with them.
const maxDelayedDeletions = 10_000

// logDeletionDelay returns the delay for removing a deleted log, given the configured one.
func (b *scheduler) logDeletionDelay(configured time.Duration) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.pendingDeletions) >= maxDelayedDeletions {
		return 0
	}
	return configured
}

// periodicTask is a background task that runs at a fixed interval.
type periodicTask struct {
	interval time.Duration
	due      time.Time
	fn       func(now time.Time)
}

const defaultInitialTaskDelay = 30 * time.Second

// periodicTasks returns the store's recurring tasks.
func (b *scheduler) periodicTasks(now time.Time) []periodicTask {
	o := &b.store.opts
	checkpoint := func(name string) func(time.Time) {
		return func(time.Time) { b.store.checkpointPeriodically(name) }
	}
	list := []periodicTask{
		{interval: maintenanceInterval, fn: b.store.expireSpaceEstimates},
		{interval: o.FlushCheckInterval, fn: b.store.flushByTime},
		{interval: maintenanceInterval, fn: b.store.prepareFastRecovery},
		{interval: maintenanceInterval, fn: b.store.forgetDeletedCorruption},
		{interval: maintenanceInterval, fn: b.store.forgetDeletedSetAsideFiles},
		{interval: maintenanceInterval, fn: b.store.deleteDivergedFiles},
		{interval: maintenanceInterval, fn: b.store.deleteOldSegmentsOnFullDisks},
		{interval: maintenanceInterval, fn: b.store.saveManifests},
		{interval: producers.SweepInterval, fn: b.store.sweepIdleProducers},
		{interval: o.ProducerExpirationCheckInterval, fn: b.store.removeExpiredProducers},
		{interval: o.HighWatermarkInterval, fn: checkpoint(layout.HighWatermarkFile)},
		{interval: journalCheckpointInterval, fn: b.store.checkpointJournals},
		{interval: o.RecoveryPointInterval, fn: checkpoint(layout.RecoveryPointFile)},
		{interval: o.LogStartInterval, fn: checkpoint(layout.LogStartFile)},
		{interval: o.RetentionCheckInterval, fn: func(time.Time) { b.store.deleteOldSegments() }},
	}
	for i := range list {
		t := &list[i]
		t.due = now.Add(t.interval)
		if t.interval == RunOnce { // A negative sentinel, which the retention check does not use.
			t.due = now.Add(o.InitialTaskDelay)
		}
	}
	retention := &list[len(list)-1]
	retention.due = now.Add(min(o.InitialTaskDelay, retention.interval))
	// An initial delay above the default postpones retention in full, because the operator may need
	// time to copy expired records.
	if o.InitialTaskDelay > defaultInitialTaskDelay {
		retention.due = now.Add(o.InitialTaskDelay)
	}
	return list
}

// start starts the scheduler's goroutines.
func (b *scheduler) start() {
	b.started = true
	if len(b.store.dirs) > 1 {
		b.dirQueues = map[dirQueueKey][]dirTask{}
		b.workers.Go(b.runScrubber)
	}
	go b.run()
}

// firstDelay returns the time until the first pass over the tasks.
func (b *scheduler) firstDelay() time.Duration {
	if interval := b.store.opts.FlushCheckInterval; interval != RunOnce {
		return min(interval, maintenanceInterval)
	}
	return maintenanceInterval
}

func (b *scheduler) run() {
	defer close(b.done)
	timer := b.clock.NewTimer(b.firstDelay())
	defer timer.Stop()
	for {
		select {
		case <-b.quit:
			return
		case <-b.wakeCh:
		case <-timer.C():
		}
		next := b.runDueTasks()
		timer.Stop()
		timer.Reset(max(next.Sub(b.clock.Now()), 0))
	}
}

// RunDueTasks runs the background tasks that are due and returns the next due time.
func (s *Store) RunDueTasks() (next time.Time) { return s.scheduler.runDueTasks() }

func (b *scheduler) runDueTasks() (next time.Time) {
	if b.store.brokerEpochDirty.Swap(false) {
		b.store.refreshRunningMarkers()
		b.store.saveIdentityCopies()
	}
	b.flushRolledSegments()
	next = b.runDueDeletions()
	if b.store.logStartDirty.Swap(false) {
		b.store.saveManifests(b.clock.Now())
		b.store.checkpointPeriodically(layout.LogStartFile)
	}
	for i := range b.tasks {
		next = earlierDeadline(next, b.tasks[i].runIfDue(b.clock.Now()))
	}
	if b.hasWorkers() {
		return next
	}
	return earlierDeadline(next, b.store.scrubber.runIfDue(b.clock.Now()))
}

// runIfDue runs the task if it is due. It returns the next due time, or zero if there is none.
func (t *periodicTask) runIfDue(now time.Time) time.Time {
	if t.due.IsZero() || now.Before(t.due) {
		return t.due
	}
	t.fn(now)
	t.due = now.Add(t.interval)
	if t.interval == RunOnce {
		t.due = time.Time{}
	}
	return t.due
}

// earlierDeadline returns the earlier of a and b. The zero time means no deadline.
func earlierDeadline(a, b time.Time) time.Time {
	if a.IsZero() {
		return b
	}
	if !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

func (b *scheduler) flushRolledSegments() {
	b.mu.Lock()
	logs := b.pendingFlushes
	b.pendingFlushes = nil
	b.mu.Unlock()
	for _, l := range logs {
		b.runInDir(l.logDir(), "", func() {
			if l.logDir().isExhausted() { // A flush that waits for space would block retention.
				b.mu.Lock()
				b.pendingFlushes = append(b.pendingFlushes, l)
				b.mu.Unlock()
				return
			}
			l.flushScheduled.Store(false)
			if err := l.flushInactive(); err != nil && l.offline.Load() == nil {
				l.logger.Error("failed to flush rolled segments", "error", err)
			}
			l.refreshManifest()
		})
	}
}

// runDueDeletions runs the file deletions that are due, or all of them if a directory is full. It
// returns the next due time, or zero if none is pending. Any goroutine may call it.
func (b *scheduler) runDueDeletions() (next time.Time) {
	now := b.clock.Now()
	needsSpace := b.store.dirs.anyFull()
	var due []delayedDeletion
	b.mu.Lock()
	pending := b.pendingDeletions[:0]
	for _, r := range b.pendingDeletions {
		if r.due.After(now) && !needsSpace {
			pending = append(pending, r)
			next = earlierDeadline(next, r.due)
		} else {
			due = append(due, r)
		}
	}
	b.pendingDeletions = pending
	b.mu.Unlock()
	for _, r := range due {
		b.runOnQueue(dirQueueKey{dir: r.dir, deletions: true}, "" /* name */, func() {
			if err := r.run(); err != nil {
				b.logger.Warn("failed to remove deleted log files", "files", r.description, "error", err)
			}
		})
	}
	return next
}

// stop stops the scheduler's goroutines. It is idempotent. Pending deletions are completed at the next
// startup.
func (b *scheduler) stop() {
	b.closeQuit.Do(func() { close(b.quit) })
	if b.started {
		<-b.done
	}
	b.mu.Lock()
	b.dirQueues = nil
	b.mu.Unlock()
	b.workers.Wait()
}
