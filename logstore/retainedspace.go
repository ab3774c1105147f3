package logstore

import (
	"io/fs"
	"slices"

	"minikafka/internal/deletedtopic"
	"minikafka/internal/vfs"
)

// Retained logs count as free space, so they must give way to every other use:
//
//   - In the background, a directory keeps a headroom of bytes and inodes, so that other processes find space
//     and appends rarely wait for a removal. Held logs are exempt.
//   - A write that would use the disk reserve, or that fails for lack of space, evicts logs until it fits. That
//     includes held logs, and the logs of other directories on the same volume.
//
// A directory is therefore marked as full only if it has no retained log left.

const (
	// The headroom is headroomBytes and headroomInodes, but at most 1/headroomDivisor of the file system.
	headroomBytes, headroomInodes, headroomDivisor = 1 << 30, 100_000, 20
	// maxRetainedLogs limits a directory's retained logs, of which each needs about 250 bytes of memory and
	// 6 inodes. The logs of the latest deletion are exempt.
	maxRetainedLogs = 20_000
)

// evictionCause is a reason for removing retained logs before they expire.
type evictionCause struct {
	text         string
	evictsHeld   bool
	sparesLatest bool
}

//nolint:gochecknoglobals // read-only table
var (
	diskFull    = evictionCause{text: "the disk is full", evictsHeld: true}
	lowOnSpace  = evictionCause{text: "the disk is low on space"}
	lowOnInodes = evictionCause{text: "the disk is low on inodes"}
	tooManyLogs = evictionCause{text: "too many deleted logs are retained", sparesLatest: true}
)

// evictOldest removes the oldest log of d that cause allows, preferring logs that are not held. It returns the
// log's size, and false if there is none. The caller holds d.retained.evictMu.
func (s *Store) evictOldest(d *logDir, cause evictionCause) (bytes int64, ok bool) {
	s.loadRetained(d)
	r, now := &d.retained, s.opts.Clock.Now()
	r.mu.Lock()
	i := slices.IndexFunc(r.logs, func(l *retainedLog) bool { return !l.heldUntil.After(now) })
	if i < 0 && cause.evictsHeld && len(r.logs) > 0 {
		i = 0
	}
	if i < 0 || cause.sparesLatest && r.logs[i].key.ID == r.logs[len(r.logs)-1].key.ID {
		r.mu.Unlock()
		return 0, false
	}
	l := r.logs[i]
	r.logs = slices.Delete(r.logs, i, i+1)
	r.mu.Unlock()
	if l.key.ID != r.lastEvicted || l.key.ID == (deletedtopic.ID{}) {
		r.lastEvicted = l.key.ID
		d.logger.Warn("evicting the logs of a deleted topic; they can no longer be restored from this broker",
			"topic", l.topic.Value(), "topicID", l.key.ID.String(), "dir", d.path, "reason", cause.text)
	}
	_ = s.removeRetainedFiles(d, l) // The error is logged.
	r.bytes.Add(-l.bytes)
	r.count.Add(-1) // A writer that sees no logs does not wait for evictMu, so this follows the removal.
	r.evictions.Add(1)
	return l.bytes, true
}

// evictBytes evicts logs of d until at least the given number of bytes is available beyond the disk reserve.
func (s *Store) evictBytes(d *logDir, bytes int64, cause evictionCause) {
	d.retained.evictMu.Lock()
	defer d.retained.evictMu.Unlock()
	// Some file systems report freed space late, so the evicted bytes are counted too.
	free, err := d.availableBytes()
	for err == nil && free < bytes {
		freed, ok := s.evictOldest(d, cause)
		if !ok {
			return
		}
		reported, _ := d.availableBytes() // It is 0 after an error.
		free = max(free+freed, reported)
	}
}

// restoreHeadroom evicts logs of d until it has its headroom.
func (s *Store) restoreHeadroom(d *logDir) {
	if total, _, err := d.fs.Space(d.path); err == nil {
		s.evictBytes(d, min(headroomBytes, total/headroomDivisor), lowOnSpace)
	}
	s.evictWhile(d, diskFull, d.health.full.Load)
	s.evictWhile(d, tooManyLogs, func() bool { return d.retained.count.Load() > s.maxRetainedLogs })
	s.evictWhile(d, lowOnInodes, func() bool {
		total, free := s.countInodes(s.opts.FS, d.path)
		return free < min(headroomInodes, total/headroomDivisor)
	})
}

func (s *Store) evictWhile(d *logDir, cause evictionCause, isShort func() bool) {
	for ok := true; ok && isShort(); {
		d.retained.evictMu.Lock()
		_, ok = s.evictOldest(d, cause)
		d.retained.evictMu.Unlock()
	}
}

// retainsOnVolumeOf reports whether evicting the logs of d can free space for other.
func (d *logDir) retainsOnVolumeOf(other *logDir) bool {
	return d.retained.count.Load() > 0 && (d == other || d.volume != "" && d.volume == other.volume) &&
		d.checkOnline() == nil
}

// reclaimBytes is like availableBytes, but first evicts retained logs if fewer than needed bytes are available.
func (d *logDir) reclaimBytes(needed int64, cause evictionCause) (int64, error) {
	free, err := d.availableBytes()
	if err != nil || free >= needed || d.store == nil {
		return free, err
	}
	for _, other := range d.store.dirs {
		if other.retainsOnVolumeOf(d) {
			d.store.evictBytes(other, needed, cause)
		}
	}
	return d.availableBytes()
}

// evictingFS repeats the operations that fail for lack of space, as long as a retained log can be evicted. That
// covers the shortages that the free space does not show, such as a quota or a lack of inodes.
type evictingFS struct {
	vfs.FS
	store *Store
}

// evictFor reports whether an operation on path that returned err should be repeated, because a log was evicted.
func (e *evictingFS) evictFor(path string, err error) bool {
	if err == nil || !vfs.IsDiskFull(err) {
		return false
	}
	target := e.store.dirContaining(path)
	return target != nil && slices.ContainsFunc(e.store.dirs, func(d *logDir) bool {
		if !d.retainsOnVolumeOf(target) {
			return false
		}
		evictions := d.retained.evictions.Load()
		d.retained.evictMu.Lock()
		defer d.retained.evictMu.Unlock()
		if d.retained.evictions.Load() != evictions {
			return true
		}
		_, ok := e.store.evictOldest(d, diskFull)
		return ok
	})
}

func (e *evictingFS) do(path string, op func() error) error {
	for {
		if err := op(); !e.evictFor(path, err) {
			return err
		}
	}
}

func (e *evictingFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	for {
		f, err := e.FS.OpenFile(name, flag, perm)
		if err == nil {
			return &evictingFile{f, e}, nil
		}
		if !e.evictFor(name, err) {
			return nil, err
		}
	}
}

func (e *evictingFS) Rename(from, to string) error {
	return e.do(to, func() error { return e.FS.Rename(from, to) })
}

func (e *evictingFS) Mkdir(name string, perm fs.FileMode) error {
	return e.do(name, func() error { return e.FS.Mkdir(name, perm) })
}

func (e *evictingFS) MkdirAll(name string, perm fs.FileMode) error {
	return e.do(name, func() error { return e.FS.MkdirAll(name, perm) })
}

type evictingFile struct {
	vfs.File
	fs *evictingFS
}

func (f *evictingFile) WriteAt(p []byte, off int64) (int, error) {
	for {
		n, err := f.File.WriteAt(p, off)
		if err == nil || !f.fs.evictFor(f.Name(), err) {
			return n, err
		}
	}
}
