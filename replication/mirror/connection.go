package mirror

import (
	"context"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/mirrorspec"
	"minikafka/protocol"
)

const (
	// ioTimeout limits a dial with its handshakes, and each period without progress on a connection.
	// A request has no overall timeout, because a large response on a slow link can take minutes.
	ioTimeout = 10 * time.Second
	// minBufferBytes is the size of a response buffer that is never freed.
	minBufferBytes = 256 << 10
)

// DialFunc opens an authenticated connection to a broker of a source cluster.
type DialFunc func(ctx context.Context, address string, secret mirrorspec.Secret) (net.Conn, error)

// connection sends requests to one source broker, one at a time. It connects on first use.
type connection struct {
	address string
	ctx     context.Context //nolint:containedctx // its cancellation closes the socket
	cancel  context.CancelFunc
	client  protocol.Client
}

func newConnection(
	parent context.Context, address, clientID string, secret mirrorspec.Secret, dial DialFunc,
) *connection {
	c := &connection{address: address}
	c.ctx, c.cancel = context.WithCancel(parent)
	c.client = protocol.Client{
		Address:           address,
		ID:                clientID,
		NegotiateVersions: true,
		Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, ioTimeout)
			defer cancel()
			conn, err := dial(ctx, address, secret)
			if err != nil {
				return nil, err
			}
			return &idleTimeoutConn{Conn: conn, stop: context.AfterFunc(c.ctx, func() { _ = conn.Close() })}, nil
		},
	}
	return c
}

// newTask returns the task that sends req. A response buffer much larger than expectedBytes is freed
// first.
func (c *connection) newTask(req kmsg.Request, expectedBytes int, complete func(kmsg.Response, error)) *Task {
	return &Task{Address: c.address, Request: req, Complete: complete, send: func() (kmsg.Response, error) {
		c.client.TrimBuffer(2 * max(expectedBytes, minBufferBytes))
		return c.client.Do(c.ctx, req)
	}}
}

// close fails the request in flight and closes the socket. It does not block. c may be nil.
func (c *connection) close() {
	if c != nil {
		c.cancel()
	}
}

func (c *connection) isOpen() bool { return c.ctx.Err() == nil }

// idleTimeoutConn fails a read or write that makes no progress for ioTimeout.
type idleTimeoutConn struct {
	net.Conn
	stop func() bool // Unregisters the callback that closes the connection on cancellation.
}

func (c *idleTimeoutConn) Read(b []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(ioTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Read(b)
}

func (c *idleTimeoutConn) Write(b []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Now().Add(ioTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}

func (c *idleTimeoutConn) Close() error {
	c.stop()
	return c.Conn.Close()
}

// NetConn returns the underlying connection.
func (c *idleTimeoutConn) NetConn() net.Conn { return c.Conn }

// Expired reports whether the connection's SASL session is about to expire.
func (c *idleTimeoutConn) Expired() bool {
	session, ok := c.Conn.(interface{ Expired() bool })
	return ok && session.Expired()
}
