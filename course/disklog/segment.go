package disklog

import (
	"errors"
	"fmt"
	"log/slog"
	"os"

	"minikafka/course/batch"
	"minikafka/course/queue"
)

// segment is one .log file and its index. The fields are a suggestion, and its methods are yours
// to design.
//
// segment 是一个 .log 文件及其索引。字段仅供参考，方法由你自己设计。
type segment struct {
	dir          string
	file         *os.File
	base         int64 // first offset; 起始 offset
	end          int64 // offset after the last message; 最后一条消息之后的 offset
	size         int64 // bytes of valid batches; 有效批次的总字节数
	maxTimestamp int64
	index        Index
}

// openSegment opens or creates a segment and rebuilds its index. Only the active segment can have
// been interrupted by a crash, so only there is an invalid batch truncated.
//
// openSegment 打开或创建日志段，并重建索引。崩溃只可能打断活跃段的写入，所以只有它的无效批次会被截断。
//
//course:solution
func openSegment(dir string, base int64, config Config, active bool) (*segment, error) {
	path := SegmentPath(dir, base, ".log")
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	s := &segment{dir: dir, file: file, base: base, end: base}
	data, err := os.ReadFile(path)
	for err == nil && s.size < int64(len(data)) {
		var h batch.Header
		if h, err = batch.Verify(data[s.size:]); err == nil && h.BaseOffset != s.end {
			err = fmt.Errorf("offset %d, want %d: %w", h.BaseOffset, s.end, queue.ErrCorruptMessage)
		}
		if err == nil {
			s.track(h, config)
		}
	}
	if active && errors.Is(err, queue.ErrCorruptMessage) {
		slog.Warn("truncating invalid end of log", "file", path, "position", s.size, "error", err)
		err = file.Truncate(s.size)
	}
	if err != nil {
		file.Close()
		return nil, fmt.Errorf("%s at byte %d: %w", path, s.size, err)
	}
	return s, nil
}

// track accounts for a batch that has been written at the end of the segment.
//
// track 在段尾多了一个批次之后，更新段的状态。
//
//course:solution
func (s *segment) track(h batch.Header, config Config) {
	var indexed int64
	if len(s.index) > 0 {
		indexed = s.index[len(s.index)-1].Position
	}
	if s.size-indexed >= config.IndexIntervalBytes {
		s.index = append(s.index, IndexEntry{Offset: h.LastOffset, Position: s.size})
	}
	s.size += h.Size
	s.end = h.LastOffset + 1
	s.maxTimestamp = max(s.maxTimestamp, h.MaxTimestamp)
}

//course:solution
func (s *segment) headerAt(position int64) (batch.Header, error) {
	var data [batch.HeaderBytes]byte
	if _, err := s.file.ReadAt(data[:], position); err != nil {
		return batch.Header{}, err
	}
	return batch.ParseHeader(data[:])
}

// find returns the position of the batch that contains offset, which must be in the segment.
//
// find 返回包含 offset 的批次的位置，offset 必须在本段内。
//
//course:solution
func (s *segment) find(offset int64) (int64, error) {
	position := s.index.Lookup(offset)
	for {
		h, err := s.headerAt(position)
		if err != nil || h.LastOffset >= offset {
			return position, err
		}
		position += h.Size
	}
}

//course:solution
func (s *segment) flush() error {
	return errors.Join(s.file.Sync(), os.WriteFile(SegmentPath(s.dir, s.base, ".index"), s.index.Encode(s.base), 0o644))
}

// remove deletes the index first, so that a crash leaves no index without a log.
//
// remove 先删索引，这样中途崩溃也不会留下孤立的索引文件。
//
//course:solution
func (s *segment) remove() error {
	if err := os.RemoveAll(SegmentPath(s.dir, s.base, ".index")); err != nil {
		return err
	}
	s.file.Close()
	return os.Remove(s.file.Name())
}
