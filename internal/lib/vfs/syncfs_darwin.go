package vfs

import (
	"cmp"
	"errors"
	"io/fs"
	"iter"
	"os"
	"syscall"
)

// SyncFS passes each path to the drive with fsync, and then flushes the drive's cache once. By fcntl(2),
// F_FULLFSYNC persists all data that was passed to the same device before. An error does not keep
// the other paths from becoming durable.
func (l osLock) SyncFS(paths iter.Seq[string]) (err error) {
	for path := range paths {
		err = cmp.Or(err, fsyncToDrive(path))
	}
	return cmp.Or(err, l.Sync()) // Package os uses F_FULLFSYNC.
}

// fsyncToDrive calls fsync on a file or directory, unless it is missing.
func fsyncToDrive(path string) error {
	fd, err := openDescriptor(path, os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = syscall.Close(fd) }() // Closing a read-only file cannot lose data.
	for {
		switch err := syscall.Fsync(fd); {
		case err == nil:
			return nil
		case !errors.Is(err, syscall.EINTR):
			return &fs.PathError{Op: "fsync", Path: path, Err: err}
		}
	}
}

// HasSyncFS returns true on this platform.
func (osLock) HasSyncFS() bool { return true }

// IsSyncFSSelective returns true on this platform.
func (osLock) IsSyncFSSelective() bool { return true }
