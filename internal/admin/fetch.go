package admin

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
)

// FetchMaxBytes is the size limit of one Fetch request. As in Kafka, the first batch is returned in
// full even if it is larger.
const FetchMaxBytes = 1 << 20

// Fetch reads about FetchMaxBytes of record batches from the leader of partition p, starting at
// offset. With readCommitted, the response stops at the last stable offset. Throttled fetches are
// retried.
func (c *Cluster) Fetch(
	ctx context.Context, topic kadm.TopicDetail, p int32, offset int64, readCommitted bool,
) (*kmsg.FetchResponseTopicPartition, error) {
	part := kmsg.NewFetchRequestTopicPartition()
	part.Partition = p
	part.FetchOffset = offset
	part.PartitionMaxBytes = FetchMaxBytes
	t := kmsg.NewFetchRequestTopic()
	t.Topic = topic.Topic
	t.TopicID = topic.ID
	t.Partitions = []kmsg.FetchRequestTopicPartition{part}
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes = FetchMaxBytes
	req.Topics = []kmsg.FetchRequestTopic{t}
	if readCommitted {
		req.IsolationLevel = 1
	}
	// A quota can delay the request for longer than any fixed timeout.
	leader := kclient.WithTimeout(kclient.RetryingBroker(c.raw, topic.Partitions[p].Leader), kclient.NoTimeout)
	resp, err := kclient.Send(ctx, leader, req)
	if err != nil {
		return nil, err
	}
	if err := kclient.ResponseError(resp.ErrorCode, nil); err != nil {
		return nil, err
	}
	// Throttled by a quota. The client waits out the throttle time before it sends the retry.
	if len(resp.Topics) == 0 && resp.ThrottleMillis > 0 {
		return c.Fetch(ctx, topic, p, offset, readCommitted)
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, fmt.Errorf("fetch response is missing partition %s-%d", topic.Topic, p)
	}
	partitionResp := &resp.Topics[0].Partitions[0]
	return partitionResp, kclient.ResponseError(partitionResp.ErrorCode, nil)
}
