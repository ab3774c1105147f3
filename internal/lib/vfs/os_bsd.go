//go:build darwin || freebsd

package vfs

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

//nolint:gochecknoglobals // constant tables
var (
	diskErrors       = []error{unix.EIO, unix.EBADMSG}
	descriptorErrors = []error{unix.EMFILE, unix.ENFILE}
)

const noAccessTimeFlag = 0 // These systems have no O_NOATIME.

func diskSpaceBytes(name string) (total, usable int64, err error) {
	var s unix.Statfs_t
	err = unix.Statfs(name, &s)
	return int64(s.Blocks) * int64(s.Bsize), int64(s.Bavail) * int64(s.Bsize), err
}

// lockFile uses flock. On these kernels it also conflicts with a JVM's fcntl lock, so Apache Kafka
// cannot use the directory concurrently.
func (l osLock) lockFile() error {
	err := unix.Flock(int(l.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return fmt.Errorf("%w: %w", ErrLocked, err)
	}
	return err
}
