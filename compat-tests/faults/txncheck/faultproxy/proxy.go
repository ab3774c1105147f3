package faultproxy

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	dialTimeout = time.Second
	// drainTimeout is how long a broker connection stays open for responses after the client
	// disconnects.
	drainTimeout = 5 * time.Second
	// redeliveryTimeout is how long a delayed request waits for the broker to restart.
	redeliveryTimeout = 10 * time.Second
	// maxInFlight is the maximum number of requests per connection that await a response.
	maxInFlight = 1000
)

// Options configures a Proxy.
type Options struct {
	Backend string // host:port of the broker
	Plan    *Plan
	// Rewrite, if set, may modify a request and reports whether it did.
	Rewrite func(kmsg.Request) bool
	// Log, if set, is called when a request with an injected fault completes. outcome is "OK", a
	// Kafka error name or a delivery failure.
	Log func(r *Request, v Fault, start time.Time, outcome string)
	// Hold, if set, replaces the random delay of the Abandon action: the proxy delivers the request
	// when Hold returns.
	Hold func()
}

// Proxy forwards client connections to a broker and injects faults.
type Proxy struct {
	Addr string

	opts     Options
	listener net.Listener
	ctx      context.Context
	cancel   context.CancelFunc
	wg       sync.WaitGroup

	// pendingFaults counts the unfinished requests with an injected fault.
	pendingFaults atomic.Int64

	mu      sync.Mutex
	clients map[net.Conn]struct{}
}

// Listen starts a proxy on a free port of 127.0.0.1.
func Listen() (*Proxy, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	return &Proxy{Addr: l.Addr().String(), listener: l, ctx: ctx, cancel: cancel, clients: map[net.Conn]struct{}{}}, nil
}

// Serve starts accepting and forwarding connections in the background.
func (p *Proxy) Serve(o Options) {
	p.opts = o
	p.wg.Go(func() {
		for {
			conn, err := p.listener.Accept()
			if err != nil {
				return
			}
			p.wg.Go(func() { p.serveConn(conn) })
		}
	})
}

// DisconnectAll closes all client connections.
func (p *Proxy) DisconnectAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for conn := range p.clients {
		_ = conn.Close()
	}
}

// Close stops the proxy, discards delayed requests and waits for its goroutines.
func (p *Proxy) Close() {
	p.cancel()
	_ = p.listener.Close()
	p.DisconnectAll()
	p.wg.Wait()
}

// sleep waits for d. It returns false if the proxy is closed first.
func (p *Proxy) sleep(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-p.ctx.Done():
		return false
	}
}

func (p *Proxy) delayAbandonedRequest(d time.Duration) {
	if p.opts.Hold != nil {
		p.opts.Hold()
		return
	}
	p.sleep(d)
}

// inflightRequest is a request that awaits its response.
type inflightRequest struct {
	request    *Request
	fault      Fault
	receivedAt time.Time
}

// proxyConn pairs a client connection with its broker connection.
type proxyConn struct {
	p        *Proxy
	client   net.Conn
	backend  net.Conn
	inflight chan inflightRequest
}

func (p *Proxy) serveConn(client net.Conn) {
	defer client.Close()
	p.mu.Lock()
	p.clients[client] = struct{}{}
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		delete(p.clients, client)
		p.mu.Unlock()
	}()
	backend, err := net.DialTimeout("tcp", p.opts.Backend, dialTimeout)
	if err != nil {
		return
	}
	defer backend.Close()
	stop := context.AfterFunc(p.ctx, func() { _ = backend.Close() })
	defer stop()
	l := &proxyConn{p: p, client: client, backend: backend, inflight: make(chan inflightRequest, maxInFlight)}
	done := make(chan struct{})
	go func() {
		defer close(done)
		l.forwardResponses()
	}()
	l.forwardRequests()
	close(l.inflight)
	_ = backend.SetReadDeadline(time.Now().Add(drainTimeout))
	<-done // Keep the broker connection open until the client's requests are processed.
}

// forwardRequests forwards requests and applies their faults until a connection closes.
func (l *proxyConn) forwardRequests() {
	for {
		frame, err := readFrame(l.client)
		if err != nil {
			return
		}
		r, err := parseRequest(frame)
		if err != nil {
			return
		}
		if l.p.opts.Rewrite != nil && r.rewrite(l.p.opts.Rewrite) != nil {
			return
		}
		w := inflightRequest{r, l.p.opts.Plan.chooseFault(r.Key, r.Version), time.Now()}
		if w.fault.Action != Pass {
			// finishFault decrements the counter when the request completes.
			l.p.pendingFaults.Add(1)
		}
		switch w.fault.Action {
		case Pass, DropResponse:
		case DropRequest:
			l.p.finishFault(w, "not delivered")
			return
		case Abandon:
			_ = l.client.Close()
			l.p.delayAbandonedRequest(w.fault.After)
		case Delay:
			l.p.sleep(w.fault.After)
		case Replay:
			duplicate := w
			l.p.wg.Go(func() { l.p.replay(duplicate) })
			w.fault = Fault{}
		}
		l.inflight <- w
		if _, err := l.backend.Write(r.frame); err != nil {
			return
		}
	}
}

// forwardResponses forwards responses until forwardRequests has returned and every request has
// completed or failed.
func (l *proxyConn) forwardResponses() {
	defer l.client.Close()
	for w := range l.inflight {
		frame, err := readFrame(l.backend)
		if err != nil {
			_ = l.client.Close()
			for l.handleLostResponse(w); ; l.handleLostResponse(w) {
				var more bool
				if w, more = <-l.inflight; !more {
					return
				}
			}
		}
		if w.fault.Action != Pass {
			l.p.finishFault(w, responseOutcome(w.request, frame))
		}
		if w.fault.Action == DropResponse {
			_ = l.client.Close()
			continue
		}
		// Write errors are ignored, because forwardRequests detects a disconnected client.
		_, _ = l.client.Write(frame)
	}
}

// handleLostResponse handles a request whose broker connection failed. An abandoned request is
// redelivered when the broker restarts.
func (l *proxyConn) handleLostResponse(w inflightRequest) {
	if w.fault.Action == Abandon {
		l.p.wg.Go(func() { l.p.replay(w) })
		return
	}
	l.p.finishFault(w, "no response: broker disconnected")
}

// replay delivers a request again on a new connection.
func (p *Proxy) replay(w inflightRequest) {
	p.sleep(w.fault.After)
	conn, err := net.DialTimeout("tcp", p.opts.Backend, dialTimeout)
	for deadline := time.Now().Add(redeliveryTimeout); err != nil && time.Now().Before(deadline) &&
		p.sleep(20*time.Millisecond); {
		conn, err = net.DialTimeout("tcp", p.opts.Backend, dialTimeout)
	}
	if err != nil {
		p.finishFault(w, "not delivered: broker unreachable")
		return
	}
	defer conn.Close()
	stop := context.AfterFunc(p.ctx, func() { _ = conn.Close() })
	defer stop()
	_ = conn.SetDeadline(time.Now().Add(drainTimeout))
	if _, err := conn.Write(w.request.frame); err != nil {
		p.finishFault(w, "not delivered: broker unreachable")
		return
	}
	frame, err := readFrame(conn)
	if err != nil {
		p.finishFault(w, "no response: broker disconnected")
		return
	}
	p.finishFault(w, responseOutcome(w.request, frame))
}

func (p *Proxy) finishFault(w inflightRequest, outcome string) {
	if w.fault.Action == Pass {
		return
	}
	if p.opts.Log != nil {
		p.opts.Log(w.request, w.fault, w.receivedAt, outcome)
	}
	p.pendingFaults.Add(-1)
}

// PendingFaults returns the number of unfinished requests with an injected fault.
func (p *Proxy) PendingFaults() int { return int(p.pendingFaults.Load()) }
