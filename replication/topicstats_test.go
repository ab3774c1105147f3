package replication

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/server/metadata"
)

// Monitoring systems treat a decreasing counter as a reset and count its next value as new traffic.
func TestTopicStatsAreMonotonic(t *testing.T) {
	n := newTestNode(t)
	n.apply(topicRecords("t", 7, 2, 1)...)
	mustAppend(t, n.Partition("t", 0), 3)
	mustAppend(t, n.Partition("t", 1), 2)
	messages := func() (all int64, topics map[string]int64) {
		sum, perTopic := n.Stats()
		topics = map[string]int64{}
		for i := range perTopic {
			topics[perTopic[i].Topic] = perTopic[i].Stats[MessagesIn]
		}
		return sum[MessagesIn], topics
	}
	requireMessages := func(want int64, wantTopics map[string]int64) {
		t.Helper()
		all, topics := messages()
		require.Equal(t, want, all)
		require.Equal(t, wantTopics, topics)
	}
	requireMessages(5, map[string]int64{"t": 5})
	n.apply(&metadata.PartitionChangeRecord{
		TopicID:  metadata.UUID{7},
		Replicas: []int32{2},
		ISR:      []int32{2},
		Leader:   ptr(int32(2)),
	})
	require.Nil(t, n.Partition("t", 0))
	require.Len(t, n.Partitions(), 1)
	requireMessages(5, map[string]int64{"t": 5})
	n.apply(&metadata.RemoveTopicRecord{TopicID: metadata.UUID{7}})
	requireMessages(5, map[string]int64{})
	n.apply(topicRecords("t", 8, 1, 1)...)
	mustAppend(t, n.Partition("t", 0), 1)
	requireMessages(6, map[string]int64{"t": 1})
}
