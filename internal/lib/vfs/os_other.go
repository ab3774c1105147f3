//go:build !linux

package vfs

import "path/filepath"

// This file has portable fallbacks for the Linux optimizations. Sync comes from package os: fsync,
// F_FULLFSYNC on macOS (where fsync does not flush the drive cache), or FlushFileBuffers on
// Windows.

// Reserve is a no-op on this platform.
func (osFile) Reserve(int64, int64) int64 { return 0 }

// NextData returns off because hole detection is not implemented on this platform.
func (osFile) NextData(off int64) (int64, error) { return off, nil }

// IsCached returns true because the page cache is not inspected on this platform.
func (osFile) IsCached(int64) bool { return true }

// DropCache is a no-op on this platform.
func (osFile) DropCache(int64, int64) {}

func (osFS) SyncDir(name string) error { return syncDir(name) }

// syncSupport is empty because this platform has only one way to sync.
type syncSupport struct{}

// probeSync syncs the lock file and its directory.
func (l osLock) probeSync() error {
	if err := l.Sync(); err != nil {
		return err
	}
	return syncDir(filepath.Dir(l.Name()))
}
