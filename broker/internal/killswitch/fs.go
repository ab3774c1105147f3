package killswitch

import (
	"crypto/rand"
	"io/fs"
	"iter"
	"strconv"
	"sync"
	"syscall"
	"time"

	"minikafka/internal/lib/vfs"
)

// WrapFS returns a file system on which nothing can be opened or changed after Kill. Files and locks can
// still be closed.
func (s *Switch) WrapFS(inner vfs.FS) vfs.FS { return fileSystem{inner, s} }

// guard calls change unless the disk has been cut off.
func (s *Switch) guard(change func() error) error {
	if s.isDiskFailed.Load() {
		return syscall.EIO
	}
	return change()
}

type fileSystem struct {
	vfs.FS
	owner *Switch
}

// processID distinguishes this process from all others.
var processID = sync.OnceValue(rand.Text) //nolint:gochecknoglobals // It is a property of the process.

// BootMountID implements vfs.FS. Where the operating system has no ID, it uses that of this process: the
// host cannot have lost power while the process has been running. A killed node is thus not recovered as
// after a power failure, but a killed process still is.
func (f fileSystem) BootMountID(name string) string {
	if id := f.FS.BootMountID(name); id != "" {
		return id
	}
	return "process-" + processID() + " " + strconv.Quote(name)
}

func (f fileSystem) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	if f.owner.isDiskFailed.Load() {
		return nil, syscall.EIO
	}
	inner, err := f.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return &file{inner, f.owner}, nil
}

func (f fileSystem) Rename(from, to string) error {
	return f.owner.guard(func() error { return f.FS.Rename(from, to) })
}

func (f fileSystem) Remove(name string) error {
	return f.owner.guard(func() error { return f.FS.Remove(name) })
}

func (f fileSystem) RemoveAll(name string) error {
	return f.owner.guard(func() error { return f.FS.RemoveAll(name) })
}

func (f fileSystem) Mkdir(name string, perm fs.FileMode) error {
	return f.owner.guard(func() error { return f.FS.Mkdir(name, perm) })
}

func (f fileSystem) MkdirAll(name string, perm fs.FileMode) error {
	return f.owner.guard(func() error { return f.FS.MkdirAll(name, perm) })
}

func (f fileSystem) Chmod(name string, perm fs.FileMode) error {
	return f.owner.guard(func() error { return f.FS.Chmod(name, perm) })
}

func (f fileSystem) SetModTime(name string, t time.Time) error {
	return f.owner.guard(func() error { return f.FS.SetModTime(name, t) })
}

func (f fileSystem) SyncDir(name string) error {
	return f.owner.guard(func() error { return f.FS.SyncDir(name) })
}

func (f fileSystem) Lock(name string) (vfs.Lock, error) {
	if f.owner.isDiskFailed.Load() {
		return nil, syscall.EIO
	}
	inner, err := f.FS.Lock(name)
	if err != nil {
		return nil, err
	}
	return lock{inner, f.owner}, nil
}

type lock struct {
	vfs.Lock
	owner *Switch
}

func (l lock) SyncFS(paths iter.Seq[string]) error {
	return l.owner.guard(func() error { return l.Lock.SyncFS(paths) })
}

type file struct {
	vfs.File
	owner *Switch
}

func (f *file) WriteAt(p []byte, off int64) (int, error) {
	if f.owner.isDiskFailed.Load() {
		return 0, syscall.EIO
	}
	return f.File.WriteAt(p, off)
}

func (f *file) Truncate(size int64) error {
	return f.owner.guard(func() error { return f.File.Truncate(size) })
}

func (f *file) Sync() error { return f.owner.guard(f.File.Sync) }
