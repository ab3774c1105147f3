package protocol

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

// Layout of a v2 record batch, big-endian (Kafka's DefaultRecordBatch):
//
//	 0 baseOffset i64          21 attributes i16       43 producerId i64
//	 8 batchLength i32         23 lastOffsetDelta i32  51 producerEpoch i16
//	12 partitionLeaderEpoch    27 baseTimestamp i64    53 baseSequence i32
//	16 magic i8                35 maxTimestamp i64     57 recordsCount i32
//	17 crc u32 (of 21..end)                            61 records
//
// batchLength counts the bytes that follow it, so the total size is batchLength+12. The CRC
// excludes the base offset and leader epoch, so the leader can set them in place.
const (
	LogOverhead     = 12 // Size of the baseOffset and batchLength fields.
	BatchHeaderSize = 61
	// minLegacySize is the smallest batchLength that Kafka's framing accepts: the overhead of a v0
	// message.
	minLegacySize = 14
	magicV2       = 2

	lengthPos          = 8
	leaderEpochPos     = 12
	magicPos           = 16
	crcPos             = 17
	attributesPos      = 21
	lastOffsetDeltaPos = 23
	baseTimestampPos   = 27
	maxTimestampPos    = 35
	producerIDPos      = 43
	producerEpochPos   = 51
	baseSequencePos    = 53
	recordCountPos     = 57
)

// Bits of a batch's attributes field. Only the low byte is used.
const (
	attrCodecMask     = 0x07
	attrLogAppendTime = 0x08
	attrTransactional = 0x10
	attrControl       = 0x20
	attrDeleteHorizon = 0x40
)

// Sentinel values for unset batch header fields.
const (
	NoTimestamp     int64 = -1
	NoProducerID    int64 = -1
	NoProducerEpoch int16 = -1
	NoSequence      int32 = -1
)

// Batch framing and validation errors, which handlers/errors.go maps to Kafka error codes. As in
// Kafka, only the message of a *RecordErrors is sent to the client (error_message, Produce v8+).
// Other messages are only logged.
var (
	ErrCorrupt          = errors.New("corrupt record batch")      // CORRUPT_MESSAGE
	ErrInvalidRecord    = errors.New("invalid record")            // INVALID_RECORD
	ErrInvalidTimestamp = errors.New("timestamp out of range")    // INVALID_TIMESTAMP
	ErrTooLarge         = errors.New("record batch too large")    // MESSAGE_TOO_LARGE
	ErrUnsupportedCodec = errors.New("compression not supported") // UNSUPPORTED_COMPRESSION_TYPE
)

// ErrShortBatch indicates a truncated batch, as at the end of a fetch response or after a torn
// write. It wraps ErrCorrupt.
var ErrShortBatch = fmt.Errorf("%w: truncated batch", ErrCorrupt)

// Batch is a zero-copy view of a v2 record batch. A Batch returned by NextBatch has a complete
// header and exactly Size bytes. Accessors may panic on any other byte slice.
type Batch []byte

// NextBatch returns the first batch in b, which aliases b, and the remaining bytes. It returns
// ErrShortBatch if b is empty or ends mid-batch, and ErrCorrupt if the length is invalid or the
// magic is not 2 (the formats before Kafka 0.11).
func NextBatch(b []byte) (batch Batch, rest []byte, err error) {
	size, err := BatchSize(b)
	if err != nil {
		return nil, nil, err
	}
	if len(b) < size {
		return nil, nil, ErrShortBatch
	}
	return Batch(b[:size:size]), b[size:], nil
}

// BatchSize returns the total size in bytes of the batch that starts at b. It needs only the first
// 17 bytes and returns the same errors as NextBatch.
func BatchSize(b []byte) (int, error) {
	if len(b) < magicPos+1 {
		return 0, ErrShortBatch
	}
	length := int32(binary.BigEndian.Uint32(b[lengthPos:]))
	magic := int8(b[magicPos])
	switch {
	case length < minLegacySize:
		return 0, fmt.Errorf("%w: record size %d is less than the minimum record overhead (%d)",
			ErrCorrupt, length, minLegacySize)
	case magic != magicV2:
		return 0, fmt.Errorf("%w: invalid magic found in record: %d", ErrCorrupt, magic)
	case length < BatchHeaderSize-LogOverhead:
		return 0, fmt.Errorf("%w: record batch is %d bytes, less than the minimum overhead (%d)",
			ErrCorrupt, int64(length)+LogOverhead, BatchHeaderSize)
	case int64(length)+LogOverhead > math.MaxInt32:
		return 0, fmt.Errorf("%w: batch length %d exceeds the 2 GiB limit", ErrCorrupt, length)
	}
	return int(length) + LogOverhead, nil
}

func (b Batch) int16At(pos int) int16 { return int16(binary.BigEndian.Uint16(b[pos:])) }
func (b Batch) int32At(pos int) int32 { return int32(binary.BigEndian.Uint32(b[pos:])) }
func (b Batch) int64At(pos int) int64 { return int64(binary.BigEndian.Uint64(b[pos:])) }

// BaseOffset returns the offset of the batch's first record. Compaction preserves it.
func (b Batch) BaseOffset() int64 { return b.int64At(0) }

// Size returns the total size in bytes that the header declares, including the header.
func (b Batch) Size() int { return int(b.Length()) + LogOverhead }

// Length returns the batchLength field, which is Size minus LogOverhead.
func (b Batch) Length() int32 { return b.int32At(lengthPos) }

// LeaderEpoch returns the partition leader epoch in which the batch was appended.
func (b Batch) LeaderEpoch() int32 { return b.int32At(leaderEpochPos) }

// Magic returns the record format version.
func (b Batch) Magic() int8 { return int8(b[magicPos]) }

// CRC returns the stored CRC-32C checksum.
func (b Batch) CRC() uint32 { return binary.BigEndian.Uint32(b[crcPos:]) }

// CheckCRC reports whether the stored checksum matches the batch contents.
func (b Batch) CheckCRC() bool { return b.CRC() == b.computeCRC() }

func (b Batch) computeCRC() uint32 { return checksum(b[attributesPos:]) }

// Attributes returns the batch's attribute bits.
func (b Batch) Attributes() int16 { return b.int16At(attributesPos) }

// Codec returns the compression codec ID, which may be invalid (5 to 7).
func (b Batch) Codec() Codec { return Codec(b[attributesPos+1] & attrCodecMask) }

// IsLogAppendTime reports whether the timestamp type is LogAppendTime, in which case MaxTimestamp
// applies to every record.
func (b Batch) IsLogAppendTime() bool { return b[attributesPos+1]&attrLogAppendTime != 0 }

// IsTransactional reports whether the batch holds transactional records or a transaction marker.
func (b Batch) IsTransactional() bool { return b[attributesPos+1]&attrTransactional != 0 }

// IsControl reports whether the batch holds control records, such as transaction markers or leader
// changes, which applications never see.
func (b Batch) IsControl() bool { return b[attributesPos+1]&attrControl != 0 }

// DeleteHorizonMs returns the time after which compaction may remove the batch's tombstones and
// transaction markers, and whether that time is set.
func (b Batch) DeleteHorizonMs() (int64, bool) {
	return b.int64At(baseTimestampPos), b[attributesPos+1]&attrDeleteHorizon != 0
}

// LastOffsetDelta returns the last offset minus the base offset. Compaction preserves it.
func (b Batch) LastOffsetDelta() int32 { return b.int32At(lastOffsetDeltaPos) }

// LastOffset returns the offset of the batch's last record.
func (b Batch) LastOffset() int64 { return b.BaseOffset() + int64(b.LastOffsetDelta()) }

// NextOffset returns the first offset after the batch.
func (b Batch) NextOffset() int64 { return b.LastOffset() + 1 }

// BaseTimestamp returns the timestamp in milliseconds that record timestamp deltas are relative to.
func (b Batch) BaseTimestamp() int64 { return b.int64At(baseTimestampPos) }

// MaxTimestamp returns the largest record timestamp in milliseconds, or NoTimestamp.
func (b Batch) MaxTimestamp() int64 { return b.int64At(maxTimestampPos) }

// ProducerID returns the idempotent producer's ID, or NoProducerID.
func (b Batch) ProducerID() int64 { return b.int64At(producerIDPos) }

// HasProducerID reports whether an idempotent or transactional producer wrote the batch.
func (b Batch) HasProducerID() bool { return b.ProducerID() > NoProducerID }

// ProducerEpoch returns the producer epoch, or NoProducerEpoch.
func (b Batch) ProducerEpoch() int16 { return b.int16At(producerEpochPos) }

// BaseSequence returns the sequence number of the first record, or NoSequence.
func (b Batch) BaseSequence() int32 { return b.int32At(baseSequencePos) }

// LastSequence returns the sequence number of the last record, or NoSequence. Sequence numbers wrap
// from math.MaxInt32 to 0.
func (b Batch) LastSequence() int32 {
	base := b.BaseSequence()
	if base == NoSequence {
		return NoSequence
	}
	return IncrementSequence(base, b.LastOffsetDelta())
}

// Count returns the number of records, which can be 0 after compaction.
func (b Batch) Count() int32 { return b.int32At(recordCountPos) }

// Body returns the encoded records, which are compressed together unless Codec is CodecNone.
func (b Batch) Body() []byte { return b[BatchHeaderSize:] }

// SetBaseOffset sets the base offset in place; the CRC does not cover it.
func (b Batch) SetBaseOffset(offset int64) { binary.BigEndian.PutUint64(b, uint64(offset)) }

// SetLeaderEpoch sets the leader epoch in place; the CRC does not cover it.
func (b Batch) SetLeaderEpoch(epoch int32) {
	binary.BigEndian.PutUint32(b[leaderEpochPos:], uint32(epoch))
}

// SetProducerID sets the producer ID in place and updates the CRC.
func (b Batch) SetProducerID(id int64) {
	binary.BigEndian.PutUint64(b[producerIDPos:], uint64(id))
	b.SetCRC()
}

// SetMaxTimestamp sets the timestamp type and max timestamp in place, and updates the CRC if either
// changed.
func (b Batch) SetMaxTimestamp(logAppendTime bool, maxTimestamp int64) {
	if b.IsLogAppendTime() == logAppendTime && b.MaxTimestamp() == maxTimestamp {
		return
	}
	// Like Kafka, clear the high byte of the attributes.
	attributes := int16(b[attributesPos+1]) &^ attrLogAppendTime
	if logAppendTime {
		attributes |= attrLogAppendTime
	}
	binary.BigEndian.PutUint16(b[attributesPos:], uint16(attributes))
	binary.BigEndian.PutUint64(b[maxTimestampPos:], uint64(maxTimestamp))
	b.SetCRC()
}

// SetCRC recomputes and stores the batch checksum.
func (b Batch) SetCRC() { binary.BigEndian.PutUint32(b[crcPos:], b.computeCRC()) }

// IncrementSequence returns sequence number s advanced by n, wrapping from math.MaxInt32 to 0.
func IncrementSequence(s, n int32) int32 {
	if s > math.MaxInt32-n {
		return n - (math.MaxInt32 - s) - 1
	}
	return s + n
}
