package replication

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/deletedtopic"
)

// Without a record, undelete could not tell a new, empty partition from a lost one.
func TestNewPartitionIsRetainedWheneverItsLogIsCreated(t *testing.T) {
	for _, opened := range []string{"before the deletion", "while the deletion is pending", "never"} {
		n := newTestNode(t)
		n.useManualClock()
		n.apply()
		n.apply(topicRecords("t", 7, 1, 1)...)
		p := n.findPartition("t", 0)
		if opened == "before the deletion" {
			n.Open(p)
		}
		earlier := make(chan struct{})
		n.deletions.add(p.tp, earlier)
		n.apply(&metadata.RemoveTopicRecord{TopicID: metadata.UUID{7}})
		if opened == "while the deletion is pending" {
			n.Open(p)
		}
		close(earlier)
		_, isDone := n.AwaitDeletions(t.Context())
		require.True(t, isDone)
		logs := n.store.Retained().List(&deletedtopic.Request{}).Logs
		require.Len(t, logs, 1, opened)
		require.Equal(t, []int32{1}, logs[0].Replica.Assignment.Eligible, opened)
		require.Empty(t, logs[0].Replica.Fault, opened)
		require.False(t, logs[0].Replica.IsUnconfirmed, opened)
	}
}
