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
	"minikafka/handlers"
	"minikafka/internal/clock"
	"minikafka/metadata"
	"minikafka/protocol"
	"minikafka/security"
)

// Dispatch connects a ListenerGroup to the request handlers.
type Dispatch struct {
	// Lookup returns the API table entry for an API key, or false if the API is not supported.
	Lookup func(key int16) (handlers.API, bool)
	// Serve handles a decoded request.
	Serve func(context.Context, handlers.API, *handlers.Request, kmsg.Request) handlers.Answer
	// ResponseMemory estimates the bytes a response needs beyond the entries listed in the request.
	ResponseMemory func(kmsg.Request) int
	// AwaitElection is called before Metadata and FindCoordinator requests. It blocks while a
	// partition leader that just failed is being replaced. It may be nil.
	AwaitElection func(context.Context)
}

// ListenerGroup is a set of listeners whose connections share request handlers, memory pools and
// counters. A node has one group for its broker listeners and one for its controller listeners.
type ListenerGroup struct {
	listeners []*listener
	endpoints []metadata.Endpoint
	dispatch  Dispatch
	// frameLimit returns an API's maximum request size in bytes, excluding the size prefix. It is
	// called for every request, so dynamic config changes apply immediately.
	frameLimit func(key int16) int
	limits     limits
	pools      memoryPools
	// These limit how many huge requests are read, and large responses built, concurrently.
	lanes, making *lanes
	unread        unreadAnswers

	log  *slog.Logger
	told told
	// quotas enforces connection creation rates. It is nil for controller listeners.
	quotas *security.Quotas
	// maxConnectionRate returns max.connection.creation.rate. It is set whenever quotas is.
	maxConnectionRate func() int
	clock             clock.Clock  // Times client throttling and SASL session expiry.
	turnedAway        atomic.Int64 // Connections rejected by the per-IP rate quota but not yet closed.
	// These rate-limit the warnings about authentication failures, per-IP connection limits and
	// requests with too many elements.
	strangers, crowds, refusals quiet
	counts                      counters
}

func newListenerGroup(opts Options) *ListenerGroup {
	requestMemory := MaxRequestMemory(opts.StaticConfig)
	return &ListenerGroup{
		frameLimit: func(key int16) int {
			if key == saslAuthenticate { // Re-authentication has the same size limit as authentication.
				return strangersFrame
			}
			v := opts.Config()
			return int(min(config.Get(v, config.SocketRequestMaxBytes), protocol.MaxFrameBytes(key, config.Get(v, config.MaxMessageBytes))))
		},
		limits: peerLimits(config.Get(opts.StaticConfig, config.ConnectionsMaxIdleMs)),
		pools:  newMemoryPools(requestMemory),
		lanes:  newLanes(runtime.GOMAXPROCS(0)),
		making: newLanes(runtime.GOMAXPROCS(0)),
		unread: unreadAnswers{limit: requestMemory},
		log:    opts.Logger,
		clock:  opts.Clock,
		told:   told{log: opts.Logger},
	}
}

// Endpoints returns the group's advertised endpoints. It is valid after Server.Bind.
func (g *ListenerGroup) Endpoints() []metadata.Endpoint { return g.endpoints }

// BoundAddress returns the local address of the named listener, or nil if there is none.
func (g *ListenerGroup) BoundAddress(name string) net.Addr {
	for _, l := range g.listeners {
		if l.name == name {
			return l.ln.Addr()
		}
	}
	return nil
}

// ResumeListening ends the effect of Options.DelayListening. New connections then wait in the
// accept backlog until Serve is called.
func (g *ListenerGroup) ResumeListening() error {
	for _, l := range g.listeners {
		if l.again == nil {
			continue
		}
		if err := l.again(); err != nil {
			return fmt.Errorf("listener %s: %w", l.name, err)
		}
	}
	return nil
}

// Serve starts accepting connections and passing their requests to dispatch. It does not block.
func (g *ListenerGroup) Serve(dispatch Dispatch) {
	g.dispatch = dispatch
	for _, l := range g.listeners {
		l.start()
	}
}

// Shutdown closes the listeners and waits for their connections to complete in-flight requests.
// Connections that are still open when ctx is done are closed immediately.
func (g *ListenerGroup) Shutdown(ctx context.Context) {
	var closing sync.WaitGroup
	for _, l := range g.listeners {
		closing.Go(func() { l.close(ctx) })
	}
	closing.Wait()
	g.told.end()
}

// Times that a peer has. Those that Kafka has a configuration for come from there.
const (
	firstByteTimeout = 30 * time.Second
	frameTimeout     = 30 * time.Second
	writeTimeout     = 30 * time.Second
)

// limits are the times that a peer has.
type limits struct {
	firstByte, idle, frame, write time.Duration
	// login is for all that comes before the first request: TLS, SASL.
	login time.Duration
}

// peerLimits are the times that a peer has when it may be idle for so long; a negative one is for ever.
func peerLimits(idle time.Duration) limits {
	l := limits{firstByte: firstByteTimeout, idle: idle, frame: frameTimeout, write: writeTimeout, login: authenticationTimeout}
	if idle < 0 {
		l.firstByte, l.idle = math.MaxInt64, math.MaxInt64
	}
	return l
}

// counters are for the metrics, which show the requests, and for tests.
type counters struct {
	Connections atomic.Int64 // open
	Refused     atomic.Int64 // over a limit
	Rejected    atomic.Int64 // closed for what they sent
	Panics      atomic.Int64
	requests    requestCounts
}
