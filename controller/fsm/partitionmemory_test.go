package fsm

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// budgetScenario is a cluster with one broker whose memory budget holds budgetPartitions partitions.
type budgetScenario struct{ mirrorScenario }

const budgetPartitions = 1000

func (s budgetScenario) limitedView() View {
	v := s.view()
	v.Memory = &PartitionMemory{Limit: budgetPartitions * (partitionMetadataBytes + localReplicaBytes), NodeID: 1}
	return v
}

func (s budgetScenario) createTopic(name string, partitions int32) error {
	records, resp := s.machine.createTopics(s.limitedView(), &kmsg.CreateTopicsRequest{
		Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: partitions, ReplicationFactor: 1}},
	})
	s.apply(s.t, records)
	return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

func (s budgetScenario) growTopic(name string, partitions int32) error {
	records, resp := s.machine.createPartitions(s.limitedView(), &kmsg.CreatePartitionsRequest{
		Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: name, Count: partitions}},
	})
	s.apply(s.t, records)
	return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

func TestInternalTopicsHaveBoundedExemptionFromFullBudget(t *testing.T) {
	s := budgetScenario{newMirrorScenario(t)}
	require.NoError(t, s.createTopic("orders", budgetPartitions))
	for _, name := range []string{"payments", "__payments", "__minikafka_payments"} {
		require.ErrorIs(t, s.createTopic(name, 1), kerr.PolicyViolation, name)
	}
	for _, name := range []string{"__consumer_offsets", "__transaction_state", "__share_group_state"} {
		require.ErrorIs(t, s.createTopic(name, 257), kerr.PolicyViolation, name)
		require.NoError(t, s.createTopic(name, 50), name)
		require.NoError(t, s.growTopic(name, 256), name)
		require.ErrorIs(t, s.growTopic(name, 257), kerr.PolicyViolation, name)
	}
	for _, name := range []string{"__minikafka_locks", "__minikafka_state"} {
		require.ErrorIs(t, s.createTopic(name, 2), kerr.PolicyViolation, name)
		require.NoError(t, s.createTopic(name, 1), name)
		require.ErrorIs(t, s.growTopic(name, 2), kerr.PolicyViolation, name)
	}
}

func TestInternalTopicAboveItsExemptionUsesTheBudget(t *testing.T) {
	s := budgetScenario{newMirrorScenario(t)}
	require.NoError(t, s.createTopic("__consumer_offsets", budgetPartitions-1))
	require.NoError(t, s.growTopic("__consumer_offsets", budgetPartitions))
	require.ErrorIs(t, s.growTopic("__consumer_offsets", budgetPartitions+1), kerr.PolicyViolation)
}

func TestFullMetadataBudgetRejectsOnlyGrowthWithoutClusterACL(t *testing.T) {
	s := budgetScenario{newMirrorScenario(t)}
	require.NoError(t, s.createTopic("orders", 1))
	headroom := 1000
	set := func(kind kmsg.ConfigResourceType, key, value string, names ...string) (errs []error) {
		req := &kmsg.IncrementalAlterConfigsRequest{}
		for _, name := range names {
			req.Resources = append(req.Resources, kmsg.IncrementalAlterConfigsRequestResource{
				ResourceType: kind,
				ResourceName: name,
				Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Value: &value}},
			})
		}
		v := s.limitedView()
		v.Memory.AdmitsMetadata = func(bytes int) bool { return bytes <= headroom }
		records, resp := s.machine.incrementalAlterConfigs(v, req)
		s.apply(t, records)
		for _, r := range resp.Resources {
			errs = append(errs, kerr.ErrorForCode(r.ErrorCode))
		}
		return errs
	}
	const group, topic = kmsg.ConfigResourceTypeGroupConfig, kmsg.ConfigResourceTypeTopic
	require.Equal(t, []error{nil, kerr.PolicyViolation}, set(group, "consumer.session.timeout.ms", "50000", "a", "b"))
	headroom = 0
	require.Equal(t, []error{nil}, set(group, "consumer.session.timeout.ms", "55000", "a"))
	require.Equal(t, []error{nil}, set(topic, "retention.ms", "1000", "orders"))
	require.Equal(t, []error{nil}, set(kmsg.ConfigResourceTypeBroker, "log.retention.ms", "1000", ""))
	require.Equal(t, []error{kerr.PolicyViolation},
		set(topic, "leader.replication.throttled.replicas", strings.Repeat("0:1,", 2000)+"0:1", "orders"))
}
