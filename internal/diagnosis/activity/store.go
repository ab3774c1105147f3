package activity

import (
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
)

const maxLibraries, maxSoftwareBytes = 4, 64

// Store retains a broker's recent events in about 8 MiB. It is safe for concurrent use. A nil *Store
// is disabled; callers on the produce and fetch paths test for that before they build an event.
type Store struct {
	node int32
	now  func() time.Time

	mu         sync.Mutex
	since      time.Time
	clients    map[ClientKey]*clientHistory
	pools      [2]pool
	lastID     uint64
	lastActive time.Time
	// connections holds the open connections.
	connections map[uint64]openConnection
	// droppedAt is the latest activity of the clients that were removed.
	droppedAt time.Time
}

type openConnection struct {
	client  ClientKey
	sinceMs int64 // The time of its first request.
}

type pool struct {
	clients []*clientHistory
	bytes   int
}

// clientHistory holds the events of one client. Traffic has its own queue, so that it does not
// displace the rare events that explain it.
type clientHistory struct {
	client        Client   // Without its software.
	libraries     []Client // The client with each software that it has used, up to maxLibraries.
	pool          *pool
	lastActive    time.Time
	traffic, rare queue
	// mergeable holds the events that the next action of their kind may extend. Each is in a queue.
	mergeable map[mergeKey]*Event
	// truncatedAt is the latest Event.Last among the evicted events.
	truncatedAt time.Time
	evictions   int // Since mergeable and the queues were last copied.

	// transactions counts the ended transactions since the last pause of more than mergeSpan.
	transactions       int
	lastTransactionEnd time.Time

	batches recentBatches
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
	connection                    uint64
	// detail is the timestamp of ListedOffset, a hash of the reason of Rejected without its digits, or a
	// hash of the reason of Injected.
	detail int64
}

func (e *Event) mergeKey() mergeKey {
	key := mergeKey{e.Kind, e.Group, e.Topic, e.TransactionalID, e.API, e.Error, e.Partition, e.Connection, 0}
	if e.Kind == Connected {
		key.connection = 0
		key.api = e.Client.Software
	}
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

// NewStore returns an empty Store for the broker with the given ID.
func NewStore(node int32, now func() time.Time) *Store {
	return &Store{
		node: node, now: now, since: now(),
		clients: map[ClientKey]*clientHistory{}, connections: map[uint64]openConnection{},
	}
}

// Record adds an action to the client's history. It retains no reference to e, and does not allocate
// if the action extends an earlier event.
func (s *Store) Record(e Event) { //nolint:gocritic // a copy does not escape to the heap
	s.RecordBatch(&e, Batch{})
}

// RecordBatch is like Record. If b is not zero, it is the batch of a Produced event from a producer without
// idempotence, and e gets CauseRetry if the client has sent that batch before.
func (s *Store) RecordBatch(e *Event, b Batch) {
	if s == nil {
		return
	}
	e.cleanNames()

	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	s.lastActive = now
	c := s.findOrAddClient(&e.Client, now)
	c.lastActive = now
	e.Client = c.intern(&e.Client)
	if e.Kind == Connected && e.Connection != 0 {
		s.connections[e.Connection] = openConnection{c.client.Key(), now.UnixMilli()}
	}
	if b != (Batch{}) && c.batches.add(e, b, s.connections[e.Connection].sinceMs, now) {
		e.Cause = CauseRetry
	}
	if e.API == "Produce" {
		c.batches.noteFailure(e, now)
	}
	if e.Kind == CommittedTransaction || e.Kind == AbortedTransaction {
		c.endTransaction(e.TransactionalID, now)
	}
	key := e.mergeKey()
	if e.Kind == Waiting {
		c.keepWaitBeforeJump(key, e.Offset)
	}
	if previous := c.mergeable[key]; previous != nil && previous.merge(e, now) {
		return
	}
	if e.Kind == Fetched {
		c.keepWaitBeforeJump(key, e.Offset)
	}

	s.lastID++
	stored := e.clone()
	stored.Node = s.node
	stored.ID = s.lastID
	stored.Time = now
	stored.Last = now
	stored.MovedAt = now
	stored.FirstOffset = e.Offset
	stored.LastOffset = e.Offset
	stored.Count = 1
	c.add(stored)
}

// Clear restarts the history. It keeps the events of groups, which a running consumer does not repeat, and the
// Waiting events, which it repeats only when its long poll has ended.
func (s *Store) Clear() {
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

	for _, old := range previous {
		for _, e := range old.rare.events {
			if e.Kind.isGroupEvent() || e.Kind == Waiting {
				c := s.findOrAddClient(&old.client, s.since)
				c.lastActive = old.lastActive
				c.add(e)
			}
		}
	}
}

// CloseConnection ends a connection that a Connected event has opened.
func (s *Store) CloseConnection(id uint64) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.connections, id)
}

// MarkDeleted sets Event.IsStale in the events of deleted topics.
func (s *Store) MarkDeleted(topics map[string]bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.clients {
		for _, e := range slices.Concat(c.traffic.events, c.rare.events) {
			if topics[e.Topic] {
				e.IsStale = true
				delete(c.mergeable, e.mergeKey())
			}
		}
	}
}

// MarkBrokerRemoved moves Snapshot.Since to the present, because the events of a broker that has left the cluster
// are lost, as after its restart.
func (s *Store) MarkBrokerRemoved() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.since = s.now()
}

// IsIdleFor reports whether the Store has recorded nothing in the last period d.
func (s *Store) IsIdleFor(d time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.now().Sub(s.lastActive) > d
}

// merge extends e by the action next, which has the same mergeKey, and reports whether it could:
//   - Produced and Discarded extend their range of offsets.
//   - Fetched either extends its range or repeats it, but never does both.
//   - Committed and Acknowledged take the new offset.
//   - Waiting starts again at a new offset.
//   - The other kinds are only counted.
func (e *Event) merge(next *Event, now time.Time) bool {
	gap := now.Sub(e.Last)
	isInWindow := gap <= mergeGap && now.Sub(e.Time) <= mergeSpan
	isSameOffset := next.Offset == e.Offset
	var canMerge bool
	switch e.Kind { //nolint:exhaustive // the other kinds are not in clientHistory.mergeable
	case Produced:
		canMerge = isInWindow && next.Offset >= e.End && next.Cause == e.Cause
	case Discarded:
		canMerge = next.Offset == e.End && next.Cause == e.Cause && next.Generation == e.Generation
	case Fetched:
		isRepeat := isSameOffset && e.Repeats == e.Count-1 && gap <= repeatGap
		isExtension := isInWindow && next.Offset == e.End && e.Repeats == 0
		canMerge = (isRepeat || isExtension) && next.ReadCommitted == e.ReadCommitted
	case Committed, Acknowledged:
		// Some clients commit an unchanged offset every few seconds. The ledger needs each reset.
		isProgress := isInWindow && next.Offset > e.Offset && !IsAdministrator(e.Client.ID)
		canMerge = (isSameOffset || isProgress) && next.Cause == e.Cause
	case ListedOffset, ReadCommit:
		canMerge = isSameOffset && gap <= repeatGap
	case Rejected, Throttled, FoundCoordinator:
		canMerge = gap <= repeatGap && next.Member == e.Member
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

	if next.Offset != e.LastOffset {
		e.MovedAt = now
		e.LastOffset = next.Offset
	}
	switch {
	case e.Kind == Waiting && !isSameOffset:
		e.Time = now
		e.Count = 0
		e.Offset = next.Offset
	case e.Kind == Committed || e.Kind == Acknowledged:
		e.Offset = next.Offset
	case e.Kind == Fetched && isSameOffset:
		e.Repeats++
		e.RepeatedEnd = max(e.RepeatedEnd, min(e.End, next.End))
	}
	e.Last = now
	e.Count++
	e.End = max(e.End, next.End)
	e.TimeoutMs = max(e.TimeoutMs, next.TimeoutMs)
	e.Records += next.Records
	e.Bytes += next.Bytes
	e.Timestamp = next.Timestamp
	e.ReadCommitted = next.ReadCommitted
	return true
}

// findOrAddClient returns the history of client.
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
	return c
}

// intern returns a copy of client that shares no memory with a request. It omits the software if the client has
// used too many. Unrelated programs can share a client ID, such as kcat and an application that uses librdkafka.
func (c *clientHistory) intern(client *Client) Client {
	known := c.client
	known.Software = Truncate(client.Software, maxSoftwareBytes)
	known.Version = Truncate(client.Version, maxSoftwareBytes)
	if i := slices.Index(c.libraries, known); i >= 0 {
		return c.libraries[i]
	}
	if known.Software == "" || len(c.libraries) == maxLibraries {
		return c.client
	}
	known.Software = strings.Clone(known.Software)
	known.Version = strings.Clone(known.Version)
	c.libraries = append(c.libraries, known)
	return known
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
		s.droppedAt = latest(s.droppedAt, evicted.lastActive)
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

// keepWaitBeforeJump keeps a connection's Waiting event at its offset if a fetch asks for another one to which no
// delivery has led. It may be the only sign of where the jump has started.
func (c *clientHistory) keepWaitBeforeJump(key mergeKey, offset int64) {
	key.kind = Fetched
	if fetched := c.mergeable[key]; fetched != nil && fetched.End == offset {
		return
	}
	key.kind = Waiting
	if waiting := c.mergeable[key]; waiting != nil && waiting.Offset != offset {
		delete(c.mergeable, key)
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
		c.mergeable[e.mergeKey()] = e
	default:
		c.mergeable[e.mergeKey()] = e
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
	if key := e.mergeKey(); c.mergeable[key] == e {
		delete(c.mergeable, key)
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

// Snapshot returns a copy of all events, without Topics and Groups. It returns nil if s is nil.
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
		identityBytes := len(c.client.ID) + len(c.client.Host) + 2*maxSoftwareBytes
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
	isConnected := map[ClientKey]bool{}
	for _, connection := range s.connections {
		isConnected[connection.client] = true
	}
	snapshot.Events = make([]Event, 0, count)
	for _, c := range s.clients {
		for _, q := range []*queue{&c.traffic, &c.rare} {
			for _, stored := range q.events {
				e := *stored // Its slices are never modified.
				_, e.IsOpen = s.connections[e.Connection]
				if e.Connection == 0 {
					e.IsOpen = isConnected[c.client.Key()]
				}
				snapshot.Events = append(snapshot.Events, e)
			}
		}
		if !c.truncatedAt.IsZero() {
			snapshot.Truncations = append(snapshot.Truncations, Truncation{c.client, c.truncatedAt})
		}
	}
	return snapshot
}
