package queue

import (
	"fmt"
	"regexp"
	"sync"
)

// Broker holds topics. It is safe for concurrent use.
//
// Broker 管理所有 Topic，必须是并发安全的。
type Broker struct {
	openLog  func(TopicPartition) (Log, error)
	appended Signal

	mu     sync.RWMutex
	topics map[string][]Log
}

// NewBroker returns a broker that calls openLog to create the log of each partition.
//
// NewBroker 返回的 Broker 用 openLog 创建每个分区的日志。
func NewBroker(openLog func(TopicPartition) (Log, error)) *Broker {
	return &Broker{openLog: openLog, topics: map[string][]Log{}}
}

// NewMemoryBroker returns a broker whose partitions are MemoryLogs.
//
// NewMemoryBroker 返回用 MemoryLog 保存分区的 Broker。
func NewMemoryBroker() *Broker {
	return NewBroker(func(TopicPartition) (Log, error) { return &MemoryLog{}, nil })
}

var topicName = regexp.MustCompile(`^[a-zA-Z0-9._-]{1,249}$`)

// ValidateTopic returns ErrInvalidTopic or ErrInvalidPartitions if a topic cannot be created.
// Topic names become directory names in stage 3, so they must not contain a path.
//
// ValidateTopic 校验名称和分区数。第 3 阶段会用 Topic 名做目录名，所以名称里不能带路径。
func ValidateTopic(name string, partitions int32) error {
	if !topicName.MatchString(name) || name == "." || name == ".." {
		return fmt.Errorf("topic name %q: %w", name, ErrInvalidTopic)
	}
	if partitions < 1 {
		return fmt.Errorf("%d partitions: %w", partitions, ErrInvalidPartitions)
	}
	return nil
}

// CreateTopic creates a topic, with a log from b.openLog for each partition. It returns the error
// of ValidateTopic or b.openLog, or ErrTopicAlreadyExists. A failed call creates no topic.
//
// CreateTopic 创建 Topic，每个分区的日志由 b.openLog 创建。可能返回 ValidateTopic 或 b.openLog 的错误，
// 或 ErrTopicAlreadyExists。失败时不能留下半个 Topic。
//
//course:task
func (b *Broker) CreateTopic(name string, partitions int32) error {
	if err := ValidateTopic(name, partitions); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, exists := b.topics[name]; exists {
		return ErrTopicAlreadyExists
	}
	var logs []Log
	for p := range partitions {
		log, err := b.openLog(TopicPartition{Topic: name, Partition: p})
		if err != nil {
			return err
		}
		logs = append(logs, log)
	}
	b.topics[name] = logs
	return nil
}

// Topics returns a new map with the partition count of each topic.
//
// Topics 返回一个新的 map，内容是各 Topic 的分区数。
//
//course:task
func (b *Broker) Topics() map[string]int32 {
	b.mu.RLock()
	defer b.mu.RUnlock()
	counts := map[string]int32{}
	for name, logs := range b.topics {
		counts[name] = int32(len(logs))
	}
	return counts
}

// Log returns the log of a partition, or ErrUnknownTopicOrPartition.
//
// Log 返回分区的日志；分区不存在时返回 ErrUnknownTopicOrPartition。
//
//course:task
func (b *Broker) Log(tp TopicPartition) (Log, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	logs := b.topics[tp.Topic]
	if tp.Partition < 0 || int(tp.Partition) >= len(logs) {
		return nil, ErrUnknownTopicOrPartition
	}
	return logs[tp.Partition], nil
}

// Append appends to a partition and wakes the goroutines that wait on Changed.
//
// Append 向分区追加消息，并唤醒所有在 Changed 上等待的 goroutine。
func (b *Broker) Append(tp TopicPartition, messages []Message) (int64, error) {
	log, err := b.Log(tp)
	if err != nil {
		return 0, err
	}
	defer b.appended.Broadcast()
	return log.Append(messages)
}

// Read calls Log.Read on a partition.
//
// Read 调用某个分区的 Log.Read。
func (b *Broker) Read(tp TopicPartition, offset int64, limit int) ([]Message, error) {
	log, err := b.Log(tp)
	if err != nil {
		return nil, err
	}
	return log.Read(offset, limit)
}

// Offsets calls Log.Offsets on a partition.
//
// Offsets 调用某个分区的 Log.Offsets。
func (b *Broker) Offsets(tp TopicPartition) (start, end int64, err error) {
	log, err := b.Log(tp)
	if err != nil {
		return 0, 0, err
	}
	start, end = log.Offsets()
	return start, end, nil
}

// Changed returns a channel that is closed by the next Append to any partition.
//
// Changed 返回一个 channel，此后任何分区有 Append，它就会被关闭。
func (b *Broker) Changed() <-chan struct{} { return b.appended.Next() }
