package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"hash/crc32"

	"minikafka/course/api"
	"minikafka/course/group"
	"minikafka/course/queue"
)

// OffsetsPartition returns the partition of OffsetsTopic that stores the offsets of a group. If the
// topic does not exist, that partition does not either.
//
// OffsetsPartition 返回 OffsetsTopic 中保存该组 offset 的分区。Topic 不存在时，返回的分区也不存在。
func (im *Image) OffsetsPartition(group string) queue.TopicPartition {
	count := max(1, im.PartitionCount(OffsetsTopic))
	partition := crc32.ChecksumIEEE([]byte(group)) % uint32(count)
	return queue.TopicPartition{Topic: OffsetsTopic, Partition: int32(partition)}
}

// OffsetRecord is one committed offset.
//
// OffsetRecord 是一个已提交的 offset。
type OffsetRecord struct {
	Group string
	queue.TopicPartition
	Offset int64
}

// OffsetLog keeps offsets in a partition of OffsetsTopic, in a format of your choice. It has no state
// of its own, so whichever broker leads the partition can coordinate its groups.
//
// OffsetLog 把 offset 保存在 OffsetsTopic 的一个分区里，格式由你决定。它自己没有状态，所以谁是该分区的 Leader，
// 谁就能协调这些组。
type OffsetLog struct {
	Partitions api.Partitions
	Partition  queue.TopicPartition
}

// Commit stores all the records or none, with acks=all (-1). It returns the error of l.Partitions.
//
// Commit 以 acks=all（-1）原子地保存这些记录，并返回 l.Partitions 的错误。
//
//course:task
func (l OffsetLog) Commit(ctx context.Context, records []OffsetRecord) error {
	value, err := json.Marshal(records)
	if err != nil {
		return err
	}
	_, err = l.Partitions.Append(ctx, l.Partition, []queue.Message{{Value: value}}, -1)
	return err
}

// Load returns all records, oldest first. A new leader can have acknowledged commits above its high
// watermark, where Read does not return them yet. Load therefore reads up to the end offset that
// l.Partitions.Log has at the time of the call, and waits on Changed if necessary. It returns the
// error of l.Partitions, or ctx.Err().
//
// Load 按从旧到新的顺序返回所有记录。新 Leader 上，已确认的提交可能还在高水位之后，Read 暂时读不到。所以 Load 必须读到
// 调用那一刻 l.Partitions.Log 的 LEO，必要时用 Changed 等待。出错时返回 l.Partitions 的错误或 ctx.Err()。
//
//course:task
func (l OffsetLog) Load(ctx context.Context) (all []OffsetRecord, err error) {
	log, err := l.Partitions.Log(l.Partition)
	if err != nil {
		return nil, err
	}
	for offset, end := log.Offsets(); offset < end; {
		changed := l.Partitions.Changed()
		messages, err := l.Partitions.Read(l.Partition, offset, 1000)
		if err != nil {
			return nil, err
		}
		for _, m := range messages {
			var records []OffsetRecord
			if err := json.Unmarshal(m.Value, &records); err != nil {
				return nil, err
			}
			all = append(all, records...)
			offset++
		}
		if len(messages) == 0 {
			select {
			case <-changed:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
	}
	return all, nil
}

// offsetStore is the group.Store of a node. It replays the log for every read, where Kafka keeps a cache.
//
// offsetStore 是节点的 group.Store。每次读取都重放日志，而 Kafka 会缓存重放的结果。
type offsetStore struct{ *Node }

func (s offsetStore) Commit(ctx context.Context, name string, offsets group.Offsets) error {
	var records []OffsetRecord
	for tp, offset := range offsets {
		records = append(records, OffsetRecord{Group: name, TopicPartition: tp, Offset: offset})
	}
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	return coordinatorError(OffsetLog{s.Storage, s.Image().OffsetsPartition(name)}.Commit(ctx, records))
}

func (s offsetStore) Load(ctx context.Context, name string) (group.Offsets, error) {
	records, err := s.loadPartition(ctx, s.Image().OffsetsPartition(name))
	return latest(records)[name], coordinatorError(err)
}

func (s offsetStore) loadPartition(ctx context.Context, tp queue.TopicPartition) ([]OffsetRecord, error) {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	return OffsetLog{s.Storage, tp}.Load(ctx)
}

func (s offsetStore) All(ctx context.Context) (map[string]group.Offsets, error) {
	var all []OffsetRecord
	for tp, p := range s.Image().Partitions {
		if tp.Topic != OffsetsTopic {
			continue
		}
		if p.Leader == api.NoLeader {
			return nil, queue.ErrCoordinatorNotAvailable
		}
		records, err := Call[[]OffsetRecord](ctx, s.Peers, p.Leader, "offsets", tp)
		if err != nil {
			return nil, err
		}
		all = append(all, records...)
	}
	return latest(all), nil
}

func latest(records []OffsetRecord) map[string]group.Offsets {
	groups := map[string]group.Offsets{}
	for _, r := range records {
		if groups[r.Group] == nil {
			groups[r.Group] = group.Offsets{}
		}
		groups[r.Group][r.TopicPartition] = r.Offset
	}
	return groups
}

// coordinatorError adds the code that makes a client find its coordinator again and retry.
//
// coordinatorError 加上一个错误码，让客户端重新查找协调器并重试。
func coordinatorError(err error) error {
	if err == nil {
		return nil
	}
	return errors.Join(queue.ErrCoordinatorNotAvailable, err)
}

// clientPartitions keeps producers from writing to OffsetsTopic.
//
// clientPartitions 不允许生产者写 OffsetsTopic。
type clientPartitions struct{ api.Partitions }

func (c clientPartitions) Append(
	ctx context.Context, tp queue.TopicPartition, messages []queue.Message, acks int16,
) (int64, error) {
	if tp.Topic == OffsetsTopic {
		return 0, queue.ErrInvalidTopic
	}
	return c.Partitions.Append(ctx, tp, messages, acks)
}
