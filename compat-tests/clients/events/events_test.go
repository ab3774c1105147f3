package events

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/prereq"
)

// The values of group.protocol.
const (
	classic  = "classic"
	consumer = "consumer"
)

// event is a row of the table. Each pipeline copies the record "1", meets the event, and gets "2"
// and "3".
type event struct {
	name string
	// isUncommitted disables the periodic commit, so that the event comes before the commit of "1".
	// The other pipelines start at the latest offset, and so depend on awaitAssigned.
	isUncommitted bool
	// prepare runs before the pipeline starts. It may be nil.
	prepare func(p *pipeline)
	// apply causes the event, seeds "2", and fails unless the event reaches the client.
	apply func(p *pipeline)
}

// killNode leaves its node down for the reset that follows it.
var events = []event{
	{name: "rebalance", isUncommitted: true, apply: func(p *pipeline) {
		p.disturbGroup("/rebalance", fields{"group": p.group})
	}},
	{name: "evict", isUncommitted: true, apply: func(p *pipeline) {
		p.disturbGroup("/evict", fields{"group": p.group})
	}},
	{name: "failCommit", apply: func(p *pipeline) {
		p.call("/fail-commit", fields{"group": p.group}, nil)
		p.seed("2")
		p.call("/await-caught-up", fields{"group": p.group}, nil)
		p.await("sent 2", 2)
	}},
	{name: "replay", apply: func(p *pipeline) {
		p.disturbGroup("/replay", fields{"group": p.group, "topic": p.input})
		p.await("received 1", 2)
	}},
	{name: "loseAck", apply: func(p *pipeline) { p.disturbWrite("/lose-ack") }},
	{name: "reject", apply: func(p *pipeline) { p.disturbWrite("/reject") }},
	{name: "moveLeader", apply: func(p *pipeline) {
		p.moveLeader(p.input)
		p.moveLeader(p.output)
		p.seed("2")
	}},
	{name: "killNode", prepare: (*pipeline).gatherLeaders, apply: func(p *pipeline) {
		p.call(fmt.Sprintf("/nodes/%d/kill", leaderNode), fields{}, nil)
		p.outputValues() // It waits for a new leader.
		p.seed("2")
	}},
	{name: "reset", apply: func(p *pipeline) {
		p.call("/reset", fields{}, nil)
		require.Empty(p, p.outputValues())
		p.seed("2")
	}},
	{name: "reset-with-lag", apply: (*pipeline).resetWithLag},
}

// resetWithLag deletes a record that the pipeline has not fetched. The broker then sends it a gap, and
// possibly a marker, which Apache Kafka would not.
func (p *pipeline) resetWithLag() {
	awaitFetches := func(rule fields) {
		var added struct{ ID int }
		rule["api"], rule["topic"] = "Fetch", p.input
		p.call("/faults", rule, &added)
		p.call("/await-fault", fields{"id": added.ID}, nil)
	}
	awaitFetches(fields{"error": "NOT_LEADER_OR_FOLLOWER"})
	p.seed("deleted")
	// The reset removes the rule, and then waits for the group. A new rule keeps the group from catching up.
	var blocking sync.WaitGroup
	blocking.Go(func() {
		for p.Context().Err() == nil && p.countRules() > 0 {
			time.Sleep(time.Millisecond)
		}
		p.call("/faults", fields{"api": "Fetch", "topic": p.input, "error": "NOT_LEADER_OR_FOLLOWER"}, nil)
	})
	p.call("/reset", fields{}, nil)
	blocking.Wait()
	p.request(http.MethodDelete, "/faults", nil, nil)
	awaitFetches(fields{"delayMs": 1, "times": 2})
	p.seed("2")
	p.await("sent 2", 1)
	// A retry can get the record between the removal of the rule and that of the record.
	require.Subset(p, []string{"deleted", "2"}, p.outputValues())
}

// disturbGroup causes an event after which the pipeline must join again.
func (p *pipeline) disturbGroup(path string, request fields) {
	joins := p.count("assigned")
	p.call(path, request, nil)
	p.await("assigned", joins+1)
	p.call("/await-assigned", fields{"group": p.group}, nil) // It fails unless a rebalance has revoked partitions.
	p.seed("2")
}

// disturbWrite adds a fault rule that must fire for the copy of "2".
func (p *pipeline) disturbWrite(path string) {
	var rule struct{ ID int }
	p.call(path, fields{"topic": p.output}, &rule)
	p.seed("2")
	p.call("/await-fault", fields{"id": rule.ID}, nil)
}

// The nodes of the event killNode. KafkaJS takes half a minute to recover from the loss of its
// coordinator, and what it repeats depends on timing.
const coordinatorNode, leaderNode = 1, 2

// gatherLeaders makes leaderNode the leader of both topics, and coordinatorNode the coordinator.
func (p *pipeline) gatherLeaders() {
	const offsetsTopic = "__consumer_offsets"
	// The broker has already created the topic with these configs, unless -run has excluded the
	// other events.
	config := fields{"cleanup.policy": "compact", "compression.type": "producer", "segment.bytes": "104857600"}
	p.call("/create-topic", fields{"topic": offsetsTopic, "config": config}, nil)
	for topic, node := range map[string]int{offsetsTopic: coordinatorNode, p.input: leaderNode, p.output: leaderNode} {
		for moves := 1; p.moveLeader(topic) != node; moves++ {
			require.Less(p, moves, 3, "each move selects the next of three replicas")
		}
	}
}

// run returns the text of the event's cell.
func (p *pipeline) run(e event, protocol string) string {
	p.call("/create-topic", fields{"topic": p.input}, nil)
	p.call("/create-topic", fields{"topic": p.output}, nil)
	if e.prepare != nil {
		e.prepare(p)
	}
	reset, commitIntervalMs := "latest", 100
	if e.isUncommitted {
		reset, commitIntervalMs = "earliest", 3_600_000
	}
	p.send("start", p.kit.BootstrapServers, protocol, p.group, p.input, p.output, reset, commitIntervalMs)

	p.call("/await-assigned", fields{"group": p.group}, nil)
	p.seed("1")
	p.await("sent 1", 1)
	p.await("consumed", 1)
	if !e.isUncommitted {
		p.call("/await-caught-up", fields{"group": p.group}, nil)
	}
	require.False(p, p.hasExited(), "%q", p.history)

	e.apply(p)
	// "3" must not share a batch with "2".
	p.awaitReports("the copy of 2", func() bool { return p.count("sent 2")+p.count("failed 2") > 0 || p.hasExited() })
	p.seed("3")
	p.await("sent 3", 1)
	if !e.isUncommitted && !p.hasExited() {
		p.call("/await-caught-up", fields{"group": p.group}, nil)
	}

	callbacks := p.describeCallbacks() // The stop runs one too.
	p.send("stop")
	p.awaitReports("the stop", func() bool { return p.count("stopped") > 0 })
	p.Logf("%q", p.history)
	return p.describeResult() + callbacks
}

func (p *pipeline) describeResult() string {
	output := p.outputValues()
	values := []string{"1", "2", "3"}
	switch {
	case p.hasExited():
		return "exits"
	case !slices.Contains(output, "2"):
		return "loses the record"
	case slices.ContainsFunc(values, func(v string) bool { return p.count("received "+v) > 1 }):
		return "repeats records"
	case slices.ContainsFunc(values, func(v string) bool { return countOf(output, v) > 1 }):
		return "writes a duplicate"
	}
	return "continues"
}

// describeCallbacks names the rebalance callback of a pipeline that is still running, if it had
// one.
func (p *pipeline) describeCallbacks() string {
	for _, callback := range []string{"lost", "revoked"} {
		if p.count(callback) > 0 && !p.hasExited() {
			return " (" + callback + ")"
		}
	}
	return ""
}

// readTable returns the documented cells of a group protocol by library and event.
func readTable(t *testing.T, protocol string, libraries []string) map[string]map[string]string {
	page, err := os.ReadFile("../../../docs/reference/test-kit.md")
	require.NoError(t, err)
	header := "| `" + protocol + "` | " + strings.Join(libraries, " | ") + " |\n"
	_, table, found := strings.Cut(string(page), header)
	require.True(t, found, "the page lacks the header %q", header)
	table, _, _ = strings.Cut(table, "\n\n")
	rows := strings.Split(table, "\n")[1:]
	require.Len(t, rows, len(events))

	cells := map[string]map[string]string{}
	for i, library := range libraries {
		cells[library] = map[string]string{}
		for _, row := range rows {
			columns := strings.Split(strings.Trim(row, "| "), " | ")
			require.Len(t, columns, 1+len(libraries), row)
			cells[library][strings.Trim(columns[0], "`")] = columns[1+i]
		}
	}
	return cells
}

func TestEventsMatchDocumentedResults(t *testing.T) {
	prereq.Need(t, prereq.Langs)
	libraries := []string{java, librdkafka, franzGo, kafkaJS, aiokafka}
	var columns sync.WaitGroup
	defer columns.Wait()
	for _, protocol := range []string{classic, consumer} {
		table := readTable(t, protocol, libraries)
		for _, library := range libraries {
			if protocol == consumer && (library == kafkaJS || library == aiokafka) {
				for _, e := range events {
					require.Equal(t, "n/a", table[library][e.name], "%s does not implement KIP-848", library)
				}
				continue
			}
			columns.Go(func() {
				t.Run(library+"/"+protocol, func(t *testing.T) { testColumn(t, library, protocol, table[library]) })
			})
		}
	}
}

func testColumn(t *testing.T, library, protocol string, documented map[string]string) {
	kit, driver := startTestKit(t, 3), startDriver(t, library)
	for _, e := range events {
		var result string
		passed := t.Run(e.name, func(t *testing.T) {
			p := &pipeline{T: t, driver: driver, kit: kit, group: e.name}
			p.input, p.output = e.name+"-in", e.name+"-out"
			result = p.run(e, protocol)
		})
		if !passed {
			return // The state of the driver is unknown.
		}
		if result != "" && result != documented[e.name] { // It is empty if -run has excluded the event.
			t.Errorf("%s: the result is %q, but the table has %q", e.name, result, documented[e.name])
		}
	}
}
