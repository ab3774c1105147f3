package network

import (
	"errors"
	"math"
	"net"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"minikafka/internal/lib/vfs"
)

// Sockets are nonblocking, so a system call lasts only as long as it takes to copy the bytes.
// syscall.Syscall notifies the Go scheduler, which wakes the sysmon thread in an otherwise idle
// process and costs more than a small call itself. Small transfers therefore use
// syscall.RawSyscall.

// rawSyscallLimitBytes is the transfer size in bytes from which a regular system call is used, so
// that the scheduler can run other goroutines meanwhile.
const rawSyscallLimitBytes = 2 << 20

// rawTCPConn returns the syscall.RawConn of a TCP connection, or nil for any other connection.
func rawTCPConn(nc net.Conn) syscall.RawConn {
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

// refuseConnections makes the kernel refuse connections to ln, which must be bound to a fixed port.
// It returns a function that resumes listening, or nil on failure. The port stays reserved because
// SO_REUSEADDR is cleared.
func refuseConnections(ln net.Listener, fallbacks *vfs.FallbackLog) (resume func() error) {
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
			failed = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEADDR, reuse)
			if failed == nil {
				failed = f(int(fd))
			}
		}), failed)
	}
	if err := call(0, func(fd int) error { return unix.Shutdown(fd, unix.SHUT_RD) }); err != nil {
		fallbacks.Check("shutdown", err, "clients wait in the accept backlog during startup")
		return nil
	}
	// The kernel caps the backlog.
	return func() error { return call(1, func(fd int) error { return unix.Listen(fd, math.MaxUint16) }) }
}

// sysRead reads the available bytes from a nonblocking socket.
func sysRead(fd int, b []byte) (int, error) {
	if len(b) == 0 || len(b) >= rawSyscallLimitBytes {
		return unix.Read(fd, b)
	}
	//nolint:gosec // The system call needs a pointer.
	n, _, errno := syscall.RawSyscall(unix.SYS_READ, uintptr(fd), uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// sysSend writes to a nonblocking socket and returns the number of bytes accepted. If more is set,
// it passes MSG_MORE to hold back a partial packet.
func sysSend(fd int, b []byte, more bool) (int, error) {
	flags := unix.MSG_NOSIGNAL
	if more {
		flags |= unix.MSG_MORE
	}
	if len(b) == 0 || len(b) >= rawSyscallLimitBytes {
		return unix.SendmsgN(fd, b, nil, nil, flags)
	}
	//nolint:gosec // The system call needs a pointer.
	n, _, errno := syscall.RawSyscall6(
		unix.SYS_SENDTO, uintptr(fd), uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)), uintptr(flags), 0, 0,
	)
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// sysWrite is the fallback for sysSend. The Go runtime ignores SIGPIPE on a socket.
func sysWrite(fd int, b []byte) (int, error) { return unix.Write(fd, b) }

// logMissingSocketCalls tests the calls behind socketInspector on a connection. They fail silently
// and safely elsewhere.
func logMissingSocketCalls(nc net.Conn, fallbacks *vfs.FallbackLog) {
	raw := rawTCPConn(nc)
	if raw == nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		_, err := unix.IoctlGetInt(int(fd), unix.TIOCOUTQ)
		fallbacks.Check("ioctl(TIOCOUTQ)", err, "every write is assumed to block")
		_, err = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
		fallbacks.Check("poll", err, "a closed connection is detected at the next read or write")
	})
}

// maxSendfileBytes is the maximum number of bytes per sendfile call.
const maxSendfileBytes = 1 << 30

// sysSendfile sends up to n bytes of file to a nonblocking socket and advances offset by the bytes
// sent.
func sysSendfile(fd, file int, offset *int64, n int) (int, error) {
	return unix.Sendfile(fd, file, offset, min(n, maxSendfileBytes))
}

// threadIOWaits returns the sum of the calling thread's sleeps and blocks read from disk, or 0 if it
// is unknown. Preemption does not change it.
func threadIOWaits() int {
	var usage unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_THREAD, &usage) // A failure leaves the counts at 0.
	return int(usage.Nvcsw + usage.Inblock)
}

// sendQueueBytes returns the unsent and unacknowledged bytes in a socket's send queue, or -1 on
// error.
func sendQueueBytes(fd int) int {
	var n int32
	//nolint:gosec // The system call needs a pointer.
	_, _, errno := syscall.RawSyscall(unix.SYS_IOCTL, uintptr(fd), unix.TIOCOUTQ, uintptr(unsafe.Pointer(&n)))
	if errno != 0 {
		return -1
	}
	return int(n)
}

// pollPeerState detects a closed peer with poll instead of read, because unread requests may
// precede the EOF.
func pollPeerState(fd int) peerState {
	p := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
	switch _, err := unix.Poll(p, 0); {
	case err != nil:
		return peerOpen
	case p[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0:
		return peerClosed
	case p[0].Revents&unix.POLLRDHUP != 0:
		return peerHalfClosed
	}
	return peerOpen
}
