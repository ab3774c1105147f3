package metadata

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDiffMatchesDeltaFromApply(t *testing.T) {
	value := func(s string) *string { return &s }
	start := []Record{
		&TopicRecord{Name: "unchanged", TopicID: UUID{1}}, &PartitionRecord{TopicID: UUID{1}, Replicas: []int32{1}},
		&TopicRecord{Name: "changes", TopicID: UUID{2}}, &PartitionRecord{TopicID: UUID{2}, Replicas: []int32{1}},
		&TopicRecord{Name: "recreated", TopicID: UUID{3}}, &PartitionRecord{TopicID: UUID{3}, Replicas: []int32{1}},
		&ConfigRecord{ResourceType: ResourceTopic, ResourceName: "unchanged", Name: "a", Value: value("1")},
		&ConfigRecord{ResourceType: ResourceTopic, ResourceName: "recreated", Name: "a", Value: value("1")},
		&RegisterBrokerRecord{BrokerID: 1, BrokerEpoch: 5, Fenced: true},
		&RegisterBrokerRecord{BrokerID: 2, BrokerEpoch: 6},
		&RegisterBrokerRecord{BrokerID: 3, BrokerEpoch: 7},
		&ClientQuotaRecord{Entity: []QuotaEntity{{EntityType: QuotaUser}}, QuotaKey: "producer_byte_rate", Value: 1},
	}
	from, _, err := Apply(Empty("c"), start, Position{Offset: 10})
	require.NoError(t, err)
	to, want, err := Apply(from, []Record{
		&PartitionChangeRecord{TopicID: UUID{2}, ISR: []int32{1}},
		&RemoveTopicRecord{TopicID: UUID{3}},
		&TopicRecord{Name: "recreated", TopicID: UUID{4}}, &PartitionRecord{TopicID: UUID{4}, Replicas: []int32{1}},
		&ConfigRecord{ResourceType: ResourceBroker, Name: "b", Value: value("2")},
		&BrokerRegistrationChangeRecord{BrokerID: 1, BrokerEpoch: 5, Fenced: ChangeUnfence},
		&UnregisterBrokerRecord{BrokerID: 3, BrokerEpoch: 7},
		&FeatureLevelRecord{Name: "group.version", FeatureLevel: 1},
		&ClientQuotaRecord{Entity: []QuotaEntity{{EntityType: QuotaUser}}, QuotaKey: "producer_byte_rate", Value: 2},
	}, Position{Offset: 20})
	require.NoError(t, err)
	require.Equal(t, want, Diff(from, to))
	require.Equal(t, newDelta(), Diff(to, to))
	require.Equal(t, FullDelta(to), Diff(Empty("c"), to))
}
