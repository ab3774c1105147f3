package logstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/epochs"
	"minikafka/logstore/internal/layout"
)

// unloadedLog is a log that exists on disk but is not loaded yet. Recovering thousands of logs
// takes seconds, so the broker starts serving first and loads each log on first use.
type unloadedLog struct {
	logDir *logDir
	checkpointState
	// replayedSegments holds the base offsets of the segments that the journal's replay has synced. It is
	// valid only for the first load, which may change them.
	replayedSegments []int64
	once             sync.Once
}

// Unloaded reports whether the partition's log exists on disk but is not loaded yet.
func (s *Store) Unloaded(tp TopicPartition) bool {
	_, u := s.lookup(tp)
	return u != nil
}

// checkLoadable returns an error if the partition has an unloaded log in an offline directory.
func (s *Store) checkLoadable(tp TopicPartition) error {
	_, u := s.lookup(tp)
	if u == nil {
		return nil
	}
	return u.logDir.checkOnline()
}

// StoredLeaderEpoch returns the last epoch in the leader-epoch-checkpoint of an unloaded log, without loading the log.
// It returns -1 if there is none or it cannot be read. After a crash, the log may have a later epoch.
func (s *Store) StoredLeaderEpoch(tp TopicPartition) int32 {
	_, u := s.lookup(tp)
	if u == nil {
		return -1
	}
	cache, err := epochs.LoadCache(s.opts.FS, filepath.Join(u.logDir.path, tp.DirName(), layout.EpochsFile))
	if err != nil {
		return -1
	}
	return cache.Entries().Latest()
}

// Partitions returns all partitions that have a log, loaded or not.
func (s *Store) Partitions() []TopicPartition {
	s.mu.RLock()
	defer s.mu.RUnlock()
	list := make([]TopicPartition, 0, len(s.logs)+len(s.unloaded))
	return slices.AppendSeq(slices.AppendSeq(list, maps.Keys(s.logs)), maps.Keys(s.unloaded))
}

// LoadAll loads all remaining logs with RecoveryThreads goroutines and returns early only if ctx is
// canceled. Corruption takes only the affected log offline. An I/O error takes its directory
// offline.
func (s *Store) LoadAll(ctx context.Context) error {
	s.mu.RLock()
	unloaded := slices.Collect(maps.Keys(s.unloaded))
	s.mu.RUnlock()
	_ = eachConcurrently(unloaded, s.opts.RecoveryThreads, func(tp TopicPartition) error {
		if ctx.Err() == nil {
			s.Log(tp)
		}
		return nil
	})
	return ctx.Err()
}

// loadOnce loads the log exactly once across concurrent callers. It returns nil if the directory is
// offline.
func (s *Store) loadOnce(tp TopicPartition, u *unloadedLog, c Config, r Redundancy) *Log {
	u.once.Do(func() {
		l := s.loadLog(u, tp, tp.DirName(), c, r)
		if l == nil {
			return // The directory is offline, so the log stays unloaded.
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.unloaded, tp)
		s.logs[l.tp] = l
	})
	l, _ := s.lookup(tp)
	return l
}

// loadLog loads u from the directory name. The outcomes are:
//
//   - The log is intact, or has only corrupt ranges, and is online.
//   - It is damaged and r allows a salvage. It is then salvaged and loaded again.
//   - Its contents prevent loading. It is returned offline; see State.
//   - Any other error takes its directory offline. The result is nil, as if it already was.
func (s *Store) loadLog(u *unloadedLog, tp TopicPartition, name string, config Config, r Redundancy) *Log {
	d, c := u.logDir, u.checkpointState
	if d.checkOnline() != nil {
		return nil
	}
	// Also allow offset gaps in a compacted topic's log that has no checkpoint entries, as happens
	// if the log was stray or copied, or if the checkpoint files were deleted.
	if config.CleanupCompact && c.recoveryPoint == 0 {
		c.compacted = true
	}
	l := s.newLog(tp, filepath.Join(d.path, name), d, config)
	l.cleanedTo.Store(c.cleanedTo)
	loader := newLogLoader(l, c, r)
	err := loader.loadTopicID()
	if err == nil {
		err = loader.open()
	}
	hasCorruptRange := err == nil && l.corruption.first() != nil
	isDamaged := hasCorruptRange || isContentError(err) || errors.Is(err, errOffsetGap)
	if r.MaySalvage && isDamaged && l.epochs != nil {
		err = loader.salvage(err)
		if err == nil || errors.Is(err, ErrDiskFull) {
			l.closeFiles()
			r.MaySalvage = false
			// salvageBytes lets replication repeat the salvage once the disk has that much space.
			lacksSpace := err != nil && l.salvageBytes > d.space.forSetAside.Load()
			l = s.loadLog(&unloadedLog{logDir: d, checkpointState: loader.checkpoint}, tp, name, config, r)
			if l != nil && lacksSpace {
				l.salvageBytes = loader.salvageBytes
			}
			return l
		}
	}
	confinesReadError := r.HasCompletePeer || l.env.confinesReadErrors()
	if confinesReadError && vfs.IsUnreadable(err) {
		// This makes it a content error, which takes only the log offline and not its directory.
		err = fmt.Errorf("%w: %w", errUnrepairable, err)
	}
	switch {
	case errors.As(err, new(*CorruptError)), isContentError(err):
		l.failLoad(err, c, r)
	case err != nil:
		l.closeFiles()
		d.markOffline(fmt.Errorf("loading %s: %w", tp, err))
		return nil
	case !hasCorruptRange:
		loader.resumeJournaling(u.replayedSegments)
	}
	return l
}

// failLoad takes a log offline whose contents have made its load with c and r fail.
func (l *Log) failLoad(cause error, c checkpointState, r Redundancy) {
	o := &offlineState{state: Corrupt, cause: cause, loadInput: &c}
	if errors.As(cause, &o.loadErr) {
		o.state = PartlyValid
	}
	if r.HasCompletePeer {
		o.state = ReliesOnPeer
	}
	l.offline.Store(o)
	l.logDir().invalidateRunningMarker()
	l.closeFiles()
	l.epochs = epochs.NewCache(nil, "")
	// Later checkpoints must keep the offsets that the log was loaded with.
	l.recoveryPoint.Store(c.recoveryPoint)
	l.logStart.Store(c.logStart)
	l.highWatermark.Store(c.highWatermark)
	l.logger.Error("failed to load log; it stays offline", "error", cause)
}

// UnloadForRetry makes the next use of a damaged log load it again, if the result can be better with r.
func (s *Store) UnloadForRetry(tp TopicPartition, r Redundancy) {
	l, _ := s.lookup(tp)
	if l == nil {
		return
	}
	c := l.Condition()
	isDamaged := c.IsCorrupt() || c.HasCorruptRange()
	canSalvage := r.MaySalvage && isDamaged && !c.IsUnreadable
	canRelyOnPeer := r.HasCompletePeer && !r.IsOutOfSync
	// A log that failed to load in reliance on a peer may load without one, at the cost of its last
	// records.
	mayLoad := c.State == ReliesOnPeer && !canRelyOnPeer
	if !canSalvage && !mayLoad {
		return
	}
	leaveJournal := func() error {
		l.flushMu.Lock()
		defer l.flushMu.Unlock()
		return l.leaveJournal()
	}
	// The next load may salvage the log. A corrupt one closes without a flush, and an online one can add
	// entries until it is closed.
	if leaveJournal() != nil || l.Close() != nil || leaveJournal() != nil {
		return
	}
	state := checkpointState{
		recoveryPoint: l.recoveryPoint.Load(),
		logStart:      l.logStart.Load(),
		highWatermark: l.highWatermark.Load(),
		cleanShutdown: !c.IsCorrupt(), // Close has flushed the log unless it was offline.
		writesIntact:  true,
		compacted:     l.cleanedTo.Load() >= 0,
		cleanedTo:     l.cleanedTo.Load(),
	}
	if o := l.offline.Load(); o != nil && o.loadInput != nil {
		state = *o.loadInput
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.logs[tp] == l {
		delete(s.logs, tp)
		s.unloaded[l.tp] = &unloadedLog{logDir: l.logDir(), checkpointState: state}
	}
}

// preserveCheckpointEntries copies the existing checkpoint entries of unloaded and missing logs to
// offsets. Missing logs are included so that the next startup still detects them. The caller must
// hold checkpointMu.
func (s *Store) preserveCheckpointEntries(d *logDir, name string, offsets map[TopicPartition]int64) {
	for tp, offset := range d.checkpoints[name] {
		f := s.futures[tp]
		u := s.unloaded[tp]
		isUnloadedFuture := f != nil && f.logDir == d && f.log == nil
		isUnloaded := u != nil && u.logDir == d
		missing := s.missing[tp]
		isMissing := missing.logDir == d && !missing.isReleased
		if isUnloadedFuture || isUnloaded || isMissing {
			offsets[tp] = offset
		}
	}
}

// hasUnloadedLogs reports whether the directory contains logs that are not loaded yet.
func (s *Store) hasUnloadedLogs(d *logDir) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, u := range s.unloaded {
		if u.logDir == d {
			return true
		}
	}
	return false
}

// StoredTopicID returns the topic ID in the directory of a log that is not loaded, or zero if it is unknown. If
// partition.metadata is lost, it is the manifest's.
func (s *Store) StoredTopicID(tp TopicPartition) UUID {
	_, u := s.lookup(tp)
	if u == nil {
		return UUID{}
	}
	dir := filepath.Join(u.logDir.path, tp.DirName())
	if id, err := layout.ReadPartitionMetadata(s.opts.FS, dir); err == nil {
		return id
	}
	data, _ := s.opts.FS.ReadFile(filepath.Join(dir, manifestFile)) // A missing manifest proves nothing.
	return parseManifest(data).topicID()
}

// IsUnsyncedRemnant reports whether an unloaded log is what a power failure has left of one that was never synced: it
// has had records, and no file tells to which topic they belong. With flush.messages=1, none was acknowledged.
func (s *Store) IsUnsyncedRemnant(tp TopicPartition) bool {
	_, u := s.lookup(tp)
	if u == nil || u.cleanShutdown || u.writesIntact || u.recoveryPoint > 0 {
		return false
	}
	dir := filepath.Join(u.logDir.path, tp.DirName())
	id, size, err := readTopicIDAndSize(s.opts.FS, dir)
	if err != nil || id != (UUID{}) || s.StoredTopicID(tp) != (UUID{}) {
		return false
	}
	entries, _ := s.opts.FS.ReadDir(dir) // The load reports an error.
	hasLaterOffset := func(e fs.DirEntry) bool {
		offset, _, ok := layout.ParseSegmentFileName(e.Name())
		return ok && offset > 0
	}
	return size > 0 || u.highWatermark > 0 || u.logStart > 0 || slices.ContainsFunc(entries, hasLaterOffset)
}
