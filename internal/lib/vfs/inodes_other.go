//go:build !linux

package vfs

// Inodes returns zeros because the counts are used only on Linux.
func Inodes(FS, string) (total, free int64) { return 0, 0 }
