package explain

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
)

// Summary says where the selected records stop.
type Summary struct {
	// Topics is in the order of their first writes, which in a pipeline is the order of the data.
	Topics   []*Topic  `json:"topics"`
	Findings []Finding `json:"findings"`
	// Gaps has a sentence for each reason why something may be missing.
	Gaps []string `json:"activityGaps,omitempty"`
}

// Topic is a topic with its writers and its readers.
type Topic struct {
	Name    string    `json:"name"` // Empty for the groups whose topics are unknown.
	Facts   []string  `json:"facts"`
	Readers []*Reader `json:"readers"` // The most significant first.
}

// Summarize returns the selected topics, readers and findings.
func (a *Analysis) Summarize(s Selector) Summary { return a.newQuery(s).summarize() }

func (q *query) summarize() Summary {
	return Summary{Topics: q.listTopics(), Findings: q.findings(), Gaps: q.Gaps(q.Selector)}
}

func (q *query) readers() (readers []*Reader) {
	for _, g := range sortedValues(q.groups) {
		hasClient := q.Client == "" || slices.ContainsFunc(slices.Collect(maps.Keys(g.clients)),
			func(c activity.ClientKey) bool { return c.ID == q.Client })
		isActive := len(g.Members) > 0 || !q.excludes(g.lastActive)
		if g.exists && hasClient && isActive && (q.Group == "" || q.Group == g.Name) {
			readers = append(readers, q.groupReaders(g)...)
		}
	}
	if q.Group == "" {
		readers = append(readers, q.clientReaders()...)
	}
	return append(readers, q.waitingReaders()...)
}

// listTopics returns the topics of the selected readers and writers. It omits the internal topics of Kafka
// Streams, unless their records stop.
func (q *query) listTopics() []*Topic {
	byName := map[string]*Topic{}
	add := func(name string) *Topic {
		if byName[name] == nil {
			byName[name] = &Topic{Name: name, Facts: []string{}, Readers: []*Reader{}}
		}
		return byName[name]
	}
	isFolded := func(name string) bool { return q.Topic != name && q.streamsOwner(name) != nil }
	for _, r := range q.readers() {
		isBlocked := r.IsProblem || r.State == Unknown || (r.State == NoReader && r.Waiting > 0)
		if isBlocked || !isFolded(r.Topic) {
			add(r.Topic).Readers = append(add(r.Topic).Readers, r)
		}
	}
	writes := map[string][]*activity.Event{}
	for i := range q.Events {
		e := &q.Events[i]
		isCreation := e.Kind == activity.CreatedTopic
		if (e.Kind != activity.Produced && !isCreation) || e.IsStale || q.excludes(e.Last) {
			continue
		}
		writes[e.Topic] = append(writes[e.Topic], e)
		isBuiltIn := topics.IsInternal(e.Topic) ||
			(activity.IsOwnClient(e.Client.ID) && topics.HasProjectPrefix(e.Topic))
		if q.matches(e.Last, "", e.Topic, e.Client.ID) && !q.isMissing(e.Topic) && !isBuiltIn && !isFolded(e.Topic) {
			add(e.Topic)
		}
	}
	if _, exists := q.Topics[q.Topic]; exists && q.Group == "" && q.Client == "" {
		add(q.Topic)
	}

	list := append([]*Topic{}, sortedValues(byName)...)
	for _, t := range list {
		slices.SortStableFunc(t.Readers, func(a, b *Reader) int {
			return cmp.Or(a.significance()-b.significance(), strings.Compare(a.Name, b.Name))
		})
		q.describeTopic(t, writes[t.Name])
	}
	firstWrite := func(t *Topic) time.Time {
		if events := writes[t.Name]; len(events) > 0 {
			return events[0].Time
		}
		return q.Now
	}
	slices.SortStableFunc(list, func(a, b *Topic) int { return firstWrite(a).Compare(firstWrite(b)) })
	return list
}

// describeTopic sets the facts of t. events has its Produced and CreatedTopic events.
func (q *query) describeTopic(t *Topic, events []*activity.Event) {
	addFact := func(format string, args ...any) { t.Facts = append(t.Facts, fmt.Sprintf(format, args...)) }
	type connection struct {
		node int32
		id   uint64
	}
	var written int64
	var last time.Time
	var created *activity.Event
	writers, closed := map[string]bool{}, map[connection]bool{}
	for _, e := range events {
		if e.Kind == activity.CreatedTopic {
			created = e
			continue
		}
		written += e.Records
		last = later(last, e.Last)
		writers[clientName(e.Client)] = true
		if !e.IsOpen && !isOwnClient(e.Client) {
			closed[connection{e.Node, e.Connection}] = true
		}
	}
	topic := q.Topics[t.Name]
	stored, aborted, used := q.countStored(t.Name)
	hasAllLogs := topic.Partitions > 0 && len(topic.Logs) == int(topic.Partitions)
	isDeleted := func(e *activity.Event) bool { return e.Offset < topic.Logs[e.Partition].Start }

	switch {
	case t.Name == "":
		return
	case q.isMissing(t.Name):
		addFact("does not exist")
	case written > 0:
		noun := "record"
		if stored.n > written && hasOlderRecords(topic, events) {
			noun = "recent record"
		}
		if noun != "record" && hasAllLogs && !stored.isBound {
			addFact("%s", stored)
		}
		addFact("%s%s from %s, the last %s", q.qualifyWrites(events[0]), humanize.Count(written, noun),
			seriesOf(slices.Sorted(maps.Keys(writers)), "and", 3), q.ago(last))
	case hasAllLogs && stored.n == 0:
		addFact("empty")
	case hasAllLogs:
		addFact("%s", stored)
	}
	if written > 0 && hasAllLogs && len(used) == 0 && slices.ContainsFunc(events, isDeleted) {
		addFact("all have been deleted")
	}
	const minConnections = 10
	if len(closed) >= minConnections {
		addFact("its writers have closed %d connections", len(closed))
	}
	if aborted.n > 0 {
		addFact("%s%d of its records %s aborted", atLeastIf(aborted.isBound), aborted.n, verb(aborted.n, "is", "are"))
	}
	const minSkewedRecords = 10
	if hasAllLogs && topic.Partitions > 1 && len(used) == 1 && stored.n >= minSkewedRecords {
		addFact("only partition %d of its %d has records", used[0], topic.Partitions)
	}
	if written+stored.n > 0 && len(t.Readers) == 0 && q.isUnread(t.Name) {
		addFact("nobody reads it")
	}
	if created != nil && written == 0 {
		addFact("created automatically when %s asked for it", clientName(created.Client))
	}
}

// qualifyWrites returns the prefix for the number of a topic's records, given its first selected event.
func (q *query) qualifyWrites(first *activity.Event) string {
	if q.excludes(first.Time) { // An event stands for all of its writes.
		return "up to "
	}
	return atLeastIf(len(q.Missing) > 0)
}

// hasOlderRecords reports whether a log starts with a record that is not in the Produced events.
func hasOlderRecords(topic activity.Topic, events []*activity.Event) bool {
	for id, log := range topic.Logs {
		isFirstWrite := func(e *activity.Event) bool { return e.Partition == id && covers(e, log.Start) }
		if log.HighWatermark > log.Start && !slices.ContainsFunc(events, isFirstWrite) {
			return true
		}
	}
	return false
}

// countStored returns the number of records in a topic, how many are aborted, and the partitions that have any.
// If aborted.isBound is true, that is a lower bound.
func (a *Analysis) countStored(topic string) (stored, aborted recordCount, used []int32) {
	for id, log := range a.Topics[topic].Logs {
		c := newContents(&log, a.writes[partitionKey{topic, id}])
		all := span(log.Start, log.HighWatermark)
		stored = stored.plus(c.count(all))
		aborted = aborted.plus(recordCount{c.aborted.within(all).size(), log.TailStart > log.Start})
		if log.HighWatermark > log.Start {
			used = append(used, id)
		}
	}
	return stored, aborted, used
}

// isUnread reports whether it is certain that no group has the topic, and that no client fetches it.
func (q *query) isUnread(topic string) bool {
	for _, f := range q.fetchers {
		for key := range f.streams {
			if key.topic == topic {
				return false
			}
		}
	}
	for _, g := range q.groups {
		if g.Offsets[topic] != nil || slices.Contains(g.Topics, topic) || g.Unknown != "" {
			return false
		}
	}
	return q.hasAllGroups() && !topics.IsInternal(topic) && !topics.HasProjectPrefix(topic) && topic != topics.Schemas
}

// String returns the topic's line, and below it the lines of its readers, without a final newline.
func (t *Topic) String() string { return t.format(1) }

func (t *Topic) format(maxFacts int) string {
	const maxReaders, maxPadding = 20, 32
	header := "(no topic)"
	if t.Name != "" {
		header = humanize.Name(t.Name)
	}
	if len(t.Facts) > 0 {
		header += ": " + strings.Join(t.Facts, "; ")
	}
	lines := []string{header}
	shown := t.Readers[:min(len(t.Readers), maxReaders)]
	width := 0
	for _, r := range shown {
		width = max(width, min(len(humanize.Name(r.Name)), maxPadding))
	}
	for _, r := range shown {
		line := fmt.Sprintf("  %-*s  %-*s  %s", width, humanize.Name(r.Name), len(NotMoving), r.State,
			strings.Join(r.Facts[:min(len(r.Facts), maxFacts)], "; "))
		lines = append(lines, strings.TrimRight(line, " "))
		for _, hint := range r.Hints {
			lines = append(lines, "    "+hint)
		}
	}
	if omitted := len(t.Readers) - len(shown); omitted > 0 {
		lines = append(lines, "  and "+humanize.Count(omitted, "more reader"))
	}
	for i := range lines {
		lines[i] = humanize.Line(lines[i]) // Facts can quote a broker's error message.
	}
	return strings.Join(lines, "\n")
}

// String returns the topics and the findings, without the gaps and a final newline.
func (s Summary) String() string { return s.format(1) }

// Details is like String, but has all facts about each reader.
func (s Summary) Details() string { return s.format(math.MaxInt) }

func (s Summary) format(maxFacts int) string {
	var lines, paragraphs []string
	for _, t := range s.Topics {
		lines = append(lines, t.format(maxFacts))
	}
	if len(lines) > 0 {
		paragraphs = append(paragraphs, strings.Join(lines, "\n"))
	}
	for _, f := range s.Findings {
		paragraphs = append(paragraphs, f.String())
	}
	return strings.Join(paragraphs, "\n\n")
}

// Report returns the text that a fixture prints under a failed test: the selected summary and the
// end of the timeline. It has no commands and no final newline.
func (a *Analysis) Report(s Selector) string {
	const maxEntries = 30
	q := a.newQuery(s)
	q.isForTest = true
	summary := q.summarize()
	var lines []string
	if text := summary.Details(); text != "" {
		lines = append(lines, text, "")
	}

	entries := slices.DeleteFunc(a.Timeline(s), func(e Entry) bool {
		return e.Kind == activity.Connected || (activity.IsOwnClient(e.Client.ID) && e.Kind != activity.Produced)
	})
	entries = CollapseRepeats(entries)
	switch {
	case len(entries) == 0:
		lines = append(lines, "No client has produced, fetched or joined a group.")
	case len(entries) > maxEntries:
		lines = append(lines, fmt.Sprintf("The last %d of %d events:", maxEntries, len(entries)))
		entries = entries[len(entries)-maxEntries:]
	default:
		lines = append(lines, "What the clients did:")
	}
	for i := range entries {
		lines = append(lines, "  "+entries[i].String())
	}
	return strings.Join(append(lines, summary.Gaps...), "\n")
}
