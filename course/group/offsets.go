package group

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"sync"

	"minikafka/course/queue"
)

// Offsets holds, for each partition, the offset of the next message that a group should process.
//
// Offsets 记录一个组在各分区上下一条要处理的消息的 offset。
type Offsets map[queue.TopicPartition]int64

// OffsetStore keeps committed offsets in one append-only file, in a format of your choice. It is
// safe for concurrent use.
//
// OffsetStore 把已提交的 offset 保存在一个只追加的文件里，格式由你决定。必须是并发安全的。
type OffsetStore struct {
	mu     sync.Mutex
	file   *os.File
	size   int64 // bytes of complete commits; 完整记录的总字节数
	groups map[string]Offsets
}

// commitRecord is one line of JSON in the file. The newline marks it as complete.
//
// commitRecord 是文件中的一行 JSON，有换行符才算写完。
//
//course:solution
type commitRecord struct {
	Group   string
	Offsets []partitionOffset
}

//course:solution
type partitionOffset struct {
	queue.TopicPartition
	Offset int64
}

// OpenOffsetStore opens or creates the file at path and restores the offsets. A crash may have left
// only the beginning of the last commit, which is then discarded entirely.
//
// OpenOffsetStore 打开或创建 path，并恢复其中的 offset。崩溃可能让最后一次提交只写了一部分，这时整次提交作废。
//
//course:task
func OpenOffsetStore(path string) (*OffsetStore, error) {
	data, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	s := &OffsetStore{groups: map[string]Offsets{}, size: int64(bytes.LastIndexByte(data, '\n') + 1)}
	for line := range bytes.Lines(data[:s.size]) {
		var record commitRecord
		if err := json.Unmarshal(line, &record); err != nil {
			return nil, fmt.Errorf("%s is corrupt: %w", path, err)
		}
		s.apply(record)
	}
	if s.file, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644); err != nil {
		return nil, err
	}
	return s, s.file.Truncate(s.size)
}

//course:solution
func (s *OffsetStore) apply(record commitRecord) {
	if s.groups[record.Group] == nil {
		s.groups[record.Group] = Offsets{}
	}
	for _, p := range record.Offsets {
		s.groups[record.Group][p.TopicPartition] = p.Offset
	}
}

// Commit stores all the offsets or none, and flushes them before it returns. Other partitions keep
// their offsets. An offset may be lower than the previous one.
//
// Commit 原子地保存这些 offset，返回前要刷盘。没提到的分区保持不变。offset 允许比上一次的小。
//
//course:task
func (s *OffsetStore) Commit(group string, offsets Offsets) error {
	record := commitRecord{Group: group}
	for tp, offset := range offsets {
		record.Offsets = append(record.Offsets, partitionOffset{TopicPartition: tp, Offset: offset})
	}
	line, err := json.Marshal(record)
	if err != nil {
		return err
	}
	line = append(line, '\n')
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, err = s.file.WriteAt(line, s.size); err == nil {
		err = s.file.Sync()
	}
	if err != nil {
		return errors.Join(err, s.file.Truncate(s.size))
	}
	s.size += int64(len(line))
	s.apply(record)
	return nil
}

// All returns a copy of the committed offsets, by group.
//
// All 返回所有组已提交 offset 的深拷贝，key 是组名。
//
//course:task
func (s *OffsetStore) All() map[string]Offsets {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[string]Offsets{}
	for group, offsets := range s.groups {
		all[group] = maps.Clone(offsets)
	}
	return all
}

// Close closes the file.
//
// Close 关闭文件。
func (s *OffsetStore) Close() error { return s.file.Close() }
