package handlers

import (
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// delayedFetch is a fetch that waits for records, an error or its timeout, like Kafka's
// DelayedFetch.
type delayedFetch struct {
	delayedOperation
	call *fetchCall
}

func (c *fetchCall) newDelayedFetch(wait time.Duration) *delayedFetch {
	return &delayedFetch{
		delayedOperation: delayedOperation{completer: c, clock: c.h.Clock, runAsync: c.h.RunAsync, timeout: wait},
		call:             c,
	}
}

// maxInlineFetchPartitions is the maximum partition count of a delayed fetch that is completed on
// the goroutine that appended the records. The limit is low because each completion attempt reads
// all partitions of the fetch.
const maxInlineFetchPartitions = 16

// Start implements DelayedResponse. There are three ways to wait:
//   - A session that tracks idle partitions already watches them; see idleSessionFetch.
//   - A fetch of many partitions rereads only those that change; see largeDelayedFetch.
//   - Any other fetch rereads all its partitions when one changes.
func (d *delayedFetch) Start(run func(tryComplete func() kmsg.Response)) {
	c := d.call
	switch {
	case c.idle != nil:
		d.prepare(run, 0 /* partitions */)
		c.removeIdleTargets()
		d.completer = idleSessionFetch{c}
	case len(c.targets) > maxInlineFetchPartitions:
		d.prepare(run, len(c.targets))
		d.watchLargeFetch()
	default:
		d.prepare(run, len(c.targets))
		for i := range c.targets {
			d.watches.Add(c.targets[i].partition, &d.delayedOperation)
		}
	}

	c.chargedPartitions = c.limitedPartitionCount()
	if s := c.context.session; s != nil {
		if isCurrent := s.setDelayedFetch(d); !isCurrent {
			d.expired.Store(true) // A newer request has superseded this fetch.
		}
	}
	// This shortens the wait if large fetches hold too much memory. tryRespond releases the charge.
	d.timeout = c.h.largeFetches.acquire(c.chargedPartitions, d.timeout)
	d.startWaiting()
}

// limitedPartitionCount returns the partition count charged to largeFetchLimiter. Followers are
// exempt.
func (c *fetchCall) limitedPartitionCount() int {
	if c.isRegisteredFollower() {
		return 0
	}
	return len(c.targets) + len(c.rejected)
}

// mayComplete reports whether any partition has data, which avoids needless reads.
// Appending goroutines call it too, so it reads only the fields that are constant during the wait.
func (c *fetchCall) mayComplete() bool {
	for i := range c.targets {
		if t := &c.targets[i]; t.partition.ReadyToRead(&t.read) {
			return true
		}
	}
	return false
}

func (c *fetchCall) tryRespond(expired bool) kmsg.Response {
	done := c.readAllPartitions()
	if done || expired {
		c.h.largeFetches.release(c.chargedPartitions)
		return c.respond()
	}
	c.releaseRecords()
	return nil
}

// largeDelayedFetch is a delayed fetch with too many partitions to reread on each change. It caches
// each partition's available bytes and reads only those that changed.
type largeDelayedFetch struct {
	call *fetchCall
	// woken has one bit per fetched partition, set if the partition changed since the last check.
	woken []atomic.Uint64
	sizes []int32 // sizes holds the bytes available in each partition at its last read.
	size  int64   // size is the total of available bytes over all partitions.
}

// partitionWaiter watches one partition of a largeDelayedFetch. It is not a
// replication.DelayedOperation, so appending goroutines never complete it inline.
type partitionWaiter struct {
	fetch  *delayedFetch
	woken  *atomic.Uint64
	target int32
}

// Wake implements replication.Waiter.
func (o *partitionWaiter) Wake() {
	o.woken.Or(1 << (o.target % 64))
	o.fetch.Wake()
}

// watchLargeFetch makes d a largeDelayedFetch, with one waiter and one bit for each partition.
func (d *delayedFetch) watchLargeFetch() {
	n := len(d.call.targets)
	f := &largeDelayedFetch{call: d.call, woken: make([]atomic.Uint64, (n+63)/64), sizes: make([]int32, n)}
	d.completer = f
	waiters := make([]partitionWaiter, n)
	for i := range waiters {
		w := &waiters[i]
		*w = partitionWaiter{d, &f.woken[i/64], int32(i)}
		w.woken.Or(1 << (i % 64)) // The first check reads every partition.
		d.watches.Add(d.call.targets[i].partition, w)
	}
}

// mayComplete rereads the changed partitions and reports whether the fetch can complete.
func (f *largeDelayedFetch) mayComplete() (due bool) {
	for word := range f.woken {
		if f.woken[word].Load() == 0 {
			continue
		}
		// Take the word's bits, and visit them from the lowest to the highest.
		for set := f.woken[word].Swap(0); set != 0; set &= set - 1 {
			index := word*64 + bits.TrailingZeros64(set)
			size, mustRespond := f.availableBytes(&f.call.targets[index])
			f.size += int64(size - f.sizes[index])
			f.sizes[index] = size
			if mustRespond {
				due = true
			}
		}
	}
	return due || f.size >= int64(f.call.minBytes)
}

// availableBytes reads a partition only to measure it, and releases the records.
func (f *largeDelayedFetch) availableBytes(t *fetchTarget) (size int32, mustRespond bool) {
	if !t.partition.ReadyToRead(&t.read) {
		return 0, false
	}
	n, mustRespond := f.call.readPartitionUpTo(t, f.call.maxBytes, true /* minOne */)
	t.releaseRecords()
	return int32(n), mustRespond
}

// tryRespond reads all partitions and always responds, because the fetch is ready or has expired.
func (f *largeDelayedFetch) tryRespond(bool) kmsg.Response { return f.call.tryRespond(true) }

// largeFetchLimiter bounds the memory of large delayed fetches by counting their partitions. Until
// the response is built, a partition takes about 300 bytes, or 80 if it is unknown or unauthorized.
type largeFetchLimiter struct{ partitions atomic.Int64 }

const (
	// largeFetchThreshold is the partition count above which a fetch is charged to the limiter.
	largeFetchThreshold = 100
	// maxLargeFetchPartitions is the total partition count of large delayed fetches above which
	// their wait is shortened.
	maxLargeFetchPartitions = 100_000
	// overloadedFetchMaxWait caps the max wait of a large fetch while maxLargeFetchPartitions is
	// exceeded. The client sees no error; it only fetches again sooner.
	overloadedFetchMaxWait = 100 * time.Millisecond
)

// acquire charges a fetch to the limiter and returns how long it may wait.
func (w *largeFetchLimiter) acquire(partitions int, wait time.Duration) time.Duration {
	if partitions <= largeFetchThreshold {
		return wait
	}
	if total := w.partitions.Add(int64(partitions)); total > maxLargeFetchPartitions {
		return min(wait, overloadedFetchMaxWait)
	}
	return wait
}

func (w *largeFetchLimiter) release(partitions int) {
	if partitions > largeFetchThreshold {
		w.partitions.Add(int64(-partitions))
	}
}
