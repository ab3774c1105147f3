package client

import (
	"context"
	"time"

	"minikafka/course/queue"
)

type producer struct {
	client      *Client
	partitioner queue.Partitioner
}

// NewProducer returns a queue.Producer for a remote broker.
//
// NewProducer 返回访问远端 Broker 的 queue.Producer。
func NewProducer(client *Client, partitioner queue.Partitioner) queue.Producer {
	return &producer{client: client, partitioner: partitioner}
}

// Send implements queue.Producer.
//
// 要求与第 1 阶段的 queue.Producer 相同。
//
//course:task
func (p *producer) Send(ctx context.Context, topic string, m queue.Message) (int32, int64, error) {
	partitions, err := p.client.Partitions(ctx, topic)
	if err != nil {
		return 0, 0, err
	}
	if m.Timestamp == 0 {
		m.Timestamp = time.Now().UnixMilli()
	}
	tp := queue.TopicPartition{Topic: topic, Partition: p.partitioner.Partition(m.Key, partitions)}
	offset, err := p.client.Produce(ctx, tp, []queue.Message{m})
	return tp.Partition, offset, err
}

type consumer struct {
	client   *Client
	tp       queue.TopicPartition
	position int64
}

// NewConsumer returns a queue.Consumer at offset 0 for a remote broker.
//
// NewConsumer 返回访问远端 Broker 的 queue.Consumer，从 offset 0 开始。
func NewConsumer(client *Client, tp queue.TopicPartition) queue.Consumer {
	return &consumer{client: client, tp: tp}
}

func (c *consumer) SeekTo(offset int64) { c.position = offset }

// Poll implements queue.Consumer with long polling.
//
// 要求与第 1 阶段的 queue.Consumer 相同，用长轮询等待。
//
//course:task
func (c *consumer) Poll(ctx context.Context, limit int) ([]queue.Message, error) {
	for {
		messages, err := c.client.Fetch(ctx, c.tp, c.position, 500*time.Millisecond)
		if err != nil {
			return nil, err
		}
		if len(messages) > 0 {
			messages = messages[:min(limit, len(messages))]
			c.position = messages[len(messages)-1].Offset + 1
			return messages, nil
		}
	}
}
