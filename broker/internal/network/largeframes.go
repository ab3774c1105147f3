package network

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
	"weak"
)

// Huge frames are frames larger than maxPooledBuffer. The CPUs can process only a few at a time, so
// the rest are left unread and occupy the senders' memory instead of the broker's. Unlike
// memoryPool, this is a soft limit that applies only while senders are faster than the broker.

const (
	// slowPeerTimeout is how long a permit holder may wait for its peer to send the whole frame or
	// read earlier responses.
	slowPeerTimeout = 100 * time.Millisecond
	// maxPermitWait limits the wait for a permit, because the current holder may be stalled on disk
	// I/O.
	maxPermitWait = 3 * time.Second
)

// largeFrameLimiter limits how many huge frames are processed concurrently. When a permit holder is
// slow, all waiters proceed without a permit, so any number of slow peers delay a frame by at most
// slowPeerTimeout.
type largeFrameLimiter struct {
	// Semaphore with one token per frame being read or handled.
	tokens chan struct{}
	bypass atomic.Pointer[chan struct{}] // Closed and replaced when a permit holder times out.
}

// newLargeFrameLimiter returns a limiter with one permit per two CPUs, leaving half for other
// clients.
func newLargeFrameLimiter(cpus int) *largeFrameLimiter {
	l := &largeFrameLimiter{tokens: make(chan struct{}, max(1, cpus/2))}
	l.bypass.Store(new(make(chan struct{})))
	return l
}

// framePermit is a permit from a largeFrameLimiter. Methods on the zero value are no-ops.
type framePermit struct {
	timer     *time.Timer // Runs while waiting for the peer; revokes the permit when it fires.
	freeToken func()      // Frees the semaphore token. It is idempotent.
}

// acquire returns a permit whose slow-peer timer is running. It returns the zero permit if the
// caller should proceed without one.
func (l *largeFrameLimiter) acquire(ctx context.Context) framePermit {
	if l == nil {
		return framePermit{}
	}
	timeout := time.NewTimer(maxPermitWait)
	defer timeout.Stop()
	select {
	case l.tokens <- struct{}{}:
		freeToken := sync.OnceFunc(func() { <-l.tokens })
		return framePermit{freeToken: freeToken, timer: time.AfterFunc(slowPeerTimeout, func() {
			close(*l.bypass.Swap(new(make(chan struct{}))))
			freeToken()
		})}
	case <-*l.bypass.Load():
	case <-timeout.C:
	case <-ctx.Done():
	}
	return framePermit{}
}

// stopTimer stops the slow-peer timer while the broker handles the frame, which has no time limit.
func (l framePermit) stopTimer() {
	if l.timer != nil {
		l.timer.Stop()
	}
}

// restartTimer restarts the slow-peer timer when the connection waits for its peer again.
func (l framePermit) restartTimer() {
	if l.timer != nil {
		l.timer.Reset(slowPeerTimeout)
	}
}

// release returns the permit. A release in the middle of a frame is treated as a slow-peer timeout;
// otherwise peers that disconnect just before the timeout could keep passing the permit to each
// other.
func (l framePermit) release() {
	switch {
	case l.timer == nil:
	case l.timer.Stop():
		l.timer.Reset(0)
	default:
		l.freeToken()
	}
}

// hugeBuffers caches huge buffers until the next garbage collection, so that consecutive huge
// frames reuse one buffer. A sync.Pool would keep one per CPU.
var hugeBuffers = make(chan weak.Pointer[[]byte], 16) //nolint:gochecknoglobals // Buffers are shared process-wide.

// getFrameBuffer is like getBuffer but also reuses buffers larger than maxPooledBuffer.
func getFrameBuffer(size int) []byte {
	for size > maxPooledBuffer {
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
	if cap(b) <= maxPooledBuffer {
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
