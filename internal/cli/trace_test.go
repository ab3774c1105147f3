package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/spec/activity"
	"minikafka/internal/spec/explain"
)

// startConsumerAtLatest returns a broker whose group billing has skipped the two records of orders.
func startConsumerAtLatest(t *testing.T) testCLI {
	s := startBrokerAndCLI(t, "minikafka.activity.enable=true", "group.initial.rebalance.delay.ms=0")
	s.run("tea\ncoffee\n", "produce", "orders")
	consumer, err := kgo.NewClient(kgo.SeedBrokers(s.broker), kgo.ClientID("billing-1"),
		kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders", "refnuds"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
	require.NoError(t, err)
	t.Cleanup(consumer.Close)
	require.Eventually(t, func() bool {
		return strings.Contains(s.runLine("trace --group billing"), "waits for orders-0 at 2")
	}, time.Minute, 20*time.Millisecond)
	return s
}

func TestCommandsShowFindings(t *testing.T) {
	t.Parallel()
	s := startConsumerAtLatest(t)
	for _, command := range []string{
		"trace", "trace -g billing", "trace -t orders", "trace --client billing-1 --since 1h",
		"group show billing", "topic show orders", "doctor",
	} {
		text := s.runLine(command)
		require.Contains(t, text, "billing has received no records from orders", command)
		require.Contains(t, text, "set kgo.ConsumeResetOffset", command)
	}
	require.Contains(t, s.runLine("topic show refnuds"), "billing-1 has asked for it")

	trace := s.runLine("trace")
	require.Regexp(t, `\n\d\d:\d\d:\d\d\.\d{3}  billing-1  starts orders-0 at 2: no committed offset`, trace)
	require.NotContains(t, trace, "minikafka  connected")
	require.Regexp(t, `^No matching activity since [-\d :]+\.\n$`, s.runLine("trace -g other"))

	var result traceResult
	require.NoError(t, json.Unmarshal([]byte(s.runLine("trace -g billing -t orders -o json")), &result))
	require.Equal(t, "subscribed to orders", result.Events[0].Text)
	require.Len(t, result.Findings, 1)
	require.Equal(t, "started-at-latest", result.Findings[0].Rule)
}

func TestTraceFollowPrintsEachEventOnce(t *testing.T) {
	t.Parallel()
	s := startConsumerAtLatest(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var output string
	root := s.newRootCommand()
	root.SetContext(ctx)
	root.SetErr(io.Discard)
	root.SetOut(writerFunc(func(text string) {
		if output == "" {
			s.run("milk\n", "produce", "orders")
		}
		output += text
		if strings.Contains(output, "fetched orders-0 2") {
			cancel()
		}
	}))
	require.NoError(t, Execute(root, strings.Fields("trace -g billing --follow -o json")))

	counts := map[string]int{}
	for line := range strings.Lines(output) {
		var value struct{ Text, Rule string }
		require.NoError(t, json.Unmarshal([]byte(line), &value), line)
		counts[value.Text+value.Rule]++
	}
	for _, key := range []string{"joined billing", "started-at-latest", "fetched orders-0 2"} {
		require.Equal(t, 1, counts[key], "%s in:\n%s", key, output)
	}
}

func TestTraceFollowDoesNotRepeatReturningBroker(t *testing.T) {
	var filter traceFilter
	poll := func(missing int, keys ...string) []string {
		filter.startPoll(missing)
		return slices.DeleteFunc(keys, func(key string) bool { return !filter.isNew(key) })
	}
	require.Equal(t, []string{"a1", "b1"}, poll(0, "a1", "b1"))
	require.Equal(t, []string{"a2"}, poll(1, "a1", "a2"))
	require.Empty(t, poll(1, "a1", "a2"))
	require.Equal(t, []string{"b2"}, poll(0, "a1", "a2", "b1", "b2"))
}

func TestTraceFollowPrintsNewPartsInOrder(t *testing.T) {
	start := time.Unix(1_800_000_000, 0)
	now := start
	store := activity.NewStore(1, func() time.Time { return now })
	record := func(kind activity.Kind, offset, end int64) {
		now = now.Add(100 * time.Millisecond)
		store.Record(activity.Event{Kind: kind, Topic: "orders", Offset: offset, End: end, Records: end - offset})
	}
	var filter traceFilter
	poll := func() (lines []string) {
		filter.startPoll(0)
		for _, e := range filter.newEntries(explain.Analyze(store.Snapshot()), explain.Selector{}) {
			lines = append(lines, fmt.Sprint(e.Time.Sub(start), " ", e.Text))
		}
		return lines
	}
	record(activity.Produced, 3, 6)
	require.Equal(t, []string{"100ms produced orders-0 3-5"}, poll())
	record(activity.Fetched, 3, 6)
	record(activity.Produced, 6, 7)
	require.Equal(t, []string{"200ms fetched orders-0 3-5", "300ms produced orders-0 6"}, poll())
	record(activity.Produced, 7, 9)
	record(activity.Fetched, 6, 9)
	require.Equal(t, []string{"400ms produced orders-0 7-8", "500ms fetched orders-0 6-8"}, poll())
	require.Empty(t, poll())
}

func TestGroupShowEscapesName(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	const group = "a\nWarning: forged"
	s.run("tea\n", "produce", "orders")
	s.run("", "consume", "orders", "--group", group)
	require.Contains(t, s.run("", "group", "show", group), `Group "a\nWarning: forged" is`)
}

func TestBundleOmitsFindings(t *testing.T) {
	t.Parallel()
	s := startConsumerAtLatest(t)
	name := filepath.Join(t.TempDir(), "report.tar.gz")
	require.Contains(t, s.run("", "doctor", "--bundle", name), "billing has received no records")
	require.NotContains(t, readBundle(t, name)["doctor.json"], "billing")
}

func TestCommandsReportDisabledActivity(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, "minikafka.activity.enable=false")
	for _, command := range []string{"trace", "trace --follow"} {
		require.Regexp(t, `minikafka.activity.enable=true.*\nstatus 1\n$`, s.runLine(command))
	}
	require.Contains(t, s.runLine("trace --since -1s"), "invalid --since")
	require.Contains(t, s.runLine("trace --follow -o yaml"), "--follow requires")

	s.run("tea\n", "produce", "orders")
	s.runLine("consume orders --group billing")
	require.NotContains(t, s.runLine("group show billing"), "status")
	const gap = "The clients' requests were not checked"
	for _, command := range []string{"group show billing", "topic show orders", "doctor"} {
		require.Regexp(t, `\n(NOTE )?`+gap, s.runLine(command), command)
		require.Regexp(t, `"activityGaps": \[\s+"`+gap, s.runLine(command+" -o json"), command)
	}
}
