package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
)

func shareFetchSamples() []sample {
	topic := aclOn(kmsg.ACLResourceTypeTopic)(kmsg.ACLOperationRead)
	group := aclOn(kmsg.ACLResourceTypeGroup)(kmsg.ACLOperationRead)
	open := &kmsg.ShareFetchRequest{Version: 2, GroupID: new(sampleGroup), MemberID: new("m")}
	fetch := func(id [16]byte) kmsg.Request {
		req := *open
		req.Topics = []kmsg.ShareFetchRequestTopic{{
			TopicID:    id,
			Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: noPartition}},
		}}
		return &req
	}
	acknowledge := func(id [16]byte) kmsg.Request {
		batches := []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{{AcknowledgeTypes: []int8{
			shareAccept,
		}}}
		return &kmsg.ShareAcknowledgeRequest{
			Version:           2,
			GroupID:           open.GroupID,
			MemberID:          open.MemberID,
			ShareSessionEpoch: 1,
			Topics: []kmsg.ShareAcknowledgeRequestTopic{
				{
					TopicID:    id,
					Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{AcknowledgementBatches: batches}},
				},
			},
		}
	}
	return []sample{
		{key: kmsg.ShareFetch, need: group, with: []handlers.RequiredACL{topic}, requestByID: fetch},
		{key: kmsg.ShareFetch, need: topic, with: []handlers.RequiredACL{group}, requestByID: fetch},
		{
			key:         kmsg.ShareAcknowledge,
			need:        group,
			with:        []handlers.RequiredACL{topic},
			requestByID: acknowledge,
			before:      open,
		},
		{
			key:         kmsg.ShareAcknowledge,
			need:        topic,
			with:        []handlers.RequiredACL{group},
			requestByID: acknowledge,
			before:      open,
		},
	}
}
