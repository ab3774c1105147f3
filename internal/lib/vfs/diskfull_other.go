//go:build !windows

package vfs

import (
	"errors"
	"syscall"
)

func isPlatformDiskFull(err error) bool { return errors.Is(err, syscall.EDQUOT) }
