package handlers

import (
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// delayedFetch is a fetch that waits for records, an error, or the end of its time.
type delayedFetch struct {
	delayed
	call *fetchCall
}

func (c *fetchCall) delayed(wait time.Duration) *delayedFetch {
	return &delayedFetch{delayed{of: c, clock: c.h.Clock, beside: c.h.Beside, wait: wait}, c}
}

// mostInPassing is how many partitions a fetch has at most that an appender looks at in passing: each look costs all.
const mostInPassing = 16

// Begin implements Delayed.
func (d *delayedFetch) Begin(run func(look func() kmsg.Response)) {
	c := d.call
	switch {
	case c.quiet != nil:
		d.prepare(run, 0)
		c.dropQuiet()
		d.of = fetchOfQuiet{c}
	case len(c.targets) > mostInPassing:
		d.prepare(run, len(c.targets))
		d.waitAtMany()
	default:
		d.prepare(run, len(c.targets))
		for i := range c.targets {
			d.await.Add(c.targets[i].partition, &d.delayed)
		}
	}
	if s := c.context.session; s != nil && !s.wait(d) {
		d.over.Store(true)
	}
	d.wait = c.h.waiting.enter(c.partitions(), d.wait)
	d.begin()
}

// partitions counts for waitingFetches. A broker that follows needs all of them, and its fetches wait as long as they may.
func (c *fetchCall) partitions() int {
	if c.fromBroker() {
		return 0
	}
	return len(c.targets) + len(c.refused)
}

// due says whether any partition has something: only then all are read.
func (c *fetchCall) due() bool {
	for i := range c.targets {
		if t := &c.targets[i]; t.partition.Ready(&t.read) {
			return true
		}
	}
	return false
}

func (c *fetchCall) attempt(over bool) kmsg.Response {
	if c.try() || over {
		c.h.waiting.leave(c.partitions())
		return c.answer()
	}
	c.release()
	return nil
}

// fetchOfMany waits at more partitions than should be read whenever one of them changes. It remembers what each has, and reads
// only those that woke it.
type fetchOfMany struct {
	call  *fetchCall
	woken []atomic.Uint64 // a bit for each target
	sizes []int32         // bytes that each target was last seen to have
	size  int64           // their sum
}

// oneOfMany is the waiter at one partition. It is no replication.Operation: its looks are no appender's business.
type oneOfMany struct {
	fetch  *delayedFetch
	woken  *atomic.Uint64
	target int32
}

// Wake implements replication.Waiter.
func (o *oneOfMany) Wake() {
	o.woken.Or(1 << (o.target % 64))
	o.fetch.Wake()
}

func (d *delayedFetch) waitAtMany() {
	n := len(d.call.targets)
	f := &fetchOfMany{call: d.call, woken: make([]atomic.Uint64, (n+63)/64), sizes: make([]int32, n)}
	d.of = f
	waiters := make([]oneOfMany, n)
	for i := range waiters {
		w := &waiters[i]
		*w = oneOfMany{d, &f.woken[i/64], int32(i)}
		w.woken.Or(1 << (i % 64)) // the first look is at all
		d.await.Add(d.call.targets[i].partition, w)
	}
}

// due says whether there is an answer now.
func (f *fetchOfMany) due() (due bool) {
	for word := range f.woken {
		if f.woken[word].Load() == 0 {
			continue
		}
		for set := f.woken[word].Swap(0); set != 0; set &= set - 1 {
			at := word*64 + bits.TrailingZeros64(set)
			size, answers := f.look(&f.call.targets[at])
			f.size += int64(size - f.sizes[at])
			f.sizes[at] = size
			due = due || answers
		}
	}
	return due || f.size >= int64(f.call.minBytes)
}

func (f *fetchOfMany) look(t *fetchTarget) (size int32, answers bool) {
	if !t.partition.Ready(&t.read) {
		return 0, false
	}
	n, answers := f.call.readUpTo(t, f.call.maxBytes, true)
	t.drop()
	return int32(n), answers
}

// attempt comes when the answer is due, or the time is over. It reads all.
func (f *fetchOfMany) attempt(bool) kmsg.Response { return f.call.attempt(true) }

// waitingFetches counts the partitions of large fetches that wait. Each takes some 300 bytes until the answer is there, and 80 where
// the answer will only be that there is no such partition.
type waitingFetches struct{ partitions atomic.Int64 }

const (
	// largeFetch is the number of partitions from which a fetch is counted.
	largeFetch         = 100
	mostInLargeFetches = 100_000 // partitions
	// briefWait is how long a large fetch waits where others take all room. Its client asks again, and is served all the same.
	briefWait = 100 * time.Millisecond
)

// enter counts a fetch and says how long it may wait.
func (w *waitingFetches) enter(partitions int, wait time.Duration) time.Duration {
	if partitions > largeFetch && w.partitions.Add(int64(partitions)) > mostInLargeFetches {
		return min(wait, briefWait)
	}
	return wait
}

func (w *waitingFetches) leave(partitions int) {
	if partitions > largeFetch {
		w.partitions.Add(int64(-partitions))
	}
}
