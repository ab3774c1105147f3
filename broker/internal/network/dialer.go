package network

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/security"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/protocol"
)

// DialFunc opens a connection to another node, like net.Dialer.DialContext.
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// NewDialer returns a DialFunc for the named listener of other nodes. It performs the TLS handshake
// and SASL authentication that the listener's security protocol requires. NewDialer returns an
// error if the TLS or JAAS configuration is invalid.
func (s *Server) NewDialer(listener string) (DialFunc, error) {
	protocol, err := config.ListenerSecurityProtocol(s.opts.StaticConfig, listener)
	if err != nil || protocol == config.Plaintext {
		return s.opts.Dial, err
	}
	p := secureDialer{server: s, listener: listener, protocol: protocol}
	if protocol != config.SASLPlaintext {
		_, err = s.ClientTLSConfig(listener, "")
		if err != nil {
			return nil, fmt.Errorf("invalid TLS client configuration for listener %s: %w", listener, err)
		}
	}
	if protocol != config.SSL {
		p.mechanism = config.Get(s.opts.StaticConfig, config.SaslMechanismInterBrokerProtocol)
		if listener == config.ControllerListener(s.opts.StaticConfig) {
			p.mechanism = config.Get(s.opts.StaticConfig, config.SaslMechanismControllerProtocol)
		}
		p.jaas, err = security.FindJAASEntry(s.opts.StaticConfig, listener, p.mechanism)
		if err == nil {
			_, err = security.NewSASLClient(p.mechanism, p.jaas)
		}
		if err != nil {
			return nil, fmt.Errorf("invalid SASL client configuration for listener %s: %w", listener, err)
		}
	}
	return p.dial, nil
}

// secureDialer opens TLS or SASL connections to one listener of other nodes.
type secureDialer struct {
	server    *Server
	listener  string
	protocol  config.SecurityProtocol
	mechanism string
	jaas      security.JAASEntry
	// external is true if the peer belongs to another cluster and may be an older version.
	external bool
	// oauth replaces jaas for a mirror that logs in to the broker at address with OAUTHBEARER.
	oauth   *mirrorspec.OAuth
	address string
}

func (p secureDialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	nc, err := p.server.opts.Dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	ready := nc
	if p.protocol != config.SASLPlaintext {
		ready, err = p.server.clientTLSHandshake(ctx, nc, p.listener, address)
	}
	if err == nil && p.protocol != config.SSL {
		ready, err = p.authenticate(ctx, ready)
	}
	if err != nil {
		_ = nc.Close()
		return nil, err
	}
	return ready, nil
}

// DialMirrorSource opens an authenticated connection to a broker of a mirror's source cluster. It
// never uses this node's own certificates or credentials.
func (s *Server) DialMirrorSource(ctx context.Context, address string, secret mirrorspec.Secret) (net.Conn, error) {
	host, _, _ := net.SplitHostPort(address) // Dial rejects an invalid address.
	tlsConfig, err := secret.TLSConfig(host)
	if err != nil {
		return nil, err
	}
	nc, err := s.opts.Dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	ready := nc
	if tlsConfig != nil {
		tlsConn := tls.Client(nc, tlsConfig)
		ready, err = tlsConn, tlsConn.HandshakeContext(ctx)
		if err != nil {
			err = fmt.Errorf("SSL handshake failed: %w", err)
		}
	}
	if sasl := secret.SASL; err == nil && sasl != nil {
		jaas := security.JAASEntry{Options: map[string]string{"username": sasl.Username, "password": sasl.Password}}
		ready, err = secureDialer{
			server:    s,
			mechanism: sasl.Mechanism,
			jaas:      jaas,
			external:  true,
			oauth:     sasl.OAuth,
			address:   address,
		}.authenticate(ctx, ready)
	}
	if err != nil {
		_ = nc.Close()
		return nil, err
	}
	return ready, nil
}

// saslSessionConn is an outbound connection whose SASL session has a limited lifetime (KIP-368).
type saslSessionConn struct {
	net.Conn
	expiry time.Time
}

// NetConn returns the underlying connection.
func (s saslSessionConn) NetConn() net.Conn { return s.Conn }

// Expired reports whether the SASL session is about to expire, so that protocol.Client must
// reconnect.
func (s saslSessionConn) Expired() bool { return time.Now().After(s.expiry) }

// authenticate performs the client side of SASL authentication on nc.
func (p secureDialer) authenticate(ctx context.Context, nc net.Conn) (net.Conn, error) {
	client := protocol.Client{ID: strconv.Itoa(int(p.server.opts.NodeID)), Address: nc.RemoteAddr().String(),
		Dial: func(context.Context, string, string) (net.Conn, error) { return nc, nil }, NegotiateVersions: p.external}
	handshake := kmsg.NewPtrSASLHandshakeRequest()
	handshake.Version = 1
	handshake.Mechanism = p.mechanism
	resp, err := client.Do(ctx, handshake)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.(*kmsg.SASLHandshakeResponse).ErrorCode); err != nil {
		return nil, fmt.Errorf("SASL %s handshake failed: %w", p.mechanism, err)
	}
	next, err := p.newSASLClient(ctx)
	if err != nil {
		return nil, err
	}
	start := time.Now()
	for challenge := []byte(nil); ; {
		req := kmsg.NewPtrSASLAuthenticateRequest()
		req.Version = 2
		req.SASLAuthBytes, err = next(challenge)
		if err != nil {
			return nil, err
		}
		if len(req.SASLAuthBytes) == 0 { // The server's final message has been verified.
			return nc, nil
		}
		resp, err := client.Do(ctx, req)
		if err != nil {
			return nil, err
		}
		authResp := resp.(*kmsg.SASLAuthenticateResponse)
		if err := kerr.ErrorForCode(authResp.ErrorCode); err != nil {
			return nil, fmt.Errorf("SASL %s authentication failed: %w", p.mechanism, err)
		}
		challenge = slices.Clone(authResp.SASLAuthBytes)
		if ms := authResp.SessionLifetimeMillis; ms > 0 {
			nc = saslSessionConn{nc, start.Add(time.Duration(ms) * time.Millisecond / 10 * 8)}
		}
		if len(challenge) == 0 {
			if p.mechanism != security.Plain && p.oauth == nil {
				return nil, fmt.Errorf("SASL %s authentication failed: server did not prove that it knows the password",
					p.mechanism)
			}
			return nc, nil
		}
	}
}

func (p secureDialer) newSASLClient(ctx context.Context) (security.SASLClient, error) {
	if p.oauth == nil {
		return security.NewSASLClient(p.mechanism, p.jaas)
	}
	session, first, err := p.oauth.Authenticate(ctx, p.address)
	return func(challenge []byte) ([]byte, error) {
		if len(challenge) == 0 {
			return first, nil
		}
		_, reply, err := session.Challenge(challenge) // The challenge is an error, which the client acknowledges.
		return reply, err
	}, err
}

// ClientTLSConfig returns a new TLS configuration for connecting to the named listener at host,
// with the keystore and truststore that this node has last accepted for it.
func (s *Server) ClientTLSConfig(listener, host string) (*tls.Config, error) {
	for _, l := range s.allListeners() {
		if l.name == listener && l.security != nil && l.security.baseTLS != nil {
			return l.security.currentStores().clientConfig(host)
		}
	}
	found, ok := s.outbound.Load(listener)
	if !ok {
		protocol, err := config.ListenerSecurityProtocol(s.opts.Config(), listener)
		if err != nil {
			return nil, err
		}
		sec := &listenerSecurity{
			server:       s,
			listener:     config.Listener{Name: listener, Protocol: protocol},
			outboundOnly: true,
			config:       s.opts.Config,
			log:          s.opts.Logger.With("listener", listener),
		}
		if err := sec.initStores(); err != nil {
			return nil, err
		}
		found, _ = s.outbound.LoadOrStore(listener, sec)
	}
	return found.(*listenerSecurity).currentStores().clientConfig(host)
}

func (s *Server) clientTLSHandshake(ctx context.Context, nc net.Conn, listener, address string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	c, err := s.ClientTLSConfig(listener, host)
	if err != nil {
		return nil, err
	}
	tlsConn := tls.Client(nc, c)
	if err := tlsConn.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("SSL handshake with listener %s at %s failed: %w", listener, address, err)
	}
	return tlsConn, nil
}

// VerifyCertificate returns an error if this node, as a client, would not trust the certificate of
// the named broker listener. It is meant for the inter-broker listener and does nothing without
// TLS.
func (s *Server) VerifyCertificate(listener string) error {
	for _, l := range s.Broker.snapshot() {
		if l.name == listener {
			return l.security.verifyOwnCertificate()
		}
	}
	return nil
}

func (sec *listenerSecurity) verifyOwnCertificate() error {
	if sec == nil || sec.baseTLS == nil {
		return nil
	}
	stores := sec.stores.Load()
	return security.VerifyOwnCertificate(stores.server, stores.client)
}
