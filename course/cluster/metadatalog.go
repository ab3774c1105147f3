package cluster

import (
	"context"
	"encoding/json"
	"slices"
	"sync"

	"minikafka/course/queue"
)

// MetadataLog stores the controller's records. Stage 9 implements it with Raft.
type MetadataLog interface {
	// Active reports whether this node believes that it may append.
	Active() bool
	// Append commits all the records if the log has exactly at records, and otherwise none. The
	// condition keeps a decision that was based on an old image out of the log.
	Append(ctx context.Context, at int, records []Record) error
	// Read returns the committed records after the first from.
	Read(from int) []Record
}

// Committed holds the committed records of a MetadataLog in memory.
type Committed struct {
	mu      sync.Mutex
	records []Record
}

// Read implements MetadataLog.
func (c *Committed) Read(from int) []Record {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.records[min(max(from, 0), len(c.records)):])
}

// Add adds the records if there are exactly at, and reports whether it did.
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
type LocalLog struct {
	Committed
	storage queue.Log
	active  bool
}

// OpenLocalLog replays storage, in which each message holds the records of one Append.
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
func (l *LocalLog) Active() bool { return l.active }

// Append implements MetadataLog. With a single writer, the condition always holds.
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
