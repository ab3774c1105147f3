package handlers

import (
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/replication"
)

// A follower's session holds every partition that it replicates from this broker, and an acks=all
// produce waits for two of its fetches. Reading all partitions on each fetch would make produce
// latency proportional to the partition count. So a caught-up partition leaves the session's active
// list and becomes idle until it changes, a request lists it, or a sweep runs. Consumer sessions
// work the same way, so that the cost of any fetch is proportional to the partitions that changed.
//
// A sweep reactivates all partitions, periodically and when its sweepInputs change, so that each records
// the follower as alive. It also propagates changes that trigger no wake-up, such as retention
// advancing the log start offset.

const (
	// A fetch session rereads all its partitions (a sweep) at an interval of
	// baseSweepInterval plus sweepIntervalPerPartition for each partition.
	baseSweepInterval, sweepIntervalPerPartition = 400 * time.Millisecond, 100 * time.Microsecond
	// minSweepsPerLagTime is how often idle partitions must be reread within
	// replica.lag.time.max.ms to keep the follower's last caught-up time current.
	minSweepsPerLagTime = 8
	// idleWatchTimeout is how long a fetch session keeps its partition watchers after it last read
	// all partitions. It releases the watchers of a client that has stopped fetching.
	idleWatchTimeout = time.Minute
)

// idlePartitions holds the partitions of a fetch session on which the client is caught up, so
// that fetches can skip them. The session's lock guards the non-atomic fields.
type idlePartitions struct {
	ring      cachedPartition
	lastSweep time.Time
	inputs    sweepInputs // inputs holds the values as of lastSweep.
	expiry    clock.Timer // expiry unregisters the partition watchers after idleWatchTimeout.
	// topics holds the topics of a consumer's partitions that have been watched since lastSweep.
	topics map[string]struct{}

	// changed is a lock-free stack of the watches whose partitions have changed.
	changed atomic.Pointer[partitionWatch]
	waiting atomic.Pointer[delayedFetch] // The delayed fetch to wake on a change.
}

// sweepInputs holds the metadata and request parameters with which a fetch session last read all
// its partitions. If any changes, the idle partitions are read again.
type sweepInputs struct {
	// image is nil for a follower. A change of a partition wakes its watch, so only the follower's registration
	// matters. A sweep for each of the many images in which a broker rejoins the ISRs would take quadratic time.
	image      *metadata.Image
	follower   *metadata.Broker
	replica    int32
	isolation  replication.Isolation
	anyReplica bool
}

// partitionWatch notifies a fetch session of changes to one of its partitions. It stays registered
// between requests.
type partitionWatch struct {
	owner     *idlePartitions
	cached    *cachedPartition
	partition *replication.Partition
	watches   *replication.WatchSet
	idle      bool
	// read holds the parameters of the client's latest read of the partition. It is never nil.
	read atomic.Pointer[replication.ReadRequest]

	// onStack is true while the watch is in idlePartitions.changed. Only the goroutine that set it
	// may push the watch.
	onStack atomic.Bool
	next    *partitionWatch
}

// RecordChange implements replication.ChangeRecorder. A change that gives the client nothing to read, such
// as a new high watermark for a follower, is reported with the next response and wakes no fetch.
func (w *partitionWatch) RecordChange() replication.DelayedOperation {
	if !w.onStack.Swap(true) {
		for w.next = w.owner.changed.Load(); !w.owner.changed.CompareAndSwap(w.next, w); {
			w.next = w.owner.changed.Load()
		}
	}
	if d := w.owner.waiting.Load(); d != nil && w.partition.ReadyToRead(w.read.Load()) {
		return d
	}
	return nil
}

// Wake implements replication.Waiter.
func (w *partitionWatch) Wake() {
	if d := w.RecordChange(); d != nil {
		d.Wake()
	}
}

// collectSessionTargets adds a fetchTarget for each partition of the session that is not idle.
func (c *fetchCall) collectSessionTargets(s *fetchSession) {
	s.mu.Lock()
	defer s.mu.Unlock()
	capacity := len(s.partitions)
	c.activateIdlePartitions(s)
	if c.idle != nil {
		capacity = 0
		for p := s.ring.next; p != &s.ring; p = p.next {
			capacity++
		}
		c.skipsPartitions = capacity < len(s.partitions)
	}

	c.targets = sliceWithInlineStorage(capacity, &c.inlineTarget)
	for p := s.ring.next; p != &s.ring; p = p.next {
		if p.name == "" {
			p.name = c.resolveTopicName(p.key)
		}
		if index := c.addTarget(p.key, p.name, p.fetchParams, p); index >= 0 && c.idle != nil {
			c.idle.watchTarget(&c.targets[index])
			if c.replica < 0 {
				c.idle.topics[p.name] = struct{}{}
			}
		}
	}
}

// activateIdlePartitions returns idle partitions to the session's read list: those that changed, or
// all of them if the periodic reread is due. The caller holds s.mu.
func (c *fetchCall) activateIdlePartitions(s *fetchSession) {
	if !c.canTrackIdle(s) || s.epoch != c.context.epoch {
		s.stopWatching()
		return
	}

	q := s.idle
	now := clock.WithoutOffset(c.h.Clock).Now()
	if q == nil {
		q = &idlePartitions{topics: map[string]struct{}{}}
		q.ring.next = &q.ring
		q.ring.prev = &q.ring
		q.expiry = clock.WithoutOffset(c.h.Clock).AfterFunc(idleWatchTimeout, func() { s.expireWatch(q) })
		s.idle = q
	}

	c.idle = q
	s.activateChanged(nil)
	lagTime := config.Get(c.h.Config(), config.ReplicaLagTimeMaxMs)
	interval := min(
		baseSweepInterval+time.Duration(len(s.partitions))*sweepIntervalPerPartition, lagTime/minSweepsPerLagTime,
	)
	inputs := sweepInputs{image: c.image, replica: c.replica, isolation: c.isolation, anyReplica: c.anyReplica}
	if c.replica >= 0 {
		inputs.image = nil
		inputs.follower = c.image.Broker(c.replica)
	}
	if inputs != q.inputs || now.Sub(q.lastSweep) >= interval || !c.mayReadTopics(q.topics) {
		q.inputs = inputs
		q.lastSweep = now
		clear(q.topics)
		c.h.fetchSessions.extendWatch(s, q.expiry)
		s.activateAllPartitions()
	}
}

// canTrackIdle reports whether the fetch may skip the session's caught-up partitions.
func (c *fetchCall) canTrackIdle(s *fetchSession) bool {
	switch {
	case len(s.partitions) <= maxInlineFetchPartitions && !c.h.AlwaysTrackIdle:
		return false // Reading a few partitions is cheaper than tracking them.
	case c.minBytes > 1:
		return false // The fetch would reread its non-idle partitions on every append.
	case c.replica >= 0:
		return s.privileged && c.isRegisteredFollower()
	}
	// A consumer's preferred replica can change without a change to the partition.
	return !s.privileged && (c.rack == "" || !c.hasSelector)
}

// mayReadTopics reports whether the request is authorized for all topics. Every request is checked, because
// an idle partition that changes is read without a check, and any connection can name the session.
func (c *fetchCall) mayReadTopics(topics map[string]struct{}) bool {
	for name := range topics {
		if !c.request.Authorize(opRead, resourceTopic, name) {
			return false
		}
	}
	return true
}

// extendWatch keeps the session's partition watchers for another idleWatchTimeout, or expires them
// now if the session is no longer cached.
func (f *fetchSessionCache) extendWatch(s *fetchSession, expiry clock.Timer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s.watchExpiry = expiry
	if f.byID[s.id] == s {
		expiry.Reset(idleWatchTimeout)
	} else {
		expiry.Reset(0)
	}
}

func (s *fetchSession) activateAllPartitions() {
	for ring := &s.idle.ring; ring.next != ring; {
		s.activatePartition(ring.next)
	}
}

// activatePartition moves an idle partition back to the session's read list and reports whether it
// was idle. It is inserted second: ahead of lagging partitions that could fill every response, but
// behind the first partition, the only one that may return a batch above its size limit.
func (s *fetchSession) activatePartition(c *cachedPartition) bool {
	if c.watch == nil || !c.watch.idle {
		return false
	}
	c.watch.idle = false
	unlinkPartition(c)
	linkBefore(s.ring.next.next, c)
	return true
}

// activateChanged moves the idle partitions that changed back to the session's read list and calls
// onActivate, if not nil, for each. It reports whether any watched partition changed. Read the
// partitions afterward so that no change is missed.
func (s *fetchSession) activateChanged(onActivate func(*cachedPartition)) (changed bool) {
	for next := s.idle.changed.Swap(nil); next != nil; {
		w := next
		next = w.next
		w.next = nil
		changed = true
		w.onStack.Store(false)
		if w.cached.watch == w && s.activatePartition(w.cached) && onActivate != nil {
			onActivate(w.cached)
		}
	}
	return changed
}

// watchTarget subscribes to changes of t's partition. Read t afterward so that no change is missed.
func (q *idlePartitions) watchTarget(t *fetchTarget) {
	if w := t.cached.watch; w != nil && w.partition == t.partition {
		if *w.read.Load() != t.read {
			w.read.Store(new(t.read))
		}
		return
	}
	t.cached.unwatch()
	if t.partition != nil {
		w := &partitionWatch{owner: q, cached: t.cached, partition: t.partition, watches: replication.NewWatchSet(1)}
		w.read.Store(new(t.read))
		t.cached.watch = w
		w.watches.Add(t.partition, w)
	}
}

func (c *cachedPartition) unwatch() {
	if c.watch != nil {
		c.watch.watches.Close()
		c.watch = nil
	}
}

// maybeMarkIdle marks t idle if it has no error and the client has all its records and offsets.
// The caller holds the session's lock.
func (q *idlePartitions) maybeMarkIdle(t *fetchTarget) (idle bool) {
	c := t.cached
	r := &t.result
	if c.watch == nil || t.wasIdle || t.err != nil || r.DivergingEpoch >= 0 || r.HighWatermark != c.highWatermark ||
		r.LogStartOffset != c.logStart ||
		t.partition.ReadyToRead(&t.read) {
		return false
	}
	c.watch.idle = true
	unlinkPartition(c)
	linkBefore(&q.ring, c)
	return true
}

// removeIdleTargets removes the partitions on which the client is caught up from a fetch that is
// about to wait, so that completion checks do not reread them.
func (c *fetchCall) removeIdleTargets() {
	s := c.context.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.epoch != c.context.epoch {
		return
	}
	var remaining []fetchTarget
	if cap(c.targets) <= maxInlineFetchPartitions { // A larger array must not stay allocated during the wait.
		remaining = c.targets[:0]
	}
	for i := range c.targets {
		if !c.idle.maybeMarkIdle(&c.targets[i]) {
			remaining = append(remaining, c.targets[i])
		}
	}
	c.targets = remaining
}

// stopWatching turns off idle tracking. It completes any delayed fetch, which would otherwise get
// no more wake-ups.
func (s *fetchSession) stopWatching() {
	q := s.idle
	if q == nil {
		return
	}
	q.expiry.Stop()
	s.activateAllPartitions()
	for c := s.ring.next; c != &s.ring; c = c.next {
		c.unwatch()
	}
	s.idle = nil
	if d := q.waiting.Load(); d != nil {
		d.Wake()
	}
}

func (s *fetchSession) expireWatch(q *idlePartitions) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.idle == q {
		s.stopWatching()
	}
}

// idleSessionFetch is a delayed fetch that waits for any partition of its session to change.
type idleSessionFetch struct{ call *fetchCall }

func (idleSessionFetch) mayComplete() bool { return true }

func (f idleSessionFetch) tryRespond(expired bool) kmsg.Response {
	changed, watched := f.call.addChangedTargets()
	expired = expired || !watched
	if !expired && !changed {
		return nil
	}
	return f.call.tryRespond(expired)
}

// addChangedTargets adds targets for the idle partitions that changed. watched is false if the
// fetch was superseded or idle tracking has stopped.
func (c *fetchCall) addChangedTargets() (changed, watched bool) {
	s := c.context.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.idle != c.idle || s.epoch != c.context.epoch {
		return false, false
	}
	changed = s.activateChanged(func(p *cachedPartition) {
		t := c.newTarget(p.key, p.name, p.fetchParams, p)
		t.partition = p.watch.partition
		t.progressReported = true
		t.wasIdle = true
		c.idle.watchTarget(&t)
		c.targets = append(c.targets, t)
	})
	return changed, true
}
