package network

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/groupcoord"
	"minikafka/handlers"
	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/loggers"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
	"minikafka/protocol"
)

// Dispatch connects a ListenerGroup to the request handlers.
type Dispatch struct {
	// Lookup returns the API table entry for an API key, or false if the API is not supported.
	Lookup func(key int16) (handlers.API, bool)
	// Serve handles a decoded request.
	Serve func(context.Context, handlers.API, *handlers.Request, kmsg.Request) handlers.Result
	// ResponseMemory estimates the bytes needed to build a response that is much larger than its
	// request, such as Metadata for all topics.
	ResponseMemory func(kmsg.Request) int
	// AwaitElection is called before Metadata and FindCoordinator requests. It blocks while a
	// partition leader that just failed is being replaced. It may be nil.
	AwaitElection func(context.Context)
	// ConnectionClosed is called after a connection's last request. byClient is false if the broker
	// has closed the connection. It may be nil.
	ConnectionClosed func(c *groupcoord.Connection, byClient bool)
	// Rejections returns the rejections in a response that has error codes. If it is nil, none are
	// reported.
	Rejections func(*handlers.Request, kmsg.Response) []handlers.Rejection
}

// ListenerGroup is a set of listeners whose connections share request handlers, memory pools and
// counters. A node has one group for its broker listeners and one for its controller listeners.
type ListenerGroup struct {
	lastConnID atomic.Uint64

	// listeners holds an immutable slice, which a dynamic config change replaces.
	listeners atomic.Pointer[[]*listener]
	// lifecycleMu serializes opening, starting and closing listeners, and guards the flags below.
	lifecycleMu              sync.Mutex
	resumed, serving, closed bool
	draining                 sync.WaitGroup // Counts removed listeners that still have connections.

	endpoints []metadata.Endpoint
	dispatch  Dispatch
	// frameLimit returns an API's maximum request size in bytes, excluding the size prefix. It is
	// called for every request, so dynamic config changes apply immediately.
	frameLimit func(key int16) int
	// isMemoryLimit reports whether a node with more memory would have accepted the request.
	isMemoryLimit func(*frameSizeError) bool
	timeouts      connTimeouts
	pools         memoryPools
	// hugeFrameLimiter limits how many requests above 16 MiB are read concurrently, and
	// responseLimiter how many large responses are built concurrently.
	hugeFrameLimiter, responseLimiter *largeFrameLimiter
	slowReaders                       slowReaderTracker
	// handshakes and established limit the memory of connections. Both groups of a node share them.
	handshakes, established *connBudget
	memory                  *membudget.Pool // Nil if the node has no memory limit.
	// interBrokerListener is empty in the group of the controller listeners, which are all internal.
	interBrokerListener string

	fallbacks         *vfs.FallbackLog // Both groups of a node share it.
	socketCallsTested sync.Once

	log             *slog.Logger
	requestLog      *slog.Logger // Nil disables the request log.
	audit           *security.AuditLogger
	rejections      *rejectionLog
	advertisedCheck advertisedListenerCheck
	// quotas enforces connection creation rates. It is nil for controller listeners.
	quotas *security.Quotas
	// maxConnectionRate returns max.connection.creation.rate. It is set whenever quotas is.
	maxConnectionRate func() int
	trustedPrincipal  func(net.Conn) string // See Options.TrustedPrincipal.
	clock             clock.Clock           // clock measures quota throttle times and SASL session expiry.
	relays            sync.Map              // Maps relayKey to *Relay.
	// Connections rejected by the per-IP rate quota but not yet closed.
	throttledConns atomic.Int64
	ipLimitLog     logRateLimiter // Limits the warnings about per-IP connection limits.
	counts         listenerGroupCounters
}

func newListenerGroup(opts Options) *ListenerGroup {
	maxRequestBytes := maxRequestMemory(opts.StaticConfig)
	// One request must fit in the budget, unless the operator has configured a larger pool.
	maxFrameBytes := math.MaxInt
	if opts.Memory != nil {
		maxFrameBytes = maxRequestBytes
	}
	unreadBytes := opts.Memory.Budget().Cap(membudget.Responses, maxRequestBytes)
	return &ListenerGroup{
		frameLimit: func(key int16) int {
			configured, memory := frameLimits(opts.Config(), key, maxFrameBytes)
			return min(configured, memory)
		},
		isMemoryLimit: func(e *frameSizeError) bool {
			configured, memory := frameLimits(opts.Config(), e.key, maxFrameBytes)
			return e.limit == memory && e.size <= configured
		},
		timeouts:         newConnTimeouts(config.Get(opts.StaticConfig, config.ConnectionsMaxIdleMs)),
		pools:            newMemoryPools(maxRequestBytes, opts.Memory),
		memory:           opts.Memory,
		hugeFrameLimiter: newLargeFrameLimiter(runtime.GOMAXPROCS(0)),
		responseLimiter:  newLargeFrameLimiter(runtime.GOMAXPROCS(0)),
		slowReaders:      slowReaderTracker{limit: unreadBytes, node: opts.Memory},
		log:              opts.Logger,
		audit:            opts.Audit,
		clock:            opts.Clock,
		requestLog:       opts.Logger.With(loggers.Key, loggers.Request),
		advertisedCheck:  advertisedListenerCheck{log: opts.Logger, nodeID: opts.NodeID},
		rejections:       newRejectionLog(opts.Logger.With(loggers.Key, loggers.Rejections), opts.Clock),
	}
}

// frameLimits returns the size limits in bytes that the configs and the memory budget set for an API's requests.
// The second is maxFrameBytes, unless a batch of message.max.bytes needs more.
func frameLimits(v *config.Values, key int16, maxFrameBytes int) (configured, memory int) {
	// Re-authentication has the same size limit as authentication.
	if key == saslAuthenticate {
		return int(config.Get(v, config.SaslServerMaxReceiveSize)), math.MaxInt
	}
	maxMessageBytes := config.Get(v, config.MaxMessageBytes)
	configured = int(min(config.Get(v, config.SocketRequestMaxBytes), protocol.MaxFrameBytes(key, maxMessageBytes)))
	return configured, max(maxFrameBytes, int(maxMessageBytes)+largeBufferBytes)
}

// isInternal reports whether other brokers or controllers connect to the named listener.
func (g *ListenerGroup) isInternal(listener string) bool {
	return g.interBrokerListener == "" || g.interBrokerListener == listener
}

// snapshot returns the open listeners. The caller must not modify the slice.
func (g *ListenerGroup) snapshot() []*listener {
	if list := g.listeners.Load(); list != nil {
		return *list
	}
	return nil
}

// Endpoints returns the group's advertised endpoints. It is valid after Server.Bind.
func (g *ListenerGroup) Endpoints() []metadata.Endpoint { return g.endpoints }

// BoundAddress returns the local address of the named listener, or nil if there is none.
func (g *ListenerGroup) BoundAddress(name string) net.Addr {
	for _, l := range g.snapshot() {
		if l.name == name {
			return l.addr()
		}
	}
	return nil
}

// ResumeListening makes the ports that refused connections during startup (Options.DelayListening)
// listen again. New connections then wait in the accept backlog until Serve is called.
func (g *ListenerGroup) ResumeListening() error {
	g.lifecycleMu.Lock()
	defer g.lifecycleMu.Unlock()
	g.resumed = true
	for _, l := range g.snapshot() {
		for _, resume := range l.resumeListening {
			if err := resume(); err != nil {
				return fmt.Errorf("failed to resume listener %s: %w", l.name, err)
			}
		}
	}
	return nil
}

// Serve starts accepting connections and passing their requests to dispatch. It does not block.
func (g *ListenerGroup) Serve(dispatch Dispatch) {
	g.lifecycleMu.Lock()
	defer g.lifecycleMu.Unlock()
	g.dispatch = dispatch
	g.serving = true
	for _, l := range g.snapshot() {
		l.start()
	}
}

// Shutdown closes the listeners and waits for their connections to complete in-flight requests.
// Connections that are still open when ctx is done are closed immediately.
func (g *ListenerGroup) Shutdown(ctx context.Context) {
	g.lifecycleMu.Lock()
	g.closed = true
	g.lifecycleMu.Unlock()
	var closing sync.WaitGroup
	for _, l := range g.snapshot() {
		closing.Go(func() { l.close(ctx) })
	}
	closing.Wait()
	g.draining.Wait()
	g.advertisedCheck.stop()
	g.rejections.lines.Flush()
}

// Abort closes the listeners and their connections without waiting for requests, as the exit of a process
// does. Shutdown must still be called.
func (g *ListenerGroup) Abort() {
	g.lifecycleMu.Lock()
	g.closed = true
	g.lifecycleMu.Unlock()
	for _, l := range g.snapshot() {
		l.stopAccepting()
	}
	g.CloseConnections()
}

// CloseConnections closes the open connections without waiting for their requests, and returns
// their number. The listeners continue to accept connections.
func (g *ListenerGroup) CloseConnections() (n int) {
	for _, l := range g.snapshot() {
		l.mu.Lock()
		for c := range l.conns {
			c.fail(errClosed)
			n++
		}
		l.mu.Unlock()
	}
	return n
}

// Connection timeouts that have no Kafka config.
const (
	firstByteTimeout = 30 * time.Second
	frameTimeout     = 30 * time.Second
	writeTimeout     = 30 * time.Second
)

// connTimeouts holds the read and write timeouts of a connection.
type connTimeouts struct {
	firstByte, idle, frame, write time.Duration
	// auth limits the TLS handshake and SASL authentication.
	auth time.Duration
}

// newConnTimeouts returns the timeouts for the given connections.max.idle.ms. A negative value
// disables the idle and first-byte timeouts.
func newConnTimeouts(idle time.Duration) connTimeouts {
	l := connTimeouts{
		firstByte: min(firstByteTimeout, idle),
		idle:      idle,
		frame:     frameTimeout,
		write:     writeTimeout,
		auth:      authenticationTimeout,
	}
	if idle < 0 {
		l.firstByte = math.MaxInt64
		l.idle = math.MaxInt64
	}
	return l
}

// listenerGroupCounters holds request metrics, and connection counters that only tests read.
type listenerGroupCounters struct {
	Connections atomic.Int64 // Currently open connections.
	Refused     atomic.Int64 // Connections rejected by a connection quota.
	Rejected    atomic.Int64 // Connections closed because of client misbehavior.
	Panics      atomic.Int64
	requests    requestCounters
}
