package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The request baseline measures the minimum cost of small Produce and Metadata requests. A
// single-threaded epoll loop reads the available requests, checksums each Produce and writes it to
// a file, and sends a connection's responses in one write. Raw system calls bypass the Go
// scheduler.

const (
	connBufferSize = 128 << 10
	maxEpollEvents = 256
	// Response sizes match a real broker's, excluding the size prefix.
	produceResponseSize  = 80
	metadataResponseSize = 112
)

type epollServer struct {
	epoll, listener int
	file            int
	size            int64 // bytes written to file
	conns           map[int32]*epollConn
	out             []byte
}

// epollConn buffers the unprocessed request bytes of a connection.
type epollConn struct {
	buf []byte
	end int
}

func serveRequestBaseline(args []string) error {
	if len(args) != 2 {
		return errors.New("usage: bench loop PORT DIR")
	}
	runtime.LockOSThread()
	port, err := strconv.Atoi(args[0])
	if err != nil {
		return err
	}
	file, err := os.OpenFile(filepath.Join(args[1], "records"), os.O_CREATE|os.O_RDWR|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	l := &epollServer{conns: map[int32]*epollConn{}, file: int(file.Fd()), out: make([]byte, 0, connBufferSize)}
	if l.listener, err = listenRaw(port); err != nil {
		return err
	}
	if l.epoll, err = unix.EpollCreate1(0); err != nil {
		return err
	}
	if err := l.addToEpoll(l.listener); err != nil {
		return err
	}
	return l.run()
}

func listenRaw(port int) (int, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return 0, err
	}
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
		return 0, err
	}
	if err := unix.Bind(fd, &unix.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		return 0, err
	}
	return fd, unix.Listen(fd, 1024)
}

func (l *epollServer) addToEpoll(fd int) error {
	return unix.EpollCtl(l.epoll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(fd)})
}

func (l *epollServer) run() error {
	events := make([]unix.EpollEvent, maxEpollEvents)
	for {
		n, _, errno := syscall.RawSyscall6(
			unix.SYS_EPOLL_PWAIT, uintptr(l.epoll), uintptr(unsafe.Pointer(&events[0])), maxEpollEvents, ^uintptr(0), 0,
			0,
		)
		if errno == unix.EINTR {
			continue
		}
		if errno != 0 {
			return errno
		}
		for _, e := range events[:n] {
			if int(e.Fd) == l.listener {
				if err := l.accept(); err != nil {
					return err
				}
				continue
			}
			if err := l.serve(e.Fd); err != nil {
				delete(l.conns, e.Fd)
				_ = unix.Close(int(e.Fd))
			}
		}
	}
}

func (l *epollServer) accept() error {
	fd, _, err := unix.Accept4(l.listener, unix.SOCK_NONBLOCK)
	if errors.Is(err, unix.EAGAIN) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1); err != nil {
		return err
	}
	l.conns[int32(fd)] = &epollConn{buf: make([]byte, connBufferSize)}
	return l.addToEpoll(fd)
}

// serve reads from fd once and responds to every complete request.
func (l *epollServer) serve(fd int32) error {
	c := l.conns[fd]
	n, _, errno := syscall.RawSyscall(
		unix.SYS_READ, uintptr(fd), uintptr(unsafe.Pointer(&c.buf[c.end])), uintptr(len(c.buf)-c.end),
	)
	if errno == unix.EAGAIN {
		return nil
	}
	if errno != 0 {
		return errno
	}
	if n == 0 {
		return errors.New("client closed the connection")
	}
	c.end += int(n)
	pos := 0
	l.out = l.out[:0]
	for c.end-pos >= 4 {
		end := pos + 4 + int(binary.BigEndian.Uint32(c.buf[pos:]))
		if end-pos > len(c.buf) {
			return errors.New("request exceeds the connection's read buffer")
		}
		if end > c.end {
			break
		}
		if err := l.handleRequest(c.buf[pos+4 : end]); err != nil {
			return err
		}
		pos = end
	}
	c.end = copy(c.buf, c.buf[pos:c.end])
	if len(l.out) == 0 {
		return nil
	}
	n, _, errno = syscall.RawSyscall6(
		unix.SYS_SENDTO, uintptr(fd), uintptr(unsafe.Pointer(&l.out[0])), uintptr(len(l.out)), unix.MSG_NOSIGNAL, 0, 0,
	)
	if errno != 0 {
		return errno
	}
	if int(n) < len(l.out) {
		return errors.New("short write: the client is not reading responses")
	}
	return nil
}

func (l *epollServer) handleRequest(request []byte) error {
	const produce, metadata = 0, 3
	size := metadataResponseSize
	var sum uint32
	switch key := binary.BigEndian.Uint16(request); key {
	case produce:
		size = produceResponseSize
		sum = crc32.Checksum(request, castagnoli)
		n, _, errno := syscall.RawSyscall6(
			unix.SYS_PWRITE64, uintptr(l.file), uintptr(unsafe.Pointer(&request[0])), uintptr(len(request)),
			uintptr(l.size), 0, 0,
		)
		if errno != 0 {
			return errno
		}
		l.size += int64(n)
	case metadata:
	default:
		return fmt.Errorf("unsupported API key %d", key)
	}
	pos := len(l.out)
	l.out = l.out[:pos+4+size]
	clear(l.out[pos:])
	binary.BigEndian.PutUint32(l.out[pos:], uint32(size))
	copy(l.out[pos+4:], request[4:8]) // correlation ID; the zero bytes decode as error code NONE
	binary.BigEndian.PutUint32(l.out[pos+size:], sum)
	return nil
}
