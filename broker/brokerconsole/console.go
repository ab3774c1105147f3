// Package brokerconsole links the web console into an embedded broker or a test:
//
//	options.HTTP, err = brokerconsole.New(values, logger)
//	brokertest.Options{HTTP: brokerconsole.New}
package brokerconsole

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"minikafka/broker"
	"minikafka/config"
	"minikafka/console"
	"minikafka/internal/lib/logguard"
	"minikafka/internal/server/security"
)

// WriteEnv is the variable with which the container image sets minikafka.http.anonymous.write.enable.
const WriteEnv = "MINIKAFKA_CONSOLE_WRITE"

// New returns the value for broker.Options.HTTP of the node whose static configuration is v. It returns an
// error if the configs of the console's external schema registry or Kafka Connect cluster are invalid.
func New(v *config.Values, log *slog.Logger) (func(*broker.Broker) http.Handler, error) {
	external, err := newServices(v)
	return consoleHandler(v, log, external, false), err
}

// NewInContainer is like New, but the console's errors give advice for the container image.
func NewInContainer(v *config.Values, log *slog.Logger) (func(*broker.Broker) http.Handler, error) {
	external, err := newServices(v)
	return consoleHandler(v, log, external, true), err
}

// consoleHandler returns a constructor for the web console's HTTP handler. The console connects to
// this node's listeners as an ordinary Kafka client. inContainer selects the advice in errors.
func consoleHandler(
	v *config.Values, log *slog.Logger, external services, inContainer bool,
) func(*broker.Broker) http.Handler {
	return func(b *broker.Broker) http.Handler {
		l, err := consoleListener(v)
		var readOnly error
		if config.Get(v, config.HTTPConsoleReadOnly) {
			readOnly = fmt.Errorf("the console is read-only, because %s is true", config.HTTPConsoleReadOnly.Name())
		}
		return console.New(console.Options{
			Logger:        log,
			Now:           b.Now,
			ReadOnly:      readOnly,
			Registry:      external.registry,
			Connect:       external.connect,
			NodeID:        config.Get(v, config.NodeID),
			HasAuthorizer: config.Get(v, config.AuthorizerClassName) != "",
			AuthorizeRead: func(r *http.Request) error {
				return cmp.Or(err, authorizeAnonymous(v, b.IsSecured(), b.BoundAddress(l.Name), r))
			},
			AuthorizeWrite: func(r *http.Request) error {
				return authorizeAnonymousWrite(v, b.AcceptsConnectionsFrom, inContainer, r)
			},
			Broker:      func() string { return boundAddress(b, l) },
			Connections: func() []console.Connection { return consoleConnections(b) },
			Dial:        consoleDialer(b, l),
			Login:       consoleLogin(v, b, log),
		})
	}
}

// consoleDialer returns a dial function for listener l on this broker or on other brokers. It
// performs the TLS handshake for SSL and SASL_SSL listeners.
func consoleDialer(b *broker.Broker, l config.Listener) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		host, _, _ := net.SplitHostPort(address)
		// The advertised host name may not resolve locally.
		if advertised := advertisedEndpoint(b, l.Name); advertised != nil && advertised.Address() == address {
			address = boundAddress(b, l)
		}
		nc, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil || !l.Protocol.UsesTLS() {
			return nc, err
		}
		tlsConfig, err := consoleTLSConfig(b, l, host)
		if err == nil {
			tlsConn := tls.Client(nc, tlsConfig)
			err = tlsConn.HandshakeContext(ctx)
			if err == nil {
				return tlsConn, nil
			}
		}
		_ = nc.Close()
		return nil, fmt.Errorf("console failed to establish TLS with listener %s at %s: %w", l.Name, address, err)
	}
}

// consoleTLSConfig returns a client TLS configuration that accepts this broker's own certificate
// and any certificate that the listener's truststore accepts.
func consoleTLSConfig(b *broker.Broker, l config.Listener, host string) (*tls.Config, error) {
	c, err := b.ClientTLSConfig(l.Name, host)
	if err != nil {
		return nil, err
	}
	own := c.Certificates
	if l.Protocol == config.SSL {
		c.Certificates = nil // An anonymous user must not get the broker's principal.
	}
	verify := c.VerifyConnection
	c.VerifyConnection = func(state tls.ConnectionState) error {
		if slices.ContainsFunc(own, func(cert tls.Certificate) bool {
			return cert.Leaf.Equal(state.PeerCertificates[0])
		}) {
			return nil
		}
		return verify(state)
	}
	return c, nil
}

// consoleLogin selects a SCRAM or PLAIN listener to authenticate console users against, using the
// inter-broker listener only as a last resort. It returns nil if login is disabled or no listener
// qualifies.
func consoleLogin(v *config.Values, b *broker.Broker, log *slog.Logger) *console.LoginOptions {
	if !config.Get(v, config.HTTPLoginEnable) {
		return nil
	}
	listeners := passwordListeners(v)
	if len(listeners) == 0 {
		return nil
	}
	l := listeners[0]
	return &console.LoginOptions{
		Mechanisms: passwordMechanisms(v, l),
		Broker:     func() string { return boundAddress(b, l) },
		Dial:       consoleDialer(b, l),
		CheckTransport: func(r *http.Request) error {
			return cmp.Or(requireSecureTransport(r), requireClientCertificate(v, b, listeners, r))
		},
		OnBehalfOf: b.OnBehalfOf,
		WatchUser:  b.WatchUser,
		Logger:     log,
		Audit:      logguard.Wrap(log).With("logger", "kafka.authorizer.logger"),
	}
}

// passwordListeners returns the listeners that offer SCRAM or PLAIN, with the inter-broker listener
// last.
func passwordListeners(v *config.Values) []config.Listener {
	all, _ := config.Listeners(v) // The broker reports invalid listeners at startup.
	interBroker, _ := config.InterBrokerListener(v)
	var client, internal []config.Listener
	for _, l := range all {
		switch {
		case len(passwordMechanisms(v, l)) == 0:
		case l.Name == interBroker:
			internal = append(internal, l)
		default:
			client = append(client, l)
		}
	}
	return append(client, internal...)
}

// passwordMechanisms returns a listener's SCRAM and PLAIN mechanisms, strongest first.
func passwordMechanisms(v *config.Values, l config.Listener) []string {
	if l.Protocol != config.SASLPlaintext && l.Protocol != config.SASLSSL {
		return nil
	}
	enabled := config.Get(v.Listener(l.Name, ""), config.SaslEnabledMechanisms)
	return slices.DeleteFunc([]string{security.ScramSHA512, security.ScramSHA256, security.Plain}, func(m string) bool {
		return !slices.Contains(enabled, m)
	})
}

// requireClientCertificate returns an error if the sender of r lacks a certificate that it would
// need as a Kafka client. The console itself connects with the broker's certificate. listeners
// comes from passwordListeners.
func requireClientCertificate(v *config.Values, b *broker.Broker, listeners []config.Listener, r *http.Request) error {
	var chain []*x509.Certificate
	if r.TLS != nil {
		chain = r.TLS.PeerCertificates
	}
	accepts := func(l config.Listener) bool { return b.VerifyClientCertificate(l.Name, chain) == nil }
	if broker.IsLocalRequest(r) && slices.ContainsFunc(listeners, accepts) {
		return nil
	}
	required := listeners[:1]
	interBroker, _ := config.InterBrokerListener(v)
	bound, ok := b.BoundAddress(required[0].Name).(*net.TCPAddr)
	isLoopback := ok && bound.IP.IsLoopback()
	if required[0].Name == interBroker || isLoopback {
		// Remote Kafka clients may be unable to reach the login listener, so the requirements of
		// the other listeners apply too.
		required, _ = config.Listeners(v)
	}
	for _, l := range required {
		err := b.VerifyClientCertificate(l.Name, chain)
		if err != nil && (l.Name != interBroker || l.Name == listeners[0].Name) {
			return fmt.Errorf("listener %s requires a client certificate; present one to an https:// address of %s: %w",
				l.Name, config.HTTPListeners.Name(), err)
		}
	}
	return nil
}

// requireSecureTransport rejects login requests that would send a password over the network in
// cleartext.
func requireSecureTransport(r *http.Request) error {
	if broker.IsLocalRequest(r) || console.OverTLS(r) {
		return nil
	}
	return errors.New(
		"login over unencrypted HTTP would expose your password: add an https:// address to minikafka.http.listeners, " +
			"use an HTTPS proxy that is listed in minikafka.http.trusted.proxies and sets X-Forwarded-For and X-Forwarded-Proto, " +
			"or run ssh -L 9580:127.0.0.1:8080 and open http://localhost:9580; a containerized broker treats connections through docker run -p " +
			"as remote, even from localhost: start it with --network host, or add --tls to minikafka dev")
}

func consoleConnections(b *broker.Broker) []console.Connection {
	var all []console.Connection
	for _, c := range b.Connections() {
		all = append(all,
			console.Connection{
				ClientID:  c.ClientID,
				Software:  strings.TrimSpace(c.Software + " " + c.Version),
				Address:   c.Remote,
				Principal: c.Principal,
				Listener:  c.Listener,
				Since:     c.Since.UTC(),
				Requests:  c.Requests,
			})
	}
	return all
}

// consoleListener returns the listener used for anonymous console access: a PLAINTEXT listener, or else
// an SSL listener that needs no client certificate. It prefers the inter-broker listener, because the
// other brokers are known to be reachable on it.
func consoleListener(v *config.Values) (config.Listener, error) {
	all, err := config.Listeners(v)
	if err != nil {
		return config.Listener{}, err
	}
	if len(all) == 0 {
		return config.Listener{}, errors.New("this node is a dedicated controller; open the console on a broker")
	}
	interBroker, err := config.InterBrokerListener(v)
	if err != nil {
		return config.Listener{}, err
	}
	anonymous := slices.DeleteFunc(slices.Clone(all), func(l config.Listener) bool {
		return l.Protocol != config.Plaintext
	})
	if len(anonymous) == 0 {
		anonymous = slices.DeleteFunc(all, func(l config.Listener) bool {
			clientAuth, _ := v.Listener(l.Name, "").Raw("ssl.client.auth")
			return l.Protocol != config.SSL || strings.EqualFold(clientAuth, "required")
		})
	}
	if len(anonymous) == 0 {
		return config.Listener{}, errors.New("this broker has no PLAINTEXT listener: log in, or add one on 127.0.0.1 " +
			"and set " + config.HTTPAnonymousConsoleEnable.Name() +
			"=true to allow anonymous access from the broker host")
	}
	return anonymous[max(0, slices.IndexFunc(anonymous, func(l config.Listener) bool {
		return l.Name == interBroker
	}))], nil
}

// authorizeAnonymous returns an error unless r may use the console without logging in. On a
// secured node, a local request needs an opt-in, because a sidecar or a port forward makes remote
// clients local. A remote request is allowed only if a Kafka client on that host could read the same
// data: there is no authorizer, all listeners are PLAINTEXT, and the console's listener is bound to
// the address that received the request.
func authorizeAnonymous(v *config.Values, secured bool, listenerAddr net.Addr, r *http.Request) error {
	if secured && !config.Get(v, config.HTTPAnonymousConsoleEnable) {
		return fmt.Errorf("anonymous access is disabled because the broker is secured; "+
			"log in, or set %s=true to allow it from the broker host", config.HTTPAnonymousConsoleEnable.Name())
	}
	if broker.IsLocalRequest(r) {
		return nil
	}
	var localIP net.IP
	if local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr); ok {
		localIP = local.IP
	}
	if !admitsRemoteClients(secured, listenerAddr, localIP) {
		return errors.New("anonymous remote access is disabled because the broker is secured or does not serve Kafka clients on this address; " +
			"log in, or connect from the broker host via localhost (for example with ssh -L 9580:127.0.0.1:8080)")
	}
	if !isRemoteConsoleEnabled(v) {
		return fmt.Errorf("the console serves only the broker host; connect via localhost (for example with "+
			"ssh -L 9580:127.0.0.1:8080), or set %s=true to let anyone who reaches this port read all records",
			config.HTTPRemoteConsoleEnable.Name())
	}
	return nil
}

// isRemoteConsoleEnabled reports whether other hosts may use the console of a node without TLS, SASL or an
// authorizer. A server needs an opt-in, because a firewall may open its HTTP port to hosts that only read metrics.
func isRemoteConsoleEnabled(v *config.Values) bool {
	if v.IsSet(config.HTTPRemoteConsoleEnable.Name()) {
		return config.Get(v, config.HTTPRemoteConsoleEnable)
	}
	return v.IsDevelopmentBroker() || config.Get(v, config.HTTPAnonymousWriteEnable)
}

// authorizeAnonymousWrite returns an error unless r, which authorizeAnonymous has admitted, may make changes.
// A remote request has thus reached a node without authentication or ACLs, on the address of a Kafka listener.
// acceptsFrom is broker.Broker.AcceptsConnectionsFrom.
func authorizeAnonymousWrite(v *config.Values, acceptsFrom func(string) bool, inContainer bool, r *http.Request) error {
	optIn := config.HTTPAnonymousWriteEnable.Name() + "=true"
	client, err := netip.ParseAddrPort(r.RemoteAddr)
	switch isAllowed := config.Get(v, config.HTTPAnonymousWriteEnable); {
	case broker.IsLocalRequest(r):
		return nil
	case !isAllowed && inContainer:
		return fmt.Errorf("the console is read-only outside its container; to allow changes without a login, "+
			"start the container with -e %s=true, which sets %s", WriteEnv, optIn)
	case !isAllowed:
		return fmt.Errorf("the console is read-only except on the broker host, via localhost; to allow changes "+
			"without a login, start the broker with --override %s or add that to its config file", optIn)
	case err != nil || !acceptsFrom(client.Addr().Unmap().WithZone("").String()):
		return fmt.Errorf("the console is read-only, because %s allows no Kafka connections from %s",
			config.MaxConnectionsPerIP.Name(), client.Addr())
	case strings.Contains(r.Pattern, " /api/v1/schema") && config.Get(v, config.HTTPConsoleRegistryURL) != "":
		// The console would lend the caller its own credentials and its network access.
		return fmt.Errorf("%s does not cover the external schema registry; send the change to that registry", optIn)
	case strings.Contains(r.Pattern, " /api/v1/connectors") && hasConnectCredentials(v):
		return fmt.Errorf("%s does not cover a Kafka Connect cluster that needs credentials; "+
			"use the console on the broker host, or send the change to a worker", optIn)
	}
	return nil
}

// consoleNode is the part of a started broker.Broker that determines who can read from the console.
type consoleNode interface {
	HTTPAddress() string
	BoundAddress(listener string) net.Addr
	IsSecured() bool
}

// WarnIfExposed logs the HTTP addresses on which the console admits other hosts without a login.
// b is a started *broker.Broker, and o holds its options.
func WarnIfExposed(log *slog.Logger, o *broker.Options, b consoleNode) {
	v := o.Config
	report := log.Warn
	if o.IsOpenByChoice {
		report = log.Info
	}
	l, err := consoleListener(v)
	if err != nil || b.HTTPAddress() == "" || !isRemoteConsoleEnabled(v) {
		return
	}
	bound, ok := b.BoundAddress(l.Name).(*net.TCPAddr)
	if !ok {
		return
	}
	addresses := []string{b.HTTPAddress()}
	if configured := config.Get(v, config.HTTPListeners); len(configured) > 1 {
		addresses = append(addresses, configured[1:]...)
	}
	for _, address := range addresses {
		host, _, _ := net.SplitHostPort(address[strings.LastIndex(address, "/")+1:])
		ip := net.ParseIP(host)
		if strings.EqualFold(host, "localhost") || ip.IsLoopback() {
			continue
		}
		if ip == nil || ip.IsUnspecified() { // A host name or a wildcard may include the Kafka listener's address.
			ip = bound.IP
		}
		if admitsRemoteClients(b.IsSecured(), bound, ip) {
			report("console lets unauthenticated clients on other hosts read records; set "+
				config.HTTPListeners.Name()+" to an address on 127.0.0.1 (in a container: publish it there), "+
				"or see docs/operations/security.md",
				"allowsChanges", config.Get(v, config.HTTPAnonymousWriteEnable), "address", address)
		}
	}
}

// admitsRemoteClients reports whether the console serves anonymous requests that other hosts send to localIP.
// It does if they could also connect to the Kafka listener without authenticating. localIP is nil if unknown.
func admitsRemoteClients(secured bool, listener net.Addr, localIP net.IP) bool {
	bound, ok := listener.(*net.TCPAddr)
	if secured || !ok || bound.IP.IsLoopback() {
		return false
	}
	isBoundToLocalIP := localIP != nil && localIP.Equal(bound.IP)
	return bound.IP.IsUnspecified() || isBoundToLocalIP
}

// advertisedEndpoint returns the endpoint that the node advertises for a listener, or nil if there
// is none.
func advertisedEndpoint(b *broker.Broker, listener string) *broker.Endpoint {
	for _, e := range b.Endpoints() {
		if e.Listener == listener {
			return &e
		}
	}
	return nil
}

// boundAddress returns the host:port at which this process can dial its own listener l.
func boundAddress(b *broker.Broker, l config.Listener) string {
	bound := b.BoundAddress(l.Name)
	if a, ok := bound.(*net.TCPAddr); ok && a.IP.IsUnspecified() {
		return net.JoinHostPort("localhost", strconv.Itoa(a.Port))
	}
	return bound.String()
}
