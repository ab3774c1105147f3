package handlers

import (
	"cmp"
	"math"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/clock"
	"minikafka/metadata"
)

// Fetch sessions (KIP-227): the broker remembers what a client fetches, so that a request carries only
// what changed and an answer only what is new. A session itself is pure; fetchSessions is the cache
// around them. Epochs: a full request has 0 (make a session) or -1 (make none), the session then counts
// 1, 2, … and after 2147483647 comes 1.

// fetchKey names a partition of a session: by topic name below v13, by topic id from there on.
type fetchKey struct {
	name      string
	id        [16]byte
	partition int32
}

// isNoTopics: no topic can have the name. It is not worth the memory of a session.
func (k fetchKey) isNoTopics() bool { return len(k.name) > metadata.MaxTopicNameLength }

// fetchParams are what the request says of a partition.
type fetchParams struct {
	offset                               int64
	maxBytes                             int32
	currentLeaderEpoch, lastFetchedEpoch int32
	ownLogStart                          int64 // of a follower
}

// cachedPartition is a partition of a session, in the order in which it will be served.
type cachedPartition struct {
	key  fetchKey
	name string // resolved once; "" while the id is not known
	fetchParams
	// What was last answered; -1 before, and the high watermark again after an error.
	highWatermark, logStart int64
	prev, next              *cachedPartition
	watch                   *partitionWatch // nil: its session has no quiet partitions
}

// changed says whether a row must be answered: it has records, an error or a divergence, or the offsets
// are not those that were answered last. It remembers the new ones.
func (c *cachedPartition) changed(row *kmsg.FetchResponseTopicPartition, size int) bool {
	must := size > 0 || row.ErrorCode != 0 || row.DivergingEpoch.EndOffset >= 0 || row.PreferredReadReplica >= 0
	if c.highWatermark != row.HighWatermark || c.logStart != row.LogStartOffset {
		c.highWatermark, c.logStart = row.HighWatermark, row.LogStartOffset
		must = true
	}
	if row.ErrorCode != 0 {
		c.highWatermark = -1
	}
	return must
}

// fetchSession is one session. Its owner locks mu.
type fetchSession struct {
	mu         sync.Mutex
	id         int32
	epoch      int32 // expected of the next request
	byID       bool  // made by v13 or later
	privileged bool  // a broker's, which follows: it has as many partitions as it needs

	// Under the cache's lock, which may be taken while mu is held.
	created, lastUsed time.Time
	size              int         // number of partitions at the last use
	watchEnd          clock.Timer // quietPartitions.end; nil: it never had any

	partitions map[fetchKey]*cachedPartition
	ring       cachedPartition // the order: ring.next is served first
	waiting    *delayedFetch   // of the newest request
	// quiet has the partitions that are not in the ring; nil: all are.
	quiet *quietPartitions
}

func newFetchSession(byID, privileged bool) *fetchSession {
	s := &fetchSession{epoch: 1, byID: byID, privileged: privileged, partitions: map[fetchKey]*cachedPartition{}}
	s.ring.next, s.ring.prev = &s.ring, &s.ring
	return s
}

func (s *fetchSession) pushBack(c *cachedPartition) { link(&s.ring, c) }

// link puts c before next, so at the end if that is the ring itself.
func link(next, c *cachedPartition) {
	c.prev, c.next = next.prev, next
	c.prev.next, c.next.prev = c, c
}

func unlink(c *cachedPartition) { c.prev.next, c.next.prev = c.next, c.prev }

// set adds a partition at the end, or changes what is asked of it.
func (s *fetchSession) set(k fetchKey, p fetchParams) *cachedPartition {
	c := s.partitions[k]
	if c == nil {
		c = &cachedPartition{key: k, name: k.name, highWatermark: -1, logStart: -1}
		s.partitions[k] = c
		s.pushBack(c)
	}
	s.stir(c)
	c.fetchParams = p
	return c
}

func (s *fetchSession) forget(k fetchKey) {
	if c := s.partitions[k]; c != nil {
		unlink(c)
		c.unwatch()
		delete(s.partitions, k)
	}
}

// served moves a partition that got records behind the others.
func (s *fetchSession) served(c *cachedPartition) {
	if s.partitions[c.key] == c {
		unlink(c)
		s.pushBack(c)
	}
}

// update takes a request's changes; false: the session would have more than most partitions, or names that no topic can have.
func (s *fetchSession) update(req *kmsg.FetchRequest, most int) bool {
	full := false
	eachPartition(req, func(k fetchKey, p fetchParams) {
		if full = full || k.isNoTopics() || len(s.partitions) >= most && s.partitions[k] == nil; !full {
			s.set(k, p)
		}
	})
	for i := range req.ForgottenTopics {
		t := &req.ForgottenTopics[i]
		for _, p := range t.Partitions {
			s.forget(fetchKey{t.Topic, t.TopicID, p})
		}
	}
	return !full
}

func eachPartition(req *kmsg.FetchRequest, f func(fetchKey, fetchParams)) {
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			f(fetchKey{t.Topic, t.TopicID, p.Partition},
				fetchParams{p.FetchOffset, p.PartitionMaxBytes, p.CurrentLeaderEpoch, p.LastFetchedEpoch, p.LogStartOffset})
		}
	}
}

// nextFetchEpoch follows an epoch.
func nextFetchEpoch(epoch int32) int32 {
	switch {
	case epoch < 0:
		return -1
	case epoch == 1<<31-1:
		return 1
	}
	return epoch + 1
}

// fetchEvictionAge is how long a session is safe from others that want its place.
const fetchEvictionAge = 120 * time.Second

// mostCachedPartitions is how many partitions all clients' sessions may have together: each takes some 200 bytes. Clients beyond
// that name all their partitions in every request, which is slower, but nothing fails. Brokers are few, and are not counted.
const mostCachedPartitions = 100_000

// A session of very many partitions that do not exist is not made, and one that gets them ends: a request of two megabytes would leave
// ten. Its client goes on with full fetches.
const (
	mostRefusedInSession = 1_000  // partitions that do not exist, or may not be read
	mostAddedToSession   = 10_000 // by one request; a client with more names all of them for a new session
)

// fetchSessions is the cache. The zero value is ready.
type fetchSessions struct {
	mu         sync.Mutex
	byID       map[int32]*fetchSession
	partitions int // of clients' sessions, by their size
	// full: until then no place is looked for that a client with so many partitions could take. There was none a moment ago, and thousands of
	// clients without a session ask with every fetch.
	full struct {
		until time.Time
		size  int
	}
}

// fetchContext is how a request is to be answered.
type fetchContext struct {
	session *fetchSession // nil: sessionless, or a full fetch whose session is made with the answer
	create  bool          // a session is made with the answer
	epoch   int32         // that the session has while this answer is current
	before  *delayedFetch // waits for the session's request before this one; nil: none
}

// begin decides how a request is answered and takes its changes into its session. The error is top-level.
func (f *fetchSessions) begin(req *kmsg.FetchRequest, now time.Time) (fetchContext, *kerr.Error) {
	if req.SessionEpoch == 0 || req.SessionEpoch == -1 {
		if req.SessionID != 0 {
			f.remove(req.SessionID)
		}
		return fetchContext{create: req.SessionEpoch == 0}, nil
	}
	s, most := f.find(req.SessionID)
	if s == nil {
		return fetchContext{}, kerr.FetchSessionIDNotFound
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.epoch != req.SessionEpoch:
		return fetchContext{}, kerr.InvalidFetchSessionEpoch
	case s.byID != (req.Version >= 13):
		return fetchContext{}, kerr.FetchSessionTopicIDError
	}
	if !s.update(req, most) {
		f.remove(s.id)
		return fetchContext{}, kerr.FetchSessionIDNotFound // the client makes a new one, or does without
	}
	if len(s.partitions) == 0 {
		f.remove(s.id)
		return fetchContext{}, nil
	}
	s.epoch = nextFetchEpoch(s.epoch)
	f.touch(s, now)
	before := s.waiting
	s.waiting = nil
	return fetchContext{session: s, epoch: s.epoch, before: before}, nil
}

// wait notes the request that waits in a session; false: a newer request came meanwhile.
func (s *fetchSession) wait(d *delayedFetch) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.epoch != d.call.context.epoch {
		return false
	}
	s.waiting = d
	if s.quiet != nil {
		s.quiet.waiting.Store(d)
	}
	return true
}

// find returns a session, and how many partitions it may have while the others have what they have.
func (f *fetchSessions) find(id int32) (s *fetchSession, most int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if s = f.byID[id]; s == nil {
		return nil, 0
	}
	if s.privileged {
		return s, math.MaxInt
	}
	return s, s.size + min(mostCachedPartitions-f.partitions, mostAddedToSession)
}

// touch notes a use; the session is locked.
func (f *fetchSessions) touch(s *fetchSession, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byID[s.id] == s { // not put out meanwhile
		f.count(s, len(s.partitions)-s.size)
	}
	s.lastUsed, s.size = now, len(s.partitions)
}

// count notes that a session has more partitions, or fewer. It is called with mu held.
func (f *fetchSessions) count(s *fetchSession, more int) {
	if !s.privileged {
		f.partitions += more
	}
}

func (f *fetchSessions) remove(id int32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.drop(id)
}

// drop is called with mu held.
func (f *fetchSessions) drop(id int32) {
	if s := f.byID[id]; s != nil {
		f.count(s, -s.size)
		delete(f.byID, id)
		if s.watchEnd != nil {
			s.watchEnd.Reset(0) // the session's lock cannot be taken here
		}
	}
}

// add stores a new session and gives it an id, or 0 when its place is taken by more valuable ones.
func (f *fetchSessions) add(s *fetchSession, slots int, now time.Time, random func() int32) int32 {
	f.mu.Lock()
	defer f.mu.Unlock()
	s.size = len(s.partitions)
	if f.byID == nil {
		f.byID = map[int32]*fetchSession{}
	}
	if !f.makeRoom(s, slots, now) {
		return 0
	}
	for s.id <= 0 || f.byID[s.id] != nil {
		s.id = random()
	}
	s.created, s.lastUsed = now, now
	f.byID[s.id] = s
	f.count(s, s.size)
	return s.id
}

// admits says whether add would take a session of so many partitions now. One that it would not take need not be made.
func (f *fetchSessions) admits(s *fetchSession, partitions, slots int, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	s.size = partitions
	return f.makeRoom(s, slots, now)
}

// makeRoom puts out others that are worth less, and is called with mu held.
func (f *fetchSessions) makeRoom(s *fetchSession, slots int, now time.Time) bool {
	for len(f.byID) >= slots || !s.privileged && f.partitions+s.size > mostCachedPartitions {
		if !s.privileged && s.size <= f.full.size && now.Before(f.full.until) {
			return false
		}
		victim := f.victim(s, now)
		if victim == nil {
			if !s.privileged {
				f.full.until, f.full.size = now.Add(time.Second), s.size
			}
			return false
		}
		f.drop(victim.id)
	}
	return true
}

// victim is a session to put out for a new one: one that was not used for long, or an old one that is
// worth less, many partitions being worth more than few. A follower puts out any client's, and no client a follower's.
func (f *fetchSessions) victim(candidate *fetchSession, now time.Time) *fetchSession {
	var idle, cheapest *fetchSession
	for _, s := range f.byID {
		if idle == nil || s.lastUsed.Before(idle.lastUsed) {
			idle = s
		}
		evictable := candidate.privileged && !s.privileged || now.Sub(s.created) > fetchEvictionAge && candidate.privileged == s.privileged
		if evictable && (cheapest == nil || s.compare(cheapest) < 0) {
			cheapest = s
		}
	}
	switch {
	case idle != nil && now.Sub(idle.lastUsed) > fetchEvictionAge:
		return idle
	case cheapest != nil && candidate.compare(cheapest) >= 0:
		return cheapest
	}
	return nil
}

// compare orders sessions by worth.
func (s *fetchSession) compare(o *fetchSession) int {
	if s.privileged != o.privileged {
		if o.privileged {
			return -1
		}
		return 1
	}
	return cmp.Compare(s.size, o.size)
}
