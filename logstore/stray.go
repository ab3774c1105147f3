package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/segmentfile"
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

// newReplacedStrayLog returns a stray log that has no checkpoint entries of its own.
func newReplacedStrayLog(d *logDir, path string) strayLog {
	return strayLog{logDir: d, path: path, wasReplaced: true, checkpointState: checkpointState{cleanedTo: -1}}
}

// resolveDuplicateLogs selects the current log of a partition that exists in two log directories:
//
//   - If a move was interrupted, the other log becomes a future log again.
//   - If one log is an operator's copy of the other, or has records but no topic ID, it fails.
//   - If one log was started again while the directory of the other was away, it keeps the earlier log.
//   - Otherwise it keeps the larger log or, if both are empty, the one that has a topic ID.
//
// In the last two cases it marks the other log as stray.
func (s *Store) resolveDuplicateLogs(tp TopicPartition, first, second *unloadedLog) (current *unloadedLog, err error) {
	// The result is the log that has become a future log again, or nil.
	switch s.recoverInterruptedMove(tp, first, second) {
	case first:
		return second, nil
	case second:
		return first, nil
	}

	var ids [2]UUID
	var sizes [2]int64
	for i, u := range []*unloadedLog{first, second} {
		ids[i], sizes[i], err = readTopicIDAndSize(s.opts.FS, filepath.Join(u.logDir.path, tp.DirName()))
		if err != nil {
			return nil, fmt.Errorf("%s is in two log directories, %s and %s, and one cannot be read: %w",
				tp, first.logDir.path, second.logDir.path, err)
		}
	}
	idLost := [2]bool{ids[0] == UUID{}, ids[1] == UUID{}}
	a, b := readFirstHeader(first.logDir, tp), readFirstHeader(second.logDir, tp)
	wasRestarted := wasReplacedBy(a, b) || wasReplacedBy(b, a)
	hasReturned := ids[0] == ids[1] && wasRestarted
	// A log that was fetched or started again while its directory was away is no copy of the operator's.
	isCopy := ids[0] == ids[1] && !hasReturned && !ranSeparately(first.logDir, second.logDir)
	isAmbiguous := isCopy || idLost[0] || idLost[1]
	if isAmbiguous && min(sizes[0], sizes[1]) > 0 {
		return nil, fmt.Errorf("%s is in two log directories, %s and %s: remove the one that is a copy",
			tp, first.logDir.path, second.logDir.path)
	}
	current = first
	duplicate := second
	currentIDLost := idLost[0]
	firstIsEmptyWithoutID := sizes[0] == 0 && idLost[0]
	keepsSecond := sizes[1] > sizes[0] || firstIsEmptyWithoutID
	if hasReturned {
		keepsSecond = wasReplacedBy(b, a)
	}
	if keepsSecond {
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
	stray, err := renameAside(s.opts.FS, filepath.Join(duplicate.logDir.path, tp.DirName()),
		filepath.Join(duplicate.logDir.path, tp.SuffixedDirName(layout.StrayDirSuffix)))
	if err != nil {
		return nil, err
	}
	s.opts.Logger.Warn("partition exists in two log directories; marking one log as stray",
		"partition", tp.String(), "kept", current.logDir.path, "stray", stray)
	reports := s.env.lossReports(duplicate.logDir, tp, ids[0])
	if hasReturned {
		reports.write(0 /* offset */, lostWhileReplaced, fmt.Errorf("these records are kept in %s", stray))
	} else if ids[0] == ids[1] && min(sizes[0], sizes[1]) == 0 { // The empty log has reported a loss that is undone.
		reports.remove(setAsideStem(duplicate.logDir, tp, ids[0], 0) + lossSuffix)
	}
	s.strays.updateCandidates(tp, func(logs []strayLog) []strayLog {
		return append(logs, strayLog{logDir: duplicate.logDir, path: stray, checkpointState: duplicate.checkpointState})
	})
	return current, nil
}

// wasReplacedBy reports whether the log whose first batch is next has started again without the log whose first batch
// is h. Of two copies of one log, none has a higher leader epoch at the same or a lower offset.
func wasReplacedBy(h, next segmentfile.Header) bool {
	haveEpochs := h.Magic == 2 && next.Magic == 2
	return haveEpochs && next.BaseOffset <= h.BaseOffset && next.LeaderEpoch > h.LeaderEpoch
}

// readFirstHeader returns the first batch header of an unloaded log, or the zero value after an error.
func readFirstHeader(d *logDir, tp TopicPartition) (h segmentfile.Header) {
	dir := filepath.Join(d.path, tp.DirName())
	entries, _ := d.fs.ReadDir(dir)
	i := slices.IndexFunc(entries, func(e fs.DirEntry) bool { return filepath.Ext(e.Name()) == layout.LogSuffix })
	if i < 0 {
		return h
	}
	f, err := d.fs.OpenFile(filepath.Join(dir, entries[i].Name()), os.O_RDONLY, 0)
	if err != nil {
		return h
	}
	h, _ = segmentfile.ReadHeaderAt(f, 0)
	_ = f.Close() // The file is only read.
	return h
}

// readTopicIDAndSize returns the topic ID and size of an unloaded log. The ID is zero if it was
// lost in a power failure before the first flush.
func readTopicIDAndSize(fsys vfs.FS, dir string) (id UUID, size int64, err error) {
	id, err = layout.ReadPartitionMetadata(fsys, dir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, layout.ErrMalformedFile) {
		id = UUID{}
	} else if err != nil {
		return id, 0, err
	}
	size, err = logSizeOnDisk(fsys, dir)
	return id, size, err
}

// logSizeOnDisk returns the total size of the .log files in dir.
func logSizeOnDisk(fsys vfs.FS, dir string) (size int64, err error) {
	entries, err := fsys.ReadDir(dir)
	for _, e := range entries {
		if _, suffix, ok := layout.ParseSegmentFileName(e.Name()); !ok || suffix != layout.LogSuffix {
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
	if err := s.restoreLargestStray(tp, topicID, strays); err != nil {
		return err // Keep the strays so that the next call checks them again.
	}
	s.strays.updateCandidates(tp, func([]strayLog) []strayLog { return nil })
	return nil
}

// restoreLargestStray implements RestoreStray. It does nothing if the current log is offline or has
// records, or if no stray log has records of the topic. The caller holds strayMu.
func (s *Store) restoreLargestStray(tp TopicPartition, topicID UUID, strays []strayLog) error {
	l := s.Log(tp)
	if l == nil && s.Unloaded(tp) {
		return nil // The log's directory is offline.
	}
	isReplaceable := l == nil || l.isOnlineAndEmpty()
	if !isReplaceable {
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
	if best.wasReplaced { // The partition's checkpoint entries belong to another log.
		if err := s.clearStaleCheckpoints(best.logDir, tp); err != nil {
			return err
		}
	}
	if err := s.syncRenamesOf(tp, best.logDir); err != nil {
		return err
	}
	// Disable fast recovery, because the stray log may not have been recovered since a power
	// failure.
	best.logDir.invalidateRunningMarker()
	path := filepath.Join(best.logDir.path, tp.DirName())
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
	best.logDir.logCount.Add(1)
	return nil
}

func (l *Log) isOnlineAndEmpty() bool { return l.checkOnline() == nil && l.LogEndOffset() == 0 }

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
			best = &strays[i]
			maxSize = size
		}
	}
	return best, nil
}

// missingLog describes a log that was checkpointed but had no directory at startup.
type missingLog struct {
	logDir *logDir
	end    int64 // The greater of the checkpointed high watermark and recovery point.
	// isReleased is set once checkpoint writes drop the log's entries (see ReleaseMissingLogs).
	isReleased bool
}

// detectMissingLogs finds logs that are in the high watermark checkpoint but not on disk. A crash
// cannot cause this: a log's directory is durable before it is checkpointed, and a deleted log's
// directory remains until its checkpoint entry is removed.
func (s *Store) detectMissingLogs() {
	for _, d := range s.logDirs {
		for tp, highWatermark := range d.checkpoints[layout.HighWatermarkFile] {
			hasDirectory := s.unloaded[tp] != nil || s.futures[tp] != nil || d.deletedOrStray[tp]
			if !hasDirectory && d.checkOnline() == nil {
				end := max(highWatermark, d.checkpoints[layout.RecoveryPointFile][tp])
				s.missing[tp] = missingLog{logDir: d, end: end}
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

// MissingLog returns the expected path of a missing log, or "" if the log is not missing, and its checkpointed end
// offset. That is 0 if it is unknown, and -1 if the log is known to have had no offsets.
func (s *Store) MissingLog(tp TopicPartition) (path string, end int64) {
	s.mu.RLock()
	missing := s.missing[tp]
	s.mu.RUnlock()
	d := missing.logDir
	if d == nil {
		return "", 0
	}
	end = missing.end
	if end == 0 && d.hadCleanShutdown {
		end = -1
	}
	return filepath.Join(d.path, tp.DirName()), end
}

// ReleaseMissingLogs prepares for the replacement of the missing log tp. Its creation rewrites the
// checkpoint files, which then also drop the entries of each missing log that mayReplace accepts.
// Replacing n logs thus takes one write of each file instead of n. It does nothing if tp is not
// missing or has been released. MissingLog still reports a released log until the store is closed.
//
// Invariant: mayReplace must accept only logs that the caller may replace with an empty one now.
// After a crash, a released log is created empty, as if the caller had replaced it before.
func (s *Store) ReleaseMissingLogs(tp TopicPartition, mayReplace func(TopicPartition) bool) {
	s.mu.RLock()
	first, isMissing := s.missing[tp]
	s.mu.RUnlock()
	if !isMissing || first.isReleased {
		return
	}
	released := slices.DeleteFunc(s.MissingLogs(), func(other TopicPartition) bool { return !mayReplace(other) })
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, other := range released {
		if missing, ok := s.missing[other]; ok {
			missing.isReleased = true
			s.missing[other] = missing
		}
	}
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
		_, known := d.checkpoints[layout.HighWatermarkFile][tp]
		d.checkpointMu.Unlock()
		if known {
			// A full disk must not prevent the removal that frees space.
			if err := s.writeCheckpoint(d, layout.HighWatermarkFile, true); err != nil && !isExhaustion(err) {
				return err
			}
		}
		return s.opts.FS.RemoveAll(path)
	})
}

// validEndFile holds Condition.ValidEnd of a log that was marked stray, in decimal and with a final newline. The
// suffix makes the next load discard the file if the log is restored.
const validEndFile = "00000000000000000000.valid-end" + layout.DeletedSuffix

// supersededFile is an empty file in a stray log that Retire has retired.
const supersededFile = "00000000000000000000.superseded" + layout.DeletedSuffix

// StrayLogs lists the stray logs of a store that may hold a partition's records.
type StrayLogs struct {
	fs, directFS vfs.FS // As in logDir.
	logger       *slog.Logger

	mu sync.Mutex // mu is a leaf lock that guards both maps. Their slices are only appended to or replaced.
	// candidates holds the logs that Store.RestoreStray considers.
	candidates map[TopicPartition][]strayLog
	// paths holds the logs for End, including those that RestoreStray no longer considers.
	paths map[TopicPartition][]string
}

func newStrayLogs(o *Options, directFS vfs.FS) *StrayLogs {
	return &StrayLogs{
		fs: o.FS, directFS: directFS, logger: o.Logger,
		candidates: map[TopicPartition][]strayLog{}, paths: map[TopicPartition][]string{},
	}
}

// Strays returns the stray logs.
func (s *Store) Strays() *StrayLogs { return s.strays }

// updateCandidates replaces the partition's candidates by the result of update, which gets a copy of them.
func (s *StrayLogs) updateCandidates(tp TopicPartition, update func([]strayLog) []strayLog) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.candidates[tp] = update(slices.Clone(s.candidates[tp]))
	if len(s.candidates[tp]) == 0 {
		delete(s.candidates, tp)
	}
}

func (s *StrayLogs) candidatesOf(tp TopicPartition) []strayLog {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.candidates[tp]
}

// recordStray registers the log in d that was just renamed to path. A log that failed to load with
// loadErr, which may be nil, becomes a candidate for RestoreStray, because its valid part may be the longest copy.
func (s *StrayLogs) recordStray(d *logDir, tp TopicPartition, path string, loadErr *CorruptError) {
	s.mu.Lock()
	s.paths[tp] = append(s.paths[tp], path)
	if loadErr != nil {
		s.candidates[tp] = append(s.candidates[tp], newReplacedStrayLog(d, path))
	}
	s.mu.Unlock()
	if loadErr == nil {
		return
	}
	// The write must fail on a full disk instead of waiting. Without the file, End errs on the safe side.
	err := layout.WriteAtomic(s.directFS, filepath.Join(path, validEndFile), fmt.Appendln(nil, loadErr.Offset))
	if err != nil {
		s.logger.Warn("failed to record the valid end of a stray log",
			"topic", tp.Topic, "partition", tp.Partition, "stray", path, "error", err)
	}
}

// Retire makes RestoreStray and End ignore the partition's stray logs. For those that do not belong to
// another topic, this also holds after a restart. It keeps their records, and logs its errors.
func (s *StrayLogs) Retire(tp TopicPartition, topicID UUID) {
	s.mu.Lock()
	paths := s.paths[tp]
	delete(s.paths, tp)
	delete(s.candidates, tp)
	s.mu.Unlock()
	for _, path := range paths {
		if err := s.retireStray(path, topicID); err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.logger.Warn("failed to mark a stray log as superseded; it can be restored after a restart",
				"stray", path, "error", err)
		}
	}
}

func (s *StrayLogs) retireStray(path string, topicID UUID) error {
	id, _, readErr := readTopicIDAndSize(s.fs, path)
	if id != topicID && id != (UUID{}) {
		return nil // The broker may have been started with the wrong metadata log.
	}
	// This step also succeeds on a full disk, and keeps the log out of comparisons.
	if err := s.directFS.Remove(filepath.Join(path, validEndFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if readErr != nil {
		return readErr // It may be the only copy of another topic.
	}
	return errors.Join(
		layout.WriteAtomic(s.directFS, filepath.Join(path, supersededFile), nil),
		s.directFS.SyncDir(path),
	)
}

// discoverStray registers a stray log at startup, unless it is superseded. Such a log does not explain the absence
// of the current log either, so detectMissingLogs reports that.
func (s *StrayLogs) discoverStray(d *logDir, tp TopicPartition, path string) {
	if _, err := s.fs.Stat(filepath.Join(path, supersededFile)); err == nil {
		return
	}
	d.deletedOrStray[tp] = true
	s.candidates[tp] = append(s.candidates[tp], newReplacedStrayLog(d, path))
	s.paths[tp] = append(s.paths[tp], path)
}

// End returns the largest offset up to which a stray log of the partition may be valid, also after a
// restart. It returns 0 if no stray log has records of the topic, and math.MaxInt64 if the offset is unknown.
func (s *StrayLogs) End(tp TopicPartition, topicID UUID) (end int64) {
	s.mu.Lock()
	paths := s.paths[tp]
	s.mu.Unlock()
	for _, path := range paths {
		id, size, err := readTopicIDAndSize(s.fs, path)
		mayBelongToTopic := id == topicID || id == UUID{}
		switch {
		case errors.Is(err, fs.ErrNotExist): // Operators can delete stray logs at any time.
		case err != nil:
			return math.MaxInt64
		case size > 0 && mayBelongToTopic:
			end = max(end, readValidEnd(s.fs, path))
		}
	}
	return end
}

// readValidEnd returns the offset in the validEndFile of dir, or math.MaxInt64 if it is missing or invalid.
func readValidEnd(fsys vfs.FS, dir string) int64 {
	data, err := fsys.ReadFile(filepath.Join(dir, validEndFile))
	if err != nil {
		return math.MaxInt64
	}
	digits, isComplete := strings.CutSuffix(string(data), "\n")
	end, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || !isComplete || end < 0 {
		return math.MaxInt64
	}
	return end
}
