package explain

import (
	"fmt"
	"slices"
	"strings"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/lib/humanize"
)

// This file words the state of a reader. A line shows only the first fact and its remedy, so the
// order in which the facts are added decides what the user sees.

// describeReader sets the state, the facts and the remedy of r from its positions.
func (q *query) describeReader(r *Reader) {
	q.decidePartitions(r)
	for _, p := range r.positions {
		r.AtRisk += p.waiting.n
		if p.state == HeldBack {
			r.withheld += p.log.HighWatermark - p.log.LastStable
		}
		if q.Group != "" || q.Client != "" {
			r.Ledger = append(r.Ledger, p.Ledger)
		}
	}
	g := r.group
	if g != nil && g.Status != "" {
		r.addFact("it is not ready: %s", humanize.Line(strings.TrimSuffix(g.Status, ".")))
	}
	switch {
	case g != nil && g.Unknown != "":
		r.State = Unknown
		r.addFact("%s", g.Unknown)
	case r.Topic == "" && q.describeAwaitedMembers(r):
		r.State = NoReader
	case r.Topic == "":
		r.State = NoTopic
		r.describeEmptySubscription()
	case q.isMissing(r.Topic):
		r.State = NoTopic
		q.describeMissingTopic(r, "has subscribed to it")
	case len(r.positions) == 0:
		r.State = Unknown
		r.addFact("the topic's partitions are unknown")
	case g == nil && !slices.ContainsFunc(r.positions, func(p *position) bool { return q.isFetching(p.current) }):
		q.describeStoppedClient(r)
	default:
		q.describePositions(r)
	}
	r.IsStopped = q.isStopped(r)
	r.IsProblem = q.isProblem(r)
}

// describePositions describes a reader whose state is that of its most significant partition.
func (q *query) describePositions(r *Reader) {
	p, b, t := r.positions[0], r.newBacklog(), r.total()
	r.State = p.state
	gaps := q.countGaps(r)
	hasEnded := p.state == NoReader && p.absence == noMembers
	isQuiet := p.state == Reading || p.state == CaughtUp || (hasEnded && r.Waiting == 0)

	rates := q.fallingBehind[readerKey{r.Name, r.Topic}]
	if rates != "" && r.IsGroup && slices.Contains([]State{Reading, Behind, CaughtUp}, p.state) {
		r.State = FallingBehind
		r.addFact("%s", rates)
		r.advise("Make the handler faster, or add consumers, up to one for each partition.")
	}
	areGapsFirst := p.state == HasGaps || (hasEnded && r.Missed > r.Waiting)
	if areGapsFirst {
		q.describeGaps(r, gaps)
	}
	if r.IsGroup && p.repeats.count >= minRepeats {
		q.describeRepetition(r, p)
	}
	// A quiet reader's backlog says less than anything unusual about it.
	if isQuiet {
		q.describeUnusual(r, &t)
		q.describeState(r, b, &t)
	} else {
		q.describeState(r, b, &t)
		q.describeUnusual(r, &t)
	}
	if !areGapsFirst {
		q.describeGaps(r, gaps)
	}
	q.describeDeliveries(r, &t)
	q.describeSetup(r, &t)
}

// describeStoppedClient describes a reader without a group that no longer fetches. It owes nothing.
func (q *query) describeStoppedClient(r *Reader) {
	r.State = NoReader
	r.AtRisk = 0
	for _, p := range r.positions {
		r.Since = later(r.Since, p.current.latest.Last)
	}
	t := r.total()
	q.describeGaps(r, q.countGaps(r))
	q.describeUnusual(r, &t)
	fact := "its last known fetch was " + q.ago(r.Since)
	if r.positions[0].current.isOpen { // It may still work on what it has fetched.
		r.State = Unknown
		fact += "; it is still connected"
	}
	r.addFact("%s", fact)
	q.describeDeliveries(r, &t)
}

// describeEmptySubscription describes a group whose members have no topic. The broker knows a pattern only if it
// matches it itself.
func (r *Reader) describeEmptySubscription() {
	if e := r.group.lastEvent(activity.Subscribed); e != nil && e.Reason != "" {
		r.addFact("its pattern %s has given it no topic", humanize.Name(e.Reason))
		r.advise(perhaps("the topic is not created yet", "the pattern does not match the whole name",
			"an ACL hides the topic"))
		return
	}
	r.addFact("the broker knows no topic in its subscription")
	r.advise(perhaps("its pattern does not match the whole name", "its library has yet to refresh its metadata"))
}

func (q *query) describeMissingTopic(r *Reader, fact string) {
	r.addFact("%s", fact)
	switch similar := q.similarTopic(r.Topic); {
	case isStreamsInternal(r.Topic) && (q.streamsOwner(r.Topic) != nil || isStreamsClient(r.client)):
		r.advise("Kafka Streams creates this topic itself. " +
			perhaps("it is still starting", "it joins topics with different partition counts"))
	case similar != "":
		r.advise(perhaps("it means "+humanize.Name(similar), "the topic is not created yet"))
	default:
		r.advise(perhaps("the name is misspelled", "the topic is not created yet"))
	}
}

// backlog describes the partitions that have the state of a reader.
type backlog struct {
	positions []*position
	waits     string // Such as "3 records wait".
	where     string // Such as " in partition 1", or empty if all partitions have that state.
	// awaitsCommit is true if all records that wait were sent, and only their commit is missing.
	awaitsCommit bool
}

// newBacklog also sets r.Waiting.
func (r *Reader) newBacklog() *backlog {
	first := r.positions[0]
	b := &backlog{awaitsCommit: r.IsGroup && !first.isShare()}
	var waiting recordCount
	var ids []int32
	for _, p := range r.positions {
		if p.state == first.state {
			b.positions = append(b.positions, p)
			b.awaitsCommit = b.awaitsCommit && p.hasFetchedAll()
			waiting = waiting.plus(p.waiting)
			ids = append(ids, p.partition)
		}
	}
	r.Waiting = waiting.n
	b.waits = fmt.Sprintf("%s %s", waiting, verb(waiting.n, "waits", "wait"))
	if len(ids) < len(r.positions) {
		b.where = " in " + partitionList(ids)
	}
	return b
}

// describeState adds the evidence for the state of the most significant partition.
func (q *query) describeState(r *Reader, b *backlog, t *totals) {
	p := r.positions[0]
	switch p.state { //nolint:exhaustive // the others need no evidence
	case Unknown:
		q.describeUnknown(r, p, b)
	case NoReader:
		q.describeAbsence(r, p, b)
	case HeldBack:
		r.addFact("%s", q.describeTransaction(r, p))
		r.advise("A read_committed consumer receives nothing from there on until the transaction ends or times out.")
	case Reading:
		q.describeReading(r, p, b, t)
	case Behind:
		q.describeBehind(r, p, b)
	case NotMoving:
		r.Since = q.stalledSince(p)
		r.addFact("%s, %sfor %s%s", q.locateBacklog(b), verb(r.Waiting, "", "the oldest "), q.minAge(r.Since),
			r.missingCommit(t))
		q.guess(r, q.suggestRecords(r, p, perhaps(q.stallCauses(r, p)...)))
	}
	if all := r.AtRisk - r.Missed; all > r.Waiting {
		r.addFact("up to %s %s in all partitions", humanize.Count(all, "record"), verb(all, "waits", "wait"))
	}
}

// locateBacklog returns a clause such as "3 records wait from offset 5". It has an offset only for one partition.
func (q *query) locateBacklog(b *backlog) string {
	if p := b.positions[0]; len(b.positions) == 1 && !p.isNextUncertain {
		return b.waits + " from " + q.offsetName(p, p.next)
	}
	return b.waits + b.where
}

func (q *query) describeReading(r *Reader, p *position, b *backlog, t *totals) {
	switch uncommitted := r.missingCommit(t); {
	case r.Waiting == 0:
		r.addFact("%s", q.describeTransaction(r, p))
	case uncommitted == "" && b.awaitsCommit:
		r.addFact("%s for a commit", b.waits)
	default:
		r.addFact("%s%s", b.waits, uncommitted)
	}
}

func (q *query) describeBehind(r *Reader, p *position, b *backlog) {
	switch waits := q.locateBacklog(b); {
	case p.absence == noMembers && p.next < p.log.LastStable: // A consumer may assign the partition to itself.
		r.addFact("no members; %s", waits)
	case p.next >= p.log.LastStable:
		r.addFact("%s; %s, which holds back a read_committed consumer", waits, q.describeTransaction(r, p))
	case q.isCommitOverdue(p):
		r.addFact("%s; its offset last advanced %s ago", waits, q.minAge(p.movedAt))
	case q.isCarriedOver(p):
		r.addFact("%s; it has not advanced in the last %s", waits, q.age(p.horizon))
	case q.isStartOverdue(p):
		r.addFact("%s; it has not been sent %s", waits, verb(r.Waiting, "it", "them"))
	default:
		r.addFact("%s", waits)
	}
}

func (q *query) describeRepetition(r *Reader, p *position) {
	r.addFact("%s was sent at least %d times", q.offsetName(p, p.repeats.offset), p.repeats.count)
	causes := []string{"the handler fails or hangs on it", "seeks back on purpose", "restarts before it commits"}
	if p.isShare() {
		causes = []string{"the handler releases it", "does not acknowledge it within share.record.lock.duration.ms"}
	} else if left := r.group.lastEvent(activity.Left); left != nil && left.Time.After(p.repeats.first) {
		causes[1] = "takes longer than " + q.spell(optionPollInterval, r.client)
	}
	q.guess(r, q.suggestRecords(r, p, perhaps(causes...)))
}

// isUnfetched reports whether the history proves that the first record that waits was not sent to the reader.
func (p *position) isUnfetched() bool {
	isNewOwner := func(o *ownership) bool { return o.from.After(p.horizon) && len(p.reads) > 0 }
	isCovered := p.next >= p.firstWrite || slices.ContainsFunc(p.owners, isNewOwner)
	hasAskedBeyond := p.current != nil && p.current.reach() > p.next
	return isCovered && p.repeats.count == 0 && len(p.tied) == 0 && !hasAskedBeyond && !p.mayHaveWorker
}

// stallCauses returns up to three possible causes for which the mark does not move.
func (q *query) stallCauses(r *Reader, p *position) []string {
	const slowHandler = "the handler is slow or stuck"
	habit := commitHabitOf(r.client)
	switch {
	case retryTopic.MatchString(r.Topic):
		return []string{"it delays the record on purpose", slowHandler}
	case p.isShare() && p.repeats.count == 0:
		return []string{"no member polls", "the members are busy with other records"}
	case p.isShare():
		return []string{slowHandler, "it does not acknowledge the record"}
	case p.isUnfetched() && r.group.hasMixedSubscriptions:
		return []string{"the partition's owner subscribes to other topics and needs its own group.id"}
	case p.isUnfetched():
		return []string{"it does not poll", "it has paused the partition", "it waits for fetch.min.bytes"}
	case p.neverCommits():
		habit.cause = "it never commits"
	case p.waiting.n == 1 && habit.interval < StallTime:
		habit.cause = "it commits a record's offset instead of the next"
	}
	return []string{slowHandler, "it cannot decode a record", habit.cause}
}

// suggestRecords appends to causes a command that shows the first uncommitted record, if the reader may have it. The
// command includes the record before, because librdkafka commits a record that its handler still holds.
func (q *query) suggestRecords(r *Reader, p *position, causes string) string {
	if q.isForTest || p.isNextUncertain || p.isUnfetched() {
		return causes
	}
	first, count := p.repeats.offset, int64(1)
	if first > p.log.Start && p.isCommitted && p.repeats.count < minRepeats && r.group.Type != shareType {
		first, count = first-1, 2
	}
	return q.withCommand(causes+" See", p.consumeArguments(first, count))
}

func (p *position) consumeArguments(first, count int64) string {
	arguments := fmt.Sprintf("consume %s --partition %d --offset %d -n %d",
		humanize.Arg(p.topic, "TOPIC"), p.partition, first, count)
	offsets := span(first, first+count)
	if p.readsAborted && (len(offsets.within(p.aborted)) > 0 || offsets.end() > p.log.LastStable) {
		return arguments + " --isolation-level read_uncommitted"
	}
	return arguments
}

func (q *query) offsetName(p *position, offset int64) string {
	return fmt.Sprint("offset ", offset, q.partitionSuffix(p))
}

// partitionSuffix returns " of partition 1", or "" if the topic has only one.
func (q *query) partitionSuffix(p *position) string {
	if q.Topics[p.topic].Partitions > 1 {
		return fmt.Sprint(" of partition ", p.partition)
	}
	return ""
}

func (q *query) describeUnknown(r *Reader, p *position, b *backlog) {
	switch {
	case !p.hasLog:
		r.addFact("the end of the log is unknown%s", b.where)
	case p.isBeyondEnd:
		r.addFact("its offset is beyond the end of the log%s", b.where)
	case p.mayHaveReader():
		r.addFact("no members, but a consumer with its client ID fetches%s", b.where)
	case q.mayFetchAhead(p):
		r.Since = p.current.firstDelivery
		r.addFact("%s; it has committed nothing for %s", b.waits+b.where, q.minAge(r.Since))
		r.advise("That is normal if the application never commits. If it should commit, its handler may be stuck.")
	case len(p.tied) > 0:
		r.addFact("%s", describeTie(latestStream(p.tied)))
	default:
		r.addFact("%s; it has no committed offset", b.waits+b.where)
	}
}

// describeTransaction returns a clause for the open transaction of p, and sets the fields of r that identify it.
func (q *query) describeTransaction(r *Reader, p *position) string {
	offset := q.offsetName(p, p.log.LastStable)
	e := q.openWrite(p)
	if e == nil || e.Offset != p.log.LastStable {
		return "a transaction is open at " + offset
	}
	r.TransactionalID = e.TransactionalID
	r.Since = e.Time
	return fmt.Sprintf("the transaction %s of %s has been open at %s for %s",
		humanize.Name(e.TransactionalID), clientName(e.Client), offset, q.age(e.Time))
}
