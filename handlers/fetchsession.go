package handlers

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/server/metadata"
	"minikafka/replication"
)

// In a fetch session (KIP-227) the broker caches a client's partitions, so requests and responses
// carry only changes. A full fetch has epoch 0 to create a session, or -1 for none. Incremental
// fetches count up from 1 and wrap from 2147483647 to 1.

// fetchKey identifies a partition by topic name before Fetch v13, and by topic ID from v13.
type fetchKey struct {
	name      string
	id        [16]byte
	partition int32
}

// topicNameTooLong reports whether the name exceeds the maximum topic name length. Such keys are
// never cached.
func (k fetchKey) topicNameTooLong() bool { return len(k.name) > metadata.MaxTopicNameLength }

// fetchParams holds the request parameters for one partition.
type fetchParams struct {
	offset                               int64
	maxBytes                             int32
	currentLeaderEpoch, lastFetchedEpoch int32
	// followerRetained is replication.FollowerFetch.Retained.
	followerRetained int32
	// followerLogStart is the log start offset sent by a follower.
	followerLogStart int64
}

// cachedPartition is a partition of a fetch session, linked in serving order.
type cachedPartition struct {
	key  fetchKey
	name string // Resolved topic name; empty while the topic ID is unknown.
	fetchParams
	// The offsets last sent to the client, initially -1. An error resets highWatermark to -1.
	highWatermark, logStart int64
	prev, next              *cachedPartition
	// watch reports changes to the partition. It is nil unless the session tracks idle partitions.
	watch *partitionWatch
}

// updateFromResponse caches entry's offsets and reports whether it must be sent: it has records, an
// error, a diverging epoch, a preferred replica or new offsets.
func (c *cachedPartition) updateFromResponse(entry *kmsg.FetchResponseTopicPartition, size int) bool {
	needsClientAction := entry.ErrorCode != 0 || entry.DivergingEpoch.EndOffset >= 0 || entry.PreferredReadReplica >= 0
	mustRespond := size > 0 || needsClientAction
	if c.highWatermark != entry.HighWatermark || c.logStart != entry.LogStartOffset {
		c.highWatermark = entry.HighWatermark
		c.logStart = entry.LogStartOffset
		mustRespond = true
	}
	if entry.ErrorCode != 0 {
		c.highWatermark = -1
	}
	return mustRespond
}

// fetchSession is an incremental fetch session. Its fields are guarded by mu unless noted.
type fetchSession struct {
	mu           sync.Mutex
	id           int32
	epoch        int32 // The epoch expected in the next request.
	usesTopicIDs bool  // Created by Fetch v13 or later.
	// privileged is true for a follower's session, which is exempt from the partition limits.
	privileged bool

	// These fields are guarded by the cache's lock, which may be acquired while holding mu.
	created, lastUsed time.Time
	size              int // size is the session's partition count as of its last request.
	// watchExpiry is the timer that unregisters the session's partition watchers
	// (idlePartitions.expiry), or nil if it never had any.
	watchExpiry clock.Timer

	partitions map[fetchKey]*cachedPartition
	// ring is the sentinel of the circular list of partitions to read; ring.next is read first.
	ring    cachedPartition
	waiting *delayedFetch // waiting is the session's delayed fetch, or nil if none is waiting.
	// idle holds the partitions on which the follower is caught up, which fetches skip. It is nil
	// if the session reads all partitions on every fetch.
	idle *idlePartitions
}

func newFetchSession(byID, privileged bool) *fetchSession {
	s := &fetchSession{
		epoch:        1,
		usesTopicIDs: byID,
		privileged:   privileged,
		partitions:   map[fetchKey]*cachedPartition{},
	}
	s.ring.next = &s.ring
	s.ring.prev = &s.ring
	return s
}

func (s *fetchSession) pushBack(c *cachedPartition) { linkBefore(&s.ring, c) }

// linkBefore inserts c before next. If next is the sentinel, c becomes the last element.
func linkBefore(next, c *cachedPartition) {
	c.prev = next.prev
	c.next = next
	c.prev.next = c
	c.next.prev = c
}

func unlinkPartition(c *cachedPartition) {
	c.prev.next = c.next
	c.next.prev = c.prev
}

// setPartition appends a new partition or updates the parameters of an existing one.
func (s *fetchSession) setPartition(k fetchKey, p fetchParams) *cachedPartition {
	c := s.partitions[k]
	if c == nil {
		c = &cachedPartition{key: k, name: k.name, highWatermark: -1, logStart: -1}
		s.partitions[k] = c
		s.pushBack(c)
	}
	s.activatePartition(c)
	c.fetchParams = p
	return c
}

func (s *fetchSession) forgetPartition(k fetchKey) {
	if c := s.partitions[k]; c != nil {
		unlinkPartition(c)
		c.unwatch()
		delete(s.partitions, k)
	}
}

// moveToBack moves a partition that returned records to the end of the list, for fairness.
func (s *fetchSession) moveToBack(c *cachedPartition) {
	if s.partitions[c.key] == c {
		unlinkPartition(c)
		s.pushBack(c)
	}
}

// applyRequest applies an incremental request. It returns false if the session would exceed limit
// partitions or contain an overlong topic name.
func (s *fetchSession) applyRequest(req *kmsg.FetchRequest, limit int) bool {
	isValid := true
	forEachFetchPartition(req, func(k fetchKey, p fetchParams) {
		// The length is checked first, because a lookup hashes the name.
		if !isValid || k.topicNameTooLong() {
			isValid = false
			return
		}
		if len(s.partitions) >= limit && s.partitions[k] == nil {
			isValid = false
			return
		}
		s.setPartition(k, p)
	})
	for i := range req.ForgottenTopics {
		t := &req.ForgottenTopics[i]
		for _, p := range t.Partitions {
			s.forgetPartition(fetchKey{t.Topic, t.TopicID, p})
		}
	}
	return isValid
}

func forEachFetchPartition(req *kmsg.FetchRequest, f func(fetchKey, fetchParams)) {
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			f(fetchKey{t.Topic, t.TopicID, p.Partition}, fetchParams{
				offset:             p.FetchOffset,
				maxBytes:           p.PartitionMaxBytes,
				currentLeaderEpoch: p.CurrentLeaderEpoch,
				lastFetchedEpoch:   p.LastFetchedEpoch,
				followerRetained:   replication.ParseRetainedRecords(p),
				followerLogStart:   p.LogStartOffset,
			})
		}
	}
}

// nextFetchEpoch returns the session epoch after epoch, wrapping to 1.
func nextFetchEpoch(epoch int32) int32 {
	switch {
	case epoch < 0:
		return -1
	case epoch == 1<<31-1:
		return 1
	}
	return epoch + 1
}

// fetchEvictionAge is how long a new fetch session is protected from eviction by sessions of the
// same kind (consumer or follower). Any session that is unused for longer may be evicted.
const fetchEvictionAge = 120 * time.Second

// maxCachedPartitions limits the total partitions in consumer sessions, at about 400 bytes each.
// Further consumers fall back to full fetches. Follower sessions are few and not counted.
const maxCachedPartitions = 100_000

// cachedPartitionBytes estimates the memory of a partition in a session, including a topic name and
// a partitionWatch.
const cachedPartitionBytes = 500

// shrinkInterval is the period at which the cache adapts to the node's free memory.
const shrinkInterval = time.Second

// partitionLimit returns maxCachedPartitions, or less if the node has little free memory.
func (f *fetchSessionCache) partitionLimit() int {
	if f.memory == nil {
		return maxCachedPartitions
	}
	return min(maxCachedPartitions, int(f.memory.Limit()/cachedPartitionBytes))
}

// shrink evicts the least recently used consumer sessions while they exceed the limit. Their
// consumers fall back to full fetches. It repeats for as long as there are consumer sessions, and
// therefore also evicts those that have been abandoned.
func (f *fetchSessionCache) shrink() {
	const abandonedAge = 5 * fetchEvictionAge
	f.mu.Lock()
	defer f.mu.Unlock()
	now := f.clock.Now()
	byAge := func(a, b *fetchSession) int { return a.lastUsed.Compare(b.lastUsed) }
	for _, s := range slices.SortedFunc(maps.Values(f.byID), byAge) {
		if s.privileged {
			continue
		}
		if f.partitions > f.partitionLimit() || now.Sub(s.lastUsed) > abandonedAge {
			f.removeLocked(s.id)
		}
	}
	f.isShrinkScheduled = f.partitions > 0
	if f.isShrinkScheduled {
		f.clock.AfterFunc(shrinkInterval, f.shrink)
	}
}

// A consumer that exceeds these limits loses its session and falls back to full fetches. Otherwise
// a 2 MB request for nonexistent partitions would retain 10 MB.
const (
	// maxRejectedPerSession limits the unknown or unauthorized partitions in a session.
	maxRejectedPerSession = 1_000
	// maxSessionGrowth limits the partitions that one incremental fetch may add.
	maxSessionGrowth = 10_000
)

// fetchSessionCache holds the fetch sessions. The zero value is ready to use.
type fetchSessionCache struct {
	memory *membudget.Account // Nil if the node has no memory limit.
	clock  clock.Clock        // Set whenever memory is.

	mu                sync.Mutex
	byID              map[int32]*fetchSession
	partitions        int // Total partitions in consumer sessions.
	isShrinkScheduled bool
	// full records that the last eviction scan found nothing to evict. Before full.until, new
	// consumer sessions of at most full.size partitions are rejected without a scan, because
	// thousands of sessionless consumers may request a session on every fetch.
	full struct {
		until time.Time
		size  int
	}
}

// fetchContext is the session state of one Fetch request.
type fetchContext struct {
	session *fetchSession // Nil for a full or sessionless fetch.
	create  bool          // Create a session when responding.
	// epoch is the session epoch after this request. A different session.epoch means that a newer
	// request has arrived.
	epoch      int32
	superseded *delayedFetch // The session's previous delayed fetch, or nil.
}

// newContext validates the request's session and applies its changes. The error is the response's
// top-level error. The cases are:
//   - A full fetch closes the session that it names, if any. With epoch 0 it asks for a new one.
//   - An incremental fetch that exceeds a limit closes its session and fails.
//   - An incremental fetch that forgets the last partition closes its session and succeeds.
//   - Any other incremental fetch advances the epoch and supersedes the session's waiting fetch.
func (f *fetchSessionCache) newContext(req *kmsg.FetchRequest, now time.Time) (fetchContext, *kerr.Error) {
	if req.SessionEpoch == 0 || req.SessionEpoch == -1 {
		if req.SessionID != 0 {
			f.remove(req.SessionID)
		}
		return fetchContext{create: req.SessionEpoch == 0}, nil
	}

	s, limit := f.lookup(req.SessionID)
	if s == nil {
		return fetchContext{}, kerr.FetchSessionIDNotFound
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.epoch != req.SessionEpoch:
		return fetchContext{}, kerr.InvalidFetchSessionEpoch
	case s.usesTopicIDs != (req.Version >= 13):
		return fetchContext{}, kerr.FetchSessionTopicIDError
	}

	if ok := s.applyRequest(req, limit); !ok {
		f.remove(s.id)
		return fetchContext{}, kerr.FetchSessionIDNotFound // The client falls back to a full fetch.
	}
	if len(s.partitions) == 0 {
		f.remove(s.id)
		return fetchContext{}, nil
	}

	s.epoch = nextFetchEpoch(s.epoch)
	f.touch(s, now)
	superseded := s.waiting
	s.waiting = nil
	return fetchContext{session: s, epoch: s.epoch, superseded: superseded}, nil
}

// setDelayedFetch records d as the session's waiting fetch. It returns false if a newer request has
// arrived.
func (s *fetchSession) setDelayedFetch(d *delayedFetch) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.epoch != d.call.context.epoch {
		return false
	}
	s.waiting = d
	if s.idle != nil {
		s.idle.waiting.Store(d)
	}
	return true
}

// lookup returns a session, or nil, and the partition count that it may grow to.
func (f *fetchSessionCache) lookup(id int32) (s *fetchSession, limit int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s = f.byID[id]
	if s == nil {
		return nil, 0
	}
	if s.privileged {
		return s, math.MaxInt
	}
	return s, s.size + min(f.partitionLimit()-f.partitions, maxSessionGrowth)
}

// touch updates the session's last-used time and size. The caller holds s.mu.
func (f *fetchSessionCache) touch(s *fetchSession, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byID[s.id] == s { // The session may have been evicted since the lookup.
		f.adjustPartitionCount(s, len(s.partitions)-s.size)
	}
	s.lastUsed = now
	s.size = len(s.partitions)
}

// adjustPartitionCount adds delta to the total for consumer sessions. The caller holds mu.
func (f *fetchSessionCache) adjustPartitionCount(s *fetchSession, delta int) {
	if s.privileged || delta == 0 {
		return
	}
	f.partitions += delta
	if f.memory == nil {
		return
	}
	f.memory.Add(int64(delta) * cachedPartitionBytes)
	if !f.isShrinkScheduled {
		f.isShrinkScheduled = true
		f.clock.AfterFunc(shrinkInterval, f.shrink)
	}
}

func (f *fetchSessionCache) remove(id int32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.removeLocked(id)
}

// removeLocked removes a session. The caller holds mu.
func (f *fetchSessionCache) removeLocked(id int32) {
	if s := f.byID[id]; s != nil {
		f.adjustPartitionCount(s, -s.size)
		delete(f.byID, id)
		if s.watchExpiry != nil {
			// Fire the timer to unregister the session's partition watchers. Doing so directly
			// needs s.mu, which the lock order forbids taking here.
			s.watchExpiry.Reset(0)
		}
	}
}

// add caches a new session and returns its ID, or 0 if the cache is full and nothing can be
// evicted.
func (f *fetchSessionCache) add(s *fetchSession, slots int, now time.Time, random func() int32) int32 {
	f.mu.Lock()
	defer f.mu.Unlock()
	s.size = len(s.partitions)
	if f.byID == nil {
		f.byID = map[int32]*fetchSession{}
	}
	if !f.evictToFit(s, slots, now) {
		return 0
	}
	for s.id <= 0 || f.byID[s.id] != nil {
		s.id = random()
	}
	s.created = now
	s.lastUsed = now
	f.byID[s.id] = s
	f.adjustPartitionCount(s, s.size)
	return s.id
}

// tryAdmit evicts sessions as needed and reports whether s would fit with that many partitions. It
// avoids building a session that add would reject.
func (f *fetchSessionCache) tryAdmit(s *fetchSession, partitions, slots int, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	s.size = partitions
	return f.evictToFit(s, slots, now)
}

// evictToFit evicts lower-priority sessions until s fits, and reports whether it does. The caller
// holds mu. If a consumer session finds nothing to evict, consumer sessions of at most its size are
// rejected without a scan for the next second.
func (f *fetchSessionCache) evictToFit(s *fetchSession, slots int, now time.Time) bool {
	for !f.hasCapacity(s, slots) {
		if !s.privileged && s.size <= f.full.size && now.Before(f.full.until) {
			return false
		}
		victim := f.evictionCandidate(s, now)
		if victim == nil {
			if !s.privileged {
				f.full.until = now.Add(time.Second)
				f.full.size = s.size
			}
			return false
		}
		f.removeLocked(victim.id)
	}
	return true
}

// hasCapacity reports whether s fits without an eviction. The caller holds mu.
func (f *fetchSessionCache) hasCapacity(s *fetchSession, slots int) bool {
	if len(f.byID) >= slots {
		return false
	}
	return s.privileged || f.partitions+s.size <= f.partitionLimit()
}

// evictionCandidate returns the session to evict in favor of incoming, or nil. It prefers the least
// recently used session, if that has been unused for fetchEvictionAge. Otherwise it picks the
// session with the lowest priority that incoming may evict, unless that outranks incoming.
func (f *fetchSessionCache) evictionCandidate(incoming *fetchSession, now time.Time) *fetchSession {
	var leastRecent, lowest *fetchSession
	for _, s := range f.byID {
		if leastRecent == nil || s.lastUsed.Before(leastRecent.lastUsed) {
			leastRecent = s
		}
		if !incoming.mayEvict(s, now) {
			continue
		}
		if lowest == nil || s.comparePriority(lowest) < 0 {
			lowest = s
		}
	}

	switch {
	case leastRecent != nil && now.Sub(leastRecent.lastUsed) > fetchEvictionAge:
		return leastRecent
	case lowest != nil && incoming.comparePriority(lowest) >= 0:
		return lowest
	}
	return nil
}

// mayEvict reports whether s may replace a session that is in use. A follower can evict any
// consumer session, and a consumer no follower session. A session of the same kind is protected for
// fetchEvictionAge after its creation.
func (s *fetchSession) mayEvict(other *fetchSession, now time.Time) bool {
	if s.privileged != other.privileged {
		return s.privileged
	}
	return now.Sub(other.created) > fetchEvictionAge
}

// comparePriority orders fetch sessions for eviction: consumers before followers, then by partition
// count.
func (s *fetchSession) comparePriority(o *fetchSession) int {
	if s.privileged != o.privileged {
		if o.privileged {
			return -1
		}
		return 1
	}
	return cmp.Compare(s.size, o.size)
}
