package groupcoord

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/server/metadata"
)

// Each version bump makes every consumer group rehash its topics, so irrelevant changes must not
// cause one.
func TestTopicsVersionIgnoresLeaderAndISRChanges(t *testing.T) {
	fx, replay, metadataOffset := newServiceFixture(t, nil), metadata.NewReplayer(metadata.Empty("")), int64(0)
	bumpsVersion := func(records ...metadata.Record) bool {
		t.Helper()
		metadataOffset++
		image, delta, err := replay.ApplyBatch(records, metadata.Position{Offset: metadataOffset})
		require.NoError(t, err)
		before := fx.s.settings.Topics().Version()
		fx.s.Apply(image, delta)
		return fx.s.settings.Topics().Version() > before
	}
	first, second, leader := metadata.UUID{1}, metadata.UUID{2}, int32(2)
	partition := func(topic metadata.UUID, number int32) metadata.Record {
		return &metadata.PartitionRecord{
			TopicID:     topic,
			PartitionID: number,
			Replicas:    []int32{1, 2},
			ISR:         []int32{1, 2},
			Leader:      1,
		}
	}
	require.True(t, bumpsVersion(&metadata.TopicRecord{Name: "t", TopicID: first}, partition(first, 0)))
	require.False(t, bumpsVersion(&metadata.PartitionChangeRecord{TopicID: first, ISR: []int32{2}, Leader: &leader}))
	require.True(t, bumpsVersion(partition(first, 1)))
	require.False(t, bumpsVersion(&metadata.PartitionChangeRecord{TopicID: first, PartitionID: 1, ISR: []int32{1}}))
	require.True(t, bumpsVersion(
		&metadata.RemoveTopicRecord{TopicID: first},
		&metadata.TopicRecord{Name: "t", TopicID: second},
		partition(second, 0),
	))
	require.True(t, bumpsVersion(&metadata.RemoveTopicRecord{TopicID: second}))
}
