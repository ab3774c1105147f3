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

// handleDescribeTopicPartitions serves DescribeTopicPartitions v0, paginated by partition count.

func (h *Handlers) handleDescribeTopicPartitions(
	_ context.Context, r *Request, req *kmsg.DescribeTopicPartitionsRequest,
) Result {
	v := h.newClusterView(r)
	names, code := topicNamesFromCursor(v.image, req)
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

		t := v.image.TopicByName(name)
		if t == nil {
			resp.Topics = append(resp.Topics, describeUnknownTopic(name))
			continue
		}

		first := int32(0)
		if req.Cursor != nil && req.Cursor.Topic == name {
			first = req.Cursor.Partition
		}

		end := min(int32(len(t.Partitions)), first+remaining)
		resp.Topics = append(resp.Topics, v.describePartitionRange(t, first, end))
		if end < int32(len(t.Partitions)) {
			resp.NextCursor = newPageCursor(name, end)
			break
		}
		remaining -= max(0, end-first)
	}

	for _, name := range denied {
		d := describeUnknownTopic(name)
		d.ErrorCode = kerr.TopicAuthorizationFailed.Code
		d.IsInternal = false
		d.AuthorizedOperations = authorizedOperationsOmitted
		resp.Topics = append(resp.Topics, d)
	}

	for i := range resp.Topics {
		if d := &resp.Topics[i]; r.auth != nil && d.ErrorCode != kerr.TopicAuthorizationFailed.Code {
			d.AuthorizedOperations = r.authorizedOperations(resourceTopic, *d.Topic, allTopicOperations)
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

// topicNamesFromCursor returns the requested topic names in order, starting at the cursor.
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
	switch {
	case req.Cursor != nil && len(req.Topics) > 0 && !slices.Contains(names, from),
		req.Cursor != nil && req.Cursor.Partition < 0:
		return nil, kerr.InvalidRequest.Code
	case slices.Contains(names, ""): // Kafka fails the whole request on an empty name.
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
	d := kmsg.NewDescribeTopicPartitionsResponseTopic()
	d.Topic = &t.Name
	d.TopicID = t.ID
	d.IsInternal = topics.Lookup(t.Name).KafkaInternal
	d.AuthorizedOperations = allTopicOperations
	d.Partitions = []kmsg.DescribeTopicPartitionsResponseTopicPartition{}
	for i := first; i < end; i++ {
		p := &t.Partitions[i]
		m := kmsg.NewDescribeTopicPartitionsResponseTopicPartition()
		m.Partition = i
		m.LeaderEpoch = p.LeaderEpoch
		m.LeaderID, _ = v.partitionLeader(p, true) // Unlike Metadata, this API has no error for a missing leader.
		m.Replicas = p.Replicas
		m.ISR = p.ISR
		m.OfflineReplicas = v.offlineReplicas(p)
		m.EligibleLeaderReplicas = emptyIfNil(p.ELR)
		m.LastKnownELR = emptyIfNil(p.LastKnownELR)
		d.Partitions = append(d.Partitions, m)
	}
	return d
}

func emptyIfNil(ids []int32) []int32 {
	if ids == nil {
		return []int32{}
	}
	return ids
}
