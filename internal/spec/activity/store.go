package activity

import (
	"cmp"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// A Store has two pools of clients, so that a flood of invented client IDs cannot displace the
// history that existed before it:
//
//   - A new client enters the first pool if that has a free slot, or a client that has been idle for
//     idleRetention. Nothing else removes a client from it.
//   - Otherwise it enters the second pool, and replaces the client that has been idle longest. A test
//     suite that uses thousands of client IDs therefore still has the history of the recent ones.
//
// Invariants:
//   - A pool has at most poolClients clients, whose events have at most poolBytes bytes.
//   - An event is evicted only from a client that exceeds clientBytes or is the largest of its pool.
//     Each client can therefore keep poolBytes/poolClients bytes, whatever the others do.
const (
	poolClients   = 256
	poolBytes     = 4 << 20
	clientBytes   = 2 << 20
	idleRetention = 30 * time.Minute
)

const (
	// Traffic is merged into an event while it pauses for at most mergeGap, and for at most mergeSpan.
	mergeGap  = time.Second
	mergeSpan = 10 * time.Second
	// repeatGap is the longest pause after which a request that a client retries or polls continues
	// an event.
	repeatGap = time.Minute
	// maxSeparateTransactions is the number of rapid transactions that are not merged; see
	// clientHistory.endTransaction.
	maxSeparateTransactions = 10
	// maxMergeableFetches is the number of a client's latest Fetched events of one partition that a
	// fetch may extend. The consumers of several groups often share a host and a default client ID.
	maxMergeableFetches = 8
)

// Store retains a broker's recent events in about 8 MiB. It is safe for concurrent use. A nil *Store
// is disabled; callers on the produce and fetch paths test for that before they build an event.
type Store struct {
	node int32
	now  func() time.Time

	mu           sync.Mutex
	since        time.Time
	clients      map[ClientKey]*clientHistory
	pools        [2]pool
	lastID       uint64
	groupVersion uint64
	// droppedAt is the last activity of the client that was removed most recently.
	droppedAt time.Time
}

type pool struct {
	clients []*clientHistory
	bytes   int
}

// clientHistory holds the events of one client. Traffic has its own queue, so that it does not
// displace the rare events that explain it.
type clientHistory struct {
	client        Client
	pool          *pool
	lastActive    time.Time
	traffic, rare queue
	// mergeable holds the events that the next action of their kind may extend. Each is in a queue.
	mergeable map[mergeKey]*Event
	// truncatedAt is the latest Event.Last among the evicted events.
	truncatedAt time.Time
	evictions   int       // Since mergeable and the queues were last copied.
	assignedAt  time.Time // The time of the last Assigned event.

	// transactions counts the ended transactions since the last pause of more than mergeSpan.
	transactions       int
	lastTransactionEnd time.Time
}

// queue holds events, oldest first.
type queue struct {
	events []*Event
	bytes  int
}

type mergeKey struct {
	kind                          Kind
	group, topic, transactionalID string
	api, errorName                string
	partition                     int32
	// rank is the number of newer events whose keys differ only in rank. The ranks in use have no
	// gaps, because the oldest event is evicted first.
	rank int32
	// detail is the timestamp of ListedOffset, a hash of the reason of Rejected without its digits, or a
	// hash of the reason of Injected.
	detail int64
}

func (e *Event) mergeKey() mergeKey {
	key := mergeKey{e.Kind, e.Group, e.Topic, e.TransactionalID, e.API, e.Error, e.Partition, 0, 0}
	if e.Kind == Rejected {
		key.detail = int64(crc32.ChecksumIEEE([]byte(WithoutDigits(e.Reason))))
	}
	if e.Kind == Injected {
		key.detail = int64(crc32.ChecksumIEEE([]byte(e.Reason)))
	}
	if e.Kind == ListedOffset {
		key.detail = e.Timestamp
	}
	return key
}

// rankLimit returns the exclusive upper bound of k.rank.
func (k *mergeKey) rankLimit() int32 {
	if k.kind == Fetched {
		return maxMergeableFetches
	}
	return 1
}

// NewStore returns an empty Store for the broker with the given ID.
func NewStore(node int32, now func() time.Time) *Store {
	return &Store{node: node, now: now, since: now(), clients: map[ClientKey]*clientHistory{}}
}

// Record adds an action to the client's history. It retains no reference to e, and does not allocate
// if the action extends an earlier event.
func (s *Store) Record(e Event) { //nolint:gocritic // a copy does not escape to the heap
	if s == nil {
		return
	}
	e.cleanNames()

	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	if e.Kind.isGroupEvent() {
		s.groupVersion++
	}
	c := s.findOrAddClient(&e.Client, now)
	c.lastActive = now
	if e.Kind == CommittedTransaction || e.Kind == AbortedTransaction {
		c.endTransaction(e.TransactionalID, now)
	}
	if c.extendEvent(&e, now) {
		return
	}

	s.lastID++
	stored := e.clone()
	stored.Node = s.node
	stored.ID = s.lastID
	stored.Time = now
	stored.Last = now
	stored.Count = 1
	c.add(stored)
}

// Clear restarts the history after all topics and groups were deleted at the given time. It keeps
// only the later events of groups: a running consumer may have joined again, and does not repeat them.
// It also keeps the later Waiting events, which a consumer repeats only when its long poll has ended.
func (s *Store) Clear(deletedAt time.Time) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	previous := s.clients
	s.since = s.now()
	s.clients = map[ClientKey]*clientHistory{}
	s.pools = [2]pool{}
	s.droppedAt = time.Time{}
	s.groupVersion++

	for _, old := range previous {
		for _, e := range old.rare.events {
			isKept := e.Kind.isGroupEvent() || e.Kind == Waiting
			if isKept && e.Time.After(deletedAt) {
				c := s.findOrAddClient(&old.client, s.since)
				c.lastActive = old.lastActive
				c.add(e)
			}
		}
	}
}

// GroupVersion returns a number that changes with each Joined, Subscribed, Rebalanced, Assigned and
// Left event.
func (s *Store) GroupVersion() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.groupVersion
}

// merge extends e by the action next, which has the same mergeKey, and reports whether it could:
//   - Produced and Fetched extend their range of offsets.
//   - Committed takes the new offset.
//   - Waiting starts again at a new offset, and after the client's last assignment on this broker: the
//     fetch may then be that of another consumer with the same client ID.
//   - The other kinds are only counted.
func (e *Event) merge(next *Event, now, assignedAt time.Time) bool {
	gap := now.Sub(e.Last)
	isInWindow := gap <= mergeGap && now.Sub(e.Time) <= mergeSpan
	isSameOffset := next.Offset == e.Offset
	var canMerge bool
	switch e.Kind { //nolint:exhaustive // the other kinds are not in clientHistory.mergeable
	case Produced:
		canMerge = isInWindow && next.Offset >= e.End
	case Fetched:
		canMerge = isInWindow && next.Offset == e.End
	case Committed:
		// Some clients commit an unchanged offset every few seconds.
		canMerge = isSameOffset || (isInWindow && next.Offset > e.Offset)
	case ListedOffset, ReadCommit:
		canMerge = isSameOffset && gap <= repeatGap
	case Rejected, FoundCoordinator:
		canMerge = gap <= repeatGap
	case Deduplicated:
		canMerge = isInWindow && isSameOffset
	case Injected:
		// A fault rule may fire for every request. The test's other actions keep their order.
		canMerge = isInWindow && e.API != ""
	case Waiting:
		canMerge = true
	case Connected, CommittedTransaction, AbortedTransaction:
		canMerge = isInWindow && next.Cause == e.Cause
	}
	if !canMerge {
		return false
	}

	isNewWait := e.Kind == Waiting && (!isSameOffset || e.Time.Before(assignedAt))
	if isNewWait {
		e.Time = now
		e.Count = 0
	}
	if e.Kind == Waiting || e.Kind == Committed {
		e.Offset = next.Offset
	}
	e.Last = now
	e.Count++
	e.End = next.End
	e.Records += next.Records
	e.Bytes += next.Bytes
	e.Timestamp = next.Timestamp
	e.ReadCommitted = next.ReadCommitted
	e.Cause = cmp.Or(e.Cause, next.Cause)
	return true
}

// findOrAddClient returns the history of client, and updates its software.
func (s *Store) findOrAddClient(client *Client, now time.Time) *clientHistory {
	c := s.clients[client.Key()]
	if c == nil {
		c = &clientHistory{
			client:    Client{ID: strings.Clone(client.ID), Host: strings.Clone(client.Host)},
			pool:      s.freeSlot(now),
			mergeable: map[mergeKey]*Event{},
		}
		c.pool.clients = append(c.pool.clients, c)
		s.clients[c.client.Key()] = c
	}
	// A coordinator does not know the software of its members.
	isOtherSoftware := client.Software != c.client.Software || client.Version != c.client.Version
	if client.Software != "" && isOtherSoftware {
		const maxSoftwareBytes = 64
		c.client.Software = strings.Clone(CleanText(client.Software, maxSoftwareBytes))
		c.client.Version = strings.Clone(CleanText(client.Version, maxSoftwareBytes))
	}
	return c
}

// freeSlot returns the pool for a new client, after removing a client from it if it is full.
func (s *Store) freeSlot(now time.Time) *pool {
	p := &s.pools[0]
	if p.isFull() && now.Sub(p.idlestClient().lastActive) < idleRetention {
		p = &s.pools[1]
	}
	if p.isFull() {
		evicted := p.idlestClient()
		p.clients = slices.DeleteFunc(p.clients, func(c *clientHistory) bool { return c == evicted })
		p.bytes -= evicted.bytes()
		delete(s.clients, evicted.client.Key())
		s.droppedAt = evicted.lastActive
	}
	return p
}

func (p *pool) isFull() bool { return len(p.clients) == poolClients }

func (p *pool) idlestClient() *clientHistory {
	return slices.MinFunc(p.clients, func(a, b *clientHistory) int { return a.lastActive.Compare(b.lastActive) })
}

func (p *pool) largestClient() *clientHistory {
	return slices.MaxFunc(p.clients, func(a, b *clientHistory) int { return a.bytes() - b.bytes() })
}

func (c *clientHistory) bytes() int { return c.traffic.bytes + c.rare.bytes }

// endTransaction keeps later actions from extending the events of a transaction that has ended, so
// that the next one does not appear to have ended too. The cases are:
//   - A transaction that ends more than mergeGap after the previous one is separate.
//   - So are the first maxSeparateTransactions after a pause, as in a test.
//   - The others are merged. A busy producer therefore adds events no faster than without transactions.
func (c *clientHistory) endTransaction(transactionalID string, now time.Time) {
	pause := now.Sub(c.lastTransactionEnd)
	c.lastTransactionEnd = now
	if pause > mergeSpan {
		c.transactions = 0
	}
	c.transactions++
	if pause <= mergeGap && c.transactions > maxSeparateTransactions {
		return
	}
	for key := range c.mergeable {
		if key.transactionalID == transactionalID && key.kind != Rejected {
			delete(c.mergeable, key)
		}
	}
}

// extendEvent merges the action next into the newest event that it continues, and reports whether
// there is one.
func (c *clientHistory) extendEvent(next *Event, now time.Time) bool {
	for key := next.mergeKey(); key.rank < key.rankLimit(); key.rank++ {
		candidate := c.mergeable[key]
		if candidate == nil {
			break
		}
		if candidate.merge(next, now, c.assignedAt) {
			return true
		}
	}
	return false
}

// addMergeable gives e rank 0, and moves each older event of its key to the next rank, if any.
func (c *clientHistory) addMergeable(e *Event) {
	for key := e.mergeKey(); e != nil && key.rank < key.rankLimit(); key.rank++ {
		older := c.mergeable[key]
		c.mergeable[key] = e
		e = older
	}
}

// endMerging keeps later actions from extending the existing events, so that they appear after the next
// one. It exempts the kinds that a client can repeat without making progress.
func (c *clientHistory) endMerging() {
	for key := range c.mergeable {
		if key.kind != Rejected && key.kind != Waiting && key.kind != Injected {
			delete(c.mergeable, key)
		}
	}
}

// add appends a new event, and evicts those that then exceed a limit.
func (c *clientHistory) add(e *Event) {
	switch e.Kind { //nolint:exhaustive // the other kinds are mergeable
	case Joined, Subscribed, Rebalanced, Assigned, Left, InitializedProducer, CreatedTopic:
		c.endMerging()
	case Injected:
		c.endMerging()
		c.addMergeable(e)
	default:
		c.addMergeable(e)
	}
	if e.Kind == Assigned {
		c.assignedAt = e.Time
	}

	q := &c.rare
	if e.Kind.isTraffic() {
		q = &c.traffic
	}
	q.events = append(q.events, e)
	q.bytes += e.size()
	c.pool.bytes += e.size()

	for c.bytes() > clientBytes {
		c.evictEvent()
	}
	for c.pool.bytes > poolBytes {
		c.pool.largestClient().evictEvent()
	}
}

// evictEvent removes the oldest event of the larger queue.
func (c *clientHistory) evictEvent() {
	q := &c.traffic
	if c.rare.bytes > c.traffic.bytes {
		q = &c.rare
	}
	e := q.events[0]
	q.events[0] = nil
	q.events = q.events[1:]
	q.bytes -= e.size()
	c.pool.bytes -= e.size()
	for key := e.mergeKey(); key.rank < key.rankLimit(); key.rank++ {
		if c.mergeable[key] == e {
			delete(c.mergeable, key)
			break
		}
	}
	// Neither a map nor a slice releases memory when it shrinks, and the client may never grow again.
	c.evictions++
	if c.evictions > len(c.traffic.events)+len(c.rare.events) {
		c.evictions = 0
		c.mergeable = maps.Collect(maps.All(c.mergeable))
		c.traffic.events = slices.Clone(c.traffic.events)
		c.rare.events = slices.Clone(c.rare.events)
	}
	if e.Last.After(c.truncatedAt) {
		c.truncatedAt = e.Last
	}
}

// Snapshot returns a copy of all events, without Topics. It returns nil if s is nil.
func (s *Store) Snapshot() *Snapshot {
	if s == nil {
		return nil
	}
	snapshot := s.copyEvents()
	sortEvents(snapshot.Events)
	return snapshot
}

// SnapshotBytes estimates the size of the events of a Snapshot, in memory or as JSON. It returns 0 if s
// is nil.
func (s *Store) SnapshotBytes() (bytes int) {
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.clients {
		// The Store has these strings once, but JSON repeats them in each event.
		identityBytes := len(c.client.ID) + len(c.client.Host) + len(c.client.Software) + len(c.client.Version)
		bytes += c.bytes() + identityBytes*(len(c.traffic.events)+len(c.rare.events))
	}
	return bytes
}

func (s *Store) copyEvents() *Snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	snapshot := &Snapshot{Since: s.since, Now: s.now(), DroppedAt: s.droppedAt}
	count := 0
	for _, c := range s.clients {
		count += len(c.traffic.events) + len(c.rare.events)
	}
	snapshot.Events = make([]Event, 0, count)
	for _, c := range s.clients {
		for _, q := range []*queue{&c.traffic, &c.rare} {
			for _, stored := range q.events {
				e := *stored // Its slices are never modified.
				e.Client = c.client
				snapshot.Events = append(snapshot.Events, e)
			}
		}
		if !c.truncatedAt.IsZero() {
			snapshot.Truncations = append(snapshot.Truncations, Truncation{c.client, c.truncatedAt})
		}
	}
	return snapshot
}
