package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/spec/activity"
)

// scriptTime returns the time of a script's second.
func scriptTime(seconds float64) time.Time {
	return time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC).Add(time.Duration(seconds * float64(time.Second)))
}

// parseScript returns the snapshot that a script describes. Semicolons or newlines separate its
// statements. An event is
//
//	SECOND[-LAST] CLIENT[#MEMBER] KIND [TOPIC[-PARTITION]...] [OFFSET[..END]] [KEY=VALUE...]
//
// The group is "g", unless the key group names another. There are two more kinds: "joins" is joined,
// subscribed and rebalanced, and "starts" is readCommit, with listedOffset if the key from is set. The
// other statements are:
//
//	now SECOND
//	log TOPIC-PARTITION LAST_STABLE..HIGH_WATERMARK   The default is the end of the last write.
//	compacted TOPIC-PARTITION                         It must follow the writes.
//	deleted TOPIC
//	truncated CLIENT SECOND
//	filtered, missing
func parseScript(t testing.TB, script string) *activity.Snapshot {
	p := scriptParser{t, &activity.Snapshot{Since: scriptTime(-1), Topics: map[string]activity.Topic{}}}
	for statement := range strings.FieldsFuncSeq(script, func(r rune) bool { return r == ';' || r == '\n' }) {
		if words := strings.Fields(statement); len(words) > 0 {
			p.parseStatement(words)
		}
	}
	slices.SortStableFunc(p.s.Events, func(a, b activity.Event) int { return a.Time.Compare(b.Time) })
	return p.s
}

type scriptParser struct {
	t testing.TB
	s *activity.Snapshot
}

func (p scriptParser) number(text string) float64 {
	n, err := strconv.ParseFloat(text, 64)
	require.NoError(p.t, err)
	return n
}

func (p scriptParser) offsets(text string) (first, end int64) {
	from, to, _ := strings.Cut(text, "..")
	return int64(p.number(from)), int64(p.number(cmp.Or(to, "0")))
}

// partition parses a partition, and creates it.
func (p scriptParser) partition(text string) partitionKey {
	name, id, _ := strings.Cut(text, "-")
	key := partitionKey{name, int32(p.number(id))}
	topic := p.s.Topics[name]
	if topic.Logs == nil {
		topic.Logs = map[int32]activity.Log{}
	}
	for ; topic.Partitions <= key.partition; topic.Partitions++ {
		topic.Logs[topic.Partitions] = activity.Log{}
	}
	p.s.Topics[name] = topic
	return key
}

func scriptClient(id string) activity.Client {
	return activity.Client{ID: id, Host: "h", Software: "librdkafka", Version: "2.6.0"}
}

func (p scriptParser) parseStatement(words []string) {
	switch words[0] {
	case "now":
		p.s.Now = scriptTime(p.number(words[1]))
	case "log":
		key := p.partition(words[1])
		stable, end := p.offsets(words[2])
		p.s.Topics[key.topic].Logs[key.partition] = activity.Log{LastStable: stable, HighWatermark: end}
	case "compacted":
		key := p.partition(words[1])
		log := p.s.Topics[key.topic].Logs[key.partition]
		log.IsCompacted = true
		p.s.Topics[key.topic].Logs[key.partition] = log
	case "deleted":
		delete(p.s.Topics, words[1])
	case "truncated":
		truncation := activity.Truncation{Client: scriptClient(words[1]), Until: scriptTime(p.number(words[2]))}
		p.s.Truncations = append(p.s.Truncations, truncation)
	case "filtered":
		p.s.IsFiltered = true
	case "missing":
		p.s.Missing = []string{"The activity on broker 2 is missing: it is fenced."}
	default:
		p.parseEvent(words)
	}
}

func (p scriptParser) parseEvent(words []string) {
	first, last, _ := strings.Cut(words[0], "-")
	id, _, _ := strings.Cut(words[1], "#")
	e := activity.Event{
		Time: scriptTime(p.number(first)), Last: scriptTime(p.number(cmp.Or(last, first))),
		Client: scriptClient(id), Kind: activity.Kind(words[2]),
	}
	options := map[string]string{}
	for _, word := range words[3:] {
		key, value, isOption := strings.Cut(word, "=")
		switch {
		case isOption:
			options[key] = value
		case word[0] <= '9':
			e.Offset, e.End = p.offsets(word)
		default:
			p.addTopic(&e, word)
		}
	}
	e.Count = int64(p.number(cmp.Or(options["count"], "1")))
	e.ID = uint64(p.number(cmp.Or(options["id"], "0")))
	e.Timestamp = int64(p.number(cmp.Or(options["timestamp"], "0")))
	e.Cause = activity.Cause(options["cause"])
	e.API = options["api"]
	e.Reason = strings.ReplaceAll(options["reason"], "_", " ")
	e.Error = options["error"]
	e.TransactionalID = options["txn"]
	e.ReadCommitted = options["isolation"] == "committed"
	e.Group = options["group"]
	e.Member = cmp.Or(options["member"], fmt.Sprintf("%s-%036s", id, words[1]))
	p.s.Now = later(p.s.Now, e.Last)
	p.addEvents(&e, options["from"])
}

func (p scriptParser) addTopic(e *activity.Event, word string) {
	topic := activity.TopicPartitions{Topic: word}
	if strings.Contains(word, "-") {
		key := p.partition(word)
		topic = activity.TopicPartitions{Topic: key.topic, Partitions: []int32{key.partition}}
		e.Partition = key.partition
	}
	n := len(e.Topics)
	switch {
	case e.Kind != "joins" && e.Kind != activity.Subscribed && e.Kind != activity.Assigned:
		e.Topic = topic.Topic
	case n > 0 && e.Topics[n-1].Topic == topic.Topic:
		e.Topics[n-1].Partitions = append(e.Topics[n-1].Partitions, topic.Partitions...)
	default:
		e.Topics = append(e.Topics, topic)
	}
}

// addEvents adds the events for which e stands.
func (p scriptParser) addEvents(e *activity.Event, from string) {
	add := func(kind activity.Kind, change func(e *activity.Event)) {
		added := *e
		added.Kind = kind
		added.Group = cmp.Or(e.Group, "g")
		change(&added)
		p.s.Events = append(p.s.Events, added)
	}
	switch e.Kind { //nolint:exhaustive // the other kinds have a group only if the script names it
	case "joins":
		add(activity.Joined, func(e *activity.Event) { e.Topics = nil })
		add(activity.Subscribed, func(*activity.Event) {})
		add(activity.Rebalanced, func(e *activity.Event) { e.Cause = activity.CauseJoin })
	case "starts":
		if from == "" {
			add(activity.ReadCommit, func(*activity.Event) {})
			return
		}
		add(activity.ReadCommit, func(e *activity.Event) { e.Offset = -1 })
		e.Kind = activity.ListedOffset
		e.Group = ""
		e.Timestamp = map[string]int64{"latest": activity.Latest, "earliest": activity.Earliest}[from]
		p.s.Events = append(p.s.Events, *e)
	case activity.Left:
		add(e.Kind, func(e *activity.Event) { e.Cause = cmp.Or(e.Cause, activity.CauseRequest) })
	case activity.Subscribed, activity.Assigned, activity.Rebalanced, activity.Committed, activity.FoundCoordinator:
		add(e.Kind, func(*activity.Event) {})
	case activity.Produced:
		e.Records = e.End - e.Offset
		p.s.Topics[e.Topic].Logs[e.Partition] = activity.Log{LastStable: e.End, HighWatermark: e.End}
		p.s.Events = append(p.s.Events, *e)
	default:
		p.s.Events = append(p.s.Events, *e)
	}
}

// repeat returns n copies of a script. In each, {i} is its number from 1 on, so that {i}2 is a second.
func repeat(n int, script string) (all string) {
	for i := range n {
		all += strings.ReplaceAll(script, "{i}", fmt.Sprint(i+1)) + ";"
	}
	return all
}
