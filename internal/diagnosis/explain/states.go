package explain

import (
	"cmp"
	"slices"
	"time"

	"minikafka/internal/diagnosis/activity"
)

// State says what a reader does with the records of a topic.
//
// The mark of a reader in a partition is its committed offset, and before its first commit the offset at which it has
// started. A reader that owes no commit has its mark after the last record that it was sent, and a share group at
// its first record that is not finished. Records wait from the mark on; see [Ledger].
type State string

// The states. query.decide has the conditions.
const (
	NoTopic   State = "no topic"
	NotMoving State = "not moving"
	NoReader  State = "no reader"
	// HasGaps means that the reader has an unintended Omission.
	HasGaps  State = "has gaps"
	HeldBack State = "held back"
	CaughtUp State = "caught up"
	Reading  State = "reading"
	// FallingBehind means that it reads more slowly than records arrive; see Analysis.MarkFallingBehind.
	FallingBehind State = "falling behind"
	// Behind means that records wait, and that the history does not tell Reading from NotMoving.
	Behind State = "behind"
	// Unknown means that the members, the mark, the end of the log or the progress without commits is unknown.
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

// decidePartitions sets the state of each position of r, and sorts them, the most significant first.
func (q *query) decidePartitions(r *Reader) {
	// A consumer that works through old records may neglect its other partitions for a long time.
	mayNeglect := slices.ContainsFunc(r.positions, q.worksOnBacklog)
	for _, p := range r.positions {
		p.state = q.decide(p)
		p.waiting.isBound = p.waiting.isBound || p.state == Unknown // The reader may have handled them.
		if mayNeglect && (p.state == NotMoving || p.state == Behind) && !q.isRepeating(p.repeats) {
			p.state = Reading
		}
	}
	slices.SortFunc(r.positions, func(a, b *position) int {
		return cmp.Or(
			significance(a.state, a.waiting.n > 0)-significance(b.state, b.waiting.n > 0),
			cmp.Compare(max(b.repeats.count, minRepeats-1), max(a.repeats.count, minRepeats-1)),
			a.since.Compare(b.since), cmp.Compare(a.partition, b.partition))
	})
}

// decide returns the state of the first row that applies.
func (q *query) decide(p *position) State {
	waits := len(p.Waiting) > 0
	hasHistory := !q.Analysis.Since.IsZero()
	// Without a history, a consumer that assigns its partitions itself looks like none.
	mayAssignItself := p.absence == noMembers && !hasHistory && (p.group.Type == "classic" || p.group.Type == "")
	awaitsTransaction := !waits && p.readsCommitted && p.hasOpenTransaction()
	mayAwaitTransaction := p.hasOpenTransaction() && !p.readsAborted && p.next >= p.log.LastStable
	isMarkAmbiguous := p.mark < 0 && (len(p.tied) > 0 || (p.isNextUncertain && len(p.Sent) == 0))
	hasMoved := q.isRecent(p.since)
	if !p.isGroup() { // It owes nothing, and may leave a partition, as Kafka Streams does once it has restored one.
		hasMoved = q.isFetching(p.current)
	}
	mayHaveMoved := hasMoved || !hasHistory || mayAwaitTransaction || isMarkAmbiguous || q.isRecent(q.stalledSince(p))
	isOverdue := q.isCommitOverdue(p) || q.isStartOverdue(p) || q.isCarriedOver(p)

	for _, row := range []struct {
		state   State
		applies bool
	}{
		{Unknown, !p.hasLog || p.isBeyondEnd || p.group.Unknown != ""},
		{NotMoving, waits && p.isGroup() && q.isRepeating(p.repeats)},
		{Unknown, p.mayHaveReader()},
		{NoReader, p.absence != present && !mayAssignItself},
		{Unknown, waits && q.mayFetchAhead(p)},
		{NotMoving, waits && p.isGroup() && !mayHaveMoved},
		{HeldBack, awaitsTransaction && !q.isRoutineTransaction(p)},
		{HasGaps, slices.ContainsFunc(p.Omissions, q.isGap)},
		{Reading, awaitsTransaction},
		{CaughtUp, !waits},
		{Unknown, isMarkAmbiguous},
		{Reading, hasMoved && hasHistory && !mayAwaitTransaction && !isOverdue},
	} {
		if row.applies {
			return row.state
		}
	}
	return Behind
}

// isStartOverdue reports whether a consumer has had the time to fetch the records that wait, but has never fetched.
func (a *Analysis) isStartOverdue(p *position) bool {
	return p.current == nil && !p.isShare() && p.isUnfetched() && a.Now.Sub(p.since) >= usualCommitInterval
}

// mayFetchAhead reports whether a group without commits keeps getting new records, although that does not prove that
// it handles them.
func (a *Analysis) mayFetchAhead(p *position) bool {
	s := p.current
	isAhead := a.outlastsCommit(p) && p.mark < s.reach()
	return isAhead && !s.hasPolledAgain() && s.lastDelivery.Sub(s.firstDelivery) >= usualCommitInterval
}

// isCarriedOver reports whether a group's backlog is older than a history that has just begun, as after a restart of
// the broker, and neither its commit nor its owner has changed since.
func (a *Analysis) isCarriedOver(p *position) bool {
	isUnchanged := p.movedAt.IsZero() && p.ownedSince.IsZero()
	isHistoryNew := p.horizon.Before(a.Now) && a.isRecent(p.horizon)
	return p.isGroup() && isUnchanged && isHistoryNew && p.next < p.firstWrite
}

// isCommitOverdue reports whether the mark has long stood still, and has not moved as usual since a new record or a
// new owner. Neither is progress: librdkafka commits the record on which its handler hangs, so none waits at first.
func (a *Analysis) isCommitOverdue(p *position) bool {
	isStill := !p.movedAt.IsZero() && !a.isRecent(p.movedAt)
	return isStill && a.Now.Sub(p.since) >= commitHabitOf(a.clientOf(p.group)).interval
}

// MarkFallingBehind gives a group the state FallingBehind in a topic, with fact as the evidence, unless it has a more
// significant one. The ledger has no rates.
func (a *Analysis) MarkFallingBehind(group, topic, fact string) {
	a.fallingBehind[readerKey{activity.ShortName(group), topic}] = fact
}

// isGap reports whether o is unintended, and has happened in the selected period.
func (q *query) isGap(o Omission) bool { return !o.IsChosen && !q.excludes(o.Time) }

// significance orders the states of partitions and readers, the most significant first.
func significance(state State, hasWaiting bool) int {
	if state == NoReader && !hasWaiting {
		state = "idle"
	}
	order := []State{
		NoTopic, NotMoving, NoReader, HasGaps, FallingBehind, HeldBack, Unknown, "idle", Behind, Reading, CaughtUp,
	}
	return slices.Index(order, state)
}

func (a *Analysis) isRecent(t time.Time) bool { return a.Now.Sub(t) < StallTime }

// isRepeating reports whether a record has been sent again and again for at least StallTime.
func (a *Analysis) isRepeating(d deliveries) bool {
	return d.count >= minRepeats && !a.isRecent(d.first) && a.isRecent(d.last)
}

// isFetching reports whether a connection still fetches the partition of s.
func (a *Analysis) isFetching(s *stream) bool { return s.isOpen && a.isRecent(s.latest.Last) }

func (p *position) hasOpenTransaction() bool {
	return p.log.LastStable < p.log.HighWatermark && p.mark < p.log.HighWatermark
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

// isStopped returns Reader.IsStopped.
func (q *query) isStopped(r *Reader) bool {
	switch r.State { //nolint:exhaustive // no other state is a stop
	case NoTopic:
		return true
	case NotMoving:
		p := r.positions[0]
		isOverdue := q.Now.Sub(q.stalledSince(p)) >= commitHabitOf(r.client).interval
		return q.isRepeating(p.repeats) || (isOverdue && !retryTopic.MatchString(r.Topic))
	case HeldBack:
		write := q.openWrite(r.positions[0]) // A snapshot's logs can be a write ahead of its events.
		return write != nil && !q.isRecent(write.Time)
	}
	return false
}

// isProblem returns Reader.IsProblem.
func (q *query) isProblem(r *Reader) bool {
	return r.IsStopped || r.State == FallingBehind || slices.ContainsFunc(r.positions, func(p *position) bool {
		isRecentGap := func(o Omission) bool { return q.isGap(o) && q.Now.Sub(o.Time) <= maxAge }
		return slices.ContainsFunc(p.Omissions, isRecentGap) || q.isAtRisk(r, p)
	})
}

// isAtRisk reports whether a reader shows no progress in a partition, although the history cannot prove a stop.
func (q *query) isAtRisk(r *Reader, p *position) bool {
	switch p.state { //nolint:exhaustive // see isStopped for the others
	case NoReader:
		return r.IsGroup && q.isAbandoned(r, p)
	case Unknown:
		return q.mayFetchAhead(p)
	case Behind:
		return q.isCarriedOver(p) && q.hadTimeToCommit(r, p)
	case HeldBack:
		return p.log.LastStable < p.firstWrite && q.openWrite(p) == nil && q.hadTimeToCommit(r, p)
	}
	return false
}

// hadTimeToCommit reports whether the history is long enough to have a commit of a healthy reader.
func (q *query) hadTimeToCommit(r *Reader, p *position) bool {
	return q.Now.Sub(p.horizon) >= commitHabitOf(r.client).interval
}

// isAbandoned reports whether records wait for a group that should read them, but has no reader. That lasts for as
// long as records arrive.
func (q *query) isAbandoned(r *Reader, p *position) bool {
	g := p.group
	var changedAt, writtenAt time.Time
	if len(g.events) > 0 {
		changedAt = g.events[len(g.events)-1].Time
	}
	for _, e := range q.writes[p.partitionKey] {
		writtenAt = later(writtenAt, e.Last)
	}
	isOfTool := func(e *activity.Event) bool { return activity.IsAdministrator(e.Client.ID) }
	s := p.current
	hasPolled := s != nil && s.hasPolledAgain() && s.last.Sub(s.firstDelivery) >= commitHabitOf(r.client).interval
	switch {
	case len(p.Waiting) == 0 || q.Now.Sub(later(changedAt, writtenAt)) > maxAge:
		return false
	case p.absence != noMembers && p.absence != disconnected:
		return g.subscribesTo(p.topic) && !changedAt.IsZero() && !q.isRecent(changedAt)
	case q.hasFailed(r, p):
		return true
	case len(g.events) == 0 && slices.ContainsFunc(p.commits, isOfTool): // No application has used it.
		return false
	case q.readsTable(p) || (p.neverCommits() && hasPolled): // It needs no commits, so no successor owes these records.
		return false
	}
	// It has closed. That matters only if its backlog grows for longer than a restart takes.
	return writtenAt.After(g.lastActive) && !q.isRecent(g.lastActive) && q.hadTimeToCommit(r, p)
}

// worksOnBacklog reports whether the reader has recently committed a record that had long been written.
func (a *Analysis) worksOnBacklog(p *position) bool {
	isFresh := func(e *activity.Event) bool { return e.Offset < p.mark && p.movedAt.Sub(e.Last) < StallTime }
	hasConsumed := len(p.fetched.within(span(0, p.mark))) > 0 || (len(p.tied) > 0 && len(p.commits) > 1)
	return hasConsumed && a.isRecent(p.movedAt) && !slices.ContainsFunc(a.writes[p.partitionKey], isFresh)
}
