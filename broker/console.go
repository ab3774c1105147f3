package broker

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"time"

	"minikafka/broker/internal/nodehealth"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
)

// This file supports handlers of Options.HTTP that act as Kafka clients for their users.

// VerifyClientCertificate returns an error unless the named broker listener would accept a client
// with the given certificate chain, which may be empty.
func (b *Broker) VerifyClientCertificate(listener string, chain []*x509.Certificate) error {
	return b.network.VerifyClientCertificate(listener, chain)
}

// AcceptsConnectionsFrom reports whether max.connections.per.ip and its overrides allow an IP address
// any connection.
func (b *Broker) AcceptsConnectionsFrom(ip string) bool { return b.network.AcceptsConnectionsFrom(ip) }

// ClientTLSConfig returns a new TLS configuration for connecting to the named listener at host,
// with the keystore and truststore that the node has last accepted for it.
func (b *Broker) ClientTLSConfig(listener, host string) (*tls.Config, error) {
	return b.network.ClientTLSConfig(listener, host)
}

// Now returns the time of Options.Clock, by which the node's sessions and tokens expire.
func (b *Broker) Now() time.Time { return b.opts.Clock.Now() }

// WatchUser returns a function that reports whether a user's credential for a SASL mechanism has
// been changed or deleted since this call.
func (b *Broker) WatchUser(mechanism, user string) (revoked func() bool) {
	if b.progress.Phase() != nodehealth.PhaseRunning {
		return func() bool { return true }
	}
	return b.network.WatchUser(mechanism, user)
}

// OnBehalfOf wraps an unused connection to a SASL listener that the caller opened for a user at the
// IP address host. If it leads to this node, requests are authorized and audited with that address.
// Other nodes see this node's address, so writes to them fail if that could grant the user more
// permissions.
func (b *Broker) OnBehalfOf(nc net.Conn, user, host string) net.Conn {
	client := security.Client{Principal: "User:" + user, Host: security.FormatACLHost(host)}
	image := func() *metadata.Image { return b.cluster.Image() } // The node may still be starting.
	return b.network.Broker.AddRelay(nc, host).Wrap(nc, client, b.authorizer, image)
}
