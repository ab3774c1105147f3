package testapi

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/groupcoord"
	"minikafka/internal/diagnosis/activity"
)

func atMs(ms int64) time.Time { return time.UnixMilli(1_000_000 + ms) }

func TestPositionEvidence(t *testing.T) {
	event := func(kind activity.Kind, group string, ms int64) *activity.Event {
		return &activity.Event{Kind: kind, Group: group, Offset: -1, Time: atMs(ms), Last: atMs(ms), Count: 1}
	}
	asked := func(group string, ms int64) *activity.Event { return event(activity.ReadCommit, group, ms) }
	listed := func(ms int64) *activity.Event { return event(activity.ListedOffset, "", ms) }
	fetched := func(ms int64) *activity.Event { return event(activity.Waiting, "", ms) }
	type reads = []*activity.Event

	// The partition is assigned to group "g" at 100 ms.
	for _, c := range []struct {
		name           string
		reads          reads
		isShared       bool
		resetMs, nowMs int64
		want           bool
	}{
		{name: "no request", nowMs: 5000},
		{name: "earlier assignment", reads: reads{asked("g", 10), listed(20), fetched(30)}, nowMs: 5000},
		{name: "latest offset", reads: reads{asked("g", 110), listed(120), fetched(130)}, nowMs: 131, want: true},
		{name: "before the fetch", reads: reads{asked("g", 110), listed(120)}, nowMs: 2000},
		{name: "paused", reads: reads{asked("g", 110), listed(120)}, nowMs: 5000, want: true},
		{name: "KafkaJS", reads: reads{asked("g", 110), asked("g", 111), listed(120), fetched(130)}, nowMs: 131},
		{name: "listing before the request", reads: reads{listed(105), asked("g", 110)}, nowMs: 5000},
		{name: "fetch of an evicted member", reads: reads{fetched(105), asked("g", 110), fetched(115)}, nowMs: 120},
		{name: "seek", reads: reads{fetched(110)}, nowMs: 1100, want: true},
		{name: "fetch of another group", reads: reads{asked("g", 110), fetched(120)}, isShared: true, nowMs: 5000},
		{
			name: "one listing for two groups", isShared: true, nowMs: 131,
			reads: reads{asked("other", 105), asked("g", 110), listed(120), fetched(125)},
		},
		{
			name: "a listing for each group", isShared: true, nowMs: 131, want: true,
			reads: reads{asked("other", 105), asked("g", 110), listed(120), fetched(125), listed(130)},
		},
		{name: "history cleared", reads: reads{fetched(150)}, isShared: true, resetMs: 200, nowMs: 201, want: true},
	} {
		evidence := positionEvidence{
			group: "g", readers: []string{"g"}, reads: c.reads,
			assignedAt: atMs(100), since: atMs(c.resetMs), now: atMs(c.nowMs),
		}
		if c.isShared {
			evidence.readers = append(evidence.readers, "other")
		}
		require.Equal(t, c.want, evidence.hasPosition(), c.name)
	}
}

func TestAssignmentTimeSpansOnlyIncrementalRebalances(t *testing.T) {
	assigned := func(ms int64, partitions ...int32) *activity.Event {
		return &activity.Event{Time: atMs(ms), Topics: []activity.TopicPartitions{{Topic: "t", Partitions: partitions}}}
	}
	history := []*activity.Event{assigned(1, 0), assigned(2), assigned(3, 0, 1), assigned(4, 0)}
	p := groupcoord.Partition{Topic: "t"}
	require.Equal(t, atMs(3), findAssignmentTime(history, p, false /* isEager */))
	require.Equal(t, atMs(4), findAssignmentTime(history, p, true /* isEager */))
}
