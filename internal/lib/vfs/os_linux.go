package vfs

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

//nolint:gochecknoglobals // constant tables
var (
	diskErrors       = []error{unix.EIO, unix.EUCLEAN, unix.EBADMSG}
	descriptorErrors = []error{unix.EMFILE, unix.ENFILE}
)

const noAccessTimeFlag = unix.O_NOATIME

// Sync calls fdatasync, which persists data and length but avoids a journal commit for timestamps.
func (f osFile) Sync() error {
	if f.fs.noFdatasync.Load() {
		return callSync(f.File, "sync", unix.SYS_FSYNC)
	}
	return callSync(f.File, "fdatasync", unix.SYS_FDATASYNC)
}

// syncSupport holds the results of probeSync.
type syncSupport struct {
	noFdatasync atomic.Bool
	// noDirSync holds the device numbers of the file systems that cannot fsync a directory.
	// anyNoDirSync is set if there is one.
	noDirSync    sync.Map
	anyNoDirSync atomic.Bool
}

// probeSync syncs the lock file and its directory, and selects fallbacks for unsupported calls.
func (l osLock) probeSync() error {
	err := callSync(l.File, "fdatasync", unix.SYS_FDATASYNC)
	if IsUnsupported(err) {
		if err := l.Sync(); err != nil {
			return err
		}
		l.fs.noFdatasync.Store(l.fs.fallbacks.Check("fdatasync", err, "fsync"))
	} else if err != nil {
		return err
	}
	dir := filepath.Dir(l.Name())
	err = syncDir(dir)
	if !IsUnsupported(err) {
		return err
	}
	if err := l.syncFS(); err != nil {
		return err
	}
	l.fs.noDirSync.Store(deviceOf(dir), true)
	l.fs.anyNoDirSync.Store(l.fs.fallbacks.Check("fsync(directory)", err, "syncfs"))
	return nil
}

// deviceOf returns the device number of the file system that contains name, or 0 on error.
func deviceOf(name string) uint64 {
	var s unix.Stat_t
	if unix.Stat(name, &s) != nil {
		return 0
	}
	return s.Dev
}

func (o osFS) SyncDir(name string) error {
	call, trap := "sync", uintptr(unix.SYS_FSYNC)
	if o.anyNoDirSync.Load() {
		if _, unsupported := o.noDirSync.Load(deviceOf(name)); unsupported {
			call, trap = "syncfs", unix.SYS_SYNCFS
		}
	}
	d, err := os.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(callSync(d, call, trap), d.Close())
}

// callSync makes the sync call with the number trap on f, and repeats it if a signal interrupts it. name
// identifies the call in errors.
func callSync(f *os.File, name string, trap uintptr) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	errno := unix.EINTR
	// Control keeps the descriptor open. After a concurrent Close, it could belong to another file.
	err = conn.Control(func(fd uintptr) {
		for errors.Is(errno, unix.EINTR) {
			errno = blockingSyscall(trap, fd)
		}
	})
	if err == nil && errno != 0 {
		err = errno
	}
	if err != nil {
		return &fs.PathError{Op: name, Path: f.Name(), Err: err}
	}
	return nil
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
	err = raw.Control(func(fd uintptr) { size = f.preallocateOnExt4(int(fd), off, size) })
	if err != nil { // Control fails only if the file is closed.
		return 0
	}
	return size
}

func (f osFile) preallocateOnExt4(fd int, off, size int64) int64 {
	var s unix.Statfs_t
	if unix.Fstatfs(fd, &s) != nil || s.Type != unix.EXT4_SUPER_MAGIC {
		return 0
	}
	const freeSpaceDivisor = 1000 // One file reserves at most 0.1% of the free space.
	size = min(size, blockBytes(&s, s.Bavail)/freeSpaceDivisor)
	if size < minPreallocateBytes {
		return 0
	}
	if err := unix.Fallocate(fd, unix.FALLOC_FL_KEEP_SIZE, off, size); err != nil {
		f.fs.fallbacks.Check("fallocate", err, "segments are not preallocated")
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
	case f.fs.fallbacks.Check("lseek(SEEK_DATA)", err, "recovery reads sparse regions"):
		return off, nil
	}
	return 0, &fs.PathError{Op: "seek", Path: f.Name(), Err: err}
}

const keptPagesFallback = "reads of old records stay in the page cache"

// IsCached calls mincore on a temporary mapping of one page. Unlike a read, that starts no I/O.
func (f osFile) IsCached(off int64) bool {
	size := os.Getpagesize()
	page, err := unix.Mmap(int(f.File.Fd()), off-off%int64(size), size, unix.PROT_NONE, unix.MAP_SHARED)
	if err != nil {
		f.fs.fallbacks.Check("mmap", err, keptPagesFallback)
		return true
	}
	defer func() { _ = unix.Munmap(page) }() // It fails only for an invalid mapping.
	var resident byte
	//nolint:gosec // The system call needs pointers.
	_, _, errno := unix.Syscall(
		unix.SYS_MINCORE, uintptr(unsafe.Pointer(unsafe.SliceData(page))), uintptr(size),
		uintptr(unsafe.Pointer(&resident)),
	)
	if errno != 0 {
		f.fs.fallbacks.Check("mincore", errno, keptPagesFallback)
		return true
	}
	return resident&1 != 0
}

// DropCache calls posix_fadvise(POSIX_FADV_DONTNEED), which never discards modified pages.
func (f osFile) DropCache(off, size int64) {
	if err := unix.Fadvise(int(f.File.Fd()), off, size, unix.FADV_DONTNEED); err != nil {
		f.fs.fallbacks.Check("fadvise", err, keptPagesFallback)
	}
}

func diskSpaceBytes(name string) (total, usable int64, err error) {
	var s unix.Statfs_t
	err = unix.Statfs(name, &s)
	return blockBytes(&s, s.Blocks), blockBytes(&s, s.Bavail), err
}

// blockBytes converts a count of statfs, whose unit is f_frsize. f_bsize is only the preferred size of a transfer,
// which is 256 times larger on Docker Desktop's bind mounts.
func blockBytes(s *unix.Statfs_t, blocks uint64) int64 {
	return int64(blocks) * cmp.Or(s.Frsize, s.Bsize)
}

// SyncFS calls syncfs on the lock file's descriptor. On Linux 5.8 and later it reports all
// writeback errors since the lock was acquired.
func (l osLock) SyncFS(iter.Seq[string]) error { return l.syncFS() }

func (l osLock) syncFS() error { return callSync(l.File, "syncfs", unix.SYS_SYNCFS) }

// IsSyncFSSelective returns false on this platform.
func (osLock) IsSyncFSSelective() bool { return false }

// HasSyncFS probes with an invalid descriptor, because the error of a real sync can have any code. A kernel or
// sandbox that offers syncfs rejects the descriptor with EBADF.
func (l osLock) HasSyncFS() bool {
	err := unix.Syncfs(-1)
	return err == nil || errors.Is(err, unix.EBADF) || !l.fs.fallbacks.Check("syncfs", err, "each file is synced")
}

// lockFile acquires an open file description (OFD) lock. Unlike flock, it conflicts with the fcntl
// lock of Java's FileChannel.lock, which excludes Apache Kafka. Unlike a classic fcntl lock, it
// also conflicts within one process and survives the closing of other descriptors.
func (l osLock) lockFile() error {
	entireFile := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart}
	err := unix.FcntlFlock(l.Fd(), unix.F_OFD_SETLK, &entireFile)
	if unsupported := err; IsUnsupported(unsupported) {
		// The classic lock conflicts with OFD locks and with Kafka, so it is required. flock, where it
		// is available, adds exclusion within this process.
		err = unix.Flock(int(l.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil || IsUnsupported(err) {
			err = unix.FcntlFlock(l.Fd(), unix.F_SETLK, &entireFile)
		}
		if err == nil {
			l.fs.fallbacks.Check("fcntl(F_OFD_SETLK)", unsupported, "POSIX record lock and flock")
		}
	}
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) {
		return fmt.Errorf("%w: %w", ErrLocked, err)
	}
	return err
}
