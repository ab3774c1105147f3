package broker

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"sync/atomic"

	"minikafka/broker/internal/network"
	"minikafka/security"
)

// This file supports handlers of Options.HTTP that act as Kafka clients for their users.

// VerifyClientCertificate returns an error unless the named broker listener would accept a client
// with the given certificate chain, which may be empty.
func (b *Broker) VerifyClientCertificate(listener string, chain []*x509.Certificate) error {
	return b.network.VerifyClientCertificate(listener, chain)
}

// ClientTLSConfig returns a new TLS configuration for connecting to the named listener at host,
// with the keystore and truststore that the node has last accepted for it.
func (b *Broker) ClientTLSConfig(listener, host string) (*tls.Config, error) {
	return b.network.ClientTLSConfig(listener, host)
}

// WatchUser returns a function that reports whether a user's credential for a SASL mechanism has
// been changed or deleted since this call.
func (b *Broker) WatchUser(mechanism, user string) (revoked func() bool) {
	if b.progress.currentPhase() != phaseRunning {
		return func() bool { return true }
	}
	return b.network.WatchUser(mechanism, user)
}

// OnBehalfOf wraps an unused connection to a SASL listener that the caller opened for a user at the
// IP address host. If it leads to this node, requests are authorized and audited with that address.
// Other nodes see this node's address, so writes to them fail if that could grant the user more
// permissions.
func (b *Broker) OnBehalfOf(nc net.Conn, user, host string) net.Conn {
	c := &relayedConn{Conn: nc, broker: b, client: security.Client{Principal: "User:" + user, Host: security.FormatACLHost(host)}}
	c.relay = b.network.Broker.AddRelay(nc, host)
	return c
}

type relayedConn struct {
	net.Conn
	broker *Broker
	client security.Client
	relay  *network.Relay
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
	if a := c.broker.authorizer; a != nil && c.responded.Load() && !c.relay.Claimed() {
		own, _, _ := net.SplitHostPort(c.LocalAddr().String())
		if a.GainsByHost(c.broker.cluster.Image(), &c.client, security.FormatACLHost(own)) {
			return 0, fmt.Errorf("ACLs restrict %s by host, which the broker at %s cannot check for this console; use that broker's console", c.client.Principal, c.RemoteAddr())
		}
	}
	return c.Conn.Write(p)
}

func (c *relayedConn) Close() error {
	c.relay.Remove()
	return c.Conn.Close()
}
