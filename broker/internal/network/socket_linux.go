package network

import (
	"errors"
	"math"
	"net"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A connection's socket never waits: a call on it takes as long as its bytes take to copy. Announcing such a call to
// Go's scheduler, as package syscall does, costs more than a small call itself where the process is idle
// otherwise: it wakes the scheduler's watchdog thread, in case the call should wait. So small ones are not announced.

// announcedFrom so many bytes on a call is announced: the processor that it holds meanwhile is missed by others.
const announcedFrom = 2 << 20

// direct is the way to a TCP connection's socket; nil of every other connection.
func direct(nc net.Conn) syscall.RawConn {
	tcp, ok := nc.(*net.TCPConn)
	if !ok {
		return nil
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return nil
	}
	return raw
}

// refuseConnections has the kernel refuse connections to a listener whose port was chosen by its owner. It returns what undoes that; nil
// where this cannot be done. Meanwhile the port stays taken: without SO_REUSEADDR nobody else can bind it.
func refuseConnections(ln net.Listener) (again func() error) {
	tcp, ok := ln.(*net.TCPListener)
	if !ok {
		return nil
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return nil
	}
	call := func(reuse int, f func(fd int) error) error {
		var failed error
		return errors.Join(raw.Control(func(fd uintptr) {
			if failed = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEADDR, reuse); failed == nil {
				failed = f(int(fd))
			}
		}), failed)
	}
	if call(0, func(fd int) error { return unix.Shutdown(fd, unix.SHUT_RD) }) != nil {
		return nil
	}
	return func() error { return call(1, func(fd int) error { return unix.Listen(fd, math.MaxUint16) }) } // the system has a lower limit
}

// readNow reads what is there of a socket that does not wait.
func readNow(fd int, b []byte) (int, error) {
	if len(b) == 0 || len(b) >= announcedFrom {
		return unix.Read(fd, b)
	}
	n, _, errno := syscall.RawSyscall(unix.SYS_READ, uintptr(fd), uintptr(unsafe.Pointer(&b[0])), uintptr(len(b))) //nolint:gosec // the call's form
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// sendNow gives bytes to a socket that does not wait, which may take a part of them. more says that others
// follow at once: the last packet is held back for them.
func sendNow(fd int, b []byte, more bool) (int, error) {
	flags := unix.MSG_NOSIGNAL
	if more {
		flags |= unix.MSG_MORE
	}
	if len(b) == 0 || len(b) >= announcedFrom {
		return unix.SendmsgN(fd, b, nil, nil, flags)
	}
	n, _, errno := syscall.RawSyscall6(unix.SYS_SENDTO, uintptr(fd), uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)), uintptr(flags), 0, 0) //nolint:gosec // the call's form
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// maxSendfile is the most that one sendfile call is asked for, in bytes.
const maxSendfile = 1 << 30

// sendFileNow gives bytes of a file to a socket that does not wait, and moves offset by as many as it took.
func sendFileNow(fd, file int, offset *int64, n int) (int, error) {
	return unix.Sendfile(fd, file, offset, min(n, maxSendfile))
}

// unsentNow is how many bytes a socket has sent and the peer has not acknowledged, or not sent; -1: unknown.
func unsentNow(fd int) int {
	var n int32
	_, _, errno := syscall.RawSyscall(unix.SYS_IOCTL, uintptr(fd), unix.TIOCOUTQ, uintptr(unsafe.Pointer(&n))) //nolint:gosec // the call's form
	if errno != 0 {
		return -1
	}
	return int(n)
}

// peerNow does not read: what the peer has sent before may lie in front of its end.
func peerNow(fd int) peerState {
	p := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
	switch _, err := unix.Poll(p, 0); {
	case err != nil:
		return peerSends
	case p[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0:
		return peerGone
	case p[0].Revents&unix.POLLRDHUP != 0:
		return peerSilent
	}
	return peerSends
}
