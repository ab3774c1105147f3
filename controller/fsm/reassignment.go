package fsm

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// alterPartitionReassignments starts or cancels partition reassignments (KIP-455). The new replicas
// are added first; completeReassignment removes the old replicas once all new ones are in the ISR.
func (m *Machine) alterPartitionReassignments(
	v View, req *kmsg.AlterPartitionAssignmentsRequest,
) ([]metadata.Record, *kmsg.AlterPartitionAssignmentsResponse) {
	resp := req.ResponseKind().(*kmsg.AlterPartitionAssignmentsResponse)
	resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange
	resp.Topics = []kmsg.AlterPartitionAssignmentsResponseTopic{}
	type partition struct {
		topic string
		id    int32
	}
	changed := map[partition]bool{}
	var records []metadata.Record
	for _, t := range req.Topics {
		topicResp := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		topicResp.Topic = t.Topic
		topicResp.Partitions = make([]kmsg.AlterPartitionAssignmentsResponseTopicPartition, 0, len(t.Partitions))
		for _, p := range t.Partitions {
			result := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
			result.Partition = p.Partition
			change, apiErr := reassignPartition(v, t.Topic, p, req.AllowReplicationFactorChange)
			if change != nil && changed[partition{t.Topic, p.Partition}] {
				change = nil
				apiErr = protocol.NewAPIError(kerr.InvalidRequest, "Duplicate partition in the request.")
			}
			if change != nil {
				changed[partition{t.Topic, p.Partition}] = true
				records = append(records, change)
			}
			if apiErr != nil {
				result.ErrorCode = apiErr.Code.Code
				result.ErrorMessage = apiErr.Message()
			}
			topicResp.Partitions = append(topicResp.Partitions, result)
		}
		resp.Topics = append(resp.Topics, topicResp)
	}
	return records, resp
}

// reassignPartition starts a reassignment, or cancels it if req.Replicas is nil. While it is in
// progress, the replicas are the requested ones followed by those to be removed. The record is nil
// if nothing changes.
func reassignPartition(
	v View, topic string, req kmsg.AlterPartitionAssignmentsRequestTopicPartition, allowFactorChange bool,
) (*metadata.PartitionChangeRecord, *apiError) {
	t := v.Image.TopicByName(topic)
	switch {
	case t == nil:
		return nil, protocol.NewAPIError(
			kerr.UnknownTopicOrPartition, "Unable to find a topic named %s.", truncateTopicName(topic),
		)
	case req.Partition < 0 || int(req.Partition) >= len(t.Partitions):
		return nil, protocol.NewAPIError(
			kerr.UnknownTopicOrPartition, "Unable to find partition %s:%d.", topic, req.Partition,
		)
	}

	p := &t.Partitions[req.Partition]
	image := v.Image // Capturing v would copy it to the heap in every call, even one that returns above.
	c := newPartitionChange(v, t, req.Partition, func(id int32) bool { return image.IsReplicaAvailable(p, id) })
	if req.Replicas == nil {
		return cancelReassignment(c, p)
	}

	if r := validateReplicas(v.Image, req.Replicas, -1 /* factor */); r != nil {
		return nil, r
	}
	if current := len(p.Replicas) - len(p.Removing); !allowFactorChange && current != len(req.Replicas) {
		return nil, protocol.NewAPIError(
			kerr.InvalidReplicationFactor,
			"The replication factor is changed from %d to %d",
			current,
			len(req.Replicas),
		)
	}

	c.target.Adding = subtractReplicas(req.Replicas, p.Replicas)
	c.target.Removing = subtractReplicas(p.Replicas, req.Replicas)
	// The request may be a retry. Keep the adding replicas so that a cancellation still removes
	// them.
	if len(c.target.Adding) == 0 {
		c.target.Adding = subtractReplicas(p.Adding, c.target.Removing)
	}
	slices.Sort(c.target.Adding)
	slices.Sort(c.target.Removing)

	c.target.Replicas = slices.Concat(req.Replicas, c.target.Removing)
	c.target.Directories = replicaDirectories(*p, c.target.Replicas)
	for i, id := range c.target.Replicas {
		if c.target.Directories[i] == metadata.UnassignedDirectory {
			c.target.Directories[i] = defaultLogDir(v.Image, id)
		}
	}
	return c.buildRecord(), nil
}

// cancelReassignment reverts a partition to its original replicas. One of them must be in the ISR
// unless unclean leader election is enabled.
func cancelReassignment(c *partitionChange, p *metadata.Partition) (*metadata.PartitionChangeRecord, *apiError) {
	if len(p.Adding) == 0 && len(p.Removing) == 0 {
		return nil, &apiError{Code: kerr.NoReassignmentInProgress}
	}
	c.target.Replicas = subtractReplicas(p.Replicas, p.Adding)
	c.target.ISR = subtractReplicas(p.ISR, p.Adding)
	if len(c.target.ISR) == 0 && c.election != electUnclean {
		return nil, protocol.NewAPIError(kerr.InvalidReplicaAssignment,
			"Unable to revert partition assignment for %s:%d because it would require an unclean leader election.",
			c.topic.Name, c.partition)
	}
	c.target.Adding = nil
	c.target.Removing = nil
	c.target.Directories = replicaDirectories(*p, c.target.Replicas)
	return c.buildRecord(), nil
}

// subtractReplicas returns the broker IDs in a that are not in b.
func subtractReplicas(a, b []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(a), func(id int32) bool { return slices.Contains(b, id) })
}

// listPartitionReassignments lists the ongoing reassignments of the requested partitions, or of all
// partitions if the topic list is null.
func (m *Machine) listPartitionReassignments(
	v View, req *kmsg.ListPartitionReassignmentsRequest,
) ([]metadata.Record, *kmsg.ListPartitionReassignmentsResponse) {
	resp := req.ResponseKind().(*kmsg.ListPartitionReassignmentsResponse)
	resp.Topics = []kmsg.ListPartitionReassignmentsResponseTopic{}
	list := func(t *metadata.Topic, partitions []int32) {
		ongoing := kmsg.NewListPartitionReassignmentsResponseTopic()
		ongoing.Topic = t.Name
		for _, i := range partitions {
			if i < 0 || int(i) >= len(t.Partitions) {
				continue
			}
			p := &t.Partitions[i]
			if len(p.Adding)+len(p.Removing) == 0 {
				continue
			}
			result := kmsg.NewListPartitionReassignmentsResponseTopicPartition()
			result.Partition = i
			result.Replicas = p.Replicas
			result.AddingReplicas = p.Adding
			result.RemovingReplicas = p.Removing
			ongoing.Partitions = append(ongoing.Partitions, result)
		}
		if len(ongoing.Partitions) > 0 {
			resp.Topics = append(resp.Topics, ongoing)
		}
	}
	for _, t := range req.Topics {
		if topic := v.Image.TopicByName(t.Topic); topic != nil {
			list(topic, t.Partitions)
		}
	}
	if req.Topics == nil {
		for t := range sortedTopics(v.Image) {
			list(t, allPartitions(t))
		}
	}
	return nil, resp
}
