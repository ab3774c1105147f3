// Package loopdisk provides test file systems that can simulate power loss, I/O stalls and a full
// disk. It needs root, loop devices and ext4.
package loopdisk

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"
)

// Disk is an ext4 image file mounted through a loop device.
type Disk struct {
	t     testing.TB
	image string
	Dir   string // mount point
}

// New creates and mounts a disk of the given size in MiB. It is unmounted when the test ends.
func New(t testing.TB, megabytes int64) *Disk {
	t.Helper()
	d := &Disk{t: t, image: filepath.Join(t.TempDir(), "image"), Dir: t.TempDir()}
	require.NoError(t, os.WriteFile(d.image, nil, 0o600))
	require.NoError(t, os.Truncate(d.image, megabytes<<20))
	d.runCommand("mkfs.ext4", "-q", "-F", d.image)
	d.mount()
	t.Cleanup(func() { _ = exec.Command("umount", "-l", d.Dir).Run() })
	return d
}

func (d *Disk) runCommand(name string, args ...string) {
	d.t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	require.NoError(d.t, err, "%s %s: %s", name, strings.Join(args, " "), out)
}

func (d *Disk) mount() { d.runCommand("mount", "-o", "loop", d.image, d.Dir) }

// EnableDiscard makes deleted files release their space in the image, until the next Remount.
func (d *Disk) EnableDiscard() { d.runCommand("mount", "-o", "remount,discard", d.Dir) }

// CutPower simulates power loss. No further writes reach the image, including the open journal
// transaction. Call Remount to use the disk again.
func (d *Disk) CutPower() error {
	// Linux defines EXT4_IOC_SHUTDOWN as _IOR('X', 125, __u32).
	const ext4IOCShutdown, noLogFlush = 0x8004587d, 2
	return d.ioctl("EXT4_IOC_SHUTDOWN", ext4IOCShutdown, noLogFlush)
}

// Stall blocks all writes, including writes to the page cache, until resume is called.
func (d *Disk) Stall() (resume func()) {
	d.t.Helper()
	// These are the Linux ioctl numbers FIFREEZE, _IOWR('X', 119, int), and FITHAW, _IOWR('X', 120,
	// int).
	const freeze, thaw = 0xc0045877, 0xc0045878
	require.NoError(d.t, d.ioctl("FIFREEZE", freeze, 0))
	resume = sync.OnceFunc(func() { require.NoError(d.t, d.ioctl("FITHAW", thaw, 0)) })
	d.t.Cleanup(resume)
	return resume
}

// Fill allocates all free space until free is called.
func (d *Disk) Fill() (free func() error, err error) {
	path := filepath.Join(d.Dir, "filler")
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	for size := int64(64 << 20); size >= 4096; { // Halve the allocation size after each ENOSPC.
		end, err := f.Seek(0, io.SeekEnd)
		if err != nil {
			return nil, err
		}
		if err := syscall.Fallocate(int(f.Fd()), 0, end, size); errors.Is(err, syscall.ENOSPC) {
			size /= 2
		} else if err != nil {
			return nil, err
		}
	}
	return func() error { return os.Remove(path) }, nil
}

// UseAllInodes creates empty files until no inode is free. free deletes them.
func (d *Disk) UseAllInodes() (free func() error, err error) {
	dir := filepath.Join(d.Dir, "inodes")
	err = os.Mkdir(dir, 0o700)
	for i := 0; err == nil; i++ {
		err = syscall.Mknod(filepath.Join(dir, fmt.Sprint(i)), syscall.S_IFREG|0o600, 0)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		return nil, err
	}
	return func() error { return os.RemoveAll(dir) }, nil
}

func (d *Disk) ioctl(name string, request uintptr, value uint32) error {
	f, err := os.Open(d.Dir)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, f.Fd(), request, uintptr(unsafe.Pointer(&value))); errno != 0 {
		return fmt.Errorf("ioctl %s failed on %s: %w", name, d.Dir, errno)
	}
	return nil
}

// Remount discards the file system's page cache and replays its journal.
func (d *Disk) Remount() {
	d.t.Helper()
	deadline := time.Now().Add(10 * time.Second)
	for {
		out, err := exec.Command("umount", d.Dir).CombinedOutput()
		if err == nil {
			break
		}
		require.True(d.t, time.Now().Before(deadline), "failed to unmount the disk within 10 s: %s", out)
		time.Sleep(20 * time.Millisecond)
	}
	d.mount()
}
