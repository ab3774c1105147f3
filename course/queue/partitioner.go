package queue

import (
	"hash/crc32"
	"sync/atomic"
)

// Partitioner selects a partition in [0, partitions) for a key. It is safe for concurrent use.
//
// Partitioner（分区器）根据 key 在 [0, partitions) 中选一个分区，可以并发调用。
type Partitioner interface {
	Partition(key []byte, partitions int32) int32
}

// RoundRobin is a Partitioner that ignores the key. The zero value is ready to use.
//
// RoundRobin 是不看 key 的分区器，零值可用。
type RoundRobin struct {
	calls atomic.Uint64
}

// Partition returns each partition in turn.
//
// Partition 轮流返回各个分区。
//
//course:task
func (r *RoundRobin) Partition(_ []byte, partitions int32) int32 {
	return int32((r.calls.Add(1) - 1) % uint64(partitions))
}

// KeyHash is a Partitioner that keeps the messages of a key together. The zero value is ready to use.
//
// KeyHash 让 key 相同的消息进入同一个分区，零值可用。
type KeyHash struct {
	keyless RoundRobin
}

// Partition spreads keys evenly, and returns the same partition for equal keys in every process.
// Messages with a nil key go to each partition in turn.
//
// Partition 让不同的 key 均匀分布；相同的 key 在任何进程里都得到同一个分区。key 为 nil 的消息轮流发往各分区。
//
//course:task
func (h *KeyHash) Partition(key []byte, partitions int32) int32 {
	if key == nil {
		return h.keyless.Partition(nil, partitions)
	}
	return int32(crc32.ChecksumIEEE(key) % uint32(partitions))
}
