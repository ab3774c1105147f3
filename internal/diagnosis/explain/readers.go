package explain

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
)

// This file finds the readers of each topic.

// Reader is a group, or the consumers without a group that have one client ID, in one topic.
type Reader struct {
	Name    string `json:"name"`  // The group ID or the client ID.
	Topic   string `json:"topic"` // Empty if the topics of a group are unknown.
	IsGroup bool   `json:"isGroup"`
	State   State  `json:"state"`
	// IsStopped is true if the reader runs, but has no topic, or has been NotMoving or HeldBack for longer than is
	// usual for its kind of client.
	IsStopped bool `json:"isStopped,omitempty"`
	// IsProblem is true if the reader IsStopped, has recently missed records, or has records at risk for which it
	// shows no progress.
	IsProblem bool `json:"isProblem,omitempty"`
	// Waiting is the number of records that wait in the partitions with that state, or an upper bound.
	Waiting int64 `json:"waiting"`
	// Missed is the number of offsets in the unintended omissions.
	Missed int64 `json:"missed"`
	// AtRisk is Missed plus the records that wait in all partitions.
	AtRisk int64 `json:"atRisk"`
	// Since is the start of the stall or the open transaction, the time of the last activity or gap, or zero.
	Since time.Time `json:"since,omitzero"`
	// TransactionalID is that of the open transaction which the facts name, if it is known.
	TransactionalID string `json:"transactionalId,omitempty"`
	// Facts holds clauses that the broker knows to be true. The first is the reader's line, and the others are details.
	Facts []string `json:"facts"`
	// Hints holds the remedy for the first fact, or its possible causes. It has at most one entry.
	Hints []string `json:"hints,omitempty"`
	// Ledger has an entry for each partition if a group or a client is selected.
	Ledger []Ledger `json:"ledger,omitempty"`

	group     *group // Nil unless IsGroup.
	client    activity.Client
	positions []*position // The most significant first.
	start     string      // Where it has started, such as "from its committed offsets", or "" if unknown.
	withheld  int64       // The offsets behind the open transactions that hold it back.
	// mayAwaitJoin is true for a client that may join a group once its missing topic exists.
	mayAwaitJoin bool
}

// Sentence returns the state and the first fact, for a place that does not list the reader under its topic.
func (r *Reader) Sentence() string {
	phrases := map[State]string{
		NoTopic: "waits for the missing topic", NoReader: "has no reader in", HasGaps: "has gaps in",
		Unknown: "has an unknown state in",
	}
	phrase := cmp.Or(phrases[r.State], "is "+string(r.State)+" in") + " " + humanize.Name(r.Topic)
	if r.State == NoTopic && !r.IsGroup {
		phrase = "has asked for the missing topic " + humanize.Name(r.Topic)
	}
	if r.Topic == "" {
		phrase = "has " + strings.Replace(string(r.State), string(Unknown), "an unknown state", 1)
	}
	return humanize.Name(r.Name) + " " + phrase + ": " + r.Facts[0]
}

func (r *Reader) addFact(format string, args ...any) {
	r.Facts = append(r.Facts, fmt.Sprintf(format, args...))
}

// advise sets the remedy for the fact that was added last. It does nothing if that fact is only a detail.
func (r *Reader) advise(remedy string) {
	if len(r.Facts) == 1 && remedy != "" {
		r.Hints = []string{remedy}
	}
}

// guess is like Reader.advise, unless a current rejection or quota already explains the reader.
func (q *query) guess(r *Reader, causes string) {
	if !q.isHindered(r) {
		r.advise(causes)
	}
}

func (r *Reader) significance() int { return significance(r.State, r.Waiting > 0) }

// query is an Analysis with the selection and the options of one call.
type query struct {
	*Analysis
	Selector
	// isForTest omits commands, which would go to the default broker and not to that of the test.
	isForTest bool
	// comparisons is the number of topic names that similarTopic may still compare.
	comparisons int
	findings    func() []Finding
}

func (a *Analysis) newQuery(s Selector) *query {
	q := &query{Analysis: a, Selector: s.cleaned(), comparisons: 1_000_000}
	q.findings = sync.OnceValue(q.listFindings)
	return q
}

// excludes reports whether t precedes the selected period.
func (s Selector) excludes(t time.Time) bool { return t.Before(s.Since) }

// isAsked reports whether the user looks for a fault of particular readers, and so gets advice for a silent one.
func (q *query) isAsked() bool { return q.isForTest || q.Group != "" || q.Client != "" }

// topicsOf returns the sorted topics of g. It returns the empty name for a group that should have a topic.
func (a *Analysis) topicsOf(g *group) []string {
	names := map[string]bool{}
	for _, name := range g.Topics {
		names[name] = true
	}
	for name := range g.Offsets {
		names[name] = true
	}
	for _, m := range g.Members {
		for _, t := range m.Assigned {
			names[t.Topic] = true
		}
	}
	subscribed := g.lastEvent(activity.Subscribed)
	if len(g.Members) == 0 && subscribed != nil {
		for _, t := range subscribed.Topics {
			names[t.Topic] = names[t.Topic] || a.deleted[t.Topic].IsZero()
		}
	}
	maps.DeleteFunc(names, func(_ string, isRead bool) bool { return !isRead })
	hasConsumers := len(g.Members) > 0 && !g.IsOpaque && !g.HasHiddenTopics
	if len(names) == 0 && (hasConsumers || len(g.Disconnected) > 0 || g.Unknown != "") {
		names[""] = true
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(names)), topics.IsInternal)
}

// groupReaders returns a Reader for each selected topic of g.
func (q *query) groupReaders(g *group) (readers []*Reader) {
	client := q.clientOf(g)
	horizon := q.horizon(func(key activity.ClientKey) bool { return g.clients[key] })
	if activity.IsOwnClient(client.ID) { // Its reads are not recorded.
		horizon = q.Now
	}
	for _, name := range q.topicsOf(g) {
		if q.Topic != "" && q.Topic != name {
			continue
		}
		r := &Reader{Name: g.Name, IsGroup: true, Topic: name, group: g, client: client, Facts: []string{}}
		for id := range q.Topics[name].Partitions {
			key := partitionKey{name, id}
			r.positions = append(r.positions, q.newPosition(g, key, cmp.Or(g.partitions[key], &progress{}), horizon))
		}
		// A consumer that assigns partitions itself owes nothing to the others.
		isRead := func(p *position) bool { return p.absence == present }
		if len(g.Members) == 0 && slices.ContainsFunc(r.positions, isRead) {
			r.positions = slices.DeleteFunc(r.positions, func(p *position) bool { return !isRead(p) && p.mark < 0 })
		}
		q.describeReader(r)
		readers = append(readers, r)
	}
	return readers
}

// clientOf returns a client of g, whose library decides the wording of hints.
func (a *Analysis) clientOf(g *group) (c activity.Client) {
	if len(g.Members) > 0 {
		c = g.Members[0].Client
	} else if e := findLast(g.events, func(e *activity.Event) bool { return e.Member != "" }); e != nil {
		c = e.Client
	}
	return c
}

// clientReaders returns the readers that fetch for no known group. Those that have stopped are omitted unless
// the selection has a time, a topic or a client. Mini Kafka's own commands are omitted too.
func (q *query) clientReaders() (readers []*Reader) {
	type key struct{ name, topic string }
	byKey := map[key]*Reader{}
	streams := map[*Reader]map[partitionKey]*progress{}
	for _, f := range q.fetchers {
		if len(f.groups) > 0 || isOwnClient(f.client) || (q.Client != "" && q.Client != f.client.ID) {
			continue
		}
		for p, s := range f.streams {
			last := s.latest.Last
			isOld := !s.isOpen && q.Now.Sub(last) > maxAge
			if isOld || q.excludes(last) || q.isMissing(p.topic) || (q.Topic != "" && q.Topic != p.topic) {
				continue
			}
			k := key{rawClientName(f.client), p.topic}
			if byKey[k] == nil {
				byKey[k] = &Reader{Name: k.name, Topic: p.topic, client: f.client, Facts: []string{}}
				streams[byKey[k]] = map[partitionKey]*progress{}
				readers = append(readers, byKey[k])
			}
			history := cmp.Or(streams[byKey[k]][p], &progress{})
			history.streams = append(history.streams, s)
			streams[byKey[k]][p] = history
		}
	}
	return slices.DeleteFunc(readers, func(r *Reader) bool { return !q.describeClientReader(r, streams[r]) })
}

// describeClientReader reports false for a reader that is not listed.
func (q *query) describeClientReader(r *Reader, histories map[partitionKey]*progress) bool {
	var isFetching, isLately bool
	for _, history := range histories {
		s := latestStream(history.streams)
		isFetching = isFetching || q.isFetching(s)
		isLately = isLately || q.Now.Sub(s.latest.Last) <= maxAge
	}
	listsStopped := q.isAsked() || q.Topic != "" || !q.Since.IsZero()
	if !isFetching && (!listsStopped || !isLately) {
		return false
	}
	horizon := q.horizon(func(key activity.ClientKey) bool { return key.ID == r.client.ID })
	for p, history := range histories {
		if !isFetching || latestStream(history.streams).isOpen {
			r.positions = append(r.positions, q.newPosition(&group{}, p, history, horizon))
		}
	}
	q.describeReader(r)
	return true
}

// waitingReaders returns the clients that ask for a missing topic, to which no group subscribes. librdkafka does
// not join its group while none of its topics exists, so a group that the client has only looked up selects it too.
func (q *query) waitingReaders() (readers []*Reader) {
	seen := map[readerKey]bool{}
	for i := range slices.Backward(q.Events) {
		e := &q.Events[i]
		isCurrent := (e.IsOpen || q.isRecent(e.Last) || q.isForTest) && q.Now.Sub(e.Last) <= maxAge
		isMissing := e.Topic != "" && q.isMissing(e.Topic) && q.deleted[e.Topic].IsZero()
		isWaiting := e.Error == unknownTopicError && isMissing
		isTool := activity.IsAdministrator(e.Client.ID)
		if !isWaiting || !isCurrent || isTool || !q.matches(e.Last, q.Group, e.Topic, e.Client.ID) {
			continue
		}
		key := readerKey{rawClientName(e.Client), e.Topic}
		unused, isSubscribed := q.findGroupsOfRequest(e)
		if seen[key] || (isSubscribed && len(unused) == 0) || (q.Group != "" && !unused[q.Group]) {
			continue
		}
		seen[key] = true
		r := &Reader{
			Name: key.name, Topic: e.Topic, client: e.Client, State: NoTopic, IsStopped: true, IsProblem: true,
			mayAwaitJoin: len(unused) > 0,
		}
		q.describeMissingTopic(r, "asked for it ("+q.ago(e.Last)+")")
		readers = append(readers, r)
	}
	return readers
}

// findGroupsOfRequest returns the groups that the client of e has looked up at the time and that do not exist, and
// whether one of its existing groups subscribes to the topic of e.
func (a *Analysis) findGroupsOfRequest(e *activity.Event) (unused map[string]bool, isSubscribed bool) {
	unused = map[string]bool{}
	for _, other := range a.byClient[e.Client.Key()] {
		g := a.groups[other.Group]
		if g == nil {
			continue
		}
		isSubscribed = isSubscribed || (g.clients[e.Client.Key()] && g.subscribesTo(e.Topic))
		if other.Kind == activity.FoundCoordinator && !other.Last.Before(e.Time.Add(-StallTime)) && !g.exists {
			unused[g.Name] = true
		}
	}
	return unused, isSubscribed
}
