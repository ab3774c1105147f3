package explain

import (
	"cmp"
	"math"
	"slices"
	"time"

	"minikafka/internal/diagnosis/activity"
)

// Ledger accounts for the offsets of one partition and one reader. Its ranges omit the offsets that are known to have
// no record for that reader: transaction markers, and aborted records under read_committed. Those that compaction has
// emptied remain only in Sent, SentAgain, Committed and a share group's discards.
//
// Each offset from the reader's first known position on is in Sent, Waiting or Omissions, unless it is in an open
// transaction or IsPartial is true. Only Sent overlaps the others.
type Ledger struct {
	Partition int32  `json:"partition"`
	Written   Ranges `json:"written,omitempty"` // The log's current contents.
	Sent      Ranges `json:"sent,omitempty"`
	SentAgain Ranges `json:"sentAgain,omitempty"`
	// Committed holds the part of Sent that is below the committed offset, or that a share group has accepted.
	Committed Ranges `json:"committed,omitempty"`
	// Waiting holds the offsets from the mark on, except those that a share group has finished.
	Waiting   Ranges     `json:"waiting,omitempty"`
	Omissions []Omission `json:"omissions,omitempty"`
	// IsPartial is true if the history lacks some of the deliveries, or cannot attribute them.
	IsPartial bool `json:"isPartial,omitempty"`
}

// Omission is the offsets that a reader has passed without being sent them, or that a share group has discarded, for
// one cause.
type Omission struct {
	Cause   activity.Cause `json:"cause"`
	Offsets Ranges         `json:"offsets"`
	// IsChosen is true if the application or an administrator has asked for it.
	IsChosen bool      `json:"isChosen"`
	Time     time.Time `json:"time"` // Of the last one, or later.
}

// The causes for which a reader skips records. Those for which a share group discards them are in package activity.
const (
	CauseStart      activity.Cause = "start"      // It has started at the end.
	CauseReset      activity.Cause = "reset"      // Another client has set its offset.
	CauseSeek       activity.Cause = "seek"       // It has asked for a later offset.
	CauseRestart    activity.Cause = "restart"    // It has started at the end again, for want of a commit.
	CauseLateStart  activity.Cause = "lateStart"  // It has started at the end of a partition that it got late.
	CauseOutOfRange activity.Cause = "outOfRange" // It has moved on from an offset outside the log.
	CauseRecreated  activity.Cause = "recreated"  // It has not read a recreated topic from its start.
	CauseCommit     activity.Cause = "commit"     // It has committed beyond what it was sent.
	CauseDeleted    activity.Cause = "deleted"    // The records were deleted first.
)

// eventsOf returns the Fetched and Waiting events of streams in the order of their times.
func eventsOf(streams []*stream) (events []*activity.Event) {
	for _, s := range streams {
		events = append(events, s.events...)
	}
	slices.SortStableFunc(events, func(a, b *activity.Event) int { return a.Time.Compare(b.Time) })
	return events
}

// records returns offsets without those that are known to have no record for the reader.
func (p *position) records(offsets Ranges) Ranges { return p.pastRecords(offsets).minus(p.removed) }

// pastRecords is like records, but keeps the offsets that compaction has emptied.
func (p *position) pastRecords(offsets Ranges) Ranges {
	if !p.readsAborted {
		offsets = offsets.minus(p.aborted)
	}
	return offsets.minus(p.markers)
}

// enterDeliveries sets Sent and SentAgain. A reader's consumers can differ in their isolation level.
func (p *position) enterDeliveries() {
	once, twice := tally(p.fetches)
	uncommitted := slices.DeleteFunc(slices.Clone(p.fetches), func(e *activity.Event) bool { return e.ReadCommitted })
	abortedOnce, abortedTwice := tally(uncommitted)
	p.fetched = once
	p.Sent = union(once.minus(p.aborted), abortedOnce).minus(p.markers)
	p.SentAgain = union(twice.minus(p.aborted), abortedTwice).minus(p.markers)
}

// omit adds the records among offsets to Omissions.
func (p *position) omit(cause activity.Cause, offsets Ranges, t time.Time) {
	p.addOmission(cause, p.records(offsets), t)
}

func (p *position) addOmission(cause activity.Cause, offsets Ranges, t time.Time) {
	if len(offsets) == 0 {
		return
	}
	i := slices.IndexFunc(p.Omissions, func(o Omission) bool { return o.Cause == cause })
	if i < 0 {
		chosen := []activity.Cause{CauseStart, CauseReset, CauseSeek, activity.CauseRejected, activity.CauseDeadLetter}
		i = len(p.Omissions)
		p.Omissions = append(p.Omissions, Omission{Cause: cause, IsChosen: slices.Contains(chosen, cause)})
	}
	o := &p.Omissions[i]
	isOrdered := o.Offsets.end() < offsets[0].First // A reader can have thousands of gaps, which come in order.
	if o.Offsets = append(o.Offsets, offsets...); !isOrdered {
		o.Offsets = union(o.Offsets)
	}
	o.Time = later(o.Time, t)
}

func (p *position) omitted() (all Ranges) {
	for _, o := range p.Omissions {
		all = union(all, o.Offsets)
	}
	return all
}

// enterDiscards adds the records that a share group has discarded, unless a later reset offers them again.
func (p *position) enterDiscards() {
	for _, e := range p.discards {
		end := e.End
		for _, reset := range p.resets {
			if reset.Last.After(e.Last) {
				end = min(end, reset.Offset)
			}
		}
		p.addOmission(e.Cause, p.pastRecords(span(e.Offset, end)), e.Last)
	}
}

// enterSkips adds the offsets between the reader's origin and its frontier that it was not sent, by cause.
func (a *Analysis) enterSkips(p *position) {
	origin, isRecreated := a.findOrigin(p)
	frontier := a.findFrontier(p)
	if first := p.firstStream(); first != nil && first.events[0].Offset == origin && a.startsAtEnd(p, first) {
		skipped := span(p.log.Start, min(origin, frontier)).minus(p.fetched) // A reset can offer them again.
		if p.group.lacksAssignment {
			skipped = skipped.minus(a.sentToPossibleWorkers(p))
		}
		late := skipped.within(a.writtenBeforeLateAssignment(p))
		p.omit(CauseStart, skipped.minus(late), first.first)
		p.omit(CauseLateStart, late, first.first)
	}
	if p.log.IsReset {
		origin = max(origin, p.log.Start)
	}
	if p.isShare() { // A redelivery says nothing about the later records, which it may have accepted long ago.
		origin = max(origin, p.firstWrite)
	}
	unsent := span(origin, min(frontier, p.log.HighWatermark)).minus(p.fetched)
	if len(unsent) == 0 {
		return
	}

	unlinked := a.sentToPossibleWorkers(p)
	p.IsPartial = p.IsPartial || len(unsent.within(unlinked)) > 0
	if len(unlinked) > 0 && p.group.lacksAssignment {
		unsent = unsent.minus(unlinked)
	}
	for _, e := range p.resets {
		skipped := unsent.within(span(p.reachAt(e.MovedAt), e.Offset)) // Equal resets are one event.
		unsent = unsent.minus(skipped)
		if !isOwnClient(e.Client) {
			skipped = skipped.minus(unlinked)
		}
		p.omit(CauseReset, skipped, e.Last)
	}
	for _, gap := range p.splitAtFetches(unsent) {
		a.enterGap(p, gap, unlinked, isRecreated && gap.First == origin)
	}
}

// enterGap adds offsets that the reader has passed at once. unlinked is the result of sentToPossibleWorkers.
func (a *Analysis) enterGap(p *position, gap activity.Range, unlinked Ranges, isRecreated bool) {
	skipped := Ranges{gap}
	cause, t := a.findCauseOfGap(p, gap, isRecreated)
	isResetPast := func(e *activity.Event) bool { return e.Offset == gap.End }
	if cause == CauseCommit && slices.ContainsFunc(p.resets, isResetPast) { // It had once been further ahead.
		cause = CauseReset
	}
	if cause == CauseCommit || cause == CauseSeek || cause == CauseDeleted {
		skipped = skipped.minus(unlinked)
	}
	// The broker withholds aborted and compacted offsets from a share group. A single offset can be a marker.
	if p.isShare() || (skipped.size() == 1 && !a.bordersWrite(p, gap)) {
		skipped = skipped.within(union(p.counted, span(p.log.TailStart, p.log.HighWatermark)))
	}
	if cause == CauseOutOfRange || cause == CauseDeleted {
		p.omit(CauseDeleted, skipped.within(span(0, p.log.Start)), t)
		skipped = skipped.minus(span(0, p.log.Start))
	}
	p.omit(cause, skipped, t)
}

// bordersWrite reports whether a write in the history starts or ends where gap does.
func (a *Analysis) bordersWrite(p *position, gap activity.Range) bool {
	return slices.ContainsFunc(a.writes[p.partitionKey], func(e *activity.Event) bool {
		return e.Offset == gap.First || e.End == gap.End
	})
}

// sentToPossibleWorkers returns the offsets that were sent over connections which are linked to no group, but may be
// the reader's nevertheless: they have its client ID, or one process commits what others fetch.
func (a *Analysis) sentToPossibleWorkers(p *position) Ranges {
	sent, _ := tally(eventsOf(slices.DeleteFunc(slices.Clone(a.unlinked[p.partitionKey]), func(s *stream) bool {
		mayDelegate := p.isGroup() && (len(p.fetched) == 0 || isSparkExecutor(s.client, p.group.Name))
		return !slices.Contains(p.possible, s) && (!mayDelegate || isOwnClient(s.client))
	})))
	return sent
}

// findUnknownDeparture reports whether the history has the departure of a member, but not its arrival. Its connections
// are then linked to no group.
func (g *group) findUnknownDeparture() bool {
	isKnown := map[string]bool{}
	return slices.ContainsFunc(g.events, func(e *activity.Event) bool {
		isKnown[e.Member] = isKnown[e.Member] || e.Kind == activity.Joined || e.Kind == activity.Assigned
		return e.Kind == activity.Left && !isKnown[e.Member]
	})
}

// writtenBeforeLateAssignment returns the offsets that were written since the group got other partitions of the topic,
// if it got this one much later, as when partitions are added.
func (a *Analysis) writtenBeforeLateAssignment(p *position) (written Ranges) {
	const maxAssignmentTime = 10 * time.Second // The members learn one assignment within two heartbeats.
	i := slices.IndexFunc(p.group.events, func(e *activity.Event) bool {
		return e.Kind == activity.Assigned && slices.Contains(topicNames(e), p.topic)
	})
	if i < 0 || len(p.owners) == 0 {
		return nil
	}
	start := p.group.events[i].Time
	if slices.ContainsFunc(p.owners, func(o *ownership) bool { return o.from.Sub(start) < maxAssignmentTime }) {
		return nil
	}
	for _, e := range a.writes[p.partitionKey] {
		if e.Time.After(start) {
			written = append(written, activity.Range{First: e.Offset, End: e.End})
		}
	}
	return union(written)
}

// splitAtFetches divides gaps at the offsets at which the reader has waited, because each part has its own cause.
func (p *position) splitAtFetches(gaps Ranges) (parts []activity.Range) {
	var offsets []int64
	for _, e := range p.fetches {
		offsets = append(offsets, e.Offset)
	}
	slices.Sort(offsets)
	for _, gap := range gaps {
		for i, _ := slices.BinarySearch(offsets, gap.First); i < len(offsets) && offsets[i] < gap.End; i++ {
			if offsets[i] > gap.First {
				parts = append(parts, activity.Range{First: gap.First, End: offsets[i]})
				gap.First = offsets[i]
			}
		}
		parts = append(parts, gap)
	}
	return parts
}

// firstStream returns the stream with which the reader has started, or nil. Each connection of a reader without a
// group is a new start.
func (p *position) firstStream() *stream {
	if !p.isGroup() || len(p.streams) == 0 {
		return p.current
	}
	return slices.MinFunc(p.streams, func(a, b *stream) int { return a.events[0].Time.Compare(b.events[0].Time) })
}

// findOrigin returns the lowest offset at which the reader is known to have been, and from which the history has all
// of its deliveries. isRecreated is true if that is 0, because it was assigned a deleted topic of the same name.
func (a *Analysis) findOrigin(p *position) (origin int64, isRecreated bool) {
	deletedAt := a.deleted[p.topic]
	wasAssigned := slices.ContainsFunc(p.group.events, func(e *activity.Event) bool {
		return e.Kind == activity.Assigned && !e.Time.After(deletedAt) && slices.Contains(topicNames(e), p.topic)
	})
	if deletedAt.After(p.horizon) && wasAssigned {
		return 0, true
	}

	origin = math.MaxInt64
	for _, s := range p.streams {
		first := slices.IndexFunc(s.events, func(e *activity.Event) bool { return e.Time.After(p.horizon) })
		if first < 0 || (!p.isGroup() && s != p.current) {
			continue
		}
		for _, e := range s.events[first:] {
			origin = min(origin, e.Offset)
		}
		read := p.readBefore(s.events[0])
		if read != nil && read.Offset >= 0 && a.listedBound(s.events[0]) != 0 {
			origin = min(origin, read.Offset) // It has started there, and was then moved.
		}
	}
	// A running consumer may have been sent the records after its commit before the history began.
	for _, e := range slices.Concat(p.reads, p.commits) {
		if e.Offset >= 0 && e.Kind != activity.Acknowledged {
			origin = min(origin, max(e.Offset, p.firstWrite))
		}
	}
	return origin, false
}

// findFrontier returns the offset at which the reader continues. It will not be sent the records below it.
func (a *Analysis) findFrontier(p *position) int64 {
	reset := p.pendingReset()
	isRunning := p.current != nil && p.current.isOpen && p.absence == present
	var frontier int64
	switch {
	case p.isShare() && reset == nil:
		frontier = min(p.mark, p.fetched.end())
	case p.current != nil && (!p.isCommitted || (isRunning && reset == nil)):
		frontier = p.current.reach()
	case reset == nil && a.mayPrecedeSnapshot(p.commits):
		frontier = min(p.mark, p.fetched.end())
	case p.isCommitted && !p.isBeyondEnd:
		frontier = p.mark
	}
	if p.isGroup() && (len(p.group.Members) == 0 || p.group.subscribesTo(p.topic)) {
		return max(frontier, p.log.Start)
	}
	return frontier
}

// pendingReset returns the reset that has set the committed offset if the reader has not fetched since, or nil.
func (p *position) pendingReset() *activity.Event {
	reset := findLast(p.resets, func(e *activity.Event) bool {
		isLater := func(other *activity.Event) bool { return other.MovedAt.After(e.Last) && other.Offset != e.Offset }
		return e.Offset == p.mark && !slices.ContainsFunc(p.commits, isLater)
	})
	if reset == nil || (p.current != nil && p.current.latest.Last.After(reset.Last)) {
		return nil
	}
	return reset
}

// reachAt returns the highest offset at which the reader had been by t.
func (p *position) reachAt(t time.Time) (reach int64) {
	for _, e := range p.fetches {
		if !e.Time.After(t) {
			reach = max(reach, e.Offset, e.End)
		}
	}
	return reach
}

// findCauseOfGap returns the cause of the first case that applies, and the time at which the reader passed the gap.
func (a *Analysis) findCauseOfGap(p *position, gap activity.Range, isRecreated bool) (activity.Cause, time.Time) {
	i := slices.IndexFunc(p.fetches, func(e *activity.Event) bool { return e.Offset == gap.End })
	if i < 0 || p.isShare() { // No request has asked for the end of the gap.
		if gap.First < p.log.Start {
			return CauseDeleted, p.group.lastActive
		}
		return CauseCommit, p.group.lastActive
	}
	arrival := p.fetches[i]
	read := cmp.Or(p.readBefore(arrival), &activity.Event{})
	previous := &activity.Event{}
	if i > 0 {
		previous = p.fetches[i-1]
	}
	isNewStart := read.Last.After(previous.Time)
	wasOutOfRange := slices.ContainsFunc(a.jumps[arrival.Client.Key()], func(e *activity.Event) bool {
		isSince := e.Last.After(previous.Time)
		return e.Kind == activity.Rejected && e.Topic == p.topic && isSince && !e.Time.After(arrival.Time)
	})
	bound := a.listedBound(arrival)
	switch {
	case bound == activity.Earliest:
		return CauseDeleted, arrival.Time
	case isRecreated:
		return CauseRecreated, arrival.Time
	case isNewStart && read.Offset < 0 && bound == activity.Latest:
		return CauseRestart, arrival.Time
	case isNewStart && read.Offset == gap.End:
		return CauseCommit, arrival.Time
	case wasOutOfRange:
		return CauseOutOfRange, arrival.Time
	}
	return CauseSeek, arrival.Time
}

// listedBound returns activity.Latest or activity.Earliest if a fetch has its offset from a request for that end of
// the log, and otherwise 0.
func (a *Analysis) listedBound(fetch *activity.Event) int64 {
	listing := findLast(a.jumps[fetch.Client.Key()], func(e *activity.Event) bool {
		isListing := e.Kind == activity.ListedOffset && e.Timestamp < 0
		isOfFetch := partitionOf(e) == partitionOf(fetch) && isSameProgram(e.Client, fetch.Client)
		return isListing && isOfFetch && e.Offset == fetch.Offset && !e.Time.After(fetch.Time)
	})
	return cmp.Or(listing, &activity.Event{}).Timestamp
}

// startsAtEnd reports whether s has started at the end of the log instead of a committed offset.
func (a *Analysis) startsAtEnd(p *position, s *stream) bool {
	read := p.readBefore(s.events[0])
	hasNoCommit := read == nil || read.Offset < 0
	return p.horizon.Before(s.first) && hasNoCommit && a.listedBound(s.events[0]) == activity.Latest
}

// hasWholeHistory reports whether the history has all deliveries to the reader's current consumers.
func (a *Analysis) hasWholeHistory(p *position) bool {
	if !p.horizon.Equal(a.Since) || len(p.tied) > 0 {
		return false
	}
	if len(p.streams) == 0 && len(p.possible) > 0 {
		return false
	}
	if first := p.firstStream(); first != nil && a.mayContinueUnrecorded(p, first.events[0]) {
		return false
	}
	isLater := func(kind activity.Kind) func(*activity.Event) bool {
		return func(e *activity.Event) bool { return e.Kind == kind && e.Time.After(p.horizon) }
	}
	if !p.isGroup() {
		return slices.ContainsFunc(a.byClient[p.current.client.Key()], isLater(activity.Connected))
	}
	isOlder := func(o *ownership) bool { return o.member != "" && !o.from.After(p.horizon) }
	hasStarted := len(p.owners) > 0 || slices.ContainsFunc(p.group.events, isLater(activity.Joined))
	// A broker's restart or removal moves the horizon, but the coordinator may still know earlier members.
	hasOlderEvents := len(p.group.events) > 0 && p.group.events[0].Time.Before(p.horizon)
	hadMembers := hasOlderEvents || p.group.lacksAssignment
	return hasStarted && !hadMembers && !slices.ContainsFunc(p.owners, isOlder)
}
