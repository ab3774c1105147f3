package handlers

import (
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/clock"
	"minikafka/metadata"
	"minikafka/replication"
)

// A follower's session has all partitions that it follows here, and a producer with acks=all waits for two of its fetches. If each
// fetch looked at all partitions, one record would cost as much as the broker has partitions. So a partition with nothing new leaves
// the session's ring and is quiet. It comes back when it changes, when a request names it, or with a sweep.
//
// A sweep takes all partitions back, so that each hears that the follower is still there. It comes when the metadata has changed, and
// after some time. What wakes nobody is told then, too: a log start that retention has moved.

const (
	// sweepEvery is the time between two sweeps, and sweepForEach what each partition adds to it.
	sweepEvery, sweepForEach = 400 * time.Millisecond, 100 * time.Microsecond
	// sweepsInLagTime: a follower must be heard of several times within replica.lag.time.max.ms.
	sweepsInLagTime = 8
	// watchedFor is how long after its last sweep a session watches its partitions. Its follower may be gone.
	watchedFor = time.Minute
)

// quietPartitions are those of one session. The session's lock guards all that is not atomic.
type quietPartitions struct {
	ring  cachedPartition
	swept time.Time
	basis sweepBasis  // of the last sweep
	end   clock.Timer // ends the watching

	changed atomic.Pointer[partitionWatch] // the top of a stack: watches push themselves when they are woken
	waiting atomic.Pointer[delayedFetch]   // the session's fetch, which they wake
}

// sweepBasis is what a report to a partition depends on, beside the request's row for it.
type sweepBasis struct {
	image   *metadata.Image
	replica int32
}

// partitionWatch waits at one partition of a session, quiet or not, from one request to the next.
type partitionWatch struct {
	of        *quietPartitions
	cached    *cachedPartition
	partition *replication.Partition
	await     *replication.Await
	quiet     bool

	stacked atomic.Bool // whoever sets it may write below
	below   *partitionWatch
}

// Wake implements replication.Waiter.
func (w *partitionWatch) Wake() {
	if w.stacked.Swap(true) {
		return
	}
	for w.below = w.of.changed.Load(); !w.of.changed.CompareAndSwap(w.below, w); {
		w.below = w.of.changed.Load()
	}
	if d := w.of.waiting.Load(); d != nil {
		d.Wake()
	}
}

// collectSession makes the targets of a session's partitions that are not quiet.
func (c *fetchCall) collectSession(s *fetchSession) {
	s.mu.Lock()
	defer s.mu.Unlock()
	room := len(s.partitions)
	if c.wakeQuiet(s); c.quiet != nil {
		room = 0
		for p := s.ring.next; p != &s.ring; p = p.next {
			room++
		}
	}
	c.targets = roomFor(room, &c.only)
	for p := s.ring.next; p != &s.ring; p = p.next {
		if p.name == "" {
			p.name = c.resolve(p.key)
		}
		if at := c.add(p.key, p.name, p.fetchParams, p); at >= 0 && c.quiet != nil {
			c.quiet.watch(&c.targets[at])
		}
	}
}

// wakeQuiet puts those partitions into the ring that this request has to look at. The session is locked.
func (c *fetchCall) wakeQuiet(s *fetchSession) {
	// An appender answers the fetches of a small session in passing, which is faster. A fetch that wants many bytes would read all that it
	// has found with each append.
	worthIt := (len(s.partitions) > mostInPassing || c.h.AlwaysQuiet) && c.minBytes <= 1
	if !worthIt || !s.privileged || !c.fromBroker() || s.epoch != c.context.epoch {
		s.stopWatching()
		return
	}
	q, now := s.quiet, clock.Steady(c.h.Clock).Now()
	if q == nil {
		q = &quietPartitions{}
		q.ring.next, q.ring.prev = &q.ring, &q.ring
		q.end = clock.Steady(c.h.Clock).AfterFunc(watchedFor, func() { s.expire(q) })
		s.quiet = q
	}
	c.quiet = q
	s.takeChanged(nil)
	lagTime := config.Get(c.h.Config(), config.ReplicaLagTimeMaxMs)
	every := min(sweepEvery+time.Duration(len(s.partitions))*sweepForEach, lagTime/sweepsInLagTime)
	if basis := (sweepBasis{c.image, c.replica}); basis != q.basis || now.Sub(q.swept) >= every {
		q.basis, q.swept = basis, now
		c.h.fetchSessions.watchOn(s, q.end)
		s.sweep()
	}
}

// watchOn puts the end of a session's watching off, unless the session has been dropped.
func (f *fetchSessions) watchOn(s *fetchSession, end clock.Timer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if s.watchEnd = end; f.byID[s.id] == s {
		end.Reset(watchedFor)
	} else {
		end.Reset(0)
	}
}

func (s *fetchSession) sweep() {
	for ring := &s.quiet.ring; ring.next != ring; {
		s.stir(ring.next)
	}
}

// stir takes a partition back into the ring, and says whether it was quiet. It does not wait behind all others, which may have
// gigabytes to copy. But the first one stays the first: only that one is given a batch above its limit.
func (s *fetchSession) stir(c *cachedPartition) bool {
	if c.watch == nil || !c.watch.quiet {
		return false
	}
	c.watch.quiet = false
	unlink(c)
	link(s.ring.next.next, c)
	return true
}

// takeChanged stirs the partitions that have changed, and calls stirred, unless that is nil, for those that were quiet. They are to be
// read after this: then no change is missed.
func (s *fetchSession) takeChanged(stirred func(*cachedPartition)) (changed bool) {
	for next := s.quiet.changed.Swap(nil); next != nil; {
		w := next
		next, w.below, changed = w.below, nil, true
		w.stacked.Store(false)
		if w.cached.watch == w && s.stir(w.cached) && stirred != nil {
			stirred(w.cached)
		}
	}
	return changed
}

// watch has a target's partition tell of its changes. The target is read after this, so that none is missed.
func (q *quietPartitions) watch(t *fetchTarget) {
	if w := t.cached.watch; w != nil && w.partition == t.partition {
		return
	}
	t.cached.unwatch()
	if t.partition != nil {
		w := &partitionWatch{of: q, cached: t.cached, partition: t.partition, await: replication.NewAwait(1)}
		t.cached.watch = w
		w.await.Add(t.partition, w)
	}
}

func (c *cachedPartition) unwatch() {
	if c.watch != nil {
		c.watch.await.Close()
		c.watch = nil
	}
}

// settle makes a target quiet, if its follower has all of it, was told all, and nothing is wrong. The session is locked.
func (q *quietPartitions) settle(t *fetchTarget) (quiet bool) {
	c, r := t.cached, &t.result
	if c.watch == nil || t.stirred || t.err != nil || r.DivergingEpoch >= 0 || r.HighWatermark != c.highWatermark || r.LogStartOffset != c.logStart ||
		t.partition.Ready(&t.read) {
		return false
	}
	c.watch.quiet = true
	unlink(c)
	link(&q.ring, c)
	return true
}

// dropQuiet comes before a fetch waits: after a sweep most of its targets have nothing to tell.
func (c *fetchCall) dropQuiet() {
	s := c.context.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.epoch != c.context.epoch {
		return
	}
	var left []fetchTarget
	for i := range c.targets {
		if !c.quiet.settle(&c.targets[i]) {
			left = append(left, c.targets[i])
		}
	}
	c.targets = left
}

// stopWatching makes it a session like any other. A fetch that waits would not be woken any more: it is told to look, and ends.
func (s *fetchSession) stopWatching() {
	q := s.quiet
	if q == nil {
		return
	}
	q.end.Stop()
	s.sweep()
	for c := s.ring.next; c != &s.ring; c = c.next {
		c.unwatch()
	}
	s.quiet = nil
	if d := q.waiting.Load(); d != nil {
		d.Wake()
	}
}

func (s *fetchSession) expire(q *quietPartitions) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.quiet == q {
		s.stopWatching()
	}
}

// fetchOfQuiet is a fetch that waits for any partition of its session to change.
type fetchOfQuiet struct{ call *fetchCall }

func (fetchOfQuiet) due() bool { return true }

func (f fetchOfQuiet) attempt(over bool) kmsg.Response {
	changed, watched := f.call.addChanged()
	if over = over || !watched; !over && !changed {
		return nil
	}
	return f.call.attempt(over)
}

// addChanged adds targets for the quiet partitions that have changed. watched is false when the session has gone on without this fetch.
func (c *fetchCall) addChanged() (changed, watched bool) {
	s := c.context.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.quiet != c.quiet || s.epoch != c.context.epoch {
		return false, false
	}
	changed = s.takeChanged(func(p *cachedPartition) {
		t := c.target(p.key, p.name, p.fetchParams, p)
		t.partition, t.reported, t.stirred = p.watch.partition, true, true
		c.targets = append(c.targets, t)
	})
	return changed, true
}
