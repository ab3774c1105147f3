package network

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"net"
	"sync"
	"time"

	"minikafka/handlers"
)

// acceptPause is the wait after a failed accept (no descriptors left): the peers stay in the backlog.
const acceptPause = 50 * time.Millisecond

// listener accepts connections of one name and runs them.
type listener struct {
	name string
	own  func(net.Conn) *handlers.OwnAddress // what a client is told of this broker; nil: what is registered
	ln   net.Listener
	// again ends the time in which the port refuses; nil: it never did.
	again func() error
	door  *door // nil: everybody may come in
	node  bool  // only nodes of the cluster use it: clients that fill the broker do not keep them out
	srv   *ListenerGroup
	gate  *gate
	log   *slog.Logger

	ctx    context.Context //nolint:containedctx // the accept loop's life
	cancel context.CancelFunc
	loop   sync.WaitGroup

	mu      sync.Mutex
	conns   map[*conn]struct{}
	closing bool
	running sync.WaitGroup // connections
}

func newListener(name string, ln net.Listener, srv *ListenerGroup, g *gate) *listener {
	l := &listener{name: name, ln: ln, srv: srv, gate: g, log: srv.log.With("listener", name), conns: map[*conn]struct{}{}}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// start begins to accept.
func (l *listener) start() { l.loop.Go(l.accept) }

func (l *listener) accept() {
	for {
		nc, err := l.ln.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case l.ctx.Err() != nil:
			if err == nil {
				reset(nc)
			}
			return
		case err != nil:
			l.log.Warn("accept failed", "error", err)
			select {
			case <-time.After(acceptPause):
			case <-l.ctx.Done():
				return
			}
			continue
		}
		l.admit(nc)
	}
}

func (l *listener) admit(nc net.Conn) {
	ip, _, err := net.SplitHostPort(nc.RemoteAddr().String())
	if err != nil {
		ip = nc.RemoteAddr().String()
	}
	if l.srv.maxConnectionRate != nil && !l.node {
		if most := l.srv.maxConnectionRate(); most < math.MaxInt32 {
			l.rest(l.srv.quotas.Accepted(most, l.srv.clock.Now()))
		}
	}
	if quotas := l.srv.quotas.Any(); quotas != nil {
		if wait := quotas.Connected(ip, l.srv.clock.Now()); wait > 0 {
			l.turnAway(nc, wait)
			return
		}
	}
	if !l.gate.enter(l.ctx, ip, l.node) {
		if l.ctx.Err() != nil {
			reset(nc)
			return
		}
		l.srv.counts.Refused.Add(1)
		if hidden, ok := l.srv.crowds.line(time.Now()); ok {
			l.log.Warn("connection refused: max.connections.per.ip", "remote", nc.RemoteAddr().String(), "more", hidden)
		}
		_ = nc.Close()
		return
	}
	c := newConn(context.Background(), l.srv, l.name, l.door, nc)
	if l.own != nil {
		c.own = l.own(nc)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closing {
		l.gate.leave(ip)
		reset(nc)
		return
	}
	l.conns[c] = struct{}{}
	l.srv.counts.Connections.Add(1)
	l.running.Go(func() {
		c.run()
		l.srv.counts.Connections.Add(-1)
		l.gate.leave(ip)
		l.mu.Lock()
		delete(l.conns, c)
		l.mu.Unlock()
	})
}

// rest lets nobody in for a while.
func (l *listener) rest(wait time.Duration) {
	if wait <= 0 {
		return
	}
	timer := l.srv.clock.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C():
	case <-l.ctx.Done():
	}
}

// mostTurnedAway connections are kept open without an answer; others are closed at once.
const mostTurnedAway = 1000

// turnAway closes a connection after a time, so that the client does not come again at once.
func (l *listener) turnAway(nc net.Conn, wait time.Duration) {
	l.srv.counts.Refused.Add(1)
	l.log.Debug("connection refused: connection_creation_rate", "remote", nc.RemoteAddr().String())
	if l.srv.turnedAway.Add(1) > mostTurnedAway {
		wait = 0
	}
	l.srv.clock.AfterFunc(wait, func() {
		_ = nc.Close()
		l.srv.turnedAway.Add(-1)
	})
}

// stopAccepting closes the socket; open connections go on.
func (l *listener) stopAccepting() {
	l.cancel()
	_ = l.ln.Close()
	l.loop.Wait()
}

// close ends the connections: each answers what is in work until ctx ends, then it is cut.
func (l *listener) close(ctx context.Context) {
	l.stopAccepting()
	l.mu.Lock()
	l.closing = true
	for c := range l.conns {
		c.stop()
	}
	l.mu.Unlock()
	done := make(chan struct{})
	go func() {
		l.running.Wait()
		close(done)
	}()
	select {
	case <-done:
		return
	case <-ctx.Done():
	}
	l.mu.Lock()
	for c := range l.conns {
		c.fail(errClosed)
	}
	l.mu.Unlock()
	<-done
}
