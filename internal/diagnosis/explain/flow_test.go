package explain

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/diagnosis/activity"
)

// viewHistory builds a snapshot whose topics orders and payments have one partition that ends at 100.
type viewHistory []activity.Event

// secondsAgo returns a time before the snapshot.
func secondsAgo(n int) time.Time { return time.Unix(int64(1_800_000_000-n), 0) }

// add appends an event of client that lasts from first to last seconds ago.
func (h *viewHistory) add(client string, first, last int, e *activity.Event) {
	e.Client = activity.Client{ID: client, Host: "127.0.0.1"}
	e.Time = secondsAgo(first)
	e.Last = secondsAgo(last)
	*h = append(*h, *e)
}

func (h *viewHistory) produce(client string, first, last int, offset, end, records int64) {
	h.add(client, first, last,
		&activity.Event{Kind: activity.Produced, Topic: "orders", Offset: offset, End: end, Records: records})
}

// change adds an event of the member that is named like its client, with partition 0 of each topic.
func (h *viewHistory) change(kind activity.Kind, group, client string, at int, topics ...string) {
	e := &activity.Event{Kind: kind, Group: group, Member: client}
	for _, name := range topics {
		e.Topics = append(e.Topics, activity.TopicPartitions{Topic: name, Partitions: []int32{0}})
	}
	h.add(client, at, at, e)
}

func (h *viewHistory) analyze() *Analysis {
	topic := activity.Topic{Partitions: 1, Logs: map[int32]activity.Log{0: {HighWatermark: 100}}}
	events := slices.Clone(*h)
	slices.SortStableFunc(events, func(a, b activity.Event) int { return a.Time.Compare(b.Time) })
	return Analyze(&activity.Snapshot{
		Now: secondsAgo(0), Events: events,
		Topics: map[string]activity.Topic{"orders": topic, "payments": topic, "__consumer_offsets": topic},
	})
}

// formatFlow returns an entry such as "p > t > g reading 0.5" for each topic.
func formatFlow(flow *Flow) (lines []string) {
	for _, t := range flow.Topics {
		line := ""
		for _, l := range t.Producers {
			line += fmt.Sprintf("%s#%d > ", flow.Services[l.Service].Name, l.Service)
		}
		line += t.Name
		for _, l := range t.Consumers {
			line += fmt.Sprintf(" > %s#%d %s %g", flow.Services[l.Service].Name, l.Service, l.Reader.State, l.Rate)
		}
		lines = append(lines, line)
	}
	return lines
}

func TestFlowJoinsReaderAndWriterOfService(t *testing.T) {
	const service = "0 p produced t-0 0..5; 1 X owns t-0; 2 X fetched t-0 0..5; 3 X committed t-0 5; 3 Y produced a-0 0..5 txn=x;"
	for clients, want := range map[[3]string]string{
		{"c", "c"}:                              "g#1 > a",
		{"c", "d"}:                              "d#2 > a",
		{"rdkafka", "rdkafka"}:                  "rdkafka#2 > a",
		{"c", "minikafka"}:                      "a",
		{"c", "d", "3 d committed t-0 5 txn=x"}: "g#1 > a",
		{"kgo", "kgo", "3 kgo committed t-0 5 txn=x"}:                  "g#1 > a",
		{"g-1-StreamThread-1-consumer", "g-1-StreamThread-1-producer"}: "g#1 > a",
	} {
		script := strings.NewReplacer("X", clients[0], "Y", clients[1]).Replace(service) + clients[2]
		lines := formatFlow(Analyze(parseScript(t, script)).Flow("", 0, 10))
		require.Equal(t, []string{"p#0 > t > g#1 caught up 0.5", want}, lines, clients)
	}
}

func TestFlowGivesStuckConsumerNoRate(t *testing.T) {
	script := received + "3 c committed t-0 2;" + repeat(5, "{i}5 c fetched t-0 2..5") + "59 q produced busy-0 0..999"
	require.Equal(t, []string{"p#0 > t > g#1 not moving 0"}, formatFlow(Analyze(parseScript(t, script)).Flow("", 0, 1)))
}

func TestFlowGivesServiceItsStateIfItsInputIsOnAnotherPage(t *testing.T) {
	flow := Analyze(parseScript(t, finished+"3 c produced busy-0 0..999")).Flow("", 0, 1)
	require.Equal(t, []string{"g#0 > busy"}, formatFlow(flow))
	require.Equal(t, CaughtUp, flow.Services[0].Reader.State)
}

func TestFlowGivesReplayItsRate(t *testing.T) {
	flow := Analyze(parseScript(t, finished+"100 c fetched t-0 0..5")).Flow("", 0, 1)
	require.Equal(t, []string{"p#0 > t > g#1 caught up 0.5"}, formatFlow(flow))
}

func TestFlowHasNoRateWithoutLeader(t *testing.T) {
	s := parseScript(t, finished+"3 c assigned t-0 t-1")
	delete(s.Topics["t"].Logs, 1)
	topic := Analyze(s).Flow("", 0, 1).Topics[0]
	require.Negative(t, topic.Rate)
	require.Negative(t, topic.Consumers[0].Rate)
}

func TestFlowRateOmitsMarkers(t *testing.T) {
	script := assigned + "1 - marker t-0 5; 2 c fetched t-0 0..6; 3 c committed t-0 6"
	flow := Analyze(parseScript(t, script)).Flow("", 0, 1)
	require.Equal(t, []string{"p#0 > t > g#1 caught up 0.5"}, formatFlow(flow))
}

func TestFlowLimitsAndFiltersLinks(t *testing.T) {
	a := Analyze(parseScript(t, repeat(8, "1 producer{i} produced t-0 0..{i}")+"1 - exists u-0"))
	flow := a.Flow("", 0, 2)
	require.Equal(t, 2, flow.TotalTopics)
	require.Len(t, flow.Services, maxLinksPerTopic)
	require.Equal(t, 3, flow.Topics[0].MoreProducers)
	require.Equal(t, []string{"producer1#0 > t"}, formatFlow(a.Flow("Producer1", 0, 2)))
}

func TestFlowRanksProblemsAndPrefersLiveConsumers(t *testing.T) {
	script := "0 p produced t-0 0..9;" + repeat(7, "1 c{i} owns t-0 group=g{i}; 1 c{i} fetched t-0 0..9;"+
		"2 c{i} committed t-0 {i} group=g{i};"+
		"3 c{i} left group=g{i} cause=CAUSE") + "1 c owns t-0; 2 c fetched t-0 0..9; 2 c committed t-0 9;"
	flow := Analyze(parseScript(t, strings.ReplaceAll(script, "CAUSE", "disconnect"))).Flow("other", 0, 1)
	require.Equal(t, 7, flow.TotalProblems)
	require.Len(t, flow.Problems, maxProblems)
	require.Equal(t, "g1", flow.Problems[0].Name)

	flow = Analyze(parseScript(t, strings.ReplaceAll(script, "CAUSE", "request"))).Flow("", 0, 1)
	require.Empty(t, flow.Problems)
	require.Equal(t, "g", flow.Topics[0].Consumers[0].Reader.Name)
}

func TestFlowRanksHeldBackReaderByWithheldRecords(t *testing.T) {
	const heldBack = "0 q produced u-0 0..9 txn=x; 0 - opens u-0 0; 1 d owns u-0 group=h;" +
		"2 d waiting u-0 0 isolation=committed;"
	problems := Analyze(parseScript(t, received+heldBack+late)).Flow("", 0, 1).Problems
	require.Len(t, problems, 2)
	require.Equal(t, HeldBack, problems[0].State)
}

func TestLanesFollowMembership(t *testing.T) {
	var h viewHistory
	h.change(activity.Joined, "g", "first", 60)
	h.change(activity.Assigned, "g", "first", 57, "orders")
	h.change(activity.Committed, "g", "first", 50)
	h.change(activity.Committed, "g", "first", 50)
	h.change(activity.Assigned, "g", "second", 40)
	h.change(activity.Left, "g", "first", 30)
	h.change(activity.Assigned, "other", "third", 90)

	lanes := h.analyze().Lanes("g", time.Time{})
	require.Equal(t, secondsAgo(60), lanes.From)
	require.Len(t, lanes.Members, 2)
	require.Equal(t, []Period{
		{secondsAgo(60), secondsAgo(57), "joining", "waiting for an assignment"},
		{secondsAgo(57), secondsAgo(30), "assigned", "orders-0"},
	}, lanes.Members[0].Periods)
	require.Equal(t, []time.Time{secondsAgo(50)}, lanes.Members[0].Commits)
	require.Equal(t, []Period{{secondsAgo(40), secondsAgo(0), "idle", "no partitions"}}, lanes.Members[1].Periods)

	lanes = h.analyze().Lanes("g", secondsAgo(10))
	require.Equal(t, secondsAgo(10), lanes.From)
	require.Len(t, lanes.Members, 1)
	require.False(t, lanes.IsPartial)

	for i := range 2 * maxLanes {
		h.change(activity.Joined, "g", fmt.Sprint("brief-", i), 20)
		h.change(activity.Left, "g", fmt.Sprint("brief-", i), 19)
	}
	lanes = h.analyze().Lanes("g", time.Time{})
	require.True(t, lanes.IsPartial)
	require.Len(t, lanes.Members, maxLanes)
	require.Equal(t, "second", lanes.Members[0].Member, "a current member must be kept")
}

func TestLanesShowOnlyConsumersAsWaiting(t *testing.T) {
	var h viewHistory
	h.change(activity.Joined, "connect", "worker", 60)
	h.change(activity.Joined, "billing", "billing-1", 60)
	h.change(activity.Subscribed, "billing", "billing-1", 60, "orders")
	for group, want := range map[string]string{"connect": "assigned", "billing": "joining"} {
		require.Equal(t, want, h.analyze().Lanes(group, time.Time{}).Members[0].Periods[0].State, group)
	}
}

func TestProducersOfNamesEachCandidate(t *testing.T) {
	var h viewHistory
	h.produce("before-deletion", 100, 100, 0, 20, 20)
	h.produce("a", 10, 5, 0, 10, 5)
	h.produce("b", 9, 6, 2, 8, 4)
	h.produce("c", 8, 8, 5, 6, 1)
	for offset, want := range map[int64]string{
		0: "[a] true", 1: "[a] false", 2: "[b] true", 3: "[b a] false", 5: "[c] true", 9: "[a] true", 20: "[] false",
	} {
		clients, isCertain := h.analyze().ProducersOf("orders", 0, offset)
		var ids []string
		for _, c := range clients {
			ids = append(ids, c.ID)
		}
		require.Equal(t, want, fmt.Sprint(ids, isCertain), "offset %d", offset)
	}
}
