package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/activity"
)

// Selector selects the entries or findings that match all of its non-empty fields.
type Selector struct {
	Group, Topic string
	Client       string // A client ID.
	// Since excludes what has not happened or continued at or after this time. Rules that count
	// repetitions count from then on, so that the earlier tests on a shared broker do not add up.
	Since time.Time
	// IsOverview omits the findings that correct applications get too. It is for a reader who has not
	// asked what a consumer does.
	IsOverview bool
}

// cleaned returns s with its names in the form that the history has.
func (s Selector) cleaned() Selector {
	s.Group = activity.CleanText(s.Group, activity.MaxNameBytes)
	s.Topic = activity.CleanText(s.Topic, activity.MaxNameBytes)
	s.Client = activity.CleanText(s.Client, activity.MaxNameBytes)
	return s
}

// Entry is one line of a timeline.
type Entry struct {
	activity.Event
	// Text says what the client has done, such as "fetched orders-0 5-9". It has no subject.
	Text string `json:"text"`
	// IsInferred is true if Group was derived from the client's ID, host and assignment.
	IsInferred bool `json:"isInferred,omitempty"`
}

// Timeline returns the selected events in the application's terms, oldest first.
func (a *Analysis) Timeline(s Selector) []Entry {
	s = s.cleaned()
	entries := []Entry{}
	partOfStart := map[*activity.Event]bool{}
	for _, start := range a.starts {
		partOfStart[start.listed] = true
	}
	for i := range a.Events {
		e := &a.Events[i]
		if partOfStart[e] || !a.isSelected(e, s) {
			continue
		}
		entry := Entry{Event: *e, Text: a.describe(e)}
		if group := a.groupOf(e); e.Group == "" && group != "" {
			entry.Group = group
			entry.IsInferred = true
		}
		if entry.Text != "" {
			entries = append(entries, entry)
		}
	}
	return entries
}

// CollapseRepeats returns a timeline in which a client's loop takes a few lines. An entry with the same
// group and text as an earlier one of its client is counted in the text of that one, unless the client has
// since done something for the first time. The first pass through a loop of several entries thus keeps its
// order.
func CollapseRepeats(entries []Entry) (collapsed []Entry) {
	type lineKey struct {
		client      activity.ClientKey
		group, text string
	}
	var counts []int                          // By index in collapsed.
	lastCopy := map[lineKey]int{}             // The index of each line's last copy.
	lastFirst := map[activity.ClientKey]int{} // The index of each client's last line without an earlier copy.
	for i := range entries {
		e := &entries[i]
		key := lineKey{e.Client.Key(), e.Group, e.Text}
		index, isRepeat := lastCopy[key]
		if isRepeat && index >= lastFirst[key.client] {
			counts[index]++
			collapsed[index].Last = later(collapsed[index].Last, e.Last)
			continue
		}
		if !isRepeat {
			lastFirst[key.client] = len(collapsed)
		}
		lastCopy[key] = len(collapsed)
		collapsed = append(collapsed, *e)
		counts = append(counts, 1)
	}
	for i, count := range counts {
		if count > 1 {
			collapsed[i].Text += fmt.Sprintf(" [%d times, until %s]", count, timeOfDay(collapsed[i].Last))
		}
	}
	return collapsed
}

// Remainder returns an entry for the actions that were merged into e since an earlier snapshot, in
// which its entry was previous. It has the time of the last action.
func (a *Analysis) Remainder(e, previous *Entry) Entry {
	rest := *e
	rest.Time = e.Last
	rest.Count -= previous.Count
	rest.Records -= previous.Records
	rest.Bytes -= previous.Bytes
	if e.Kind == activity.Produced || e.Kind == activity.Fetched {
		rest.Offset = previous.End
	}
	rest.Text = cmp.Or(a.describe(&rest.Event), e.Text)
	return rest
}

func (a *Analysis) isSelected(e *activity.Event, s Selector) bool {
	hasTopic := e.Topic == s.Topic || listsTopic(e, s.Topic)
	hasGroup := e.Group == s.Group || slices.Contains(a.candidates[e], s.Group)
	return !e.Last.Before(s.Since) &&
		(s.Topic == "" || hasTopic) &&
		(s.Group == "" || hasGroup) &&
		(s.Client == "" || e.Client.ID == s.Client)
}

// Gaps returns a sentence for each reason why the selected history may be incomplete.
func (a *Analysis) Gaps(s Selector) []string {
	s = s.cleaned()
	gaps := slices.Clone(a.Missing)
	var until time.Time
	for _, t := range a.Truncations {
		isRelevant := slices.ContainsFunc(a.byClient[t.Client.Key()], func(e *activity.Event) bool {
			return a.isSelected(e, s)
		})
		if isRelevant && t.Until.After(until) {
			until = t.Until
		}
	}
	if a.DroppedAt.After(until) {
		until = a.DroppedAt
	}
	if until.After(s.Since) {
		gaps = append(gaps, "Events up to "+a.ago(until)+" may have been evicted, because the history is full.")
	}
	if a.IsFiltered {
		gaps = append(gaps, "The topics, groups and transactional IDs that you may not describe are omitted.")
	}
	if a.OmitsUncheckedNames {
		gaps = append(gaps, "Events with a very long or unprintable name are omitted, because no ACL can be checked.")
	}
	return gaps
}

// describe returns the text of an entry, or "" if the event is only evidence for others.
func (a *Analysis) describe(e *activity.Event) string {
	// The command that reads the timeline connects too, and others check whether a topic exists.
	isLookup := e.Kind == activity.Connected || e.Kind == activity.ListedOffset || e.Error == unknownTopicError
	if isLookup && isOwnClient(e.Client) {
		return ""
	}
	partition := partitionOf(e).String()
	switch e.Kind {
	case activity.Connected:
		return "connected" + repetitions(e) + parenthesized(library(e.Client))
	case activity.Rejected:
		return "was rejected" + repetitions(e) + ": " + describeRejection(e)
	case activity.FoundCoordinator:
		return ""
	case activity.CreatedTopic:
		return "created " + e.Topic + " automatically, by asking for it"
	case activity.Produced:
		return describeProduced(e)
	case activity.Deduplicated:
		return "resent " + partition + " " + offsetRange(e.Offset, e.End) + repetitions(e) +
			" (the broker did not store the duplicate)"
	case activity.Fetched:
		return "fetched " + partition + " " + offsetRange(e.Offset, e.End) + parenthesized(a.qualifyFetch(e))
	case activity.Waiting:
		return fmt.Sprintf("waits for %s at %d", partition, e.Offset) + parenthesized(a.qualifyFetch(e))
	case activity.ListedOffset:
		return fmt.Sprintf("asked for %s of %s, which is %d", describeListing(e), partition, e.Offset)
	case activity.ReadCommit:
		return a.describeStart(e)
	case activity.Committed:
		return fmt.Sprintf("committed %s at %d", partition, e.Offset) + inTransaction(e)
	case activity.Joined:
		return "joined " + e.Group
	case activity.Subscribed:
		return "subscribed to " + describeSubscription(e)
	case activity.Rebalanced:
		return "started a rebalance of " + e.Group + ": " + describeCause(e) + parenthesized(e.Reason)
	case activity.Assigned:
		return "was assigned " + describePartitions(e)
	case activity.Left:
		return describeDeparture(e)
	case activity.InitializedProducer:
		return fmt.Sprintf("took the transactional ID %s with epoch %d", e.TransactionalID, e.Generation)
	case activity.CommittedTransaction:
		return "committed " + humanize.Count(e.Count, "transaction") + " of " + e.TransactionalID
	case activity.AbortedTransaction:
		return describeAbort(e)
	case activity.Injected:
		return cmp.Or(e.Reason, "was disturbed by a test") + parenthesized(strings.TrimSpace(repetitions(e)))
	}
	return string(e.Kind) // From a newer broker.
}

func describeProduced(e *activity.Event) string {
	text := "produced " + partitionOf(e).String() + " " + offsetRange(e.Offset, e.End)
	if e.Records < e.End-e.Offset {
		text += " (" + humanize.Count(e.Records, "record") + " of this range)"
	}
	return text + inTransaction(e)
}

func inTransaction(e *activity.Event) string {
	if e.TransactionalID == "" {
		return ""
	}
	return " in a transaction of " + e.TransactionalID
}

func describeRejection(e *activity.Event) string {
	var parts []string
	if resource := cmp.Or(e.Topic, e.Group, e.TransactionalID); resource != "" {
		parts = append(parts, e.API+" for "+resource)
	} else if e.API != "" {
		parts = append(parts, e.API)
	}
	for _, part := range []string{e.Error, e.Reason} {
		if part != "" {
			parts = append(parts, part)
		}
	}
	return cmp.Or(strings.Join(parts, ": "), "the connection was closed")
}

// qualifyFetch returns what else is known about a Fetched or Waiting event, or "".
func (a *Analysis) qualifyFetch(e *activity.Event) string {
	switch groups := a.candidates[e]; {
	case len(groups) > 1:
		return "for " + series(groups, "or") + ", which use the same client ID"
	case a.repeated[e]:
		return "probably delivered to " + groups[0] + " before"
	case e.Cause == activity.CauseAborted:
		return "with aborted records"
	}
	return ""
}

func describeListing(e *activity.Event) string {
	switch {
	case e.Timestamp == activity.Latest:
		return "the latest offset"
	case e.Timestamp == activity.Earliest:
		return "the earliest offset"
	case e.Timestamp < 0:
		return "an offset"
	}
	return "the offset at " + time.UnixMilli(e.Timestamp).UTC().Format(time.RFC3339)
}

func (a *Analysis) describeStart(read *activity.Event) string {
	s := a.starts[read]
	if s == nil {
		return ""
	}
	text := fmt.Sprintf("starts %s at %d: ", partitionOf(read), s.offset)
	if s.listed == nil {
		return text + "the committed offset"
	}
	return text + "no committed offset, asked for " + describeListing(s.listed)
}

func describeSubscription(e *activity.Event) string {
	names := topicNames(e)
	if e.Reason != "" {
		names = append(names, "the pattern "+e.Reason)
	}
	return listOrNothing(names, e.IsPartial)
}

func topicNames(e *activity.Event) (names []string) {
	for _, t := range e.Topics {
		names = append(names, t.Topic)
	}
	return names
}

func describePartitions(e *activity.Event) string {
	var names []string
	for _, t := range e.Topics {
		for _, p := range t.Partitions {
			names = append(names, partitionKey{t.Topic, p}.String())
		}
	}
	return listOrNothing(names, e.IsPartial)
}

func listOrNothing(names []string, isPartial bool) string {
	if isPartial {
		names = append(names, "others that are not shown")
	}
	return cmp.Or(series(names, "and"), "nothing")
}

// describeCause returns the cause of a rebalance as a clause.
func describeCause(e *activity.Event) string {
	clauses := map[activity.Cause]string{
		activity.CauseRequest:        "a member asked for it",
		activity.CauseJoin:           "a member joined",
		activity.CauseLeave:          "a member left",
		activity.CauseSubscription:   "a subscription changed",
		activity.CauseTopics:         "the subscribed topics changed",
		activity.CauseAdmin:          "an administrator removed a member",
		activity.CauseTest:           "the test asked for it",
		activity.CauseSessionTimeout: "a member's session expired",
		activity.CausePollTimeout:    "a member did not poll in time",
		activity.CauseDisconnect:     "a member disconnected without leaving",
		activity.CauseReplaced:       "a static member was replaced",
	}
	return cmp.Or(clauses[e.Cause], string(e.Cause))
}

func describeDeparture(e *activity.Event) string {
	removed := "was removed from " + e.Group
	switch e.Cause { //nolint:exhaustive // the others are no causes of a departure
	case activity.CauseSessionTimeout:
		return removed + ": no heartbeat within the session timeout" + timeout(e)
	case activity.CausePollTimeout:
		return removed + ": it did not poll within the maximum poll interval" + timeout(e)
	case activity.CauseDisconnect:
		return removed + ": it had disconnected without leaving"
	case activity.CauseReplaced:
		return removed + ": another member has its group.instance.id"
	case activity.CauseTest:
		return removed + " by the test" + parenthesized(e.Reason)
	case activity.CauseAdmin:
		return removed + " by an administrator" + parenthesized(e.Reason)
	}
	return "left " + e.Group + parenthesized(e.Reason)
}

func describeAbort(e *activity.Event) string {
	transactions := humanize.Count(e.Count, "transaction") + " of " + e.TransactionalID
	switch e.Cause { //nolint:exhaustive // the others are no causes of an abort
	case activity.CauseTimeout:
		return "aborted " + transactions + " after the transaction timeout" + timeout(e)
	case activity.CauseReplaced:
		return "aborted " + transactions + ", which an earlier producer had left open"
	}
	return "aborted " + transactions
}
