package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/layout"
)

// futureLog is the destination replica of a move between log directories (AlterReplicaLogDirs),
// stored in <topic>-<partition>.<32 hex>-future. It never serves clients. log is nil until
// FutureLog loads it.
type futureLog struct {
	logDir *logDir
	path   string
	checkpointState
	// load loads the log at most once. Running it with an empty function prevents a later load.
	load sync.Once
	log  *Log
	// promoteErr is set if the log should be the current log but cannot take its name. It is guarded by
	// Store.mu.
	promoteErr error
}

// futureMarkerFile marks a future log that is about to be renamed to the partition's directory
// name. The partition then briefly exists in two log directories, and after a crash the marker
// identifies the future log. Loading a log removes the marker, because the log may then receive new
// records.
const futureMarkerFile = ".copy"

func newFutureLog(d *logDir, path string, c checkpointState) *futureLog {
	// Future logs always get a full recovery.
	c.cleanShutdown = false
	c.writesIntact = false
	return &futureLog{logDir: d, path: path, checkpointState: c}
}

// recoverInterruptedMove handles duplicate logs left by a crash in ReplaceCurrentWithFuture. If
// exactly one has the marker file, it renames that log back to a future log so that the move
// resumes, and returns it.
func (s *Store) recoverInterruptedMove(tp TopicPartition, logs ...*unloadedLog) (future *unloadedLog) {
	for _, u := range logs {
		if _, err := s.opts.FS.Stat(filepath.Join(u.logDir.path, tp.DirName(), futureMarkerFile)); err != nil {
			continue
		}
		if future != nil {
			return nil
		}
		future = u
	}
	if future != nil {
		path := filepath.Join(future.logDir.path, tp.SuffixedDirName(layout.FutureDirSuffix))
		err := s.opts.FS.Rename(filepath.Join(future.logDir.path, tp.DirName()), path)
		// Sync the rename, or a power failure could undo it after the marker file is removed.
		if err == nil {
			err = s.opts.FS.SyncDir(future.logDir.path)
		}
		if err != nil {
			future.logDir.markOffline(err)
		}
		s.futures[tp] = newFutureLog(future.logDir, path, future.checkpointState)
	}
	return future
}

// FutureLogs returns the future logs that are loaded.
func (s *Store) FutureLogs() (list []*Log) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, f := range s.futures {
		if f.log != nil {
			list = append(list, f.log)
		}
	}
	return list
}

// FutureDirIDs returns the directory ID of each future log.
func (s *Store) FutureDirIDs() map[TopicPartition]UUID {
	s.mu.RLock()
	defer s.mu.RUnlock()
	ids := make(map[TopicPartition]UUID, len(s.futures))
	for tp, f := range s.futures {
		ids[tp] = f.logDir.id
	}
	return ids
}

func (s *Store) lookupFuture(tp TopicPartition) *futureLog {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.futures[tp]
}

// FutureLog returns the partition's future log, or nil if there is none or its directory is
// offline. The first call loads the log, which may be corrupt.
func (s *Store) FutureLog(tp TopicPartition) *Log {
	f := s.lookupFuture(tp)
	if f == nil {
		return nil
	}
	f.load.Do(func() {
		u := &unloadedLog{logDir: f.logDir, checkpointState: f.checkpointState}
		l := s.loadLog(u, tp, filepath.Base(f.path), s.opts.DefaultConfig, Redundancy{})
		s.truncateUnconfirmedTail(l)
		s.mu.Lock()
		defer s.mu.Unlock()
		f.log = l
	})
	return f.log
}

// truncateUnconfirmedTail removes Condition.UnconfirmedTail from a future log, which may be nil, if the current log
// can supply it again. Only that log shows whether the gap was copied or is damage.
func (s *Store) truncateUnconfirmedTail(future *Log) {
	if future == nil {
		return
	}
	current, _ := s.lookup(future.tp)
	canSupplyTail := current != nil && current.checkOnline() == nil
	if tail := future.unconfirmedTail; tail.Start < tail.End && canSupplyTail {
		_ = future.Truncate(tail.Start, Discard) // An error takes the log or its directory offline, which is logged.
	}
}

// isFuture reports whether d is the directory of a future log.
func (d *dirPath) isFuture() bool { return strings.HasSuffix(d.get(), layout.FutureDirSuffix) }

// FutureDir returns the log directory of the partition's future log, or "" if there is none.
func (s *Store) FutureDir(tp TopicPartition) string {
	if f := s.lookupFuture(tp); f != nil {
		return f.logDir.path
	}
	return ""
}

// CreateFuture creates an empty future log for l in dir. Compaction of l is paused until the move
// ends, because otherwise a record could be copied without its tombstone.
func (s *Store) CreateFuture(l *Log, dir string) (*Log, error) {
	d := s.logDirs.byPath(dir)
	if err := d.checkNameIsFree(l.tp); err != nil {
		return nil, err
	}
	if err := s.clearStaleCheckpoints(d, l.tp); err != nil {
		return nil, err
	}
	if err := s.syncRenamesOf(l.tp, d); err != nil {
		return nil, err
	}
	next := s.newLog(l.tp, filepath.Join(d.path, l.tp.SuffixedDirName(layout.FutureDirSuffix)), d, *l.config.Load())
	next.topicID = l.topicID
	if err := next.create(Redundancy{}); err != nil {
		return nil, next.handleIOError("creating the future log of", err)
	}
	f := &futureLog{logDir: d, path: next.path().get(), log: next}
	f.load.Do(func() {})
	s.mu.Lock()
	s.futures[l.tp] = f
	s.mu.Unlock()
	defer l.lockWrites()()
	// An empty truncation aborts any compaction in progress.
	endTruncation := l.beginTruncation()
	endTruncation()
	return next, nil
}

// PromoteFuture makes the future log the current log of a partition that has no current log.
// If the partition's name refers to another entry, it keeps the future log and returns ErrUnusableName.
// Create then fails too, because an empty log would hide the records.
func (s *Store) PromoteFuture(tp TopicPartition) error {
	f := s.lookupFuture(tp)
	if f == nil {
		return nil
	}
	if err := f.logDir.checkNameIsFree(tp); err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		f.promoteErr = fmt.Errorf("%w; the records are in %s", err, f.path)
		return f.promoteErr
	}
	s.unregisterFuture(tp)
	if err := s.renameFuture(f, tp.DirName()); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unloaded[tp] = &unloadedLog{logDir: f.logDir, checkpointState: f.checkpointState}
	f.logDir.logCount.Add(1)
	return nil
}

// checkNoUnpromotedFuture returns the error of a PromoteFuture call that kept the future log.
func (s *Store) checkNoUnpromotedFuture(tp TopicPartition) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if f := s.futures[tp]; f != nil {
		return f.promoteErr
	}
	return nil
}

// MarkFutureStray renames the partition's future log, if any, with the -stray suffix.
func (s *Store) MarkFutureStray(tp TopicPartition) error {
	f := s.unregisterFuture(tp)
	if f == nil {
		return nil
	}
	return s.renameFuture(f, tp.SuffixedDirName(layout.StrayDirSuffix))
}

// DeleteFuture deletes the partition's future log, if any, after the partition is deleted or the
// move is canceled. A future log in an offline directory is only unregistered.
func (s *Store) DeleteFuture(tp TopicPartition) error {
	f := s.unregisterFuture(tp)
	if f == nil {
		return nil
	}
	name := tp.SuffixedDirName(layout.DeleteDirSuffix)
	if err := s.renameFuture(f, name); err != nil {
		return err
	}
	path := filepath.Join(f.logDir.path, name)
	s.scheduleDirDeletion(f.logDir, tp, path, 0)
	return nil
}

func (s *Store) unregisterFuture(tp TopicPartition) *futureLog {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.futures[tp]
	delete(s.futures, tp)
	return f
}

func (s *Store) renameFuture(f *futureLog, name string) error {
	f.load.Do(func() {})
	path := filepath.Join(f.logDir.path, name)
	if err := f.logDir.checkOnline(); err != nil {
		return err
	}
	var err error
	if f.log == nil {
		err = s.opts.FS.Rename(f.path, path)
	} else if err := f.log.closeAndRename(path); err != nil {
		return err
	}
	if err == nil { // Sync the rename, or a power failure could restore the future log.
		err = s.opts.FS.SyncDir(f.logDir.path)
	}
	if err != nil {
		f.logDir.markOffline(err)
		return f.logDir.checkOnline()
	}
	return nil
}

// errFutureNotCaughtUp means that the caller tried to complete a move too early.
var errFutureNotCaughtUp = errors.New("future log and current log have different end offsets")

// PrepareMove makes the future log durable. Calling it in advance shortens the time for which
// ReplaceCurrentWithFuture blocks appends.
func (s *Store) PrepareMove(tp TopicPartition) error {
	l := s.Log(tp)
	f := s.lookupFuture(tp)
	if l == nil || f == nil || f.log == nil {
		return fmt.Errorf("moving %s: %w", tp, fs.ErrNotExist)
	}
	if err := f.logDir.checkNameIsFree(tp); err != nil {
		return err
	}
	next := f.log
	// The future log inherits the cleaner checkpoint, because it has copied the offset gaps.
	next.cleanedTo.Store(max(l.cleanedTo.Load(), next.cleanedTo.Load()))
	next.SetHighWatermark(l.HighWatermark())
	// The log start offset may have advanced since records were last copied to the future log.
	if err := next.advanceLogStart(min(l.LogStartOffset(), next.HighWatermark())); err != nil {
		return err
	}
	if err := next.Flush(); err != nil {
		return err
	}
	for _, name := range []string{layout.LogStartFile, layout.CleanerFile} {
		if err := s.checkpoint(f.logDir, name); err != nil {
			return err
		}
	}
	// Both logs will briefly have the partition's name. After a crash, the marker tells them apart.
	err := writeFutureMarker(next.fs, next.path().get())
	// A missing future log means that the move was canceled.
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return next.handleIOError("moving", err)
	}
	return err
}

func writeFutureMarker(fsys vfs.FS, dir string) error {
	path := filepath.Join(dir, futureMarkerFile)
	if _, err := fsys.Stat(path); err == nil {
		return nil
	}
	return errors.Join(layout.WriteInPlace(fsys, path, nil, false), fsys.SyncDir(dir))
}

func removeFutureMarker(fsys vfs.FS, dir string) error {
	err := fsys.Remove(filepath.Join(dir, futureMarkerFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, fsys.SyncDir(dir))
}

// ReplaceCurrentWithFuture completes a move by switching the log to the files of its caught-up
// future log. The caller must block appends. The old directory is deleted, but active readers keep
// their files. An error before the switch leaves the log in its old directory.
//
// A crash at any step leaves a current log with every record. The marked future log is renamed
// first, then the old directory, and only then is the marker removed and appending resumed.
func (s *Store) ReplaceCurrentWithFuture(tp TopicPartition) error {
	if err := s.PrepareMove(tp); err != nil {
		return err
	}
	l := s.Log(tp)
	next := s.lookupFuture(tp).log
	source := l.logDir()
	deleted := filepath.Join(source.path, tp.SuffixedDirName(layout.DeleteDirSuffix))
	defer l.lockWrites()()
	if err := l.checkOnline(); err != nil {
		return err
	}
	if l.leo.Load() != next.leo.Load() {
		return fmt.Errorf("moving %s: %w: future log ends at %d, current log at %d",
			tp, errFutureNotCaughtUp, next.leo.Load(), l.leo.Load())
	}
	if err := l.leaveJournal(); err != nil {
		return err
	}
	unlock := next.lockWrites() // The future log has no readers.
	err := next.renameDir(next.location.Load(), filepath.Join(next.Dir(), tp.DirName()))
	unlock()
	if err != nil {
		return next.handleIOError("moving", err)
	}
	from := l.location.Load()
	l.adoptFutureLog(next)
	source.logCount.Add(-1)
	l.logDir().logCount.Add(1)
	s.unregisterFuture(tp)
	if err := l.snapshotProducersAtEnd(); err != nil {
		return err
	}
	l.recoverySnapshot = l.leo.Load()
	if err := l.renameDir(from, deleted); err != nil {
		source.markOffline(fmt.Errorf("renaming %s, which was moved to %s: %w", tp, l.Dir(), err))
	} else {
		deleted = from.get() // The name may have been shortened.
		delay := l.config.Load().FileDeleteDelay
		s.scheduleDirDeletion(source, tp, deleted, delay)
	}
	if err := removeFutureMarker(l.fs, l.path().get()); err != nil {
		return l.handleIOError("moving", err)
	}
	l.logger.Info("moved log to another log directory", "from", source.path, "to", l.Dir())
	return nil
}

func (l *Log) renameDir(location *logLocation, to string) error {
	to, err := l.renameWhenIdle(location, to)
	if err != nil {
		return err
	}
	location.set(to)
	return l.fs.SyncDir(location.logDir.path)
}

// adoptFutureLog takes over the files of next and closes next. It keeps the producer state and high
// watermark of l, which are at least as complete. The caller must hold flushMu and appendMu.
func (l *Log) adoptFutureLog(next *Log) {
	l.assertLeftJournal("moving")
	defer l.beginTruncation()() // Readers and the cleaner must treat the switch like a truncation.
	defer next.lockWrites()()
	next.markClosed()
	next.producers.Release()
	old := l.segments()
	segments := next.segments()
	for _, s := range segments {
		s.indexMu.Lock()
		if s.txnIndex != nil {
			s.txnIndex.SetPath(s.filePath(layout.TxnIndexSuffix))
		}
		s.indexMu.Unlock()
	}
	l.location.Store(next.location.Load())
	l.epochs.AdoptFile(filepath.Join(l.path().get(), layout.EpochsFile), next.epochs)
	l.logStart.Store(max(l.logStart.Load(), next.logStart.Load()))
	l.flushedStart.Store(0) // Only a flush in the new directory raises it again.
	l.recoveryPoint.Store(next.recoveryPoint.Load())
	l.journaledEnd.Store(0)
	l.dirDirty.Store(next.dirDirty.Load())
	l.cleanedTo.Store(next.cleanedTo.Load())
	l.dirDurable = next.dirDurable
	l.lastSnapshot = -1
	l.manifest.exists = next.manifest.exists
	l.manifest.checksum = next.manifest.checksum
	l.manifest.current.Store(false)
	l.setSegments(segments)
	for _, s := range old {
		s.log.close()
	}
}
