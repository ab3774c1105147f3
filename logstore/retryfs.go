package logstore

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/layout"
)

// exhaustionBackoff is the delay before an operation that lacked a resource is retried.
const exhaustionBackoff = 50 * time.Millisecond

// retryFS retries operations that fail for lack of disk space or file descriptors. A roll, swap or
// truncation cannot be abandoned halfway, but each of its steps can be repeated, so the shortage
// becomes a delay. CheckDirs reports a long delay as a stall.
//
// Writes that can be abandoned fail instead, so that they do not block the deletions that free
// space: appends to partition logs, compaction output and periodic checkpoints.
type retryFS struct {
	vfs.FS
	dirs    dirList
	files   *fileCache
	enabled atomic.Bool
	// abandoned holds the directory names of the logs that are about to be deleted, as keys.
	abandoned sync.Map
}

// FS returns the file system for the metadata log, on which SetRetries also takes effect.
func (s *Store) FS() vfs.FS { return s.retry }

// SetRetries sets whether file operations wait for disk space and file descriptors instead of
// failing. It is initially false. Disabling it fails the waiting operations.
func (s *Store) SetRetries(enabled bool) { s.retry.enabled.Store(enabled) }

// AbandonRetries makes the operations on a partition's files fail instead of waiting for disk space,
// until Delete is called for it. They would otherwise block that deletion. It performs no I/O.
func (s *Store) AbandonRetries(tp TopicPartition) { s.retry.abandoned.Store(tp.DirName(), nil) }

func (r *retryFS) isAbandoned(path string) bool {
	_, isDir := r.abandoned.Load(filepath.Base(path))
	_, isFile := r.abandoned.Load(filepath.Base(filepath.Dir(path)))
	return isDir || isFile
}

func isExhaustion(err error) bool {
	if err == nil {
		return false
	}
	return vfs.IsDiskFull(err) || vfs.IsTooManyOpenFiles(err)
}

// do runs op on path until it succeeds or fails with an error that retryable rejects.
// It does not wait in these cases:
//
//   - path is compaction output or the running marker, or is outside the log directories.
//   - Retries are disabled, as during startup and shutdown. It then uses only the reserve files.
//   - The directory is offline, or the log is about to be deleted.
func (r *retryFS) do(path string, retryable func(error) bool, op func() error) error {
	err := op()
	if err == nil || !retryable(err) {
		return err
	}
	if strings.HasSuffix(path, layout.CleanedSuffix) || filepath.Base(path) == runningMarkerFile {
		return err
	}
	d := r.dirs.containing(path)
	if d == nil {
		return err
	}
	if !r.enabled.Load() { // Startup and shutdown do not wait, but use the reserve files.
		for vfs.IsDiskFull(err) && d.releaseReserveFile(path) {
			err = op()
		}
		return err
	}
	if d.health.retrying.Add(1) == 1 {
		d.logger.Warn("file operation failed for lack of disk space or file descriptors; retrying",
			"dir", d.path, "error", err)
	}
	defer d.health.retrying.Add(-1)
	for err != nil && retryable(err) {
		if !r.enabled.Load() || d.failed.Load() != nil {
			return err
		}
		if r.isAbandoned(path) {
			return fmt.Errorf("%w: %w", errAbandoned, err)
		}
		if !r.reclaim(d, path, err) {
			time.Sleep(exhaustionBackoff)
		}
		err = op()
	}
	return err
}

// doSync is like do for a sync. While that waits for space, its directory rejects producers.
func (r *retryFS) doSync(path string, retryable func(error) bool, sync func() error) error {
	var awaiting *logDir
	attempts := 0
	err := r.do(path, retryable, func() error {
		if attempts++; attempts == 2 { // do repeats an operation only inside a log directory.
			awaiting = r.dirs.containing(path)
			awaiting.health.syncsAwaitingSpace.Add(1)
		}
		return sync()
	})
	if awaiting != nil {
		awaiting.health.syncsAwaitingSpace.Add(-1)
	}
	return err
}

// reclaim tries to release the resource that an operation on path lacks, and reports whether it did.
func (r *retryFS) reclaim(d *logDir, path string, err error) bool {
	if !vfs.IsDiskFull(err) {
		return r.files.closeIdle()
	}
	d.markFull()
	d.health.hasBallast.Store(false)
	return r.Remove(filepath.Join(d.path, probeFile)) == nil || d.releaseReserveFile(path)
}

func (r *retryFS) OpenFile(name string, flag int, perm fs.FileMode) (f vfs.File, err error) {
	err = r.do(name, isExhaustion, func() (err error) {
		f, err = r.FS.OpenFile(name, flag, perm)
		return err
	})
	if err != nil {
		return f, err
	}
	isPartitionSegment := strings.HasSuffix(name, layout.LogSuffix) &&
		filepath.Base(filepath.Dir(name)) != layout.MetadataLogDir
	if isPartitionSegment {
		return f, nil
	}
	return &retryFile{File: f, fs: r}, nil
}

func (r *retryFS) ReadFile(name string) (data []byte, err error) {
	err = r.do(name, vfs.IsTooManyOpenFiles, func() (err error) {
		data, err = r.FS.ReadFile(name)
		return err
	})
	return data, err
}

func (r *retryFS) ReadDir(name string) (entries []fs.DirEntry, err error) {
	err = r.do(name, vfs.IsTooManyOpenFiles, func() (err error) {
		entries, err = r.FS.ReadDir(name)
		return err
	})
	return entries, err
}

func (r *retryFS) Rename(from, to string) error {
	return r.do(to, isExhaustion, func() error { return r.FS.Rename(from, to) })
}

func (r *retryFS) Mkdir(name string, perm fs.FileMode) error {
	return r.do(name, isExhaustion, func() error { return r.FS.Mkdir(name, perm) })
}

func (r *retryFS) MkdirAll(name string, perm fs.FileMode) error {
	return r.do(name, isExhaustion, func() error { return r.FS.MkdirAll(name, perm) })
}

func (r *retryFS) RemoveAll(name string) error {
	return r.do(name, vfs.IsTooManyOpenFiles, func() error { return r.FS.RemoveAll(name) })
}

// SyncDir can simply be repeated, because a file system does not drop changes to a directory.
func (r *retryFS) SyncDir(name string) error {
	return r.do(name, isExhaustion, func() error { return r.FS.SyncDir(name) })
}
