package network

import (
	"fmt"
	"net"
	"sync/atomic"

	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
)

// Wrap returns nc, the connection of r, such that closing it removes r. If it leads to another node,
// which sees this node's address, writes fail when that address could grant client more permissions.
// authorizer is nil if authorization is disabled.
func (r *Relay) Wrap(
	nc net.Conn, client security.Client, authorizer *security.Authorizer, image func() *metadata.Image,
) net.Conn {
	return &relayedConn{Conn: nc, authorizer: authorizer, image: image, client: client, relay: r}
}

type relayedConn struct {
	net.Conn
	authorizer *security.Authorizer
	image      func() *metadata.Image
	client     security.Client
	relay      *Relay
	// responded is true once the peer has responded, by which time this node would have claimed the
	// relay. Until then the connection is not authenticated.
	responded atomic.Bool
}

func (c *relayedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.responded.Store(true)
	return n, err
}

func (c *relayedConn) Write(p []byte) (int, error) {
	if a := c.authorizer; a != nil && c.responded.Load() && !c.relay.Claimed() {
		own, _, _ := net.SplitHostPort(c.LocalAddr().String())
		if a.GainsByHost(c.image(), &c.client, security.FormatACLHost(own)) {
			return 0, fmt.Errorf(
				"ACLs restrict %s by host, which the broker at %s cannot check for this console; use that broker's console",
				c.client.Principal, c.RemoteAddr())
		}
	}
	return c.Conn.Write(p)
}

func (c *relayedConn) Close() error {
	c.relay.Remove()
	return c.Conn.Close()
}
