package fsm

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/topics"
)

func TestIssuedSchemaIDsAreFencedAndMonotonic(t *testing.T) {
	s := newMirrorScenario(t)
	store := func(resource string, ids metadata.IssuedSchemaIDs) error {
		return s.alter(metadata.ResourceBroker, resource, map[string]string{config.SchemaRegistryIDsKey: ids.Encode()})
	}
	require.ErrorIs(t, store("", metadata.IssuedSchemaIDs{}), kerr.FencedLeaderEpoch)
	require.NoError(t, s.create(topics.Schemas, nil))
	topic := s.image.TopicByName(topics.Schemas)
	ids := func(epoch int32, offset int64, highest int32) metadata.IssuedSchemaIDs {
		return metadata.IssuedSchemaIDs{
			TopicID: topic.ID.String(), LeaderEpoch: epoch, Offset: offset, HighestID: highest,
		}
	}
	require.ErrorIs(t, store("1", ids(0, 5, 5)), kerr.InvalidConfig)
	require.NoError(t, store("", ids(0, 5, 5)))
	require.ErrorIs(t, store("", ids(0, 4, 5)), kerr.InvalidConfig)

	s.apply(t, []metadata.Record{&metadata.PartitionChangeRecord{TopicID: topic.ID, Leader: new(int32(1))}})
	require.ErrorIs(t, store("", ids(0, 6, 6)), kerr.FencedLeaderEpoch)
	require.ErrorIs(t, store("", ids(1, 6, 4)), kerr.InvalidConfig)
	require.NoError(t, store("", ids(1, 2, 6)), "a new leader may have a shorter log")
	require.NoError(t, s.alter(metadata.ResourceBroker, "", nil, config.SchemaRegistryIDsKey))
}

func TestImplicitRegistryProtectsOnlyTheTopicThatItHasWritten(t *testing.T) {
	s := newMirrorScenario(t)
	s.apply(t, []metadata.Record{
		&metadata.TopicRecord{Name: topics.Schemas, TopicID: metadata.UUID{7}},
		&metadata.PartitionRecord{TopicID: metadata.UUID{7}, Replicas: []int32{1}, ISR: []int32{1}, Leader: 1},
	})
	topic := s.image.TopicByName(topics.Schemas)
	register := func(features ...metadata.BrokerFeature) {
		features = append(features, metadata.BrokerFeature{Name: metadata.SchemaRegistryListenerFeature})
		s.apply(t, []metadata.Record{&metadata.RegisterBrokerRecord{BrokerID: 99, Features: features}})
	}
	register()
	require.NotNil(t, CheckSchemasDeletion(s.image, topic))
	register(metadata.BrokerFeature{Name: metadata.SchemaRegistryImplicitFeature})
	require.Nil(t, CheckSchemasDeletion(s.image, topic))
	ids := metadata.IssuedSchemaIDs{TopicID: topic.ID.String(), HighestID: 1}
	stored := map[string]string{config.SchemaRegistryIDsKey: ids.Encode()}
	require.NoError(t, s.alter(metadata.ResourceBroker, "", stored))
	require.NotNil(t, CheckSchemasDeletion(s.image, topic))
}
