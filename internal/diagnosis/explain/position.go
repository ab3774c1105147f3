package explain

import (
	"slices"
	"time"

	"minikafka/internal/diagnosis/activity"
)

// State says what a reader does with the records of a topic.
//
// The mark of a reader in a partition is its committed offset. Before its first commit, it is the offset that the
// reader has last asked for, and for a share group its start offset. Records wait from the mark on. Transaction
// markers never count, and aborted records only for a reader that receives them.
type State string

// The states. position.decide has the conditions.
const (
	NoTopic   State = "no topic"
	NotMoving State = "not moving"
	NoReader  State = "no reader"
	HeldBack  State = "held back"
	CaughtUp  State = "caught up"
	Reading   State = "reading"
	// Behind means that records wait, and that the history does not tell Reading from NotMoving.
	Behind State = "behind"
	// Unknown means that the members, the mark or the end of the log is unknown.
	Unknown State = "unknown"
)

const (
	// StallTime is the only period on which a state depends. It is just above the commit interval of Kafka Streams.
	StallTime = 35 * time.Second
	// minRepeats is the number of deliveries from which a record counts as repeated. A correct consumer gets a
	// second one after it has discarded what it had fetched ahead.
	minRepeats = 3
	// maxAge is the time for which a finding, a departure or a request for a missing topic is reported.
	maxAge = 15 * time.Minute
)

// recordCount is a number of records, or an upper bound.
type recordCount struct {
	n       int64
	isBound bool
}

func (c recordCount) plus(other recordCount) recordCount {
	return recordCount{c.n + other.n, c.isBound || other.isBound}
}

// countRecords returns the number of records in the offsets from up to end, without the aborted ones, and the
// number of those.
func countRecords(log *activity.Log, from, end int64) (records recordCount, aborted int64) {
	if from >= end {
		return records, 0
	}
	for _, r := range log.Aborted {
		aborted += max(0, min(r.End, end)-max(r.First, from))
	}
	first, _ := slices.BinarySearch(log.Markers, from)
	last, _ := slices.BinarySearch(log.Markers, end)
	return recordCount{end - from - int64(last-first) - aborted, from < log.TailStart}, aborted
}

// absence says why a partition has no reader.
type absence int

const (
	present absence = iota
	noMembers
	disconnected
	rebalancing
	unassigned
)

// position is the state of one reader in one partition.
type position struct {
	partitionKey
	*progress
	state   State
	absence absence
	log     activity.Log
	hasLog  bool

	// current is the stream with the reader's last fetch, or nil. In a tie, it may be that of another reader
	// that has asked for the same offsets.
	current *stream
	// The isolation level is unknown if neither is true.
	readsCommitted, readsAborted bool

	mark        int64 // It is -1 if unknown.
	isCommitted bool
	isBeyondEnd bool
	next        int64 // The offset of the first record that waits.
	waiting     recordCount
	// isNextUncertain is true if the records that wait for a share group may precede next.
	isNextUncertain bool

	sent    deliveries // The deliveries of next, or of an earlier record that the reader repeats.
	arrival time.Time  // The time by which next was written, or zero if unknown.
	// since is the latest known time at which the mark moved, the owner changed or next became readable.
	since time.Time
	// horizon is the time from which the history has all of the reader's events.
	horizon time.Time
}

// deliveries describes how often the record at an offset was sent to a reader.
type deliveries struct {
	offset, count int64
	first, last   time.Time
}

func countDeliveries(streams []*stream, offset int64) deliveries {
	d := deliveries{offset: offset}
	for _, s := range streams {
		for _, e := range s.events {
			if !covers(e, offset) {
				continue
			}
			// An event that extends its range has only bounds for the time of an offset.
			first, last := e.Last, e.Time
			if offset == e.Offset || e.Repeats > 0 {
				first = e.Time
			}
			if offset == e.Offset && e.Repeats > 0 {
				d.count += e.Repeats
				last = e.Last
			}
			d.count++
			d.last = later(d.last, last)
			if d.first.IsZero() || first.Before(d.first) {
				d.first = first
			}
		}
	}
	return d
}

func latestStream(streams []*stream) *stream {
	if len(streams) == 0 {
		return nil
	}
	return slices.MaxFunc(streams, func(a, b *stream) int { return a.latest.Last.Compare(b.latest.Last) })
}

// findCurrent sets current and the isolation level. Tied streams count if they are the latest, each of their
// groups has one, and all agree.
func (p *position) findCurrent(isShare bool) {
	p.current = latestStream(p.streams)
	tied := latestStream(p.tied)
	if tied != nil && (p.current == nil || tied.events[0].Time.After(p.current.latest.Last)) {
		rivals := slices.DeleteFunc(slices.Clone(p.tied), func(s *stream) bool { return s.isOpen != tied.isOpen })
		differs := func(s *stream) bool {
			return s.asked() != tied.asked() || s.events[0].Offset != tied.events[0].Offset ||
				s.latest.ReadCommitted != tied.latest.ReadCommitted
		}
		p.current = tied
		if len(rivals) < len(tied.groups) || slices.ContainsFunc(rivals, differs) {
			p.current = nil
		}
	}
	if p.current != nil && !isShare { // A share group has its isolation level in a group config.
		p.readsCommitted = p.current.latest.ReadCommitted
		p.readsAborted = !p.readsCommitted
	}
}

// countWaiting sets next and waiting from the mark.
func (p *position) countWaiting() {
	from, end := max(p.mark, p.log.Start), p.readableEnd()
	count := func(end int64) recordCount {
		records, aborted := countRecords(&p.log, from, end)
		if p.readsAborted {
			records.n += aborted
		}
		return records
	}
	p.waiting = count(end)
	p.waiting.isBound = p.waiting.n > 0 && (p.waiting.isBound || p.mark < 0)
	p.next = from
	for p.next < end && count(p.next+1).n == 0 {
		p.next++
	}
}

// countUnfinished is countWaiting for a share group, which has finished some offsets from its start offset on.
// These normally follow each other, and then move the mark. An acknowledgement beyond them shows a gap, in which a
// record still waits. Without a history, a gap is possible but unknown.
func (p *position) countUnfinished(finished int64) {
	isBeyond := func(e *activity.Event) bool { return e.Offset > p.mark+finished }
	hasGap := slices.ContainsFunc(p.commits, isBeyond)
	if !hasGap {
		p.mark += finished
	}
	p.countWaiting()
	if hasGap && p.waiting.n > 0 {
		p.waiting.n = max(1, min(p.waiting.n, p.log.HighWatermark-p.mark-finished))
	}
	p.waiting.isBound = p.waiting.n > 1 && (p.waiting.isBound || hasGap)
	p.isNextUncertain = finished > 0 && len(p.commits) == 0
}

// newPosition returns the position of a group, or of a reader without one if g is nil.
func (a *Analysis) newPosition(g *group, key partitionKey, history *progress, horizon time.Time) *position {
	p := &position{partitionKey: key, progress: history, mark: -1, horizon: horizon}
	p.log, p.hasLog = a.Topics[key.topic].Logs[key.partition]
	isShare := g != nil && g.Type == shareType
	p.findCurrent(isShare)
	if g != nil {
		p.mark, p.isCommitted = g.Offsets[key.topic][key.partition]
		p.isBeyondEnd = p.isCommitted && a.isBeyondEnd(g, key, p.mark)
		p.absence = a.findAbsence(g, p)
	}
	switch {
	case p.isCommitted:
	case p.current == nil || isShare:
		p.mark = -1
	case g == nil: // It owes no commit, so a record waits only until it is sent.
		p.mark = max(p.current.asked(), p.current.latest.End)
	default:
		p.mark = p.current.asked()
		// A library that fetches ahead alternates between the end of the log and a record that it repeats.
		if d := p.lastRepetition(); a.isRepeating(d) {
			p.mark = d.offset
		}
	}
	if isShare && p.isCommitted {
		p.countUnfinished(g.Finished[key.topic][key.partition])
	} else {
		p.countWaiting()
	}
	a.findTimes(p)
	p.state = a.decide(p, g)
	return p
}

// lastRepetition returns how often the current connection was sent the first record of its last delivery.
func (p *position) lastRepetition() deliveries {
	if p.current == nil || len(p.current.groups) != 1 {
		return deliveries{}
	}
	last := findLast(p.current.events, func(e *activity.Event) bool { return e.Kind == activity.Fetched })
	if last == nil {
		return deliveries{}
	}
	return countDeliveries([]*stream{p.current}, last.LastOffset)
}

// isBeyondEnd reports whether a committed offset is beyond the end of its log. The snapshots of a coordinator and
// of another leader are not simultaneous, so a recent commit may seem to be.
func (a *Analysis) isBeyondEnd(g *group, key partitionKey, offset int64) bool {
	const maxSnapshotTime = 5 * time.Second
	topic := a.Topics[key.topic]
	log, hasLog := topic.Logs[key.partition]
	isRecent := func(e *activity.Event) bool { return a.clockSkew > 0 && a.Now.Sub(e.MovedAt) < maxSnapshotTime }
	p := g.partitions[key]
	return hasLog && offset > log.HighWatermark && !topic.IsCopy &&
		(p == nil || !slices.ContainsFunc(p.commits, isRecent))
}

// HasStandaloneConsumer reports whether a running consumer assigns a partition itself and uses the offsets of a
// group that has no members.
func (a *Analysis) HasStandaloneConsumer(groupName, topic string, partition int32) bool {
	g := a.groups[groupName]
	if g == nil || len(g.Members) > 0 {
		return false
	}
	history := g.partitions[partitionKey{topic, partition}]
	return history != nil && a.findAbsence(g, &position{progress: history}) == present
}

func (a *Analysis) findAbsence(g *group, p *position) absence {
	if len(g.Members) == 0 {
		isFetching := func(s *stream) bool {
			isLeftOver := slices.ContainsFunc(p.owners, func(o *ownership) bool {
				return o.member != "" && slices.Contains(o.fetchers, s.fetcher)
			})
			return s.isOpen && !isLeftOver
		}
		isCommitting := func(e *activity.Event) bool {
			return e.IsOpen && e.Member == "" && e.Count > 1 && a.isRecent(e.Last) && !isOwnClient(e.Client)
		}
		isManual := func(o *ownership) bool { return o.member == "" && o.to.IsZero() }
		hasManualOwner := slices.ContainsFunc(p.owners, isManual)
		mayBeFetching := slices.ContainsFunc(p.streams, isFetching) || slices.ContainsFunc(p.tied, isFetching)
		if (hasManualOwner && mayBeFetching) || slices.ContainsFunc(p.commits, isCommitting) {
			return present
		}
		return noMembers
	}

	hasOwner, hasConnectedOwner := false, false
	for _, o := range p.owners {
		if o.isCurrent {
			hasOwner = true
			hasConnectedOwner = hasConnectedOwner || !g.isDisconnected(o.member)
		}
	}
	switch {
	case hasOwner && !hasConnectedOwner:
		return disconnected
	case g.IsRebalancing && (g.IsEager || !hasOwner):
		return rebalancing
	case !hasOwner:
		return unassigned
	}
	return present
}

func (g *group) isDisconnected(member string) bool {
	for _, d := range g.Disconnected {
		if d.MemberID == member {
			return true
		}
	}
	return false
}

// findTimes sets sent, arrival and since. Each time is an upper bound, so each age is a lower bound.
func (a *Analysis) findTimes(p *position) {
	repeated := p.next
	if !p.isCommitted && p.waiting.n == 0 && p.current != nil {
		repeated = p.current.events[0].Offset // Each run of a reader that never commits starts there.
	}
	p.sent = countDeliveries(p.streams, repeated)
	// librdkafka commits past a record that its application then fetches again and again.
	if d := p.lastRepetition(); d.count >= minRepeats && d.offset < p.next && len(p.commits) > 0 {
		if d.last.After(p.commits[len(p.commits)-1].MovedAt) {
			p.sent = d
		}
	}

	for _, e := range a.writes[p.partitionKey] {
		written := e.Last
		if e.Offset >= p.next {
			written = e.Time
		}
		if e.End > p.next && (p.arrival.IsZero() || written.Before(p.arrival)) {
			p.arrival = written
		}
	}
	// A transaction's record becomes readable long after its write. Its first delivery shows when.
	p.since = later(p.arrival, countDeliveries(slices.Concat(p.streams, p.tied), p.next).first)
	if s := p.current; s != nil && s.latest.Kind == activity.Waiting && s.asked() <= p.next {
		p.since = later(p.since, s.latest.Last)
	}
	if s := p.current; s != nil && !p.isCommitted {
		p.since = later(p.since, s.latest.MovedAt)
	}
	for i, e := range p.commits {
		if i == 0 || e.Offset != p.commits[i-1].Offset {
			p.since = later(p.since, e.MovedAt)
		}
	}
	for _, o := range p.owners {
		if o.isCurrent {
			p.since = later(p.since, o.from)
		}
	}
}

func (a *Analysis) isRecent(t time.Time) bool { return a.Now.Sub(t) < StallTime }

// isRepeating reports whether a record has been sent again and again for at least StallTime.
func (a *Analysis) isRepeating(d deliveries) bool {
	return d.count >= minRepeats && !a.isRecent(d.first) && a.isRecent(d.last)
}

// decide returns the state of the first case that applies. g is nil for a reader without a group, which is never
// NotMoving.
func (a *Analysis) decide(p *position, g *group) State {
	mayBeHeldBack := p.hasOpenTransaction() && !p.readsAborted && p.next >= p.log.LastStable
	// Without a history, a consumer that assigns its partitions itself looks like none.
	mayAssignItself := p.absence == noMembers && a.Since.IsZero() && (g.Type == "classic" || g.Type == "")
	isMarkAmbiguous := p.mark < 0 && len(p.tied) > 0
	switch {
	case !p.hasLog || p.isBeyondEnd || (g != nil && g.Unknown != ""):
		return Unknown
	case g != nil && p.waiting.n > 0 && a.isRepeating(p.sent):
		return NotMoving
	case p.absence != present && !mayAssignItself:
		return NoReader
	case p.isBeforeOpenTransaction() && a.isRoutineTransaction(p):
		return Reading
	case p.isBeforeOpenTransaction():
		return HeldBack
	case p.waiting.n == 0:
		return CaughtUp
	case isMarkAmbiguous:
		return Unknown
	case mayBeHeldBack || a.Since.IsZero():
		return Behind
	case g == nil || (!p.since.IsZero() && a.isRecent(p.since)):
		return Reading
	case a.isRecent(a.stalledSince(p)):
		return Behind
	}
	return NotMoving
}

// stalledSince returns the time from which the history proves that the records wait, and that nothing has moved.
func (a *Analysis) stalledSince(p *position) time.Time {
	t := p.since
	if len(p.commits) == 0 || len(a.Missing) > 0 {
		t = later(t, p.horizon)
	}
	if p.arrival.IsZero() && p.sent.count == 0 {
		t = later(t, a.horizon(func(activity.ClientKey) bool { return true }))
		// The history has earlier writes, so this one may have happened between reading the events and the log.
		if len(a.writes[p.partitionKey]) > 0 {
			t = a.Now
		}
	}
	return t
}

func (p *position) hasOpenTransaction() bool {
	return p.log.LastStable < p.log.HighWatermark && p.mark < p.log.HighWatermark
}

// isBeforeOpenTransaction reports whether the reader has everything that it may read until a transaction ends.
func (p *position) isBeforeOpenTransaction() bool {
	return p.waiting.n == 0 && p.readsCommitted && p.hasOpenTransaction()
}

// openWrite returns the Produced event that starts the oldest open transaction of a partition, or nil. If it has
// merged rapid transactions, it starts an earlier one.
func (a *Analysis) openWrite(p *position) *activity.Event {
	return findLast(a.writes[p.partitionKey], func(e *activity.Event) bool {
		return e.TransactionalID != "" && covers(e, p.log.LastStable)
	})
}

// isRoutineTransaction reports whether the open transaction is recent, and its producer has recently committed
// another. A busy transactional producer has one open almost all the time.
func (a *Analysis) isRoutineTransaction(p *position) bool {
	write := a.openWrite(p)
	if write == nil || !a.isRecent(write.Time) {
		return false
	}
	return slices.ContainsFunc(a.byClient[write.Client.Key()], func(e *activity.Event) bool {
		isCommit := e.Kind == activity.CommittedTransaction && e.TransactionalID == write.TransactionalID
		return isCommit && a.isRecent(e.Last)
	})
}

// isSent reports whether all records that wait were sent to the reader.
func (p *position) isSent() bool {
	if p.current == nil {
		return false
	}
	unsent, _ := countRecords(&p.log, max(p.current.asked(), p.current.latest.End), p.readableEnd())
	return unsent.n == 0
}

// readableEnd returns the offset up to which the reader may fetch.
func (p *position) readableEnd() int64 {
	if p.readsCommitted {
		return p.log.LastStable
	}
	return p.log.HighWatermark
}
