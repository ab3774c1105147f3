package network

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"minikafka/protocol"
)

// sink writes parts of answers to a connection: small ones gathered in a buffer, records of a file by sendfile
// with an offset of our own (os.File's would be shared by all readers of the segment), and everything
// that is no file, or no TCP connection, through a buffer. One writer at a time.
type sink struct {
	nc      net.Conn
	to      transport
	timeout time.Duration
	// deadline is that of the last SetWriteDeadline; moved when an eighth of it is gone, and something was sent.
	deadline time.Time
	taken    int          // bytes that the peer has taken of the present operation since the deadline was looked at
	sent     atomic.Int64 // bytes that it has taken of all answers; any goroutine may ask
	// ahead: the first byte of the next answer has been sent.
	ahead bool

	// The operation that write, made once, goes on with whenever the socket takes bytes.
	write  func(fd uintptr) bool
	bytes  []byte
	more   bool // records follow: hold the last packet back
	file   int
	offset int64
	left   int // bytes of the file
	err    error
}

func newSink(nc net.Conn, timeout time.Duration) *sink {
	s := &sink{nc: nc, timeout: timeout, to: transportOf(nc)}
	s.write = s.writeReady
	return s
}

// gathered is the largest part that is copied into one buffer with its neighbours: up to this size a copy costs less
// than a sendfile, or than a call of its own.
const gathered = 4 << 10

// writeBytes writes one buffer.
func (s *sink) writeBytes(b []byte) error { return s.send(b, false) }

// writeParts writes parts in order. Sources are released by the caller.
func (s *sink) writeParts(parts []protocol.Part) error {
	if len(parts) == 1 && parts[0].Source == nil {
		return s.send(parts[0].Bytes, false)
	}
	small := 0
	for _, p := range parts {
		if n := partSize(p); n <= gathered {
			small += n
		}
	}
	size := burstBuffer
	if small <= smallBuffer {
		size = smallBuffer
	}
	b := buffer(size)[:0]
	defer func() { recycle(b) }()
	for i, p := range parts {
		var err error
		n := partSize(p)
		if len(b) > 0 && (n > gathered || len(b)+n > size) {
			err = s.send(b, true)
			b = b[:0]
		}
		switch {
		case err != nil:
		case n > gathered && p.Source != nil:
			err = s.to.sendSource(s, p.Source)
		case n > gathered:
			err = s.send(p.Bytes, i < len(parts)-1)
		case p.Source != nil:
			b, err = appendSource(b, p.Source)
		default:
			b = append(b, p.Bytes...)
		}
		if err != nil {
			return err
		}
	}
	return s.send(b, false)
}

func partSize(p protocol.Part) int {
	if p.Source != nil {
		return p.Source.Size()
	}
	return len(p.Bytes)
}

// appendSource copies the records of a source, all of them.
func appendSource(b []byte, src protocol.RecordSource) ([]byte, error) {
	n := len(b)
	b, err := src.AppendTo(b)
	if err == nil && len(b)-n != src.Size() {
		err = fmt.Errorf("records of %d bytes came as %d", src.Size(), len(b)-n)
	}
	return b, err
}

func (s *sink) setDeadline() error {
	now := time.Now()
	if s.deadline.Sub(now) > s.timeout/8*7 {
		return nil
	}
	s.deadline = now.Add(s.timeout)
	return s.nc.SetWriteDeadline(s.deadline)
}

// send writes bytes; more says that others follow at once, so that the last packet is held back for them.
func (s *sink) send(b []byte, more bool) error {
	if len(b) == 0 {
		return nil
	}
	if s.ahead {
		if b[0] != 0 {
			return errTooLargeAhead
		}
		s.ahead, b = false, b[1:]
	}
	if len(b) == 0 {
		return nil
	}
	return s.to.send(s, b, more)
}

// sendCopy writes records that are no range of a file.
func (s *sink) sendCopy(src protocol.RecordSource) error {
	b, err := appendSource(buffer(burstBuffer)[:0], src)
	defer func() { recycle(b) }()
	if err != nil {
		return err
	}
	return s.send(b, false)
}

func (s *sink) run(socket syscall.RawConn) error {
	s.err, s.taken = nil, 0
	err := socket.Write(s.write)
	s.bytes = nil // an idle connection must not keep the buffer alive
	if err != nil {
		return err
	}
	return s.err
}

// writeReady is called when the socket may take bytes; false waits for it again.
func (s *sink) writeReady(fd uintptr) bool {
	for len(s.bytes) > 0 || s.left > 0 {
		var err error
		if len(s.bytes) > 0 {
			err = s.sendBytes(int(fd))
		} else {
			err = s.sendFile(int(fd))
		}
		switch {
		case err == nil, errors.Is(err, syscall.EINTR):
		case errors.Is(err, syscall.EAGAIN):
			if s.taken >= progressBytes { // slow, but it reads
				s.taken = 0
				s.err = s.setDeadline()
			}
			return s.err != nil
		default:
			s.err, s.bytes, s.left = err, nil, 0
		}
	}
	return true
}

func (s *sink) sendBytes(fd int) error {
	n, err := sendNow(fd, s.bytes, s.more)
	if err != nil {
		return sendError("send", err)
	}
	s.bytes = s.bytes[n:]
	s.took(n)
	return nil
}

func (s *sink) sendFile(fd int) error {
	n, err := sendFileNow(fd, s.file, &s.offset, s.left)
	if err != nil {
		return sendError("sendfile", err)
	}
	if n == 0 {
		return fmt.Errorf("segment file ends %d bytes early: %w", s.left, io.ErrUnexpectedEOF)
	}
	s.left -= n
	s.took(n)
	return nil
}

func (s *sink) took(bytes int) {
	s.taken += bytes
	s.sent.Add(int64(bytes))
}

func sendError(call string, err error) error {
	if errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.EINTR) {
		return err
	}
	return os.NewSyscallError(call, err)
}
