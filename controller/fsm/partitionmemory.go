package fsm

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/topics"
	"minikafka/metadata"
	"minikafka/protocol"
)

// Estimated memory of a partition's metadata, and of a replica on this node, in bytes.
const (
	partitionMetadataBytes = 1 << 10
	localReplicaBytes      = 7 << 10
)

// PartitionMemory limits the partitions that one request may create, so that they fit in the active
// controller's memory budget. Placement is balanced, so this also protects brokers of equal size.
type PartitionMemory struct {
	Limit  int // Bytes; 0 means no limit.
	NodeID int32
	// OnExhausted, if not nil, is called when partitions are rejected because the existing ones leave
	// little memory, as opposed to a request that is merely too large.
	OnExhausted func()

	used int // Estimated bytes, including this request's partitions; 0 until first needed.
}

func (m *PartitionMemory) bytes(replicas []int32) int {
	if slices.Contains(replicas, m.NodeID) {
		return partitionMetadataBytes + localReplicaBytes
	}
	return partitionMetadataBytes
}

// Measure returns the estimated bytes that the partitions of image use on the node.
func (m *PartitionMemory) Measure(image *metadata.Image) (bytes int) {
	for t := range image.Topics() {
		for i := range t.Partitions {
			bytes += m.bytes(t.Partitions[i].Replicas)
		}
	}
	return bytes
}

// reservePartitions returns POLICY_VIOLATION if new partitions of a topic, with the given replicas,
// exceed the limit. existing is the topic's partition count before the request. An internal topic may
// exceed the limit as long as it has at most topics.Topic.ExemptPartitions partitions.
func (v View) reservePartitions(topic string, existing int, assignments [][]int32) *apiError {
	m := v.Memory
	if m == nil || m.Limit == 0 {
		return nil
	}
	if m.used == 0 {
		m.used = m.Measure(v.Image)
	}
	used := m.used
	for _, replicas := range assignments {
		used += m.bytes(replicas)
	}
	isExempt := existing+len(assignments) <= topics.Lookup(topic).ExemptPartitions
	if used > m.Limit && !isExempt {
		if m.OnExhausted != nil && m.used > m.Limit/4*3 {
			m.OnExhausted()
		}
		return protocol.NewAPIError(kerr.PolicyViolation,
			"Node %d has too little memory for %d more partition(s): its budget for partitions is %d MiB. "+
				"Delete topics or raise the node's memory limit.", m.NodeID, len(assignments), m.Limit>>20)
	}
	m.used = used
	return nil
}
