package recordwriter

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// describeTopic returns the metadata of a topic whose partitions have the given leaders and leader epochs.
func describeTopic(id byte, partitions ...[2]int32) *kmsg.MetadataResponseTopic {
	topic := &kmsg.MetadataResponseTopic{TopicID: [16]byte{id}}
	for i, p := range partitions {
		topic.Partitions = append(topic.Partitions,
			kmsg.MetadataResponseTopicPartition{Partition: int32(i), Leader: p[0], LeaderEpoch: p[1]})
	}
	return topic
}

func TestLayoutIgnoresOlderLeaderEpochs(t *testing.T) {
	t.Parallel()
	target := new(Target)
	for _, step := range []struct {
		name            string
		partitions      [][2]int32
		leaders, online []int32
	}{
		{"first", [][2]int32{{1, 5}, {2, 5}}, []int32{1, 2}, []int32{0, 1}},
		{"one older, one newer", [][2]int32{{3, 4}, {3, 6}}, []int32{1, 3}, []int32{0, 1}},
		{"fewer partitions", [][2]int32{{-1, 4}}, []int32{1, 3}, []int32{0, 1}},
		{"offline, and added", [][2]int32{{-1, 6}, {2, 5}, {1, 0}}, []int32{-1, 3, 1}, []int32{1, 2}},
		{"same epoch", [][2]int32{{2, 6}}, []int32{2, 3, 1}, []int32{0, 1, 2}},
		{"no epoch", [][2]int32{{3, -1}}, []int32{3, 3, 1}, []int32{0, 1, 2}},
		{"older after no epoch", [][2]int32{{1, 5}}, []int32{3, 3, 1}, []int32{0, 1, 2}},
	} {
		require.NoError(t, target.updateLayout(describeTopic(1, step.partitions...)), step.name)
		require.Equal(t, step.leaders, target.layout.Load().leaders, step.name)
		require.Equal(t, step.online, target.layout.Load().online, step.name)
	}
	require.ErrorIs(t, target.updateLayout(describeTopic(2, [2]int32{1, 0})), ErrTopicDeleted)
}

func TestLayoutWithoutTopicIDAcceptsAnyLeaderEpoch(t *testing.T) {
	t.Parallel()
	target := new(Target)
	require.NoError(t, target.updateLayout(describeTopic(0, [2]int32{1, 5}, [2]int32{1, 5})))
	require.NoError(t, target.updateLayout(describeTopic(0, [2]int32{2, 0})))
	require.Equal(t, []int32{2}, target.layout.Load().leaders)
}
