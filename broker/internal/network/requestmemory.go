package network

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/controller"
	"minikafka/handlers"
)

// Only two kinds of requests reserve memory for their handling: those with about a thousand array
// elements or more, and small requests with large responses (see Dispatch.ResponseMemory). All
// other requests never wait for it. The pools are declared in memorypooltable.go.
const (
	// bytesPerElement estimates the memory for one decoded request element and its response entry.
	bytesPerElement = 1 << 10
	// minResponseEntryBytes estimates the encoded size of an empty group or transaction entry.
	minResponseEntryBytes = 64
	// responseMemoryFactor is the ratio of the memory needed to build a response to its encoded
	// size.
	responseMemoryFactor = 8
	// coordinatorWaitTimeout limits how long a request that holds pool memory waits for
	// coordinators. It is shorter than the timeout of the requests that wait for that memory.
	coordinatorWaitTimeout = 15 * time.Second
	// controllerPoolTimeout is how long a large request waits for space in controllerWaitPool.
	controllerPoolTimeout = 200 * time.Millisecond
)

// poolAllocation is a reservation together with its pool. It is nil for small requests.
type poolAllocation struct {
	pool        *memoryPool
	reservation reservation
	// permit keeps half of the CPUs free: when all are busy, the Go runtime polls the network late
	// and delays every small request. A response that takes long loses its permit, since it may be
	// blocked on disk I/O.
	permit framePermit
}

// requestMemory is the pool memory that a request holds until its response is encoded.
type requestMemory struct {
	// For the decoded request. Released when the handler returns, unless retainRequest is set.
	request       *poolAllocation
	retainRequest bool            // Coordinators reference the decoded request until they respond.
	response      *poolAllocation // For a response that is much larger than the request.
	// sizeHint estimates the encoded response size in bytes, or is 0 if it is small or unknown. It
	// is capped at 1 MiB if the response may turn out small, as when a request repeats one topic
	// many times.
	sizeHint int
}

type requestMemoryKey struct{}

// responseBuffer returns an empty buffer presized for the response. Growing a buffer by appending
// would allocate about five times its final size.
func (m *requestMemory) responseBuffer() []byte { return getBuffer(max(m.sizeHint, smallBuffer))[:0] }

// detachForDeferred returns the memory that a deferred response keeps, releases the rest and resets
// m.
func (m *requestMemory) detachForDeferred() requestMemory {
	retained := *m
	if !m.retainRequest {
		retained.request = nil
		m.request.release()
	}
	*m = requestMemory{}
	return retained
}

func (m *requestMemory) release() {
	m.request.release()
	m.response.release()
	*m = requestMemory{}
}

// moveTo transfers both allocations to another pool.
func (m *requestMemory) moveTo(ctx context.Context, other *memoryPool) error {
	if err := m.request.moveTo(ctx, other); err != nil {
		return err
	}
	return m.response.moveTo(ctx, other)
}

// allocateFromPool blocks until the given number of bytes is reserved from pool.
func allocateFromPool(ctx context.Context, pool *memoryPool, bytes int, timeout time.Duration) (*poolAllocation, error) {
	a := &poolAllocation{pool: pool}
	return a, pool.reserve(ctx, &a.reservation, bytes, timeout)
}

// release returns the memory and the permit. It is idempotent, and a no-op on nil.
func (a *poolAllocation) release() {
	if a != nil {
		a.permit.stopTimer() // Otherwise release would treat the holder as a slow peer.
		a.permit.release()
		a.pool.release(&a.reservation)
	}
}

func (a *poolAllocation) moveTo(ctx context.Context, other *memoryPool) error {
	if a == nil || a.pool == other {
		return nil
	}
	next, err := allocateFromPool(ctx, other, a.reservation.bytes, controllerPoolTimeout)
	if err != nil {
		return err
	}
	a.release()
	*a = *next
	return nil
}

// memoryTrackingController moves the memory of requests that wait for the controller to a separate
// pool, so that other requests are still served while the controller is unavailable.
type memoryTrackingController struct {
	handlers.Controller
	pool *memoryPool
}

// WrapController returns a controller client that moves a request's memory reservations to a
// separate pool while the request waits for c.
func (g *ListenerGroup) WrapController(c handlers.Controller) handlers.Controller {
	return &memoryTrackingController{Controller: c, pool: g.pools[controllerWaitPool]}
}

// Request implements handlers.Controller.
func (p *memoryTrackingController) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if m, large := ctx.Value(requestMemoryKey{}).(*requestMemory); large {
		if err := m.moveTo(ctx, p.pool); err != nil {
			return nil, controller.ErrTimedOut
		}
	}
	return p.Controller.Request(ctx, req)
}
