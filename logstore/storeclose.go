package logstore

import (
	"errors"
	"fmt"
	"sync"
)

// Close shuts down cleanly: it closes all logs and writes the checkpoints and the clean shutdown
// markers. A directory gets no marker, and is recovered at the next startup, if it or one of its
// logs is offline or fails to close. Pass brokerEpoch -1 if the broker never registered, to keep
// the previous epoch. Later calls return the first result.
func (s *Store) Close(brokerEpoch int64) error {
	s.closeOnce.Do(func() { s.closeErr = s.close(brokerEpoch) })
	return s.closeErr
}

func (s *Store) close(brokerEpoch int64) error {
	if brokerEpoch < 0 {
		brokerEpoch = s.brokerEpoch.Load()
	}
	s.SetRetries(false)
	s.cleaner.stop()
	s.scheduler.stop()
	s.probes.Wait()
	for _, d := range s.dirs {
		if d.health.probed && d.checkOnline() == nil {
			s.removeProbe(d)
		}
	}
	hasOfflineLogs := s.dirsWithOfflineLogs()
	failed := s.closeLogs()
	errs := s.checkpointAll(recoveryPointFile, logStartFile, highWatermarkFile)
	for _, d := range s.dirs[:len(s.opts.Dirs)] {
		err := failed[d]
		if err == nil {
			err = d.checkOnline()
		}
		// Logs that were never loaded are clean only if the previous shutdown was clean.
		if err == nil && !hasOfflineLogs[d] && (d.hadCleanShutdown || !s.hasUnloadedLogs(d)) {
			err = writeCleanShutdown(s.opts.FS, d.path, brokerEpoch)
		}
		errs = errors.Join(errs, err)
	}
	s.unlockDirs()
	return errs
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

// syncFSThreshold is the number of unflushed logs in a directory above which shutdown syncs the
// entire file system once instead of each file.
const syncFSThreshold = 64

// closeLogs closes all logs and returns an error for each directory where closing failed.
func (s *Store) closeLogs() map[*logDir]error {
	byDir := map[*logDir][]*Log{}
	for _, l := range append(s.Logs(), s.FutureLogs()...) {
		byDir[l.logDir()] = append(byDir[l.logDir()], l)
	}
	failed := map[*logDir]error{}
	for d, logs := range byDir {
		if err := d.closeLogs(logs, s.syncFSThreshold); err != nil {
			failed[d] = err
		}
	}
	return failed
}

func (d *logDir) closeLogs(logs []*Log, threshold int) error {
	if countUnflushed(logs) <= threshold || d.lock == nil {
		return closeConcurrently(logs, (*Log).Close)
	}
	var mu sync.Mutex
	var closed []*Log
	err := closeConcurrently(logs, func(l *Log) error {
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
	if err := d.lock.SyncFS(); err != nil {
		d.markOffline(fmt.Errorf("flushing the logs: %w", err))
		return err
	}
	for _, l := range closed {
		l.recoveryPoint.Store(l.leo.Load())
	}
	return nil
}

// countUnflushed returns the number of logs with unflushed records.
func countUnflushed(logs []*Log) (n int) {
	for _, l := range logs {
		if l.recoveryPoint.Load() < l.leo.Load() {
			n++
		}
	}
	return n
}

// closeConcurrently calls closeLog concurrently for each log and returns the last error, if any.
func closeConcurrently(logs []*Log, closeLog func(l *Log) error) (lastErr error) {
	work := make(chan *Log)
	var mu sync.Mutex
	var wg sync.WaitGroup
	for range min(closeConcurrency, len(logs)) {
		wg.Go(func() {
			for l := range work {
				if err := closeLog(l); err != nil {
					mu.Lock()
					lastErr = fmt.Errorf("closing %s: %w", l.tp, err)
					mu.Unlock()
				}
			}
		})
	}
	for _, l := range logs {
		work <- l
	}
	close(work)
	wg.Wait()
	return lastErr
}
