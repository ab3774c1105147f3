//go:build !linux

package server

// ExecShell is for the image, which has Linux.
func ExecShell(string) {}
