package network

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/protocol"
	"minikafka/security"
)

// DialFunc connects to other nodes.
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// NewDialer connects to a listener of other nodes, as its security protocol wants it.
func (s *Server) NewDialer(listener string) (DialFunc, error) {
	protocol, err := config.ProtocolOf(s.opts.StaticConfig, listener)
	if err != nil || protocol == config.Plaintext {
		return s.opts.Dial, err
	}
	p := peer{server: s, listener: listener, protocol: protocol}
	if protocol != config.SASLPlaintext {
		if _, err = s.clientTLS(listener, ""); err != nil {
			return nil, fmt.Errorf("connections to other nodes' listener %s: %w", listener, err)
		}
	}
	if protocol != config.SSL {
		p.mechanism = config.Get(s.opts.StaticConfig, config.SaslMechanismInterBrokerProtocol)
		if listener == config.ControllerListener(s.opts.StaticConfig) {
			p.mechanism = config.Get(s.opts.StaticConfig, config.SaslMechanismControllerProtocol)
		}
		if p.login, err = security.FindLogin(s.opts.StaticConfig, listener, p.mechanism); err == nil {
			_, err = security.NewClient(p.mechanism, p.login)
		}
		if err != nil {
			return nil, fmt.Errorf("logging in to other nodes' listener %s: %w", listener, err)
		}
	}
	return p.dial, nil
}

// peer is how to connect to a listener of other nodes.
type peer struct {
	server    *Server
	listener  string
	protocol  config.Protocol
	mechanism string
	login     security.Login
}

func (p peer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	nc, err := p.server.opts.Dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	ready := nc
	if p.protocol != config.SASLPlaintext {
		ready, err = p.server.secure(ctx, nc, p.listener, address)
	}
	if err == nil && p.protocol != config.SSL {
		ready, err = p.logIn(ctx, ready)
	}
	if err != nil {
		_ = nc.Close()
		return nil, err
	}
	return ready, nil
}

// session is a connection on which this node has logged in until a time.
type session struct {
	net.Conn
	end time.Time
}

// NetConn is the connection below.
func (s session) NetConn() net.Conn { return s.Conn }

// Expired has protocol.Client connect anew.
func (s session) Expired() bool { return time.Now().After(s.end) }

// logIn has the other node know who this one is.
func (p peer) logIn(ctx context.Context, nc net.Conn) (net.Conn, error) {
	client := protocol.Client{ID: strconv.Itoa(int(p.server.opts.NodeID)), Address: nc.RemoteAddr().String(),
		Dial: func(context.Context, string, string) (net.Conn, error) { return nc, nil }}
	hello := kmsg.NewPtrSASLHandshakeRequest()
	hello.Version, hello.Mechanism = 1, p.mechanism
	resp, err := client.Do(ctx, hello)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.(*kmsg.SASLHandshakeResponse).ErrorCode); err != nil {
		return nil, fmt.Errorf("logging in with %s: %w", p.mechanism, err)
	}
	next, err := security.NewClient(p.mechanism, p.login)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	for challenge := []byte(nil); ; {
		req := kmsg.NewPtrSASLAuthenticateRequest()
		req.Version = 2
		if req.SASLAuthBytes, err = next(challenge); err != nil {
			return nil, err
		}
		if len(req.SASLAuthBytes) == 0 { // the last answer was checked
			return nc, nil
		}
		resp, err := client.Do(ctx, req)
		if err != nil {
			return nil, err
		}
		answer := resp.(*kmsg.SASLAuthenticateResponse)
		if err := kerr.ErrorForCode(answer.ErrorCode); err != nil {
			return nil, fmt.Errorf("logging in with %s: %w", p.mechanism, err)
		}
		challenge = slices.Clone(answer.SASLAuthBytes)
		if ms := answer.SessionLifetimeMillis; ms > 0 {
			nc = session{nc, began.Add(time.Duration(ms) * time.Millisecond / 10 * 8)}
		}
		if len(challenge) == 0 {
			if p.mechanism != security.Plain {
				return nil, fmt.Errorf("logging in with %s: the other node has not proven that it knows the password", p.mechanism)
			}
			return nc, nil
		}
	}
}

// clientTLS reads the stores anew: connections among nodes are few, and a certificate may have been replaced.
func (s *Server) clientTLS(listener, host string) (*tls.Config, error) {
	return security.ClientTLS(s.opts.Config().Listener(listener, ""), host, os.ReadFile)
}

func (s *Server) secure(ctx context.Context, nc net.Conn, listener, address string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	c, err := s.clientTLS(listener, host)
	if err != nil {
		return nil, err
	}
	secure := tls.Client(nc, c)
	if err := secure.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("SSL handshake with listener %s of %s: %w", listener, address, err)
	}
	return secure, nil
}

// VerifyCertificate is for the listener where brokers meet.
func (s *Server) VerifyCertificate(listener string) error {
	for _, l := range s.Broker.listeners {
		if l.name != listener || l.door == nil || l.door.base == nil {
			continue
		}
		client, err := s.clientTLS(l.name, "")
		if err != nil {
			return err
		}
		return security.VerifyOwn(l.door.current.Load(), client)
	}
	return nil
}
