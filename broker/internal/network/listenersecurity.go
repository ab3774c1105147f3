package network

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/config"
	"minikafka/internal/lib/certs"
	"minikafka/internal/server/security"
	"minikafka/internal/spec/health"
)

// listenerSecurity holds a listener's TLS configuration, SASL mechanisms and principal mapping
// rules. It is nil for PLAINTEXT listeners.
type listenerSecurity struct {
	server   *Server
	listener config.Listener
	// Returns the node's config with dynamic broker configs applied.
	config         func() *config.Values
	log            *slog.Logger
	principalRules security.MappingRules
	// mechanisms holds the enabled SASL mechanisms. It is nil if the listener does not use SASL.
	mechanisms *security.Mechanisms
	counts     authCounts

	// outboundOnly is true for a listener of other nodes that this node does not bind, such as the
	// controller listener on a broker. It has stores, but no baseTLS or mechanisms.
	outboundOnly bool

	// baseTLS is nil without TLS. It delegates each handshake to stores, so a certificate reload
	// swaps that pointer and leaves existing connections open.
	baseTLS       *tls.Config
	stores        atomic.Pointer[tlsStores]
	lastFileCheck atomic.Int64 // Time of the last certificate file check, in Unix nanoseconds.
	// Time of the last certificate expiry warning, in Unix nanoseconds.
	lastExpiryWarning atomic.Int64
	mu                sync.Mutex // Serializes reloads and guards the fields below.
	files             map[string]fileState
	// rejected is true if the files failed to load or were rejected. They are then checked again although
	// their size and modification time are unchanged, because the result depends on permissions and the time.
	rejected bool

	// unusedFiles describes why the latest reload failed. It is nil if the files are in use.
	unusedFiles atomic.Pointer[health.RejectedTLSFiles]
	// staticFiles describes why the static stores are unusable. It is nil if they are usable or not overridden.
	staticFiles atomic.Pointer[health.RejectedTLSFiles]
	// lastStaticCheck is the time at which staticFiles was updated. isPolling guards it.
	lastStaticCheck time.Time
	// isPolling is true while a file check that CheckHealth has started is running.
	isPolling atomic.Bool
}

// authenticationTimeout limits the TLS handshake and SASL authentication. It is generous because
// thousands of clients may reconnect simultaneously after a restart.
const authenticationTimeout = 30 * time.Second

// newListenerSecurity loads a listener's TLS and SASL configuration. It returns nil for PLAINTEXT.
func (s *Server) newListenerSecurity(l config.Listener) (sec *listenerSecurity, err error) {
	if l.Protocol == config.Plaintext {
		return nil, nil
	}
	sec = &listenerSecurity{server: s, listener: l, config: s.opts.Config, log: s.opts.Logger.With("listener", l.Name)}
	if l.Protocol != config.SSL {
		sec.mechanisms, err = security.NewMechanisms(s.opts.Config(), l.Name, security.CredentialSources{
			Users:     s.scramCredential,
			Decoys:    s.scramDecoys,
			Token:     s.delegationToken,
			FetchJWKS: fetchJWKS,
		})
		if err != nil {
			return nil, err
		}
	}
	if l.Protocol != config.SASLPlaintext {
		err = sec.initTLS()
	}
	return sec, err
}

// authError wraps a TLS or SASL authentication failure. It closes the connection.
type authError struct{ err error }

func (r *authError) Error() string {
	// Some of Kafka's messages for the client have a prefix with the same meaning.
	return "authentication failed: " + strings.TrimPrefix(r.err.Error(), "Authentication failed: ")
}

func (r *authError) Unwrap() error { return r.err }

// authenticate performs the TLS handshake and SASL authentication that the listener requires. It
// runs on the connection's goroutine, under the authentication timeout.
func (c *conn) authenticate() error {
	if c.security == nil {
		return nil
	}
	if err := c.frames.setHandshakeDeadline(c.group.timeouts.auth); err != nil {
		return err
	}
	if tlsConn, ok := c.nc.(*tls.Conn); ok {
		if err := c.handshakeTLS(tlsConn); err != nil {
			return err
		}
	}
	if c.security.mechanisms == nil {
		return nil
	}
	c.sasl = &saslAuthenticator{}
	return c.authenticateSASL()
}

func (c *conn) handshakeTLS(tlsConn *tls.Conn) error {
	if err := tlsConn.SetWriteDeadline(time.Now().Add(c.group.timeouts.auth)); err != nil {
		return err
	}
	err := tlsConn.Handshake()
	switch {
	case c.frames.isInterrupted():
		return errInterrupted
	case isNormalDisconnect(err) && !errors.Is(err, os.ErrDeadlineExceeded):
		// A disconnect during the handshake is probably a port scan or health check, not an
		// authentication failure.
		return err
	case err != nil:
		return &authError{fmt.Errorf("SSL handshake failed: %w", certs.Trust{}.Explain(err))}
	}
	if peer := tlsConn.ConnectionState().PeerCertificates; len(peer) > 0 && c.security.listener.Protocol == config.SSL {
		name, err := c.security.principalRules.Username(security.DistinguishedName(peer[0]))
		if err != nil {
			return &authError{err}
		}
		c.principal = "User:" + name
		c.group.audit.LogLogin(c.auditClient(), c.listener, "SSL", "")
	}
	return nil
}

// closeSocket closes the connection, first sending a TLS close_notify alert if that cannot block.
func (c *conn) closeSocket() {
	if tlsConn, ok := c.nc.(*tls.Conn); ok && c.responses.writer.transport.sendQueueEmpty() {
		_ = tlsConn.CloseWrite()
	}
	_ = c.tcp.Close()
}

// allowsUnauthenticatedRemoteAccess reports whether clients on other hosts can use the listener
// without proving their identity.
func allowsUnauthenticatedRemoteAccess(
	l config.Listener, sec *listenerSecurity, ln net.Listener, clientAuth string,
) bool {
	address, ok := ln.Addr().(*net.TCPAddr)
	if !ok || address.IP.IsLoopback() {
		return false
	}
	isTLSWithoutLogin := l.Protocol == config.SSL && clientAuth != "required"
	acceptsUnsignedTokens := sec != nil && sec.mechanisms != nil && sec.mechanisms.AcceptsUnsignedTokens()
	return l.Protocol == config.Plaintext || isTLSWithoutLogin || acceptsUnsignedTokens
}
