// Package limit bounds concurrent work per client and in total.
package limit

import (
	"context"
	"math"
	"sync"
)

// Unlimited disables a limit of NewKeyed.
const Unlimited = math.MaxInt32

// Keyed is a counting semaphore with a total limit and a limit per key, such as a client address.
// It keeps state only for keys with a holder or a waiter, and is safe for concurrent use.
//
// A caller takes a slot of its key first and a shared slot second; both queues are FIFO. A key
// therefore has at most perKey callers in the shared queue and cannot starve other keys.
type Keyed struct {
	perKey int
	shared semaphore

	mu   sync.Mutex
	keys map[string]*keyState
}

type keyState struct {
	slots semaphore
	// refs counts the callers that hold or wait for a slot of this key. Guarded by Keyed.mu.
	refs int
}

// NewKeyed returns a semaphore with total slots, of which one key may hold at most perKey.
func NewKeyed(total, perKey int) *Keyed {
	return &Keyed{perKey: perKey, shared: make(semaphore, total), keys: map[string]*keyState{}}
}

// Acquire blocks until a semaphore slot for key is available, or returns ctx.Err() if ctx is done
// while it waits. On success the caller must call release exactly once.
func (l *Keyed) Acquire(ctx context.Context, key string) (release func(), err error) {
	release, ok := l.acquire(ctx, key, waitForBothSlots)
	if !ok {
		return nil, ctx.Err()
	}
	return release, nil
}

// TryAcquire is like Acquire but never blocks: it reports false if either limit is reached.
func (l *Keyed) TryAcquire(key string) (release func(), ok bool) {
	return l.acquire(context.Background(), key, neverWait)
}

// AcquireUnlessKeyFull is like Acquire but waits only for the total limit. It reports false
// immediately if key already has perKey holders and waiters, and also if ctx is done first.
func (l *Keyed) AcquireUnlessKeyFull(ctx context.Context, key string) (release func(), ok bool) {
	return l.acquire(ctx, key, waitForSharedSlot)
}

// ActiveKeys returns the number of keys that hold or wait for a semaphore slot.
func (l *Keyed) ActiveKeys() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.keys)
}

type waitPolicy int

const (
	neverWait waitPolicy = iota
	waitForSharedSlot
	waitForBothSlots
)

func (l *Keyed) acquire(ctx context.Context, key string, policy waitPolicy) (release func(), ok bool) {
	state := l.refKey(key)
	if !state.slots.acquire(ctx, policy == waitForBothSlots) {
		l.unrefKey(key, state)
		return nil, false
	}
	if !l.shared.acquire(ctx, policy != neverWait) {
		state.slots.release()
		l.unrefKey(key, state)
		return nil, false
	}
	return func() {
		// Release the shared slot first, so that other keys run before this key's next waiter.
		l.shared.release()
		state.slots.release()
		l.unrefKey(key, state)
	}, true
}

func (l *Keyed) refKey(key string) *keyState {
	l.mu.Lock()
	defer l.mu.Unlock()
	state := l.keys[key]
	if state == nil {
		state = &keyState{slots: make(semaphore, l.perKey)}
		l.keys[key] = state
	}
	state.refs++
	return state
}

func (l *Keyed) unrefKey(key string, state *keyState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	state.refs--
	if state.refs == 0 {
		delete(l.keys, key)
	}
}

// semaphore holds one element per slot in use. The runtime wakes blocked senders in FIFO order.
type semaphore chan struct{}

func (s semaphore) acquire(ctx context.Context, wait bool) bool {
	select {
	case s <- struct{}{}:
		return true
	default:
		if !wait {
			return false
		}
	}
	select {
	case s <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (s semaphore) release() { <-s }
