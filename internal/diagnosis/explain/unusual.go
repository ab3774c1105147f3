package explain

import (
	"maps"
	"slices"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
)

// This file words the facts that can be intended, but that are the usual reasons for which a reader that has no
// backlog lacks records or gets too many.

func (q *query) describeUnusual(r *Reader, t *totals) {
	q.describeUnreadPartitions(r)
	if !t.isWritten {
		q.describeEmptyTopic(r)
	} else if t.isSilent() {
		q.describeSilence(r, t)
	}
	q.describeAbortedDeliveries(r, t)
	if r.IsGroup {
		r.describeMembers()
	}
}

// describeUnreadPartitions counts the records in the partitions that r is not known to read.
func (q *query) describeUnreadPartitions(r *Reader) {
	topic := q.Topics[r.Topic]
	others := maps.Clone(topic.Logs)
	for _, p := range r.positions {
		delete(others, p.partition)
	}
	var unread recordCount
	for id, log := range others {
		c := newContents(&log, q.writes[partitionKey{r.Topic, id}])
		unread = unread.plus(c.count(span(log.Start, log.HighWatermark).minus(c.removed)))
	}
	if unread.n == 0 || len(q.Missing) > 0 {
		return
	}
	reads := "reads"
	if r.IsGroup { // Another of its consumers shows only once it commits.
		reads = "is known to read"
	}
	r.addFact("%s %d of %d partitions; the rest of the topic has %s", reads, len(r.positions), topic.Partitions, unread)
}

// describeEmptyTopic describes a reader whose partitions have had no record. That is normal, so it lists possible
// causes only for a similar name, or for a user who asks.
func (q *query) describeEmptyTopic(r *Reader) {
	r.addFact("received nothing")
	isUsuallyEmpty := retryTopic.MatchString(r.Topic) || deadLetterTopic.MatchString(r.Topic) || r.State == NoReader
	mayBeRejectedWrite := func(f Finding) bool {
		return f.Rule == "rejected" && !f.isPast && f.Group == "" && (f.Topic == "" || f.Topic == r.Topic)
	}
	switch similar := q.similarTopic(r.Topic); {
	case similar != "" && !topics.IsInternal(similar):
		r.advise(perhaps("the producer writes to " + humanize.Name(similar)))
	case isUsuallyEmpty, slices.ContainsFunc(q.findings(), mayBeRejectedWrite):
	case q.isAsked() || q.Topic != "":
		r.advise(perhaps("the producer uses another topic or broker", "exits without flushing"))
	}
}

// describeSilence describes a reader that was sent none of the topic's records.
func (q *query) describeSilence(r *Reader, t *totals) {
	first := r.positions[0]
	switch start, hasEarlierCommit := q.findStartAtEnd(r); {
	case start != "":
		r.addFact("received nothing; %s", start)
		// Kafka Streams would count the records again.
		if !hasEarlierCommit && r.Missed == 0 && !isStreamsClient(r.client) {
			r.advise(q.remedyForStartAtEnd(r))
		}
	case first.isShare() && t.passed.n > 0 && len(first.resets) == 0:
		r.addFact("received nothing; its start offset is after %s", t.passed)
		r.advise(q.suggestReset(r, "A share group starts at the end unless its share.auto.offset.reset is earliest. "+
			"To read them, stop the group and reset it"))
	case r.State != NoReader && !t.hasResumed(r):
		r.addFact("received nothing")
	}
}

// findStartAtEnd returns a clause about the records that r has skipped by starting at the end, or "". It sets r.start.
func (q *query) findStartAtEnd(r *Reader) (clause string, hasEarlierCommit bool) {
	starts := q.findOmissions(r, func(o Omission) bool { return o.Cause == CauseStart })
	if len(starts) == 0 {
		return "", false
	}
	var earlier int64 // The omissions lack those that were deleted or read later.
	for _, p := range r.positions {
		if s := p.firstStream(); s != nil && q.startsAtEnd(p, s) {
			earlier += p.records(span(0, s.events[0].Offset)).size()
		} else if p.mark > 0 {
			hasEarlierCommit = true
		}
	}
	skipped := starts[0].records
	after := skipped.String()
	if earlier > skipped.n {
		after = "at least " + humanize.Count(skipped.n, "offset")
	}
	if p := r.positions[0]; p.firstStream() == p.current {
		r.start = "from the end, after " + after
	}
	return "started at the end, after " + after, hasEarlierCommit
}

func (q *query) remedyForStartAtEnd(r *Reader) string {
	switch earliest := q.spell(optionEarliest, r.client); {
	case r.IsGroup && len(q.topicsOf(r.group)) > 1: // A new group would read the other topics again.
		return q.suggestReset(r, "To read them, stop the group and reset it")
	case r.IsGroup && len(r.positions[0].reads) > 0:
		return "To read them, use " + earliest + " and a new group.id."
	default:
		return "To read them, use " + earliest + ", or seek to the beginning."
	}
}

func (q *query) suggestReset(r *Reader, sentence string) string {
	return q.withCommand(sentence,
		"group reset "+humanize.Arg(r.Name, "GROUP")+" --to earliest --topic "+humanize.Arg(r.Topic, "TOPIC"))
}

func (q *query) describeAbortedDeliveries(r *Reader, t *totals) {
	if t.aborted.n == 0 || isOwnClient(r.client) {
		return
	}
	setting := q.spell(optionReadCommitted, r.client)
	if r.positions[0].isShare() {
		setting = "the group config share.isolation.level=read_committed"
	}
	r.addFact("was sent %s%s", atLeastIf(t.sent.isBound || t.isPartial), humanize.Count(t.aborted.n, "aborted record"))
	r.advise("To skip aborted records, use " + setting + ".")
}

// describeMembers adds the members that subscribe to other topics or have no partition.
func (r *Reader) describeMembers() {
	g := r.group
	if g.hasMixedSubscriptions {
		r.addFact("the members subscribe to different topics")
	}
	var idle int64
	for _, m := range g.Members {
		if len(m.Assigned) == 0 {
			idle++
		}
	}
	isSettled := !g.IsRebalancing && !g.IsOpaque && !g.HasHiddenTopics
	if isSettled && idle > 0 && len(g.Members) > 1 {
		r.addFact("%d of %d members %s no partition", idle, len(g.Members), verb(idle, "has", "have"))
	}
}
