package fsm

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// deleteTopics handles DeleteTopics. Topics are identified by name or, from v6, by topic ID.
func (m *Machine) deleteTopics(v View, req *kmsg.DeleteTopicsRequest) ([]metadata.Record, *kmsg.DeleteTopicsResponse) {
	resp := req.ResponseKind().(*kmsg.DeleteTopicsResponse)
	resp.Topics = []kmsg.DeleteTopicsResponseTopic{}
	var records []metadata.Record
	deleted := map[metadata.UUID]bool{}
	for _, t := range TopicsToDelete(req) {
		result := kmsg.NewDeleteTopicsResponseTopic()
		result.Topic = t.Topic
		result.TopicID = t.TopicID
		topic, apiErr := findTopic(v.Image, t)
		if apiErr == nil && deleted[topic.ID] {
			apiErr = protocol.NewAPIError(
				kerr.InvalidRequest, "The provided topic name maps to an ID that was already supplied.",
			)
		}
		if apiErr == nil {
			apiErr = CheckSchemasDeletion(v.Image, topic)
		}
		if apiErr == nil {
			apiErr = v.chargeMutationQuota(len(topic.Partitions))
		}
		if apiErr != nil {
			result.ErrorCode = apiErr.Code.Code
			result.ErrorMessage = apiErr.Message()
		} else {
			deleted[topic.ID] = true
			result.Topic = &topic.Name
			result.TopicID = topic.ID
			records = append(records, &metadata.RemoveTopicRecord{TopicID: topic.ID})
		}
		resp.Topics = append(resp.Topics, result)
	}
	return records, resp
}

// TopicsToDelete returns the topics of a DeleteTopics request of any version in the v6 format.
func TopicsToDelete(req *kmsg.DeleteTopicsRequest) []kmsg.DeleteTopicsRequestTopic {
	if req.Version >= 6 {
		return req.Topics
	}
	out := make([]kmsg.DeleteTopicsRequestTopic, len(req.TopicNames))
	for i := range req.TopicNames {
		out[i].Topic = &req.TopicNames[i]
	}
	return out
}

func findTopic(image *metadata.Image, t kmsg.DeleteTopicsRequestTopic) (*metadata.Topic, *apiError) {
	if t.Topic != nil {
		if topic := image.TopicByName(*t.Topic); topic != nil {
			return topic, nil
		}
		return nil, protocol.NewAPIError(kerr.UnknownTopicOrPartition, "%s", kerr.UnknownTopicOrPartition.Description)
	}
	if topic := image.TopicByID(t.TopicID); topic != nil {
		return topic, nil
	}
	return nil, protocol.NewAPIError(kerr.UnknownTopicID, "%s", kerr.UnknownTopicID.Description)
}
