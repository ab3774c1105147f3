package handlers

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
)

const (
	// responseEntryBytes is the estimated memory to build and encode one topic or partition entry.
	responseEntryBytes = 400
	// coordinatorListingBytes is the assumed size of a response that lists or describes groups,
	// offsets or transactions, whose size is unknown in advance.
	coordinatorListingBytes = 4 << 20
	// smallDescribeConfigsBytes covers the configs of one broker or 100 topics. Responses up to
	// this size need no memory reservation.
	smallDescribeConfigsBytes = 256 << 10
)

// EstimateResponseBytes estimates the response memory that is not proportional to the request size:
// a tiny request can list every topic. The broker reserves this amount before it runs the handler.
func (h *Handlers) EstimateResponseBytes(body kmsg.Request) (bytes int) {
	switch req := body.(type) {
	case *kmsg.MetadataRequest:
		return responseEntryBytes * countMetadataEntries(h.Image(), req)
	case *kmsg.DescribeConfigsRequest:
		if bytes := estimateDescribeConfigsBytes(req); bytes > smallDescribeConfigsBytes {
			// Double the estimate, because the entries built during encoding occupy memory until
			// they are garbage collected.
			return 2 * bytes
		}
	case *kmsg.DescribeLogDirsRequest:
		if req.Topics == nil {
			return responseEntryBytes * countTopicsAndPartitions(h.Image())
		}
	case *kmsg.ListGroupsRequest, *kmsg.DescribeGroupsRequest, *kmsg.ConsumerGroupDescribeRequest,
		*kmsg.ShareGroupDescribeRequest, *kmsg.StreamsGroupDescribeRequest, *kmsg.DescribeShareGroupOffsetsRequest,
		*kmsg.ListTransactionsRequest, *kmsg.DescribeTransactionsRequest:
		return coordinatorListingBytes
	case *kmsg.OffsetFetchRequest:
		all := req.Version < offsetFetchBatchVersion && req.Topics == nil ||
			slices.ContainsFunc(req.Groups, func(g kmsg.OffsetFetchRequestGroup) bool { return g.Topics == nil })
		if all {
			return coordinatorListingBytes
		}
	}
	return 0
}

// countMetadataEntries returns the number of partitions in a Metadata response, plus the topics if
// all are requested.
func countMetadataEntries(image *metadata.Image, req *kmsg.MetadataRequest) (entries int) {
	if isAllTopicsRequest(req) {
		return countTopicsAndPartitions(image)
	}
	for i := range req.Topics {
		if t := findRequestedTopic(image, &req.Topics[i]); t != nil {
			entries += len(t.Partitions)
		}
	}
	return entries
}

func countTopicsAndPartitions(image *metadata.Image) (entries int) {
	for t := range image.Topics() {
		entries += 1 + len(t.Partitions)
	}
	return entries
}

func findRequestedTopic(image *metadata.Image, requested *kmsg.MetadataRequestTopic) *metadata.Topic {
	if requested.Topic == nil {
		return image.TopicByID(requested.TopicID)
	}
	return image.TopicByName(*requested.Topic)
}
