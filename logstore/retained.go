package logstore

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unique"

	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/spec/deletedtopic"
)

// This file keeps the logs of deleted topics until they expire, so that they can be restored (ADR 0042).
// retainedrecord.go has the format of their records, retainedspace.go evicts them, and retainedread.go reads them.
//
// Invariants:
//
//   - A retained log's segments never change, and none of its files is open between requests.
//   - The record is written before the directory is renamed, and removed before the other files. A marked
//     directory without a record is therefore garbage.
//   - A log leaves the index before its files are removed, so no two goroutines remove the same log.

const (
	// retainedCheckInterval is the interval at which a directory with retained logs checks its free space.
	retainedCheckInterval = 2 * time.Second
	// unreadableRetention is the period of a retained log whose record cannot be read.
	unreadableRetention = time.Hour
)

// ErrNotRetained means that a log has expired or was evicted or removed, or that the broker never had it.
var ErrNotRetained = errors.New("the broker does not retain this log")

// ErrHeld means that RetainedLogs.Remove has kept logs because an undelete holds them.
var ErrHeld = errors.New("an undelete holds the topic")

// retainedLog is the index entry of a retained log. The mutable fields are guarded by retainedIndex.mu.
type retainedLog struct {
	name  string // The name of its directory.
	topic unique.Handle[string]
	// key.ID is zero if the record is unreadable.
	key         deletedtopic.LogKey
	bytes       int64
	deletedAtMs int64
	expiresAt   time.Time
	heldUntil   time.Time
	// usesWallClock is true if the deadlines derive from stored times, and so have no monotonic reading.
	usesWallClock bool
	// isSettled is true once the high watermark checkpoint has no entry for this log; see settleRetained.
	isSettled bool
}

func (l *retainedLog) deadline() time.Time {
	if l.heldUntil.After(l.expiresAt) {
		return l.heldUntil
	}
	return l.expiresAt
}

func (l *retainedLog) matches(name string, id deletedtopic.ID) bool {
	return (name == "" || l.topic.Value() == name) && (id == deletedtopic.ID{} || l.key.ID == id)
}

func compareLogKeys(a, b deletedtopic.LogKey) int {
	return cmp.Or(bytes.Compare(a.ID[:], b.ID[:]), cmp.Compare(a.Partition, b.Partition))
}

// compareByAge orders logs for eviction. All brokers evict a topic's partitions in the same order.
func compareByAge(a, b *retainedLog) int {
	return cmp.Or(cmp.Compare(a.deletedAtMs, b.deletedAtMs), compareLogKeys(a.key, b.key))
}

// retainedIndex is the index of a log directory's retained logs.
type retainedIndex struct {
	// loadMu is held while the records of unloaded are read. Acquire it after evictMu and before mu.
	loadMu   sync.Mutex
	unloaded []string // The names of the directories that startup has found.
	// evictMu serializes evictions, so that concurrent writers do not each evict a log.
	evictMu     sync.Mutex
	lastEvicted deletedtopic.ID // Guarded by evictMu.
	credit      evictionCredit

	mu   sync.Mutex     // mu is never held during I/O.
	logs []*retainedLog // Sorted by compareByAge.
	due  time.Time      // The next run of maintainRetained, or zero if the directory retains nothing.

	count, bytes atomic.Int64 // count includes unloaded.
	evictions    atomic.Int64
}

func (r *retainedIndex) add(logs ...*retainedLog) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range logs {
		i, _ := slices.BinarySearchFunc(r.logs, l, compareByAge)
		r.logs = slices.Insert(r.logs, i, l)
		r.bytes.Add(l.bytes)
	}
	r.count.Add(int64(len(logs)))
}

// removeFunc removes the logs that match from the index and returns them.
func (r *retainedIndex) removeFunc(match func(*retainedLog) bool) (removed []*retainedLog) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.logs = slices.DeleteFunc(r.logs, func(l *retainedLog) bool {
		if !match(l) {
			return false
		}
		removed = append(removed, l)
		r.count.Add(-1)
		r.bytes.Add(-l.bytes)
		return true
	})
	if len(r.logs) == 0 {
		r.logs = nil
	}
	return removed
}

// updateFunc calls update with each log, and returns copies of the logs for which it returns true.
func (r *retainedIndex) updateFunc(update func(*retainedLog) bool) (selected []retainedLog) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range r.logs {
		if update(l) {
			selected = append(selected, *l)
		}
	}
	return selected
}

// scheduleBy makes maintainRetained run no later than t.
func (r *retainedIndex) scheduleBy(t time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.due = earlierDeadline(r.due, t)
}

// RetainedLogs maintains the retained logs of a store. Its fields are immutable. The mutable state is in the
// retainedIndex of each directory, under the locks of that index.
type RetainedLogs struct {
	dirs, logDirs  dirList // As in Store.
	clock          clock.Clock
	isClockTrusted func() bool
	defaultPeriod  *time.Duration // Options.DeletedTopicRetention.

	// These are the methods of Store and scheduler with the same names.
	writeCheckpoint     func(d *logDir, name string, optional bool) error
	scheduleDirDeletion func(d *logDir, tp TopicPartition, path string, delay time.Duration)
	runOnQueue          func(key dirQueueKey, name string, run func())
	wake                func()
	isStopping          func() bool

	// maxCreditWait, maxRetainedLogs and countInodes decide the eviction. Tests override them.
	maxCreditWait   time.Duration
	maxRetainedLogs int64
	countInodes     func(vfs.FS, string) (total, free int64)
}

// Retained returns the logs of deleted topics.
func (s *Store) Retained() *RetainedLogs { return s.retained }

// Retain is like Delete for a loaded log of a deleted topic, but keeps its files until expiresAt. record needs
// no log offsets except the high watermark. A log that cannot be retained is deleted at once, and that is logged.
// Unless maySync is set, a power failure soon afterwards may also delete it.
func (s *Store) Retain(tp TopicPartition, record deletedtopic.Log, expiresAt time.Time, maySync bool) error {
	l, _ := s.lookup(tp)
	if l == nil {
		return s.Delete(tp)
	}
	d := l.logDir()
	defer d.deletionPermits.acquire()()
	if err := l.closeAndRecordDeletion(&record, maySync); err != nil {
		l.logger.Warn("failed to retain the log of a deleted topic; it cannot be restored from this broker",
			"error", err)
		return s.deleteWithin(tp, 0)
	}
	removed, err := s.removeLog(tp, retainedDirSuffix)
	if removed.logDir == nil {
		return err
	}
	d.retained.add(&retainedLog{
		name:        filepath.Base(removed.path),
		topic:       unique.Make(record.Topic.Name),
		key:         deletedtopic.LogKey{ID: record.Topic.ID, Partition: tp.Partition},
		bytes:       record.Replica.Bytes,
		deletedAtMs: record.Topic.DeletedAtMs,
		expiresAt:   expiresAt,
	})
	d.retained.scheduleBy(earlierDeadline(expiresAt, s.opts.Clock.Now().Add(retainedCheckInterval)))
	s.scheduler.wake()
	return err
}

// isRetainedDirName reports whether a directory that has deleteDirSuffix was renamed by Retain.
func isRetainedDirName(name string) bool { return strings.HasSuffix(name, retainedDirSuffix) }

// indexRetained registers the retained logs without reading them, and restores the headroom of their directories.
// It precedes the first write of a startup, so that formatting a directory finds space even on a volume that is not
// known to be shared.
func (s *RetainedLogs) indexRetained() {
	for _, d := range s.logDirs {
		for _, e := range d.scan.entries {
			if !e.IsDir() || !isRetainedDirName(e.Name()) {
				continue
			}
			if _, _, err := parseDirName(e.Name()); err == nil {
				d.retained.unloaded = append(d.retained.unloaded, e.Name())
				d.retained.count.Add(1)
			}
		}
		if d.retained.count.Load() > 0 && d.checkOnline() == nil {
			s.restoreHeadroom(d)
			d.retained.scheduleBy(s.clock.Now())
		}
	}
}

// discoverRetained reads the record of a retained log at startup if the high watermark checkpoint has an entry that
// may belong either to it or to a newer log with the same name.
func (s *RetainedLogs) discoverRetained(d *logDir, tp TopicPartition, name string) {
	if _, isCheckpointed := d.checkpoints[highWatermarkFile][tp]; !isCheckpointed || d.deletedOrStray[tp] {
		return
	}
	if _, err := d.fs.Stat(filepath.Join(d.path, name)); errors.Is(err, fs.ErrNotExist) {
		return // This startup has evicted it, so it was settled; see removeRetainedFiles.
	}
	if _, err := d.fs.Stat(filepath.Join(d.path, tp.dirName())); err != nil {
		record, err := readDeletionRecord(d.fs, filepath.Join(d.path, name))
		d.deletedOrStray[tp] = err != nil || !record.isSettled
	}
}

// loadRetained reads the records of the logs that startup has found in d.
func (s *RetainedLogs) loadRetained(d *logDir) {
	r := &d.retained
	r.loadMu.Lock()
	defer r.loadMu.Unlock()
	var logs []*retainedLog
	for _, name := range r.unloaded {
		if l := s.loadRetainedLog(d, name); l != nil {
			logs = append(logs, l)
		}
	}
	slices.SortFunc(logs, compareByAge)
	r.add(logs...)
	r.count.Add(int64(-len(r.unloaded)))
	r.unloaded = nil
}

// loadRetainedLog returns nil, and schedules the directory's removal, if it has no record.
func (s *RetainedLogs) loadRetainedLog(d *logDir, name string) *retainedLog {
	path, now := filepath.Join(d.path, name), s.clock.Now().Round(0)
	tp, _, _ := parseDirName(name) // indexRetained has parsed it.
	l := &retainedLog{name: name, key: deletedtopic.LogKey{Partition: tp.Partition}, usesWallClock: true}
	record, err := readDeletionRecord(d.fs, path)
	if errors.Is(err, fs.ErrNotExist) {
		s.scheduleDirDeletion(d, tp, path, 0)
		return nil
	}
	if err != nil {
		period := unreadableRetention
		// The record of a short period is not synced, so a power failure can corrupt it. Other errors may end.
		if limit := s.defaultPeriod; limit != nil && errors.Is(err, errChecksum) {
			period = min(period, *limit)
		}
		d.logger.Warn("failed to read the record of a deleted log; its files are kept but cannot be restored",
			"dir", path, "retention", period, "error", err)
		record = &deletionRecord{}
		record.Topic = deletedtopic.Topic{Name: tp.Topic, RetentionMs: period.Milliseconds()}
		if info, err := d.fs.Stat(path); err == nil {
			record.Topic.DeletedAtMs = info.ModTime().UnixMilli()
		}
		record.Replica.Bytes, _ = logSizeOnDisk(d.fs, path) // The size is unknown if the directory is unreadable too.
	}
	l.topic, l.key.ID, l.bytes = unique.Make(record.Topic.Name), record.Topic.ID, record.Replica.Bytes
	// A stored time can be in the future if the clock was wrong. It then counts from now.
	l.deletedAtMs = min(record.Topic.DeletedAtMs, now.UnixMilli())
	l.expiresAt = time.UnixMilli(l.deletedAtMs).Add(time.Duration(record.Topic.RetentionMs) * time.Millisecond)
	l.heldUntil = earlierDeadline(time.UnixMilli(record.heldUntilMs), now.Add(deletedtopic.HoldPeriod))
	l.isSettled = record.isSettled
	return l
}

// reloadUnreadable replaces the entries whose records could not be read and that match, if they can be read now.
func (s *RetainedLogs) reloadUnreadable(d *logDir, match func(*retainedLog) bool) {
	isUnreadable := func(l *retainedLog) bool { return l.key.ID == deletedtopic.ID{} && match(l) }
	for _, old := range d.retained.updateFunc(isUnreadable) {
		if _, err := readDeletionRecord(d.fs, filepath.Join(d.path, old.name)); err != nil {
			continue
		}
		l := s.loadRetainedLog(d, old.name)
		if l != nil && len(d.retained.removeFunc(func(l *retainedLog) bool { return l.name == old.name })) > 0 {
			d.retained.add(l)
		}
	}
}

// runDueRetainedMaintenance starts maintainRetained for each directory where it is due. It returns the next due
// time, or zero if no directory retains a log.
func (s *RetainedLogs) runDueRetainedMaintenance(now time.Time) (next time.Time) {
	for _, d := range s.dirs {
		r := &d.retained
		r.mu.Lock()
		isDue := !r.due.IsZero() && !r.due.After(now)
		if isDue {
			r.due = time.Time{}
		}
		r.mu.Unlock()
		if isDue {
			s.runOnQueue(dirQueueKey{dir: d, deletions: true}, "retained", func() { s.maintainRetained(d) })
		}
		r.mu.Lock()
		next = earlierDeadline(next, r.due)
		r.mu.Unlock()
	}
	return next
}

// maintainRetained removes the expired logs of d, evicts logs if space is short, and schedules its next run.
func (s *RetainedLogs) maintainRetained(d *logDir) {
	if d.checkOnline() != nil {
		return
	}
	s.loadRetained(d)
	s.settleRetained(d) // A log must leave the checkpoint before its directory is removed; see detectMissingLogs.
	s.restoreHeadroom(d)
	now := s.clock.Now()
	s.reloadUnreadable(d, func(l *retainedLog) bool { return !l.deadline().After(now) })
	isClockTrusted := s.isClockTrusted()
	next := now.Add(retainedCheckInterval)
	expired := d.retained.removeFunc(func(l *retainedLog) bool {
		if l.deadline().After(now) {
			next = earlierDeadline(next, l.deadline())
			return false
		}
		return isClockTrusted || !l.usesWallClock
	})
	for _, l := range expired {
		if s.isStopping() {
			return // The next startup finds the rest expired.
		}
		_ = s.removeRetainedFiles(d, l) // The error is logged.
	}
	if d.retained.count.Load() > 0 {
		d.retained.scheduleBy(next)
		s.wake()
	}
}

// settleRetained removes the new retained logs of d from the high watermark checkpoint, and notes that in their
// records. An entry for their partitions then belongs to a newer log, whose loss detectMissingLogs must report.
func (s *RetainedLogs) settleRetained(d *logDir) {
	unsettled := d.retained.updateFunc(func(l *retainedLog) bool { return !l.isSettled })
	if len(unsettled) == 0 || d.health.full.Load() || !d.acceptsPeriodicWrites() {
		return
	}
	names, isCheckpointed := make(map[string]bool, len(unsettled)), false
	d.checkpointMu.Lock()
	for i := range unsettled {
		l := &unsettled[i]
		_, known := d.checkpoints[highWatermarkFile][TopicPartition{l.topic.Value(), l.key.Partition}]
		names[l.name], isCheckpointed = true, isCheckpointed || known
	}
	d.checkpointMu.Unlock()
	if isCheckpointed && s.writeCheckpoint(d, highWatermarkFile, true) != nil {
		return
	}
	_ = s.updateTrailers(d, func(l *retainedLog) bool { // A missing trailer only makes startup more lenient.
		l.isSettled = l.isSettled || names[l.name]
		return names[l.name]
	})
}

// updateTrailers is like retainedIndex.updateFunc, and writes the trailers of the selected logs that are settled.
func (s *RetainedLogs) updateTrailers(d *logDir, update func(*retainedLog) bool) (err error) {
	for _, l := range d.retained.updateFunc(update) {
		if l.isSettled && l.key.ID != (deletedtopic.ID{}) {
			err = cmp.Or(err, writeDeletionTrailer(d.directFS, filepath.Join(d.path, l.name), l.heldUntil))
		}
	}
	return err
}

// removeRetainedFiles deletes a log that has left the index. It needs no space and no lock that is held during
// I/O, so any writer that lacks space may call it. A failed removal is retried in the background.
//
// The directory of a log that is not settled remains, empty, until a task has updated the checkpoint. After a kill
// it explains the log's checkpoint entry, which would otherwise mean that a log is missing. This function cannot
// write the checkpoint, because its caller may be doing so.
func (s *RetainedLogs) removeRetainedFiles(d *logDir, l *retainedLog) (err error) {
	path, fsys := filepath.Join(d.path, l.name), d.directFS
	_ = fsys.Remove(filepath.Join(path, deletionRecordFile)) // A persistent error recurs below.
	if l.isSettled {
		err = fsys.RemoveAll(path)
	} else {
		err = removeDirContents(fsys, path)
	}
	if err != nil {
		d.logger.Warn("failed to remove deleted log files", "files", path, "error", err)
	}
	if err != nil || !l.isSettled {
		tp, _, _ := parseDirName(l.name) // Only valid names are indexed.
		s.scheduleDirDeletion(d, tp, path, 0)
	}
	return err
}

func removeDirContents(fsys vfs.FS, dir string) error {
	entries, err := fsys.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		err = cmp.Or(err, fsys.RemoveAll(filepath.Join(dir, e.Name())))
	}
	return err
}

// retainingDirs returns the loaded directories that retain logs, and a text for each that cannot be read.
func (s *RetainedLogs) retainingDirs() (dirs []*logDir, omissions []string) {
	for _, d := range s.logDirs {
		if state := d.state(); state == DirFailed || state == DirStalled && d.retained.count.Load() > 0 {
			omissions = append(omissions, fmt.Sprintf("log directory %s is %s", d.path, state))
		} else if d.retained.count.Load() > 0 {
			s.loadRetained(d)
			dirs = append(dirs, d)
		}
	}
	return dirs, omissions
}

// List returns a page of the retained logs that match the request's Name, ID and After, with their
// configs. It sets the response's Logs, Next and Omissions.
func (s *RetainedLogs) List(req *deletedtopic.Request) *deletedtopic.Response {
	type located struct {
		retainedLog
		dir *logDir
	}
	dirs, omissions := s.retainingDirs()
	resp := &deletedtopic.Response{Omissions: omissions}
	var found []located
	for _, d := range dirs {
		s.reloadUnreadable(d, func(*retainedLog) bool { return true })
		for _, l := range d.retained.updateFunc(func(l *retainedLog) bool {
			return l.matches(req.Name, req.ID) && (req.After == nil || compareLogKeys(l.key, *req.After) > 0)
		}) {
			found = append(found, located{l, d})
		}
	}
	slices.SortFunc(found, func(a, b located) int { return compareLogKeys(a.key, b.key) })
	if len(found) > deletedtopic.MaxLogsPerResponse {
		found = found[:deletedtopic.MaxLogsPerResponse]
		resp.Next = &found[len(found)-1].key
	}
	now := s.clock.Now()
	for i := range found {
		l, path := &found[i], filepath.Join(found[i].dir.path, found[i].name)
		switch record, err := readDeletionRecord(l.dir.fs, path); {
		case errors.Is(err, fs.ErrNotExist): // It has just expired, or an operator has removed it.
		case err != nil:
			resp.Omissions = append(resp.Omissions, fmt.Sprintf("failed to read the record of %s: %v", path, err))
		default:
			record.RemainingMs, record.IsHeld = l.deadline().Sub(now).Milliseconds(), l.heldUntil.After(now)
			record.Dir = l.dir.path
			resp.Logs = append(resp.Logs, record.Log)
		}
	}
	return resp
}

// Remove deletes the retained logs of the topics with the given name. A non-zero id selects one of them.
// If sparesHeld is set, it keeps the held logs, and returns ErrHeld if there are any.
func (s *RetainedLogs) Remove(name string, id deletedtopic.ID, sparesHeld bool) (err error) {
	dirs, _ := s.retainingDirs() // List reports the others.
	for _, d := range dirs {
		s.settleRetained(d)
		now := s.clock.Now()
		removed := d.retained.removeFunc(func(l *retainedLog) bool {
			if sparesHeld && l.matches(name, id) && l.heldUntil.After(now) {
				err = ErrHeld
				return false
			}
			return l.matches(name, id)
		})
		for _, l := range removed {
			err = cmp.Or(err, s.removeRetainedFiles(d, l))
		}
		if len(removed) > 0 {
			err = cmp.Or(err, d.fs.SyncDir(d.path))
			d.logger.Info("removed the logs of a deleted topic on request",
				"topic", name, "dir", d.path, "logs", len(removed))
		}
	}
	return err
}

// Hold keeps a deleted topic's logs from expiring for the given period, which replaces that of an
// earlier call. After an error, the hold lasts only until the broker restarts.
func (s *RetainedLogs) Hold(id deletedtopic.ID, period time.Duration) (err error) {
	dirs, _ := s.retainingDirs()
	until := s.clock.Now().Add(period)
	for _, d := range dirs {
		s.settleRetained(d)
		err = cmp.Or(err, s.updateTrailers(d, func(l *retainedLog) bool {
			if l.key.ID == id {
				l.heldUntil = until
			}
			return l.key.ID == id
		}))
	}
	return err
}

// RetainedTotals summarizes the retained logs of all directories.
type RetainedTotals struct {
	Logs, Bytes int64
	Evictions   int64 // The number of logs that were removed before they expired, for lack of space or inodes.
}

// Totals performs no I/O.
func (s *RetainedLogs) Totals() (t RetainedTotals) {
	for _, d := range s.dirs {
		t.Logs += d.retained.count.Load()
		t.Bytes += d.retained.bytes.Load()
		t.Evictions += d.retained.evictions.Load()
	}
	return t
}
