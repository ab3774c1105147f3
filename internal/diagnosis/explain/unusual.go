package explain

import (
	"cmp"
	"maps"
	"slices"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
)

// This file lists the possible causes for a reader that lacks no record of its topic.

// describeBlindSpot adds a hint for a user who asks about a reader that has everything, if it has no other.
// Records in partitions that it does not read are a fact, which replaces the hint.
func (q *query) describeBlindSpot(r *Reader) {
	hasEverything := r.State == CaughtUp || (r.State == Reading && isStreamsClient(r.client)) // That commits rarely.
	if !hasEverything || len(r.Hints) > 0 || !q.isAsked() {
		return
	}
	if unread := q.countUnread(r); unread.n > 0 {
		r.addFact("the other partitions have %s", unread)
		return
	}
	causes := []string{
		"a send has failed inside the producer", "the consumer discards, filters or buffers records",
		"it commits records on which it has failed",
	}
	if isStreamsClient(r.client) {
		causes = streamsCauses()
	} else if slices.ContainsFunc(r.positions, (*position).hasResumed) {
		causes = slices.Insert(causes, 0, "they precede the committed offset at which it has resumed")
	}
	if topic := q.findLateTopic(r); topic != "" {
		r.addFact("its client ID asked for %s before that topic existed, and the group has not subscribed to it",
			humanize.Name(topic))
		r.addHint("If it should, restart it. librdkafka finds a new topic only when it refreshes its metadata.")
		return
	}
	r.addHint("The broker cannot see inside a client. " + perhapsIf("results are missing", causes...))
}

func streamsCauses() []string {
	return []string{
		"a window or suppress() waits for later timestamps", "a cache waits for the next commit",
		"it drops records that are late, have no key or cannot be decoded",
		"a join finds no table row of that time", "the inputs of a join are partitioned differently",
	}
}

// findLateTopic returns a topic that a member's client found missing, and to which the group does not subscribe.
func (a *Analysis) findLateTopic(r *Reader) string {
	if !r.IsGroup || len(r.group.Members) == 0 {
		return ""
	}
	e := findLast(a.byClient[r.client.Key()], func(e *activity.Event) bool {
		isLate := e.Error == unknownTopicError && e.API == "Metadata" && a.Topics[e.Topic].Partitions > 0
		return isLate && !e.IsStale && !r.group.subscribesTo(e.Topic) && !e.Last.Before(a.Now.Add(-maxAge))
	})
	return cmp.Or(e, &activity.Event{}).Topic
}

// countUnread returns the number of records in the partitions that r is known not to read.
func (a *Analysis) countUnread(r *Reader) (unread recordCount) {
	if len(a.Missing) > 0 {
		return unread
	}
	others := maps.Clone(a.Topics[r.Topic].Logs)
	for _, p := range r.positions {
		delete(others, p.partition)
	}
	for id, log := range others {
		c := newContents(&log, a.writes[partitionKey{r.Topic, id}])
		unread = unread.plus(c.count(span(log.Start, log.HighWatermark).minus(c.removed)))
	}
	return unread
}

// describeEmptyTopic describes a reader whose partitions have had no record. That is normal, so it lists possible
// causes only for a similar name, or for a user who asks.
func (q *query) describeEmptyTopic(r *Reader) {
	r.addFact("received nothing")
	for _, log := range q.Topics[r.Topic].Logs {
		if log.HighWatermark > log.Start {
			r.addFact("the records are in other partitions")
			return
		}
	}
	isUsuallyEmpty := retryTopic.MatchString(r.Topic) || deadLetterTopic.MatchString(r.Topic) || r.State == NoReader
	similar := q.similarTopic(r.Topic)
	switch {
	case similar != "" && !topics.IsInternal(similar):
		r.addHint(perhaps("the producer writes to " + humanize.Name(similar)))
	case isUsuallyEmpty:
	case q.isAsked() || q.Topic != "":
		r.addHint(q.describeProducer(r)...)
	case len(q.writes) == 0: // Otherwise a client that has not written is unlikely to matter.
		q.describeProducer(r)
	}
}

// describeProducer adds a fact about a client that may be the producer of an empty topic, and returns the hints.
func (q *query) describeProducer(r *Reader) (hints []string) {
	for i := range slices.Backward(q.Events) {
		e := &q.Events[i]
		if !mayBeRejectedWrite(e) || (e.Topic != "" && e.Topic != r.Topic) || q.Now.Sub(e.Last) > maxAge {
			continue
		}
		if f := new(Finding); !q.excludes(e.Last) && q.findRejection(e, f) && !f.isPast && q.selects(e, f) {
			return nil // The finding says more.
		}
	}
	if e := q.findSilentClient(); e != nil {
		r.addFact("%s connected and wrote nothing (%s)", clientName(e.Client), q.ago(e.Last))
		if isStreamsClient(e.Client) {
			return []string{perhapsIf("it should write here", streamsCauses()...)}
		}
		// Merged Connected events name only the first connection, so the client may still run.
		return []string{"If that is the producer, check the result of each send, and when it flushes."}
	}
	return []string{perhaps("the producer uses another topic or broker", "exits without flushing",
		"still buffers its records", "has had nothing to write")}
}

// findSilentClient returns the last connection of a client that has neither written nor read nor used a group, or nil.
func (q *query) findSilentClient() (last *activity.Event) {
	isUse := func(e *activity.Event) bool {
		return e.Kind != activity.Connected && e.Kind != activity.CreatedTopic && e.Kind != activity.InitializedProducer
	}
	if !q.hasAllGroups() { // It may have used something that the snapshot omits.
		return nil
	}
	horizon := q.horizon(func(activity.ClientKey) bool { return true })
	for _, events := range q.byClient {
		e := events[len(events)-1]
		isCandidate := e.Time.After(horizon) && !q.excludes(e.Last) && q.Now.Sub(e.Last) <= maxAge
		if isCandidate && !activity.IsAdministrator(e.Client.ID) && !slices.ContainsFunc(events, isUse) &&
			(last == nil || e.Last.After(last.Last)) {
			last = e
		}
	}
	return last
}
