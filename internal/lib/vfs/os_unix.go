//go:build unix

package vfs

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

func openFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	return os.OpenFile(name, flag, perm)
}

func rename(from, to string) error { return os.Rename(from, to) }

func syncDir(name string) error {
	d, err := os.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// MaxOpenFiles returns the process's limit on open files and sockets (RLIMIT_NOFILE).
func MaxOpenFiles() int {
	const fallback, maxLimit = 1024, 1 << 30
	var r syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &r); err != nil {
		return fallback
	}
	return int(min(r.Cur, maxLimit))
}
