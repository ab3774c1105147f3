package disklog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"

	"minikafka/course/queue"
)

// DefaultConfig returns a configuration with small segments, so that you can watch them roll.
//
// DefaultConfig 把日志段设得很小，方便观察滚动。
func DefaultConfig() Config { return Config{SegmentBytes: 1 << 20, IndexIntervalBytes: 4 << 10} }

// SegmentPath returns the path of a segment's ".log" or ".index" file.
//
// SegmentPath 返回日志段的 ".log" 或 ".index" 文件路径。
func SegmentPath(dir string, base int64, extension string) string {
	return filepath.Join(dir, fmt.Sprintf("%020d%s", base, extension))
}

// ListSegments returns the base offsets of the segments in dir, in ascending order.
//
// ListSegments 按从小到大的顺序返回 dir 中各日志段的起始 offset。
func ListSegments(dir string) ([]int64, error) {
	entries, err := os.ReadDir(dir)
	var bases []int64
	for _, entry := range entries {
		digits, isLog := strings.CutSuffix(entry.Name(), ".log")
		if base, err := strconv.ParseInt(digits, 10, 64); isLog && err == nil {
			bases = append(bases, base)
		}
	}
	return bases, err
}

// SyncDir makes the creation and deletion of files in dir survive a power loss.
//
// SyncDir 对目录做 fsync，使其中文件的创建和删除在断电后依然有效。
func SyncDir(dir string) error {
	if runtime.GOOS == "windows" {
		return nil // Windows cannot flush a directory; Windows 不能对目录刷盘
	}
	file, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

// OpenBroker returns a broker that stores each partition in dir/TOPIC-PARTITION. It reopens the
// topics that it finds there.
//
// OpenBroker 返回把各分区存在 dir/TOPIC-PARTITION 下的 Broker，并重新打开已有的 Topic。
func OpenBroker(dir string, config Config) (*queue.Broker, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	counts := map[string]int32{}
	for _, entry := range entries {
		name := entry.Name()
		dash := strings.LastIndexByte(name, '-')
		if p, err := strconv.ParseInt(name[dash+1:], 10, 32); entry.IsDir() && dash > 0 && err == nil {
			counts[name[:dash]] = max(counts[name[:dash]], int32(p)+1)
		}
	}
	broker := queue.NewBroker(func(tp queue.TopicPartition) (queue.Log, error) {
		return Open(filepath.Join(dir, tp.String()), config)
	})
	for topic, partitions := range counts {
		if err := broker.CreateTopic(topic, partitions); err != nil {
			return nil, err
		}
	}
	return broker, nil
}

// Logs returns the logs of a broker from OpenBroker to which retention applies. It omits internal
// topics, whose names start with two underscores and which are replayed from offset 0.
//
// Logs 返回 OpenBroker 创建的 Broker 中适用保留策略的日志。名称以两个下划线开头的内部 Topic
// 要从 offset 0 重放，不在其中。
func Logs(broker *queue.Broker) (logs []*Log) {
	for topic, partitions := range broker.Topics() {
		for p := range partitions {
			log, err := broker.Log(queue.TopicPartition{Topic: topic, Partition: p})
			if err == nil && !strings.HasPrefix(topic, "__") {
				logs = append(logs, log.(*Log))
			}
		}
	}
	return logs
}
