package logstore

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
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

// Committed records that a follower must truncate may be the last copy, so they are set aside as
// segment files in the log directory itself, where Apache Kafka ignores them. A loss report accompanies
// them, and only an operator deletes them. Entire segments are renamed, so a truncation needs space for at most
// one segment.
//
// A restarted replica cannot tell whether the records above its checkpointed high watermark were
// committed. After an ordinary crash the leader lacks them because they were not. After an unclean
// election, or if the only eligible replica lost records, they may have been. Such diverged records are
// kept in the same way, but are not reported as a fault, and are deleted automatically.

// setAsideSuffix ends the name of a file with set-aside records. The name starts with the base offset,
// as dump-log requires.
const setAsideSuffix = ".truncated" + layout.LogSuffix

// divergedSuffix ends the name of a file with diverged records. It follows the time of the truncation, in
// Unix seconds.
const divergedSuffix = ".diverged" + layout.LogSuffix

// divergedRetention is how long diverged records are kept. It equals the default retention of a topic.
const divergedRetention = 7 * 24 * time.Hour

// setAsideFiles lists the files with set-aside records.
type setAsideFiles struct {
	mu    sync.Mutex
	paths []string // Sorted, and replaced on each change.
}

func (f *setAsideFiles) update(change func(paths []string) []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	changed := change(slices.Clone(f.paths))
	f.paths = slices.Compact(slices.Sorted(slices.Values(changed)))
}

func (f *setAsideFiles) list() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.paths
}

func (f *setAsideFiles) remove(path string) {
	f.update(func(paths []string) []string {
		return slices.DeleteFunc(paths, func(other string) bool { return other == path })
	})
}

// SetAsideFiles returns the sorted paths of the files that hold truncated committed records, and of those
// for which IsLossFile is true. It performs no I/O, so it lists a deleted file for up to 5 s. The caller must
// not modify the result.
func (s *Store) SetAsideFiles() []string { return s.env.aside.reported.list() }

// setAsideIndex lists the files with removed records, and the loss reports, in the directories of a store.
type setAsideIndex struct{ reported, diverged setAsideFiles }

// add registers path if it is a file with set-aside or diverged records.
func (x *setAsideIndex) add(path string) {
	add := func(paths []string) []string { return append(paths, path) }
	switch {
	case strings.HasSuffix(path, setAsideSuffix), strings.HasSuffix(path, lossSuffix):
		x.reported.update(add)
	case strings.HasSuffix(path, divergedSuffix):
		x.diverged.update(add)
	}
}

// forgetDeletedSetAsideFiles is a periodic task that notices the files that an operator has deleted.
func (s *Store) forgetDeletedSetAsideFiles(time.Time) {
	for _, path := range s.SetAsideFiles() {
		dir := s.dirs.containing(path)
		if !dir.acceptsPeriodicWrites() {
			continue
		}
		s.scheduler.runInDir(dir, path, func() {
			if _, err := s.opts.FS.Stat(path); errors.Is(err, fs.ErrNotExist) {
				s.env.aside.reported.remove(path)
			}
		})
	}
}

// deleteDivergedFiles is a periodic task that deletes the diverged records that have expired or occupy a
// full disk.
func (s *Store) deleteDivergedFiles(time.Time) {
	for _, path := range s.env.aside.diverged.list() {
		dir := s.dirs.containing(path)
		stamp := strings.TrimPrefix(filepath.Ext(strings.TrimSuffix(path, divergedSuffix)), ".")
		seconds, err := strconv.ParseInt(stamp, 10, 64)
		age := s.opts.Clock.Now().Sub(time.Unix(seconds, 0))
		isExpired := age >= divergedRetention && s.opts.IsClockTrusted()
		isDue := isExpired || dir.health.full.Load()
		if err != nil || dir.state() >= DirStalled || !isDue {
			continue
		}
		s.scheduler.runInDir(dir, path, func() {
			if err := s.retry.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				dir.logger.Warn("failed to delete diverged records", "file", path, "error", err)
			}
			s.env.aside.diverged.remove(path)
		})
	}
}

// truncateAndKeepDiverged implements KeepDiverged.
func (l *Log) truncateAndKeepDiverged(offset int64) error {
	suffix := fmt.Sprintf(".%d%s", l.clock.Now().Unix(), divergedSuffix)
	err := l.truncateAndKeep(offset, suffix)
	switch {
	case errors.Is(err, ErrDiskFull):
		l.logger.Warn("no disk space to keep diverged records that are not known to be committed", "offset", offset)
		return l.Truncate(offset, Discard)
	case err != nil:
		return err
	}
	l.logger.Info("keeping diverged records that are not known to be committed", "offset", offset,
		"files", filepath.Join(l.Dir(), "*"+suffix), "retention", divergedRetention)
	return nil
}

// truncateAndKeep truncates the log, and moves the records to files whose names end in suffix. The tail
// of the segment that contains offset is copied. The later segments get a setAsidePath, so that the
// truncation renames them instead of deleting them.
func (l *Log) truncateAndKeep(offset int64, suffix string) error {
	defer l.lockWrites()()
	if l.checkOnline() != nil || offset >= l.leo.Load() {
		return l.truncateToLocked(offset)
	}
	segments := l.segments().startingAt(offset)
	if err := l.copyTail(segments[0], offset, suffix); err != nil {
		return err
	}
	if suffix == setAsideSuffix { // These records were committed, unlike diverged ones.
		l.lossReports().reportEnd(offset, fmt.Errorf("it had to truncate a log that ended at offset %d", l.leo.Load()))
	}
	later := segments[1:]
	defer func() {
		for _, s := range later {
			if s.log.isRemoved() {
				l.env.aside.add(s.setAsidePath)
			}
			s.setAsidePath = ""
		}
	}()
	for _, s := range later {
		if s.size.Load() == 0 {
			continue
		}
		path, err := l.setAsidePath(s.base, suffix, s.filePath(layout.LogSuffix), 0 /* start */)
		if err != nil {
			return err
		}
		s.setAsidePath = path
	}
	return l.truncateToLocked(offset)
}

// setAsidePath returns the file for the records from base onward, which begin at position start of the file
// source. It returns an existing file only if that holds a prefix of these bytes, so a repeated attempt
// overwrites its own file and no other.
func (l *Log) setAsidePath(base int64, suffix, source string, start int64) (string, error) {
	stem := fmt.Sprintf("%s.%d", setAsideStem(l.logDir(), l.tp, l.topicID, base), l.EpochAt(l.leo.Load()-1))
	path := stem + suffix
	for n := 2; ; n++ {
		info, err := l.fs.Stat(path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return path, nil
		case err != nil:
			return "", l.handleIOError("setting aside committed records of", err)
		case isCopyOf(l.fs, path, info.Size(), source, start):
			return path, nil
		}
		path = fmt.Sprintf("%s_%d%s", stem, n, suffix)
	}
}

// isCopyOf reports whether the first size bytes at path equal those of source from position start. It
// returns false after an error.
func isCopyOf(fsys vfs.FS, path string, size int64, source string, start int64) bool {
	copied, err := fsys.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return false
	}
	defer func() { _ = copied.Close() }() // The file is only read.
	original, err := fsys.OpenFile(source, os.O_RDONLY, 0)
	if err != nil {
		return false
	}
	defer func() { _ = original.Close() }() // The file is only read.
	got := make([]byte, min(segmentfile.IOChunkSize, size))
	want := make([]byte, len(got))
	for position := int64(0); position < size; position += int64(len(got)) {
		n := min(int64(len(got)), size-position)
		err := errors.Join(
			segmentfile.ReadFull(copied, got[:n], position),
			segmentfile.ReadFull(original, want[:n], start+position),
		)
		if err != nil || !bytes.Equal(got[:n], want[:n]) {
			return false
		}
	}
	return true
}

// copyTail durably sets aside the batches of s from the one that contains offset onward.
func (l *Log) copyTail(s *segment, offset int64, suffix string) error {
	f, err := s.log.acquire()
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
	path, err := l.setAsidePath(first.BaseOffset, suffix, s.filePath(layout.LogSuffix), first.Position)
	if err != nil {
		return err
	}
	return l.copyAside(f, first.Position, size, path)
}

// copyAside durably copies the bytes [start, size) of f to a new file at path.
func (l *Log) copyAside(f vfs.File, start, size int64, path string) error {
	// The copy must fail on a full disk, because waiting for space would block the fetcher. It may use half
	// of the reserve, so that a short tail does not prevent a replica on a full disk from following.
	dir := l.logDir()
	free, err := dir.availableBytes()
	if err == nil && size-start > free+dir.space.reserve.Load()/2 {
		return fmt.Errorf("%w: setting aside committed records of %s needs %d bytes",
			ErrDiskFull, l.tp, size-start)
	}
	fsys := l.env.retry.FS // The underlying file system, which does not retry.
	out, err := fsys.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, recordFileMode)
	if err == nil {
		err = copyRange(out, f, start, size)
		err = errors.Join(err, out.Sync(), out.Close(), fsys.SyncDir(l.logDir().path))
	}
	switch {
	case isExhaustion(err):
		_ = fsys.Remove(path) // The next attempt overwrites the file anyway.
		return fmt.Errorf("%w: setting aside committed records of %s: %w", ErrDiskFull, l.tp, err)
	case err != nil:
		return l.handleIOError("setting aside committed records of", err)
	}
	l.env.aside.add(path)
	return nil
}

// copyRange copies the bytes [start, end) of src to the beginning of dst.
func copyRange(dst, src vfs.File, start, end int64) error {
	buf := make([]byte, min(segmentfile.IOChunkSize, end-start))
	for position := start; position < end; position += int64(len(buf)) {
		buf = buf[:min(int64(len(buf)), end-position)]
		if err := segmentfile.ReadFull(src, buf, position); err != nil {
			return err
		}
		if _, err := dst.WriteAt(buf, position-start); err != nil {
			return err
		}
	}
	return nil
}

// moveAside durably renames the .log file to setAsidePath.
func (s *segment) moveAside() error {
	fsys := s.log.cache.fs
	if err := layout.SyncFile(fsys, s.filePath(layout.LogSuffix)); err != nil {
		return err
	}
	if err := fsys.Rename(s.filePath(layout.LogSuffix), s.setAsidePath); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(s.setAsidePath))
}
