// Package queue is stage 1: an in-memory broker, and the interfaces that later stages implement
// with a network and a disk.
//
// 第 1 阶段：内存版 Broker。这里定义的接口，后续阶段会用网络和磁盘再实现一遍。
package queue

import (
	"bytes"
	"context"
	"fmt"
)

// Message is one entry of a partition. Kafka calls it a record.
//
// Message 是分区中的一条消息，Kafka 称之为 record。
type Message struct {
	Key         []byte // nil if the message has no key; 没有 key 时为 nil
	Value       []byte
	Headers     []Header
	Timestamp   int64 // Unix milliseconds, set by the producer; 毫秒时间戳，由生产者填写
	Offset      int64 // assigned by the log; 由日志分配
	LeaderEpoch int32 // used from stage 9; 第 9 阶段才用到
}

// Header is application metadata attached to a message.
//
// Header（消息头）是应用附加在消息上的元数据。
type Header struct {
	Key   string
	Value []byte
}

// Clone returns a copy that shares no memory with m.
//
// Clone 返回 m 的深拷贝。
func (m Message) Clone() Message {
	clone := m
	clone.Key = bytes.Clone(m.Key)
	clone.Value = bytes.Clone(m.Value)
	clone.Headers = nil
	for _, h := range m.Headers {
		clone.Headers = append(clone.Headers, Header{Key: h.Key, Value: bytes.Clone(h.Value)})
	}
	return clone
}

// TopicPartition identifies a partition. Partitions are numbered from 0.
//
// TopicPartition 标识一个分区，分区号从 0 开始。
type TopicPartition struct {
	Topic     string
	Partition int32
}

func (tp TopicPartition) String() string { return fmt.Sprintf("%s-%d", tp.Topic, tp.Partition) }

// Log stores the messages of one partition. Implementations are safe for concurrent use.
//
// Log 保存一个分区的消息，实现必须是并发安全的。
type Log interface {
	// Append gives the messages consecutive offsets, stores them and returns the first offset.
	// It does not modify its argument, and the caller may reuse that memory afterwards.
	// Without messages, it stores nothing and returns the log end offset.
	//
	// Append 为消息分配连续的 offset 并保存，返回第一个 offset。它不修改入参；返回后调用方可以复用入参的内存。
	// 没有消息时什么也不存，返回 LEO。
	Append(messages []Message) (base int64, err error)

	// Read returns between 1 and limit messages, starting at offset, or none if offset is the log
	// end offset. For an offset outside [start, end] it returns ErrOffsetOutOfRange. The limit is
	// positive, and the caller does not modify the result.
	//
	// Read 从 offset 起返回 1 到 limit 条消息；offset 恰好等于 LEO 时返回空；不在 [start, end] 内则返回
	// ErrOffsetOutOfRange。limit 为正数，调用方不会修改返回值。
	Read(offset int64, limit int) ([]Message, error)

	// Offsets returns the first readable offset and the log end offset (LEO), which is the offset
	// of the next message to be appended.
	//
	// Offsets 返回最早可读的 offset 和 LEO（下一条消息将得到的 offset）。
	Offsets() (start, end int64)
}

// Producer writes messages to topics. It is safe for concurrent use.
//
// Producer 向 Topic 写消息，可以并发调用。
type Producer interface {
	// Send appends m to the partition that the partitioner selects. It replaces a zero Timestamp
	// with the current time. It returns ErrUnknownTopicOrPartition if the topic does not exist.
	//
	// Send 把 m 追加到分区器选出的分区。Timestamp 为 0 时填入当前时间。Topic 不存在时返回 ErrUnknownTopicOrPartition。
	Send(ctx context.Context, topic string, m Message) (partition int32, offset int64, err error)
}

// Consumer reads one partition in order. It is used by one goroutine.
//
// Consumer 按顺序读取一个分区，只在一个 goroutine 中使用。
type Consumer interface {
	// Poll returns between 1 and limit messages and advances the position past them. At the end of
	// the log it waits for a message, or returns ctx.Err() once ctx is done.
	//
	// Poll 返回 1 到 limit 条消息，并把消费位置移到它们之后。读到末尾时阻塞等待；ctx 结束则返回 ctx.Err()。
	Poll(ctx context.Context, limit int) ([]Message, error)

	// SeekTo sets the offset of the next message that Poll returns.
	//
	// SeekTo 设置下一次 Poll 的起始 offset。
	SeekTo(offset int64)
}
