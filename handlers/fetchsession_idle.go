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
// A sweep reactivates all partitions, periodically and when its sweepInputs change, so that each
// records the follower as alive. It also propagates changes that trigger no wake-up, such as
// retention advancing the log start offset.

const (
	// A fetch session rereads all its partitions (a sweep) at an interval of
	// baseSweepInterval plus sweepIntervalPerPartition for each partition.
	baseSweepInterval         = 400 * time.Millisecond
	sweepIntervalPerPartition = 100 * time.Microsecond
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
	// image is nil for a follower. A change of a partition wakes its watch, so only the follower's
	// registration matters. A sweep for each of the many images in which a broker rejoins the ISRs
	// would take quadratic time.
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

// RecordChange implements replication.ChangeRecorder. A change that gives the client nothing to
// read, such as a new high watermark for a follower, is reported with the next response and wakes
// no fetch.
func (w *partitionWatch) RecordChange() replication.DelayedOperation {
	if wasOnStack := w.onStack.Swap(true); !wasOnStack {
		// Push w onto the stack.
		w.next = w.owner.changed.Load()
		for !w.owner.changed.CompareAndSwap(w.next, w) {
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

// collectSessionTargets adds a fetchTarget for each partition of the session that is not idle. If
// the session tracks idle partitions, it also watches these targets, so that they can become idle.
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
		index := c.addTarget(p.key, p.name, p.fetchParams, p)
		isRejected := index < 0
		if isRejected || c.idle == nil {
			continue
		}
		c.idle.watchTarget(&c.targets[index])
		if c.replica < 0 {
			// Later requests skip idle partitions, but must still be authorized for their topics.
			c.idle.topics[p.name] = struct{}{}
		}
	}
}

// activateIdlePartitions returns idle partitions to the session's read list: those that changed, or
// all of them if a sweep is due. It starts or stops the session's idle tracking as needed, and sets
// c.idle if the session has it. The caller holds s.mu.
func (c *fetchCall) activateIdlePartitions(s *fetchSession) {
	if !c.canTrackIdle(s) || s.epoch != c.context.epoch {
		s.stopWatching()
		return
	}

	now := clock.WithoutOffset(c.h.Clock).Now()
	if s.idle == nil {
		s.startWatching(clock.WithoutOffset(c.h.Clock))
	}
	idle := s.idle
	c.idle = idle
	s.activateChanged(nil /* onActivate */)

	lagTime := config.Get(c.h.Config(), config.ReplicaLagTimeMaxMs)
	interval := baseSweepInterval + time.Duration(len(s.partitions))*sweepIntervalPerPartition
	interval = min(interval, lagTime/minSweepsPerLagTime)
	inputs := sweepInputs{image: c.image, replica: c.replica, isolation: c.isolation, anyReplica: c.anyReplica}
	if c.replica >= 0 {
		// Only the follower's registration matters: a change to a partition wakes its watch.
		inputs.image = nil
		inputs.follower = c.image.Broker(c.replica)
	}

	isSweepDue := inputs != idle.inputs || now.Sub(idle.lastSweep) >= interval
	// After a denial, the sweep lets addTarget reject the partitions of the denied topic.
	if isSweepDue || !c.mayReadTopics(idle.topics) {
		idle.inputs = inputs
		idle.lastSweep = now
		clear(idle.topics)
		c.h.fetchSessions.extendWatch(s, idle.expiry)
		s.activateAllPartitions()
	}
}

// startWatching turns on idle tracking. No partition is idle yet. The caller holds s.mu.
func (s *fetchSession) startWatching(clk clock.Clock) {
	idle := &idlePartitions{topics: map[string]struct{}{}}
	idle.ring.next = &idle.ring
	idle.ring.prev = &idle.ring
	idle.expiry = clk.AfterFunc(idleWatchTimeout, func() { s.expireWatch(idle) })
	s.idle = idle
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
	selectsReplica := c.rack != "" && c.hasSelector
	return !s.privileged && !selectsReplica
}

// mayReadTopics reports whether the request is authorized for all topics. Every request is checked,
// because an idle partition that changes is read without a check, and any connection can name the
// session.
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
	ring := &s.idle.ring
	for ring.next != ring {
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
	next := s.idle.changed.Swap(nil) // Take the whole stack.
	for next != nil {
		w := next
		next = w.next
		w.next = nil
		changed = true
		w.onStack.Store(false)
		if w.cached.watch != w {
			continue // The watch was closed or replaced after it was pushed.
		}
		if wasIdle := s.activatePartition(w.cached); wasIdle && onActivate != nil {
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
	cached := t.cached
	if cached.watch == nil || t.wasIdle {
		return false
	}
	if t.err != nil || t.result.DivergingEpoch >= 0 {
		return false
	}
	hasUnsentOffsets := t.result.HighWatermark != cached.highWatermark || t.result.LogStartOffset != cached.logStart
	if hasUnsentOffsets || t.partition.ReadyToRead(&t.read) {
		return false
	}

	cached.watch.idle = true
	unlinkPartition(cached)
	linkBefore(&q.ring, cached)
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
		if isIdle := c.idle.maybeMarkIdle(&c.targets[i]); !isIdle {
			remaining = append(remaining, c.targets[i])
		}
	}
	c.targets = remaining
}

// stopWatching turns off idle tracking. It completes any delayed fetch, which would otherwise get
// no more wake-ups.
func (s *fetchSession) stopWatching() {
	idle := s.idle
	if idle == nil {
		return
	}
	idle.expiry.Stop()
	s.activateAllPartitions()
	for c := s.ring.next; c != &s.ring; c = c.next {
		c.unwatch()
	}
	s.idle = nil
	if d := idle.waiting.Load(); d != nil {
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
	mustRespond := expired || !watched
	if !mustRespond && !changed {
		return nil
	}
	return f.call.tryRespond(mustRespond)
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
