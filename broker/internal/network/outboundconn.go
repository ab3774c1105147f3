package network

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
)

// outboundConn is a connection to another node. A follower sends thousands of fetches per second,
// so it uses the same raw system calls as accepted connections (see socket_linux.go).
type outboundConn struct {
	net.Conn
	raw        syscall.RawConn
	in         pendingIO
	out        pendingIO
	onReadable func(fd uintptr) bool // RawConn callbacks, cached to avoid allocations.
	onWritable func(fd uintptr) bool
}

// pendingIO holds the state of one Read or Write call.
type pendingIO struct {
	b   []byte
	n   int
	err error
}

// finish returns the result of the call and resets t. err is the error returned by the RawConn.
func (t *pendingIO) finish(err error) (int, error) {
	done := *t
	*t = pendingIO{} // An idle connection must not keep the buffer alive.
	if err != nil {
		return done.n, err
	}
	return done.n, done.err
}

// newOutboundConn wraps nc, so that it uses raw system calls for small transfers on Linux.
func newOutboundConn(nc net.Conn) net.Conn {
	raw := rawTCPConn(nc)
	if raw == nil {
		return nc
	}
	c := &outboundConn{Conn: nc, raw: raw}
	c.onReadable = c.readReady
	c.onWritable = c.writeReady
	return c
}

// NetConn returns the underlying connection, so that protocol.Client can close it with a TCP RST.
func (c *outboundConn) NetConn() net.Conn { return c.Conn }

// Read implements net.Conn. It must not be called concurrently.
func (c *outboundConn) Read(b []byte) (int, error) {
	c.in = pendingIO{b: b}
	err := c.raw.Read(c.onReadable)
	return c.in.finish(err)
}

// readReady is the syscall.RawConn read callback. It returns false to wait until the socket is
// readable.
func (c *outboundConn) readReady(fd uintptr) bool {
	t := &c.in
	for {
		n, err := sysRead(int(fd), t.b)
		switch {
		case errors.Is(err, syscall.EINTR):
			continue
		case errors.Is(err, syscall.EAGAIN):
			return false
		case err != nil:
			t.err = os.NewSyscallError("read", err)
		case n == 0 && len(t.b) > 0:
			t.err = io.EOF
		}
		t.n = max(n, 0)
		return true
	}
}

// Write implements net.Conn. It must not be called concurrently.
func (c *outboundConn) Write(b []byte) (int, error) {
	c.out = pendingIO{b: b}
	err := c.raw.Write(c.onWritable)
	return c.out.finish(err)
}

func (c *outboundConn) writeReady(fd uintptr) bool {
	t := &c.out
	for t.n < len(t.b) {
		n, err := sysSend(int(fd), t.b[t.n:], false)
		switch {
		case errors.Is(err, syscall.EINTR):
		case errors.Is(err, syscall.EAGAIN):
			return false
		case err != nil:
			t.err = os.NewSyscallError("send", err)
			return true
		default:
			t.n += n
		}
	}
	return true
}
