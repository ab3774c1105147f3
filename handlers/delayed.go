package handlers

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/clock"
	"minikafka/replication"
)

// DelayedResponse is a response that waits for appends or fetches on other connections, like an
// operation in Kafka's purgatory. No goroutine blocks on it: partition changes trigger completion
// attempts.
type DelayedResponse interface {
	// Start begins the wait. run is then called serially, on any goroutine, with a function that
	// returns the response or nil if it is not ready. The calls stop after a response or a panic.
	Start(run func(tryComplete func() kmsg.Response))
	// ForceComplete completes the response with the data available now, for example when the
	// connection closes.
	ForceComplete()
}

// delayedCompleter is the API-specific part of a delayed operation.
type delayedCompleter interface {
	// mayComplete reports whether tryRespond could return a response. It must not take locks.
	mayComplete() bool
	// tryRespond returns the response, or nil if it is not ready. If expired is set, it must return
	// one.
	tryRespond(expired bool) kmsg.Response
}

// delayedOperation watches partitions until its response is ready or its timeout expires.
type delayedOperation struct {
	completer delayedCompleter
	clock     clock.Clock
	// runAsync runs completion checks in the background; see Handlers.RunAsync.
	runAsync func(func())
	timeout  time.Duration
	run      func(tryComplete func() kmsg.Response)
	// checkFunc is the method value d.checkCompletion, stored to avoid an allocation per check.
	checkFunc func() kmsg.Response
	watches   *replication.WatchSet
	timer     clock.Timer

	// expired is set when the operation times out or is forced to complete.
	expired atomic.Bool
	// pendingChecks counts the requested completion checks. It stays positive after completion, so
	// that no further check starts.
	pendingChecks atomic.Int32
	// completed is accessed only by the goroutine in runCompletionChecks.
	completed bool
}

// prepare initializes d for the given number of partitions. Call it before registering watchers: it
// blocks completion checks until startWaiting.
func (d *delayedOperation) prepare(run func(tryComplete func() kmsg.Response), partitions int) {
	d.run = run
	d.checkFunc = d.checkCompletion
	d.watches = replication.NewWatchSet(partitions)
	d.pendingChecks.Store(1)
}

// startWaiting arms the timeout and runs the first completion check.
func (d *delayedOperation) startWaiting() {
	d.timer = d.clock.AfterFunc(d.timeout, d.ForceComplete)
	d.runCompletionChecks()
}

// ForceComplete implements DelayedResponse.
func (d *delayedOperation) ForceComplete() {
	d.expired.Store(true)
	d.TryComplete()
}

// MayComplete implements replication.DelayedOperation.
func (d *delayedOperation) MayComplete() bool { return d.completer.mayComplete() }

// Wake implements replication.Waiter. It is like TryComplete, but checks in the background.
func (d *delayedOperation) Wake() {
	if d.pendingChecks.Add(1) > 1 {
		return // A goroutine is checking and will check again, or the operation has completed.
	}
	if d.runAsync != nil {
		d.runAsync(d.runCompletionChecks)
		return
	}
	go d.runCompletionChecks()
}

// TryComplete implements replication.DelayedOperation. If another goroutine is checking, that
// goroutine checks again.
func (d *delayedOperation) TryComplete() {
	if d.pendingChecks.Add(1) == 1 {
		d.runCompletionChecks()
	}
}

// runCompletionChecks repeats the check until the operation completes or no wake-up arrived during
// the last check.
func (d *delayedOperation) runCompletionChecks() {
	for {
		requested := d.pendingChecks.Load()
		d.run(d.checkFunc)
		if d.completed {
			d.watches.Close()
			d.timer.Stop()
			return
		}
		if d.pendingChecks.CompareAndSwap(requested, 0) {
			return
		}
	}
}

// checkCompletion returns the response and sets d.completed, or returns nil if it is not ready.
func (d *delayedOperation) checkCompletion() kmsg.Response {
	// Mark the operation completed in advance, so that it is not retried if tryRespond panics.
	d.completed = true
	expired := d.expired.Load()
	if expired || d.completer.mayComplete() {
		if resp := d.completer.tryRespond(expired); resp != nil {
			return resp
		}
	}
	d.completed = false
	return nil
}

// delayedProduce is a Produce request that waits for replication or, with acks=1, for a flush.
type delayedProduce struct {
	delayedOperation
	call produceCall
	// committed is the index in call.pending of the first partition that still awaits replication.
	committed atomic.Int32
}

func (c *produceCall) newDelayedProduce(wait time.Duration) *delayedProduce {
	d := &delayedProduce{
		delayedOperation: delayedOperation{
			clock:    clock.WithoutOffset(c.h.Clock),
			runAsync: c.h.RunAsync,
			timeout:  wait,
		},
		call: *c,
	}
	d.completer = d
	return d
}

// Start implements DelayedResponse.
func (d *delayedProduce) Start(run func(tryComplete func() kmsg.Response)) {
	d.prepare(run, len(d.call.pending))
	for i := range d.call.pending {
		d.watches.Add(d.call.pending[i].partition, &d.delayedOperation)
	}
	d.startWaiting()
}

// closingFlushWait is how long a closing connection waits for the flushes of one request.
const closingFlushWait = 100 * time.Millisecond

// ForceComplete implements DelayedResponse. It first lets running flushes finish. Otherwise a
// broker that shuts down would fail requests whose records it keeps, and their retries could be
// duplicates.
func (d *delayedProduce) ForceComplete() {
	var flushing []*replication.Partition
	for _, p := range d.call.pending {
		if !p.partition.MayBeFlushed(p.lastOffset, p.leaderEpoch) {
			flushing = append(flushing, p.partition)
		}
	}
	replication.AwaitFlushes(context.Background(), flushing, closingFlushWait)
	d.delayedOperation.ForceComplete()
}

func (d *delayedProduce) mayComplete() bool {
	p := &d.call.pending[d.committed.Load()]
	if d.call.acks == 1 {
		return p.partition.MayBeFlushed(p.lastOffset, p.leaderEpoch)
	}
	return p.partition.MayBeCommitted(p.lastOffset, p.leaderEpoch)
}

// tryRespond checks the pending partitions in order, resuming at the first that was not done. After
// the timeout, those that are not done fail with REQUEST_TIMED_OUT.
func (d *delayedProduce) tryRespond(expired bool) kmsg.Response {
	c := &d.call
	for i := int(d.committed.Load()); i < len(c.pending); i++ {
		p := &c.pending[i]
		done, err := c.checkPending(p)
		switch {
		case !done && !expired:
			d.committed.Store(int32(i))
			return nil
		case !done:
			err = context.DeadlineExceeded // The appended records remain in the log.
		}
		if err != nil {
			c.failPartition(p.resp, err)
		}
	}
	c.addLeaderHints()
	return c.resp
}
