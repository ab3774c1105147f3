package handlers

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
)

const (
	// answerRow is what a topic or a partition takes in an answer, made and encoded, in bytes.
	answerRow = 400
	// listedAnswer stands for an answer that coordinators make of all that they have: how large it is shows when it is there.
	listedAnswer = 4 << 20
	// usualDescription are the bytes of the configurations of a broker, or of a hundred topics. They wait for nobody.
	usualDescription = 256 << 10
)

// AnswerMemory is about how many bytes the answer to a request takes beyond what the request itself names: a few bytes can ask for
// all topics of the cluster. It is what the broker wants to have free before the handler begins.
func (h *Handlers) AnswerMemory(body kmsg.Request) (bytes int) {
	switch req := body.(type) {
	case *kmsg.MetadataRequest:
		return answerRow * askedRows(h.Image(), req)
	case *kmsg.DescribeConfigsRequest:
		if bytes := describedBytes(req); bytes > usualDescription {
			return 2 * bytes // its rows are garbage at once, and take memory until that is collected
		}
	case *kmsg.DescribeLogDirsRequest:
		if req.Topics == nil {
			return answerRow * rowsOfAll(h.Image())
		}
	case *kmsg.ListGroupsRequest, *kmsg.DescribeGroupsRequest, *kmsg.ConsumerGroupDescribeRequest,
		*kmsg.ListTransactionsRequest, *kmsg.DescribeTransactionsRequest:
		return listedAnswer
	case *kmsg.OffsetFetchRequest:
		all := req.Version < fetchByGroups && req.Topics == nil ||
			slices.ContainsFunc(req.Groups, func(g kmsg.OffsetFetchRequestGroup) bool { return g.Topics == nil })
		if all {
			return listedAnswer
		}
	}
	return 0
}

// askedRows are the partitions that a Metadata request asks for, and where it asks for all, the topics, too.
func askedRows(image *metadata.Image, req *kmsg.MetadataRequest) (rows int) {
	if asksForAll(req) {
		return rowsOfAll(image)
	}
	for i := range req.Topics {
		if t := askedTopic(image, &req.Topics[i]); t != nil {
			rows += len(t.Partitions)
		}
	}
	return rows
}

func rowsOfAll(image *metadata.Image) (rows int) {
	for t := range image.Topics() {
		rows += 1 + len(t.Partitions)
	}
	return rows
}

func askedTopic(image *metadata.Image, asked *kmsg.MetadataRequestTopic) *metadata.Topic {
	if asked.Topic == nil {
		return image.TopicByID(asked.TopicID)
	}
	return image.TopicByName(*asked.Topic)
}
