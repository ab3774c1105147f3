package network

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"net"
	"sync"
	"time"

	"minikafka/config"
	"minikafka/handlers"
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/security"
)

// acceptBackoff is the delay after a failed Accept, typically caused by file descriptor exhaustion.
// Clients stay in the backlog meanwhile.
const acceptBackoff = 50 * time.Millisecond

// listener accepts and serves the connections of one named Kafka listener.
type listener struct {
	name string
	// configured is the entry of the listeners config, and openedWith the configuration from which
	// the SASL settings were read.
	configured config.Listener
	openedWith *config.Values
	limits     *listenerLimits // Nil means no limits other than the node's.
	// Picks a connection's advertised address; nil to use the registered endpoint.
	autoAdvertise func(net.Conn) *handlers.AutoAdvertisedAddress
	// sockets holds the listening sockets, which share one port: two for localhost, otherwise one.
	sockets []net.Listener
	// resumeListening holds a function for each socket that Options.DelayListening suspended. It
	// makes the socket accept TCP connections again.
	resumeListening []func() error
	security        *listenerSecurity // Nil for PLAINTEXT listeners.
	// clusterInternal is true for controller listeners and dedicated inter-broker listeners, which
	// may use the reserved connection slots.
	clusterInternal bool
	group           *ListenerGroup
	connQuotas      *connectionQuotas
	buffers         socketBuffers
	log             *slog.Logger

	ctx    context.Context //nolint:containedctx // Canceled to stop the accept loop.
	cancel context.CancelFunc
	loop   sync.WaitGroup
	// admitting is a semaphore that serializes admitConn, so that the rate limits apply to all
	// sockets together.
	admitting chan struct{}

	mu      sync.Mutex
	conns   map[*conn]struct{}
	closing bool
	running sync.WaitGroup // Counts connection goroutines.
}

func newListener(name string, sockets []net.Listener, group *ListenerGroup, connQuotas *connectionQuotas) *listener {
	l := &listener{
		name:       name,
		sockets:    sockets,
		group:      group,
		connQuotas: connQuotas,
		log:        group.log.With("listener", name),
		conns:      map[*conn]struct{}{},
	}
	l.admitting = make(chan struct{}, 1)
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// addr returns the address of the first socket.
func (l *listener) addr() net.Addr { return l.sockets[0].Addr() }

// start starts an accept loop for each socket.
func (l *listener) start() {
	for _, socket := range l.sockets {
		l.loop.Go(func() { l.acceptLoop(socket) })
	}
}

func (l *listener) acceptLoop(socket net.Listener) {
	for {
		nc, err := socket.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case l.ctx.Err() != nil:
			if err == nil {
				resetConn(nc)
			}
			return
		case err != nil:
			l.log.Warn("failed to accept connection", "error", err)
			select {
			case <-time.After(acceptBackoff):
			case <-l.ctx.Done():
				return
			}
			continue
		}
		l.group.handshakes.awaitEvicted(l.ctx)
		l.group.established.awaitEvicted(l.ctx)
		l.admitting <- struct{}{}
		l.admitConn(nc)
		<-l.admitting
	}
}

func (l *listener) admitConn(nc net.Conn) {
	ip, _, err := net.SplitHostPort(nc.RemoteAddr().String())
	if err != nil {
		ip = nc.RemoteAddr().String()
	}
	if l.group.maxConnectionRate != nil && !l.clusterInternal {
		if limit := l.group.maxConnectionRate(); limit < math.MaxInt32 {
			l.throttleAccept(l.group.quotas.RecordBrokerConnection(limit, l.group.clock.Now()))
		}
	}
	if quotas := l.group.quotas.IfEnabled(); quotas != nil {
		if wait := quotas.RecordIPConnection(ip, l.group.clock.Now()); wait > 0 {
			l.closeAfterThrottle(nc, wait)
			return
		}
	}
	if !l.acquireSlot(ip) {
		if l.ctx.Err() != nil {
			resetConn(nc)
			return
		}
		l.group.counts.Refused.Add(1)
		if suppressed, ok := l.group.ipLimitLog.allow(time.Now()); ok {
			l.log.Warn("connection rejected: max.connections.per.ip reached",
				"remote", nc.RemoteAddr().String(), "suppressed", suppressed)
		}
		_ = nc.Close()
		return
	}
	l.buffers.apply(nc, l.group.fallbacks)
	sec := l.security
	principal := security.Anonymous
	if l.group.trustedPrincipal != nil {
		if trusted := l.group.trustedPrincipal(nc); trusted != "" {
			sec = nil
			principal = trusted
		}
	}
	c := newConn(context.Background(), l.group, l.name, sec, nc)
	c.principal = principal
	if l.autoAdvertise != nil {
		c.advertised = l.autoAdvertise(nc)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closing {
		l.releaseSlot(ip)
		resetConn(nc)
		return
	}
	l.conns[c] = struct{}{}
	l.group.counts.Connections.Add(1)
	l.running.Go(func() {
		c.run()
		l.group.counts.Connections.Add(-1)
		l.releaseSlot(ip)
		l.mu.Lock()
		delete(l.conns, c)
		l.mu.Unlock()
	})
}

// throttleAccept pauses the accept loop for the given duration.
func (l *listener) throttleAccept(wait time.Duration) {
	if wait <= 0 {
		return
	}
	clock.Sleep(l.ctx, l.group.clock, wait)
}

// maxThrottledConns limits the rejected connections whose close is delayed. Further ones are closed
// immediately.
const maxThrottledConns = 1000

// closeAfterThrottle closes a rejected connection after a delay, so that the client does not
// reconnect immediately.
func (l *listener) closeAfterThrottle(nc net.Conn, wait time.Duration) {
	l.group.counts.Refused.Add(1)
	l.log.Debug("connection rejected: connection_creation_rate quota exceeded", "remote", nc.RemoteAddr().String())
	if l.group.throttledConns.Add(1) > maxThrottledConns {
		wait = 0
	}
	l.group.clock.AfterFunc(wait, func() {
		_ = nc.Close()
		l.group.throttledConns.Add(-1)
	})
}

// stopAccepting closes the listening sockets. Established connections stay open.
func (l *listener) stopAccepting() {
	l.cancel()
	closeAll(l.sockets)
	l.loop.Wait()
}

func closeAll(sockets []net.Listener) {
	for _, socket := range sockets {
		_ = socket.Close()
	}
}

// close stops accepting and lets each connection finish its in-flight requests. Connections still
// open when ctx is done are closed forcibly.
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
