// Package httpserver runs a node's HTTP server. It limits connections, checks the Host and Origin
// headers, and serves /debug/pprof/ to local clients. The caller supplies all other routes.
package httpserver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"minikafka/config"
)

const (
	// httpRequestTimeout is for all of a request, its body too: net/http reads that before a long answer, whoever wants it.
	httpRequestTimeout = 5 * time.Second
	httpIdleTimeout    = time.Minute
	MaxHeaderBytes     = 16 << 10
	// httpConnections are open at once, and half of them from one address: see httpPlaces.
	httpConnections = 256
)

// Options configures a Server.
type Options struct {
	Config *config.Values
	// DefaultAddress is the host:port to use if no HTTP listener is configured. It may be empty.
	DefaultAddress string
	// AdvertisedHosts are accepted in the Host header, in addition to the configured names.
	AdvertisedHosts []string
	Listen          func(network, address string) (net.Listener, error)
	Logger          *slog.Logger
}

// Server is a running HTTP server. Its methods are no-ops on a nil Server.
type Server struct {
	addresses []string
	server    *http.Server
	cancel    context.CancelFunc // of what requests stand on
}

// openHTTP listens where the configuration says, or on Options.HTTPDefault, which may be taken.
func Listen(opts Options, mux *http.ServeMux) (*Server, error) {
	addresses, wanted := config.Get(opts.Config, config.HTTPListeners), opts.Config.IsSet(config.HTTPListeners.Name())
	if !wanted && opts.DefaultAddress != "" {
		addresses = []string{opts.DefaultAddress}
	}
	if len(addresses) == 0 {
		return nil, nil
	}
	bound, err := bindHTTP(opts, addresses)
	if err != nil && !wanted {
		opts.Logger.Warn("no HTTP port: its address cannot be had; choose another with --http", "address", opts.DefaultAddress, "error", err)
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", config.HTTPListeners.Name(), err)
	}
	mountPprof(mux)
	ctx, cancel := context.WithCancel(context.Background())
	s := &Server{cancel: cancel, server: &http.Server{
		Handler:     forOwnHosts(opts, forOwnPages(mux)),
		ReadTimeout: httpRequestTimeout, IdleTimeout: httpIdleTimeout, MaxHeaderBytes: MaxHeaderBytes,
		BaseContext: func(net.Listener) context.Context { return ctx },
		ErrorLog:    slog.NewLogLogger(opts.Logger.Handler(), slog.LevelDebug),
	}}
	places := &httpPlaces{taken: map[*httpConn]struct{}{}}
	for _, ln := range bound {
		s.addresses = append(s.addresses, ln.Addr().String())
		go func() { _ = s.server.Serve(&httpListener{ln, places}) }() // ends with close
	}
	return s, nil
}

// bindHTTP has all addresses or none.
func bindHTTP(opts Options, addresses []string) (bound []net.Listener, err error) {
	for _, address := range addresses {
		ln, err := opts.Listen("tcp", address)
		if err != nil {
			for _, ln := range bound {
				_ = ln.Close()
			}
			return nil, err
		}
		bound = append(bound, ln)
	}
	return bound, nil
}

// end ends requests that would go on for ever. Health is still told.
func (s *Server) CancelRequests() {
	if s != nil {
		s.cancel()
	}
}

func (s *Server) Close() error {
	if s == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if err := s.server.Shutdown(ctx); err != nil { // a profile is still being taken: it is cut off
		return errors.Join(s.server.Close())
	}
	return nil
}

// Address returns the host:port of the first listener, or "" if s is nil.
func (s *Server) Address() string {
	if s == nil {
		return ""
	}
	return s.addresses[0]
}

// WriteJSON sends body as an uncacheable JSON response with the given status code.
func WriteJSON(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body)
}
