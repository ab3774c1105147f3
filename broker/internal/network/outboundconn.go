package network

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
)

// nodeConn is a connection to another node of the cluster. A follower asks and is answered thousands of times a second: its
// calls are made as those of the connections that we accept (socket_linux.go).
type nodeConn struct {
	net.Conn
	raw  syscall.RawConn
	in   transfer
	out  transfer
	take func(fd uintptr) bool // for raw.Read and raw.Write; made once
	give func(fd uintptr) bool
}

// transfer is one call of Read or Write.
type transfer struct {
	b   []byte
	n   int
	err error
}

// end gives the outcome out; err is why the socket was not waited for to its end.
func (t *transfer) end(err error) (int, error) {
	done := *t
	*t = transfer{} // an idle connection must not keep the buffer alive
	if err != nil {
		return done.n, err
	}
	return done.n, done.err
}

// DialTCP connects by TCP.
func DialTCP(ctx context.Context, network, address string) (net.Conn, error) {
	nc, err := (&net.Dialer{}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	raw := direct(nc)
	if raw == nil {
		return nc, nil
	}
	c := &nodeConn{Conn: nc, raw: raw}
	c.take, c.give = c.readReady, c.writeReady
	return c, nil
}

// NetConn is the connection below: protocol.Client resets it.
func (c *nodeConn) NetConn() net.Conn { return c.Conn }

// Read implements net.Conn, for one reader at a time.
func (c *nodeConn) Read(b []byte) (int, error) {
	c.in = transfer{b: b}
	err := c.raw.Read(c.take)
	return c.in.end(err)
}

// readReady is called when there may be something; false waits for it.
func (c *nodeConn) readReady(fd uintptr) bool {
	t := &c.in
	for {
		n, err := readNow(int(fd), t.b)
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

// Write implements net.Conn, for one writer at a time.
func (c *nodeConn) Write(b []byte) (int, error) {
	c.out = transfer{b: b}
	err := c.raw.Write(c.give)
	return c.out.end(err)
}

func (c *nodeConn) writeReady(fd uintptr) bool {
	t := &c.out
	for t.n < len(t.b) {
		n, err := sendNow(int(fd), t.b[t.n:], false)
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
