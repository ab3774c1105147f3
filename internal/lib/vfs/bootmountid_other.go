//go:build !linux

package vfs

// BootMountID returns "" because the ID is available only on Linux.
func (osFS) BootMountID(string) string { return "" }
