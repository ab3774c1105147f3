package cluster

import (
	"context"
	"encoding/json"
	"slices"
	"sync"

	"minikafka/course/queue"
)

// MetadataLog stores the controller's records. Stage 9 implements it with Raft.
//
// MetadataLog 保存 Controller 的记录，第 9 阶段用 Raft 实现它。
type MetadataLog interface {
	// Active reports whether this node believes that it may append.
	// Active 判断本节点是否认为自己有权追加。
	Active() bool
	// Append commits all the records if the log has exactly at records, and otherwise none. The
	// condition keeps a decision that was based on an old image out of the log.
	// Append 仅当日志恰好有 at 条记录时才整体提交。这样，依据旧 Image 做出的决定就进不了日志。
	Append(ctx context.Context, at int, records []Record) error
	// Read returns the committed records after the first from.
	// Read 返回前 from 条之后已提交的记录。
	Read(from int) []Record
}

// Committed holds the committed records of a MetadataLog in memory.
//
// Committed 在内存中保存 MetadataLog 已提交的记录。
type Committed struct {
	mu      sync.Mutex
	records []Record
}

// Read implements MetadataLog.
//
// Read 实现 MetadataLog。
func (c *Committed) Read(from int) []Record {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.records[min(max(from, 0), len(c.records)):])
}

// Add adds the records if there are exactly at, and reports whether it did.
//
// Add 仅当现有记录恰好是 at 条时才追加，并返回是否追加了。
func (c *Committed) Add(at int, records []Record) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if at != len(c.records) {
		return false
	}
	c.records = append(c.records, records...)
	return true
}

// LocalLog is the MetadataLog of a single controller, which is its only writer.
//
// LocalLog 是单个 Controller 独占写入的 MetadataLog。
type LocalLog struct {
	Committed
	storage queue.Log
	active  bool
}

// OpenLocalLog replays storage, in which each message holds the records of one Append.
//
// OpenLocalLog 重放 storage，其中每条消息对应一次 Append 的全部记录。
func OpenLocalLog(storage queue.Log, active bool) (*LocalLog, error) {
	l := &LocalLog{storage: storage, active: active}
	return l, Replay(storage, func(m queue.Message) error {
		var records []Record
		err := json.Unmarshal(m.Value, &records)
		l.records = append(l.records, records...)
		return err
	})
}

// Replay calls apply with each message of log.
//
// Replay 对 log 中的每条消息调用 apply。
func Replay(log queue.Log, apply func(queue.Message) error) error {
	for offset, end := log.Offsets(); offset < end; {
		messages, err := log.Read(offset, 100)
		if err != nil {
			return err
		}
		for _, m := range messages {
			if err := apply(m); err != nil {
				return err
			}
			offset++
		}
	}
	return nil
}

// Active implements MetadataLog.
//
// Active 实现 MetadataLog。
func (l *LocalLog) Active() bool { return l.active }

// Append implements MetadataLog. With a single writer, the condition always holds.
//
// Append 实现 MetadataLog。只有一个写入方，所以 at 的条件总是成立。
func (l *LocalLog) Append(_ context.Context, at int, records []Record) error {
	value, err := json.Marshal(records)
	if err != nil {
		return err
	}
	if _, err := l.storage.Append([]queue.Message{{Value: value}}); err != nil {
		return err
	}
	l.Add(at, records)
	return nil
}
