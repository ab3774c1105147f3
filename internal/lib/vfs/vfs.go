// Package vfs abstracts the file system for storage code, which must not call package os directly.
// Package internal/testutil/vfstest has the test doubles.
package vfs

import (
	"errors"
	"io"
	"io/fs"
	"iter"
	"time"
)

// File is an open file. All I/O is positional, so concurrent readers can share one descriptor.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// Name returns the path that the file was opened with.
	Name() string
	// Size returns the current file length in bytes.
	Size() (int64, error)
	// Truncate sets the length; growing fills with zeroes.
	Truncate(size int64) error
	// Reserve preallocates up to size bytes at off without changing the file's length or contents.
	// It returns the number of bytes reserved, which is 0 if preallocation has no benefit. Truncate
	// releases unused space.
	Reserve(off, size int64) int64
	// Sync makes data and length durable (fdatasync).
	Sync() error
	// NextData returns the first position at or after off that is not in a sparse hole, or the file
	// length if there is none. It returns off if the file system cannot detect holes.
	NextData(off int64) (int64, error)
	// IsCached reports whether the byte at off is in the page cache. It returns true if that is unknown.
	IsCached(off int64) bool
	// DropCache advises the kernel to remove the clean pages of a range from the page cache.
	DropCache(off, size int64)
	// Fd returns the file descriptor for sendfile, or false for an in-memory file.
	Fd() (uintptr, bool)
}

// ReadOp is the Op of the fs.PathError of a failed read, as in package os.
const ReadOp = "read"

// ErrLocked means that another process holds the lock.
var ErrLocked = errors.New("held by another process")

// FS is a file system. Errors satisfy errors.Is with fs.ErrNotExist and fs.ErrExist as package os
// does.
type FS interface {
	// OpenFile opens a file with os.O_* flags.
	OpenFile(name string, flag int, perm fs.FileMode) (File, error)
	ReadFile(name string) ([]byte, error)
	// Rename renames a file, replacing any existing target. On Windows it fails while the target is
	// open.
	Rename(from, to string) error
	Remove(name string) error
	RemoveAll(name string) error
	// Mkdir creates a directory, or returns fs.ErrExist if it exists.
	Mkdir(name string, perm fs.FileMode) error
	MkdirAll(name string, perm fs.FileMode) error
	// ReadDir lists a directory, sorted by name.
	ReadDir(name string) ([]fs.DirEntry, error)
	Stat(name string) (fs.FileInfo, error)
	// Chmod sets the permission bits of a file or directory.
	Chmod(name string, perm fs.FileMode) error
	// SetModTime sets a file's modification time, which retention uses for records without
	// timestamps. It does nothing if the file system does not support it.
	SetModTime(name string, t time.Time) error
	// Space returns the total and available bytes of the file system that contains name.
	Space(name string) (total, usable int64, err error)
	// BootMountID identifies a file and the mount that caches its unsynced writes, or returns "" if
	// unknown. While the ID is unchanged, all completed writes to the file system have survived,
	// barring disk failure. It changes after a reboot or remount and differs for a copy of the
	// file.
	BootMountID(name string) string
	// SyncDir makes creations, renames and removals in a directory durable.
	SyncDir(name string) error
	// Lock creates and exclusively locks a file. It returns ErrLocked if another process holds the
	// lock, and ErrUnsupportedFS if the file system cannot lock or sync files.
	Lock(name string) (Lock, error)
}

// Lock is an acquired file lock.
type Lock interface {
	io.Closer // Close releases the lock.
	// SyncFS makes the given files and directories on the lock's file system durable, with one
	// flush of the disk's cache. It skips those that are missing.
	SyncFS(paths iter.Seq[string]) error
	// HasSyncFS reports whether SyncFS is available. If it is not, the caller must sync each file.
	HasSyncFS() bool
	// IsSyncFSSelective reports whether SyncFS is available and writes only the given paths, as on
	// macOS. It then reports the errors of each of them. On Linux, it also waits for the writes of
	// other programs, and can miss the writeback error of a file.
	IsSyncFSSelective() bool
}
