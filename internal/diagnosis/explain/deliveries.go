package explain

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/lib/humanize"
)

// This file words the ledgers of a reader.

// omissions describes the omissions of a reader that have one cause.
type omissions struct {
	cause   activity.Cause
	offsets string // Such as "offsets 7-9 of partition 1".
	records recordCount
	last    time.Time
	// example is the arguments of a command that reads the first range.
	example string
	// isForgotten is true if some of the records are older than the history, and may have been sent then.
	isForgotten bool
}

// findOmissions returns the omissions of r that match, by cause.
func (q *query) findOmissions(r *Reader, matches func(Omission) bool) []*omissions {
	const maxRanges = 3
	byCause, names := map[string]*omissions{}, map[*omissions][]string{}
	byPartition := func(a, b *position) int { return cmp.Compare(a.partition, b.partition) }
	for _, p := range slices.SortedFunc(slices.Values(r.positions), byPartition) {
		for _, o := range slices.DeleteFunc(slices.Clone(p.Omissions), func(o Omission) bool { return !matches(o) }) {
			first := o.Offsets[0]
			all := cmp.Or(byCause[string(o.Cause)], &omissions{
				cause: o.Cause, example: p.consumeArguments(first.First, p.count(Ranges{first}).n),
			})
			byCause[string(o.Cause)] = all
			all.records = all.records.plus(p.count(o.Offsets))
			all.last = later(all.last, o.Time)
			all.isForgotten = all.isForgotten || first.First < p.firstWrite
			for _, offsets := range o.Offsets {
				names[all] = append(names[all], offsetRange(offsets.First, offsets.End)+q.partitionSuffix(p))
			}
		}
	}
	for all, list := range names {
		all.offsets = verb(all.records.n, "offset ", "offsets ") + seriesOf(list, "and", maxRanges)
	}
	return sortedValues(byCause)
}

// countGaps returns the unintended omissions, the largest first, and adds them to the counts of r.
func (q *query) countGaps(r *Reader) []*omissions {
	gaps := q.findOmissions(r, q.isGap)
	for _, o := range gaps {
		r.Missed += o.records.n
		r.AtRisk += o.records.n
		r.Since = later(r.Since, o.last)
	}
	slices.SortStableFunc(gaps, func(a, b *omissions) int { return cmp.Compare(b.records.n, a.records.n) })
	return gaps
}

func (q *query) describeGaps(r *Reader, gaps []*omissions) {
	for _, o := range gaps {
		skipped := "skipped " + o.offsets + ":"
		remedy := "To start at the oldest record instead, use " + q.spell(optionEarliest, r.client) + "."
		switch o.cause { //nolint:exhaustive // the others are chosen
		case activity.CauseDeliveryLimit:
			r.addFact("discarded %s at the delivery limit (%s)", o.offsets, q.ago(o.last))
			remedy = q.withCommand("Find out why no member accepts them", o.example)
		case CauseDeleted:
			r.addFact("%s deleted before it got there", skipped)
			remedy = "If it needs all records, raise the topic's retention or consume sooner."
		case CauseRestart:
			r.addFact("%s it had no committed offset, and started at the end again", skipped)
		case CauseLateStart:
			r.addFact("%s it got the partition late, and started at its end", skipped)
		case CauseOutOfRange:
			r.addFact("%s its offset was outside the log", skipped)
		case CauseRecreated:
			r.addFact("%s the topic had been deleted and created again", skipped)
			remedy = "After recreating a topic, restart its consumers with " + q.spell(optionEarliest, r.client) + "."
		case CauseCommit:
			r.addFact("%s an offset beyond them was committed", skipped)
			remedy = "Commit the offset of the last handled record plus one, in that record's partition."
		}
		if o.isForgotten && o.cause != activity.CauseDeliveryLimit {
			r.Facts[len(r.Facts)-1] += " (it may have had them more than " + q.age(r.positions[0].horizon) + " ago)"
		}
		r.advise(remedy)
	}
}

// totals sums the ledgers of a reader.
type totals struct {
	sent, sentAgain, aborted recordCount
	passed                   recordCount // The records before the marks.
	tie                      *stream
	connections              int // The most that have fetched one partition.
	// These are true if they hold in any partition.
	isPartial, isWritten, hasCommit, hasWork, isActive bool
}

func (r *Reader) total() (t totals) {
	for _, p := range r.positions {
		passed := p.Written.within(span(0, p.mark))
		t.sent = t.sent.plus(p.count(p.Sent))
		t.sentAgain = t.sentAgain.plus(p.count(p.SentAgain))
		t.aborted = t.aborted.plus(p.count(p.Sent.within(p.aborted)))
		t.passed = t.passed.plus(p.count(passed))
		t.tie = cmp.Or(t.tie, latestStream(p.tied))
		t.isPartial = t.isPartial || p.IsPartial || p.mayHaveWorker
		t.connections = max(t.connections, len(p.streams))
		t.isWritten = t.isWritten || !p.isUnwritten()
		t.hasCommit = t.hasCommit || p.isCommitted
		t.hasWork = t.hasWork || p.waiting.n > 0 || p.hasOpenTransaction() || p.state == Unknown
		hasReceived := p.current != nil && p.current.served > 0
		t.isActive = t.isActive || hasReceived || (len(passed) > 0 && !p.hasResumed())
	}
	return t
}

// isSilent reports whether the reader was sent nothing, and has nothing to read.
func (t *totals) isSilent() bool { return t.sent.n == 0 && !t.isPartial && !t.hasWork }

// hasResumed reports whether the consumers of r have started at its committed offsets, and have had nothing to read.
func (t *totals) hasResumed(r *Reader) bool {
	return t.passed.n > 0 && !t.isActive && !t.hasWork && r.Missed == 0
}

// missingCommit returns a clause to append for a group that was sent records and has no commit, or "".
func (r *Reader) missingCommit(t *totals) string {
	mayHaveRecords := t.sent.n > 0 || (t.tie != nil && t.hasWork)
	switch {
	case !r.IsGroup || r.group.Type == shareType || t.hasCommit || !mayHaveRecords:
		return ""
	case r.group.lastDeletion(r.Topic) != nil:
		return "; it has no committed offset"
	}
	return "; it has not committed"
}

// describeDeliveries adds where a reader has started, and what it has received.
func (q *query) describeDeliveries(r *Reader, t *totals) {
	if t.hasResumed(r) {
		r.start = "from its committed offsets"
		r.addFact("resumed at its committed offsets, and has received nothing since")
		if q.isAsked() && !isStreamsClient(r.client) {
			r.advise(q.suggestReset(r, "To read the records again, stop the group and reset it"))
		}
	}
	if t.sent.n > 0 && t.tie == nil {
		q.describeFetched(r, t)
	}
	if len(r.Facts) == 0 {
		r.addFact("nothing waits")
	}
	if start, _ := q.findStartAtEnd(r); start != "" && !t.isSilent() {
		r.addFact("%s", start)
	}
}

// describeFetched adds the number of records that were sent to r, or of offsets if that is unknown.
func (q *query) describeFetched(r *Reader, t *totals) {
	noun := "record"
	if t.sent.isBound {
		noun = "offset"
	}
	var mayOmitRecords, mayOmitRepeats bool
	for _, p := range r.positions {
		if r.IsGroup && !p.isShare() {
			outside := p.pastRecords(q.sentToPossibleWorkers(p))
			mayOmitRecords = mayOmitRecords || len(outside.minus(p.Sent)) > 0
			mayOmitRepeats = mayOmitRepeats || len(outside.minus(p.SentAgain)) > 0
		}
	}
	fact := "fetched " + atLeastIf(t.isPartial || mayOmitRecords) + humanize.Count(t.sent.n, noun)
	mayBeSeveralPrograms := !r.IsGroup && t.connections > 1
	if t.sentAgain.n > 0 && !t.isPartial && !mayBeSeveralPrograms {
		fact += fmt.Sprintf(", %s%d of them more than once", atLeastIf(mayOmitRepeats), t.sentAgain.n)
	}
	if r.State == CaughtUp { // The other states mention it with their backlog.
		fact += r.missingCommit(t)
	}
	r.addFact("%s", fact)
}

func atLeastIf(isLowerBound bool) string {
	if isLowerBound {
		return "at least "
	}
	return ""
}

// describeSetup adds how the consumers of r relate to a group.
func (q *query) describeSetup(r *Reader, t *totals) {
	first := r.positions[0]
	switch {
	case !r.IsGroup && q.IsFiltered:
		r.addFact("it may belong to a group that you may not describe")
	case !r.IsGroup && q.hasAllGroups():
		r.addFact("no known group")
	case r.IsGroup && len(r.group.Members) == 0 && first.absence == present:
		r.addFact("assigns its partitions itself")
	}
	if t.tie != nil && !slices.Contains(r.Facts, describeTie(t.tie)) {
		r.addFact("%s", describeTie(t.tie))
	}
}

func describeTie(s *stream) string {
	return fmt.Sprintf("consumers of %d groups are named %s; give each its own client.id to see more",
		len(s.groups), clientName(s.client))
}

// isUnwritten reports whether the partition has had no record, or none since the test kit's reset.
func (p *position) isUnwritten() bool {
	return p.hasLog && p.log.HighWatermark == p.log.Start && (p.log.Start == 0 || p.log.IsReset)
}
