// Package client is the network client of stage 2. Cluster finds the broker for each request.
//
// 第 2 阶段的网络客户端。每个请求该发给哪个 Broker，由 Cluster 负责查找。
package client

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/api"
	"minikafka/course/batch"
	"minikafka/course/queue"
	"minikafka/course/wire"
)

// Client builds requests and interprets responses. It is safe for concurrent use.
//
// Client 负责构造请求、解析响应，可以并发调用。
type Client struct {
	wire.RoundTripper
}

// New returns a client that sends its requests through transport, such as a wire.Conn.
//
// New 返回通过 transport（如 wire.Conn）发送请求的客户端。
func New(transport wire.RoundTripper) *Client { return &Client{RoundTripper: transport} }

// Partitions returns the partition count of an existing topic.
//
// Partitions 返回 Topic 的分区数；Topic 不存在时返回 queue.ErrUnknownTopicOrPartition。
func (c *Client) Partitions(ctx context.Context, topic string) (int32, error) {
	resp, err := c.RoundTrip(ctx, &kmsg.MetadataRequest{
		Version: 4,
		Topics:  []kmsg.MetadataRequestTopic{{Topic: &topic}},
	})
	if err != nil {
		return 0, err
	}
	for _, t := range resp.(*kmsg.MetadataResponse).Topics {
		return int32(len(t.Partitions)), queue.ErrorFor(t.ErrorCode)
	}
	return 0, wire.ErrMalformed
}

// ListOffset returns the offset for api.Earliest or api.Latest.
//
// ListOffset 返回分区的起始 offset（api.Earliest）或末尾 offset（api.Latest）。
func (c *Client) ListOffset(ctx context.Context, tp queue.TopicPartition, which int64) (int64, error) {
	resp, err := c.RoundTrip(ctx, &kmsg.ListOffsetsRequest{
		Version: 1, ReplicaID: -1,
		Topics: []kmsg.ListOffsetsRequestTopic{{
			Topic:      tp.Topic,
			Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: tp.Partition, Timestamp: which}},
		}},
	})
	if err != nil {
		return 0, err
	}
	for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
		for _, p := range t.Partitions {
			return p.Offset, queue.ErrorFor(p.ErrorCode)
		}
	}
	return 0, wire.ErrMalformed
}

// ProduceRequest returns a request that appends encoded batches to one partition with acks=all.
//
// ProduceRequest 构造请求：以 acks=all 向一个分区追加编码好的批次。
func ProduceRequest(tp queue.TopicPartition, records []byte) *kmsg.ProduceRequest {
	return &kmsg.ProduceRequest{
		Version: 7, Acks: -1, TimeoutMillis: 5000,
		Topics: []kmsg.ProduceRequestTopic{{
			Topic:      tp.Topic,
			Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: tp.Partition, Records: records}},
		}},
	}
}

// FetchRequest returns a request that reads one partition and waits at most maxWait for messages.
//
// FetchRequest 构造请求：读取一个分区，没有消息时最多等待 maxWait。
func FetchRequest(tp queue.TopicPartition, offset int64, maxWait time.Duration) *kmsg.FetchRequest {
	return &kmsg.FetchRequest{
		Version:       4,
		ReplicaID:     -1,
		MaxWaitMillis: int32(maxWait.Milliseconds()),
		MinBytes:      1,
		MaxBytes:      api.MaxFetchBytes,
		Topics: []kmsg.FetchRequestTopic{{
			Topic: tp.Topic,
			Partitions: []kmsg.FetchRequestTopicPartition{
				{Partition: tp.Partition, FetchOffset: offset, PartitionMaxBytes: 1 << 20},
			},
		}},
	}
}

// Produce sends the messages as one batch and returns the first offset. The partition's error code
// becomes the error. See ProduceRequest and batch.Encode. A response without the partition is wire.ErrMalformed.
//
// Produce 把消息作为一个批次发送，返回第一个 offset；分区的错误码要转成 error。参见 ProduceRequest 和 batch.Encode。
// 响应里没有这个分区时返回 wire.ErrMalformed。
//
//course:task
func (c *Client) Produce(ctx context.Context, tp queue.TopicPartition, messages []queue.Message) (int64, error) {
	resp, err := c.RoundTrip(ctx, ProduceRequest(tp, batch.Encode(0, messages)))
	if err != nil {
		return 0, err
	}
	for _, t := range resp.(*kmsg.ProduceResponse).Topics {
		for _, p := range t.Partitions {
			return p.BaseOffset, queue.ErrorFor(p.ErrorCode)
		}
	}
	return 0, wire.ErrMalformed
}

// Fetch sends one FetchRequest and returns the messages from offset on, possibly none. A broker may
// return a whole batch that starts before offset. The partition's error code becomes the error.
// A response without the partition is wire.ErrMalformed.
//
// Fetch 发送一次 FetchRequest，返回从 offset 开始的消息（可能为空）。注意 Broker 可能返回一个起点早于 offset 的
// 完整批次。分区的错误码要转成 error。响应里没有这个分区时返回 wire.ErrMalformed。
//
//course:task
func (c *Client) Fetch(
	ctx context.Context, tp queue.TopicPartition, offset int64, maxWait time.Duration,
) ([]queue.Message, error) {
	resp, err := c.RoundTrip(ctx, FetchRequest(tp, offset, maxWait))
	if err != nil {
		return nil, err
	}
	topics := resp.(*kmsg.FetchResponse).Topics
	if len(topics) != 1 || len(topics[0].Partitions) != 1 {
		return nil, wire.ErrMalformed
	}
	p := topics[0].Partitions[0]
	if p.ErrorCode != 0 {
		return nil, queue.ErrorFor(p.ErrorCode)
	}
	messages, err := batch.Decode(p.RecordBatches, nil)
	for len(messages) > 0 && messages[0].Offset < offset {
		messages = messages[1:]
	}
	return messages, err
}
