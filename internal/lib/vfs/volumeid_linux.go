package vfs

import (
	"crypto/sha256"
	"fmt"
	"syscall"
)

// VolumeID identifies the file system that contains name among those of all hosts, until the next
// reboot or remount. It returns "" if that is unknown.
func VolumeID(fsys FS, name string) string {
	info, err := fsys.Stat(name)
	if err != nil {
		return ""
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return ""
	}
	boot, err := fsys.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	sum := sha256.Sum256(fmt.Appendf(boot, "%d", stat.Dev))
	return fmt.Sprintf("%x", sum[:8])
}
