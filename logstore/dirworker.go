package logstore

import (
	"slices"
	"time"

	"minikafka/internal/lib/clock"
)

// This file keeps a directory whose disk blocks from stopping the background work and the shutdown of
// the other directories.

// dirTask is background work that may block on one directory's disk.
type dirTask struct {
	name string // Empty if the task is not periodic.
	run  func()
}

// dirQueueKey identifies a queue of tasks. Deletions have their own, because the other tasks may wait for
// the space that they free.
type dirQueueKey struct {
	dir       *logDir
	deletions bool
}

func (b *scheduler) hasWorkers() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.dirQueues != nil
}

// runInDir runs a task after the earlier tasks of d. If the scheduler has workers, it does not wait, and
// drops a named task that is already waiting, so that periodic tasks do not accumulate behind a stall.
func (b *scheduler) runInDir(d *logDir, name string, run func()) {
	b.runOnQueue(dirQueueKey{dir: d}, name, run)
}

func (b *scheduler) runOnQueue(key dirQueueKey, name string, run func()) {
	b.mu.Lock()
	if b.dirQueues == nil {
		b.mu.Unlock()
		run()
		return
	}
	defer b.mu.Unlock()
	queue, hasWorker := b.dirQueues[key]
	if name != "" && slices.ContainsFunc(queue, func(t dirTask) bool { return t.name == name }) {
		return
	}
	b.dirQueues[key] = append(queue, dirTask{name, run})
	if !hasWorker {
		b.workers.Go(func() {
			for task := b.nextDirTask(key); task != nil; task = b.nextDirTask(key) {
				task()
			}
		})
	}
}

// nextDirTask removes the first task from a queue. If it returns nil, the worker must exit.
func (b *scheduler) nextDirTask(key dirQueueKey) func() {
	b.mu.Lock()
	defer b.mu.Unlock()
	queue := b.dirQueues[key]
	if len(queue) == 0 {
		delete(b.dirQueues, key)
		return nil
	}
	b.dirQueues[key] = queue[1:]
	return queue[0].run
}

// runScrubber runs the scrubber until the scheduler stops. Its reads can block on any directory.
func (b *scheduler) runScrubber() {
	timer := b.clock.NewTimer(maintenanceInterval)
	defer timer.Stop()
	for {
		select {
		case <-b.quit:
			return
		case <-timer.C():
		}
		now := b.clock.Now()
		next := earlierDeadline(now.Add(maintenanceInterval), b.store.scrubber.runIfDue(now))
		timer.Reset(max(next.Sub(b.clock.Now()), 0))
	}
}

// forEachDir calls f for each log directory, as the periodic task name; see runInDir.
func (s *Store) forEachDir(name string, f func(*logDir)) {
	for _, d := range s.logDirs {
		s.scheduler.runInDir(d, name, func() { f(d) })
	}
}

// forEachLog is like forEachDir, but calls f for each loaded log. It skips the remaining logs once the store
// is closing, so that a periodic task does not delay the shutdown.
func (s *Store) forEachLog(name string, f func(*Log)) {
	s.forEachDir(name, func(d *logDir) {
		for _, l := range s.Logs() {
			if l.logDir() == d && !s.isClosing.Load() {
				f(l)
			}
		}
	})
}

// stalledStopTimeout is how long a component may take to stop while a directory is stalled.
const stalledStopTimeout = 3 * time.Second

// mayBlock reports whether the last directory check found a write outstanding.
func (d *logDir) mayBlock() bool {
	return d.state() == DirStalled || d.health.durable.overdue.Load() > 0
}

// delaysWrites is like mayBlock, but ignores an fsync that is not yet stalled, which is common under load.
func (d *logDir) delaysWrites() bool {
	return d.state() == DirStalled || d.health.buffered.overdue.Load() > 0
}

// StopUnlessStalled returns a function that calls the stop functions of components that use the logs, in
// order. If only some directories are stalled, it waits a limited time for each, so that Close can mark
// the other directories as clean. Close then waits for the rest.
func (s *Store) StopUnlessStalled(stops ...func()) func() {
	return func() {
		responsive, stalled := s.logDirs.splitByStall()
		for _, stop := range stops {
			if len(responsive) == 0 || len(stalled) == 0 {
				stop()
				continue
			}
			done := make(chan struct{})
			s.stopping.Go(func() {
				defer close(done)
				stop()
			})
			timer := clock.WithoutOffset(s.opts.Clock).NewTimer(stalledStopTimeout)
			select {
			case <-done:
			case <-timer.C():
			}
			timer.Stop()
		}
	}
}
