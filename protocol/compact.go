package protocol

import (
	"encoding/binary"
	"io"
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
// Records stream from the decoder to the compressor, because a small batch can decompress to a very
// large size. maxRecordBytes is passed to Scan. AppendRetained returns scanner errors, compressor
// errors, and ErrTooLarge as soon as the copy exceeds len(b) by more than maxGrowth bytes.
func AppendRetained(
	dst []byte, b Batch, keep func(ordinal int) bool, deleteHorizonMs int64, maxRecordBytes int32, maxGrowth int,
) ([]byte, error) {
	s := b.Scan(maxRecordBytes)
	defer s.Close()
	var (
		count        int32
		base         = deleteHorizonMs
		maxTimestamp = NoTimestamp
		start        = len(dst)
	)
	out := limitedBuffer{append(dst, b[:BatchHeaderSize]...), start + min(len(b)+maxGrowth, math.MaxInt32)}
	err := compress(&out, b.Codec(), 0, func(w io.Writer) error {
		scratch := make([]byte, 0, 3*binary.MaxVarintLen64)
		for ordinal := 0; s.nextRecord(); ordinal++ {
			if !keep(ordinal) {
				continue
			}
			timestamp := b.BaseTimestamp() + s.timestampDelta
			if b.IsLogAppendTime() {
				timestamp = b.MaxTimestamp()
			}
			if count == 0 && deleteHorizonMs < 0 {
				base = timestamp
			}
			maxTimestamp = max(maxTimestamp, timestamp)
			if err := s.copyRecord(w, timestamp-base, scratch); err != nil {
				return err
			}
			count++
		}
		return s.Err()
	})
	dst = out.b
	if err != nil {
		return dst[:start], err
	}
	attributes := b.lowAttributes() &^ attrDeleteHorizon
	if deleteHorizonMs >= 0 {
		attributes |= attrDeleteHorizon
	}
	if b.IsLogAppendTime() {
		maxTimestamp = b.MaxTimestamp()
	}
	Batch(dst[start:]).updateCompactedHeader(attributes, base, maxTimestamp, count)
	return dst, nil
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
