// Package batch converts between messages and Kafka's record batch format, version 2. The same
// bytes are used on the wire (stage 2) and on disk (stage 3). The package is supplied complete.
//
// 消息与 Kafka RecordBatch（v2）之间的编解码。网络传输和磁盘存储用的是同一种格式。本包已经写好。
package batch

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/queue"
)

// HeaderBytes is the size of a batch header.
//
// HeaderBytes 是批次头的字节数。
const HeaderBytes = 61

// Positions of header fields. The length counts the bytes after it, and so does the checksum.
//
// 批次头各字段的位置。length 和 CRC 都只涵盖排在自己之后的字节。
const (
	lengthAt       = 8
	epochAt        = 12
	magicAt        = 16
	checksumAt     = 17
	attributesAt   = 21
	lastDeltaAt    = 23
	maxTimestampAt = 35
)

// Codec is the compression type in the three lowest bits of a batch's attributes.
//
// Codec 是压缩算法，存放在批次 attributes 的最低三位。
type Codec int16

// Kafka's codecs.
//
// Kafka 的各种压缩算法。
const (
	None   Codec = 0
	Gzip   Codec = 1
	Snappy Codec = 2
	LZ4    Codec = 3
	Zstd   Codec = 4
)

// Decompressor returns the uncompressed records of a batch.
//
// Decompressor 解压批次中的消息。
type Decompressor func(codec Codec, data []byte) ([]byte, error)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Header holds the fields that locate a batch in a log.
//
// Header 是在日志中定位一个批次所需的字段。
type Header struct {
	BaseOffset   int64
	LastOffset   int64
	Size         int64 // bytes, including the header; 含批次头的总字节数
	MaxTimestamp int64
}

// ParseHeader parses the first HeaderBytes of data. It does not verify the checksum.
//
// ParseHeader 解析 data 开头的批次头，不校验 CRC。
func ParseHeader(data []byte) (Header, error) {
	if len(data) < HeaderBytes || data[magicAt] != 2 {
		return Header{}, fmt.Errorf("incomplete or invalid batch header: %w", queue.ErrCorruptMessage)
	}
	h := Header{
		BaseOffset:   int64(binary.BigEndian.Uint64(data)),
		Size:         epochAt + int64(binary.BigEndian.Uint32(data[lengthAt:])),
		MaxTimestamp: int64(binary.BigEndian.Uint64(data[maxTimestampAt:])),
	}
	h.LastOffset = h.BaseOffset + int64(binary.BigEndian.Uint32(data[lastDeltaAt:]))
	if h.Size < HeaderBytes {
		return Header{}, fmt.Errorf("batch of %d bytes: %w", h.Size, queue.ErrCorruptMessage)
	}
	return h, nil
}

// Verify returns the header of the first batch in data, or ErrCorruptMessage if that batch is
// incomplete or fails its checksum. The checksum does not cover BaseOffset.
//
// Verify 返回 data 中第一个批次的批次头；批次不完整或 CRC 不符时返回 ErrCorruptMessage。CRC 不覆盖 BaseOffset。
func Verify(data []byte) (Header, error) {
	h, err := ParseHeader(data)
	if err != nil {
		return Header{}, err
	}
	if h.Size > int64(len(data)) {
		return Header{}, fmt.Errorf("incomplete batch: %w", queue.ErrCorruptMessage)
	}
	if crc32.Checksum(data[attributesAt:h.Size], castagnoli) != binary.BigEndian.Uint32(data[checksumAt:]) {
		return Header{}, fmt.Errorf("checksum mismatch: %w", queue.ErrCorruptMessage)
	}
	return h, nil
}

// Encode returns one uncompressed batch whose offsets start at base, or nil if there are no
// messages. The batch has the LeaderEpoch of the first message.
//
// Encode 把消息编码成一个不压缩的批次，offset 从 base 开始；没有消息时返回 nil。
func Encode(base int64, messages []queue.Message) []byte {
	data, _ := EncodeWith(base, messages, None, nil) // Only compression can fail; 只有压缩才可能失败
	return data
}

// EncodeWith is like Encode, but compresses the records unless codec is None.
//
// EncodeWith 与 Encode 类似，但 codec 不是 None 时会压缩消息。
func EncodeWith(
	base int64, messages []queue.Message, codec Codec, compress func(Codec, []byte) ([]byte, error),
) ([]byte, error) {
	if len(messages) == 0 {
		return nil, nil
	}
	b := kmsg.RecordBatch{
		FirstOffset:          base,
		PartitionLeaderEpoch: messages[0].LeaderEpoch,
		Magic:                2,
		Attributes:           int16(codec),
		LastOffsetDelta:      int32(len(messages) - 1),
		FirstTimestamp:       messages[0].Timestamp,
		ProducerID:           -1,
		ProducerEpoch:        -1,
		FirstSequence:        -1,
		NumRecords:           int32(len(messages)),
	}
	for i, m := range messages {
		r := kmsg.Record{
			TimestampDelta64: m.Timestamp - b.FirstTimestamp, OffsetDelta: int32(i), Key: m.Key, Value: m.Value,
		}
		for _, h := range m.Headers {
			r.Headers = append(r.Headers, kmsg.Header{Key: h.Key, Value: h.Value})
		}
		body := r.AppendTo(nil)[1:] // Drops the one-byte placeholder for the length; 去掉长度字段占位的那一个字节
		b.Records = append(binary.AppendVarint(b.Records, int64(len(body))), body...)
		b.MaxTimestamp = max(b.MaxTimestamp, m.Timestamp)
	}
	if codec != None {
		var err error
		if b.Records, err = compress(codec, b.Records); err != nil {
			return nil, err
		}
	}
	data := b.AppendTo(nil)
	binary.BigEndian.PutUint32(data[lengthAt:], uint32(len(data)-epochAt))
	binary.BigEndian.PutUint32(data[checksumAt:], crc32.Checksum(data[attributesAt:], castagnoli))
	return data, nil
}

// Decode verifies a sequence of batches and returns their messages, which may share memory with
// data. If decompress is nil, it uses Decompress.
//
// Decode 校验并解码连续的若干批次。decompress 为 nil 时，使用 Decompress。
func Decode(data []byte, decompress Decompressor) ([]queue.Message, error) {
	var messages []queue.Message
	for len(data) > 0 {
		h, err := Verify(data)
		if err != nil {
			return nil, err
		}
		var b kmsg.RecordBatch
		if err := b.ReadFrom(data[:h.Size]); err != nil {
			return nil, queue.ErrCorruptMessage
		}
		if b.ProducerID >= 0 {
			return nil, fmt.Errorf("idempotence and transactions are not supported: %w", queue.ErrInvalidRequest)
		}
		if codec := Codec(b.Attributes & 7); codec != None {
			if decompress == nil {
				decompress = Decompress
			}
			if b.Records, err = decompress(codec, b.Records); err != nil {
				return nil, err
			}
		}
		if messages, err = appendRecords(messages, &b); err != nil {
			return nil, err
		}
		data = data[h.Size:]
	}
	return messages, nil
}

func appendRecords(messages []queue.Message, b *kmsg.RecordBatch) ([]queue.Message, error) {
	data := b.Records
	for range b.NumRecords {
		length, n := binary.Varint(data)
		var r kmsg.Record
		if n <= 0 || length < 0 || length > int64(len(data)-n) || r.ReadFrom(data[:n+int(length)]) != nil {
			return nil, queue.ErrCorruptMessage
		}
		data = data[n+int(length):]
		m := queue.Message{
			Key:         r.Key,
			Value:       r.Value,
			Timestamp:   b.FirstTimestamp + r.TimestampDelta64,
			Offset:      b.FirstOffset + int64(r.OffsetDelta),
			LeaderEpoch: b.PartitionLeaderEpoch,
		}
		for _, h := range r.Headers {
			m.Headers = append(m.Headers, queue.Header{Key: h.Key, Value: h.Value})
		}
		messages = append(messages, m)
	}
	return messages, nil
}
