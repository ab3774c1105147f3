package disklog

import (
	"encoding/binary"
	"sort"
)

// IndexEntry records that the batch whose last offset is Offset starts at byte Position.
//
// IndexEntry 表示：最后一条消息的 offset 为 Offset 的那个批次，从日志段的第 Position 字节开始。
type IndexEntry struct {
	Offset   int64
	Position int64
}

// Index is the sparse index of one segment, sorted by offset.
//
// Index 是一个日志段的稀疏索引，按 offset 递增排列。
type Index []IndexEntry

// Lookup returns the position from which to scan for offset: that of the last entry whose Offset is
// at most offset, or 0 if there is none.
//
// Lookup 返回查找 offset 时的扫描起点：Offset 不大于 offset 的最后一项的 Position；没有这样的项则返回 0。
//
//course:task
func (x Index) Lookup(offset int64) int64 {
	after := sort.Search(len(x), func(i int) bool { return x[i].Offset > offset })
	if after == 0 {
		return 0
	}
	return x[after-1].Position
}

// Encode returns the contents of Kafka's .index file for the segment that starts at offset base.
//
// Encode 返回 Kafka .index 文件的内容，base 是日志段的起始 offset。
func (x Index) Encode(base int64) []byte {
	var data []byte
	for _, e := range x {
		data = binary.BigEndian.AppendUint32(data, uint32(e.Offset-base))
		data = binary.BigEndian.AppendUint32(data, uint32(e.Position))
	}
	return data
}
