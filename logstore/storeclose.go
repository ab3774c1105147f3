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
	s.cleaner.stop()
	s.bg.stop()
	broken := s.withOfflineLogs()
	failed := s.closeLogs()
	all := s.checkpointAll(recoveryPointFile, logStartFile, highWatermarkFile)
	for _, d := range s.dirs[:len(s.o.Dirs)] {
		err := failed[d]
		if err == nil {
			err = d.usable()
		}
		// Logs that were never loaded are clean only if the previous shutdown was clean.
		if err == nil && !broken[d] && (d.hadCleanStop || !s.anyUnloaded(d)) {
			err = writeCleanShutdown(s.o.FS, d.path, brokerEpoch)
		}
		all = errors.Join(all, err)
	}
	s.unlock()
	return all
}

// dirsWithOfflineLogs returns the directories that contain an offline log, such as a corrupt one.
func (s *Store) withOfflineLogs() map[*logDir]bool {
	found := map[*logDir]bool{}
	for _, l := range s.Logs() {
		if l.usable() != nil {
			found[l.disk()] = true
		}
	}
	return found
}

// closeConcurrency is the number of logs closed concurrently.
const closers = 32

// syncFSThreshold is the number of unflushed logs in a directory above which shutdown syncs the
// entire file system once instead of each file.
const syncEach = 64

// closeLogs closes all logs and returns an error for each directory where closing failed.
func (s *Store) closeLogs() map[*logDir]error {
	byDir := map[*logDir][]*Log{}
	for _, l := range append(s.Logs(), s.Copies()...) {
		byDir[l.disk()] = append(byDir[l.disk()], l)
	}
	failed := map[*logDir]error{}
	for d, logs := range byDir {
		if err := d.closeLogs(logs, s.syncEach); err != nil {
			failed[d] = err
		}
	}
	return failed
}

func (d *logDir) closeLogs(logs []*Log, syncEach int) error {
	if unsaved(logs) <= syncEach || d.lock == nil {
		return eachLog(logs, (*Log).Close)
	}
	var mu sync.Mutex
	var left []*Log
	err := eachLog(logs, func(l *Log) error {
		ok, err := l.leave()
		if ok {
			mu.Lock()
			left = append(left, l)
			mu.Unlock()
		}
		return err
	})
	if err != nil {
		return err
	}
	if err := d.lock.SyncFS(); err != nil {
		d.fail(fmt.Errorf("flushing the logs: %w", err))
		return err
	}
	for _, l := range left {
		l.recoveryPoint.Store(l.leo.Load())
	}
	return nil
}

// countUnflushed returns the number of logs with unflushed records.
func unsaved(logs []*Log) (n int) {
	for _, l := range logs {
		if l.recoveryPoint.Load() < l.leo.Load() {
			n++
		}
	}
	return n
}

// closeConcurrently calls closeLog concurrently for each log and returns the last error, if any.
func eachLog(logs []*Log, do func(l *Log) error) (first error) {
	work := make(chan *Log)
	var mu sync.Mutex
	var wg sync.WaitGroup
	for range min(closers, len(logs)) {
		wg.Go(func() {
			for l := range work {
				if err := do(l); err != nil {
					mu.Lock()
					first = fmt.Errorf("closing %s: %w", l.tp, err)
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
	return first
}
