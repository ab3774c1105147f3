package logstore

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"

	"minikafka/logstore/internal/layout"
)

// Close shuts down cleanly: it closes all logs and writes the checkpoints and the clean shutdown
// markers. A directory gets no marker, and is recovered at the next startup, if it or one of its
// logs is offline or fails to close. Pass brokerEpoch -1 if the broker never registered, to keep
// the previous epoch. Later calls return the first result.
func (s *Store) Close(brokerEpoch int64) error {
	s.closeOnce.Do(func() { s.closeErr = s.shutDown(brokerEpoch) })
	return s.closeErr
}

// shutDown implements Close.
func (s *Store) shutDown(brokerEpoch int64) error {
	if brokerEpoch < 0 {
		brokerEpoch = s.brokerEpoch.Load()
	}
	s.isClosing.Store(true)
	s.SetRetries(false)
	stopBackgroundWork := s.StopUnlessStalled(s.cleaner.stop, s.scheduler.stop, s.probes.Wait)
	stopBackgroundWork()
	// The process is likely to be killed while it waits for a stalled directory, so that one comes last.
	responsive, stalled := s.logDirs.splitByStall()
	errs := s.closeDirs(responsive, brokerEpoch)
	s.stopping.Wait()
	errs = errors.Join(errs, s.closeDirs(stalled, brokerEpoch))
	for _, d := range s.dirs[len(s.opts.Dirs):] {
		d.removeProbe()
	}
	s.dirs.unlock()
	return errs
}

// closeDirs closes the logs of the given log directories, and writes their checkpoints and markers.
func (s *Store) closeDirs(dirs []*logDir, brokerEpoch int64) error {
	for _, d := range dirs {
		d.removeProbe()
		d.journal.close()
	}
	hasOfflineLogs := s.dirsWithOfflineLogs()
	needsJournal := s.syncCorruptLogs(dirs)
	failed := s.closeLogs(dirs)
	errs := s.checkpointDirs(dirs, layout.RecoveryPointFile, layout.LogStartFile, layout.HighWatermarkFile)
	for _, d := range dirs {
		err := failed[d]
		if err == nil {
			err = d.checkOnline()
		}
		if err == nil && !needsJournal[d] {
			err = d.journal.remove()
		}
		if err == nil && !hasOfflineLogs[d] && s.isRecovered(d) {
			err = layout.WriteCleanShutdown(s.opts.FS, d.path, brokerEpoch, s.unconfirmedLogs(d)...)
		}
		errs = errors.Join(errs, err)
	}
	return errs
}

// syncCorruptLogs syncs what the journal has of the corrupt logs in dirs, because they close without a flush. It
// returns the directories in which that has failed.
func (s *Store) syncCorruptLogs(dirs []*logDir) map[*logDir]bool {
	failed := map[*logDir]bool{}
	for _, l := range s.Logs() {
		d := l.logDir()
		isCorrupt := l.Condition().IsCorrupt() && d.checkOnline() == nil
		if isCorrupt && slices.Contains(dirs, d) && d.journal.hasEntriesOf(l) {
			l.flushMu.Lock()
			failed[d] = l.syncJournaledFiles() != nil || failed[d]
			l.flushMu.Unlock()
		}
	}
	return failed
}

// unconfirmedLogs returns the value of layout.CleanShutdownMarker.UnconfirmedLogs for d.
func (s *Store) unconfirmedLogs(d *logDir) (names []string) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for tp, l := range s.logs {
		if l.logDir() == d && l.Condition().EndUnconfirmed {
			names = append(names, tp.DirName())
		}
	}
	for tp, u := range s.unloaded {
		if u.logDir == d && d.wasEndUnconfirmed(tp) {
			names = append(names, tp.DirName())
		}
	}
	slices.Sort(names)
	return names
}

// dirsWithOfflineLogs returns the directories that contain an offline log, such as a corrupt one.
func (s *Store) dirsWithOfflineLogs() map[*logDir]bool {
	found := map[*logDir]bool{}
	for _, l := range s.Logs() {
		if l.checkOnline() != nil {
			found[l.logDir()] = true
		}
	}
	return found
}

// closeConcurrency is the number of logs closed concurrently.
const closeConcurrency = 32

// syncFSThreshold is the number of logs with unsynced files in a directory above which shutdown syncs
// the entire file system once instead of each file. See logDir.prefersSyncFS.
const syncFSThreshold = 64

// closeLogs closes the logs in dirs and returns an error for each directory where closing failed.
func (s *Store) closeLogs(dirs []*logDir) map[*logDir]error {
	byDir := map[*logDir][]*Log{}
	for _, l := range append(s.Logs(), s.FutureLogs()...) {
		byDir[l.logDir()] = append(byDir[l.logDir()], l)
	}
	failed := map[*logDir]error{}
	for _, d := range dirs {
		if err := d.closeLogs(byDir[d], s.syncFSThreshold); err != nil {
			failed[d] = err
		}
	}
	return failed
}

// closeLogs closes logs of d. If prefersSyncFS, those that need a sync share one.
func (d *logDir) closeLogs(logs []*Log, threshold int) error {
	unsynced, others := splitBySharedSync(logs)
	if !d.prefersSyncFS(len(unsynced), threshold) {
		return eachConcurrently(logs, closeConcurrency, (*Log).Close)
	}
	err := eachConcurrently(others, closeConcurrency, (*Log).Close)
	return errors.Join(err, d.closeWithSharedSync(unsynced))
}

// closeWithSharedSync closes logs of d, and makes them durable with one call of Lock.SyncFS.
func (d *logDir) closeWithSharedSync(logs []*Log) error {
	var mu sync.Mutex
	var closed []*Log
	err := eachConcurrently(logs, closeConcurrency, func(l *Log) error {
		ok, err := l.closeWithoutSync()
		if ok {
			mu.Lock()
			closed = append(closed, l)
			mu.Unlock()
		}
		return err
	})
	if err != nil {
		return err
	}
	if err := d.lock.SyncFS(pathsWithParent(d, closed, (*Log).unsyncedPaths)); err != nil {
		d.markOffline(fmt.Errorf("flushing the logs: %w", err))
		return err
	}
	for _, l := range closed {
		l.recoveryPoint.Store(l.leo.Load())
	}
	return nil
}

// pathsWithParent yields the paths of each item and then the path of d, for Lock.SyncFS.
func pathsWithParent[T any](d *logDir, items []T, paths func(T) []string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, item := range items {
			for _, path := range paths(item) {
				if !yield(path) {
					return
				}
			}
		}
		yield(d.path)
	}
}

// splitBySharedSync returns the logs that need a sync to close and can share it, and the others.
func splitBySharedSync(logs []*Log) (unsynced, others []*Log) {
	for _, l := range logs {
		if l.mayShareClosingSync() {
			unsynced = append(unsynced, l)
		} else {
			others = append(others, l)
		}
	}
	return unsynced, others
}

// mayShareClosingSync reports whether the log needs a sync to close, and Lock.SyncFS suffices. A flush leaves the
// indexes of the active segment in memory, so a flushed log that has changed needs a sync too.
func (l *Log) mayShareClosingSync() bool {
	if l.checkOnline() != nil { // It closes without a sync, and a stalled write may hold appendMu.
		return false
	}
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	// Only the log's own flush writes the pages of a failed sync again.
	if slices.ContainsFunc(l.unflushedSegments(), func(s *segment) bool { return s.syncFailed.Load() }) {
		return false
	}
	return l.recoveryPoint.Load() < l.leo.Load() || l.segments().active().needsFinalize()
}

// eachConcurrently calls f for each item, for at most limit at a time, and returns the last error, if any.
func eachConcurrently[T any](items []T, limit int, f func(T) error) (lastErr error) {
	work := make(chan T)
	var mu sync.Mutex
	var wg sync.WaitGroup
	for range min(limit, len(items)) {
		wg.Go(func() {
			for item := range work {
				if err := f(item); err != nil {
					mu.Lock()
					lastErr = err
					mu.Unlock()
				}
			}
		})
	}
	for _, item := range items {
		work <- item
	}
	close(work)
	wg.Wait()
	return lastErr
}
