package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"minikafka/internal/lib/vfs"
)

// strayLog is a log renamed to <topic>-<partition>.<32 hex>-stray, for example because the broker
// started with a different metadata log or different log directories.
type strayLog struct {
	logDir *logDir
	path   string
	// wasReplaced is set if the checkpoint entries for its partition belong to another log.
	wasReplaced bool
	checkpointState
}

// resolveDuplicateLogs selects the current log of a partition that exists in two log directories.
func (s *Store) resolveDuplicateLogs(tp TopicPartition, first, second *unloadedLog) (*unloadedLog, error) {
	if future := s.recoverInterruptedMove(tp, first, second); future == first {
		return second, nil
	} else if future == second {
		return first, nil
	}
	return s.markDuplicateStray(tp, first, second)
}

// markDuplicateStray keeps one of two logs of a partition and marks the other as stray. Either they
// have different topic IDs, or one is empty because it was created while the other's directory was
// unavailable. It fails if both have records of the same topic, or if a log with records has no
// topic ID.
func (s *Store) markDuplicateStray(tp TopicPartition, first, second *unloadedLog) (current *unloadedLog, err error) {
	var ids [2]UUID
	var sizes [2]int64
	for i, u := range []*unloadedLog{first, second} {
		if ids[i], sizes[i], err = readTopicIDAndSize(s.opts.FS, filepath.Join(u.logDir.path, tp.dirName())); err != nil {
			return nil, fmt.Errorf("%s is in two log directories, %s and %s, and one cannot be read: %w",
				tp, first.logDir.path, second.logDir.path, err)
		}
	}
	idLost := [2]bool{ids[0] == UUID{}, ids[1] == UUID{}}
	if sizes[0] > 0 && sizes[1] > 0 && (ids[0] == ids[1] || idLost[0] || idLost[1]) {
		return nil, fmt.Errorf("%s is in two log directories, %s and %s: remove the one that is a copy",
			tp, first.logDir.path, second.logDir.path)
	}
	current = first
	duplicate := second
	currentIDLost := idLost[0]
	// Keep the larger log or, if both logs are empty, the log that has a topic ID.
	if sizes[1] > sizes[0] || sizes[0] == 0 && idLost[0] {
		current = second
		duplicate = first
		currentIDLost = idLost[1]
	}
	// Reject a log with records but no topic ID: the records may belong to a deleted topic and
	// would inherit the new topic's ID.
	if currentIDLost && max(sizes[0], sizes[1]) > 0 {
		return nil, fmt.Errorf(
			"%s is in two log directories: with records but without a topic id in %s, and empty in %s. "+
				"Remove the empty log unless the records belong to a deleted topic", tp, current.logDir.path,
			duplicate.logDir.path)
	}
	defer duplicate.logDir.trackRename(tp)
	stray, err := renameAside(s.opts.FS, filepath.Join(duplicate.logDir.path, tp.dirName()),
		filepath.Join(duplicate.logDir.path, tp.suffixedDirName(strayDirSuffix)))
	if err != nil {
		return nil, err
	}
	s.opts.Logger.Warn("partition exists in two log directories; marking one log as stray",
		"partition", tp.String(), "kept", current.logDir.path, "stray", stray)
	s.strays.updateCandidates(tp, func(logs []strayLog) []strayLog {
		return append(logs, strayLog{duplicate.logDir, stray, false, duplicate.checkpointState})
	})
	return current, nil
}

// readTopicIDAndSize returns the topic ID and size of an unloaded log. The ID is zero if it was
// lost in a power failure before the first flush.
func readTopicIDAndSize(fsys vfs.FS, dir string) (id UUID, size int64, err error) {
	id, err = readPartitionMetadata(fsys, dir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errMalformedFile) {
		id, err = UUID{}, nil
	}
	if err == nil {
		size, err = logSizeOnDisk(fsys, dir)
	}
	return id, size, err
}

// logSizeOnDisk returns the total size of the .log files in dir.
func logSizeOnDisk(fsys vfs.FS, dir string) (size int64, err error) {
	entries, err := fsys.ReadDir(dir)
	for _, e := range entries {
		if _, suffix, ok := parseSegmentFileName(e.Name()); !ok || suffix != logSuffix {
			continue
		}
		info, err := e.Info()
		if err != nil {
			return 0, err
		}
		size += info.Size()
	}
	return size, err
}

// RestoreStray restores a stray log with the given topic ID if the partition's current log is
// missing or empty.
func (s *Store) RestoreStray(tp TopicPartition, topicID UUID) error {
	strays := s.strays.candidatesOf(tp)
	if len(strays) == 0 {
		return nil
	}
	s.strayMu.Lock()
	defer s.strayMu.Unlock()
	if err := s.restoreStray(tp, topicID, strays); err != nil {
		return err // Keep the strays so that the next call checks them again.
	}
	s.strays.updateCandidates(tp, func([]strayLog) []strayLog { return nil })
	return nil
}

func (s *Store) restoreStray(tp TopicPartition, topicID UUID, strays []strayLog) error {
	l := s.Log(tp)
	if l == nil && s.Unloaded(tp) {
		return nil // The log's directory is offline.
	}
	if l != nil && (l.checkOnline() != nil || l.LogEndOffset() > 0) {
		return nil
	}
	best, err := s.strays.largestStray(strays, topicID)
	if best == nil {
		return err
	}
	if err := best.logDir.checkOnline(); err != nil {
		return err
	}
	if err := best.logDir.checkNameIsFree(tp); err != nil {
		return err
	}
	if l != nil {
		if err := s.Delete(tp); err != nil {
			return err
		}
	}
	if best.wasReplaced {
		if err := s.clearStaleCheckpoints(best.logDir, tp); err != nil {
			return err
		}
	}
	// Disable fast recovery, because the stray log may not have been recovered since a power
	// failure.
	best.logDir.invalidateRunningMarker()
	path := filepath.Join(best.logDir.path, tp.dirName())
	err = s.opts.FS.Rename(best.path, path)
	if err == nil {
		err = s.opts.FS.SyncDir(best.logDir.path)
	}
	if err != nil {
		best.logDir.markOffline(fmt.Errorf("restoring stray log %s: %w", best.path, err))
		return best.logDir.checkOnline()
	}
	s.opts.Logger.Warn("restored stray log", "stray", best.path, "log", path)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.missing, tp)
	s.unloaded[tp] = &unloadedLog{logDir: best.logDir, checkpointState: best.checkpointState}
	return nil
}

// largestStray returns the largest stray log with the given topic ID, or nil. An unreadable stray
// log is an error because it could be the largest.
func (s *StrayLogs) largestStray(strays []strayLog, topicID UUID) (best *strayLog, err error) {
	var maxSize int64
	for i := range strays {
		id, size, err := readTopicIDAndSize(s.fs, strays[i].path)
		// Operators can delete stray logs at any time.
		removed := errors.Is(err, fs.ErrNotExist) && strays[i].logDir.checkOnline() == nil
		if err != nil && !removed {
			return nil, fmt.Errorf(
				"%w: %s may have the partition's records but cannot be read; repair or remove it: %w",
				ErrStorage, strays[i].path, err)
		}
		if id == (UUID{}) && size > 0 {
			s.logger.Warn("not restoring stray log because it has no topic ID", "stray", strays[i].path)
		}
		if id == topicID && size > maxSize {
			best, maxSize = &strays[i], size
		}
	}
	return best, nil
}

// detectMissingLogs finds logs that are in the high watermark checkpoint but not on disk. A crash
// cannot cause this: a log's directory is durable before it is checkpointed, and a deleted log's
// directory remains until its checkpoint entry is removed.
func (s *Store) detectMissingLogs() {
	for _, d := range s.logDirs {
		for tp := range d.checkpoints[highWatermarkFile] {
			if d.checkOnline() == nil && s.unloaded[tp] == nil && s.futures[tp] == nil && !d.deletedOrStray[tp] {
				s.missing[tp] = d
			}
		}
	}
}

// MissingLogs returns the partitions that are checkpointed but have no log on disk.
func (s *Store) MissingLogs() []TopicPartition {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Collect(maps.Keys(s.missing))
}

// MissingLogPath returns the expected path of a missing log, or "" if the log is not missing.
func (s *Store) MissingLogPath(tp TopicPartition) string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if d := s.missing[tp]; d != nil {
		return filepath.Join(d.path, tp.dirName())
	}
	return ""
}

// ClearMissing stops tracking a missing log, for example because its partition was deleted.
func (s *Store) ClearMissing(tp TopicPartition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.missing, tp)
}

// PartitionDirID returns the directory ID of a partition's log without loading it.
func (s *Store) PartitionDirID(tp TopicPartition) (id UUID, found bool) {
	if d := s.dirOf(tp); d != nil {
		return d.id, true
	}
	return id, false
}

// dirOf returns the directory of a partition's log, which need not be loaded, or nil if there is no log.
func (s *Store) dirOf(tp TopicPartition) *logDir {
	switch l, u := s.lookup(tp); {
	case l != nil:
		return l.logDir()
	case u != nil:
		return u.logDir
	}
	return nil
}

// scheduleDirDeletion removes a deleted log's directory after delay. It updates the high
// watermark checkpoint first, so that the next startup does not report the log as missing.
func (s *Store) scheduleDirDeletion(d *logDir, tp TopicPartition, path string, delay time.Duration) {
	s.scheduler.scheduleDeletion(d, delay, path, func() error {
		if d.health.full.Load() { // The holder of checkpointMu may be waiting for this space.
			return s.opts.FS.RemoveAll(path)
		}
		d.checkpointMu.Lock()
		_, known := d.checkpoints[highWatermarkFile][tp]
		d.checkpointMu.Unlock()
		if known {
			// A full disk must not prevent the removal that frees space.
			if err := s.writeCheckpoint(d, highWatermarkFile, true); err != nil && !isExhaustion(err) {
				return err
			}
		}
		return s.opts.FS.RemoveAll(path)
	})
}
