package protocol

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
)

// This file handles batches that come from another log instead of a producer. They keep their offsets, and may
// be markers or have lost records to compaction.

// MaxFillerOffsets is the largest number of offsets that one batch of AppendFiller covers.
const MaxFillerOffsets = math.MaxInt32

// AppendFiller appends a batch without records that covers count offsets from baseOffset, like one that
// compaction has emptied. count must be from 1 to MaxFillerOffsets.
func AppendFiller(dst []byte, baseOffset, count int64, leaderEpoch int32) []byte {
	o := NoProducer()
	o.BaseOffset = baseOffset
	o.LeaderEpoch = leaderEpoch
	var builder Builder
	builder.Reset(o)
	dst = builder.appendUncompressed(dst)
	b := Batch(dst[len(dst)-BatchHeaderSize:])
	binary.BigEndian.PutUint32(b[lastOffsetDeltaPos:], uint32(count-1))
	b.SetCRC()
	return dst
}

// IsFiller reports whether b, of which only the header is needed, is a batch of AppendFiller. A batch
// that compaction has emptied keeps its producer ID and maximum timestamp.
func (b Batch) IsFiller() bool {
	return b.Magic() == magicV2 && b.Count() == 0 && !b.HasProducerID() && b.MaxTimestamp() == NoTimestamp
}

// ValidateStored checks the checksum, header and records of a v2 batch from an untrusted copy of a log. Unlike
// Validate, it applies no topic config, because the log accepted the batch under the configs of its time.
// maxRecordBytes can only raise the limit MaxDecompressedBytes. budget, if not nil, is charged but rejects
// nothing. The errors are those of Validate.
func ValidateStored(b Batch, maxRecordBytes int32, budget *DecompressionBudget) error {
	if !b.CheckCRC() {
		return fmt.Errorf("%w: checksum mismatch", ErrCorrupt)
	}
	if err := checkStoredHeader(b); err != nil || b.Count() == 0 {
		return err
	}
	if maxRecordBytes <= MaxDecompressedBytes {
		maxRecordBytes = UnlimitedRecordSize
	}
	if err := checkStoredRecords(b, maxRecordBytes, budget); err != nil || !b.IsControl() {
		return err
	}
	_, ok, err := ParseMarker(b)
	if err == nil && !ok {
		err = fmt.Errorf("%w: the control record is not a transaction marker", ErrInvalidRecord)
	}
	return err
}

func checkStoredHeader(b Batch) error {
	delta := b.LastOffsetDelta()
	count := b.Count()
	hasValidBaseOffset := b.BaseOffset() >= 0 && b.BaseOffset() <= math.MaxInt64-math.MaxInt32
	hasValidDelta := delta >= 0 && delta != math.MaxInt32
	hasUncountedBody := count == 0 && len(b.Body()) > 0
	hasMarkerHeader := b.IsTransactional() && delta == 0 && b.Codec() == CodecNone

	var problem string
	switch {
	case !hasValidBaseOffset || !hasValidDelta:
		problem = fmt.Sprintf("invalid last offset delta %d or base offset", delta)
	case count < 0 || count > delta+1 || hasUncountedBody:
		problem = fmt.Sprintf("invalid record count %d", count)
	case b.Codec() > CodecZstd:
		problem = fmt.Sprintf("unknown compression codec %d", int8(b.Codec()))
	case b.IsTransactional() && !b.HasProducerID():
		problem = "a transactional batch has no producer ID"
	case b.IsControl() && !hasMarkerHeader:
		problem = "the control batch is not a transaction marker"
	default:
		return nil
	}
	return fmt.Errorf("%w: %s", ErrInvalidRecord, problem)
}

func checkStoredRecords(b Batch, maxRecordBytes int32, budget *DecompressionBudget) error {
	it := b.IterateSkippingPayloads(maxRecordBytes, budget)
	defer it.Close()
	if it.stream != nil {
		it.stream.maxItems = MaxDecompressedBytes/itemCostBytes + int64(len(b))
	}
	var r Record
	for previous := int32(-1); it.Next(&r); previous = r.OffsetDelta {
		if r.OffsetDelta <= previous || r.OffsetDelta > b.LastOffsetDelta() {
			return fmt.Errorf("%w: offset delta %d is out of order or outside the batch", ErrInvalidRecord,
				r.OffsetDelta)
		}
	}
	return it.Err()
}

// UpconvertStored returns a complete entry of a log as a v2 batch. It returns entry itself if that is one, and
// otherwise verifies the checksum of the legacy message and applies AppendUpconverted.
func UpconvertStored(entry []byte) (Batch, error) {
	if len(entry) <= magicPos || entry[magicPos] >= magicV2 {
		b, _, err := NextBatch(entry)
		return b, err
	}
	if binary.BigEndian.Uint32(entry[LogOverhead:]) != crc32.ChecksumIEEE(entry[magicPos:]) {
		return nil, fmt.Errorf("%w: checksum mismatch in a legacy message", ErrCorrupt)
	}
	return AppendUpconverted(nil, entry, UnlimitedRecordSize)
}
