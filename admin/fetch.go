package admin

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// FetchMaxBytes is the size limit of one Fetch request. As in Kafka, the first batch is returned in
// full even if it is larger.
const FetchMaxBytes = 1 << 20

// Fetch asks a partition's leader for the batches from an offset on; committed: up to the first open transaction.
func (c *Cluster) Fetch(ctx context.Context, topic kadm.TopicDetail, p int32, offset int64, committed bool) (*kmsg.FetchResponseTopicPartition, error) {
	part := kmsg.NewFetchRequestTopicPartition()
	part.Partition, part.FetchOffset, part.PartitionMaxBytes = p, offset, FetchMaxBytes
	t := kmsg.NewFetchRequestTopic()
	t.Topic, t.TopicID, t.Partitions = topic.Topic, topic.ID, []kmsg.FetchRequestTopicPartition{part}
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes, req.Topics = FetchMaxBytes, []kmsg.FetchRequestTopic{t}
	if committed {
		req.IsolationLevel = 1
	}
	answer, err := c.raw.Broker(int(topic.Partitions[p].Leader)).RetriableRequest(ctx, req)
	if err != nil {
		return nil, err
	}
	resp := answer.(*kmsg.FetchResponse)
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, err
	}
	if len(resp.Topics) == 0 && resp.ThrottleMillis > 0 { // a quota: the client waits so long before it asks again
		return c.Fetch(ctx, topic, p, offset, committed)
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, fmt.Errorf("the broker says nothing of %s-%d", topic.Topic, p)
	}
	found := &resp.Topics[0].Partitions[0]
	return found, kerr.ErrorForCode(found.ErrorCode)
}
