// Package disklog is stage 3: a queue.Log stored in Kafka's file format.
//
// 第 3 阶段：以 Kafka 文件格式存储的 queue.Log。
package disklog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sort"
	"sync"
	"time"

	"minikafka/course/batch"
	"minikafka/course/queue"
)

// Config configures a Log. Both sizes must be positive.
//
// Config 是 Log 的配置，两个大小都必须为正数。
type Config struct {
	// SegmentBytes limits a segment. A larger batch gets a segment of its own.
	// 日志段的大小上限；超过它的单个批次独占一段。
	SegmentBytes int64
	// IndexIntervalBytes is the minimum distance between indexed batches.
	// 距上一个索引项（或段首）至少这么多字节，才为批次建索引项。
	IndexIntervalBytes int64
	// Sync makes Append call fsync before it returns.
	// 为 true 时，Append 返回前要 fsync（同步刷盘）。
	Sync bool
}

// Log is a sequence of segments in one directory. It is safe for concurrent use.
//
// Log 是同一目录下的一串日志段，必须是并发安全的。
type Log struct {
	dir    string
	config Config

	mu sync.RWMutex
	// Never empty, oldest first, without gaps. The last segment is the active one.
	// 至少一段，从旧到新，offset 首尾相接；最后一段是活跃段。
	segments []*segment
}

// Open opens the log in dir, or creates the directory and an empty log.
//   - It truncates the last segment at the first batch that is incomplete, fails its checksum or
//     does not have the expected base offset.
//   - If an earlier segment is corrupt or missing, it returns ErrCorruptMessage and deletes nothing.
//   - Index files may be missing or corrupt.
//   - After an error, it leaves no file open.
//
// Open 打开 dir 中的日志；不存在则创建目录和空日志。
//   - 最后一段里，遇到第一个不完整、CRC 不符或起始 offset 不连续的批次，就从那里截断。
//   - 更早的段损坏或中间缺了一段时，返回 queue.ErrCorruptMessage，不删除任何数据。
//   - 索引文件可能丢失或损坏。
//   - 出错时不能留下没关闭的文件。
//
//course:task
func Open(dir string, config Config) (*Log, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	bases, err := ListSegments(dir)
	if err != nil {
		return nil, err
	}
	if len(bases) == 0 {
		bases = []int64{0}
	}
	l := &Log{dir: dir, config: config}
	for i, base := range bases {
		if i > 0 && l.active().end != base {
			l.Close()
			return nil, fmt.Errorf("%s has no segment at offset %d: %w", dir, l.active().end, queue.ErrCorruptMessage)
		}
		s, err := openSegment(dir, base, config, i == len(bases)-1)
		if err != nil {
			return nil, errors.Join(err, l.Close())
		}
		l.segments = append(l.segments, s)
	}
	// A killed process can leave batches that are only in the page cache. They become readable now,
	// and a follower reports them as replicated. The directory itself may also be new.
	// 进程被杀时，有些批次可能还只在页缓存里。它们马上就会被读到，Follower 还会上报为已复制。目录本身也可能是新建的。
	if err := errors.Join(l.active().file.Sync(), SyncDir(dir), SyncDir(filepath.Dir(dir))); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

//course:solution
func (l *Log) active() *segment { return l.segments[len(l.segments)-1] }

// Offsets implements queue.Log.
//
// 要求见 queue.Log。
//
//course:task
func (l *Log) Offsets() (start, end int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.segments[0].base, l.active().end
}

// Append implements queue.Log. It writes the messages as one batch (batch.Encode), and hands it to
// the operating system before returning. If the batch would make a non-empty active segment exceed
// SegmentBytes, it first flushes that segment, writes its index file and starts a new segment.
// If a file operation fails, as it does after Close, it returns the error and stores nothing.
//
// Append 实现 queue.Log：把消息编码成一个批次（batch.Encode），返回前必须已交给操作系统。如果这个批次会让非空的
// 活跃段超过 SegmentBytes，就先把该段刷盘、写出索引文件，再滚动出新段。
// 文件操作失败时（例如 Close 之后）返回该错误，什么也不存。
//
//course:task
func (l *Log) Append(messages []queue.Message) (int64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	base := l.active().end
	if len(messages) == 0 {
		return base, nil
	}
	data := batch.Encode(base, messages)
	h, err := batch.ParseHeader(data)
	if err != nil {
		return 0, err
	}
	if s := l.active(); s.size > 0 && s.size+h.Size > l.config.SegmentBytes {
		if err := l.roll(); err != nil {
			return 0, err
		}
	}
	s := l.active()
	if _, err = s.file.WriteAt(data, s.size); err == nil && l.config.Sync {
		err = s.file.Sync()
	}
	if err != nil {
		return 0, errors.Join(err, s.file.Truncate(s.size))
	}
	s.track(h, l.config)
	return base, nil
}

// roll flushes before it creates the next file. Open relies on all but the last segment being intact.
//
// roll 先刷盘，再创建下一个文件。Open 假定除最后一段外都是完好的。
//
//course:solution
func (l *Log) roll() error {
	if err := l.active().flush(); err != nil {
		return err
	}
	s, err := openSegment(l.dir, l.active().end, l.config, true)
	if err != nil {
		return err
	}
	l.segments = append(l.segments, s)
	return SyncDir(l.dir)
}

// Locate uses the index to find the batch that contains offset. It returns that batch and as many
// of the following batches of the segment as fit in maxBytes in total; the first batch may exceed
// maxBytes. See OpenRegion. At the log end offset it returns the zero Region, and outside
// [start, end] ErrOffsetOutOfRange.
//
// Locate 借助索引找到包含 offset 的批次，返回它和同一段内紧随其后的若干完整批次，总大小不超过 maxBytes；
// 但第一个批次即使超限也要返回。用 OpenRegion 构造返回值。offset 等于 LEO 时返回零值 Region；
// 不在 [start, end] 内则返回 queue.ErrOffsetOutOfRange。
//
//course:task
func (l *Log) Locate(offset, maxBytes int64) (Region, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if offset < l.segments[0].base || offset > l.active().end {
		return Region{}, queue.ErrOffsetOutOfRange
	}
	if offset == l.active().end {
		return Region{}, nil
	}
	s := l.segments[sort.Search(len(l.segments), func(i int) bool { return l.segments[i].end > offset })]
	position, err := s.find(offset)
	if err != nil {
		return Region{}, err
	}
	var size int64
	for position+size < s.size {
		h, err := s.headerAt(position + size)
		if err != nil {
			return Region{}, err
		}
		if size > 0 && size+h.Size > maxBytes {
			break
		}
		size += h.Size
	}
	return OpenRegion(s.file.Name(), position, size)
}

// Close flushes the log, writes the index file of every segment and closes the files. It returns
// an error if any of that fails.
//
// Close 刷盘，确保每一段都有最新的索引文件，然后关闭文件。任何一步失败都要返回错误。
//
//course:task
func (l *Log) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var err error
	for _, s := range l.segments {
		err = errors.Join(err, s.flush(), s.file.Close())
	}
	return err
}

// Retention limits a log. A zero field is no limit.
//
// Retention 是保留策略，字段为 0 表示不限制。
type Retention struct {
	MaxAge   time.Duration
	MaxBytes int64
}

// DeleteOldSegments deletes the oldest segment, with its index, for as long as its newest message
// is older than MaxAge or the log would still have MaxBytes without it. It never deletes the
// active segment.
//
// DeleteOldSegments 反复检查最旧的一段：其中时间戳最大的消息也已超过 MaxAge，或者删掉它之后日志仍不小于
// MaxBytes，就连同索引一起删除。活跃段永远不删。
//
//course:task
func (l *Log) DeleteOldSegments(now time.Time, retention Retention) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var total int64
	for _, s := range l.segments {
		total += s.size
	}
	for len(l.segments) > 1 {
		s := l.segments[0]
		expired := retention.MaxAge > 0 && now.Sub(time.UnixMilli(s.maxTimestamp)) > retention.MaxAge
		excess := retention.MaxBytes > 0 && total-s.size >= retention.MaxBytes
		if !expired && !excess {
			break
		}
		if err := s.remove(); err != nil {
			return err
		}
		l.segments = l.segments[1:]
		total -= s.size
		// Without this, a power loss could undo one deletion but not the next and leave a gap.
		// 否则断电后，先删的段可能恢复而后删的没有，日志就有了空洞。
		if err := SyncDir(l.dir); err != nil {
			return err
		}
	}
	return nil
}

// Truncate removes the batch that contains offset and all later batches. It does nothing if offset
// is at or beyond the log end offset, and returns ErrOffsetOutOfRange if it is below the start.
// Followers need it in stage 9.
//
// Truncate 删除包含 offset 的批次及其后的所有批次。offset 不小于 LEO 时什么也不做；小于起始 offset 时返回
// queue.ErrOffsetOutOfRange。第 9 阶段的 Follower 会用到它。
//
//course:task
func (l *Log) Truncate(offset int64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if offset < l.segments[0].base {
		return queue.ErrOffsetOutOfRange
	}
	// Newest first, so that a crash leaves no gap.
	// 从最新的段删起，中途崩溃也不会留下空洞。
	for l.active().base > offset {
		if err := errors.Join(l.active().remove(), SyncDir(l.dir)); err != nil {
			return err
		}
		l.segments = l.segments[:len(l.segments)-1]
	}
	s := l.active()
	if offset >= s.end {
		return nil
	}
	position, err := s.find(offset)
	if err != nil {
		return err
	}
	if err := errors.Join(s.file.Truncate(position), s.file.Sync()); err != nil {
		return err
	}
	reopened, err := openSegment(l.dir, s.base, l.config, true)
	if err != nil {
		return err
	}
	l.segments[len(l.segments)-1] = reopened
	return s.file.Close()
}
