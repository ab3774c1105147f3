package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// Committed records that a follower must truncate may be the last copy, so they are set aside as
// segment files in the log directory itself, where Apache Kafka ignores them. Only an operator deletes
// these files. Entire segments are renamed, so a truncation needs space for at most one segment.

// setAsideSuffix ends the name of a file with set-aside records. The name starts with the base offset,
// as dump-log requires.
const setAsideSuffix = ".truncated" + logSuffix

// setAsideFiles lists the files with set-aside records.
type setAsideFiles struct {
	mu    sync.Mutex
	paths []string // Sorted, and replaced on each change.
}

func (f *setAsideFiles) update(change func(paths []string) []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.paths = slices.Compact(slices.Sorted(slices.Values(change(slices.Clone(f.paths)))))
}

// SetAsideFiles returns the sorted paths of the files that hold truncated committed records. It
// performs no I/O, so it lists a deleted file for up to 5 s. The caller must not modify the result.
func (s *Store) SetAsideFiles() []string {
	s.setAside.mu.Lock()
	defer s.setAside.mu.Unlock()
	return s.setAside.paths
}

// noteSetAsideFile registers path if it is a file with set-aside records.
func (s *Store) noteSetAsideFile(path string) {
	if strings.HasSuffix(path, setAsideSuffix) {
		s.setAside.update(func(paths []string) []string { return append(paths, path) })
	}
}

// forgetDeletedSetAsideFiles is a periodic task that notices the files that an operator has deleted.
func (s *Store) forgetDeletedSetAsideFiles(time.Time) {
	for _, path := range s.SetAsideFiles() {
		dir := s.dirContaining(path)
		if !dir.acceptsPeriodicWrites() {
			continue
		}
		s.scheduler.runInDir(dir, path, func() {
			if _, err := s.opts.FS.Stat(path); errors.Is(err, fs.ErrNotExist) {
				s.setAside.update(func(paths []string) []string {
					return slices.DeleteFunc(paths, func(other string) bool { return other == path })
				})
			}
		})
	}
}

// TruncateAndSetAside is like TruncateTo, but keeps the records at and above offset in files that
// Store.SetAsideFiles lists. It returns ErrDiskFull, and truncates nothing, if there is no space for them.
func (l *Log) TruncateAndSetAside(offset int64) error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if l.checkOnline() != nil || offset >= l.leo.Load() {
		return l.truncateToLocked(offset)
	}
	segments := l.segments().startingAt(offset)
	if err := l.copyTail(segments[0], offset); err != nil {
		return err
	}
	for _, s := range segments[1:] {
		if s.size.Load() > 0 {
			s.setAsidePath = l.setAsidePath(s.base)
		}
	}
	err := l.truncateToLocked(offset)
	for _, s := range segments[1:] {
		if s.log.isRemoved() {
			l.scheduler.store.noteSetAsideFile(s.setAsidePath)
		}
		s.setAsidePath = ""
	}
	return err
}

// setAsidePath returns the file for the records from base onward. The topic ID and the leader epoch of
// the last record identify these records, so a repeated attempt overwrites its own file and no other.
func (l *Log) setAsidePath(base int64) string {
	const maxTopicLength = 160 // Keeps the name within maxFileNameLength.
	tp := TopicPartition{l.tp.Topic[:min(len(l.tp.Topic), maxTopicLength)], l.tp.Partition}
	name := fmt.Sprintf("%020d.%s.%s.%d%s", base, tp, formatUUID(l.topicID), l.EpochAt(l.leo.Load()-1), setAsideSuffix)
	return filepath.Join(l.logDir().path, name)
}

// copyTail durably sets aside the batches of s from the one that contains offset onward.
func (l *Log) copyTail(s *segment, offset int64) error {
	f, err := s.log.acquire(false)
	if err != nil {
		return l.handleReadError(err)
	}
	defer s.log.release()
	size := s.size.Load()
	first, found, err := s.findBatch(f, offset, size)
	if err != nil {
		return l.handleReadError(err)
	}
	if !found {
		return nil
	}
	// The copy must fail on a full disk, because waiting for space would block the fetcher. It may use half
	// of the reserve, so that a short tail does not prevent a replica on a full disk from following.
	dir := l.logDir()
	if free, err := dir.availableBytes(); err == nil && size-first.position > free+dir.space.reserve.Load()/2 {
		return fmt.Errorf("%w: setting aside committed records of %s needs %d bytes",
			ErrDiskFull, l.tp, size-first.position)
	}
	fsys := l.scheduler.store.retry.FS
	path := l.setAsidePath(first.baseOffset)
	out, err := fsys.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err == nil {
		buf := make([]byte, min(ioChunkSize, size-first.position))
		for position := first.position; position < size && err == nil; position += int64(len(buf)) {
			buf = buf[:min(int64(len(buf)), size-position)]
			if err = readFull(f, buf, position); err == nil {
				_, err = out.WriteAt(buf, position-first.position)
			}
		}
		err = errors.Join(err, out.Sync(), out.Close(), fsys.SyncDir(l.logDir().path))
	}
	switch {
	case isExhaustion(err):
		_ = fsys.Remove(path) // The next attempt overwrites the file anyway.
		return fmt.Errorf("%w: setting aside committed records of %s: %w", ErrDiskFull, l.tp, err)
	case err != nil:
		return l.handleIOError("setting aside committed records of", err)
	}
	l.scheduler.store.noteSetAsideFile(path)
	return nil
}

// moveAside durably renames the .log file to setAsidePath.
func (s *segment) moveAside() error {
	fsys := s.log.cache.fs
	if err := syncFile(fsys, s.filePath(logSuffix)); err != nil {
		return err
	}
	if err := fsys.Rename(s.filePath(logSuffix), s.setAsidePath); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(s.setAsidePath))
}
