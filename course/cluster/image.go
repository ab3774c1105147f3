// Package cluster is stage 8: a controller writes cluster metadata to a log, and every broker
// replays that log.
//
// 第 8 阶段：Controller 把集群元数据写进一份日志，每个 Broker 重放这份日志。
package cluster

import (
	"maps"
	"slices"

	"minikafka/course/api"
	"minikafka/course/queue"
)

// Broker is the registration of a broker.
//
// Broker 是一个 Broker 的注册信息。
type Broker struct {
	ID      int32
	Address string // for Kafka clients; 供 Kafka 客户端连接
	Epoch   int    // increases with each registration; 每注册一次就变大
	Fenced  bool   // its session has expired; 会话已过期
}

// Partition is the state of a partition.
//
// Partition 是一个分区的状态。
type Partition struct {
	queue.TopicPartition
	Replicas    []int32
	ISR         []int32 // in-sync replicas; 同步副本集合
	Leader      int32   // api.NoLeader if there is none; 没有则为 api.NoLeader
	LeaderEpoch int32   // increases by 1 when Leader or Replicas change; 换 Leader 或副本时加 1
	Version     int32   // increases by 1 with every change; 每次变更都加 1
}

// Record is an entry of the metadata log. One field is set, and it replaces the previous state of
// that broker or partition.
//
// Record 是元数据日志中的一条记录。两个字段只有一个非空，它整体取代该 Broker 或分区原来的状态。
type Record struct {
	Broker    *Broker    `json:",omitempty"`
	Partition *Partition `json:",omitempty"`
}

// Image is the result of replaying the first Version records. It is immutable, so goroutines share
// it without locks. The zero value is the empty cluster.
//
// Image（元数据视图）是重放前 Version 条记录的结果。它不可变，所以各 goroutine 无需加锁就能共享。零值表示空集群。
type Image struct {
	Version    int
	Brokers    map[int32]Broker
	Partitions map[queue.TopicPartition]Partition
}

// Alive reports whether a broker is registered and not fenced.
//
// Alive 判断 Broker 是否已注册且未被隔离。
func (im *Image) Alive(id int32) bool {
	b, registered := im.Brokers[id]
	return registered && !b.Fenced
}

// PartitionCount returns the number of partitions of a topic, or 0 if it does not exist.
//
// PartitionCount 返回 Topic 的分区数，不存在则返回 0。
func (im *Image) PartitionCount(topic string) (count int32) {
	for tp := range im.Partitions {
		if tp.Topic == topic {
			count++
		}
	}
	return count
}

// Apply returns the image after the records. It does not modify im.
//
// Apply 返回应用这些记录之后的新 Image，不修改 im。
//
//course:task
func (im *Image) Apply(records ...Record) *Image {
	next := &Image{
		Version:    im.Version + len(records),
		Brokers:    map[int32]Broker{},
		Partitions: map[queue.TopicPartition]Partition{},
	}
	maps.Copy(next.Brokers, im.Brokers)
	maps.Copy(next.Partitions, im.Partitions)
	for _, r := range records {
		if r.Broker != nil {
			next.Brokers[r.Broker.ID] = *r.Broker
		}
		if r.Partition != nil {
			next.Partitions[r.Partition.TopicPartition] = *r.Partition
		}
	}
	return next
}

// Describe returns the metadata for clients: the brokers that are alive, and all topics.
//
// Describe 返回给客户端看的元数据：存活的 Broker，以及所有 Topic。
//
//course:task
func (im *Image) Describe() api.Metadata {
	m := api.Metadata{Brokers: map[int32]string{}, Topics: map[string][]api.PartitionMetadata{}}
	for id, b := range im.Brokers {
		if !b.Fenced {
			m.Brokers[id] = b.Address
		}
	}
	for tp, p := range im.Partitions {
		if m.Topics[tp.Topic] == nil {
			m.Topics[tp.Topic] = make([]api.PartitionMetadata, im.PartitionCount(tp.Topic))
		}
		m.Topics[tp.Topic][tp.Partition] = api.PartitionMetadata{Leader: p.Leader, Replicas: p.Replicas, ISR: p.ISR}
	}
	return m
}

// CheckLeader returns nil if broker id leads tp, and otherwise ErrUnknownTopicOrPartition or
// ErrNotLeader.
//
// CheckLeader 在 id 是 tp 的 Leader 时返回 nil，否则返回 queue.ErrUnknownTopicOrPartition 或 queue.ErrNotLeader。
//
//course:task
func (im *Image) CheckLeader(id int32, tp queue.TopicPartition) error {
	p, exists := im.Partitions[tp]
	if !exists {
		return queue.ErrUnknownTopicOrPartition
	}
	if p.Leader != id {
		return queue.ErrNotLeader
	}
	return nil
}

// OffsetsTopic stores the offsets of groups, and decides which broker coordinates each.
//
// OffsetsTopic 保存各个组的 offset，同时决定它们由谁协调。
const OffsetsTopic = "__consumer_offsets"

// Coordinator returns the leader of the group's im.OffsetsPartition. It
// returns ErrCoordinatorNotAvailable if there is no such topic or no leader.
//
// Coordinator 返回该组的 im.OffsetsPartition 的 Leader。OffsetsTopic 不存在或分区没有 Leader 时，
// 返回 queue.ErrCoordinatorNotAvailable。
//
//course:task
func (im *Image) Coordinator(group string) (Broker, error) {
	p, exists := im.Partitions[im.OffsetsPartition(group)]
	if !exists || p.Leader == api.NoLeader {
		return Broker{}, queue.ErrCoordinatorNotAvailable
	}
	return im.Brokers[p.Leader], nil
}

// Elector returns the leader and ISR that a partition should have. It does not modify p.
//
// Elector 返回分区此刻应有的 Leader 和 ISR，不修改 p。
type Elector func(p Partition, alive func(id int32) bool) (leader int32, isr []int32)

// FirstReplica is the Elector for partitions with one replica. Stage 9 replaces it.
//
// FirstReplica 是单副本分区的 Elector，第 9 阶段会换掉它。
func FirstReplica(p Partition, alive func(int32) bool) (leader int32, isr []int32) {
	if !alive(p.Replicas[0]) {
		return api.NoLeader, p.ISR
	}
	return p.Replicas[0], p.ISR
}

// Elections returns a record for each partition whose leader or ISR elect changes, with the next
// Version and, if the leader changes, the next LeaderEpoch.
//
// Elections 对每个分区调用 elect。Leader 或 ISR 有变化的分区各产生一条记录：Version 加 1；Leader 变了则 LeaderEpoch 也加 1。
//
//course:task
func (im *Image) Elections(elect Elector) []Record {
	var records []Record
	for _, p := range im.Partitions {
		leader, isr := elect(p, im.Alive)
		if leader == p.Leader && slices.Equal(isr, p.ISR) {
			continue
		}
		if leader != p.Leader {
			p.LeaderEpoch++
		}
		p.Leader = leader
		p.ISR = isr
		p.Version++
		records = append(records, Record{Partition: &p})
	}
	return records
}
