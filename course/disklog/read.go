package disklog

import (
	"os"

	"minikafka/course/batch"
	"minikafka/course/queue"
)

// Region is a range of whole batches in a segment. It has a file descriptor of its own, so it stays
// readable if retention deletes the segment. The zero Region is empty.
//
// Region 是日志段中的一段完整批次。它持有独立的文件描述符，即使该段随后被删除也仍可读。零值表示空。
type Region struct {
	File     *os.File
	Position int64
	Size     int64
}

// OpenRegion opens the segment file at path. The receiver of the region closes it.
//
// OpenRegion 打开 path 处的日志段文件。谁拿到 Region，谁负责关闭。
func OpenRegion(path string, position, size int64) (Region, error) {
	file, err := os.Open(path)
	return Region{File: file, Position: position, Size: size}, err
}

// Close releases the file descriptor.
//
// Close 释放文件描述符。
func (r Region) Close() {
	if r.File != nil {
		r.File.Close()
	}
}

// ReadBatches returns the messages of the batches that Locate selects, one slice for each batch.
//
// ReadBatches 返回 Locate 选中的消息，每个批次一个切片。
func (l *Log) ReadBatches(offset, maxBytes int64) ([][]queue.Message, error) {
	region, err := l.Locate(offset, maxBytes)
	if err != nil || region.Size == 0 {
		return nil, err
	}
	defer region.Close()
	data := make([]byte, region.Size)
	if _, err := region.File.ReadAt(data, region.Position); err != nil {
		return nil, err
	}
	var batches [][]queue.Message
	for len(data) > 0 {
		h, err := batch.Verify(data)
		if err != nil {
			return nil, err
		}
		messages, err := batch.Decode(data[:h.Size], nil)
		if err != nil {
			return nil, err
		}
		batches = append(batches, messages)
		data = data[h.Size:]
	}
	return batches, nil
}

// Read implements queue.Log.
//
// Read 实现 queue.Log。
func (l *Log) Read(offset int64, limit int) ([]queue.Message, error) {
	const bytesPerMessage = 1 << 10 // An estimate, as Read may return fewer messages; 估算值，返回的条数可以少于 limit
	batches, err := l.ReadBatches(offset, int64(min(limit, 1024))*bytesPerMessage)
	var messages []queue.Message
	for _, b := range batches {
		for _, m := range b {
			if m.Offset >= offset && len(messages) < limit {
				messages = append(messages, m)
			}
		}
	}
	return messages, err
}
