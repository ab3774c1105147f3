package queue

import (
	"context"
	"time"
)

type localProducer struct {
	broker      *Broker
	partitioner Partitioner
}

// NewProducer returns a Producer for a broker in the same process.
//
// NewProducer 返回访问同一进程内 Broker 的 Producer。
func NewProducer(broker *Broker, partitioner Partitioner) Producer {
	return &localProducer{broker: broker, partitioner: partitioner}
}

// Send implements Producer.
//
// 要求见 message.go 中的 Producer.Send。
//
//course:task
func (p *localProducer) Send(_ context.Context, topic string, m Message) (int32, int64, error) {
	partitions, exists := p.broker.Topics()[topic]
	if !exists {
		return 0, 0, ErrUnknownTopicOrPartition
	}
	if m.Timestamp == 0 {
		m.Timestamp = time.Now().UnixMilli()
	}
	tp := TopicPartition{Topic: topic, Partition: p.partitioner.Partition(m.Key, partitions)}
	offset, err := p.broker.Append(tp, []Message{m})
	return tp.Partition, offset, err
}

type localConsumer struct {
	broker   *Broker
	tp       TopicPartition
	position int64
}

// NewConsumer returns a Consumer at offset 0 for a broker in the same process.
//
// NewConsumer 返回访问同一进程内 Broker 的 Consumer，从 offset 0 开始。
func NewConsumer(broker *Broker, tp TopicPartition) Consumer {
	return &localConsumer{broker: broker, tp: tp}
}

func (c *localConsumer) SeekTo(offset int64) { c.position = offset }

// Poll implements Consumer. It waits on Broker.Changed instead of polling the log.
//
// 要求见 message.go 中的 Consumer.Poll。用 Broker.Changed 等待，不要轮询。
//
//course:task
func (c *localConsumer) Poll(ctx context.Context, limit int) ([]Message, error) {
	for {
		// Subscribe before reading. In the other order, an append between the two steps is missed.
		// 先订阅再读。反过来的话，会错过两步之间的写入。
		changed := c.broker.Changed()
		messages, err := c.broker.Read(c.tp, c.position, limit)
		if err != nil || len(messages) > 0 {
			c.position += int64(len(messages))
			return messages, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
