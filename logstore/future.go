package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"

	"minikafka/internal/vfs"
)

// futureLog is the destination replica of a move between log directories (AlterReplicaLogDirs),
// stored in <topic>-<partition>.<32 hex>-future. It never serves clients. log is nil until
// FutureLog loads it.
type futureLog struct {
	disk *logDir
	path string
	checkpointed
	load sync.Once // Also consumed to prevent a later load.
	log  *Log
}

// futureMarkerFile marks a future log that is about to be renamed to the partition's directory
// name. The partition then briefly exists in two log directories, and after a crash the marker
// identifies the future log. Loading a log removes the marker, because the log may then receive new
// records.
const copyMarker = ".copy"

func newFuture(d *logDir, path string, c checkpointed) *futureLog {
	c.clean, c.intact = false, false // Future logs always get a full recovery.
	return &futureLog{disk: d, path: path, checkpointed: c}
}

// recoverInterruptedMove handles duplicate logs left by a crash in ReplaceCurrentWithFuture. If
// exactly one has the marker file, it renames that log back to a future log so that the move
// resumes, and returns it.
func (s *Store) copied(tp TopicPartition, logs ...*unloadedLog) (copied *unloadedLog) {
	for _, u := range logs {
		if _, err := s.o.FS.Stat(filepath.Join(u.disk.path, tp.dirName(), copyMarker)); err != nil {
			continue
		}
		if copied != nil {
			return nil
		}
		copied = u
	}
	if copied != nil {
		path := filepath.Join(copied.disk.path, tp.suffixedDirName(futureDirSuffix))
		err := s.o.FS.Rename(filepath.Join(copied.disk.path, tp.dirName()), path)
		// Otherwise a power failure could undo the rename after the marker is removed.
		if err == nil {
			err = s.o.FS.SyncDir(copied.disk.path)
		}
		if err != nil {
			copied.disk.fail(err)
		}
		s.futures[tp] = newFuture(copied.disk, path, copied.checkpointed)
	}
	return copied
}

// FutureLogs returns the future logs that are loaded.
func (s *Store) Copies() (list []*Log) {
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
func (s *Store) Futures() map[TopicPartition]UUID {
	s.mu.RLock()
	defer s.mu.RUnlock()
	ids := make(map[TopicPartition]UUID, len(s.futures))
	for tp, f := range s.futures {
		ids[tp] = f.disk.id
	}
	return ids
}

func (s *Store) future(tp TopicPartition) *futureLog {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.futures[tp]
}

// FutureLog returns the partition's future log, or nil if there is none or its directory is
// offline. The first call loads the log, which may be corrupt.
func (s *Store) Future(tp TopicPartition) *Log {
	f := s.future(tp)
	if f == nil {
		return nil
	}
	f.load.Do(func() {
		l := s.loadLog(f.disk, tp, filepath.Base(f.path), f.checkpointed, s.o.DefaultConfig)
		s.mu.Lock()
		defer s.mu.Unlock()
		f.log = l
	})
	return f.log
}

// FutureDir returns the log directory of the partition's future log, or "" if there is none.
func (s *Store) FutureDir(tp TopicPartition) string {
	if f := s.future(tp); f != nil {
		return f.disk.path
	}
	return ""
}

// CreateFuture creates an empty future log for l in dir. Compaction of l is paused until the move
// ends, because otherwise a record could be copied without its tombstone.
func (s *Store) CreateFuture(l *Log, dir string) (*Log, error) {
	d := s.dirAt(dir)
	if err := s.forget(d, l.tp); err != nil {
		return nil, err
	}
	next := s.newLog(l.tp, filepath.Join(d.path, l.tp.suffixedDirName(futureDirSuffix)), d, *l.config.Load())
	next.topicID = l.topicID
	if err := next.create(); err != nil {
		return nil, next.ioFailed("creating the future log of", err)
	}
	f := &futureLog{disk: d, path: next.path().get(), log: next}
	f.load.Do(func() {})
	s.mu.Lock()
	s.futures[l.tp] = f
	s.mu.Unlock()
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	l.cutting()() // Abort any compaction in progress.
	return next, nil
}

// dirByPath returns the log directory with the given path, or nil.
func (s *Store) dirAt(path string) *logDir {
	for _, d := range s.dirs[:len(s.o.Dirs)] {
		if d.path == path {
			return d
		}
	}
	return nil
}

// PromoteFuture makes the future log the current log of a partition that has no current log.
func (s *Store) PromoteFuture(tp TopicPartition) error {
	f := s.takeFuture(tp)
	if f == nil {
		return nil
	}
	if err := s.moveFuture(f, tp.dirName()); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unloaded[tp] = &unloadedLog{disk: f.disk, checkpointed: f.checkpointed}
	return nil
}

// MarkFutureStray renames the partition's future log, if any, with the -stray suffix.
func (s *Store) PutFutureAside(tp TopicPartition) error {
	f := s.takeFuture(tp)
	if f == nil {
		return nil
	}
	return s.moveFuture(f, tp.suffixedDirName(strayDirSuffix))
}

// DeleteFuture deletes the partition's future log, if any, after the partition is deleted or the
// move is canceled. A future log in an offline directory is only unregistered.
func (s *Store) DeleteFuture(tp TopicPartition) error {
	f := s.takeFuture(tp)
	if f == nil {
		return nil
	}
	name := tp.suffixedDirName(deleteDirSuffix)
	if err := s.moveFuture(f, name); err != nil {
		return err
	}
	path := filepath.Join(f.disk.path, name)
	s.bg.after(0, path, s.removeLater(f.disk, tp, path))
	return nil
}

func (s *Store) takeFuture(tp TopicPartition) *futureLog {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.futures[tp]
	delete(s.futures, tp)
	return f
}

func (s *Store) moveFuture(f *futureLog, name string) error {
	f.load.Do(func() {})
	path := filepath.Join(f.disk.path, name)
	if err := f.disk.usable(); err != nil {
		return err
	}
	var err error
	if f.log == nil {
		err = s.o.FS.Rename(f.path, path)
	} else if err := f.log.retire(path); err != nil {
		return err
	}
	if err == nil { // Otherwise a power failure could restore the future log.
		err = s.o.FS.SyncDir(f.disk.path)
	}
	if err != nil {
		f.disk.fail(err)
		return f.disk.usable()
	}
	return nil
}

// errFutureNotCaughtUp means that the caller tried to complete a move too early.
var errNotCopied = errors.New("future log and current log have different end offsets")

// PrepareMove makes the future log durable. Calling it in advance shortens the time for which
// ReplaceCurrentWithFuture blocks appends.
func (s *Store) PrepareMove(tp TopicPartition) error {
	l, f := s.Log(tp), s.future(tp)
	if l == nil || f == nil || f.log == nil {
		return fmt.Errorf("moving %s: %w", tp, fs.ErrNotExist)
	}
	next := f.log
	next.cleanedTo.Store(max(l.cleanedTo.Load(), next.cleanedTo.Load()))
	next.SetHighWatermark(l.HighWatermark())
	// The log start offset may have advanced since the last copy.
	if err := next.moveLogStart(min(l.LogStartOffset(), next.HighWatermark())); err != nil {
		return err
	}
	if err := next.Flush(); err != nil {
		return err
	}
	for _, name := range []string{logStartFile, cleanerFile} {
		if err := s.checkpoint(f.disk, name); err != nil {
			return err
		}
	}
	err := mark(next)
	// A missing future log means that the move was canceled.
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return next.ioFailed("moving", err)
	}
	return err
}

func mark(next *Log) error {
	path := filepath.Join(next.path().get(), copyMarker)
	if _, err := next.fs.Stat(path); err == nil {
		return nil
	}
	return errors.Join(writeInPlace(next.fs, path, nil, false), next.fs.SyncDir(next.path().get()))
}

func unmark(l *Log) error {
	dir := l.path().get()
	err := l.fs.Remove(filepath.Join(dir, copyMarker))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, l.fs.SyncDir(dir))
}

// ReplaceCurrentWithFuture completes a move by switching the log to the files of its caught-up
// future log. The caller must block appends. The old directory is deleted, but active readers keep
// their files. An error before the switch leaves the log in its old directory.
//
// A crash at any step leaves a current log with every record. The marked future log is renamed
// first, then the old directory, and only then is the marker removed and appending resumed.
func (s *Store) MakeCurrent(tp TopicPartition) error {
	if err := s.PrepareMove(tp); err != nil {
		return err
	}
	l, next := s.Log(tp), s.future(tp).log
	source := l.disk()
	deleted := filepath.Join(source.path, tp.suffixedDirName(deleteDirSuffix))
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	if l.leo.Load() != next.leo.Load() {
		return fmt.Errorf("moving %s: %w: %d and %d", tp, errNotCopied, next.leo.Load(), l.leo.Load())
	}
	if err := next.rename(tp.dirName()); err != nil {
		return next.ioFailed("moving", err)
	}
	from := l.place.Load()
	l.become(next)
	s.takeFuture(tp)
	if end := l.leo.Load(); end > l.logStart.Load() {
		if err := l.snapshotProducers(end); err != nil {
			return l.ioFailed("writing a producer snapshot of", err)
		}
		l.progressAt = end
	}
	if err := renameDir(l.fs, from, deleted); err != nil {
		source.fail(fmt.Errorf("renaming %s, which was moved to %s: %w", tp, l.Dir(), err))
	} else {
		s.bg.after(l.config.Load().FileDeleteDelay, deleted, s.removeLater(source, tp, deleted))
	}
	if err := unmark(l); err != nil {
		return l.ioFailed("moving", err)
	}
	l.logger.Info("moved log to another log directory", "from", source.path, "to", l.Dir())
	return nil
}

// rename renames the partition directory within its log directory. The log must have no readers.
func (l *Log) rename(name string) error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return renameDir(l.fs, l.place.Load(), filepath.Join(l.disk().path, name))
}

func renameDir(fsys vfs.FS, at *place, to string) error {
	if err := fsys.Rename(at.get(), to); err != nil {
		return err
	}
	at.set(to)
	return fsys.SyncDir(at.disk.path)
}

// adoptFutureLog takes over the files of next and closes next. It keeps the producer state and high
// watermark of l, which are at least as complete. The caller must hold flushMu and appendMu.
func (l *Log) become(next *Log) {
	defer l.cutting()()
	next.flushMu.Lock()
	defer next.flushMu.Unlock()
	next.appendMu.Lock()
	defer next.appendMu.Unlock()
	next.offline.CompareAndSwap(nil, &offlineError{errClosed})
	old, segments := l.segments(), next.segments()
	for _, s := range segments {
		s.indexMu.Lock()
		s.aborted = nil // The cached index refers to the old path.
		s.indexMu.Unlock()
	}
	l.place.Store(next.place.Load())
	l.epochs.moved(filepath.Join(l.path().get(), epochsFile), next.epochs)
	l.logStart.Store(max(l.logStart.Load(), next.logStart.Load()))
	l.recoveryPoint.Store(next.recoveryPoint.Load())
	l.newFiles.Store(next.newFiles.Load())
	l.cleanedTo.Store(next.cleanedTo.Load())
	l.dirDurable, l.lastSnapshot = next.dirDurable, -1
	l.list.Store(&segments)
	for _, s := range old {
		s.log.close()
	}
}
