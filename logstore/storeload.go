package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/layout"
)

// discoverLogs registers the logs in a directory with their checkpointed state. An I/O error takes
// the directory offline. A returned error must abort startup.
func (s *Store) discoverLogs(d *logDir) error {
	replayed, err := s.recoverShutdownState(d)
	if err != nil {
		d.markOffline(err)
		return nil
	}
	d.logUncleanShutdown()
	if err := d.readCheckpoints(); err != nil {
		d.markOffline(err)
		return nil
	}
	entries := d.scan.entries
	d.scan.entries = nil
	for _, e := range entries {
		path := filepath.Join(d.path, e.Name())
		if !e.IsDir() || e.Name() == layout.MetadataLogDir || !isDataEntry(e) {
			s.env.aside.add(path) // It ignores all but set-aside records and loss reports.
			continue
		}
		tp, suffix, err := layout.ParseDirName(e.Name())
		switch {
		case err != nil:
			s.opts.Logger.Warn("ignoring directory with an invalid partition name", "dir", path)
		case suffix == layout.DeleteDirSuffix:
			d.deletedOrStray[tp] = true // Its checkpoint entry does not indicate a missing log.
			s.scheduleDirDeletion(d, tp, path, 0 /* delay */)
		case suffix == layout.StrayDirSuffix:
			s.strays.discoverStray(d, tp, path)
		case suffix == "":
			found := &unloadedLog{logDir: d, checkpointState: d.startupState(tp), replayedSegments: replayed[tp]}
			if other := s.unloaded[tp]; other != nil {
				found, err = s.resolveDuplicateLogs(tp, found, other)
				if err != nil {
					return err
				}
				other.logDir.logCount.Add(-1)
			}
			s.unloaded[tp] = found
			found.logDir.logCount.Add(1)
		case suffix == layout.FutureDirSuffix:
			if other := s.futures[tp]; other != nil {
				s.opts.Logger.Warn("ignoring duplicate future log", "dir", path, "other", other.path)
				continue
			}
			s.futures[tp] = newFutureLog(d, path, d.startupState(tp))
		}
	}
	return nil
}

// recoverShutdownState determines how the previous process ended, and replays its journal. It removes the clean
// shutdown marker last, because that marker shows that a journal is outdated. replayed is the result of
// recoverJournal.
func (s *Store) recoverShutdownState(d *logDir) (replayed map[TopicPartition][]int64, err error) {
	clean, marker, err := layout.ReadCleanShutdown(s.opts.FS, d.path)
	if err != nil {
		return nil, err
	}
	// intact means that the previous process has lost no writes, even if it was killed.
	intact, markerEpoch, err := d.readRunningMarker()
	if err != nil {
		return nil, err
	}
	d.hadCleanShutdown = clean
	d.writesIntact = intact
	replayed, err = s.recoverJournal(d)
	if err != nil {
		return nil, err
	}
	// This also syncs the directory entries of the new journal, of meta.properties and of all logs.
	if err := layout.RemoveCleanShutdown(s.opts.FS, d.path); err != nil {
		return nil, err
	}
	d.unconfirmedLogs = marker.UnconfirmedLogs
	d.prevBrokerEpoch = marker.BrokerEpoch
	if d.writesIntact && !clean {
		d.prevBrokerEpoch = markerEpoch
	}
	return replayed, nil
}

// restoreCleanShutdownMarkers rewrites the clean shutdown files if startup fails before any log is
// opened.
func (s *Store) restoreCleanShutdownMarkers() (err error) {
	for _, d := range s.dirs {
		if d.hadCleanShutdown && d.checkOnline() == nil {
			markerErr := layout.WriteCleanShutdown(s.opts.FS, d.path, d.prevBrokerEpoch, d.unconfirmedLogs...)
			err = errors.Join(err, markerErr)
		}
	}
	return err
}

// startupState returns the checkpointed state of one log. It must be called before the store is in use.
func (d *logDir) startupState(tp TopicPartition) checkpointState {
	cleanedTo, compacted := d.checkpoints[layout.CleanerFile][tp]
	if !compacted {
		cleanedTo = -1
	}
	logStart, hasLogStart := d.checkpoints[layout.LogStartFile][tp]
	return checkpointState{
		recoveryPoint: d.checkpoints[layout.RecoveryPointFile][tp], logStart: logStart,
		highWatermark: d.checkpoints[layout.HighWatermarkFile][tp], compacted: compacted, cleanedTo: cleanedTo,
		cleanShutdown: d.hadCleanShutdown, writesIntact: d.writesIntact,
		hasFinalLogStart: hasLogStart && d.hadCleanShutdown,
	}
}

// readCheckpoints reads the directory's checkpoint files. A malformed or unreadable file is treated as empty.
func (d *logDir) readCheckpoints() error {
	for _, name := range CheckpointFiles() {
		path := filepath.Join(d.path, name)
		offsets, err := layout.ReadOffsets(d.fs, path)
		if errors.Is(err, layout.ErrMalformedCheckpoint) || vfs.IsUnreadable(err) {
			d.logger.Warn("ignoring malformed checkpoint file", "file", path, "error", err)
			offsets = map[TopicPartition]int64{}
		} else if err != nil {
			return err
		}
		d.checkpoints[name] = offsets
	}
	return nil
}

// loadTopicID reads partition.metadata and leaves the topic ID zero if the file is missing or torn.
// A power failure before the first flush can cause either. An unreadable file does not fail the load if
// confinesReadErrors, because the ID can be restored.
func (l *logLoader) loadTopicID() error {
	id, err := layout.ReadPartitionMetadata(l.fs, l.path().get())
	switch {
	case errors.Is(err, fs.ErrNotExist):
		l.topicIDMissing = true
		return nil
	case errors.Is(err, layout.ErrMalformedFile), vfs.IsUnreadable(err) && l.env.confinesReadErrors():
		l.logRebuild("failed to parse topic ID in partition.metadata", err)
		l.topicIDMissing = true
		l.topicIDUnreadable = vfs.IsUnreadable(err)
		return nil
	}
	l.topicID = id
	return err
}

// AdoptTopicID sets the topic ID from cluster metadata if partition.metadata was missing or torn,
// and reports whether it did.
func (l *Log) AdoptTopicID(id UUID) (bool, error) {
	defer l.lockWrites()()
	if l.checkOnline() != nil || !l.topicIDMissing {
		return false, nil
	}
	if err := l.setTopicID(id); err != nil {
		return false, err
	}
	l.logger.Info("restored missing topic ID from cluster metadata", "topicID", layout.FormatUUID(id))
	return true, nil
}

// setTopicID durably replaces the topic ID. The caller must hold flushMu and appendMu.
func (l *Log) setTopicID(id UUID) error {
	if err := layout.WritePartitionMetadata(l.fs, l.path().get(), id); err != nil {
		return l.handleIOError("writing partition.metadata of", err)
	}
	l.topicID = id
	l.topicIDMissing = false
	l.manifest.current.Store(false)
	return nil
}

func (s *Store) newLog(tp TopicPartition, path string, d *logDir, c Config) *Log {
	tp.Topic = strings.Clone(tp.Topic) // Clone the topic name, which may alias a request buffer.
	l := newLog(tp, path, d, s.files, s.env, c)
	l.producers.SetLimit(s.producerLimit, tp)
	l.endUnconfirmed.Store(d.wasEndUnconfirmed(tp))
	return l
}

// wasEndUnconfirmed returns Condition.EndUnconfirmed as of startup.
func (d *logDir) wasEndUnconfirmed(tp TopicPartition) bool {
	if !d.hadCleanShutdown || len(d.unconfirmedLogs) == 0 {
		return !d.hadCleanShutdown
	}
	_, listed := slices.BinarySearch(d.unconfirmedLogs, tp.DirName())
	return listed
}

// Delete renames the log's directory immediately, so that the partition can be recreated, and
// deletes the files in the background.
func (s *Store) Delete(tp TopicPartition) error {
	defer acquireDeletionPermit(s.dirOf(tp))()
	defer s.retry.abandoned.Delete(tp.DirName())
	s.ClearMissing(tp)
	futureErr := s.DeleteFuture(tp) // Delete the log even if the future log's directory is offline.
	removed, err := s.removeAndRename(tp, layout.DeleteDirSuffix)
	if err == nil && removed.logDir != nil {
		delay := s.scheduler.logDeletionDelay(removed.delay)
		s.scheduleDirDeletion(removed.logDir, tp, removed.path, delay)
	}
	return errors.Join(err, futureErr)
}

// MarkStray adds the -stray suffix to a log that does not match the cluster metadata.
func (s *Store) MarkStray(tp TopicPartition) error {
	return s.markStrayWithSuffix(tp, layout.StrayDirSuffix)
}

func (s *Store) markStrayWithSuffix(tp TopicPartition, suffix string) error {
	var loadErr *CorruptError
	if l, _ := s.lookup(tp); l != nil && l.offline.Load() != nil {
		loadErr = l.offline.Load().loadErr
	}
	removed, err := s.removeAndRename(tp, suffix)
	if err == nil && removed.logDir != nil {
		s.strays.recordStray(removed.logDir, tp, removed.path, loadErr)
	}
	return err
}

// removedLog is the location of a log that was removed from the store. logDir is nil if there was
// no log.
type removedLog struct {
	logDir *logDir
	path   string
	// delay postpones deletion so that active reads can finish (file.delete.delay.ms).
	delay time.Duration
}

// removeAndRename removes a log from the store and adds suffix to its directory name.
func (s *Store) removeAndRename(tp TopicPartition, suffix string) (removedLog, error) {
	l, removed := s.unregisterLog(tp)
	if removed.logDir == nil {
		return removed, nil
	}
	if err := removed.logDir.checkOnline(); err != nil {
		return removedLog{}, err
	}
	removed.path = filepath.Join(removed.logDir.path, tp.SuffixedDirName(suffix))
	defer removed.logDir.trackRename(tp)
	if l != nil {
		err := l.closeAndRename(removed.path)
		removed.path = l.path().get()
		return removed, err
	}
	var err error
	from := filepath.Join(removed.logDir.path, tp.DirName())
	removed.path, err = renameAside(s.opts.FS, from, removed.path)
	err = classifyRenameError(s.opts.FS, from, err)
	if errors.Is(err, ErrUnusableName) {
		return removed, fmt.Errorf("%w: %w", ErrStorage, err)
	}
	if err != nil {
		removed.logDir.markOffline(fmt.Errorf("renaming %s: %w", tp, err))
		return removed, removed.logDir.checkOnline()
	}
	return removed, nil
}

// unregisterLog removes a log from the store without loading it, which could be slow. The returned
// Log is nil if it was not loaded.
func (s *Store) unregisterLog(tp TopicPartition) (*Log, removedLog) {
	_, u := s.lookup(tp)
	neverLoaded := false
	if u != nil {
		u.once.Do(func() { neverLoaded = true })
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.logs[tp]; l != nil {
		delete(s.logs, tp) // Callers that still hold the log will find it closed.
		l.logDir().logCount.Add(-1)
		return l, removedLog{logDir: l.logDir(), delay: l.config.Load().FileDeleteDelay}
	}
	if !neverLoaded {
		return nil, removedLog{}
	}
	delete(s.unloaded, tp)
	u.logDir.logCount.Add(-1)
	return nil, removedLog{logDir: u.logDir}
}

func isPartitionDir(e fs.DirEntry) bool {
	_, _, err := layout.ParseDirName(e.Name())
	return err == nil && e.IsDir() && e.Name() != layout.MetadataLogDir
}

// logUncleanShutdown warns if d was in use and has no clean shutdown marker. It must be called before
// d.scan is consumed.
func (d *logDir) logUncleanShutdown() {
	if d.hadCleanShutdown {
		return
	}
	if d.writesIntact {
		d.logger.Warn("unclean shutdown detected: the process was killed or crashed; recovering logs",
			"dir", d.path)
	} else if slices.ContainsFunc(d.scan.entries, isPartitionDir) {
		d.logger.Warn("unclean shutdown detected: unflushed writes may be lost; recovering logs", "dir", d.path)
	}
}
