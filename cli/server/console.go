package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"

	"minikafka/broker"
	"minikafka/config"
	"minikafka/security"
	"minikafka/web"
)

// consoleHandler returns a constructor for the web console's HTTP handler. The console connects to
// this node's listeners as an ordinary Kafka client.
func consoleHandler(v *config.Values, log *slog.Logger) func(*broker.Broker) http.Handler {
	return func(b *broker.Broker) http.Handler {
		l, err := consoleListener(v)
		login := consoleLogin(v, b, log)
		return web.New(web.Options{
			AuthorizeRead: func(r *http.Request) error { return cmp.Or(err, authorizeAnonymous(v, b.BoundAddress(l.Name), r)) },
			AuthorizeWrite: func(r *http.Request) error {
				switch {
				case broker.IsLocalRequest(r):
					return nil
				case login != nil:
					return errors.New("log in to make changes")
				}
				return errors.New("console login is not available; changes are allowed only from the broker host, via localhost")
			},
			Broker:      func() string { return boundAddress(b, l) },
			Connections: func() []web.Connection { return consoleConnections(b) },
			Dial:        consoleDialer(v, b, l),
			Login:       login,
		})
	}
}

// consoleDialer returns a dial function for listener l on this broker or on other brokers. It
// performs the TLS handshake for SASL_SSL listeners.
func consoleDialer(v *config.Values, b *broker.Broker, l config.Listener) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		host, _, _ := net.SplitHostPort(address)
		// The advertised host name may not resolve locally.
		if advertised := advertisedEndpoint(b, l.Name); advertised != nil && advertised.Address() == address {
			address = boundAddress(b, l)
		}
		nc, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil || l.Protocol != config.SASLSSL {
			return nc, err
		}
		tlsConfig, err := consoleTLSConfig(v, l, host)
		if err == nil {
			tlsConn := tls.Client(nc, tlsConfig)
			if err = tlsConn.HandshakeContext(ctx); err == nil {
				return tlsConn, nil
			}
		}
		_ = nc.Close()
		return nil, fmt.Errorf("console failed to establish TLS with listener %s at %s: %w", l.Name, address, err)
	}
}

// consoleTLSConfig returns a client TLS configuration that accepts this broker's own certificate
// and any certificate that the listener's truststore accepts.
func consoleTLSConfig(v *config.Values, l config.Listener, host string) (*tls.Config, error) {
	c, err := security.ClientTLS(v.Listener(l.Name, ""), host, os.ReadFile)
	if err != nil {
		return nil, err
	}
	verify := c.VerifyConnection
	c.VerifyConnection = func(state tls.ConnectionState) error {
		if slices.ContainsFunc(c.Certificates, func(cert tls.Certificate) bool { return cert.Leaf.Equal(state.PeerCertificates[0]) }) {
			return nil
		}
		return verify(state)
	}
	return c, nil
}

// consoleLogin selects a SCRAM or PLAIN listener to authenticate console users against, using the
// inter-broker listener only as a last resort. It returns nil if login is disabled or no listener
// qualifies.
func consoleLogin(v *config.Values, b *broker.Broker, log *slog.Logger) *web.LoginOptions {
	if !config.Get(v, config.HTTPLoginEnable) {
		return nil
	}
	all, _ := config.Listeners(v) // The broker reports invalid listeners at startup.
	interBroker, _ := config.InterBrokerListener(v)
	var interBrokerLogin *web.LoginOptions
	for _, l := range all {
		if l.Protocol != config.SASLPlaintext && l.Protocol != config.SASLSSL {
			continue
		}
		enabled := config.Get(v.Listener(l.Name, ""), config.SaslEnabledMechanisms)
		mechanisms := slices.DeleteFunc([]string{security.ScramSHA512, security.ScramSHA256, security.Plain}, func(m string) bool { return !slices.Contains(enabled, m) })
		if len(mechanisms) == 0 {
			continue
		}
		login := &web.LoginOptions{Mechanisms: mechanisms, Broker: func() string { return boundAddress(b, l) }, Dial: consoleDialer(v, b, l), CheckTransport: requireSecureTransport, Logger: log}
		if l.Name != interBroker {
			return login
		}
		interBrokerLogin = login
	}
	return interBrokerLogin
}

// requireSecureTransport rejects login requests that would send a password over the network in
// cleartext.
func requireSecureTransport(r *http.Request) error {
	if broker.IsLocalRequest(r) || web.OverTLS(r) {
		return nil
	}
	return errors.New("login over unencrypted HTTP would expose your password: use HTTPS through a proxy that sets X-Forwarded-Proto, " +
		"or run ssh -L 8080:127.0.0.1:8080 and open http://localhost:8080; a containerized broker treats connections through docker run -p " +
		"as remote, even from localhost: start it with --network host")
}

func consoleConnections(b *broker.Broker) []web.Connection {
	var all []web.Connection
	for _, c := range b.Connections() {
		all = append(all, web.Connection{ClientID: c.ClientID, Software: strings.TrimSpace(c.Software + " " + c.Version),
			Address: c.Remote, Principal: c.Principal, Listener: c.Listener, Since: c.Since.UTC(), Requests: c.Requests})
	}
	return all
}

// consoleListener returns the PLAINTEXT listener used for anonymous console access. It prefers the
// inter-broker listener, because the other brokers are known to be reachable on it.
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
	plaintext := slices.DeleteFunc(all, func(l config.Listener) bool { return l.Protocol != config.Plaintext })
	if len(plaintext) == 0 {
		return config.Listener{}, errors.New("this broker has no PLAINTEXT listener: log in, or add one on 127.0.0.1 " +
			"to allow anonymous console access from the broker host")
	}
	return plaintext[max(0, slices.IndexFunc(plaintext, func(l config.Listener) bool { return l.Name == interBroker }))], nil
}

// authorizeAnonymous returns an error unless r may use the console without logging in. Local
// requests are always allowed. A remote request is allowed only if a Kafka client on that host
// could read the same data: there is no authorizer, all listeners are PLAINTEXT, and the console's
// listener is bound to the address that received the request.
func authorizeAnonymous(v *config.Values, listenerAddr net.Addr, r *http.Request) error {
	all, err := config.Listeners(v)
	if err != nil || broker.IsLocalRequest(r) {
		return err
	}
	secured := slices.ContainsFunc(all, func(l config.Listener) bool { return l.Protocol != config.Plaintext })
	if secured || config.Get(v, config.AuthorizerClassName) != "" || !canReachListener(r, listenerAddr) {
		return errors.New("anonymous remote access is disabled because the broker is secured or does not serve Kafka clients on this address; " +
			"log in, or connect from the broker host via localhost (for example with ssh -L 8080:127.0.0.1:8080)")
	}
	return nil
}

// canReachListener reports whether the remote sender of r could also connect to the Kafka listener.
func canReachListener(r *http.Request, listener net.Addr) bool {
	bound, ok := listener.(*net.TCPAddr)
	if !ok || bound.IP.IsLoopback() {
		return false
	}
	localAddr, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return bound.IP.IsUnspecified() || ok && localAddr.IP.Equal(bound.IP)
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
