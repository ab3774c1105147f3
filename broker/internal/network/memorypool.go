package network

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"minikafka/internal/lib/membudget"
)

// errMemoryTimeout is returned when a memory pool stays exhausted for the whole wait.
var errMemoryTimeout = errors.New("timed out waiting for request memory (queued.max.request.bytes)")

// errReservationEvicted closes a stalled or slow connection to free its memory for other requests.
var errReservationEvicted = errors.New("large request is stalled or too slow; evicted to free memory")

// A connection that holds pool memory and has waited stallTimeout for its client may be closed to
// free that memory. While requests are waiting for memory, the pool scans for such connections
// every evictionScanInterval.
const (
	stallTimeout         = 500 * time.Millisecond
	evictionScanInterval = 20 * time.Millisecond
)

// maxBufferFillTime sets the minimum upload rate under memory pressure: a client must fill its
// reserved read buffer within this time. Without it, a few slow clients could hold the whole pool
// for minutes. A client counts as slow if it falls stallTimeout behind this rate, or needs
// stallTimeout to send minProgressBytes.
const maxBufferFillTime = 8 * time.Second

// memoryPool limits the memory that large requests or responses use across connections, like Apache
// Kafka's MemoryPool. A connection is not read while it waits for memory. To guarantee progress, up
// to two requests may exceed the limit; see the overcommitted and exempt fields.
type memoryPool struct {
	mu      sync.Mutex
	limit   int
	used    int
	waiters []*memoryWaiter
	// overcommitted is true while one request is allowed to exceed the pool's limit. This avoids a
	// deadlock in which partially read requests hold all memory and each needs more to finish.
	overcommitted bool
	// exempt is the memory reservation of one slow client that does not count toward the limit and
	// is not evicted. That client can finish its request without blocking others; otherwise slow
	// clients could evict each other forever as they retry.
	exempt *reservation

	// evictable holds the reservations whose connections may be closed to free memory.
	evictable map[*reservation]struct{}
	// Bytes of evicted reservations that have not been released yet.
	evictedBytes  int
	scanScheduled bool // Whether an eviction scan is scheduled.
	// stallTimeout overrides the constant of the same name in tests.
	stallTimeout time.Duration

	// waitWhileProgressing restarts the timeout of all waiting requests whenever one of them
	// receives memory, so that none times out in a long queue that keeps moving.
	waitWhileProgressing bool
	lastGrant            time.Time

	// maxResponseBytes is handlers.ResponseReservation.MaxBytes for the responses of this pool.
	maxResponseBytes int
	node             *membudget.Pool // Nil if the node has no memory limit.
	borrows          bool            // The pool may exceed its limit while the node has free memory.
	// maxWaiters limits the queue of a pool whose requests hold memory while they wait. 0 means no limit.
	maxWaiters int
}

// reportedWait is the time from which a wait for memory is reported as backpressure.
const reportedWait = time.Second

// currentLimit returns the limit, adjusted to the memory that connections and state leave the node.
func (p *memoryPool) currentLimit() int {
	if p.borrows {
		return p.node.Scale(p.limit)
	}
	return min(p.limit, p.node.Scale(p.limit))
}

// fits reports whether the pool can grant extraBytes. An empty pool grants any reservation, since none
// exceeds the full limit. The caller must hold mu.
func (p *memoryPool) fits(extraBytes int) bool {
	return p.used == 0 || p.used+extraBytes <= p.currentLimit()
}

// reservation is memory reserved from a memoryPool.
type reservation struct {
	bytes         int
	overcommitted bool // This reservation is the one allowed to exceed the pool's limit.

	// Closes the owning connection; nil if the reservation is not evictable.
	evict func(error)
	// idleSince is when the connection started waiting for its client. It is zero if it is not
	// waiting.
	idleSince time.Time
	// lag is how far the client is behind the minimum upload rate. Once it reaches stallTimeout,
	// the connection may be evicted while it waits for the client.
	lag          time.Duration
	createdAt    time.Time
	evictedBytes int // Size of the reservation when it was evicted.
}

type memoryWaiter struct {
	reservation *reservation
	extraBytes  int // Additional bytes requested.
	granted     chan struct{}
}

// reserve blocks until res has grown to n bytes, capped at the pool's limit. It returns
// errMemoryTimeout if the timeout expires or ctx is done first.
func (p *memoryPool) reserve(ctx context.Context, res *reservation, n int, timeout time.Duration) error {
	extraBytes := min(n, p.limit) - res.bytes
	p.mu.Lock()
	if res == p.exempt {
		res.bytes += extraBytes
		p.mu.Unlock()
		return nil
	}
	if len(p.waiters) == 0 && p.fits(extraBytes) {
		p.addLocked(res, extraBytes)
		p.mu.Unlock()
		return nil
	}
	if p.maxWaiters > 0 && len(p.waiters) >= p.maxWaiters {
		p.mu.Unlock()
		p.node.Account(membudget.Backpressure).RecordRejections(1, "")
		return errMemoryTimeout
	}
	w := &memoryWaiter{reservation: res, extraBytes: extraBytes, granted: make(chan struct{})}
	p.waiters = append(p.waiters, w)
	p.grantWaiters()
	p.scheduleEvictionScan()
	p.mu.Unlock()
	start := time.Now()
	granted := p.awaitGrant(ctx, w, timeout)
	if time.Since(start) >= reportedWait {
		p.node.Account(membudget.Backpressure).RecordRejections(1, "")
	}
	if granted {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.Index(p.waiters, w)
	if i < 0 { // The memory was granted just as the wait ended.
		return nil
	}
	p.waiters = slices.Delete(p.waiters, i, i+1)
	p.grantWaiters() // With this request out of the queue, a smaller one behind it may fit.
	return errMemoryTimeout
}

// awaitGrant blocks until w is granted its memory or the wait ends, and reports whether it was
// granted.
func (p *memoryPool) awaitGrant(ctx context.Context, w *memoryWaiter, timeout time.Duration) bool {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		select {
		case <-w.granted:
			return true
		case <-ctx.Done():
			return false
		case <-timer.C:
		}
		p.mu.Lock()
		remaining := timeout - time.Since(p.lastGrant)
		p.mu.Unlock()
		if !p.waitWhileProgressing || remaining <= 0 {
			return false
		}
		timer.Reset(remaining)
	}
}

// release returns the reserved memory to the pool and resets res for reuse.
func (p *memoryPool) release(res *reservation) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if res == p.exempt {
		p.exempt = nil
	} else {
		p.subtractLocked(res)
	}
	*res = reservation{evict: res.evict}
	p.grantWaiters()
}

// subtractLocked removes res from the pool's accounting. The caller must hold mu.
func (p *memoryPool) subtractLocked(res *reservation) {
	p.used -= res.bytes
	p.evictedBytes -= res.evictedBytes
	p.overcommitted = p.overcommitted && !res.overcommitted
	delete(p.evictable, res)
}

// grantWaiters gives free memory to waiting requests in FIFO order. Requests that hold no memory
// yet may then overtake partially read requests that need a larger buffer. Finally, one partially
// read request may exceed the limit, to prevent deadlock. The caller must hold mu.
func (p *memoryPool) grantWaiters() {
	for len(p.waiters) > 0 && p.fits(p.waiters[0].extraBytes) {
		p.grantWaiter(0)
	}
	for i := 0; i < len(p.waiters); {
		if w := p.waiters[i]; w.reservation.bytes > 0 {
			i++
		} else if p.fits(w.extraBytes) {
			p.grantWaiter(i)
		} else {
			break
		}
	}
	for i := 0; i < len(p.waiters); i++ {
		if res := p.waiters[i].reservation; res.overcommitted || (res.bytes > 0 && !p.overcommitted) {
			res.overcommitted = true
			p.overcommitted = true
			p.grantWaiter(i)
			return
		}
	}
}

func (p *memoryPool) grantWaiter(i int) {
	w := p.waiters[i]
	p.waiters = slices.Delete(p.waiters, i, i+1)
	p.addLocked(w.reservation, w.extraBytes)
	p.lastGrant = time.Now()
	close(w.granted)
}

// addLocked adds extraBytes to res and to the pool's accounting. The caller must hold mu.
func (p *memoryPool) addLocked(res *reservation, extraBytes int) {
	if res.bytes == 0 && res.evict != nil {
		res.createdAt = time.Now()
	}
	p.used += extraBytes
	res.bytes += extraBytes
	if res.evict != nil && res.evictedBytes == 0 {
		if p.evictable == nil {
			p.evictable = map[*reservation]struct{}{}
		}
		p.evictable[res] = struct{}{}
	}
}

// setIdle records that the connection holding res has been waiting for its client since t, and how
// far the client lags the minimum upload rate. A zero t means that it is not waiting.
func (p *memoryPool) setIdle(res *reservation, t time.Time, lag time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	res.idleSince = t
	res.lag = lag
}

// scheduleEvictionScan schedules evictStalled if there are waiters. The caller must hold mu.
func (p *memoryPool) scheduleEvictionScan() {
	if !p.scanScheduled && len(p.waiters) > 0 {
		p.scanScheduled = true
		time.AfterFunc(evictionScanInterval, p.evictStalled)
	}
}

// evictStalled closes stalled and slow connections whose memory other requests are waiting for.
func (p *memoryPool) evictStalled() {
	for _, evict := range p.selectEvictions(time.Now()) {
		evict(errReservationEvicted)
	}
}

// selectEvictions picks just enough connections to free the memory that waiting requests need, and
// returns the functions that close them. It picks stalled clients first, longest idle first, then
// slow clients, newest first. One slow client at a time, the oldest, is exempt from eviction until
// it stalls.
func (p *memoryPool) selectEvictions(now time.Time) (evicted []func(error)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.scanScheduled = false
	p.scheduleEvictionScan()
	timeout := cmp.Or(p.stallTimeout, stallTimeout)
	if res := p.exempt; res != nil && len(p.waiters) > 0 && !res.idleSince.IsZero() &&
		now.Sub(res.idleSince) >= timeout {
		p.exempt = nil
		p.used = p.used + res.bytes
		res.overcommitted = false
		p.evictable[res] = struct{}{}
	}
	var idle, slow []*reservation
	for res := range p.evictable {
		switch {
		case res.idleSince.IsZero():
		case now.Sub(res.idleSince) >= timeout:
			idle = append(idle, res)
		case res.lag >= timeout:
			slow = append(slow, res)
		}
	}
	slices.SortFunc(idle, func(x, y *reservation) int { return x.idleSince.Compare(y.idleSince) })
	slices.SortFunc(slow, func(x, y *reservation) int { return y.createdAt.Compare(x.createdAt) })
	if oldest := len(slow) - 1; oldest >= 0 && p.exempt == nil && p.bytesToFree() > 0 {
		p.exempt = slow[oldest]
		slow = slow[:oldest]
		p.subtractLocked(p.exempt)
		p.grantWaiters()
	}
	missing := p.bytesToFree()
	for _, res := range append(idle, slow...) {
		if missing <= 0 {
			break
		}
		missing -= res.bytes
		res.evictedBytes = res.bytes
		p.evictedBytes += res.bytes
		delete(p.evictable, res)
		evicted = append(evicted, res.evict)
	}
	return evicted
}

// bytesToFree returns the bytes that must be freed for all waiters to fit. The caller must hold mu.
func (p *memoryPool) bytesToFree() int {
	if len(p.waiters) == 0 {
		return 0
	}
	missing := p.used - p.evictedBytes - p.currentLimit()
	for _, w := range p.waiters {
		missing += w.extraBytes
	}
	return missing
}
