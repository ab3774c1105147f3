package fsm

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
	"minikafka/protocol"
)

// createPartitions grows topics. Topics that are refused leave no record; the others are one batch.
func (m *Machine) createPartitions(v View, req *kmsg.CreatePartitionsRequest) ([]metadata.Record, *kmsg.CreatePartitionsResponse) {
	resp := req.ResponseKind().(*kmsg.CreatePartitionsResponse)
	resp.Topics = []kmsg.CreatePartitionsResponseTopic{}
	var records []metadata.Record
	for i := range req.Topics {
		t := &req.Topics[i]
		answer := kmsg.NewCreatePartitionsResponseTopic()
		answer.Topic = t.Topic
		made, refused := m.growTopic(v, t, maxPartitionsPerRequest-len(records))
		if refused != nil {
			answer.ErrorCode, answer.ErrorMessage = refused.Code.Code, refused.Message()
		}
		records = append(records, made...)
		resp.Topics = append(resp.Topics, answer)
	}
	if req.ValidateOnly {
		records = nil
	}
	return records, resp
}

func (m *Machine) growTopic(v View, t *kmsg.CreatePartitionsRequestTopic, limit int) ([]metadata.Record, *refusal) {
	topic := v.Image.TopicByName(t.Topic)
	if topic == nil {
		return nil, &refusal{Code: kerr.UnknownTopicOrPartition}
	}
	have := len(topic.Partitions)
	switch {
	case int(t.Count) == have:
		return nil, protocol.Refuse(kerr.InvalidPartitions, "Topic already has %d partition(s).", have)
	case int(t.Count) < have:
		return nil, protocol.Refuse(kerr.InvalidPartitions, "The topic %s currently has %d partition(s); %d would not be an increase.", t.Topic, have, t.Count)
	}
	more := int(t.Count) - have
	if t.Assignment != nil && len(t.Assignment) != more {
		return nil, protocol.Refuse(kerr.InvalidReplicaAssignment,
			"Attempted to add %d additional partition(s), but only %d assignment(s) were specified.", more, len(t.Assignment))
	}
	if more > limit {
		return nil, protocol.Refuse(kerr.PolicyViolation, "Excessively large number of additional partitions per request.")
	}
	if r := v.mayChange(more); r != nil {
		return nil, r
	}
	assignments, r := m.moreReplicas(v, t, topic, more)
	if r != nil {
		return nil, r
	}
	var records []metadata.Record
	for i, replicas := range assignments {
		records = append(records, newPartition(v.Image, topic.ID, int32(have+i), replicas))
	}
	return records, nil
}

// moreReplicas is the replicas of the partitions that a topic grows by; it keeps its replication factor.
func (m *Machine) moreReplicas(v View, t *kmsg.CreatePartitionsRequestTopic, topic *metadata.Topic, more int) ([][]int32, *refusal) {
	factor := len(topic.Partitions[0].Replicas)
	if t.Assignment == nil {
		return m.placed(v.Image, more, factor)
	}
	var out [][]int32
	for i, a := range t.Assignment {
		if r := checkAssignment(v.Image, int32(len(topic.Partitions)+i), a.Replicas, factor); r != nil {
			return nil, r
		}
		out = append(out, a.Replicas)
	}
	return out, nil
}
