package network

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/config"
	"minikafka/security"
)

// door is what a listener wants of those who come in.
type door struct {
	listener config.Listener
	config   func() *config.Values // the node's, with dynamic broker configs applied
	log      *slog.Logger
	rules    security.MappingRules
	// mechanisms are those of SASL; nil: nobody has to log in.
	mechanisms *security.Mechanisms

	// With TLS: base is what connections begin with, and has them ask for current. A new certificate is a swap of current:
	// nobody is cut off.
	base    *tls.Config
	current atomic.Pointer[tls.Config]
	looked  atomic.Int64 // when the files were looked at last, in Unix nanoseconds
	warned  atomic.Int64 // when the log said last that the certificate ends, in Unix nanoseconds
	mu      sync.Mutex   // around a reload
	files   map[string]fileState
}

// authenticationTimeout is for everything between a connection's first byte and its first request: after a restart thousands
// of clients come at once.
const authenticationTimeout = 30 * time.Second

// newDoor is nil where everybody is let in and nothing is asked.
func (s *Server) newDoor(l config.Listener) (d *door, err error) {
	if l.Protocol == config.Plaintext {
		return nil, nil
	}
	d = &door{listener: l, config: s.opts.Config, log: s.opts.Logger.With("listener", l.Name)}
	if l.Protocol != config.SSL {
		if d.mechanisms, err = security.NewMechanisms(s.opts.StaticConfig, l.Name, security.Sources{Users: s.scramCredential, Token: s.delegationToken, Fetch: fetchKeys}); err != nil {
			return nil, err
		}
	}
	if l.Protocol != config.SASLPlaintext {
		err = d.readStores()
	}
	return d, err
}

// refused ends a connection whose peer did not say, or prove, who it is.
type refused struct{ err error }

func (r *refused) Error() string { return "authentication failed: " + r.err.Error() }
func (r *refused) Unwrap() error { return r.err }

// enter has the peer say who it is, on the connection's own goroutine and in time.
func (c *conn) enter() error {
	if c.door == nil {
		return nil
	}
	if err := c.frames.await(c.srv.limits.login); err != nil {
		return err
	}
	if secure, ok := c.nc.(*tls.Conn); ok {
		if err := c.shakeHands(secure); err != nil {
			return err
		}
	}
	if c.door.mechanisms == nil {
		return nil
	}
	c.login = &login{}
	return c.authenticate()
}

func (c *conn) shakeHands(secure *tls.Conn) error {
	if err := secure.SetWriteDeadline(time.Now().Add(c.srv.limits.login)); err != nil {
		return err
	}
	err := secure.Handshake()
	switch {
	case c.frames.isInterrupted():
		return errInterrupted
	case ordinaryEnd(err) && !errors.Is(err, os.ErrDeadlineExceeded):
		return err // a port scan, a health check
	case err != nil:
		return &refused{fmt.Errorf("SSL handshake failed: %w", err)}
	}
	if peer := secure.ConnectionState().PeerCertificates; len(peer) > 0 && c.door.listener.Protocol == config.SSL {
		name, err := c.door.rules.Name(security.DistinguishedName(peer[0]))
		if err != nil {
			return &refused{err}
		}
		c.principal = "User:" + name
	}
	return nil
}

// hangUp says goodbye where TLS wants that and it takes no wait, and closes the connection.
func (c *conn) hangUp() {
	if secure, ok := c.nc.(*tls.Conn); ok && c.answers.sink.to.idle() {
		_ = secure.CloseWrite()
	}
	_ = c.tcp.Close()
}

// open says whether anybody on another machine may come in through a listener without proving who it is.
func open(l config.Listener, d *door, ln net.Listener, clientAuth string) bool {
	address, ok := ln.Addr().(*net.TCPAddr)
	return ok && !address.IP.IsLoopback() && (l.Protocol == config.Plaintext || l.Protocol == config.SSL && clientAuth != "required" ||
		d != nil && d.mechanisms != nil && d.mechanisms.Unsecured())
}
