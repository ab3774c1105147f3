package handlers

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/topics"
)

// handleDescribeTopicPartitions serves DescribeTopicPartitions v0, paginated by partition count. A
// page lists topics in name order, from the request's cursor until the partition limit is reached.
// The next cursor names the first partition that did not fit. Denied topics follow the page.
func (h *Handlers) handleDescribeTopicPartitions(
	_ context.Context, r *Request, req *kmsg.DescribeTopicPartitionsRequest,
) Result {
	view := h.newClusterView(r)
	names, code := topicNamesFromCursor(view.image, req)
	if code != 0 {
		return Result{Response: describeTopicPartitionsError(req, code)}
	}

	names, denied := r.filterDescribableTopics(names, len(req.Topics) > 0)
	resp := req.ResponseKind().(*kmsg.DescribeTopicPartitionsResponse)
	resp.Topics = []kmsg.DescribeTopicPartitionsResponseTopic{}
	remaining := max(1, min(config.Get(h.Config(), config.MaxRequestPartitionSizeLimit), req.ResponsePartitionLimit))
	for _, name := range names {
		if remaining == 0 {
			resp.NextCursor = newPageCursor(name, 0)
			break
		}

		t := view.image.TopicByName(name)
		if t == nil {
			resp.Topics = append(resp.Topics, describeUnknownTopic(name))
			continue
		}

		first := int32(0)
		if req.Cursor != nil && req.Cursor.Topic == name {
			first = req.Cursor.Partition
		}

		end := min(int32(len(t.Partitions)), first+remaining)
		resp.Topics = append(resp.Topics, view.describePartitionRange(t, first, end))
		if end < int32(len(t.Partitions)) {
			resp.NextCursor = newPageCursor(name, end)
			break
		}
		remaining -= max(0, end-first)
	}

	for _, name := range denied {
		entry := describeUnknownTopic(name)
		entry.ErrorCode = kerr.TopicAuthorizationFailed.Code
		entry.IsInternal = false
		entry.AuthorizedOperations = authorizedOperationsOmitted
		resp.Topics = append(resp.Topics, entry)
	}

	for i := range resp.Topics {
		entry := &resp.Topics[i]
		if r.auth != nil && entry.ErrorCode != kerr.TopicAuthorizationFailed.Code {
			entry.AuthorizedOperations = r.authorizedOperations(resourceTopic, *entry.Topic, allTopicOperations)
		}
	}
	return Result{Response: resp}
}

// filterDescribableTopics splits names by DESCRIBE permission. Denied topics are returned only if
// they were explicitly requested.
func (r *Request) filterDescribableTopics(names []string, requested bool) (allowed, denied []string) {
	if requested {
		return r.splitByAuthorization(opDescribe, resourceTopic, names)
	}
	return slices.DeleteFunc(names, func(name string) bool {
		return !r.authorizeUnaudited(opDescribe, resourceTopic, name)
	}), nil
}

// topicNamesFromCursor returns the requested topic names in order, starting at the cursor. A
// request without topics selects all of them. A cursor must name one of the requested topics.
func topicNamesFromCursor(
	image *metadata.Image, req *kmsg.DescribeTopicPartitionsRequest,
) (names []string, code int16) {
	from := ""
	if req.Cursor != nil {
		from = req.Cursor.Topic
	}
	if len(req.Topics) == 0 {
		for t := range image.Topics() {
			if t.Name >= from {
				names = append(names, t.Name)
			}
		}
	}

	for _, t := range req.Topics {
		if t.Topic >= from {
			names = append(names, t.Topic)
		}
	}

	slices.Sort(names)
	names = slices.Compact(names)
	if req.Cursor != nil {
		isUnlisted := len(req.Topics) > 0 && !slices.Contains(names, from)
		if isUnlisted || req.Cursor.Partition < 0 {
			return nil, kerr.InvalidRequest.Code
		}
	}
	if slices.Contains(names, "") { // Kafka fails the whole request on an empty name.
		return nil, kerr.UnknownServerError.Code
	}
	return names, 0
}

func describeTopicPartitionsError(req *kmsg.DescribeTopicPartitionsRequest, code int16) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeTopicPartitionsResponse)
	resp.Topics = []kmsg.DescribeTopicPartitionsResponseTopic{}
	for _, t := range req.Topics {
		d := kmsg.NewDescribeTopicPartitionsResponseTopic()
		d.ErrorCode = code
		d.Topic = &t.Topic
		d.AuthorizedOperations = authorizedOperationsOmitted
		d.Partitions = []kmsg.DescribeTopicPartitionsResponseTopicPartition{}
		resp.Topics = append(resp.Topics, d)
	}
	return resp
}

func newPageCursor(topic string, partition int32) *kmsg.DescribeTopicPartitionsResponseNextCursor {
	c := kmsg.NewDescribeTopicPartitionsResponseNextCursor()
	c.Topic = topic
	c.Partition = partition
	return &c
}

func describeUnknownTopic(name string) kmsg.DescribeTopicPartitionsResponseTopic {
	d := kmsg.NewDescribeTopicPartitionsResponseTopic()
	d.ErrorCode = missingTopicErrorCode(name)
	d.Topic = &name
	d.IsInternal = topics.Lookup(name).KafkaInternal
	d.AuthorizedOperations = allTopicOperations
	d.Partitions = []kmsg.DescribeTopicPartitionsResponseTopicPartition{}
	return d
}

// describePartitionRange returns the response entry for t's partitions in [first, end).
func (v clusterView) describePartitionRange(
	t *metadata.Topic, first, end int32,
) kmsg.DescribeTopicPartitionsResponseTopic {
	topic := kmsg.NewDescribeTopicPartitionsResponseTopic()
	topic.Topic = &t.Name
	topic.TopicID = t.ID
	topic.IsInternal = topics.Lookup(t.Name).KafkaInternal
	topic.AuthorizedOperations = allTopicOperations
	topic.Partitions = []kmsg.DescribeTopicPartitionsResponseTopicPartition{}
	for i := first; i < end; i++ {
		p := &t.Partitions[i]
		entry := kmsg.NewDescribeTopicPartitionsResponseTopicPartition()
		entry.Partition = i
		entry.LeaderEpoch = p.LeaderEpoch
		entry.LeaderID, _ = v.partitionLeader(p, true) // Unlike Metadata, this API has no error for a missing leader.
		entry.Replicas = p.Replicas
		entry.ISR = p.ISR
		entry.OfflineReplicas = v.offlineReplicas(p)
		entry.EligibleLeaderReplicas = emptyIfNil(p.ELR)
		entry.LastKnownELR = emptyIfNil(p.LastKnownELR)
		topic.Partitions = append(topic.Partitions, entry)
	}
	return topic
}

func emptyIfNil(ids []int32) []int32 {
	if ids == nil {
		return []int32{}
	}
	return ids
}
