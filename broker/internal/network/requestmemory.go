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
	// bytesPerRequestElement estimates the memory for one decoded request element and its response
	// entry.
	bytesPerRequestElement = 1 << 10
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

// poolAllocation is reserved memory together with the memoryPool that it came from. Small requests
// reserve no memory and use a nil *poolAllocation.
type poolAllocation struct {
	pool        *memoryPool
	reservation reservation
	// permit is a slot of the semaphore that restricts building large responses to half of the
	// CPUs. When all CPUs are busy, the Go runtime polls the network late and delays every small
	// request. A response that takes long loses its slot, since it may be blocked on disk I/O.
	permit frameLimiterSlot
}

// requestMemory is the pool memory that a request holds until its response is encoded.
type requestMemory struct {
	// request is the memory reserved for the decoded request. It is released when the handler
	// returns, unless retainRequest is set.
	request *poolAllocation
	// retainRequest keeps the request's memory until the response is encoded, because coordinators
	// reference the decoded request until they respond.
	retainRequest bool
	// response is the memory reserved for a response that is much larger than its request.
	response *poolAllocation
	// sizeHint estimates the encoded response size in bytes, or is 0 if it is small or unknown. It
	// is capped at 1 MiB if the response may turn out small, as when a request repeats one topic
	// many times.
	sizeHint int
}

type requestMemoryKey struct{}

// responseBuffer returns an empty buffer presized for the response. Growing a buffer by appending
// would allocate about five times its final size.
func (m *requestMemory) responseBuffer() []byte {
	return getBuffer(max(m.sizeHint, smallBufferBytes))[:0]
}

// responseReservation returns the reservation through which an asynchronous handler reports the size of
// its response. If the request has reserved no memory for it, the memory comes from fallback.
func (m *requestMemory) responseReservation(fallback *memoryPool) handlers.ResponseReservation {
	var r handlers.ResponseReservation
	if m.response != nil {
		r.MaxBytes = m.response.pool.maxResponseBytes
	}
	// A response that exceeds its pool takes all of it, so only one such response is built at a time.
	r.Grow = func(ctx context.Context, bytes int) error {
		if bytes < mediumBufferBytes {
			return nil
		}
		if m.response == nil {
			m.response = &poolAllocation{pool: fallback}
		}
		if a := m.response; min(bytes, a.pool.limit) > a.reservation.bytes {
			if err := a.pool.reserve(ctx, &a.reservation, bytes, coordinatorWaitTimeout); err != nil {
				return err
			}
		}
		m.sizeHint = bytes
		return nil
	}
	return r
}

// detachForAsyncResponse returns the reserved memory that an asynchronous response still needs
// after its handler has returned. It releases the rest and resets m.
func (m *requestMemory) detachForAsyncResponse() requestMemory {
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

// moveTo transfers the request and response memory reservations to another pool.
func (m *requestMemory) moveTo(ctx context.Context, other *memoryPool) error {
	if err := m.request.moveTo(ctx, other); err != nil {
		return err
	}
	return m.response.moveTo(ctx, other)
}

// allocateFromPool blocks until the given number of bytes is reserved from pool.
func allocateFromPool(
	ctx context.Context, pool *memoryPool, bytes int, timeout time.Duration,
) (*poolAllocation, error) {
	a := &poolAllocation{pool: pool}
	return a, pool.reserve(ctx, &a.reservation, bytes, timeout)
}

// release frees the reserved memory and the concurrency limiter slot. It is idempotent, and a no-op
// on nil.
func (a *poolAllocation) release() {
	if a != nil {
		// Stop the timer first: releasing a slot while it runs lets all waiters bypass the limiter.
		a.permit.stopTimer()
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
