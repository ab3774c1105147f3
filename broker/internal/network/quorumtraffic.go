package network

import (
	"context"
	"net"
	"sync/atomic"
)

// QuorumTraffic counts the traffic on this node's outbound connections to controllers, excluding
// authentication.
type QuorumTraffic struct {
	BytesIn, BytesOut   atomic.Int64
	Requests, Responses atomic.Int64
}

// WrapDialer returns a DialFunc whose connections add their traffic to t.
func (t *QuorumTraffic) WrapDialer(dial DialFunc) DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		nc, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &countingConn{Conn: nc, traffic: t}, nil
	}
}

// countingConn counts the traffic of a protocol.Client. It relies on the client writing each
// request in one call and reading the response before it sends the next request.
type countingConn struct {
	net.Conn
	traffic          *QuorumTraffic
	awaitingResponse bool // A request was written and no response bytes have arrived yet.
}

func (c *countingConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.traffic.BytesOut.Add(int64(n))
	c.traffic.Requests.Add(1)
	c.awaitingResponse = true
	return n, err //nolint:wrapcheck // Pass the connection's error through.
}

func (c *countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.traffic.BytesIn.Add(int64(n))
	if c.awaitingResponse && n > 0 {
		c.traffic.Responses.Add(1)
		c.awaitingResponse = false
	}
	return n, err //nolint:wrapcheck // Pass the connection's error through.
}

// NetConn returns the underlying connection.
func (c *countingConn) NetConn() net.Conn { return c.Conn }

// Expired reports whether the underlying connection has a SASL session that is about to expire.
func (c *countingConn) Expired() bool {
	s, ok := c.Conn.(interface{ Expired() bool })
	return ok && s.Expired()
}
