package admin

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
)

// brokersInRacks returns brokers with IDs from 0, one for each rack name.
func brokersInRacks(racks ...string) (brokers kadm.BrokerDetails) {
	for id, rack := range racks {
		brokers = append(brokers, kadm.BrokerDetail{NodeID: int32(id), Rack: &rack})
	}
	return brokers
}

func TestAssignReplicasBalancesBrokersAndPrefersISR(t *testing.T) {
	topic, brokers := kadm.PartitionDetails{}, brokersInRacks("", "", "")
	for p := range int32(3) {
		topic[p] = kadm.PartitionDetail{Partition: p, Replicas: []int32{0}}
	}
	require.Equal(t, map[int32][]int32{0: {0, 1}, 1: {0, 2}, 2: {0, 1}}, AssignReplicas(topic, brokers, 2))
	topic[0] = kadm.PartitionDetail{Partition: 0, Replicas: []int32{2, 1, 0}}
	require.Equal(t, []int32{2}, AssignReplicas(topic, brokers, 1)[0], "the preferred leader must be kept")
	topic[0] = kadm.PartitionDetail{Partition: 0, Replicas: []int32{2, 1, 0}, ISR: []int32{0, 1}}
	require.Equal(t, []int32{1, 0}, AssignReplicas(topic, brokers[:2], 2)[0], "the out-of-sync replica must be removed first")
}

func TestAssignReplicasSpreadsOverRacks(t *testing.T) {
	brokers := brokersInRacks("a", "a", "b", "b", "c", "c")
	topic := kadm.PartitionDetails{0: {Replicas: []int32{0}}, 1: {Partition: 1, Replicas: []int32{2}}}
	require.Equal(t, map[int32][]int32{0: {0, 3, 4}, 1: {2, 1, 5}}, AssignReplicas(topic, brokers, 3))

	topic = kadm.PartitionDetails{0: {Replicas: []int32{0, 1, 2}, ISR: []int32{0, 1, 2}}}
	require.Equal(t, []int32{0, 2}, AssignReplicas(topic, brokers, 2)[0], "a replica that shares a rack must be removed")
	topic = kadm.PartitionDetails{0: {Replicas: []int32{0, 1, 2}, ISR: []int32{0, 1}}}
	require.Equal(t, []int32{0, 1}, AssignReplicas(topic, brokers, 2)[0], "in-sync replicas take precedence over racks")
}
