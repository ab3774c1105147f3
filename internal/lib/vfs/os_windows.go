package vfs

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/windows"
)

// No system call returns syscall.EIO or syscall.EMFILE on Windows, but injected faults use them.
//
//nolint:gochecknoglobals // constant tables
var (
	diskErrors = []error{
		windows.ERROR_CRC, windows.ERROR_IO_DEVICE, windows.ERROR_SECTOR_NOT_FOUND,
		windows.ERROR_FILE_CORRUPT, windows.ERROR_DISK_CORRUPT, syscall.EIO,
	}
	descriptorErrors = []error{windows.ERROR_TOO_MANY_OPEN_FILES, syscall.EMFILE}
)

const shareAll = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE

// openFile is like os.OpenFile but sets FILE_SHARE_DELETE, so that compaction and retention can
// rename and delete segments that are being read.
func openFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	path, err := windows.UTF16PtrFromString(name)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	access := uint32(windows.GENERIC_READ)
	switch flag & (os.O_WRONLY | os.O_RDWR) {
	case os.O_WRONLY:
		access = windows.GENERIC_WRITE
	case os.O_RDWR:
		access |= windows.GENERIC_WRITE
	}
	mode := uint32(windows.OPEN_EXISTING)
	switch flag & (os.O_CREATE | os.O_EXCL) {
	case os.O_CREATE | os.O_EXCL:
		mode = windows.CREATE_NEW
	case os.O_CREATE:
		mode = windows.OPEN_ALWAYS
	}
	handle, err := windows.CreateFile(path, access, shareAll, nil, mode, windows.FILE_ATTRIBUTE_NORMAL, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	f := os.NewFile(uintptr(handle), name)
	if flag&os.O_TRUNC != 0 {
		if err := f.Truncate(0); err != nil {
			return nil, errors.Join(err, f.Close())
		}
	}
	return f, nil
}

func readFile(name string) ([]byte, error) { return os.ReadFile(name) }

// rename retries while the file, or a file in the directory, is open elsewhere, for example in a
// fetch from a deleted topic or a virus scanner.
func rename(from, to string) error {
	const attempts, backoff = 100, 50 * time.Millisecond
	for n := 1; ; n++ {
		err := renameWriteThrough(from, to)
		inUse := errors.Is(err, windows.ERROR_ACCESS_DENIED) || errors.Is(err, windows.ERROR_SHARING_VIOLATION)
		if !inUse || n == attempts {
			return err
		}
		time.Sleep(backoff)
	}
}

// renameWriteThrough is like os.Rename but returns only once the rename is on disk.
func renameWriteThrough(from, to string) error {
	fromPath, fromErr := windows.UTF16PtrFromString(from)
	toPath, toErr := windows.UTF16PtrFromString(to)
	err := cmp.Or(fromErr, toErr)
	if err == nil {
		err = windows.MoveFileEx(fromPath, toPath, windows.MOVEFILE_REPLACE_EXISTING|windows.MOVEFILE_WRITE_THROUGH)
	}
	if err != nil {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
	}
	return nil
}

// syncDir flushes a directory, because NTFS writes its journal lazily. A flush needs some write access, which os.Open
// lacks. FILE_APPEND_DATA, the right to add a subdirectory, is the one that users also have in the root of a drive.
//
// A network share rejects the flush, because only its server caches directory changes. Linux's client for the same
// share reports success.
func syncDir(name string) error {
	path, err := windows.UTF16PtrFromString(name)
	if err != nil {
		return &fs.PathError{Op: "open", Path: name, Err: err}
	}
	handle, err := windows.CreateFile(path, windows.FILE_APPEND_DATA, shareAll, nil,
		windows.OPEN_EXISTING, windows.FILE_FLAG_BACKUP_SEMANTICS, 0)
	if err != nil {
		return &fs.PathError{Op: "open", Path: name, Err: err}
	}
	flushErr := windows.FlushFileBuffers(handle)
	if errors.Is(flushErr, windows.ERROR_INVALID_FUNCTION) || errors.Is(flushErr, errors.ErrUnsupported) {
		flushErr = nil
	}
	if err := cmp.Or(flushErr, windows.CloseHandle(handle)); err != nil {
		return &fs.PathError{Op: "sync", Path: name, Err: err}
	}
	return nil
}

func diskSpaceBytes(name string) (total, usable int64, err error) {
	path, err := windows.UTF16PtrFromString(name)
	if err != nil {
		return 0, 0, err
	}
	var all, free uint64
	err = windows.GetDiskFreeSpaceEx(path, &free, &all, nil)
	return int64(all), int64(free), err
}

// lockFile uses LockFileEx, as the JVM does, so Apache Kafka cannot use the directory concurrently.
func (l osLock) lockFile() error {
	const mode = windows.LOCKFILE_EXCLUSIVE_LOCK | windows.LOCKFILE_FAIL_IMMEDIATELY
	err := windows.LockFileEx(windows.Handle(l.Fd()), mode, 0, 1, 0, new(windows.Overlapped))
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) || errors.Is(err, windows.ERROR_IO_PENDING) {
		return fmt.Errorf("%w: %w", ErrLocked, err)
	}
	return err
}

// MaxOpenFiles returns a fixed limit on open files and sockets, because Windows has no equivalent
// of RLIMIT_NOFILE.
func MaxOpenFiles() int { return 1 << 16 }
