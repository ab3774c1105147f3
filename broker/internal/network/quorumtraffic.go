package network

import (
	"context"
	"net"
	"sync/atomic"
)

// QuorumTraffic is what this node and the controllers that it asks say to each other, logins apart.
type QuorumTraffic struct {
	BytesIn, BytesOut   atomic.Int64 // bytes
	Requests, Responses atomic.Int64
}

// WrapDialer counts what goes over the connections that dial opens.
func (t *QuorumTraffic) WrapDialer(dial DialFunc) DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		nc, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &quorumConn{Conn: nc, traffic: t}, nil
	}
}

// quorumConn is a protocol.Client's connection: it writes a request whole, and reads the answer before the next one.
type quorumConn struct {
	net.Conn
	traffic *QuorumTraffic
	asked   bool // nothing has come of the answer yet
}

func (c *quorumConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.traffic.BytesOut.Add(int64(n))
	c.traffic.Requests.Add(1)
	c.asked = true
	return n, err //nolint:wrapcheck // it is the connection's
}

func (c *quorumConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.traffic.BytesIn.Add(int64(n))
	if c.asked && n > 0 {
		c.traffic.Responses.Add(1)
		c.asked = false
	}
	return n, err //nolint:wrapcheck // it is the connection's
}

// NetConn is the connection below.
func (c *quorumConn) NetConn() net.Conn { return c.Conn }

// Expired is a session's, where it is one.
func (c *quorumConn) Expired() bool {
	s, ok := c.Conn.(interface{ Expired() bool })
	return ok && s.Expired()
}
