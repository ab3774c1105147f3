package protocol

import (
	"encoding/binary"
	"math"
	"math/bits"
)

// RecordHeader is a record header. A nil Value encodes as null.
type RecordHeader struct {
	Key   string
	Value []byte
}

// BuilderOptions holds the batch header fields that are not derived from the records. The zero
// value means producer ID 0; start from NoProducer for a batch without a producer.
type BuilderOptions struct {
	BaseOffset    int64
	LeaderEpoch   int32
	Codec         Codec
	ProducerID    int64
	ProducerEpoch int16
	BaseSequence  int32
	Transactional bool
	Control       bool
	// LogAppendTimeMs, if positive, selects the LogAppendTime timestamp type and becomes the max
	// timestamp.
	LogAppendTimeMs int64
}

// NoProducer returns the options for a batch without a producer ID, epoch or sequence.
func NoProducer() BuilderOptions {
	return BuilderOptions{ProducerID: NoProducerID, ProducerEpoch: NoProducerEpoch, BaseSequence: NoSequence}
}

// Builder encodes record batches, reusing its buffer between them. Call Reset before first use.
type Builder struct {
	opts          BuilderOptions
	data          []byte // Room for the header, and then the records.
	count         int32
	baseTimestamp int64
	maxTimestamp  int64
}

// Reset starts a new batch.
func (b *Builder) Reset(o BuilderOptions) {
	*b = Builder{opts: o, data: append(b.data[:0], make([]byte, BatchHeaderSize)...), maxTimestamp: NoTimestamp}
}

// Count returns the number of records appended since Reset.
func (b *Builder) Count() int { return int(b.count) }

// Size returns the uncompressed size of the batch in bytes.
func (b *Builder) Size() int { return len(b.data) }

// Append copies a record into the batch. A nil key or value encodes as null.
func (b *Builder) Append(timestampMs int64, key, value []byte, headers []RecordHeader) {
	if b.count == 0 {
		b.baseTimestamp = timestampMs
	}
	b.maxTimestamp = max(b.maxTimestamp, timestampMs)
	b.data = appendRecord(b.data, timestampMs-b.baseTimestamp, b.count, key, value, headers)
	b.count++
}

// AppendTo appends the encoded batch to dst. An empty batch is valid only on disk. AppendTo fails
// if compression fails, or with ErrTooLarge if the batch reaches 2 GiB.
func (b *Builder) AppendTo(dst []byte) ([]byte, error) {
	if b.opts.Codec == CodecNone {
		if b.Size() > math.MaxInt32 {
			return nil, ErrTooLarge
		}
		return b.appendUncompressed(dst), nil
	}
	start := len(dst)
	dst = append(dst, make([]byte, BatchHeaderSize)...)
	dst, err := AppendCompressed(dst, b.opts.Codec, 0, b.data[BatchHeaderSize:])
	if err != nil {
		return nil, err
	}
	if len(dst)-start > math.MaxInt32 {
		return nil, ErrTooLarge
	}
	b.writeHeader(dst[start:])
	return dst, nil
}

func (b *Builder) appendUncompressed(dst []byte) []byte {
	b.writeHeader(b.data)
	return append(dst, b.data...)
}

func (b *Builder) writeHeader(h []byte) {
	attributes := uint16(b.opts.Codec)
	if b.opts.Transactional {
		attributes |= attrTransactional
	}
	if b.opts.Control {
		attributes |= attrControl
	}
	maxTimestamp := b.maxTimestamp
	baseTimestamp := b.baseTimestamp
	if b.opts.LogAppendTimeMs > 0 {
		attributes |= attrLogAppendTime
		maxTimestamp = b.opts.LogAppendTimeMs
	}
	if b.count == 0 {
		baseTimestamp = NoTimestamp
	}
	binary.BigEndian.PutUint64(h, uint64(b.opts.BaseOffset))
	binary.BigEndian.PutUint32(h[lengthPos:], uint32(len(h)-LogOverhead))
	binary.BigEndian.PutUint32(h[leaderEpochPos:], uint32(b.opts.LeaderEpoch))
	h[magicPos] = magicV2
	binary.BigEndian.PutUint16(h[attributesPos:], attributes)
	binary.BigEndian.PutUint32(h[lastOffsetDeltaPos:], uint32(max(b.count-1, 0)))
	binary.BigEndian.PutUint64(h[baseTimestampPos:], uint64(baseTimestamp))
	binary.BigEndian.PutUint64(h[maxTimestampPos:], uint64(maxTimestamp))
	binary.BigEndian.PutUint64(h[producerIDPos:], uint64(b.opts.ProducerID))
	binary.BigEndian.PutUint16(h[producerEpochPos:], uint16(b.opts.ProducerEpoch))
	binary.BigEndian.PutUint32(h[baseSequencePos:], uint32(b.opts.BaseSequence))
	binary.BigEndian.PutUint32(h[recordCountPos:], uint32(b.count))
	Batch(h).SetCRC()
}

// appendRecord encodes one record in the format described in records.go.
func appendRecord(
	dst []byte, timestampDelta int64, offsetDelta int32, key, value []byte, headers []RecordHeader,
) []byte {
	size := 1 + varintSize(timestampDelta) + varintSize(int64(offsetDelta)) + bytesSize(key) + bytesSize(value) +
		varintSize(int64(len(headers)))
	for _, h := range headers {
		size += varintSize(int64(len(h.Key))) + len(h.Key) + bytesSize(h.Value)
	}
	dst = binary.AppendVarint(dst, int64(size))
	dst = append(dst, 0) // Record attributes, unused.
	dst = binary.AppendVarint(dst, timestampDelta)
	dst = binary.AppendVarint(dst, int64(offsetDelta))
	dst = appendBytes(dst, key)
	dst = appendBytes(dst, value)
	dst = binary.AppendVarint(dst, int64(len(headers)))
	for _, h := range headers {
		dst = binary.AppendVarint(dst, int64(len(h.Key)))
		dst = append(dst, h.Key...)
		dst = appendBytes(dst, h.Value)
	}
	return dst
}

func appendBytes(dst, b []byte) []byte {
	if b == nil {
		return binary.AppendVarint(dst, -1)
	}
	return append(binary.AppendVarint(dst, int64(len(b))), b...)
}

func bytesSize(b []byte) int {
	if b == nil {
		return 1
	}
	return varintSize(int64(len(b))) + len(b)
}

// varintSize is the length of binary.AppendVarint's zig-zag encoding.
func varintSize(v int64) int {
	zigzag := uint64(v)<<1 ^ uint64(v>>63)
	return (bits.Len64(zigzag|1) + 6) / 7
}
