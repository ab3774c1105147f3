package admin

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"minikafka/internal/diagnosis/activity"
)

func TestResetIsGuardedByRecentCommitWithoutMember(t *testing.T) {
	now := time.Now()
	check := func(change func(*activity.Event)) error {
		commit := activity.Event{
			Kind: activity.Committed, Client: activity.Client{ID: "rollup-1"}, Group: "rollup", Topic: "orders",
			Partition: 1, Count: 1, Last: now.Add(-time.Second), IsOpen: true,
		}
		change(&commit)
		snapshot := &activity.Snapshot{Now: now, Events: []activity.Event{commit}}
		return checkStandaloneCommits(snapshot, "rollup", []OffsetChange{{Topic: "orders", Partition: 1}})
	}
	err := check(func(*activity.Event) {})
	assert.ErrorIs(t, err, ErrRejected)
	assert.ErrorContains(t, err, "client rollup-1 of group rollup assigns orders-1 itself")

	for name, change := range map[string]func(*activity.Event){
		"closed":          func(e *activity.Event) { e.IsOpen = false },
		"old":             func(e *activity.Event) { e.Last = now.Add(-recentCommitAge) },
		"former member":   func(e *activity.Event) { e.Member = "m" },
		"earlier reset":   func(e *activity.Event) { e.Client.ID = "minikafka" },
		"other group":     func(e *activity.Event) { e.Group = "billing" },
		"other partition": func(e *activity.Event) { e.Partition = 0 },
		"deleted topic":   func(e *activity.Event) { e.IsStale = true },
		"only a read":     func(e *activity.Event) { e.Kind = activity.ReadCommit },
	} {
		assert.NoError(t, check(change), name)
	}
}
