// Package nosync disables fsync for data that need not survive a crash of the host, such as that of a test.
package nosync

import (
	"io/fs"

	"minikafka/internal/lib/vfs"
)

// OS returns the operating system's file system, except that its syncs return immediately.
func OS() vfs.FS { return unsyncedFS{vfs.OSWithoutSyncProbe()} }

type unsyncedFS struct{ vfs.FS }

func (u unsyncedFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := u.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

func (u unsyncedFS) Lock(name string) (vfs.Lock, error) {
	lock, err := u.FS.Lock(name)
	if err != nil {
		return nil, err
	}
	return unsyncedLock{lock}, nil
}

func (unsyncedFS) SyncDir(string) error { return nil }

type unsyncedFile struct{ vfs.File }

func (unsyncedFile) Sync() error { return nil }

type unsyncedLock struct{ vfs.Lock }

func (unsyncedLock) SyncFS() error { return nil }
