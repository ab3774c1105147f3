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

// console makes what a node serves by HTTP beside its health: package web, as a client of the node's own listeners.
func console(v *config.Values, log *slog.Logger) func(*broker.Broker) http.Handler {
	return func(b *broker.Broker) http.Handler {
		l, err := consoleListener(v)
		login := consoleLogin(v, b, log)
		return web.New(web.Options{
			Admit: func(r *http.Request) error { return cmp.Or(err, admitted(v, b.BoundAddress(l.Name), r)) },
			Change: func(r *http.Request) error {
				switch {
				case broker.FromThisMachine(r):
					return nil
				case login != nil:
					return errors.New("log in to change something")
				}
				return errors.New("nobody can log in here: only programs on its own machine may change something, at localhost")
			},
			Broker:      func() string { return boundAddress(b, l) },
			Connections: func() []web.Connection { return connections(b) },
			Dial:        dialTo(v, b, l),
			Login:       login,
		})
	}
}

// dialTo connects to a listener of this broker, or to those of the same name that others have.
func dialTo(v *config.Values, b *broker.Broker, l config.Listener) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		host, _, _ := net.SplitHostPort(address)
		if own := endpoint(b, l.Name); own != nil && own.Address() == address { // perhaps a name that is known outside only
			address = boundAddress(b, l)
		}
		nc, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil || l.Protocol != config.SASLSSL {
			return nc, err
		}
		secure, err := consoleTLS(v, l, host)
		if err == nil {
			ready := tls.Client(nc, secure)
			if err = ready.HandshakeContext(ctx); err == nil {
				return ready, nil
			}
		}
		_ = nc.Close()
		return nil, fmt.Errorf("the console's connection to listener %s of %s: %w", l.Name, address, err)
	}
}

// consoleTLS trusts whoever has this broker's own certificate, and whom brokers trust.
func consoleTLS(v *config.Values, l config.Listener, host string) (*tls.Config, error) {
	c, err := security.ClientTLS(v.Listener(l.Name, ""), host, os.ReadFile)
	if err != nil {
		return nil, err
	}
	trusted := c.VerifyConnection
	c.VerifyConnection = func(state tls.ConnectionState) error {
		if slices.ContainsFunc(c.Certificates, func(own tls.Certificate) bool { return own.Leaf.Equal(state.PeerCertificates[0]) }) {
			return nil
		}
		return trusted(state)
	}
	return c, nil
}

// consoleLogin is at a listener that asks for a password: that of the clients, if the brokers have another one. nil: there is none.
func consoleLogin(v *config.Values, b *broker.Broker, log *slog.Logger) *web.Login {
	if !config.Get(v, config.HTTPLogin) {
		return nil
	}
	all, _ := config.Listeners(v) // the broker says what is wrong with them
	interBroker, _ := config.InterBrokerListener(v)
	var ofBrokers *web.Login
	for _, l := range all {
		if l.Protocol != config.SASLPlaintext && l.Protocol != config.SASLSSL {
			continue
		}
		enabled := config.Get(v.Listener(l.Name, ""), config.SaslEnabledMechanisms)
		mechanisms := slices.DeleteFunc([]string{security.ScramSHA512, security.ScramSHA256, security.Plain}, func(m string) bool { return !slices.Contains(enabled, m) })
		if len(mechanisms) == 0 {
			continue
		}
		login := &web.Login{Mechanisms: mechanisms, Broker: func() string { return boundAddress(b, l) }, Dial: dialTo(v, b, l), Refuse: overheard, Logger: log}
		if l.Name != interBroker {
			return login
		}
		ofBrokers = login
	}
	return ofBrokers
}

// overheard refuses passwords that come over a network in clear.
func overheard(r *http.Request) error {
	if broker.FromThisMachine(r) || web.OverTLS(r) {
		return nil
	}
	return errors.New("others on the way could read your password: come by https, through a proxy that sends X-Forwarded-Proto, " +
		"or by ssh -L 8080:127.0.0.1:8080 to http://localhost:8080; a broker in a container takes who comes through docker run -p " +
		"for another machine, also from localhost: start it with --network host")
}

func connections(b *broker.Broker) []web.Connection {
	var all []web.Connection
	for _, c := range b.Connections() {
		all = append(all, web.Connection{Client: c.ClientID, Software: strings.TrimSpace(c.Software + " " + c.Version),
			Address: c.Remote, User: c.Principal, Listener: c.Listener, Since: c.Since.UTC(), Requests: c.Requests})
	}
	return all
}

// consoleListener is one where clients need no log-in: that of the brokers if it can be, since they reach each other there.
func consoleListener(v *config.Values) (config.Listener, error) {
	all, err := config.Listeners(v)
	if err != nil {
		return config.Listener{}, err
	}
	if len(all) == 0 {
		return config.Listener{}, errors.New("this node is a controller alone: open the console of a broker")
	}
	interBroker, err := config.InterBrokerListener(v)
	if err != nil {
		return config.Listener{}, err
	}
	open := slices.DeleteFunc(all, func(l config.Listener) bool { return l.Protocol != config.Plaintext })
	if len(open) == 0 {
		return config.Listener{}, errors.New("every listener of this broker asks who its clients are: log in, or add a PLAINTEXT listener on 127.0.0.1, " +
			"which lets the console in on the broker's own machine")
	}
	return open[max(0, slices.IndexFunc(open, func(l config.Listener) bool { return l.Name == interBroker }))], nil
}

// admitted lets others than the broker's own machine in only where any client of theirs could see the same without a log-in: there is no
// authorizer, every listener is open to all, and the console's own one is bound to the address at which they came.
func admitted(v *config.Values, own net.Addr, r *http.Request) error {
	all, err := config.Listeners(v)
	if err != nil || broker.FromThisMachine(r) {
		return err
	}
	guarded := slices.ContainsFunc(all, func(l config.Listener) bool { return l.Protocol != config.Plaintext })
	if guarded || config.Get(v, config.AuthorizerClassName) != "" || !reaches(r, own) {
		return errors.New("where a broker asks who its clients are, or its clients have another address to come to, the console is for those " +
			"who log in, and for the broker's own machine, at localhost (ssh -L 8080:127.0.0.1:8080 leads there)")
	}
	return nil
}

// reaches says that who sent the request could have come to a listener as well.
func reaches(r *http.Request, listener net.Addr) bool {
	bound, ok := listener.(*net.TCPAddr)
	if !ok || bound.IP.IsLoopback() {
		return false
	}
	here, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return bound.IP.IsUnspecified() || ok && here.IP.Equal(bound.IP)
}

// endpoint is what the node advertises for a listener; nil: nothing.
func endpoint(b *broker.Broker, listener string) *broker.Endpoint {
	for _, e := range b.Endpoints() {
		if e.Listener == listener {
			return &e
		}
	}
	return nil
}

// boundAddress is where this process reaches its own listener.
func boundAddress(b *broker.Broker, l config.Listener) string {
	bound := b.BoundAddress(l.Name)
	if a, ok := bound.(*net.TCPAddr); ok && a.IP.IsUnspecified() {
		return net.JoinHostPort("localhost", strconv.Itoa(a.Port))
	}
	return bound.String()
}
