package chaos

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWorkloadsDetectLostAcknowledgedChanges(t *testing.T) {
	a := adminWorkload{topics: map[string]topicState{"a": {2, "1"}}, deleted: map[string]bool{"b": true}}
	require.Empty(t, a.mismatches(map[string]topicState{"a": {2, "1"}, "unrelated": {1, "1"}}))
	for name, actual := range map[string]map[string]topicState{
		"lost":                     {},
		"missing partition":        {"a": {1, "1"}},
		"stale config":             {"a": {2, "0"}},
		"deleted topic reappeared": {"a": {2, "1"}, "b": {1, "1"}},
	} {
		require.Len(t, a.mismatches(actual), 1, name)
	}
	k := compactionWorkload{lastAcked: map[string]int{"a": 3, "b": 0}, indeterminate: map[string][]int{"a": {4}}}
	require.Empty(t, k.mismatches(map[string]int{"a": 3}))
	require.Empty(t, k.mismatches(map[string]int{"a": 4}), "an unacknowledged write may have succeeded")
	require.Len(t, k.mismatches(map[string]int{"a": 2}), 1, "stale value")
	require.Len(t, k.mismatches(map[string]int{"a": 3, "b": 1}), 1, "deleted key reappeared")
}

func TestMonitorDetectsOutageAndFalseHealthyStatus(t *testing.T) {
	var m availabilityMonitor
	now := time.Now()
	for partition := range int32(canaryPartitions) {
		m.recordWrite(partition, now)
	}
	m.recordHealth(healthSample{startedAt: now, status: statusHealthy})
	require.NoError(t, m.awaitWritable(now.Add(-time.Second)))

	m.recordWrite(1, now.Add(-maxOutage-time.Second))
	require.ErrorContains(t, m.awaitWritable(now.Add(-time.Second)), "canary-1")
	m.recordHealth(healthSample{startedAt: now, status: statusUnhealthy})
	require.Empty(t, m.violations)
	m.recordHealth(healthSample{startedAt: now, status: statusHealthy})
	require.Len(t, m.violations, 1)
}
