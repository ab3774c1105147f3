package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

//nolint:gochecknoglobals // constant tables
var (
	diskErrors       = []error{unix.EIO, unix.EUCLEAN, unix.EBADMSG}
	descriptorErrors = []error{unix.EMFILE, unix.ENFILE}
)

// Sync calls fdatasync, which persists data and length but avoids a journal commit for timestamps.
func (f osFile) Sync() error { return f.retryOnEINTR("fdatasync", unix.Fdatasync) }

// retryOnEINTR repeats a system call until it is not interrupted by a signal.
func (f osFile) retryOnEINTR(name string, call func(fd int) error) error {
	for {
		err := call(int(f.File.Fd()))
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return &fs.PathError{Op: name, Path: f.Name(), Err: err}
		}
		return nil
	}
}

// minPreallocateBytes is the smallest size that justifies an fallocate call.
const minPreallocateBytes = 256 << 10

// Reserve calls fallocate on ext4, where a 1 MB write into reserved blocks uses a third less CPU.
// It skips other file systems: XFS preallocates automatically, and tmpfs would consume memory.
func (f osFile) Reserve(off, size int64) int64 {
	raw, err := f.SyscallConn()
	if err != nil {
		return 0
	}
	err = raw.Control(func(fd uintptr) { size = preallocateOnExt4(int(fd), off, size) })
	if err != nil { // Control fails only if the file is closed.
		return 0
	}
	return size
}

func preallocateOnExt4(fd int, off, size int64) int64 {
	var s unix.Statfs_t
	if unix.Fstatfs(fd, &s) != nil || s.Type != unix.EXT4_SUPER_MAGIC {
		return 0
	}
	const freeSpaceDivisor = 1000 // One file reserves at most 0.1% of the free space.
	size = min(size, int64(s.Bavail)*s.Bsize/freeSpaceDivisor)
	if size < minPreallocateBytes || unix.Fallocate(fd, unix.FALLOC_FL_KEEP_SIZE, off, size) != nil {
		return 0
	}
	return size
}

// NextData uses lseek(SEEK_DATA). Moving the file offset is safe because all I/O is positional.
func (f osFile) NextData(off int64) (int64, error) {
	pos, err := unix.Seek(int(f.File.Fd()), off, unix.SEEK_DATA)
	switch {
	case err == nil:
		return pos, nil
	case errors.Is(err, unix.ENXIO):
		return f.Size()
	case errors.Is(err, unix.EINVAL), errors.Is(err, unix.EOPNOTSUPP):
		return off, nil
	}
	return 0, &fs.PathError{Op: "seek", Path: f.Name(), Err: err}
}

func diskSpaceBytes(name string) (total, usable int64, err error) {
	var s unix.Statfs_t
	err = unix.Statfs(name, &s)
	return int64(s.Blocks) * s.Bsize, int64(s.Bavail) * s.Bsize, err
}

// SyncFS calls syncfs on the lock file's descriptor. On Linux 5.8 and later it reports all
// writeback errors since the lock was acquired.
func (l osLock) SyncFS() error { return osFile(l).retryOnEINTR("syncfs", unix.Syncfs) }

// lockFile acquires an open file description (OFD) lock. Unlike flock, it conflicts with the fcntl
// lock of Java's FileChannel.lock, which excludes Apache Kafka. Unlike a classic fcntl lock, it
// also conflicts within one process and survives the closing of other descriptors.
func lockFile(f *os.File) error {
	entireFile := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart}
	err := unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &entireFile)
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) {
		return fmt.Errorf("%w: %w", ErrLocked, err)
	}
	return err
}
