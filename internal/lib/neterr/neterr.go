// Package neterr classifies socket errors on every operating system.
//
// On Windows, constants such as syscall.ECONNREFUSED exist but match no error that a socket returns.
package neterr

import (
	"errors"
	"runtime"
	"slices"
	"syscall"
)

// The error numbers of Windows.
const (
	errorNetnameDeleted syscall.Errno = 64
	wsaeaddrinuse       syscall.Errno = 10048
	wsaeconnaborted     syscall.Errno = 10053
	wsaeconnreset       syscall.Errno = 10054
	wsaeconnrefused     syscall.Errno = 10061
)

// IsAddrInUse reports whether err means that another socket holds the address.
func IsAddrInUse(err error) bool {
	return errors.Is(err, syscall.EADDRINUSE) || isWindowsError(err, wsaeaddrinuse)
}

// IsRefused reports whether err means that nothing listens on the dialed port.
func IsRefused(err error) bool {
	return errors.Is(err, syscall.ECONNREFUSED) || isWindowsError(err, wsaeconnrefused)
}

// IsReset reports whether err means that the peer has reset the connection.
func IsReset(err error) bool {
	return errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) ||
		isWindowsError(err, wsaeconnreset, wsaeconnaborted, errorNetnameDeleted)
}

func isWindowsError(err error, numbers ...syscall.Errno) bool {
	number, ok := errors.AsType[syscall.Errno](err)
	return runtime.GOOS == "windows" && ok && slices.Contains(numbers, number)
}
