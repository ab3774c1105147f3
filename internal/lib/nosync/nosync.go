// Package nosync disables fsync for data that need not survive a crash of the host, such as that of a test.
package nosync

import (
	"io/fs"
	"iter"
	"sync/atomic"

	"minikafka/internal/lib/vfs"
)

// FS is a file system whose syncs return immediately until EnableSyncs is called.
type FS struct {
	vfs.FS
	isEnabled atomic.Bool
}

// OS returns an FS on the operating system's file system.
func OS() *FS { return &FS{FS: vfs.OSWithoutSyncProbe()} }

// EnableSyncs makes all later syncs real, including those of files that are already open.
func (u *FS) EnableSyncs() { u.isEnabled.Store(true) }

func (u *FS) syncIfEnabled(sync func() error) error {
	if !u.isEnabled.Load() {
		return nil
	}
	return sync()
}

// OpenFile implements vfs.FS.
func (u *FS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := u.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f, u}, nil
}

// Lock implements vfs.FS.
func (u *FS) Lock(name string) (vfs.Lock, error) {
	lock, err := u.FS.Lock(name)
	if err != nil {
		return nil, err
	}
	return unsyncedLock{lock, u}, nil
}

// SyncDir implements vfs.FS.
func (u *FS) SyncDir(name string) error {
	return u.syncIfEnabled(func() error { return u.FS.SyncDir(name) })
}

type unsyncedFile struct {
	vfs.File
	fs *FS
}

func (f unsyncedFile) Sync() error { return f.fs.syncIfEnabled(f.File.Sync) }

type unsyncedLock struct {
	vfs.Lock
	fs *FS
}

func (l unsyncedLock) SyncFS(paths iter.Seq[string]) error {
	return l.fs.syncIfEnabled(func() error { return l.Lock.SyncFS(paths) })
}
