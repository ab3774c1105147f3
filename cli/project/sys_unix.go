//go:build unix

package project

import (
	"errors"
	"io"
	"os"
	"strconv"
	"syscall"

	"minikafka/internal/lib/vfs"
)

func byteRange(kind int16, offset int64) *syscall.Flock_t {
	return &syscall.Flock_t{Type: kind, Whence: io.SeekStart, Start: offset, Len: 1}
}

// lockByte takes a POSIX record lock. Unlike flock, every Unix can test one without taking it.
func lockByte(f *os.File, offset int64) error {
	return syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, byteRange(syscall.F_WRLCK, offset))
}

func isConflict(err error) bool {
	return errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.EACCES)
}

func unlockByte(f *os.File, offset int64) {
	_ = syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, byteRange(syscall.F_UNLCK, offset)) // The exit also releases it.
}

// lockHolder reports whether another process holds a lock. pid is not positive if it is unknown. No process
// holds a lock on a file system that has none.
func lockHolder(f *os.File, offset int64) (pid int, isHeld bool) {
	lock := byteRange(syscall.F_WRLCK, offset)
	err := syscall.FcntlFlock(f.Fd(), syscall.F_GETLK, lock)
	return int(lock.Pid), err == nil && lock.Type != syscall.F_UNLCK
}

// isOwn reports whether path belongs to this user and, if it is a symbolic link, its target too.
func isOwn(path string) bool {
	link, linkErr := os.Lstat(path)
	target, targetErr := os.Stat(path)
	return linkErr == nil && targetErr == nil && vfs.Owner(link) == os.Geteuid() && vfs.Owner(target) == os.Geteuid()
}

// makePrivate takes all permissions from other users, unless the file system has none.
func makePrivate(f *os.File) { _ = f.Chmod(0o600) }

// startDetached starts a process in a new session, which the signals of the terminal do not reach.
func startDetached(program string, args []string, stdio []*os.File) (*os.Process, error) {
	// The child would inherit the descriptors that this process has inherited. A caller such as make or bats
	// waits until those pipes are closed.
	inherited, _ := os.ReadDir("/dev/fd") // A minimal container lacks the directory.
	for _, entry := range inherited {
		if fd, err := strconv.Atoi(entry.Name()); err == nil && fd > syscall.Stderr {
			syscall.CloseOnExec(fd)
		}
	}
	return os.StartProcess(program, args, &os.ProcAttr{Files: stdio, Sys: &syscall.SysProcAttr{Setsid: true}})
}
