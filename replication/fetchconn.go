package replication

import (
	"context"
	"net"
	"sync"
	"time"

	"minikafka/protocol"
)

// standbyDialTimeout is Kafka's default socket.connection.setup.timeout.ms.
const standbyDialTimeout = 10 * time.Second

// fetchConnector opens a fetcher's connections and interrupts its long-polling fetches.
//
// A fetch can be interrupted only by closing its connection, and a new connection can fail where
// the established one works: during a DNS outage, after a certificate has expired, or while the
// leader is at its connection limit. An interrupt therefore opens and tests the next connection first,
// and does nothing if that fails or if the response arrives in the meantime.
type fetchConnector struct {
	dial               func(ctx context.Context, network, address string) (net.Conn, error)
	address            string
	clientID           string
	receiveBufferBytes int
	dials              sync.WaitGroup

	mu sync.Mutex
	// cancelFetch cancels the request in flight. It is nil unless an interrupt is pending.
	cancelFetch context.CancelFunc
	dialing     bool
	standby     net.Conn // The connection that replaces the interrupted one.
}

// connect returns the standby connection or opens a new one.
func (c *fetchConnector) connect(ctx context.Context, _, _ string) (net.Conn, error) {
	if conn := c.takeStandby(); conn != nil {
		return conn, nil
	}
	return c.open(ctx)
}

func (c *fetchConnector) takeStandby() net.Conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	conn := c.standby
	c.standby = nil
	return conn
}

func (c *fetchConnector) open(ctx context.Context) (net.Conn, error) {
	dial := c.dial
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	conn, err := dial(ctx, "tcp", c.address)
	if err == nil && c.receiveBufferBytes > 0 {
		setReceiveBuffer(conn, c.receiveBufferBytes)
	}
	return conn, err
}

// setReceiveBuffer sets SO_RCVBUF on the socket below any TLS or SASL layers.
func setReceiveBuffer(conn net.Conn, bytes int) {
	switch c := conn.(type) {
	case interface{ SetReadBuffer(bytes int) error }:
		_ = c.SetReadBuffer(bytes) // The OS caps the size, and a closed socket fails on first use.
	case interface{ NetConn() net.Conn }:
		setReceiveBuffer(c.NetConn(), bytes)
	}
}

// interrupt calls cancelFetch once a standby connection is open, unless requestDone is called
// first. It does not block.
func (c *fetchConnector) interrupt(ctx context.Context, cancelFetch context.CancelFunc) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.standby != nil:
		cancelFetch()
	case c.dialing:
		c.cancelFetch = cancelFetch
	default:
		c.cancelFetch = cancelFetch
		c.dialing = true
		c.dials.Go(func() { c.openStandby(ctx) })
	}
}

func (c *fetchConnector) openStandby(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, standbyDialTimeout)
	defer cancel()
	conn, err := c.openTested(ctx)
	c.mu.Lock()
	needed := err == nil && c.cancelFetch != nil
	c.dialing = false
	if needed {
		c.standby = conn
		c.cancelFetch()
	}
	c.mu.Unlock()
	if err == nil && !needed {
		_ = conn.Close()
	}
}

// openTested returns a new connection on which the leader has responded. The kernel completes the TCP
// handshake even if the leader accepts no more connections.
func (c *fetchConnector) openTested(ctx context.Context) (net.Conn, error) {
	conn, err := c.open(ctx)
	if err != nil {
		return nil, err
	}
	client := protocol.Client{
		ID:      c.clientID,
		Address: c.address,
		Dial:    func(context.Context, string, string) (net.Conn, error) { return conn, nil },
	}
	if _, err := client.Do(ctx, newProbeRequest()); err != nil {
		return nil, err // Do has closed the connection.
	}
	if err := ctx.Err(); err != nil { // Do may have closed the connection.
		client.Close()
		return nil, err
	}
	return conn, nil
}

// requestDone withdraws a pending interrupt.
func (c *fetchConnector) requestDone() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cancelFetch = nil
}

// close waits for a dial, whose context must be canceled, and closes the standby connection.
func (c *fetchConnector) close() {
	c.dials.Wait()
	if conn := c.takeStandby(); conn != nil {
		_ = conn.Close()
	}
}
