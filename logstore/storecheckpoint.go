package logstore

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/layout"
)

// checkpoint writes the named checkpoint file of a directory if its content has changed. An error
// takes the directory offline.
func (s *Store) checkpoint(d *logDir, name string) error {
	return s.writeCheckpoint(d, name, false)
}

// checkpointPeriodically writes the named checkpoint of every directory that can take it. After a
// shortage of space or file descriptors the old file stays valid, and the next run tries again.
// Other errors are logged and take the directory offline.
func (s *Store) checkpointPeriodically(name string) {
	s.forEachDir(name, func(d *logDir) {
		if d.acceptsPeriodicWrites() {
			_ = s.writeCheckpoint(d, name, true)
		}
	})
}

// acceptsPeriodicWrites reports whether the scheduler can write to the directory without blocking.
func (d *logDir) acceptsPeriodicWrites() bool {
	return d.state() < DirStalled && d.health.retrying.Load() == 0
}

// writeCheckpoint writes the named checkpoint file of d if its content has changed. An optional
// write does not wait for disk space or file descriptors, and their lack leaves d online.
func (s *Store) writeCheckpoint(d *logDir, name string, optional bool) error {
	return s.writeCheckpoints(d, []string{name}, optional)
}

// writeCheckpoints is like writeCheckpoint for several files, which share one sync of d.
func (s *Store) writeCheckpoints(d *logDir, names []string, optional bool) error {
	d.checkpointMu.Lock()
	defer d.checkpointMu.Unlock()
	if err := d.checkOnline(); err != nil {
		return err
	}
	s.beginCheckpoints(d, names)
	fsys := s.opts.FS
	if optional {
		fsys = s.retry.FS // The underlying file system, which does not retry.
	}
	err := d.writePendingCheckpoints(fsys)
	if optional && isExhaustion(err) {
		if vfs.IsDiskFull(err) {
			d.markFull() // This may be the only sign of a lack of inodes.
		}
		return err
	}
	if err != nil {
		d.markOffline(err)
		return fmt.Errorf("%w: %w", ErrStorage, err)
	}
	return nil
}

// beginCheckpoints makes the named checkpoints pending if their content has changed. It holds Store.mu meanwhile,
// so that mayHaveCheckpointEntry finds a log that is deleted next. The caller must hold checkpointMu.
func (s *Store) beginCheckpoints(d *logDir, names []string) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, name := range names {
		offsets := make(map[TopicPartition]int64, len(d.checkpoints[name]))
		for _, l := range s.logs {
			if l.logDir() == d {
				l.addCheckpointEntry(name, offsets)
			}
		}
		for _, f := range s.futures {
			if f.log != nil && f.logDir == d {
				f.log.addCheckpointEntry(name, offsets)
			}
		}
		s.preserveCheckpointEntries(d, name, offsets)
		if !maps.Equal(offsets, d.checkpoints[name]) {
			d.setPendingCheckpoint(name, offsets)
		}
	}
}

// setPendingCheckpoint sets the next content of the named file. The caller must hold checkpointMu.
func (d *logDir) setPendingCheckpoint(name string, offsets map[TopicPartition]int64) {
	d.checkpointCacheMu.Lock()
	defer d.checkpointCacheMu.Unlock()
	if d.pendingCheckpoints == nil {
		d.pendingCheckpoints = map[string]map[TopicPartition]int64{}
	}
	d.pendingCheckpoints[name] = offsets
}

// writePendingCheckpoints durably writes the pending checkpoints. Afterwards none is pending, even
// if it fails. The caller must hold checkpointMu.
func (d *logDir) writePendingCheckpoints(fsys vfs.FS) (err error) {
	defer func() {
		d.checkpointCacheMu.Lock()
		defer d.checkpointCacheMu.Unlock()
		if err == nil {
			maps.Copy(d.checkpoints, d.pendingCheckpoints)
		}
		clear(d.pendingCheckpoints)
	}()
	names := slices.Sorted(maps.Keys(d.pendingCheckpoints))
	for i, name := range names {
		path := filepath.Join(d.path, name)
		err := layout.ReplaceFile(fsys, path, layout.FormatOffsets(d.pendingCheckpoints[name]))
		if isLast := i == len(names)-1; err == nil && isLast {
			err = fsys.SyncDir(d.path)
		}
		if err != nil {
			return fmt.Errorf("writing %s: %w", path, err)
		}
	}
	return nil
}

// mayHaveCheckpointEntry reports whether the named checkpoint file lists tp, or will after the write
// in progress. It does not wait for that write.
func (d *logDir) mayHaveCheckpointEntry(name string, tp TopicPartition) bool {
	d.checkpointCacheMu.Lock()
	defer d.checkpointCacheMu.Unlock()
	_, isWritten := d.checkpoints[name][tp]
	_, isPending := d.pendingCheckpoints[name][tp]
	return isWritten || isPending
}

// checkpointedOffset returns the offset of tp in the named checkpoint file, or 0. It waits for a write in progress.
func (d *logDir) checkpointedOffset(name string, tp TopicPartition) int64 {
	d.checkpointMu.Lock()
	defer d.checkpointMu.Unlock()
	return d.checkpoints[name][tp]
}

// lowerCheckpointEntry durably lowers the offset of tp in the named checkpoint file to at most limit.
// It is for a log that is being loaded, whose entries Store.writeCheckpoint only copies.
func (d *logDir) lowerCheckpointEntry(name string, tp TopicPartition, limit int64) error {
	d.checkpointMu.Lock()
	defer d.checkpointMu.Unlock()
	if d.checkpoints[name][tp] <= limit {
		return nil
	}
	offsets := maps.Clone(d.checkpoints[name])
	offsets[tp] = limit
	d.setPendingCheckpoint(name, offsets)
	return d.writePendingCheckpoints(d.fs)
}

// addCheckpointEntry adds the log's offset for the named checkpoint to offsets. A corrupt log keeps
// the values it was loaded with.
func (l *Log) addCheckpointEntry(name string, offsets map[TopicPartition]int64) {
	switch name {
	case layout.RecoveryPointFile:
		offsets[l.tp] = min(l.recoveryPoint.Load(), l.recoveryPointLimit())
	case layout.HighWatermarkFile:
		// A reset briefly leaves no segment, which looks like a loss unless this entry is 0.
		offsets[l.tp] = 0
		if !l.resetting.Load() && !l.isResetAnnounced() {
			offsets[l.tp] = l.highWatermark.Load()
		}
	case layout.CleanerFile:
		if to := l.cleanedTo.Load(); to >= 0 {
			offsets[l.tp] = to
		}
	case layout.LogStartFile:
		first := int64(0)
		// The first segment normally implies the log start offset. With flush.messages=1 it does
		// not, because the deletion of the earlier ones may not be durable yet.
		if segments := l.segments(); len(segments) > 0 && !l.IsDurable() {
			first = segments[0].base
		}
		// After a shutdown, the entry shows that no segment was deleted by hand, even without the manifest.
		isEvidence := l.checkOnline() != nil && l.redundancy.Load().IsReplicated && l.leo.Load() > 0
		if start := l.logStart.Load(); start > first || isEvidence {
			offsets[l.tp] = start
		}
	}
}

// clearStaleCheckpoints removes tp from the checkpoint files before its log is created or restored,
// so that it does not inherit the offsets of a deleted log.
func (s *Store) clearStaleCheckpoints(d *logDir, tp TopicPartition) error {
	var stale []string
	for _, name := range CheckpointFiles() {
		if d.mayHaveCheckpointEntry(name, tp) {
			stale = append(stale, name)
		}
	}
	if len(stale) == 0 {
		return nil
	}
	return s.writeCheckpoints(d, stale, false)
}

func (s *Store) checkpointDirs(dirs []*logDir, names ...string) error {
	var errs error
	for _, d := range dirs {
		if d.checkOnline() == nil {
			errs = errors.Join(errs, s.writeCheckpoints(d, names, false))
		}
	}
	return errs
}

// flushByTime flushes the logs whose flush.ms has elapsed.
func (s *Store) flushByTime(now time.Time) {
	s.forEachLog("flush", func(l *Log) {
		limit := l.config.Load().FlushMs
		since := now.Sub(time.UnixMilli(l.lastFlush.Load()))
		// The elapsed time is negative if the clock moved backward.
		if l.durableEnd() >= l.leo.Load() || since.Abs() < limit {
			return
		}
		if err := l.Flush(); err != nil && l.offline.Load() == nil {
			l.logger.Error("failed to flush log after flush.ms", "error", err)
		}
	})
}

// deleteOldSegments applies retention to every log.
func (s *Store) deleteOldSegments() {
	s.retentionStarted.Store(true)
	s.forEachLog("retention", func(l *Log) {
		if l.checkOnline() != nil {
			return
		}
		if err := l.DeleteOldSegments(); err != nil && l.checkOnline() == nil {
			l.logger.Error("failed to delete old segments", "error", err)
		}
	})
}

// removeExpiredProducers removes the producers that have been idle for producer.id.expiration.ms from
// every log. It removes none while the clock is suspect.
func (s *Store) removeExpiredProducers(now time.Time) {
	isClockTrusted := s.opts.IsClockTrusted()
	s.forEachLog("producer expiration", func(l *Log) {
		if l.checkOnline() != nil {
			return
		}
		l.appendMu.Lock()
		l.producers.SetExpiration(l.config.Load().ProducerIDExpiration)
		if isClockTrusted {
			l.producers.RemoveExpired(now.UnixMilli())
		}
		l.appendMu.Unlock()
	})
}

// deleteOldSegmentsOnFullDisks is a periodic task that applies retention ahead of its interval while a
// directory is full. It does not shorten an initial delay above the default; see periodicTasks.
func (s *Store) deleteOldSegmentsOnFullDisks(time.Time) {
	isPostponed := s.opts.InitialTaskDelay > defaultInitialTaskDelay && !s.retentionStarted.Load()
	if !isPostponed && s.dirs.anyFull() {
		s.deleteOldSegments()
	}
}
