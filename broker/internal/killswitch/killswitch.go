// Package killswitch cuts a node off from its log output, its outbound connections and its disk, so that
// stopping it has the visible effects of kill -9 although its process lives on.
//
// Until the switch is used, a write to a file costs one atomic load. Reads and sendfile are not affected.
package killswitch

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
)

// Switch belongs to one start of a node. The zero value is ready to use. It is safe for concurrent use.
type Switch struct {
	isKilled     atomic.Bool
	isDiskFailed atomic.Bool

	mu    sync.Mutex
	conns map[*conn]struct{} // The open outbound connections.
}

// Kill discards all further log records, calls closeInbound, closes the outbound connections, and then
// makes all changes to the disk fail. In this order, a controller that loses the node's heartbeats finds its
// ports closed, and no peer can see a disk error.
func (s *Switch) Kill(closeInbound func()) {
	s.mu.Lock()
	s.isKilled.Store(true)
	conns := s.conns
	s.conns = nil
	s.mu.Unlock()
	closeInbound()
	for c := range conns {
		_ = c.Conn.Close()
	}
	s.isDiskFailed.Store(true)
}

// IsKilled reports whether Kill has been called. It returns false if s is nil.
func (s *Switch) IsKilled() bool { return s != nil && s.isKilled.Load() }

// DialFunc opens a connection.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// WrapDial returns a function whose connections Kill closes. After Kill it fails as if the network
// were down, which the node does not mistake for the exit of a peer.
func (s *Switch) WrapDial(dial DialFunc) DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if s.IsKilled() {
			return nil, syscall.ENETDOWN
		}
		inner, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.IsKilled() {
			_ = inner.Close()
			return nil, syscall.ENETDOWN
		}
		if s.conns == nil {
			s.conns = map[*conn]struct{}{}
		}
		c := &conn{Conn: inner, owner: s}
		s.conns[c] = struct{}{}
		return c, nil
	}
}

type conn struct {
	net.Conn
	owner *Switch
}

func (c *conn) Close() error {
	c.owner.mu.Lock()
	delete(c.owner.conns, c)
	c.owner.mu.Unlock()
	return c.Conn.Close()
}

// WrapLogger returns a logger that discards its records after Kill.
func (s *Switch) WrapLogger(log *slog.Logger) *slog.Logger {
	return slog.New(handler{log.Handler(), s})
}

type handler struct {
	slog.Handler
	owner *Switch
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	if h.owner.IsKilled() {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.owner}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.owner}
}
