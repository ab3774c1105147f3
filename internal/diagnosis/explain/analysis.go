// Package explain says where an application's records stop (docs/design/test-kit.md). It gives each reader of a topic a
// [State] with one fact and at most one remedy, and reports a few kinds of [Finding]. It asserts no cause.
//
// Each state and count derives from a [Ledger] of the offsets that were written, sent and committed.
//
// It consists of pure functions of an activity.Snapshot, so the CLI, the console, the test fixtures and the
// development terminal agree, and a result reveals nothing that the snapshot does not. Members, commits and log
// ends come from the snapshot's current state. Its events add only times and deliveries, so a restart or an
// eviction makes a result less detailed, but never false.
package explain

import (
	"cmp"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"time"

	"minikafka/internal/diagnosis/activity"
)

// Analysis is a snapshot with its events related to groups and partitions.
type Analysis struct {
	*activity.Snapshot

	groups   map[string]*group
	byClient map[activity.ClientKey][]*activity.Event
	writes   map[partitionKey][]*activity.Event // The Produced events.
	fetchers []*fetcher                         // In the order of their first fetch.
	streamOf map[*activity.Event]*stream        // By Fetched or Waiting event.
	unlinked map[partitionKey][]*stream         // The streams that fetch for no known group.
	// jumps holds the events that can explain a jump to another offset: ListedOffset, and OFFSET_OUT_OF_RANGE.
	jumps map[activity.ClientKey][]*activity.Event
	// deleted holds the time of each topic's last stale event, which precedes its deletion.
	deleted map[string]time.Time
	// transactionEnds holds the CommittedTransaction and AbortedTransaction events by transactional ID.
	transactionEnds map[string][]*activity.Event
	fallingBehind   map[readerKey]string // See MarkFallingBehind.
	uses            map[topicUse]bool
	isWritten       map[string]bool // By topic.
	// clockSkew is the time by which the events of different brokers may be out of order. It is 0 for one broker.
	clockSkew time.Duration
}

type partitionKey struct {
	topic     string
	partition int32
}

// topicUse relates a topic to a group that has subscribed to it, to a transactional ID that has written or read it,
// or to a client that has used it with an API.
type topicUse struct{ topic, group, transactionalID, clientID, api string }

func partitionOf(e *activity.Event) partitionKey { return partitionKey{e.Topic, e.Partition} }

// group is the state and the history of a group. The state has only a name if the group does not exist.
type group struct {
	activity.Group
	exists     bool
	events     []*activity.Event // The Joined, Subscribed, Rebalanced, Assigned and Left events.
	deletions  []*activity.Event // The DeletedOffsets events, and the commits of negative offsets.
	partitions map[partitionKey]*progress
	clients    map[activity.ClientKey]bool // The clients that were members, or have committed.
	lastFetch  *activity.Event             // In any partition, or nil.
	lastActive time.Time

	hasMixedSubscriptions bool
	lacksAssignment       bool // See findUnknownDeparture.
	keepsOwnOffsets       bool // See continuesPredecessor.
}

// progress is the history of one reader in one partition. Its slices are in the snapshot's order.
type progress struct {
	commits  []*activity.Event // The Committed or Acknowledged events, without those of aborted transactions.
	resets   []*activity.Event // The commits of clients that do not read for the group.
	discards []*activity.Event // The Discarded events.
	reads    []*activity.Event // The ReadCommit events.
	owners   []*ownership
	streams  []*stream
	// tied holds the streams that belong either to this reader or to another with the same client ID.
	tied []*stream
}

// fetcher is a connection that fetches, or a member of a share group.
type fetcher struct {
	client      activity.Client
	node        int32
	isOpen      bool
	first, last time.Time
	// firstDelivery and lastDelivery are the times of the fetches that have returned new records. deliveries is the
	// highest number of those in one partition.
	firstDelivery, lastDelivery time.Time
	deliveries                  int64
	streams                     map[partitionKey]*stream
	// groups holds the groups for which it may fetch, by name. It is linked if there is exactly one.
	groups []*group
}

// stream holds the Fetched and Waiting events of one fetcher in one partition.
type stream struct {
	*fetcher
	events []*activity.Event
	latest *activity.Event // The event with the last fetch.
	unread *activity.Event // See dropUnreadResponse.
	served int64           // The number of fetches that have returned new records.
}

// Recover turns a panic into an error. A goroutine of a broker must defer it before it uses this package,
// because a defect in an explanation must not end the broker.
func Recover(err *error) {
	if value := recover(); value != nil {
		*err = fmt.Errorf("panic while explaining the clients' activity: %v\n%s", value, debug.Stack())
	}
}

// Analyze relates the events of s to each other. It does not modify s.
func Analyze(s *activity.Snapshot) *Analysis {
	a := &Analysis{
		Snapshot:        s,
		groups:          map[string]*group{},
		byClient:        map[activity.ClientKey][]*activity.Event{},
		writes:          map[partitionKey][]*activity.Event{},
		streamOf:        map[*activity.Event]*stream{},
		unlinked:        map[partitionKey][]*stream{},
		jumps:           map[activity.ClientKey][]*activity.Event{},
		deleted:         map[string]time.Time{},
		fallingBehind:   map[readerKey]string{},
		uses:            map[topicUse]bool{},
		isWritten:       map[string]bool{},
		transactionEnds: map[string][]*activity.Event{},
	}
	for i := range s.Events {
		a.indexTransactionsAndUses(&s.Events[i])
	}
	for i := range s.Groups {
		g := a.groupNamed(s.Groups[i].Name)
		g.Group = s.Groups[i]
		g.exists = true
		for _, topic := range g.Topics {
			a.uses[topicUse{topic: topic, group: g.Name}] = true
		}
	}
	fetchers := map[fetcherKey]*fetcher{}
	for i := range s.Events {
		e := &s.Events[i]
		if e.Node != s.Events[0].Node {
			a.clockSkew = 100 * time.Millisecond
		}
		a.byClient[e.Client.Key()] = append(a.byClient[e.Client.Key()], e)
		switch {
		case e.IsStale:
			a.deleted[e.Topic] = later(a.deleted[e.Topic], e.Last)
		case e.Kind == activity.Produced:
			a.writes[partitionOf(e)] = append(a.writes[partitionOf(e)], e)
			a.isWritten[e.Topic] = true
		case e.Kind == activity.Fetched || e.Kind == activity.Waiting:
			a.addFetch(e, fetchers)
		case e.Kind == activity.ListedOffset || e.Error == "OFFSET_OUT_OF_RANGE":
			a.jumps[e.Client.Key()] = append(a.jumps[e.Client.Key()], e)
		case e.Group != "":
			a.groupNamed(e.Group).addEvent(e)
		}
	}
	a.linkFetchers()
	for _, g := range a.groups {
		g.hasMixedSubscriptions = g.findMixedSubscriptions()
		g.lacksAssignment = g.findUnknownDeparture()
		for key, p := range g.partitions {
			g.keepsOwnOffsets = g.keepsOwnOffsets || (len(g.Offsets) == 0 && a.continuesPredecessor(p))
			p.commits = slices.DeleteFunc(p.commits, a.isAborted)
			p.resets = a.findResets(g, key)
		}
	}
	return a
}

func (a *Analysis) indexTransactionsAndUses(e *activity.Event) {
	switch {
	case e.Kind == activity.CommittedTransaction || e.Kind == activity.AbortedTransaction:
		a.transactionEnds[e.TransactionalID] = append(a.transactionEnds[e.TransactionalID], e)
	case e.Kind == activity.Produced:
		a.uses[topicUse{topic: e.Topic, transactionalID: e.TransactionalID}] = e.TransactionalID != ""
		a.uses[topicUse{topic: e.Topic, clientID: e.Client.ID, api: "Produce"}] = true
	case e.Kind == activity.Committed && e.TransactionalID != "":
		a.uses[topicUse{topic: e.Topic, transactionalID: e.TransactionalID}] = true
	case e.Kind == activity.Fetched || e.Kind == activity.Waiting:
		a.uses[topicUse{topic: e.Topic, clientID: e.Client.ID, api: "Fetch"}] = true
	case e.Kind == activity.Subscribed:
		for _, t := range e.Topics {
			a.uses[topicUse{topic: t.Topic, group: e.Group}] = true
		}
	}
}

// concerns reports whether an event names a topic, or names none but has a group, a transactional ID or a throttled
// client that uses it.
func (a *Analysis) concerns(e *activity.Event, topic string) bool {
	if e.Topic != "" || len(e.Topics) > 0 {
		return hasTopic(e, topic)
	}
	if e.Kind == activity.Throttled && e.Group == "" {
		return a.uses[topicUse{topic: topic, clientID: e.Client.ID, api: e.API}]
	}
	return a.uses[topicUse{topic: topic, group: e.Group}] ||
		a.uses[topicUse{topic: topic, transactionalID: e.TransactionalID}]
}

// isAborted reports whether e is known to be part of a transaction that was then aborted.
func (a *Analysis) isAborted(e *activity.Event) bool {
	for _, end := range a.transactionEnds[e.TransactionalID] {
		if !end.Last.Before(e.Last) { // If it has started earlier, it stands for several transactions.
			return end.Kind == activity.AbortedTransaction && !end.Time.Before(e.Last) && e.Count == 1
		}
	}
	return false
}

// findResets returns the commits of administrators, and of other clients that are no members and do not fetch.
func (a *Analysis) findResets(g *group, key partitionKey) (resets []*activity.Event) {
	p := g.partitions[key]
	isManual := func(o *ownership) bool { return o.member == "" && o.fetchers != nil }
	hasOnlyMembers := g.lastEvent(activity.Joined) != nil && !slices.ContainsFunc(p.owners, isManual)
	streams := slices.Concat(p.streams, p.tied, a.unlinked[key])
	for _, e := range p.commits {
		isByReader := e.Member != "" || e.TransactionalID != "" || e.Cause == activity.CauseConsumed
		if e.Kind != activity.Committed || isByReader {
			continue
		}
		isSender := func(s *stream) bool { return s.client.Key() == e.Client.Key() }
		mayFetch := len(a.Missing) > 0 ||
			slices.ContainsFunc(streams, isSender)
		if activity.IsAdministrator(e.Client.ID) || hasOnlyMembers || !mayFetch {
			resets = append(resets, e)
		}
	}
	return resets
}

func (a *Analysis) groupNamed(name string) *group {
	if a.groups[name] == nil {
		a.groups[name] = &group{
			Group:      activity.Group{Name: name},
			partitions: map[partitionKey]*progress{},
			clients:    map[activity.ClientKey]bool{},
		}
	}
	return a.groups[name]
}

// lastEvent returns the group's last event of a kind, or nil.
func (g *group) lastEvent(kind activity.Kind) *activity.Event {
	return findLast(g.events, func(e *activity.Event) bool { return e.Kind == kind })
}

// lastDeletion returns the last deletion of the group's offsets in a topic, or nil.
func (g *group) lastDeletion(topic string) *activity.Event {
	return findLast(g.deletions, func(e *activity.Event) bool { return hasTopic(e, topic) })
}

func hasTopic(e *activity.Event, topic string) bool {
	return e.Topic == topic || slices.Contains(topicNames(e), topic)
}

func (g *group) subscribesTo(topic string) bool { return slices.Contains(g.Topics, topic) }

func (g *group) progressIn(p partitionKey) *progress {
	if g.partitions[p] == nil {
		g.partitions[p] = &progress{}
	}
	return g.partitions[p]
}

func (g *group) addEvent(e *activity.Event) {
	switch e.Kind { //nolint:exhaustive // the other kinds change nothing in a group
	case activity.ReadCommit: // Tools send it too.
		p := g.progressIn(partitionOf(e))
		p.reads = append(p.reads, e)
		return
	case activity.DeletedOffsets:
		g.deletions = append(g.deletions, e)
		return
	case activity.Committed, activity.Acknowledged:
		p := g.progressIn(partitionOf(e))
		if e.Offset < 0 { // KafkaJS resets a group that way.
			g.deletions = append(g.deletions, e)
		} else {
			p.commits = append(p.commits, e)
		}
	case activity.Discarded:
		p := g.progressIn(partitionOf(e))
		p.discards = append(p.discards, e)
	case activity.Joined, activity.Subscribed, activity.Rebalanced, activity.Assigned, activity.Left:
		g.events = append(g.events, e)
	default:
		return
	}
	g.clients[e.Client.Key()] = true
	g.lastActive = later(g.lastActive, e.Last)
}

type fetcherKey struct {
	node          int32
	connection    uint64
	client        activity.ClientKey
	group, member string
}

func (a *Analysis) addFetch(e *activity.Event, fetchers map[fetcherKey]*fetcher) {
	key := fetcherKey{e.Node, e.Connection, e.Client.Key(), e.Group, e.Member}
	f := fetchers[key]
	if f == nil {
		f = &fetcher{client: e.Client, node: e.Node, first: e.Time, streams: map[partitionKey]*stream{}}
		fetchers[key] = f
		a.fetchers = append(a.fetchers, f)
	}
	f.isOpen = e.IsOpen
	f.last = later(f.last, e.Last)

	s := f.streams[partitionOf(e)]
	if s == nil {
		s = &stream{fetcher: f, latest: e}
		f.streams[partitionOf(e)] = s
		if e.Group != "" {
			f.groups = []*group{a.groupNamed(e.Group)}
			p := f.groups[0].progressIn(partitionOf(e))
			p.streams = append(p.streams, s)
		}
	}
	s.events = append(s.events, e)
	if !e.Last.Before(s.latest.Last) {
		s.latest = e
	}
	if e.Kind == activity.Fetched {
		s.served += e.Count - e.Repeats
		f.deliveries = max(f.deliveries, s.served)
		f.firstDelivery, f.lastDelivery = cmp.Or(f.firstDelivery, e.Time), later(f.lastDelivery, e.MovedAt)
	}
	a.streamOf[e] = s
}

// reach returns the offset after the last delivery, or that of a later fetch which has found nothing.
func (s *stream) reach() int64 { return max(s.latest.LastOffset, s.latest.End) }

// groupNames returns the groups for which a stream may fetch. s may be nil.
func (s *stream) groupNames() (names []string) {
	if s != nil {
		for _, g := range s.groups {
			names = append(names, g.Name)
		}
	}
	return names
}

// horizon returns the time from which the history has all events of the selected clients.
func (a *Analysis) horizon(isSelected func(activity.ClientKey) bool) time.Time {
	if len(a.Missing) > 0 || a.Since.IsZero() {
		return a.Now
	}
	t := later(a.Since, a.DroppedAt)
	for _, truncation := range a.Truncations {
		if isSelected(truncation.Client.Key()) {
			t = later(t, truncation.Until)
		}
	}
	return t
}

func anyClient(activity.ClientKey) bool { return true }

// isMissing reports whether a topic is known not to exist.
func (a *Analysis) isMissing(topic string) bool {
	_, exists := a.Topics[topic]
	return a.Topics != nil && !exists
}

// hasAllGroups reports whether each group of the cluster is in the snapshot.
func (a *Analysis) hasAllGroups() bool {
	return !a.Since.IsZero() && len(a.Missing) == 0 && !a.IsFiltered && !a.OmitsUncheckedNames
}

// findLast returns the last item that matches, or nil.
func findLast[T any](items []*T, matches func(*T) bool) *T {
	for _, item := range slices.Backward(items) {
		if matches(item) {
			return item
		}
	}
	return nil
}

// sortedValues returns the values of m in the order of their keys.
func sortedValues[V any](m map[string]V) (values []V) {
	for _, key := range slices.Sorted(maps.Keys(m)) {
		values = append(values, m[key])
	}
	return values
}

func byLast(a, b *activity.Event) int { return a.Last.Compare(b.Last) }

// covers reports whether offset is in the range of a Produced or Fetched event.
func covers(e *activity.Event, offset int64) bool { return e.Offset <= offset && offset < e.End }

// isOwnClient reports whether a client is the CLI or another part of Mini Kafka.
func isOwnClient(c activity.Client) bool {
	return c.ID == "minikafka" || activity.IsOwnClient(c.ID)
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
