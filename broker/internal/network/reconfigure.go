package network

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/lib/loopback"
	"minikafka/internal/server/security"
	"minikafka/protocol"
)

// This file validates and applies dynamic changes to listeners. Package config has already excluded
// changes to advertised endpoints, so the broker's registration stays valid.

const (
	// listenerDrainTimeout is how long a removed listener's in-flight requests may take.
	listenerDrainTimeout = 5 * time.Second
	// peerProbeTimeout limits one trial connection to another node.
	peerProbeTimeout = 2 * time.Second
)

// withConfig returns a Server without listeners that loads security settings from v and does not
// log.
func (s *Server) withConfig(v *config.Values) *Server {
	opts := s.opts
	opts.Config = func() *config.Values { return v }
	opts.Logger = slog.New(slog.DiscardHandler)
	return &Server{opts: opts, Broker: new(ListenerGroup), Controller: new(ListenerGroup)}
}

// CheckStored returns an error if a listener could not keep serving with next, a configuration
// that is already in the metadata log. It need not be compatible with the current certificates: after
// a restart those are the static ones, which may precede a completed CA rotation.
func (s *Server) CheckStored(next *config.Values) error {
	return s.checkRetainedListeners(next, nil, true)
}

// ValidateChange returns an error unless the proposed configuration next can be applied in full.
// touched names the configs in the request: setting an unchanged keystore path requests a reload.
// peers returns the addresses of other nodes on a listener.
func (s *Server) ValidateChange(
	ctx context.Context, next *config.Values, touched []string, peers func(listener string) []string,
) error {
	// A stored config that already lacks a truststore must not block other changes.
	if err := security.CheckClientTrust(next); err != nil && security.CheckClientTrust(s.opts.Config()) == nil {
		return err
	}
	if err := s.checkRetainedListeners(next, touched, false); err != nil {
		return err
	}
	if err := s.checkAddedListeners(next); err != nil {
		return err
	}
	for _, l := range config.InterNodeListeners(next) {
		if l.Protocol.UsesTLS() && s.isAffected(next, l, touched) {
			if err := s.probePeers(ctx, next, l.Name, peers(l.Name)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Server) isAffected(next *config.Values, l config.Listener, touched []string) bool {
	prefix := "listener.name." + strings.ToLower(l.Name) + ".ssl."
	return slices.ContainsFunc(touched, func(name string) bool { return strings.HasPrefix(name, prefix) }) ||
		len(s.opts.Config().ChangedSecurityConfigs(next, l)) > 0
}

// checkRetainedListeners loads the changed security settings of the listeners that stay open. stored
// is true if next is already in the metadata log.
func (s *Server) checkRetainedListeners(next *config.Values, touched []string, stored bool) error {
	configured, err := config.BoundListeners(next)
	if err != nil {
		return err
	}
	for _, l := range s.allListeners() {
		if l.security != nil && slices.Contains(configured, l.configured) && s.isAffected(next, l.configured, touched) {
			if err := s.checkListenerSecurity(l, next, stored); err != nil {
				return fmt.Errorf("listener %s: %w", l.name, err)
			}
		}
	}
	// Apply the checks of a reload, which would otherwise reject the change after it is stored.
	for _, sec := range s.tlsListeners() {
		removed := !sec.outboundOnly && sec != s.https.Load() && !slices.Contains(configured, sec.listener)
		if removed || !s.isAffected(next, sec.listener, touched) {
			continue
		}
		stores, err := sec.loadStores(next)
		if err == nil {
			err = sec.checkReplacement(stores)
		}
		if err != nil {
			return fmt.Errorf("listener %s: %w", sec.listener.Name, err)
		}
	}
	return nil
}

func (s *Server) checkListenerSecurity(l *listener, next *config.Values, stored bool) error {
	updated, err := s.withConfig(next).newListenerSecurity(l.configured)
	if err != nil || updated.baseTLS == nil {
		return err
	}
	if !slices.ContainsFunc(config.InterNodeListeners(next), func(n config.Listener) bool { return n.Name == l.name }) {
		return nil
	}
	// Other nodes are assumed to be configured as this one is now. After a restart, a controller
	// listener uses the static configuration until the node has loaded the metadata.
	peers := []*config.Values{s.opts.Config(), next}
	if l.group == s.Controller {
		peers = append(peers, next.StaticOnly())
	}
	trustsItself := func(v *config.Values) bool { return s.checkTLSPair(l.configured, v, v) == nil }
	if !trustsItself(peers[0]) {
		return nil // Nodes do not trust their own certificates, so the assumption does not hold.
	}
	if stored {
		peers = []*config.Values{next}
	}
	for i, peer := range peers {
		if i == 2 && !trustsItself(peer) {
			break // The static files are no longer usable.
		}
		if err := errors.Join(
			s.checkTLSPair(l.configured, peer, next), s.checkTLSPair(l.configured, next, peer),
		); err != nil {
			return fmt.Errorf("connections between nodes would fail; the old and new truststores must trust both the old and new certificates: %w", err)
		}
	}
	return nil
}

// checkTLSPair returns an error if a node configured as client could not connect to listener l of
// a node configured as server.
func (s *Server) checkTLSPair(l config.Listener, server, client *config.Values) error {
	serverTLS, err := security.ServerTLS(server.Listener(l.Name, ""), config.ClientAuth(server, l), readRegularFile)
	if err != nil {
		return err
	}
	clientTLS, err := security.ClientTLS(client.Listener(l.Name, ""), "", readRegularFile)
	if err != nil {
		return err
	}
	return security.VerifyPeers(serverTLS, clientTLS)
}

// checkAddedListeners verifies that the listeners that next adds can be opened.
func (s *Server) checkAddedListeners(next *config.Values) error {
	configured, err := config.Listeners(next)
	if err != nil || !config.ListenerSettingsDiffer(s.opts.Config(), next) {
		return err
	}
	open := s.Broker.snapshot()
	for _, l := range configured {
		if slices.ContainsFunc(open, func(o *listener) bool { return o.configured == l }) {
			continue
		}
		if _, err := s.withConfig(next).newListenerSecurity(l); err != nil {
			return fmt.Errorf("listener %s: %w", l.Name, err)
		}
		if slices.ContainsFunc(open, func(o *listener) bool {
			return o.configured.Port == l.Port && !slices.Contains(configured, o.configured)
		}) {
			l.Port = 0 // A removed listener will release the port; check only the host.
		}
		sockets, err := loopback.Listen(s.opts.Listen, bindAddress(l))
		if err != nil {
			return fmt.Errorf("listener %s: %w", l.Name, err)
		}
		closeAll(sockets)
	}
	return nil
}

// probePeer opens a TLS connection to a listener of another node, and sends one request.
func (s *Server) probePeer(ctx context.Context, listener, address string) error {
	client := protocol.Client{
		Address: address,
		Timeout: peerProbeTimeout,
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			nc, err := s.opts.Dial(ctx, network, address)
			if err != nil {
				return nil, err
			}
			tlsConn, err := s.clientTLSHandshake(ctx, nc, listener, address)
			if err != nil {
				_ = nc.Close()
			}
			return tlsConn, err
		},
	}
	defer client.Close()
	// With TLS 1.3, a rejected client certificate shows only in the first response.
	_, err := client.Do(ctx, kmsg.NewPtrApiVersionsRequest())
	return err
}

// CheckPeerTrust returns an error if this node rejects the certificate of the TLS listener at address, or if
// that listener rejects the handshake. Any other failure, such as a node that is down, is not an error.
func (s *Server) CheckPeerTrust(ctx context.Context, listener, address string) error {
	ctx, cancel := context.WithTimeout(ctx, peerProbeTimeout)
	defer cancel()
	return trustError(s.probePeer(ctx, listener, address))
}

// trustError returns the cause of err if that is a rejected TLS handshake, and otherwise nil.
func trustError(err error) error {
	// A peer sends these alerts (RFC 8446, section 6) for reasons of its own, such as a shutdown.
	const internalError, userCanceled = tls.AlertError(80), tls.AlertError(90)
	// crypto/tls has no exported type for a received alert.
	if alert, ok := errors.AsType[*net.OpError](err); ok && alert.Op == "remote error" {
		if text := alert.Err.Error(); text == internalError.Error() || text == userCanceled.Error() {
			return nil
		}
		return alert
	}
	if errors.As(err, new(x509.UnknownAuthorityError)) || errors.As(err, new(x509.CertificateInvalidError)) ||
		errors.As(err, new(x509.HostnameError)) {
		return errors.Unwrap(err) // The request is irrelevant to the cause.
	}
	return nil
}

// probePeers returns an error if a node that is reachable now would be unreachable with next.
func (s *Server) probePeers(ctx context.Context, next *config.Values, listener string, addresses []string) error {
	errs := make([]error, len(addresses))
	var probes sync.WaitGroup
	for i, address := range addresses {
		probes.Go(func() {
			if s.probePeer(ctx, listener, address) != nil {
				return
			}
			if err := s.withConfig(next).probePeer(ctx, listener, address); err != nil {
				errs[i] = fmt.Errorf("listener %s: connections to the node at %s would fail: %w",
					listener, address, err)
			}
		})
	}
	probes.Wait()
	return errors.Join(errs...)
}

// Reconfigure opens and closes broker listeners to match the current configuration, and reloads
// keystores and truststores. It returns an error for each listener that it could not open.
func (s *Server) Reconfigure() (failed []error) {
	v := s.opts.Config()
	g := s.Broker
	configured, err := config.Listeners(v)
	if err != nil {
		return []error{err}
	}
	g.lifecycleMu.Lock()
	defer g.lifecycleMu.Unlock()
	if g.closed {
		return nil
	}
	var open []*listener
	reopenAt := map[config.Listener]string{} // Keeps the ephemeral port of a reopened listener.
	for _, l := range g.snapshot() {
		if slices.Contains(configured, l.configured) &&
			(l.openedWith == v || len(l.openedWith.ConfigsRequiringReopen(v, l.configured)) == 0) {
			open = append(open, l)
			continue
		}
		_, reopenAt[l.configured], _ = net.SplitHostPort(l.addr().String())
		g.retire(l)
	}
	for _, c := range configured {
		if slices.ContainsFunc(open, func(l *listener) bool { return l.configured == c }) {
			continue
		}
		address := bindAddress(c)
		if previous, ok := reopenAt[c]; ok && c.Port == 0 {
			address = net.JoinHostPort(c.Host, previous)
		}
		l, err := s.openListener(c, address, g)
		if err != nil {
			failed = append(failed, err)
			continue
		}
		l.log.Info("opened listener", "address", l.addr().String(), "protocol", c.Protocol.String())
		open = append(open, l)
		if g.serving {
			l.start()
		}
	}
	g.listeners.Store(&open)
	s.reloadTLS()
	return failed
}

// retire closes a listener's port immediately and its connections in the background, because one
// of them may be waiting for the response to this config change.
func (g *ListenerGroup) retire(l *listener) {
	l.stopAccepting()
	l.log.Info("closed listener", "address", l.addr().String())
	g.draining.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), listenerDrainTimeout)
		defer cancel()
		l.close(ctx)
	})
}
