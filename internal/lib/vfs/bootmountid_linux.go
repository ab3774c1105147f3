package vfs

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// BootMountID combines the boot ID, mount ID, device and inode. The mount ID detects a disk that
// lost unsynced writes and was remounted without a reboot.
func (o osFS) BootMountID(name string) string {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	var s unix.Statx_t
	err = unix.Statx(unix.AT_FDCWD, name, 0, unix.STATX_INO|unix.STATX_BTIME|unix.STATX_MNT_ID_UNIQUE, &s)
	if err != nil {
		o.fallbacks.Check("statx", err, "a process crash is recovered like a power failure")
		return ""
	}
	mount := sysfsMountID("/sys", s.Dev_major, s.Dev_minor)
	switch {
	case mount != "":
	case s.Mask&unix.STATX_MNT_ID_UNIQUE != 0:
		// Fall back to the unique mount ID, which requires Linux 6.8 and differs between
		// containers.
		mount = fmt.Sprint("mount-", s.Mnt_id)
	default:
		return ""
	}
	// The creation time distinguishes a restored copy that reuses the inode of the deleted file.
	return fmt.Sprintf("%s %s %d:%d %d %d.%d", strings.TrimSpace(string(boot)), mount, s.Dev_major, s.Dev_minor, s.Ino,
		s.Btime.Sec, s.Btime.Nsec)
}

// sysfsMountID identifies the current mount of a block device, or returns "" if unknown. It uses
// the inode of the mount's directory in sysfs, which is never reused and is the same in all
// containers. It searches for the device's name, because Podman hides the index in /sys/dev/block.
func sysfsMountID(sysfs string, major, minor uint32) string {
	for _, kind := range []string{"ext4", "xfs", "f2fs"} {
		mounts, _ := os.ReadDir(filepath.Join(sysfs, "fs", kind)) // The kernel may lack this file system.
		for _, mount := range mounts {
			device, err := os.ReadFile(filepath.Join(sysfs, "class/block", mount.Name(), "dev"))
			if err != nil || string(device) != fmt.Sprintf("%d:%d\n", major, minor) {
				continue
			}
			var s unix.Stat_t
			if unix.Stat(filepath.Join(sysfs, "fs", kind, mount.Name()), &s) == nil {
				return fmt.Sprintf("%s-%d", kind, s.Ino)
			}
		}
	}
	return ""
}
