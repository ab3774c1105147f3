package vfs

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"syscall"
)

// File systems, sandboxes and emulators omit system calls. docs/reference/platforms.md lists the
// calls beyond reads and writes, and the fallback for each.

// IsUnsupported reports whether err is one of the errors with which a kernel, file system or seccomp
// filter rejects a system call that it does not provide. EINVAL and EPERM have other meanings too,
// so the caller's fallback must be correct in any case.
func IsUnsupported(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || // This matches ENOSYS and EOPNOTSUPP.
		isOneOf(err, []error{syscall.EINVAL, syscall.EPERM, syscall.ENOTTY, syscall.ENOLCK})
}

// ErrUnsupportedFS means that a file system lacks a system call on which durability or exclusive
// access depends. It does not wrap the system call's error.
var ErrUnsupportedFS = errors.New("unsupported file system")

func unsupportedFSError(feature, risk string, cause error) error {
	return fmt.Errorf("%w: %s is not available (%s), so %s; "+
		"move the data directory (--data-dir or log.dirs) to a local disk or a container volume",
		ErrUnsupportedFS, feature, cause.Error(), risk)
}

// FallbackLog logs the first fallback for each unsupported system call. It is safe for concurrent
// use. A nil *FallbackLog logs nothing.
type FallbackLog struct {
	log    *slog.Logger
	logged sync.Map // The keys are the names of system calls.
}

// NewFallbackLog returns a FallbackLog that writes warnings to log.
func NewFallbackLog(log *slog.Logger) *FallbackLog { return &FallbackLog{log: log} }

// Check reports whether err means that call is unsupported. If so, it logs the fallback once.
func (l *FallbackLog) Check(call string, err error, fallback string) bool {
	if err == nil || !IsUnsupported(err) {
		return false
	}
	if l != nil {
		if _, logged := l.logged.LoadOrStore(call, true); !logged {
			l.log.Warn("system call is not supported; using a fallback",
				"call", call, "fallback", fallback, "error", err)
		}
	}
	return true
}
