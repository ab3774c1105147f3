package fsm

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
	"minikafka/protocol"
)

// deleteTopics removes topics by name, or by id from v6 on.
func (m *Machine) deleteTopics(v View, req *kmsg.DeleteTopicsRequest) ([]metadata.Record, *kmsg.DeleteTopicsResponse) {
	resp := req.ResponseKind().(*kmsg.DeleteTopicsResponse)
	resp.Topics = []kmsg.DeleteTopicsResponseTopic{}
	var records []metadata.Record
	gone := map[metadata.UUID]bool{}
	for _, t := range deletions(req) {
		answer := kmsg.NewDeleteTopicsResponseTopic()
		answer.Topic, answer.TopicID = t.Topic, t.TopicID
		topic, refused := findTopic(v.Image, t)
		if refused == nil && gone[topic.ID] {
			refused = protocol.Refuse(kerr.InvalidRequest, "The provided topic name maps to an ID that was already supplied.")
		}
		if refused == nil {
			refused = v.mayChange(len(topic.Partitions))
		}
		if refused != nil {
			answer.ErrorCode, answer.ErrorMessage = refused.Code.Code, refused.Message()
		} else {
			gone[topic.ID] = true
			answer.Topic, answer.TopicID = &topic.Name, topic.ID
			records = append(records, &metadata.RemoveTopicRecord{TopicID: topic.ID})
		}
		resp.Topics = append(resp.Topics, answer)
	}
	return records, resp
}

// deletions is what a request of any version names.
func deletions(req *kmsg.DeleteTopicsRequest) []kmsg.DeleteTopicsRequestTopic {
	if req.Version >= 6 {
		return req.Topics
	}
	out := make([]kmsg.DeleteTopicsRequestTopic, len(req.TopicNames))
	for i := range req.TopicNames {
		out[i].Topic = &req.TopicNames[i]
	}
	return out
}

func findTopic(image *metadata.Image, t kmsg.DeleteTopicsRequestTopic) (*metadata.Topic, *refusal) {
	if t.Topic != nil {
		if topic := image.TopicByName(*t.Topic); topic != nil {
			return topic, nil
		}
		return nil, protocol.Refuse(kerr.UnknownTopicOrPartition, "%s", kerr.UnknownTopicOrPartition.Description)
	}
	if topic := image.TopicByID(t.TopicID); topic != nil {
		return topic, nil
	}
	return nil, protocol.Refuse(kerr.UnknownTopicID, "%s", kerr.UnknownTopicID.Description)
}
