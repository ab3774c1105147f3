// Package coord is stage 10: a lock, dynamic configuration and a mirror, all built on the broker's
// ordinary Produce and Fetch APIs.
//
// 第 10 阶段：分布式锁、动态配置和跨集群镜像，全都只靠 Broker 普通的 Produce 和 Fetch 实现。
package coord

import (
	"context"

	"minikafka/course/api"
	"minikafka/course/client"
	"minikafka/course/queue"
)

// Partition is a partition on a remote broker.
//
// Partition 是远端 Broker 上的一个分区。
type Partition struct {
	Client *client.Client
	queue.TopicPartition
}

// Append appends the messages atomically and returns the first offset.
//
// Append 原子地追加消息，返回第一个 offset。
func (p Partition) Append(ctx context.Context, messages ...queue.Message) (int64, error) {
	return p.Client.Produce(ctx, p.TopicPartition, messages)
}

// Offsets returns the readable range.
//
// Offsets 返回可读范围 [start, end)。
func (p Partition) Offsets(ctx context.Context) (start, end int64, err error) {
	return p.Client.Offsets(ctx, p.TopicPartition)
}

// ReadFrom returns the messages from offset up to at least the high watermark at the time of the call.
//
// ReadFrom 返回从 offset 起的消息，至少读到调用那一刻可读的末尾（高水位）。
func (p Partition) ReadFrom(ctx context.Context, offset int64) (all []queue.Message, err error) {
	end, err := p.Client.ListOffset(ctx, p.TopicPartition, api.Latest)
	if err == nil && offset > end {
		err = queue.ErrOffsetOutOfRange
	}
	for err == nil && offset < end {
		var messages []queue.Message
		messages, err = p.Client.Fetch(ctx, p.TopicPartition, offset, 0)
		all = append(all, messages...)
		offset += int64(len(messages))
	}
	if err != nil {
		return nil, err
	}
	return all, nil
}
