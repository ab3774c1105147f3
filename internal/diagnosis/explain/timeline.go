package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/lib/humanize"
)

// Selector selects the entries, readers or findings that match all of its non-empty fields.
type Selector struct {
	Group, Topic string
	Client       string // A client ID.
	// Since excludes what has not happened or continued at or after this time, such as the earlier tests on a
	// shared broker.
	Since time.Time
	// IsOverview omits the findings whose client has succeeded since, and those of Mini Kafka's own commands.
	IsOverview bool
}

// cleaned returns s with its names in the form that the history has.
func (s Selector) cleaned() Selector {
	s.Group = activity.ShortName(s.Group)
	s.Topic = activity.ShortName(s.Topic)
	s.Client = activity.ShortName(s.Client)
	return s
}

func (s Selector) matches(t time.Time, group, topic, client string) bool {
	return !t.Before(s.Since) &&
		(s.Group == "" || s.Group == group) &&
		(s.Topic == "" || s.Topic == topic) &&
		(s.Client == "" || s.Client == client)
}

// Entry is one line of a timeline.
type Entry struct {
	activity.Event
	// Text says what the client has done, such as "fetched orders-0 5-9". It has no subject.
	Text string `json:"text"`
	// IsInferred is true if Group was derived from the client's ID, host and assignment.
	IsInferred bool `json:"isInferred,omitempty"`
	// IsReset is true for the commit of a client that does not read for the group.
	IsReset bool `json:"isReset,omitempty"`
}

// Timeline returns the selected events in the application's terms, oldest first.
func (a *Analysis) Timeline(s Selector) []Entry {
	s = s.cleaned()
	entries := []Entry{}
	for i := range a.Events {
		e := &a.Events[i]
		if !a.isSelected(e, s) {
			continue
		}
		entry := Entry{Event: *e, Text: a.describe(e), IsReset: a.isReset(e)}
		if group := a.groupOf(e); e.Group == "" && group != "" {
			entry.Group = group
			entry.IsInferred = true
		}
		if e.Kind == activity.Committed || e.Kind == activity.Acknowledged {
			entry.Time = e.MovedAt // The event has only the last of its offsets.
		}
		if entry.Text != "" {
			entries = append(entries, entry)
		}
	}
	slices.SortStableFunc(entries, func(a, b Entry) int { return a.Time.Compare(b.Time) })
	return entries
}

func (a *Analysis) isReset(e *activity.Event) bool {
	if e.Kind != activity.Committed || e.IsStale || e.Group == "" {
		return false
	}
	isSame := func(reset *activity.Event) bool { return reset.Node == e.Node && reset.ID == e.ID }
	return slices.ContainsFunc(a.groups[e.Group].partitions[partitionOf(e)].resets, isSame)
}

// CollapseRepeats returns a timeline in which a client's loop takes a few lines. An entry with the same
// group and text as an earlier one of its client is counted in the text of that one, unless the client has
// since done something for the first time. The first pass through a loop of several entries thus keeps its
// order, and the client's last assignment or departure its place.
// An entry that stands for several requests gets the time of the last.
func CollapseRepeats(entries []Entry) (collapsed []Entry) {
	type lineKey struct {
		client      activity.ClientKey
		group, text string
	}
	var counts []int                          // By index in collapsed.
	lastCopy := map[lineKey]int{}             // The index of each line's last copy.
	lastFirst := map[activity.ClientKey]int{} // The index of each client's last line without an earlier copy.
	final := map[activity.ClientKey]int{}     // The index in entries of each client's last assignment or departure.
	for i := range entries {
		if e := &entries[i]; e.Kind == activity.Assigned || e.Kind == activity.Left {
			final[e.Client.Key()] = i
		}
	}
	for i := range entries {
		e := &entries[i]
		key := lineKey{e.Client.Key(), e.Group, e.Text}
		index, isRepeat := lastCopy[key]
		if isRepeat && index >= lastFirst[key.client] && i != final[key.client] {
			counts[index]++
			collapsed[index].Count += e.Count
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
		e := &collapsed[i]
		isRange := e.Kind == activity.Produced || e.Kind == activity.Fetched
		switch {
		case e.Kind == activity.Committed && e.Count > int64(count):
			e.Text += fmt.Sprintf(" [the last of %d commits until %s]", e.Count, timeOfDay(e.Last))
		case count > 1 && (isRange || e.Count <= int64(count)):
			e.Text += fmt.Sprintf(" [%d times, until %s]", count, timeOfDay(e.Last))
		case count > 1: // Each entry may stand for several requests.
			e.Text += " [repeated until " + timeOfDay(e.Last) + "]"
		case e.Kind != activity.Waiting && e.Last.Sub(e.Time) >= time.Millisecond:
			e.Text += " [until " + timeOfDay(e.Last) + "]"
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
	rest.Repeats = max(0, e.Repeats-previous.Repeats-1)
	if e.End > 0 && e.Repeats == 0 && e.Kind != activity.Deduplicated {
		rest.Offset = previous.End
	}
	rest.Text = cmp.Or(a.describe(&rest.Event), e.Text)
	return rest
}

// groupsOf returns the groups that an event may concern. A request that names none is related to the groups of
// its connection's fetches, or else to those in which its client has the topic.
func (a *Analysis) groupsOf(e *activity.Event) (names []string) {
	switch {
	case e.Group != "":
		return []string{e.Group}
	case e.Kind != activity.ListedOffset && e.API != "Fetch" && e.API != "ListOffsets":
		return a.streamOf[e].groupNames()
	}
	for name, g := range a.groups {
		hasTopic := e.Topic == "" || g.partitions[partitionOf(e)] != nil || g.subscribesTo(e.Topic)
		if hasTopic && g.clients[e.Client.Key()] && !isOwnClient(e.Client) {
			names = append(names, name)
		}
	}
	return names
}

// groupOf returns the only group that an event can concern, or "".
func (a *Analysis) groupOf(e *activity.Event) string {
	if groups := a.groupsOf(e); len(groups) == 1 {
		return groups[0]
	}
	return ""
}

func (a *Analysis) isSelected(e *activity.Event, s Selector) bool {
	return !e.Last.Before(s.Since) &&
		(s.Topic == "" || a.concerns(e, s.Topic)) &&
		(s.Group == "" || slices.Contains(a.groupsOf(e), s.Group)) &&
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
		gaps = append(gaps, "Events with a very long or malformed name are omitted, because no ACL can be checked.")
	}
	return gaps
}

// describe returns the text of an entry, or "" if the event is only evidence for others.
func (a *Analysis) describe(e *activity.Event) string {
	// The command that reads the timeline connects too, and others check whether a topic exists.
	isQuery := e.Kind == activity.ListedOffset || e.Kind == activity.ReadCommit
	isLookup := isQuery || e.Kind == activity.Connected || e.Error == unknownTopicError
	if isLookup && isOwnClient(e.Client) {
		return ""
	}
	partition := partitionOf(e).String()
	switch e.Kind {
	case activity.Connected:
		library := strings.TrimSpace(e.Client.Software + " " + e.Client.Version)
		return "connected" + times(e.Count) + parenthesized(humanize.Line(library))
	case activity.Rejected:
		return "was rejected" + times(e.Count) + ": " + describeRejection(e)
	case activity.Throttled:
		return "was throttled" + times(e.Count) + " in " + e.API + ", because of a quota"
	case activity.DeletedOffsets:
		offsets := "offsets of " + humanize.Name(e.Group) + " in " + describeSubscription(e)
		if e.Cause == activity.CauseTimeout {
			return "deleted the expired " + offsets
		}
		return "deleted the " + offsets + " on request"
	case activity.FoundCoordinator:
		return ""
	case activity.CreatedTopic:
		return "created " + humanize.Name(e.Topic) + " automatically, by asking for it"
	case activity.Produced:
		return describeProduced(e)
	case activity.Deduplicated:
		return "resent " + partition + " " + offsetRange(e.Offset, e.End) + times(e.Count) +
			" (the broker did not store the duplicate)"
	case activity.Fetched:
		return "fetched " + partition + " " + describeDelivery(e) + parenthesized(a.qualifyFetch(e))
	case activity.Discarded:
		return "discarded " + partition + " " + offsetRange(e.Offset, e.End) + " for " + humanize.Name(e.Group) +
			parenthesized(string(e.Cause))
	case activity.Waiting:
		return fmt.Sprintf("waits for %s at %d", partition, e.Offset) + parenthesized(a.qualifyFetch(e))
	case activity.ListedOffset:
		return fmt.Sprintf("asked for %s of %s, which is %d", describeListing(e), partition, e.Offset)
	case activity.ReadCommit:
		if e.Offset < 0 {
			return "found no committed offset for " + partition
		}
		return fmt.Sprintf("found the committed offset %d for %s", e.Offset, partition)
	case activity.Acknowledged:
		return fmt.Sprintf("acknowledged records of %s, the last at %d", partition, e.Offset-1)
	case activity.Committed:
		return a.describeCommit(e)
	case activity.Joined:
		return "joined " + humanize.Name(e.Group)
	case activity.Subscribed:
		return "subscribed to " + describeSubscription(e)
	case activity.Rebalanced:
		return "started a rebalance of " + humanize.Name(e.Group) + ": " + describeCause(e) + describeReason(e)
	case activity.Assigned:
		return "was assigned " + describePartitions(e)
	case activity.Left:
		return describeDeparture(e, e.Group)
	case activity.InitializedProducer:
		return fmt.Sprintf("took the transactional ID %s with epoch %d", humanize.Name(e.TransactionalID), e.Generation)
	case activity.CommittedTransaction:
		return "committed " + humanize.Count(e.Count, "transaction") + " of " + humanize.Name(e.TransactionalID)
	case activity.AbortedTransaction:
		return describeAbort(e)
	case activity.Injected:
		return cmp.Or(humanize.Line(e.Reason), "was disturbed by a test") +
			parenthesized(strings.TrimSpace(times(e.Count)))
	}
	return string(e.Kind) // From a newer broker.
}

// describeDelivery formats the offsets of a Fetched event. Repeated fetches can end at different offsets.
func describeDelivery(e *activity.Event) string {
	if e.Repeats == 0 || e.End == e.Offset+1 || (e.Repeats == 1 && e.RepeatedEnd == e.End) {
		return offsetRange(e.Offset, e.End) + times(e.Repeats+1)
	}
	return fmt.Sprintf("%s, with %d deliveries of offset %d", offsetRange(e.Offset, e.End), e.Repeats+1, e.Offset)
}

func (a *Analysis) describeCommit(e *activity.Event) string {
	switch {
	case a.isReset(e) && activity.IsAdministrator(e.Client.ID):
		return fmt.Sprintf("reset %s to %d in %s", humanize.Name(e.Group), e.Offset, partitionOf(e))
	case e.TransactionalID == "":
		return fmt.Sprintf("committed %s at %d", partitionOf(e), e.Offset)
	}
	text := fmt.Sprintf("sent the offset %d for %s%s", e.Offset, partitionOf(e), inTransaction(e))
	if a.isAborted(e) {
		text += ", which was aborted"
	}
	return text
}

func describeProduced(e *activity.Event) string {
	text := "produced " + partitionOf(e).String() + " " + offsetRange(e.Offset, e.End)
	if e.Records < e.End-e.Offset {
		text += " (" + humanize.Count(e.Records, "record") + " of this range)"
	}
	remarks := map[activity.Cause]string{
		activity.CauseRetry:   "a copy of an earlier batch",
		activity.CauseExpired: "with timestamps older than the retention",
	}
	return text + inTransaction(e) + parenthesized(remarks[e.Cause])
}

func inTransaction(e *activity.Event) string {
	if e.TransactionalID == "" {
		return ""
	}
	return " in a transaction of " + humanize.Name(e.TransactionalID)
}

func describeRejection(e *activity.Event) string {
	var parts []string
	if resource := cmp.Or(e.Topic, e.Group, e.TransactionalID); resource != "" {
		parts = append(parts, e.API+" for "+humanize.Name(resource))
	} else if e.API != "" {
		parts = append(parts, e.API)
	}
	for _, part := range []string{e.Error, humanize.Line(e.Reason)} {
		if part != "" {
			parts = append(parts, part)
		}
	}
	return cmp.Or(strings.Join(parts, ": "), "the connection was closed")
}

// qualifyFetch names the groups of a Fetched or Waiting event if it has several, and marks a late response.
func (a *Analysis) qualifyFetch(e *activity.Event) string {
	if s := a.streamOf[e]; s != nil && s.unread == e {
		return "after it had left, so the group has not received them"
	}
	if groups := a.streamOf[e].groupNames(); len(groups) > 1 {
		return "for " + series(formatNames(groups), "or") + ", which use the same client ID"
	}
	return ""
}

func formatNames(names []string) (formatted []string) {
	for _, name := range names {
		formatted = append(formatted, humanize.Name(name))
	}
	return formatted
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

func describeSubscription(e *activity.Event) string {
	names := formatNames(topicNames(e))
	if e.Reason != "" {
		names = append(names, "the pattern "+humanize.Name(e.Reason))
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
		activity.CauseLeave:          "a member left or was removed",
		activity.CauseSubscription:   "a subscription changed",
		activity.CauseTopics:         "the subscribed topics changed",
		activity.CauseAdmin:          "an administrator removed a member",
		activity.CauseTest:           "the test asked for it",
		activity.CauseSessionTimeout: "a member's session expired",
		activity.CausePollTimeout:    "a member did not poll or respond in time",
		activity.CauseDisconnect:     "a member disconnected without leaving",
		activity.CauseReplaced:       "a static member was replaced",
	}
	return cmp.Or(clauses[e.Cause], string(e.Cause))
}

// describeDeparture returns a clause for a Left event. It names no group if group is empty.
func describeDeparture(e *activity.Event, group string) string {
	left, removed := "left", "was removed"
	if group != "" {
		left += " " + humanize.Name(group)
		removed += " from " + humanize.Name(group)
	}
	switch e.Cause { //nolint:exhaustive // the others are no causes of a departure
	case activity.CauseSessionTimeout:
		return removed + ": no heartbeat within the session timeout" + timeout(e)
	case activity.CausePollTimeout:
		if e.TimeoutMs > 0 { // Only a client knows whether it has polled, and it reports no timeout.
			return removed + ": it did not respond to a rebalance within the timeout" + timeout(e)
		}
		return removed + ": it did not poll within the maximum poll interval"
	case activity.CauseDisconnect:
		return removed + ": it had disconnected without leaving"
	case activity.CauseReplaced:
		return removed + ": another member has its group.instance.id"
	case activity.CauseTest:
		return removed + " by the test" + describeReason(e)
	case activity.CauseAdmin:
		return removed + " by an administrator" + describeReason(e)
	}
	return left + describeReason(e)
}

// describeReason returns the reason of a Rebalanced or Left event in parentheses, or "". A reason that a client may
// have chosen is quoted, so that it cannot read as the broker's advice.
func describeReason(e *activity.Event) string {
	if e.Reason == "" || e.Cause == activity.CauseTest {
		return parenthesized(humanize.Line(e.Reason))
	}
	return parenthesized(humanize.Name(e.Reason))
}

func describeAbort(e *activity.Event) string {
	transactions := humanize.Count(e.Count, "transaction") + " of " + humanize.Name(e.TransactionalID)
	switch e.Cause { //nolint:exhaustive // the others are no causes of an abort
	case activity.CauseTimeout:
		return "aborted " + transactions + " after the transaction timeout" + timeout(e)
	case activity.CauseReplaced:
		if !activity.IsAdministrator(e.Client.ID) {
			return "aborted " + transactions + ", which an earlier producer had left open"
		}
	}
	return "aborted " + transactions
}
