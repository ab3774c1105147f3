package events

import (
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

// cell names the traits of drivers/Billing.java with which an event's test must fail and pass. If refusal is set,
// the kit must instead reject the event for the correct application, with that reason.
type cell struct{ buggy, correct, refusal string }

var (
	duplicates = cell{buggy: "plain", correct: "idempotent"}
	notAtomic  = cell{buggy: "plain", correct: "atomic"}
	closes     = cell{buggy: "closing", correct: "plain"}
)

// applications is the table "Group events in detail" of docs/reference/test-kit.md.
var applications = []struct {
	kind                          string
	level                         testtier.Level
	failCommit, rebalance, replay cell
}{
	{"eager", testtier.Release, duplicates, closes, duplicates},
	{"cooperative", testtier.CI, duplicates, closes, duplicates},
	{"consumer", testtier.Release, duplicates, closes, duplicates},
	{
		"assigning", testtier.CI, cell{correct: "plain", refusal: "commits name no member"},
		cell{correct: "plain", refusal: "calls assign()"}, cell{correct: "plain", refusal: "call assign()"},
	},
	{
		"transactional", testtier.CI, notAtomic, cell{buggy: "closing", correct: "atomic"},
		cell{correct: "atomic", refusal: "a transaction has committed the offsets"},
	},
	{"streams", testtier.CI, notAtomic, closes, duplicates},
	{
		"streams-protocol", testtier.Release, notAtomic,
		cell{correct: "plain", refusal: "not available for a streams group"}, duplicates,
	},
}

func TestEventsFailBuggyApplicationsAndPassCorrectOnes(t *testing.T) {
	prereq.Need(t, prereq.Langs)
	kit, driver := startTestKit(t, 1), startDriver(t, javaBilling)
	runs := 0
	for _, a := range applications {
		t.Run(a.kind, func(t *testing.T) {
			testtier.Require(t, a.level)
			run := func(event, trait string) (output []string, refusal string) {
				runs++
				name := fmt.Sprintf("%s-%s-%s-%d", a.kind, event, trait, runs)
				p := &pipeline{T: t, driver: driver, kit: kit, group: name, input: name + "-in", output: name + "-out"}
				return p.runUserTest(a.kind, trait, event)
			}
			cells := map[string]cell{"failCommit": a.failCommit, "rebalance": a.rebalance, "replay": a.replay}
			for event, c := range cells {
				for range (testtier.Size{CI: 1, Endurance: 5}).Get(t) {
					output, refusal := run(event, c.correct)
					if c.refusal != "" {
						require.Contains(t, refusal, c.refusal, event)
						continue
					}
					require.Empty(t, refusal, event)
					require.Equal(t, []string{"a pen"}, output, "%s must pass the correct application", event)

					output, refusal = run(event, c.buggy)
					require.Empty(t, refusal, event)
					require.NotEqual(t, []string{"a pen"}, output, "%s must fail the buggy application", event)
				}
			}
		})
	}
}

// runUserTest runs the test that the guide gives for an event. It returns the output for the record "a pen", or the
// reason for which the kit has rejected an operation.
func (p *pipeline) runUserTest(kind, trait, event string) (output []string, refusal string) {
	p.call("/create-topic", fields{"topic": p.input}, nil)
	p.call("/create-topic", fields{"topic": p.output}, nil)
	p.send("start", p.kit.BootstrapServers, kind, p.group, p.input, p.output, trait)
	defer func() {
		p.send("stop")
		p.awaitReports("the stop", func() bool { return p.count("stopped") > 0 })
		require.False(p, p.hasExited(), "%q", p.history)
	}()
	try := func(path string, request fields) {
		if refusal != "" {
			return
		}
		request["group"], request["timeoutMs"] = p.group, waitTimeout.Milliseconds()
		status, body := p.kit.send(p.T, http.MethodPost, path, request)
		if status == http.StatusConflict {
			refusal = string(body)
			return
		}
		require.Less(p, status, http.StatusMultipleChoices, "%s: %s", path, body)
	}

	switch event {
	case "failCommit":
		try("/fail-commit", fields{})
		p.seed("a pen")
	case "rebalance":
		p.seed("first") // Kafka Streams has created its task once it has processed a record.
		try("/await-caught-up", fields{})
		try("/rebalance", fields{})
		try("/await-assigned", fields{})
		p.seed("a pen")
	case "replay":
		p.seed("a pen")
		try("/await-caught-up", fields{})
		try("/replay", fields{"topic": p.input})
	}
	try("/await-caught-up", fields{})
	return slices.DeleteFunc(p.outputValues(), func(value string) bool { return value == "first" }), refusal
}
