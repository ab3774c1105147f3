//go:build !linux

package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// This file has portable fallbacks for the Linux optimizations. Sync comes from package os: fsync,
// F_FULLFSYNC on macOS (where fsync does not flush the drive cache), or FlushFileBuffers on
// Windows.

// Reserve is a no-op on this platform.
func (osFile) Reserve(int64, int64) int64 { return 0 }

// NextData returns off because hole detection is not implemented on this platform.
func (osFile) NextData(off int64) (int64, error) { return off, nil }

// SyncFS syncs each file and directory under the lock's directory.
func (l osLock) SyncFS() error {
	return filepath.WalkDir(filepath.Dir(l.Name()), func(name string, entry fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist): // The entry was deleted concurrently.
			return nil
		case err != nil:
			return err
		case entry.IsDir():
			return syncDir(name)
		}
		f, err := openFile(name, os.O_RDWR, 0)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), f.Close())
	})
}
