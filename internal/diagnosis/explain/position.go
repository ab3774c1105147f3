package explain

import (
	"math"
	"slices"
	"time"

	"minikafka/internal/diagnosis/activity"
)

const shareType = "share"

// position is the ledger and the state of one reader in one partition.
type position struct {
	partitionKey
	progress
	contents
	Ledger
	group   *group // It does not exist for a reader without a group.
	state   State
	absence absence
	log     activity.Log
	hasLog  bool

	fetches []*activity.Event // The events of streams.
	fetched Ranges            // The offsets in fetches, with or without a record.
	// current is the stream with the reader's last fetch, or nil. In a tie, it may be that of another reader
	// that has asked for the same offsets.
	current  *stream
	possible []*stream // See possibleStreams.
	// mayHaveWorker is true if records that wait were sent over a connection that may also be the reader's.
	mayHaveWorker bool
	// The isolation level is unknown if neither is true.
	readsCommitted, readsAborted bool

	mark        int64 // It is -1 if unknown.
	isCommitted bool
	isBeyondEnd bool
	next        int64 // The offset of the first record that waits.
	waiting     recordCount
	finished    Ranges // The offsets from a share group's stored start offset on that it has accepted or discarded.
	// isNextUncertain is true if next need not be the first record that waits.
	isNextUncertain bool

	repeats deliveries // The deliveries of next, or of an earlier record that the reader repeats.
	arrival time.Time  // The time by which next was written, or zero if unknown.
	// since is the latest known time at which the mark moved, the owner changed or next became readable.
	since time.Time
	// movedAt is the time of the last commit that has changed the offset, or zero if unknown.
	movedAt    time.Time
	ownedSince time.Time // Of the current owner, or zero if unknown.
	resetAt    time.Time // Of the last reset or deletion of the offset, or zero.
	// horizon is the time from which the history has all of the reader's events. firstWrite is the first offset that
	// was written after it, or math.MaxInt64.
	horizon    time.Time
	firstWrite int64
}

func (p *position) isGroup() bool { return p.group.exists }

func (p *position) isShare() bool { return p.group.Type == shareType }

// newPosition returns the position of a reader with the given history.
func (a *Analysis) newPosition(g *group, key partitionKey, history *progress, horizon time.Time) *position {
	p := &position{partitionKey: key, progress: *history, group: g, horizon: horizon, firstWrite: math.MaxInt64}
	p.log, p.hasLog = a.Topics[key.topic].Logs[key.partition]
	p.contents = newContents(&p.log, a.writes[key])
	for _, e := range a.writes[key] {
		if e.Time.After(horizon) {
			p.firstWrite = min(p.firstWrite, e.Offset)
		}
	}
	p.findCurrent()
	p.fetches = eventsOf(p.streams)
	if p.isGroup() {
		p.possible = a.possibleStreams(g, key, history)
		p.absence = a.findAbsence(g, key, &p.progress)
	}
	a.findMark(p)

	p.Partition = key.partition
	p.IsPartial = !a.hasWholeHistory(p)
	p.Written = p.records(span(p.log.Start, p.log.HighWatermark))
	p.enterDeliveries()
	p.enterDiscards()
	if p.hasLog && len(p.tied) == 0 {
		a.enterSkips(p)
	}
	p.enterWaiting()
	p.mayHaveWorker = len(p.Waiting) > 0 && a.sentToPossibleWorkers(p).end() > p.next
	a.findRepeats(p)
	a.findTimes(p)
	return p
}

// findCurrent sets current and the isolation level. Tied streams count if they are the latest, each of their
// groups has one, and all have asked for the same offsets. If they were also sent the same, any is the reader's.
func (p *position) findCurrent() {
	p.current = latestStream(p.streams)
	tied := latestStream(p.tied)
	if tied != nil && (p.current == nil || tied.events[0].Time.After(p.current.latest.Last)) {
		rivals := slices.DeleteFunc(slices.Clone(p.tied), func(s *stream) bool { return s.isOpen != tied.isOpen })
		differs := func(s *stream) bool {
			return s.reach() != tied.reach() || s.events[0].Offset != tied.events[0].Offset ||
				s.latest.ReadCommitted != tied.latest.ReadCommitted
		}
		once, twice := tally(tied.events)
		wasSentOthers := func(s *stream) bool {
			otherOnce, otherTwice := tally(s.events)
			return !slices.Equal(once, otherOnce) || len(twice)+len(otherTwice) > 0
		}
		p.current = tied
		if len(rivals) < len(tied.groups) || slices.ContainsFunc(rivals, differs) {
			p.current = nil
		} else if len(p.tied) == len(tied.groups) && !slices.ContainsFunc(p.tied, wasSentOthers) {
			p.streams = append(slices.Clip(p.streams), tied)
			p.tied = nil
		}
	}
	last := p.group.lastFetch
	if p.current != nil {
		last = p.current.latest
	}
	if last != nil {
		p.readsCommitted = last.ReadCommitted
		p.readsAborted = !p.readsCommitted
	}
}

func latestStream(streams []*stream) *stream {
	if len(streams) == 0 {
		return nil
	}
	return slices.MaxFunc(streams, func(a, b *stream) int { return a.latest.Last.Compare(b.latest.Last) })
}

// findMark sets the mark; see State.
func (a *Analysis) findMark(p *position) {
	p.mark, p.isCommitted = p.group.Offsets[p.topic][p.partition]
	p.isBeyondEnd = p.isCommitted && a.isBeyondEnd(p.group, p.partitionKey, p.mark)
	switch {
	case p.isCommitted && p.isShare():
		p.findShareMark()
	case p.isCommitted:
	case p.current == nil || p.isShare():
		p.mark = -1
	case !p.isGroup():
		p.mark = p.current.reach()
	case a.readsTable(p) || p.group.keepsOwnOffsets || (a.outlastsCommit(p) && p.current.hasPolledAgain()):
		p.mark = p.current.reach()
		// A library that fetches ahead alternates between the end of the log and a record that it repeats.
		if d := p.lastRepetition(); a.isRepeating(d) {
			p.mark = d.offset
		}
	default:
		start := p.findStart()
		p.mark = start.Offset
		if a.mayContinueUnrecorded(p, start) { // It may have left earlier records uncommitted too.
			p.mark, p.isNextUncertain = -1, true
		}
	}
}

// findStart returns the lowest fetch of the partition's last owner. Without a commit, nothing sends an owner the
// records of its predecessors.
func (p *position) findStart() *activity.Event {
	var from time.Time
	for _, o := range p.owners {
		if o.member != "" && !o.from.After(p.current.latest.Last) {
			from = later(from, o.from)
		}
	}
	start := p.current.events[0]
	for _, e := range slices.Backward(p.fetches) {
		if e.Offset <= start.Offset && !e.Last.Before(from) {
			start = e
		}
	}
	return start
}

// mayContinueUnrecorded reports whether a reader's first known fetch may continue from before the history.
func (a *Analysis) mayContinueUnrecorded(p *position, first *activity.Event) bool {
	return p.firstWrite > 0 && first.Offset > p.log.Start && a.listedBound(first) == 0 && p.readBefore(first) == nil
}

// continuesPredecessor reports whether a new owner has started where an earlier one had got to, although neither a
// commit nor an end of the log has led it there. Such a group keeps its offsets elsewhere, and owes no commit.
func (a *Analysis) continuesPredecessor(p *progress) bool {
	return slices.ContainsFunc(p.streams, func(s *stream) bool {
		first := s.events[0]
		isPredecessor := func(other *stream) bool {
			isHandover := func(o *ownership) bool { return o.from.After(other.first) && !o.from.After(first.Time) }
			hasLedThere := other.events[0].Offset < first.Offset && first.Offset <= other.reach()
			return hasLedThere && slices.ContainsFunc(p.owners, isHandover)
		}
		read := p.readBefore(first)
		hasNoCommit := read == nil || read.Offset < 0
		return hasNoCommit && slices.ContainsFunc(p.streams, isPredecessor) && a.listedBound(first) == 0
	})
}

// readsTable reports whether a group reads a compacted topic without commits, as it must to read all of it at each
// start. A member that has stopped fetching shows no sign of that.
func (a *Analysis) readsTable(p *position) bool {
	return p.log.IsCompacted && len(p.group.Offsets[p.topic]) == 0 && (p.absence != present || a.isFetching(p.current))
}

// findShareMark sets finished, and moves the mark from the stored start offset over the finished offsets that follow.
func (p *position) findShareMark() {
	ranges, isKnown := p.group.FinishedRanges[p.topic][p.partition]
	p.finished = union(ranges)
	if count := p.group.Finished[p.topic][p.partition]; !isKnown && count > 0 {
		p.finished = span(p.mark, p.mark+count) // Their usual place.
		p.isNextUncertain = true
	}
	if len(p.finished) > 0 && p.finished[0].First <= p.mark {
		p.mark = max(p.mark, p.finished[0].End)
	}
}

// enterWaiting sets Committed, Waiting and their summaries from the mark.
func (p *position) enterWaiting() {
	from, end := max(p.mark, p.log.Start), p.log.HighWatermark
	if p.readsCommitted {
		end = p.log.LastStable
	}
	omitted := p.omitted()
	if p.isCommitted {
		p.Committed = p.Sent.within(union(span(0, p.mark), p.finished)).minus(omitted)
	}
	p.Waiting = p.records(span(from, end)).minus(p.finished).minus(omitted)
	p.waiting = p.count(p.Waiting)
	p.next = max(from, end)
	if p.waiting.n == 0 {
		return
	}
	p.next = p.Waiting[0].First
	mayBeHeldBack := !p.readsAborted && p.Waiting.end() > p.log.LastStable
	p.waiting.isBound = p.waiting.isBound || p.mark < 0 || mayBeHeldBack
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

// isBeyondEnd reports whether a committed offset is beyond the end of its log.
func (a *Analysis) isBeyondEnd(g *group, key partitionKey, offset int64) bool {
	topic := a.Topics[key.topic]
	log, hasLog := topic.Logs[key.partition]
	p := g.partitions[key]
	return hasLog && offset > log.HighWatermark && !topic.IsCopy && (p == nil || !a.mayPrecedeSnapshot(p.commits))
}

// mayPrecedeSnapshot reports whether a commit may be ahead of what the partition's leader has reported. The snapshots
// of different brokers are not simultaneous.
func (a *Analysis) mayPrecedeSnapshot(commits []*activity.Event) bool {
	const maxSnapshotTime = 5 * time.Second
	isRecent := func(e *activity.Event) bool { return a.Now.Sub(e.MovedAt) < maxSnapshotTime }
	return a.clockSkew > 0 && slices.ContainsFunc(commits, isRecent)
}

// findRepeats sets resetAt and repeats.
func (a *Analysis) findRepeats(p *position) {
	for _, e := range p.resets {
		p.resetAt = later(p.resetAt, e.Last)
	}
	if e := p.group.lastDeletion(p.topic); e != nil {
		p.resetAt = later(p.resetAt, e.Last)
	}
	// A replay is no repetition, nor is the restart of a reader that needs no commits.
	isEarlierRun := func(s *stream) bool {
		return p.resetAt.After(s.latest.Last) || (s != p.current && p.neverCommits() && s.hasPolledAgain())
	}
	p.repeats = countDeliveries(slices.DeleteFunc(slices.Clone(p.streams), isEarlierRun), p.next)
	// librdkafka commits past a record that its application then fetches again and again. A share group has finished
	// each record before next.
	d := p.lastRepetition()
	isBehindCommit := !p.isShare() && d.count >= minRepeats && d.offset < p.next && len(p.commits) > 0
	if isBehindCommit && a.isRecent(d.last) && d.last.After(p.commits[len(p.commits)-1].MovedAt) {
		p.repeats = d
	}
}

// findTimes sets the times of p. Each time is an upper bound, so each age is a lower bound.
func (a *Analysis) findTimes(p *position) {
	for _, e := range a.writes[p.partitionKey] {
		written := e.Last
		if e.Offset >= p.next {
			written = e.Time
		}
		if e.End > p.next && (p.arrival.IsZero() || written.Before(p.arrival)) {
			p.arrival = written
		}
	}
	if start := a.horizon(anyClient); p.arrival.After(start) && p.next < p.firstWrite {
		p.arrival = start
	}
	// A transaction's record becomes readable long after its write. Its first delivery shows when.
	p.since = later(p.arrival, countDeliveries(slices.Concat(p.streams, p.tied), p.next).first)
	if s := p.current; s != nil && s.latest.Kind == activity.Waiting && s.reach() <= p.next {
		p.since = later(p.since, s.latest.Last)
	}
	if s := p.current; s != nil && !p.isCommitted && p.mark == s.reach() {
		p.since = later(p.since, s.latest.MovedAt)
	}
	for i, e := range p.commits {
		isUncommitted := e.TransactionalID != "" && e.Offset > p.mark
		if !isUncommitted && (i == 0 || e.Offset != p.commits[i-1].Offset) {
			p.movedAt = later(p.movedAt, e.MovedAt)
		}
	}
	for _, o := range p.owners {
		if o.isCurrent {
			p.ownedSince = later(p.ownedSince, o.from)
		}
	}
	p.since = later(p.since, later(p.movedAt, p.ownedSince))
	if a.advancesThroughRepeats(p) {
		p.repeats = deliveries{offset: p.next, count: 1, first: p.repeats.last, last: p.repeats.last}
	}
}

// advancesThroughRepeats reports whether the commit has recently moved, after the next record had been sent several
// times. That record was then only fetched ahead, as by a consumer that seeks or restarts for each record.
func (a *Analysis) advancesThroughRepeats(p *position) bool {
	if p.isShare() || p.repeats.offset != p.next || p.repeats.count < minRepeats || !a.isRecent(p.movedAt) {
		return false
	}
	earlier := 0
	for _, e := range p.fetches {
		if covers(e, p.next) && e.Offset < p.next && !e.Time.After(p.movedAt) {
			earlier++
		}
	}
	return earlier > 1
}

// stalledSince returns the time from which the history proves that the records wait, and that nothing has moved.
func (a *Analysis) stalledSince(p *position) time.Time {
	t := p.since
	if len(p.commits) == 0 || len(a.Missing) > 0 {
		t = later(t, p.horizon)
	}
	if p.arrival.IsZero() && p.repeats.count == 0 {
		t = later(t, a.horizon(anyClient))
		// The history has earlier writes, so this one may have happened between reading the events and the log.
		if len(a.writes[p.partitionKey]) > 0 {
			t = a.Now
		}
	}
	return t
}

// openWrite returns the Produced event that starts the oldest open transaction of a partition, or nil. If it has
// merged rapid transactions, it starts an earlier one.
func (a *Analysis) openWrite(p *position) *activity.Event {
	return findLast(a.writes[p.partitionKey], func(e *activity.Event) bool {
		return e.TransactionalID != "" && covers(e, p.log.LastStable)
	})
}

// outlastsCommit reports whether a group without any commit still fetches, StallTime after its first delivery.
func (a *Analysis) outlastsCommit(p *position) bool {
	s := p.current
	return p.neverCommits() && s != nil && a.isFetching(s) && s.deliveries > 0 && !a.isRecent(s.firstDelivery)
}

// isOvertaken reports whether records were deleted that the reader has not committed.
func (p *position) isOvertaken() bool { return p.isCommitted && p.mark < p.log.Start && !p.log.IsReset }

// mayHaveReader reports whether a group without members may have a consumer that assigns the partition itself.
func (p *position) mayHaveReader() bool {
	return p.absence == noMembers && slices.ContainsFunc(p.possible, func(s *stream) bool { return s.isOpen })
}

func (p *position) neverCommits() bool {
	return p.isGroup() && !p.isShare() && len(p.group.Offsets) == 0
}

// hasResumed reports whether the reader's last connection has started at a committed offset.
func (p *position) hasResumed() bool {
	if p.current == nil || !p.isCommitted || !p.horizon.Before(p.current.first) {
		return false
	}
	first := p.current.events[0]
	read := p.readBefore(first)
	return read != nil && read.Offset == first.Offset
}

// hasFetchedAll reports whether the partition's current owner has been sent the records that wait.
func (p *position) hasFetchedAll() bool {
	s := p.current
	isAhead := s != nil && s.reach() >= p.Waiting.end() && !s.latest.Last.Before(p.ownedSince)
	return len(p.Waiting) == 0 || (isAhead && len(p.Waiting.minus(p.Sent)) == 0)
}
