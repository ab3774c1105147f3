package logstore

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
)

// Recovery never truncates flushed or valid records, because they may be the last copy. If every replica
// has such damage, the partition would stay offline, whereas Apache Kafka continues with the valid prefix.
// This file applies CorruptError.Remedy for a caller that knows that no replica has more, and sets the
// removed bytes aside.

// loadFailure describes a load that failed with a *CorruptError.
type loadFailure struct {
	err   *CorruptError
	state checkpointState
}

// TruncateCorruptLog truncates a log at Condition.ValidEnd, and makes its next use load it again. SetAsideFiles
// lists a loss report and the files with the removed bytes. It does nothing if the log has no such offset, and
// returns ErrDiskFull if there is no space for the files.
func (s *Store) TruncateCorruptLog(tp TopicPartition) error {
	l, _ := s.lookup(tp)
	if l == nil || l.loadFailure == nil {
		return nil
	}
	if err := l.truncateAtLoadFailure(); err != nil {
		return err
	}
	failure := l.loadFailure
	l.logger.Error("records are lost on all replicas; continuing without them",
		"logEndOffset", failure.err.Offset, "error", failure.err)
	s.env.integrity.corruptions.Add(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.logs[tp] == l {
		delete(s.logs, tp)
		s.unloaded[l.tp] = &unloadedLog{logDir: l.logDir(), checkpointState: checkpointState{
			recoveryPoint: l.recoveryPoint.Load(),
			logStart:      failure.state.logStart,
			highWatermark: failure.state.highWatermark,
			compacted:     failure.state.compacted,
			cleanedTo:     l.cleanedTo.Load(),
		}}
	}
	return nil
}

// truncateAtLoadFailure changes the files of a log that is not loaded. The recovery point is lowered last,
// so after a crash the log fails to load in the same way or is already valid.
func (l *Log) truncateAtLoadFailure() error {
	defer l.lockWrites()()
	corrupt := l.loadFailure.err
	base, _, _ := parseSegmentFileName(filepath.Base(corrupt.File))
	f, err := l.fs.OpenFile(corrupt.File, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // The file is synced before.
	info, err := l.fs.Stat(corrupt.File)
	if err == nil && info.Size() > corrupt.Position {
		var aside string
		if aside, err = l.setAsidePath(base, setAsideSuffix, corrupt.File, corrupt.Position); err == nil {
			err = l.copyAside(f, corrupt.Position, info.Size(), aside)
		}
	}
	if err != nil {
		return err
	}
	l.lossReports().reportEnd(corrupt.Offset, corrupt) // The next steps erase the evidence.
	if err := l.removeManifest(); err != nil {
		return err
	}
	if err := l.setAsideSegmentsAfter(base); err != nil {
		return err
	}
	if err := errors.Join(f.Truncate(corrupt.Position), f.Sync()); err != nil {
		return err
	}
	return l.lowerCheckpoints(base, corrupt.Offset, l.logStart.Load())
}

// setAsideSegmentsAfter durably sets aside the segments of an unloaded log whose base offsets exceed base,
// and deletes their other files.
func (l *Log) setAsideSegmentsAfter(base int64) error {
	dir := l.path().get()
	entries, err := l.fs.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range slices.Backward(entries) { // The newest is first, so that a crash leaves no gap.
		path := filepath.Join(dir, e.Name())
		switch offset, suffix, ok := parseSegmentFileName(e.Name()); {
		case !ok || offset <= base:
		case suffix == logSuffix:
			var aside string
			if aside, err = l.setAsidePath(offset, setAsideSuffix, path, 0); err != nil {
				return err
			}
			if err = errors.Join(syncFile(l.fs, path), l.fs.Rename(path, aside)); err == nil {
				l.env.aside.add(aside)
			}
		default:
			err = l.fs.Remove(path)
		}
		if err != nil {
			return err
		}
	}
	return errors.Join(l.fs.SyncDir(l.Dir()), l.fs.SyncDir(dir))
}
