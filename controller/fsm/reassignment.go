package fsm

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
	"minikafka/protocol"
)

// alterPartitionReassignments moves partitions to other brokers (KIP-455). The new replicas join the old ones; when all of
// them are in sync, the old ones go (completeReassignment).
func (m *Machine) alterPartitionReassignments(v View, req *kmsg.AlterPartitionAssignmentsRequest) ([]metadata.Record, *kmsg.AlterPartitionAssignmentsResponse) {
	resp := req.ResponseKind().(*kmsg.AlterPartitionAssignmentsResponse)
	resp.AllowReplicationFactorChange, resp.Topics = req.AllowReplicationFactorChange, []kmsg.AlterPartitionAssignmentsResponseTopic{}
	type partition struct {
		topic string
		id    int32
	}
	changed := map[partition]bool{}
	var records []metadata.Record
	for _, t := range req.Topics {
		answers := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		answers.Topic, answers.Partitions = t.Topic, []kmsg.AlterPartitionAssignmentsResponseTopicPartition{}
		for _, p := range t.Partitions {
			answer := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
			answer.Partition = p.Partition
			change, refused := reassign(v, t.Topic, p, req.AllowReplicationFactorChange)
			if change != nil && changed[partition{t.Topic, p.Partition}] {
				change, refused = nil, protocol.Refuse(kerr.InvalidRequest, "The request names this partition twice.")
			}
			if change != nil {
				changed[partition{t.Topic, p.Partition}] = true
				records = append(records, change)
			}
			if refused != nil {
				answer.ErrorCode, answer.ErrorMessage = refused.Code.Code, refused.Message()
			}
			answers.Partitions = append(answers.Partitions, answer)
		}
		resp.Topics = append(resp.Topics, answers)
	}
	return records, resp
}

func reassign(v View, topic string, req kmsg.AlterPartitionAssignmentsRequestTopicPartition, anyFactor bool) (*metadata.PartitionChangeRecord, *refusal) {
	t := v.Image.TopicByName(topic)
	switch {
	case t == nil:
		return nil, protocol.Refuse(kerr.UnknownTopicOrPartition, "Unable to find a topic named %s.", shortened(topic))
	case req.Partition < 0 || int(req.Partition) >= len(t.Partitions):
		return nil, protocol.Refuse(kerr.UnknownTopicOrPartition, "Unable to find partition %s:%d.", topic, req.Partition)
	}
	p := &t.Partitions[req.Partition]
	c := changeOf(v, t, req.Partition, func(id int32) bool { return canLead(v.Image, p, id) })
	if req.Replicas == nil {
		return cancelReassignment(c, p)
	}
	if r := checkReplicas(v.Image, req.Replicas, -1); r != nil {
		return nil, r
	}
	if have := len(p.Replicas) - len(p.Removing); !anyFactor && have != len(req.Replicas) {
		return nil, protocol.Refuse(kerr.InvalidReplicationFactor, "The replication factor is changed from %d to %d", have, len(req.Replicas))
	}
	c.wanted.Adding, c.wanted.Removing = less(req.Replicas, p.Replicas), less(p.Replicas, req.Replicas)
	if len(c.wanted.Adding) == 0 { // the request may have come twice: to cancel still takes away what it adds
		c.wanted.Adding = less(p.Adding, c.wanted.Removing)
	}
	slices.Sort(c.wanted.Adding)
	slices.Sort(c.wanted.Removing)
	c.wanted.Replicas = slices.Concat(req.Replicas, c.wanted.Removing)
	c.wanted.Directories = directoriesOf(*p, c.wanted.Replicas)
	for i, id := range c.wanted.Replicas {
		if c.wanted.Directories[i] == metadata.UnassignedDirectory {
			c.wanted.Directories[i] = firstDirectory(v.Image, id)
		}
	}
	return c.record(), nil
}

// cancelReassignment goes back to the replicas that were there before. They must have what was committed since.
func cancelReassignment(c *partitionChange, p *metadata.Partition) (*metadata.PartitionChangeRecord, *refusal) {
	if len(p.Adding) == 0 && len(p.Removing) == 0 {
		return nil, &refusal{Code: kerr.NoReassignmentInProgress}
	}
	c.wanted.Replicas, c.wanted.ISR = less(p.Replicas, p.Adding), less(p.ISR, p.Adding)
	if len(c.wanted.ISR) == 0 && c.electing != electUnclean {
		return nil, protocol.Refuse(kerr.InvalidReplicaAssignment, "Unable to revert partition assignment for %s:%d because it would require an unclean leader election.",
			c.topic.Name, c.partition)
	}
	c.wanted.Adding, c.wanted.Removing = nil, nil
	c.wanted.Directories = directoriesOf(*p, c.wanted.Replicas)
	return c.record(), nil
}

// less is a without the members of b.
func less(a, b []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(a), func(id int32) bool { return slices.Contains(b, id) })
}

// listPartitionReassignments lists those that run, of the partitions that are named or of all.
func (m *Machine) listPartitionReassignments(v View, req *kmsg.ListPartitionReassignmentsRequest) ([]metadata.Record, *kmsg.ListPartitionReassignmentsResponse) {
	resp := req.ResponseKind().(*kmsg.ListPartitionReassignmentsResponse)
	resp.Topics = []kmsg.ListPartitionReassignmentsResponseTopic{}
	list := func(t *metadata.Topic, partitions []int32) {
		running := kmsg.NewListPartitionReassignmentsResponseTopic()
		running.Topic = t.Name
		for _, i := range partitions {
			if i < 0 || int(i) >= len(t.Partitions) {
				continue
			}
			p := &t.Partitions[i]
			if len(p.Adding)+len(p.Removing) == 0 {
				continue
			}
			answer := kmsg.NewListPartitionReassignmentsResponseTopicPartition()
			answer.Partition, answer.Replicas, answer.AddingReplicas, answer.RemovingReplicas = i, p.Replicas, p.Adding, p.Removing
			running.Partitions = append(running.Partitions, answer)
		}
		if len(running.Partitions) > 0 {
			resp.Topics = append(resp.Topics, running)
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
