package network

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
	"minikafka/protocol"
	"minikafka/replication"
	"minikafka/security"
)

// conn is one connection; its goroutine reads, dispatches and answers.
type conn struct {
	srv      *ListenerGroup
	listener string
	nc       net.Conn
	tcp      net.Conn // what was accepted: nc, or beneath it
	door     *door    // nil: everybody may come in
	remote   string   // host:port
	host     string   // "/host", as Kafka writes it
	software handlers.Software
	own      *handlers.OwnAddress
	served   bool // it was answered more than ApiVersions
	arrived  bool // it has asked for more than the way
	// principal is who the peer is, "User:name".
	principal string
	login     *login // nil: there is nothing to log in to

	// What Connections shows.
	since    time.Time
	known    atomic.Pointer[introduction]
	requests atomic.Int64

	ctx      context.Context //nolint:containedctx // the connection's life: handlers and Laters end with it
	cancel   context.CancelFunc
	frames   *frameReader
	answers  *answers
	clientID string            // of the last request
	woken    replication.Woken // what its appends woke
	rests    bool              // its last request was over a quota

	stopOnce sync.Once
	stopped  chan struct{} // closed by stop
	failOnce sync.Once
	failure  error // why a Later or a writer ended the connection; read after ctx is done
}

func newConn(parent context.Context, srv *ListenerGroup, listener string, d *door, tcp net.Conn) *conn {
	nc := tcp
	if d != nil && d.base != nil {
		nc = tls.Server(&bundler{Conn: tcp}, d.base)
	}
	c := &conn{srv: srv, listener: listener, door: d, nc: nc, tcp: tcp, principal: security.Anonymous,
		remote: nc.RemoteAddr().String(), since: time.Now(), stopped: make(chan struct{})}
	host, _, err := net.SplitHostPort(c.remote)
	if err != nil {
		host = c.remote
	}
	c.host = "/" + security.HostText(host)
	c.ctx, c.cancel = context.WithCancel(parent)
	c.answers = newAnswers(c.ctx, newSink(nc, srv.limits.write), c.fail)
	c.answers.guard, c.answers.unread, c.answers.counts = c.guard, &srv.unread, srv.counts.requests.stripe()
	c.answers.clock, c.answers.longestRest = srv.clock, srv.limits.idle
	c.frames = newFrameReader(c.ctx, nc)
	c.frames.budget, c.frames.named, c.frames.limit = srv.pools[framePool], srv.pools[nonRecordFramePool], srv.frameLimit
	c.frames.share.giveUp, c.frames.lanes = c.fail, srv.lanes
	c.frames.idle = func() bool { return !c.answers.due() }
	c.frames.firstByteTimeout, c.frames.idleTimeout, c.frames.frameTimeout = srv.limits.firstByte, srv.limits.idle, srv.limits.frame
	return c
}

// run serves the connection until it ends, and says why it did.
func (c *conn) run() {
	var reason error
	err := c.guard(func() {
		if reason = c.enter(); reason == nil {
			c.introduce()
			reason = c.serve()
		}
	})
	c.woken.Look() // when it ended in between
	if err != nil {
		reason = err
	}
	graceful := errors.Is(reason, errInterrupted)
	drain := graceful || c.listens(reason)
	if !drain {
		_ = c.tcp.Close() // Laters that write now must not wait for a dead peer
	}
	c.cancel()
	c.frames.release()
	if err := c.answers.close(drain); err != nil && graceful {
		reason = err
	}
	if graceful && !c.served {
		reset(c.tcp)
	}
	c.hangUp()
	c.failOnce.Do(func() {}) // from here on nobody sets the failure
	if c.failure != nil {
		reason = c.failure
	}
	if !graceful {
		c.logEnd(reason)
	}
}

// serve handles requests until there are no more. What was asked before is answered first, as Kafka does.
func (c *conn) serve() error {
	for {
		err := c.serveNext()
		if err == nil {
			continue
		}
		if c.listens(err) {
			if err := c.awaitTurn(noAPI); err != nil {
				return err
			}
		}
		return err
	}
}

// reset ends a connection of a broker that stops, where nothing was answered yet but ApiVersions: a client takes a plain end for "this port
// wants a password", and fails. After a reset it tries again.
func reset(nc net.Conn) {
	if tcp, ok := nc.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0)
	}
	_ = nc.Close()
}

// listens says whether a peer whose requests have ended for this reason may still take answers.
func (c *conn) listens(end error) bool {
	var bad *badRequest
	if errors.Is(end, io.EOF) || errors.Is(end, io.ErrUnexpectedEOF) {
		return c.frames.from.halfCloses() // of what is no TCP connection only all can be closed
	}
	return errors.As(end, &bad) || errors.Is(end, errSlowFrame) || errors.Is(end, errNoMemory)
}

const noAPI = -1

func (c *conn) serveNext() error {
	if c.rests {
		if err := c.rest(); err != nil {
			return err
		}
	}
	frame, err := c.frames.next(c.beforeWait)
	if err != nil {
		return err
	}
	key := int16(binary.BigEndian.Uint16(frame))
	if key != kmsg.Produce.Int16() { // its handler may wait, for the controller or a coordinator: what is answered leaves before
		if err := c.beforeWait(); err != nil {
			return err
		}
	}
	if err := c.awaitTurn(key); err != nil {
		return err
	}
	if c.login != nil {
		if err := c.mayAsk(key, frame); err != nil {
			return err
		}
	}
	return c.handle(key, frame)
}

// rest reads nothing until the client has waited for its quota. The answer leaves before.
func (c *conn) rest() error {
	c.rests = false
	c.frames.consume()
	if err := c.beforeWait(); err != nil {
		return err
	}
	return c.awaitTurn(kmsg.Produce.Int16())
}

// beforeWait is called when no whole request is there, or one that may take long. Those who wait for records get all of a burst at once.
func (c *conn) beforeWait() error {
	if err := c.lookAtWoken(); err != nil {
		return err
	}
	return c.answers.flush()
}

// lookAtWoken completes what the last requests woke: their own client comes first, unless that would have to be waited for.
func (c *conn) lookAtWoken() error {
	if !c.woken.Any() {
		return nil
	}
	err := c.answers.flushAtOnce()
	c.woken.Look()
	return err
}

// awaitTurn waits until the peer's earlier requests are answered.
func (c *conn) awaitTurn(key int16) error {
	defer c.frames.resume(c.frames.pause())
	return c.answers.awaitTurn(key, c.stopped, c.lookAtWoken)
}

// badRequest is what a peer sent against the protocol.
type badRequest struct{ err error }

func (b *badRequest) Error() string { return b.err.Error() }
func (b *badRequest) Unwrap() error { return b.err }

// handle answers one request. The frame, and all that aliases it, is not used after it returns.
func (c *conn) handle(key int16, frame []byte) error {
	c.answers.asked = counted{api: key, begun: c.answers.counts.now()}
	version := int16(binary.BigEndian.Uint16(frame[2:]))
	api, ok := c.srv.dispatch.Lookup(key)
	if !ok {
		return &badRequest{fmt.Errorf("API key %d is not served", key)}
	}
	h, body, err := protocol.ParseHeaderReusing(frame, c.clientID)
	if err != nil {
		return &badRequest{err}
	}
	c.requests.Add(1)
	c.served = c.served || key != kmsg.ApiVersions.Int16()
	changed := h.ClientID != c.clientID || key == kmsg.ApiVersions.Int16() // which names the client's library
	c.clientID = h.ClientID
	if version < api.Min || version > api.Max {
		if key == kmsg.ApiVersions.Int16() {
			c.answers.counts.begin(&c.answers.asked)
			return c.answers.add(protocol.Header{Key: key, CorrelationID: h.CorrelationID}, handlers.Answer{Now: unsupportedApiVersions(api)})
		}
		return &badRequest{fmt.Errorf("API %s has no version %d here, only %d to %d", kmsg.NameForKey(key), version, api.Min, api.Max)}
	}
	c.answers.asked.version = version
	elements, err := protocol.CheckRequest(key, version, body, api.MostElements)
	if err != nil {
		if refused := api.TooMany(version); refused != nil && protocol.IsTooManyElements(err) {
			c.answers.counts.begin(&c.answers.asked)
			if hidden, ok := c.srv.refusals.line(time.Now()); ok {
				c.srv.log.Warn("request refused", "remote", c.remote, "listener", c.listener, "client", c.clientID, "reason", err, "more", hidden)
			}
			return c.answers.add(h, handlers.Answer{Now: refused})
		}
		return &badRequest{fmt.Errorf("%s v%d: %w", kmsg.NameForKey(key), version, err)}
	}
	c.awaitElection(key)
	answer, err := c.serveWithin(api, h, body, elements)
	if changed {
		c.introduce()
	}
	if err != nil {
		c.answers.memory.end()
		return err
	}
	defer c.frames.resume(c.frames.pause())
	if err := c.answers.add(h, answer); err != nil || c.login == nil || c.login.failure == nil {
		return err
	}
	return errors.Join(c.login.failure, c.answers.flush())
}

// awaitElection holds a request for leaders while one that has just died is replaced. It comes before serveWithin, where a request
// takes shared memory and quotas count its time. A frame of more than 64 KiB has such memory already, so it does not wait.
func (c *conn) awaitElection(key int16) {
	forLeaders := key == kmsg.Metadata.Int16() || key == kmsg.FindCoordinator.Int16()
	if forLeaders && c.srv.dispatch.AwaitElection != nil && c.frames.share.bytes == 0 {
		c.srv.dispatch.AwaitElection(c.ctx)
	}
}

// serveWithin decodes a request and calls its handler, when there is memory for what it names and for what it is answered.
func (c *conn) serveWithin(api handlers.API, h protocol.Header, body []byte, elements int) (handlers.Answer, error) {
	memory := &c.answers.memory
	if bytes := elements * elementMemory; bytes >= largeBuffer {
		policy := &poolPolicies[api.Pool]
		if policy.retainRequest {
			memory.asked, memory.encoded = true, elements*encodedName
		}
		var err error
		if memory.named, err = c.roomFor(bytes, policy.request); err != nil {
			return handlers.Answer{}, err
		}
	}
	req := kmsg.RequestForKey(h.Key)
	req.SetVersion(h.Version)
	if err := req.ReadFrom(body); err != nil {
		return handlers.Answer{}, &badRequest{fmt.Errorf("%s v%d: %w", kmsg.NameForKey(h.Key), h.Version, err)}
	}
	if fetch, ok := req.(*kmsg.FetchRequest); ok && max(fetch.ReplicaID, fetch.ReplicaState.ID) >= 0 {
		c.answers.asked.api = fetchFollower
	}
	c.answers.counts.begin(&c.answers.asked)
	if err := c.reserveAnswer(api, req); err != nil {
		return handlers.Answer{}, err
	}
	ctx := c.ctx
	if *memory != (heldMemory{}) {
		ctx = context.WithValue(ctx, heldMemoryKey{}, memory)
	}
	if c.login != nil && (h.Key == saslHandshake || h.Key == saslAuthenticate) {
		return handlers.Answer{Now: c.logsIn(req)}, nil
	}
	answer := c.srv.dispatch.Serve(ctx, api, &handlers.Request{
		Header: h, Listener: c.listener, ClientHost: c.host, Own: c.own, Principal: c.principal, Proof: c.proof(), Stranger: c.login != nil && !c.login.done,
		Software: &c.software, Woken: &c.woken, Size: c.frames.frame - frameSizeBytes,
	}, req)
	if answer.Wait > 0 {
		c.rests = true
		c.answers.rest(answer.Wait)
	}
	if !c.arrived {
		c.noteAddress(req, answer.Now)
	}
	if answer.Close != nil {
		return answer, &badRequest{fmt.Errorf("%s v%d without answer: %w", kmsg.NameForKey(h.Key), h.Version, answer.Close)}
	}
	return answer, nil
}

// reserveAnswer waits for the memory of an answer that is larger than its request.
func (c *conn) reserveAnswer(api handlers.API, req kmsg.Request) (err error) {
	memory, bytes := &c.answers.memory, c.srv.dispatch.ResponseMemory(req)
	if bytes < burstBuffer {
		return nil
	}
	policy := &poolPolicies[api.Pool]
	memory.answer, err = c.roomFor(bytes, policy.response)
	if err == nil && policy.cpuBound {
		memory.encoded = min(bytes/madeToEncoded, largeBuffer)
		memory.answer.lane = c.srv.making.await(c.ctx)
	}
	return err
}

func (c *conn) roomFor(bytes int, pool poolID) (*largeWork, error) {
	begun := c.answers.counts.now()
	w, err := newLargeWork(c.ctx, c.srv.pools[pool], bytes, c.srv.limits.frame)
	c.answers.counts.took(c.answers.asked.api, memoryWaitTime, c.answers.counts.now()-begun)
	return w, err
}

// unsupportedApiVersions is the answer, in version 0, to a client that is newer than we are.
func unsupportedApiVersions(api handlers.API) kmsg.Response {
	resp := kmsg.NewPtrApiVersionsResponse()
	resp.ErrorCode = 35 // UNSUPPORTED_VERSION
	k := kmsg.NewApiVersionsResponseApiKey()
	k.ApiKey, k.MinVersion, k.MaxVersion = api.Key, api.AdvertisedMin, api.Max
	resp.ApiKeys = append(resp.ApiKeys, k)
	return resp
}

// fail ends the connection from a goroutine that is not its own.
func (c *conn) fail(reason error) {
	c.failOnce.Do(func() {
		c.failure = reason
		c.cancel()
		_ = c.tcp.Close()
	})
}

// guard runs f and returns its panic as an error; the broker goes on without this connection.
func (c *conn) guard(f func()) (err error) {
	defer func() {
		if v := recover(); v != nil {
			c.srv.counts.Panics.Add(1)
			err = &recovered{value: v, stack: debug.Stack()}
		}
	}()
	f()
	return nil
}

// stop lets the connection answer what is in work, and end.
func (c *conn) stop() {
	c.stopOnce.Do(func() { close(c.stopped) })
	c.frames.interrupt()
}

// logEnd writes one line: loud for what a peer did wrong and for bugs, quiet for an ordinary end.
func (c *conn) logEnd(reason error) {
	log := c.srv.log.With("remote", c.remote, "listener", c.listener, "reason", reason.Error())
	var panicked *recovered
	var bad *badRequest
	var unknown *refused
	switch {
	case errors.As(reason, &unknown):
		c.srv.counts.Rejected.Add(1)
		if hidden, ok := c.srv.strangers.line(time.Now()); ok {
			log.Warn("connection closed", "more", hidden)
		}
	case errors.As(reason, &panicked):
		log.Error("connection closed: a handler panicked", "stack", string(panicked.stack))
	case errors.As(reason, &bad), errors.Is(reason, errSlowFrame), errors.Is(reason, errNoMemory), errors.Is(reason, errHeldInVain),
		errors.Is(reason, errUnread), errors.Is(reason, io.ErrUnexpectedEOF):
		c.srv.counts.Rejected.Add(1)
		log.Warn("connection closed", "client", c.clientID)
	case ordinaryEnd(reason):
		log.Debug("connection closed")
	default:
		log.Info("connection closed", "client", c.clientID)
	}
}

func ordinaryEnd(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || errors.Is(err, errClosed) ||
		errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, io.ErrClosedPipe) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) || errors.Is(err, context.Canceled)
}
