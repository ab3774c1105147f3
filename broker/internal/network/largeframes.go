package network

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
	"weak"
)

// This file limits how many huge request frames, those above 16 MiB, are read concurrently. The
// CPUs can process only a few at a time, so the rest are left unread and occupy the clients' memory
// instead of the broker's. Unlike memoryPool, this is a soft limit that applies only while clients
// are faster than the broker.

const (
	// slowPeerTimeout is how long a connection may hold a largeFrameLimiter slot while it waits for
	// the client to send the whole frame or read earlier responses.
	slowPeerTimeout = 100 * time.Millisecond
	// frameLimiterAcquireTimeout limits the wait for a largeFrameLimiter slot, because the
	// connection that holds the slot may be stalled on disk I/O.
	frameLimiterAcquireTimeout = 3 * time.Second
)

// largeFrameLimiter is a semaphore that limits how many large requests or responses are processed
// concurrently. If a slot is held by a slow client's connection, all waiters proceed without a
// slot, so any number of slow clients delay a frame by at most slowPeerTimeout.
type largeFrameLimiter struct {
	// Semaphore with one token per frame being read or handled.
	tokens chan struct{}
	// bypass is closed, and then replaced, to release all waiters when a slot's slowPeerTimeout
	// expires.
	bypass atomic.Pointer[chan struct{}]
}

// newLargeFrameLimiter returns a limiter with one slot per two CPUs, which leaves half of the CPUs
// for small requests.
func newLargeFrameLimiter(cpus int) *largeFrameLimiter {
	l := &largeFrameLimiter{tokens: make(chan struct{}, max(1, cpus/2))}
	l.bypass.Store(new(make(chan struct{})))
	return l
}

// frameLimiterSlot is an acquired slot of the largeFrameLimiter semaphore. Methods on the zero
// value are no-ops.
type frameLimiterSlot struct {
	// timer frees the semaphore slot if the connection waits for its client longer than
	// slowPeerTimeout.
	timer     *time.Timer
	freeToken func() // Frees the semaphore token. It is idempotent.
}

// acquire waits for a semaphore slot and starts its slowPeerTimeout timer. If the wait is cut
// short, it returns the zero value and the caller proceeds without a slot.
func (l *largeFrameLimiter) acquire(ctx context.Context) frameLimiterSlot {
	if l == nil {
		return frameLimiterSlot{}
	}
	timeout := time.NewTimer(frameLimiterAcquireTimeout)
	defer timeout.Stop()
	select {
	case l.tokens <- struct{}{}:
		freeToken := sync.OnceFunc(func() { <-l.tokens })
		return frameLimiterSlot{freeToken: freeToken, timer: time.AfterFunc(slowPeerTimeout, func() {
			close(*l.bypass.Swap(new(make(chan struct{}))))
			freeToken()
		})}
	case <-*l.bypass.Load():
	case <-timeout.C:
	case <-ctx.Done():
	}
	return frameLimiterSlot{}
}

// stopTimer stops the slow-peer timer while the broker handles the frame, which has no time limit.
func (l frameLimiterSlot) stopTimer() {
	if l.timer != nil {
		l.timer.Stop()
	}
}

// restartTimer restarts the slow-peer timer when the connection waits for its peer again.
func (l frameLimiterSlot) restartTimer() {
	if l.timer != nil {
		l.timer.Reset(slowPeerTimeout)
	}
}

// release frees the semaphore slot. In the middle of a frame it also unblocks all waiters, as if
// slowPeerTimeout had expired. Otherwise a series of clients that disconnect just before the
// timeout could keep the slot occupied.
func (l frameLimiterSlot) release() {
	switch {
	case l.timer == nil:
	case l.timer.Stop():
		l.timer.Reset(0)
	default:
		l.freeToken()
	}
}

// hugeBuffers caches buffers above 16 MiB until the next garbage collection, so that consecutive
// frames of that size reuse one buffer. A sync.Pool would keep one per CPU.
var hugeBuffers = make(chan weak.Pointer[[]byte], 16) //nolint:gochecknoglobals // Buffers are shared process-wide.

// getFrameBuffer is like getBuffer but also reuses buffers larger than maxPooledBufferBytes.
func getFrameBuffer(size int) []byte {
	for size > maxPooledBufferBytes {
		select {
		case cached := <-hugeBuffers:
			// Limit excess capacity, which the memory pool does not account for.
			if b := cached.Value(); b != nil && size <= cap(*b) && cap(*b) <= size+size/4 {
				return (*b)[:size]
			}
		default:
			return make([]byte, size, size+size/16) // Leave headroom for a slightly larger frame.
		}
	}
	return getBuffer(size)
}

// putFrameBuffer recycles a buffer returned by getFrameBuffer.
func putFrameBuffer(b []byte) {
	if cap(b) <= maxPooledBufferBytes {
		putBuffer(b)
		return
	}
	huge := b // Taking the address of b would make it escape for small buffers too.
	poisonBuffer(huge)
	select {
	case hugeBuffers <- weak.Make(&huge):
	default:
	}
}
