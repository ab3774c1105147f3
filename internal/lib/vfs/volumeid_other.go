//go:build !linux

package vfs

// VolumeID returns "" because the ID is available only on Linux.
func VolumeID(FS, string) string { return "" }
