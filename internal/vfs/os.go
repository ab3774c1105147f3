package vfs

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"syscall"
	"time"
)

// OS returns the operating system's file system. Platform-specific code is in the os_*.go files.
func OS() FS { return osFS{} }

type osFS struct{}

// osFile implements File with package os. It avoids raw system calls, because any read or write can
// block on the disk and the Go scheduler must know.
type osFile struct{ *os.File }

func (f osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (f osFile) Fd() (uintptr, bool) { return f.File.Fd(), true }

func (osFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f, err := openFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (osFS) ReadFile(name string) ([]byte, error)         { return os.ReadFile(name) }
func (osFS) Rename(from, to string) error                 { return rename(from, to) }
func (osFS) Remove(name string) error                     { return os.Remove(name) }
func (osFS) RemoveAll(name string) error                  { return os.RemoveAll(name) }
func (osFS) Mkdir(name string, perm fs.FileMode) error    { return os.Mkdir(name, perm) }
func (osFS) MkdirAll(name string, perm fs.FileMode) error { return os.MkdirAll(name, perm) }
func (osFS) ReadDir(name string) ([]fs.DirEntry, error)   { return os.ReadDir(name) }
func (osFS) Stat(name string) (fs.FileInfo, error)        { return os.Stat(name) }
func (osFS) Chmod(name string, perm fs.FileMode) error    { return os.Chmod(name, perm) }
func (osFS) SyncDir(name string) error                    { return syncDir(name) }

func (osFS) SetModTime(name string, t time.Time) error { return os.Chtimes(name, t, t) }

func (osFS) Space(name string) (total, usable int64, err error) {
	total, usable, err = diskSpaceBytes(name)
	if err != nil {
		return 0, 0, &fs.PathError{Op: "space", Path: name, Err: err}
	}
	return total, usable, nil
}

func (osFS) Lock(name string) (Lock, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644) //nolint:gosec // same mode as Kafka's lock file
	if err != nil {
		return nil, err
	}
	if err := lockFile(f); err != nil {
		return nil, errors.Join(&fs.PathError{Op: "lock", Path: name, Err: err}, f.Close())
	}
	return osLock{f}, nil
}

// osLock is a lock file that is held until it is closed.
type osLock struct{ *os.File }

// IsDiskFailure reports whether err indicates a device failure or file system corruption.
func IsDiskFailure(err error) bool { return isOneOf(err, diskErrors) }

// IsTooManyOpenFiles reports whether err indicates file descriptor exhaustion.
func IsTooManyOpenFiles(err error) bool { return isOneOf(err, descriptorErrors) }

// IsDiskFull reports whether err means that the file system or the user's quota has no space left.
func IsDiskFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || isPlatformDiskFull(err) }

func isOneOf(err error, errnos []error) bool {
	return slices.ContainsFunc(errnos, func(e error) bool { return errors.Is(err, e) })
}
