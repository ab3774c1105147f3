package replication

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
)

// Delayed operations are level-triggered: register a waiter, check the condition, wait, and check
// again. A wake-up only requests another check, so none is lost and spurious ones are harmless.

// Waiter is notified when a partition's offsets or leadership change.
type Waiter interface {
	// Wake signals a possible change. It is called with locks held and must not lock or block.
	Wake()
}

// ChanWaiter is a Waiter that wakes a goroutine through a channel of capacity 1. Wake-ups are
// coalesced while the channel is full.
type ChanWaiter chan struct{}

// Wake implements Waiter.
func (s ChanWaiter) Wake() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// DelayedOperation is a Waiter without its own goroutine. The goroutine that changed the partition
// may complete it.
type DelayedOperation interface {
	Waiter
	// MayComplete reports whether TryComplete could succeed. Like Wake, it is called with locks
	// held.
	MayComplete() bool
	// TryComplete completes the operation if its condition is met. It never blocks on a client or
	// another broker.
	TryComplete()
}

// ChangeRecorder is a Waiter that outlives the delayed operations that it serves, as in a fetch session.
type ChangeRecorder interface {
	Waiter
	// RecordChange is called in place of Wake, under the same rules. It returns the operation that the
	// change may complete, or nil.
	RecordChange() DelayedOperation
}

// ActionQueue collects the delayed operations unblocked by an append or a follower fetch. The
// connection's goroutine completes them after releasing its locks, which saves a context switch per
// response. It corresponds to Kafka's ActionQueue.
type ActionQueue struct {
	operations []DelayedOperation
	flushes    flushBatch
}

// maxQueuedActions limits the size of an ActionQueue. Further operations complete asynchronously.
const maxQueuedActions = 4

// tryEnqueue queues w if possible. It returns false if the caller must call w.Wake instead.
func (o *ActionQueue) tryEnqueue(w Waiter) bool {
	operation, ok := w.(DelayedOperation)
	switch {
	case !ok:
		return false
	case !operation.MayComplete():
		return true
	case o == nil:
		return false
	case slices.Contains(o.operations, operation):
		return true
	case len(o.operations) >= maxQueuedActions:
		return false
	}
	o.operations = append(o.operations, operation)
	return true
}

// HasPending reports whether any operation is queued. The receiver may be nil.
func (o *ActionQueue) HasPending() bool { return o != nil && len(o.operations) > 0 }

// TryCompleteAll calls TryComplete on each queued operation and empties the queue.
func (o *ActionQueue) TryCompleteAll() {
	for i, operation := range o.operations {
		o.operations[i] = nil
		operation.TryComplete()
	}
	o.operations = o.operations[:0]
}

// watchers holds a partition's waiters. With no waiters, a wake-up costs one atomic load. An append
// stores the high watermark and then loads count, while a waiter stores count and then loads the
// high watermark, so at least one observes the other.
type watchers struct {
	count atomic.Int32
	mu    sync.Mutex // Leaf lock: no other lock is taken while it is held.
	list  []*waiterRegistration
}

// waiterRegistration links a waiter to a partition. It stores its list index for O(1) removal,
// because a partition can have thousands of waiters.
type waiterRegistration struct {
	watchers *watchers
	waiter   Waiter
	index    int // Index in watchers.list; guarded by watchers.mu.
}

func (r *waiterRegistration) register() {
	w := r.watchers
	w.mu.Lock()
	defer w.mu.Unlock()
	r.index = len(w.list)
	w.list = append(w.list, r)
	w.count.Store(int32(len(w.list)))
}

// unregister removes the waiter. It is a no-op if the waiter is not registered.
func (r *waiterRegistration) unregister() {
	w := r.watchers
	w.mu.Lock()
	defer w.mu.Unlock()
	last := len(w.list) - 1
	if r.index > last || w.list[r.index] != r {
		return
	}
	moved := w.list[last]
	w.list[r.index] = moved
	moved.index = r.index
	w.list[last] = nil
	w.list = w.list[:last]
	if last == 0 && cap(w.list) > maxRetainedWatcherCap {
		w.list = nil
	}
	w.count.Store(int32(last))
}

// maxRetainedWatcherCap is the largest capacity that an empty watcher list retains.
const maxRetainedWatcherCap = 64

// wake notifies the partition's waiters. It skips delayed operations that cannot complete yet, and
// queues the others in actions if that is not nil or full.
func (w *watchers) wake(actions *ActionQueue) {
	if w.count.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range w.list {
		waiter := r.waiter
		if recorder, ok := waiter.(ChangeRecorder); ok {
			waiter = recorder.RecordChange()
		}
		if waiter != nil && !actions.tryEnqueue(waiter) {
			waiter.Wake()
		}
	}
}

// Watch signals c, a channel of capacity 1, whenever the high watermark, last stable offset, log
// start offset or leadership may have changed. Call Watch before checking the condition, and cancel
// to unregister.
func (p *Partition) Watch(c chan struct{}) (cancel func()) {
	r := &waiterRegistration{watchers: &p.watchers, waiter: ChanWaiter(c)}
	r.register()
	return r.unregister
}

// WatchSet holds waiter registrations on several partitions so they can be removed together.
type WatchSet struct{ registrations []waiterRegistration }

// NewWatchSet returns an empty set. Add may be called at most n times.
func NewWatchSet(n int) *WatchSet { return &WatchSet{make([]waiterRegistration, 0, n)} }

// Add registers w on p. The caller must check its condition after the last Add.
func (a *WatchSet) Add(p *Partition, w Waiter) {
	n := len(a.registrations)
	// Must not reallocate: the watcher lists point into this slice.
	a.registrations = a.registrations[:n+1]
	a.registrations[n] = waiterRegistration{watchers: &p.watchers, waiter: w}
	a.registrations[n].register()
}

// Close unregisters all waiters. It is idempotent.
func (a *WatchSet) Close() {
	for i := range a.registrations {
		a.registrations[i].unregister()
	}
	a.registrations = nil
}

// OnCommit calls done exactly once, with the final result of CheckCommitted for lastOffset or with
// ctx's error. It blocks no goroutine, because transaction markers may wait on thousands of
// partitions.
func (p *Partition) OnCommit(ctx context.Context, lastOffset int64, leaderEpoch int32, done func(error)) {
	if finished, err := p.CheckCommitted(lastOffset, leaderEpoch); finished {
		done(err)
		return
	}
	w := &commitWaiter{p: p, lastOffset: lastOffset, leaderEpoch: leaderEpoch, done: done}
	w.registration = waiterRegistration{watchers: &p.watchers, waiter: w}
	w.stopAfterFunc = context.AfterFunc(ctx, func() { w.complete(ctx.Err()) })
	w.registration.register()
	w.tryComplete()
	if w.completed.Load() { // ctx may have been canceled before the waiter was registered.
		w.registration.unregister()
	}
}

// commitWaiter is a pending OnCommit callback.
type commitWaiter struct {
	p             *Partition
	registration  waiterRegistration
	lastOffset    int64
	leaderEpoch   int32
	done          func(error)
	stopAfterFunc func() bool // Cancels the context.AfterFunc callback.
	completed     atomic.Bool
	checkPending  atomic.Bool // Wake has started a goroutine that has yet to check the condition.
}

// Wake implements Waiter. It starts a goroutine only if the wait may be over, because the high
// watermark is usually still too low. Wake-ups are coalesced until that goroutine runs. Otherwise a burst of
// appends would start one for every pair of append and waiter.
func (w *commitWaiter) Wake() {
	if w.p.MayBeCommitted(w.lastOffset, w.leaderEpoch) && w.checkPending.CompareAndSwap(false, true) {
		go func() {
			w.checkPending.Store(false) // Before the check, so that no later change is missed.
			w.tryComplete()
		}()
	}
}

func (w *commitWaiter) tryComplete() {
	if finished, err := w.p.CheckCommitted(w.lastOffset, w.leaderEpoch); finished {
		w.stopAfterFunc()
		w.complete(err)
	}
}

func (w *commitWaiter) complete(err error) {
	if w.completed.CompareAndSwap(false, true) {
		w.registration.unregister()
		w.done(err)
	}
}

// MayBeCommitted is a lock-free check of whether CheckCommitted could report done.
func (p *Partition) MayBeCommitted(lastOffset int64, leaderEpoch int32) bool {
	return p.log.HighWatermark() > lastOffset || !p.role.Load().hasLedSince(leaderEpoch) || p.flushErr.Load() != nil
}

// CheckCommitted reports whether the wait for lastOffset, appended in leaderEpoch, is done. When
// done, err is nil if the high watermark passed the offset with enough in-sync replicas.
func (p *Partition) CheckCommitted(lastOffset int64, leaderEpoch int32) (done bool, err error) {
	// Read the high watermark before checking leadership. A later value could belong to another
	// leader epoch with different records.
	highWatermark := p.log.HighWatermark()
	r := p.role.Load()
	if err := r.checkLedSince(leaderEpoch); err != nil {
		return true, err
	}
	if highWatermark <= lastOffset {
		return p.checkFlushFailed()
	}
	if !r.soleReplica && p.underMinISR() {
		return true, ErrNotEnoughReplicasAfterAppend
	}
	return true, nil
}
