package protocol

import (
	"encoding/binary"
	"math"
)

// This file rewrites batches for log compaction, like Kafka's MemoryRecords.filterTo. The base
// offset, last offset delta, producer, sequence, leader epoch, codec and timestamp type are
// preserved, so removing records does not change offsets or sequence numbers.

// NoDeleteHorizon indicates that a batch has no delete horizon.
const NoDeleteHorizon int64 = -1

// AppendRetained appends a copy of b that contains only the records for whose index keep returns
// true. At least one record must be retained; otherwise use AppendEmptied. If deleteHorizonMs >= 0,
// it becomes the delete horizon and the base timestamp. As in Kafka, the records are recompressed
// with the same codec at its default level.
//
// maxRecordBytes is passed to IterateWithLimit. AppendRetained returns iterator errors, compressor
// errors and ErrTooLarge.
func AppendRetained(dst []byte, b Batch, keep func(ordinal int) bool, deleteHorizonMs int64, maxRecordBytes int32, scratch []byte) (out, scratchOut []byte, err error) {
	it := b.IterateWithLimit(maxRecordBytes)
	defer it.Close()
	var (
		r            Record
		count        int32
		base         = deleteHorizonMs
		maxTimestamp = NoTimestamp
		body         = scratch[:0]
	)
	for ordinal := 0; it.Next(&r); ordinal++ {
		if !keep(ordinal) {
			continue
		}
		timestamp := b.BaseTimestamp() + r.TimestampDelta
		if b.IsLogAppendTime() {
			timestamp = b.MaxTimestamp()
		}
		if count == 0 && deleteHorizonMs < 0 {
			base = timestamp
		}
		maxTimestamp = max(maxTimestamp, timestamp)
		body = appendRebasedRecord(body, &r, timestamp-base)
		count++
	}
	if err := it.Err(); err != nil {
		return dst, body, err
	}
	start := len(dst)
	dst = append(dst, b[:BatchHeaderSize]...)
	if dst, err = AppendCompressed(dst, b.Codec(), 0, body); err != nil {
		return dst[:start], body, err
	}
	if len(dst)-start > math.MaxInt32 {
		return dst[:start], body, ErrTooLarge
	}
	attributes := b.lowAttributes() &^ attrDeleteHorizon
	if deleteHorizonMs >= 0 {
		attributes |= attrDeleteHorizon
	}
	if b.IsLogAppendTime() {
		maxTimestamp = b.MaxTimestamp()
	}
	Batch(dst[start:]).updateCompactedHeader(attributes, base, maxTimestamp, count)
	return dst, body, nil
}

// appendRebasedRecord appends r with a new timestamp delta. It copies the headers without decoding
// them, because a record can have millions.
func appendRebasedRecord(dst []byte, r *Record, timestampDelta int64) []byte {
	size := 1 + varintSize(timestampDelta) + varintSize(int64(r.OffsetDelta)) + bytesSize(r.Key) + bytesSize(r.Value) +
		varintSize(int64(r.HeaderCount)) + len(r.headers)
	dst = binary.AppendVarint(dst, int64(size))
	dst = append(dst, 0) // Record attributes, unused.
	dst = binary.AppendVarint(dst, timestampDelta)
	dst = binary.AppendVarint(dst, int64(r.OffsetDelta))
	dst = appendBytes(dst, r.Key)
	dst = appendBytes(dst, r.Value)
	dst = binary.AppendVarint(dst, int64(r.HeaderCount))
	return append(dst, r.headers...)
}

// AppendEmptied appends b's header as a batch without records. Compaction uses it to preserve a
// producer's last sequence number.
func AppendEmptied(dst []byte, b Batch) []byte {
	start := len(dst)
	dst = append(dst, b[:BatchHeaderSize]...)
	attributes := b.lowAttributes() &^ (attrDeleteHorizon | attrCodecMask)
	Batch(dst[start:]).updateCompactedHeader(attributes, NoTimestamp, b.MaxTimestamp(), 0)
	return dst
}

func (b Batch) lowAttributes() uint16 { return uint16(b[attributesPos+1]) }

func (b Batch) updateCompactedHeader(attributes uint16, baseTimestamp, maxTimestamp int64, count int32) {
	binary.BigEndian.PutUint32(b[lengthPos:], uint32(len(b)-LogOverhead))
	binary.BigEndian.PutUint16(b[attributesPos:], attributes)
	binary.BigEndian.PutUint64(b[baseTimestampPos:], uint64(baseTimestamp))
	binary.BigEndian.PutUint64(b[maxTimestampPos:], uint64(maxTimestamp))
	binary.BigEndian.PutUint32(b[recordCountPos:], uint32(count))
	b.SetCRC()
}
