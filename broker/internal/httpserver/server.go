// Package httpserver runs a node's HTTP server. It terminates TLS, limits connections, checks the
// Host and Origin headers, restricts remote access to secured nodes, and serves /debug/pprof/ to
// local clients. The caller supplies all other routes.
package httpserver

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"minikafka/config"
	"minikafka/internal/lib/loopback"
	"minikafka/internal/lib/membudget"
)

const (
	// readTimeout covers the request body too, because net/http drains the body before it sends a
	// long response, even if the handler ignores it.
	readTimeout = 5 * time.Second
	idleTimeout = time.Minute
	// registryWriteTimeout limits the time for which a slow reader holds a response of the schema registry.
	registryWriteTimeout = 30 * time.Second
	// maxHeaderBytes is the maximum size of a request's headers.
	maxHeaderBytes = 16 << 10
	// maxConnections limits the open connections. A single host may use half of them.
	maxConnections = 256
	// A smaller memory budget lowers the limit, assuming connectionBytes per connection.
	minConnections  = 32
	connectionBytes = 128 << 10
	// maxHandshakeBytes limits the TLS handshake together with the first request's headers.
	maxHandshakeBytes = 48 << 10
)

// Options configures a Server.
type Options struct {
	Config *config.Values
	// Secured reports whether remote access is restricted. It is called for each request, because
	// listeners can be added at run time.
	Secured func() bool
	// DefaultAddress is the host:port to use if no HTTP listener is configured. It may be empty.
	DefaultAddress string
	// AdvertisedHosts are accepted in the Host header, in addition to the configured names.
	AdvertisedHosts []string
	Listen          func(network, address string) (net.Listener, error)
	Logger          *slog.Logger
	// OnKafkaClient, if not nil, is called when a connection starts with a Kafka request, before it is closed.
	OnKafkaClient func(remote, clientID string)
	// TLS loads the TLS configuration. It is called only if an address starts with https://.
	TLS func() (*tls.Config, error)
	// InContainer selects the advice in warnings.
	InContainer bool
}

// Server is a running HTTP server. Its methods are no-ops on a nil Server.
type Server struct {
	// configured is the first address as in the config, and addresses lists the bound ones.
	configured string
	addresses  []string
	server     *http.Server
	cancel     context.CancelFunc // Cancels the base context of all requests.
}

// Listen adds the pprof routes to mux and serves it on the configured listeners, or else on
// opts.DefaultAddress. It returns a nil Server and no error if there is no address, or if the
// default address cannot be bound.
func Listen(opts Options, mux *http.ServeMux) (*Server, error) {
	mountPprof(mux)
	setting := "--http"
	if opts.InContainer {
		setting = "KAFKA_MINIKAFKA_HTTP_LISTENERS"
	}
	return listen(opts, service{
		key:                config.HTTPListeners,
		protect:            func(p *accessPolicy) http.Handler { return p.protect(mux) },
		allowsPrivateNames: isMonitoringPath,
		writeError:         http.Error,
		bindWarning: "failed to bind default HTTP address; running without HTTP server (choose another address with " +
			setting + ")",
	})
}

// ListenRegistry is like Listen for the REST API of the schema registry. api must authenticate each request,
// whose RemoteAddr, URL.Scheme and TLS describe the original client.
func ListenRegistry(opts Options, api http.Handler) (*Server, error) {
	return listen(opts, service{
		key:                config.SchemaRegistryListeners,
		protect:            func(p *accessPolicy) http.Handler { return p.resolving(writeRegistryError, api) },
		allowsPrivateNames: func(string) bool { return true },
		writeError:         writeRegistryError,
		bindWarning: "failed to bind the schema registry's default address; this node does not serve it, " +
			"and serializers that use this address reach another process (set " +
			config.SchemaRegistryListeners.Name() + ")",
		writeTimeout: registryWriteTimeout,
	})
}

// errorWriter sends an error response, like http.Error.
type errorWriter func(w http.ResponseWriter, message string, status int)

// writeRegistryError sends the error object of the registry's REST API. Serializers display no other body.
func writeRegistryError(w http.ResponseWriter, message string, status int) {
	WriteJSON(w, status, map[string]any{"error_code": status, "message": message})
}

// service describes one of a node's HTTP servers.
type service struct {
	key     config.Key[[]string] // Lists the addresses.
	protect func(*accessPolicy) http.Handler
	// allowsPrivateNames reports whether programs may request a path under any private name; see requireAllowedHost.
	allowsPrivateNames func(path string) bool
	writeError         errorWriter
	bindWarning        string
	writeTimeout       time.Duration // Zero allows streaming responses.
}

func listen(opts Options, svc service) (*Server, error) {
	addresses := config.Get(opts.Config, svc.key)
	explicit := opts.Config.IsSet(svc.key.Name())
	if !explicit && opts.DefaultAddress != "" {
		addresses = []string{opts.DefaultAddress}
	}
	if len(addresses) == 0 {
		return nil, nil
	}
	policy, err := newAccessPolicy(opts.Config, opts.Secured)
	if err != nil {
		return nil, err
	}
	bound, err := bindAll(opts, addresses)
	if err != nil && !explicit {
		opts.Logger.Warn(svc.bindWarning, "address", opts.DefaultAddress, "error", err)
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", svc.key.Name(), err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	s := &Server{configured: addresses[0], cancel: cancel, server: &http.Server{
		Handler:     requireAllowedHost(opts, svc, rejectCrossOrigin(svc.writeError, svc.protect(policy))),
		ConnState:   endHandshakeLimit,
		ReadTimeout: readTimeout, WriteTimeout: svc.writeTimeout, IdleTimeout: idleTimeout,
		MaxHeaderBytes: maxHeaderBytes,
		BaseContext:    func(net.Listener) context.Context { return ctx },
		ErrorLog:       slog.NewLogLogger(opts.Logger.Handler(), slog.LevelDebug),
	}}
	for _, ln := range bound {
		s.addresses = append(s.addresses, ln.Addr().String())
		// Serve returns when the server is closed.
		go func() { _ = s.server.Serve(ln) }()
	}
	return s, nil
}

// Check returns the error that the access policy, an address or the TLS configuration would cause
// in Listen, including a port that another listener of the node uses. It binds no port.
func Check(opts Options) error {
	if _, err := newAccessPolicy(opts.Config, opts.Secured); err != nil {
		return err
	}
	bound, err := config.BoundListeners(opts.Config)
	if err != nil {
		return err
	}
	for _, key := range []config.Key[[]string]{config.HTTPListeners, config.SchemaRegistryListeners} {
		for _, address := range config.Get(opts.Config, key) {
			hostPort, useTLS := splitScheme(address)
			l, err := checkPortIsFree(hostPort, bound)
			l.Name = address
			bound = append(bound, l)
			if err == nil && useTLS {
				_, err = opts.TLS()
			}
			if err != nil {
				return fmt.Errorf("%s: %s: %w", key.Name(), address, err)
			}
		}
	}
	return nil
}

// checkPortIsFree returns the host and port of an address, and an error if it is invalid or
// conflicts with one of bound. It resolves no host name other than localhost.
func checkPortIsFree(address string, bound []config.Listener) (config.Listener, error) {
	host, service, err := net.SplitHostPort(address)
	if err != nil {
		return config.Listener{}, err
	}
	port, err := net.DefaultResolver.LookupPort(context.Background(), "tcp", service)
	if err != nil {
		return config.Listener{}, err
	}
	l := config.Listener{Host: host, Port: int32(port)}
	for _, other := range bound {
		if port != 0 && l.Port == other.Port && (bindsHost(host, other.Host) || bindsHost(other.Host, host)) {
			return l, fmt.Errorf("listener %s also uses port %d; choose another port", other.Name, port)
		}
	}
	return l, nil
}

// bindsHost reports whether a listener on host occupies its port on other.
func bindsHost(host, other string) bool {
	host = canonicalBindHost(host)
	other = canonicalBindHost(other)
	isOtherLoopback := other == "127.0.0.1" || other == "::1"
	sharesLoopback := host == loopback.Host && isOtherLoopback
	return host == "" || host == other || sharesLoopback
}

// canonicalBindHost returns one spelling for each address, and "" for a wildcard.
func canonicalBindHost(host string) string {
	switch ip := net.ParseIP(host); {
	case ip.IsUnspecified():
		return ""
	case ip != nil:
		return ip.String()
	}
	return strings.ToLower(host)
}

// bindAll binds every address, with a shared connection limit. If one fails, it closes the others.
func bindAll(opts Options, addresses []string) (bound []net.Listener, err error) {
	limiter := &connLimiter{conns: map[*trackedConn]struct{}{}, onKafkaClient: opts.OnKafkaClient}
	limiter.max = max(
		minConnections, membudget.Current().Cap(membudget.HTTP, maxConnections*connectionBytes)/connectionBytes,
	)
	for _, address := range addresses {
		sockets, err := bind(opts, address, limiter)
		if err != nil {
			for _, ln := range bound {
				_ = ln.Close()
			}
			return nil, err
		}
		bound = append(bound, sockets...)
	}
	return bound, nil
}

func bind(opts Options, address string, limiter *connLimiter) (sockets []net.Listener, err error) {
	hostPort, useTLS := splitScheme(address)
	var tlsConfig *tls.Config
	if useTLS {
		tlsConfig, err = opts.TLS()
		if err != nil {
			return nil, fmt.Errorf("%s: %w", address, err)
		}
	}
	sockets, err = loopback.Listen(opts.Listen, hostPort)
	if err != nil {
		return nil, err
	}
	for i := range sockets {
		sockets[i] = &limitedListener{sockets[i], limiter}
		if useTLS {
			sockets[i] = tls.NewListener(sockets[i], tlsConfig)
		}
	}
	return sockets, nil
}

// splitScheme removes an http:// or https:// prefix from a configured address.
func splitScheme(address string) (hostPort string, useTLS bool) {
	address = strings.ToLower(address)
	return strings.CutPrefix(strings.TrimPrefix(address, "http://"), "https://")
}

// CancelRequests cancels the contexts of all requests, which ends streaming responses. Health
// endpoints keep working.
func (s *Server) CancelRequests() {
	if s != nil {
		s.cancel()
	}
}

// Close stops the server. It waits up to one second for active requests.
func (s *Server) Close() error {
	if s == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if err := s.server.Shutdown(ctx); err != nil { // Abort long requests, such as CPU profiles.
		return errors.Join(s.server.Close())
	}
	return nil
}

// Abort closes the listeners and the connections without waiting for active requests. s may be nil.
func (s *Server) Abort() {
	if s != nil {
		_ = s.server.Close()
	}
}

// Address returns the host:port of the first listener, or "" if s is nil.
func (s *Server) Address() string {
	if s == nil {
		return ""
	}
	return s.addresses[0]
}

// URL returns the base URL of the first listener, or "" if s is nil. wildcardHost replaces a wildcard address.
func (s *Server) URL(wildcardHost string) string {
	if s == nil {
		return ""
	}
	hostPort, useTLS := splitScheme(s.configured)
	host, _, _ := net.SplitHostPort(hostPort)
	if canonicalBindHost(host) == "" {
		host = wildcardHost
	}
	_, port, _ := net.SplitHostPort(s.addresses[0])
	if useTLS {
		return "https://" + net.JoinHostPort(host, port)
	}
	return "http://" + net.JoinHostPort(host, port)
}

// WriteJSON sends body as an uncacheable JSON response with the given status code.
func WriteJSON(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body)
}
