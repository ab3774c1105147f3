// Package explain derives a timeline and findings about an application's mistakes from the activity
// that brokers have recorded (ADR 0070). It consists of pure functions of an activity.Snapshot, so the
// CLI, the console, the test fixtures and the broker's log agree, and a result reveals nothing that
// the snapshot does not.
//
// A broker sees fetches, not processing, and Fetch and ListOffsets name no group. [Analyze] relates
// them to a group through the client ID, the host and the assignment at the time. Where several
// groups match, it relates them to none. A rule reports nothing when its evidence is missing.
package explain

import (
	"cmp"
	"maps"
	"slices"
	"sort"
	"strings"
	"time"

	"minikafka/internal/spec/activity"
)

// Analysis is a snapshot with its events related to groups, members and partitions.
type Analysis struct {
	*activity.Snapshot

	groups map[string]*group
	// byClient holds each client's events in the snapshot's order.
	byClient map[activity.ClientKey][]*activity.Event
	// members holds each client's members in the order of their first event.
	members map[activity.ClientKey][]*member
	// assignments holds the assignments of each client's members in the order of their start.
	assignments map[activity.ClientKey][]*assignment
	// truncatedAt holds Snapshot.Truncations by client.
	truncatedAt map[activity.ClientKey]time.Time
	readers     map[readerKey]*reader
	logs        map[partitionKey]*logHistory
	// candidates holds the groups for which a fetch may have been sent: a Fetched or Waiting event, or
	// a rejected Fetch.
	candidates map[*activity.Event][]string
	// starts holds the start that follows a ReadCommit event.
	starts map[*activity.Event]*start
	// repeated holds the Fetched events that probably deliver an offset to a group again.
	repeated map[*activity.Event]bool
	// faults holds the Injected events of fault rules, in the snapshot's order.
	faults []*activity.Event

	// selector is that of the current call of Findings, which works on a copy of the Analysis.
	selector Selector
	// omitsCommands is true in Report. A command would go to the default broker, not to that of the test.
	omitsCommands bool
}

// partitionKey identifies a partition.
type partitionKey struct {
	topic     string
	partition int32
}

func partitionOf(e *activity.Event) partitionKey { return partitionKey{e.Topic, e.Partition} }

func comparePartitions(a, b partitionKey) int {
	return cmp.Or(strings.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition))
}

// group is what the history has of one group.
type group struct {
	name       string
	members    []*member // In the order of their first event, including those that have left.
	liveCount  int       // The number of members that have not left.
	clients    map[activity.ClientKey]bool
	rebalances []*activity.Event
	partitions map[partitionKey]*progress
}

// member holds the latest event of each kind for one member ID. Each may be nil.
type member struct {
	id                                 string
	client                             activity.Client
	since                              time.Time // The time of its first event.
	joined, subscribed, assigned, left *activity.Event
	assignment                         *assignment
}

// progress is a group's consumption of one partition. Its slices are in the snapshot's order.
type progress struct {
	log          *logHistory
	starts       []*start
	deliveries   []delivery
	deliveredEnd int64 // The highest End in deliveries.
	commits      []*activity.Event
	// isAmbiguous is true if a fetch may have been for this group or for another consumer, so that
	// deliveries may be incomplete.
	isAmbiguous bool
	// otherFetch is the last Fetched event that was probably sent by a consumer without a group, or nil.
	otherFetch *activity.Event
}

// delivery is a Fetched event, with the assignment under which it was sent.
type delivery struct {
	*activity.Event
	owner *assignment
}

// assignment is a period in which a client consumes some partitions for a group.
type assignment struct {
	group    string
	member   *member                    // Nil for a manual assignment.
	topics   []activity.TopicPartitions // Sorted. Nil for a manual assignment.
	from, to time.Time                  // to is zero while the assignment is current.
}

type readerKey struct {
	client    activity.ClientKey
	partition partitionKey
}

// reader holds one client's reads of one partition.
type reader struct {
	// lastFetch is the Fetched or Waiting event that has continued longest, or nil.
	lastFetch *activity.Event
	// fetchedAt holds the last time of a fetch at each offset.
	fetchedAt map[int64]time.Time
	listings  []*activity.Event // ListedOffset events.
	// manual has an assignment for each time that the client has asked for the committed offset of a
	// group without being its member. Each lasts until the next.
	manual []*assignment
}

// logHistory holds the writes to a partition since its topic was last created.
type logHistory struct {
	writes []*activity.Event // Produced events.
	// visible omits the writes that may be part of an aborted transaction.
	visible      []*activity.Event
	deliveredEnd int64 // The highest End of a Fetched event.
}

// start is the position from which a consumer reads a partition, and the reason for it.
type start struct {
	read   *activity.Event // The ReadCommit event.
	offset int64
	// listed is the ListedOffset event that has chosen offset, or nil if offset was committed.
	listed *activity.Event
}

// Analyze relates the events of s to each other. It does not modify s.
func Analyze(s *activity.Snapshot) *Analysis {
	a := analyzeMembers(s)
	lastAbort := map[string]time.Time{} // By transactional ID.
	for i := range s.Events {
		e := &s.Events[i]
		a.addToReader(e)
		if e.Kind == activity.AbortedTransaction {
			lastAbort[e.TransactionalID] = later(lastAbort[e.TransactionalID], e.Last)
		}
	}
	for i := range s.Events {
		e := &s.Events[i]
		switch e.Kind { //nolint:exhaustive // the other kinds do not concern a position
		case activity.Produced:
			a.addWrite(e, lastAbort[e.TransactionalID])
		case activity.ReadCommit:
			a.addStart(e)
		case activity.Committed:
			p := a.progressOf(e.Group, e)
			p.commits = append(p.commits, e)
		case activity.Waiting:
			a.candidates[e] = groupNames(a.ownersAt(e, e.Last))
		case activity.Fetched:
			a.addDelivery(e)
		case activity.Rejected:
			a.addRejection(e)
		}
	}
	a.forgetDeletedLogs()
	return a
}

// analyzeMembers returns an Analysis with only the members and rebalances of each group. It takes
// linear time.
func analyzeMembers(s *activity.Snapshot) *Analysis {
	a := &Analysis{
		Snapshot:    s,
		groups:      map[string]*group{},
		byClient:    map[activity.ClientKey][]*activity.Event{},
		members:     map[activity.ClientKey][]*member{},
		assignments: map[activity.ClientKey][]*assignment{},
		truncatedAt: map[activity.ClientKey]time.Time{},
		readers:     map[readerKey]*reader{},
		logs:        map[partitionKey]*logHistory{},
		candidates:  map[*activity.Event][]string{},
		starts:      map[*activity.Event]*start{},
		repeated:    map[*activity.Event]bool{},
	}
	for _, t := range s.Truncations {
		a.truncatedAt[t.Client.Key()] = later(a.truncatedAt[t.Client.Key()], t.Until)
	}
	type memberKey struct{ group, id string }
	members := map[memberKey]*member{}
	for i := range s.Events {
		e := &s.Events[i]
		a.byClient[e.Client.Key()] = append(a.byClient[e.Client.Key()], e)
		if e.Kind == activity.Injected && e.API != "" {
			a.faults = append(a.faults, e)
		}
		switch e.Kind { //nolint:exhaustive // the other kinds do not change a group's members
		case activity.Rebalanced:
			g := a.groupNamed(e.Group)
			g.rebalances = append(g.rebalances, e)
		case activity.Joined, activity.Subscribed, activity.Assigned, activity.Left:
			// A member of a consumer group (KIP-848) keeps its ID when it joins again.
			key := memberKey{e.Group, e.Member}
			m := members[key]
			if m == nil || m.left != nil {
				m = &member{id: e.Member, client: e.Client, since: e.Time}
				members[key] = m
				a.members[e.Client.Key()] = append(a.members[e.Client.Key()], m)
				g := a.groupNamed(e.Group)
				g.members = append(g.members, m)
				g.liveCount++
				g.clients[e.Client.Key()] = true
			}
			a.applyMemberEvent(m, e)
		}
	}
	return a
}

func (a *Analysis) applyMemberEvent(m *member, e *activity.Event) {
	endsAssignment := e.Kind == activity.Assigned || e.Kind == activity.Left
	if endsAssignment && m.assignment != nil {
		m.assignment.to = e.Time
	}
	switch e.Kind { //nolint:exhaustive // only the events of a member
	case activity.Joined:
		m.joined = e
	case activity.Subscribed:
		m.subscribed = e
	case activity.Left:
		m.left = e
		a.groups[e.Group].liveCount--
	case activity.Assigned:
		m.assigned = e
		m.assignment = &assignment{group: e.Group, member: m, topics: e.Topics, from: e.Time}
		a.assignments[e.Client.Key()] = append(a.assignments[e.Client.Key()], m.assignment)
	}
}

func (a *Analysis) groupNamed(name string) *group {
	if a.groups[name] == nil {
		a.groups[name] = &group{
			name: name, clients: map[activity.ClientKey]bool{}, partitions: map[partitionKey]*progress{},
		}
	}
	return a.groups[name]
}

// progressOf returns a group's progress on the current log of the partition of e.
func (a *Analysis) progressOf(groupName string, e *activity.Event) *progress {
	g, key := a.groupNamed(groupName), partitionOf(e)
	log := a.historyOf(key)
	if g.partitions[key] == nil || g.partitions[key].log != log {
		g.partitions[key] = &progress{log: log}
	}
	return g.partitions[key]
}

func (a *Analysis) historyOf(key partitionKey) *logHistory {
	if a.logs[key] == nil {
		a.logs[key] = &logHistory{}
	}
	return a.logs[key]
}

// addWrite adds a Produced event to its log. No event reports the deletion of a topic, but a log
// has been replaced if offset 0 is written again.
func (a *Analysis) addWrite(e *activity.Event, lastAbort time.Time) {
	log := a.historyOf(partitionOf(e))
	if e.Offset == 0 && len(log.writes) > 0 {
		// Concurrent appends can be recorded in either order.
		first := log.writes[0]
		if first.Offset == 0 || e.Time.Sub(first.Time) > time.Second {
			log = &logHistory{}
			a.logs[partitionOf(e)] = log
		}
	}
	log.writes = append(log.writes, e)
	if e.Time.After(lastAbort) {
		log.visible = append(log.visible, e)
	}
}

// forgetDeletedLogs removes the groups' progress on the logs that no longer exist. Tests delete and
// create the same topic, and its earlier offsets say nothing about the new one.
func (a *Analysis) forgetDeletedLogs() {
	maps.DeleteFunc(a.logs, func(key partitionKey, history *logHistory) bool {
		log, isKnown := a.logOf(key)
		return a.isMissing(key.topic) || (isKnown && log.HighWatermark < history.deliveredEnd)
	})
	for _, g := range a.groups {
		maps.DeleteFunc(g.partitions, func(key partitionKey, p *progress) bool { return p.log != a.logs[key] })
	}
}

// addToReader adds e to the reader of its client and partition, if it is a read.
func (a *Analysis) addToReader(e *activity.Event) {
	if !isFetch(e) && e.Kind != activity.ListedOffset && e.Kind != activity.ReadCommit {
		return
	}
	r := a.readerOf(e)
	if r == nil {
		r = &reader{fetchedAt: map[int64]time.Time{}}
		a.readers[readerKey{e.Client.Key(), partitionOf(e)}] = r
	}

	switch {
	case isFetch(e):
		r.fetchedAt[e.Offset] = later(r.fetchedAt[e.Offset], e.Last)
		if r.lastFetch == nil || !e.Last.Before(r.lastFetch.Last) {
			r.lastFetch = e
		}
	case e.Kind == activity.ListedOffset:
		r.listings = append(r.listings, e)
	default:
		// All commands of the CLI have one client ID, and several of them show committed offsets.
		g := a.groups[e.Group]
		if isOwnClient(e.Client) || (g != nil && g.clients[e.Client.Key()]) {
			return
		}
		if previous := lastOf(r.manual); previous != nil {
			previous.to = e.Time
		}
		r.manual = append(r.manual, &assignment{group: e.Group, from: e.Time})
	}
}

// readerOf returns the reader of the client and partition of e. It is nil unless e is a read.
func (a *Analysis) readerOf(e *activity.Event) *reader {
	return a.readers[readerKey{e.Client.Key(), partitionOf(e)}]
}

func isFetch(e *activity.Event) bool { return e.Kind == activity.Fetched || e.Kind == activity.Waiting }

func (as *assignment) has(p partitionKey) bool {
	i, hasTopic := slices.BinarySearchFunc(as.topics, p.topic, func(t activity.TopicPartitions, name string) int {
		return strings.Compare(t.Topic, name)
	})
	if !hasTopic {
		return false
	}
	_, hasPartition := slices.BinarySearch(as.topics[i].Partitions, p.partition)
	return hasPartition
}

// maxOwners limits the groups that are named as the possible senders of a fetch.
const maxOwners = 16

// ownersAt returns an assignment for each group for which the client of the read e consumes its
// partition at time t. A member's assignment takes precedence over a manual one, which may be only
// a query.
func (a *Analysis) ownersAt(e *activity.Event, t time.Time) (owners []*assignment) {
	for _, as := range startedBy(a.assignments[e.Client.Key()], t) {
		hasEnded := !as.to.IsZero() && t.After(as.to)
		if hasEnded || !as.has(partitionOf(e)) {
			continue
		}
		owners = slices.DeleteFunc(owners, func(other *assignment) bool { return other.group == as.group })
		owners = append(owners, as)
		if len(owners) == maxOwners {
			break
		}
	}
	if manual := lastOf(startedBy(a.readerOf(e).manual, t)); len(owners) == 0 && manual != nil {
		return []*assignment{manual}
	}
	return owners
}

// startedBy returns the assignments that have started at or before t.
func startedBy(assignments []*assignment, t time.Time) []*assignment {
	return assignments[:sort.Search(len(assignments), func(i int) bool { return assignments[i].from.After(t) })]
}

func groupNames(assignments []*assignment) (names []string) {
	for _, as := range assignments {
		names = append(names, as.group)
	}
	slices.Sort(names)
	return names
}

// addDelivery adds a Fetched event to its group. The cases are:
//   - It is from a share group, or from no group: there is no progress to record.
//   - Several groups match: the progress of each is ambiguous.
//   - It repeats a delivery, but may be from another program with the same client ID, such as kcat beside
//     an application that uses librdkafka: the progress is ambiguous.
//   - Otherwise it is a delivery to the only group that matches.
func (a *Analysis) addDelivery(e *activity.Event) {
	log := a.historyOf(partitionOf(e))
	log.deliveredEnd = max(log.deliveredEnd, e.End)
	if e.Group != "" { // A share group has no position, and redelivers by design.
		a.candidates[e] = []string{e.Group}
		return
	}
	owners := a.ownersAt(e, e.Time)
	a.candidates[e] = groupNames(owners)
	if len(owners) != 1 {
		for _, owner := range owners {
			a.progressOf(owner.group, e).isAmbiguous = true
		}
		return
	}

	p := a.progressOf(owners[0].group, e)
	if e.Offset < p.deliveredEnd {
		previous := p.lastDeliveryOf(e.Offset)
		a.repeated[e] = previous != nil
		if previous != nil && a.mayBeOtherConsumer(p, previous, e) {
			p.isAmbiguous = true
			p.otherFetch = e
			return
		}
	}
	p.deliveredEnd = max(p.deliveredEnd, e.End)
	p.deliveries = append(p.deliveries, delivery{e, owners[0]})
}

// lastDeliveryOf returns the last Fetched event whose range has offset, or nil.
func (p *progress) lastDeliveryOf(offset int64) *activity.Event {
	for _, d := range slices.Backward(p.deliveries) {
		if covers(d.Event, offset) {
			return d.Event
		}
	}
	return nil
}

// mayBeOtherConsumer reports whether the fetch e, which repeats the delivery previous, looks like that of a
// consumer without a group. The cases are:
//   - The group has just started at that offset, so the fetch is its own.
//   - The fetch continues an earlier one of such a consumer.
//   - The client has just listed the offset. A member that retries a record knows its offset.
func (a *Analysis) mayBeOtherConsumer(p *progress, previous, e *activity.Event) bool {
	isJustBefore := func(request *activity.Event) bool {
		return request.Last.After(previous.Time) && e.Time.Sub(request.Last) <= maxResetDelay
	}
	s := lastOf(p.starts)
	if s != nil && s.offset == e.Offset && isJustBefore(s.read) {
		return false
	}
	if p.otherFetch != nil && p.otherFetch.End == e.Offset {
		return true
	}
	return slices.ContainsFunc(a.readerOf(e).listingsUntil(e.Time), func(listed *activity.Event) bool {
		return listed.Offset == e.Offset && isJustBefore(listed)
	})
}

// listingsUntil returns the last few ListedOffset events that have started at or before t.
func (r *reader) listingsUntil(t time.Time) []*activity.Event {
	const maxListings = 8
	end := sort.Search(len(r.listings), func(i int) bool { return r.listings[i].Time.After(t) })
	return r.listings[max(0, end-maxListings):end]
}

// addRejection relates a rejected Fetch to the group in which its client subscribes to the topic at the
// time, if there is exactly one.
func (a *Analysis) addRejection(e *activity.Event) {
	if e.API != "Fetch" || e.Group != "" {
		return
	}
	var groups []string
	for _, m := range a.members[e.Client.Key()] {
		isMember := !m.since.After(e.Last) && !a.lastSeen(m).Before(e.Time)
		if !isMember {
			continue
		}
		// Only the assignment has the topics that match a pattern.
		for _, evidence := range []*activity.Event{m.subscribed, m.assigned} {
			if evidence != nil && listsTopic(evidence, e.Topic) {
				groups = append(groups, evidence.Group)
			}
		}
	}
	groups = slices.Compact(groups)
	if len(groups) == 1 {
		a.candidates[e] = groups
	}
}

// listsTopic reports whether a Subscribed or Assigned event has a topic.
func listsTopic(e *activity.Event, topic string) bool {
	return slices.ContainsFunc(e.Topics, func(t activity.TopicPartitions) bool { return t.Topic == topic })
}

// covers reports whether offset is in the range of a Produced or Fetched event.
func covers(e *activity.Event, offset int64) bool { return e.Offset <= offset && offset < e.End }

// maxResetDelay is the longest time between a consumer's OffsetFetch and its ListOffsets request.
const maxResetDelay = 10 * time.Second

// addStart determines where the sender of a ReadCommit event has started, and records nothing if that
// is unknown. The cases are:
//   - It has not fetched the partition since: it may be a tool, or has not started yet.
//   - An offset is committed: it starts there if it has fetched from there.
//   - Otherwise it has listed an offset and fetched from there.
func (a *Analysis) addStart(read *activity.Event) {
	s := &start{read: read, offset: read.Offset}
	if read.Offset < 0 {
		s.listed = a.findReset(read)
		if s.listed == nil {
			return
		}
		s.offset = s.listed.Offset
	}
	if a.readerOf(read).fetchedAt[s.offset].Before(read.Time) {
		return
	}
	a.starts[read] = s
	p := a.progressOf(read.Group, read)
	p.starts = append(p.starts, s)
}

// findReset returns the ListedOffset event from whose offset the sender of read has fetched, or nil.
// If there are several, the cases are:
//   - One consumer has also asked for the end of the log, to compute its lag, and has reached it. It
//     has started at the lowest offset.
//   - Consumers of several groups have the same client ID, so the start is unknown.
func (a *Analysis) findReset(read *activity.Event) (reset *activity.Event) {
	r := a.readerOf(read)
	isShared, hasSeveral := false, false
	for _, listed := range r.listingsUntil(read.Time.Add(maxResetDelay)) {
		if listed.Last.Before(read.Time) || r.fetchedAt[listed.Offset].Before(read.Time) {
			continue
		}
		groups := groupNames(a.ownersAt(read, later(read.Time, listed.Time)))
		if !slices.Contains(groups, read.Group) {
			continue
		}
		isShared = isShared || len(groups) > 1
		hasSeveral = hasSeveral || (reset != nil && reset.Offset != listed.Offset)
		if reset == nil || listed.Offset < reset.Offset {
			reset = listed
		}
	}
	if isShared && hasSeveral {
		return nil
	}
	return reset
}

// groupOf returns the only group for which a fetch can have been sent, or "".
func (a *Analysis) groupOf(e *activity.Event) string {
	if groups := a.candidates[e]; len(groups) == 1 {
		return groups[0]
	}
	return ""
}

// eventsBetween returns the events of a client that have started after from, and at or before until.
func (a *Analysis) eventsBetween(client activity.Client, from, until time.Time) []*activity.Event {
	events := a.byClient[client.Key()]
	events = events[sort.Search(len(events), func(i int) bool { return events[i].Time.After(from) }):]
	return events[:sort.Search(len(events), func(i int) bool { return events[i].Time.After(until) })]
}

func isConnection(e *activity.Event) bool { return e.Kind == activity.Connected }

// eventsOfKind returns the events of one kind, in the snapshot's order.
func (a *Analysis) eventsOfKind(kind activity.Kind) (events []*activity.Event) {
	for i := range a.Events {
		if a.Events[i].Kind == kind {
			events = append(events, &a.Events[i])
		}
	}
	return events
}

// sortedGroups returns the groups by name.
func (a *Analysis) sortedGroups() []*group {
	return slices.SortedFunc(maps.Values(a.groups), func(a, b *group) int { return strings.Compare(a.name, b.name) })
}

// logOf returns the current offsets of a partition, if they are known.
func (a *Analysis) logOf(p partitionKey) (activity.Log, bool) {
	log, ok := a.Topics[p.topic].Logs[p.partition]
	return log, ok
}

// isMissing reports whether a topic is known not to exist.
func (a *Analysis) isMissing(topic string) bool {
	_, exists := a.Topics[topic]
	return a.Topics != nil && !exists
}

// isCompleteSince reports whether the snapshot has all events of a client from time t on.
func (a *Analysis) isCompleteSince(client activity.Client, t time.Time) bool {
	return len(a.Missing) == 0 && !t.Before(a.Since) && a.truncatedAt[client.Key()].Before(t)
}

// lastSeen returns the time at which a member has left, or the present if it has not.
func (a *Analysis) lastSeen(m *member) time.Time {
	if m.left != nil {
		return m.left.Time
	}
	return a.Now
}

// liveMembers returns the members that have not left.
func (g *group) liveMembers() []*member {
	return slices.DeleteFunc(slices.Clone(g.members), func(m *member) bool { return m.left != nil })
}

// lastOf returns the last element of events, or nil if there is none.
func lastOf[T any](events []*T) *T {
	if len(events) == 0 {
		return nil
	}
	return events[len(events)-1]
}

// isOwnClient reports whether a client is the CLI or another part of Mini Kafka, whose requests are no
// mistakes of an application.
func isOwnClient(c activity.Client) bool {
	return c.ID == "minikafka" || activity.IsOwnClient(c.ID)
}

// isStreamsClient reports whether a client belongs to a thread of Kafka Streams. It commits every 30
// seconds, pauses partitions, restores single partitions and does not leave its group.
func isStreamsClient(c activity.Client) bool { return strings.Contains(c.ID, "-StreamThread-") }

// isConnectSink reports whether a client is the consumer of a Kafka Connect sink task. It commits every 60 seconds.
func isConnectSink(c activity.Client) bool { return strings.HasPrefix(c.ID, "connector-consumer-") }

// isConnectStorageReader reports whether a client has the ID with which a Kafka Connect worker reads one of its
// internal topics. They are empty until a connector needs them.
func isConnectStorageReader(c activity.Client) bool {
	return slices.ContainsFunc([]string{"-configs", "-offsets", "-statuses"},
		func(suffix string) bool { return strings.HasSuffix(c.ID, suffix) })
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
