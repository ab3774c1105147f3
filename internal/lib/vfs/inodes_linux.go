package vfs

import (
	"math"
	"syscall"

	"golang.org/x/sys/unix"
)

// Inodes returns the total and the free number of inodes of the file system that contains name. total is 0 if
// they are unknown, or if the file system allocates inodes on demand.
func Inodes(fsys FS, name string) (total, free int64) {
	info, err := fsys.Stat(name)
	if err != nil {
		return 0, 0
	}
	var s unix.Statfs_t
	if _, isOS := info.Sys().(*syscall.Stat_t); !isOS || unix.Statfs(name, &s) != nil {
		return 0, 0
	}
	// The counts of other file systems, such as network and FUSE file systems, may be constants.
	switch uint32(s.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.TMPFS_MAGIC, unix.F2FS_SUPER_MAGIC,
		unix.OVERLAYFS_SUPER_MAGIC:
		return int64(min(s.Files, math.MaxInt64)), int64(min(s.Ffree, math.MaxInt64))
	}
	return 0, 0
}
