package protocol

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strings"
)

// ValidateOptions holds the topic configs and request context for validating a produced batch.
type ValidateOptions struct {
	Topic           string
	Partition       int32 // Topic and Partition are used only in error messages.
	ProduceVersion  int16
	MaxMessageBytes int32
	// Compacted is set for a compacted topic, whose records must have a key.
	Compacted               bool
	LogAppendTime           bool // LogAppendTime is set if message.timestamp.type is LogAppendTime.
	BeforeMaxMs, AfterMaxMs int64
	// CompressionType is the topic's compression.type. "producer" retains the batch's codec.
	CompressionType  string
	CompressionLevel int32 // Level for CompressionType; 0 means the default.
	// MaxDecompressedBytes limits the decompressed size of one record
	// (max.decompressed.message.bytes). Zero means unlimited.
	MaxDecompressedBytes int32
	// Decompression limits the total decompressed size of the request's batches. Nil means no
	// shared limit.
	Decompression *DecompressionBudget
	NowMs         int64
	// Checkers reject keys and values by their first bytes.
	Checkers FieldCheckers
	// Internal is set if the broker built the batches. Only their framing, size and checksum are
	// then checked.
	Internal bool
}

// Validate checks one partition's records from a Produce request, in the same order as Kafka, and
// returns the bytes to append. The result is either records, possibly modified in place, or a
// recompressed batch. The log assigns the base offset and leader epoch.
//
// Unless o.Internal is set, Validate reads every record, including compressed records, in bounded
// memory. That detects undecodable bodies, wrong record counts and invalid keys or timestamps. It
// also recomputes the max timestamp, which retention and timestamp lookups rely on. Unlike the other
// readers of this package, it rejects each encoding that Kafka rejects, even if we could decode it.
//
// Errors wrap ErrInvalidRecord, ErrCorrupt, ErrTooLarge, ErrUnsupportedCodec or
// ErrInvalidTimestamp, and per-record failures are a *RecordErrors. Other errors, such as
// ErrUnknownCodec, map to UNKNOWN_SERVER_ERROR.
func Validate(records []byte, o ValidateOptions) (out []byte, err error) {
	if o.Internal {
		return validateInternal(records, o)
	}

	b, err := parseProduceBatch(records, o.ProduceVersion)
	if err != nil {
		return nil, err
	}
	if err := checkBatch(b, o); err != nil {
		return nil, err
	}
	if err := checkHeader(b, o); err != nil {
		return nil, err
	}

	defer acquireDecompression(b)()
	summary, err := validateRecords(b, o)
	if err != nil {
		return nil, err
	}
	if err := checkPortableBody(b.Codec(), b.Body()); err != nil {
		return nil, fmt.Errorf("%w in topic partition %s", err, o.topicPartition())
	}

	maxTimestamp := summary.maxTimestamp
	if o.LogAppendTime {
		maxTimestamp = o.NowMs
	}

	target, codecConfigured := CodecForType(o.CompressionType)
	keepsCodec := !codecConfigured || target == b.Codec()
	if keepsCodec && summary.sequential {
		b.SetMaxTimestamp(o.LogAppendTime, maxTimestamp)
		return b, nil
	}
	if !codecConfigured {
		target = b.Codec()
		o.CompressionLevel = 0
	}
	if target == b.Codec() && target != CodecNone {
		return nil, fmt.Errorf("%w in topic partition %s", errNonSequentialOffsets, o.topicPartition())
	}
	if target != b.Codec() && summary.hasNegativeTimestamp {
		return nil, fmt.Errorf("%w in topic partition %s", errNegativeTimestamp, o.topicPartition())
	}
	rebuilt, err := recompress(b, target, &o)
	if err != nil {
		return nil, fmt.Errorf("compressing as %s in append to %s: %w", target, o.topicPartition(), err)
	}

	rebuilt.SetMaxTimestamp(o.LogAppendTime, maxTimestamp)
	return rebuilt, nil
}

// errNonSequentialOffsets reproduces Kafka's UNKNOWN_SERVER_ERROR for a compressed batch with
// non-sequential offsets. Kafka skips keys and values when the codec is unchanged, so it cannot
// rebuild such a batch.
var errNonSequentialOffsets = fmt.Errorf("%w: the records' offsets are not consecutive", ErrUndecodable)

// errNegativeTimestamp reproduces Kafka's UNKNOWN_SERVER_ERROR for a timestamp below -1 in a batch that it
// must rebuild (MemoryRecordsBuilder.appendWithOffset).
var errNegativeTimestamp = errors.New("invalid negative timestamp in a batch that must be recompressed")

// topicPartition formats "topic-partition" for error messages. The success path never calls it.
func (o *ValidateOptions) topicPartition() string { return fmt.Sprintf("%s-%d", o.Topic, o.Partition) }

// parseProduceBatch implements Kafka's ProduceRequest.validateRecords: records must hold exactly
// one v2 batch, with a codec that the request version supports. A trailing partial batch is
// discarded.
func parseProduceBatch(records []byte, version int16) (Batch, error) {
	if len(records) < LogOverhead {
		return nil, errNoBatch(version)
	}
	if err := checkFrame(records); err != nil {
		return nil, err
	}
	size := frameSize(records)
	if len(records) <= magicPos || size > int64(len(records)) {
		return nil, errNoBatch(version)
	}

	b := Batch(records[:size:size])
	rest := records[size:]
	if b.Magic() != magicV2 {
		return nil, fmt.Errorf(
			"%w: produce requests with version %d are only allowed to contain record batches with magic version 2",
			ErrInvalidRecord, version)
	}
	if len(b) < BatchHeaderSize {
		return nil, fmt.Errorf("%w: record batch of %d bytes has a truncated header", ErrCorrupt, len(b))
	}
	if version < 7 && b.Codec() == CodecZstd {
		return nil, fmt.Errorf("%w: produce requests with version %d are not allowed to use ZStandard compression",
			ErrUnsupportedCodec, version)
	}
	if len(rest) >= LogOverhead {
		if err := checkFrame(rest); err != nil {
			return nil, err
		}
		if len(rest) > magicPos && frameSize(rest) <= int64(len(rest)) {
			return nil, fmt.Errorf(
				"%w: produce requests with version %d are only allowed to contain exactly one record batch per partition",
				ErrInvalidRecord, version)
		}
	}
	return b, nil
}

func errNoBatch(version int16) error {
	return fmt.Errorf("%w: produce requests with version %d must have at least one record batch per partition",
		ErrInvalidRecord, version)
}

// frameSize returns the total size declared by a batch or legacy message. b must hold at least
// LogOverhead bytes.
func frameSize(b []byte) int64 {
	return int64(int32(binary.BigEndian.Uint32(b[lengthPos:]))) + LogOverhead
}

// checkFrame returns ErrCorrupt for an invalid length or magic, like Kafka's
// ByteBufferLogInputStream. b must hold at least LogOverhead bytes.
func checkFrame(b []byte) error {
	if size := frameSize(b) - LogOverhead; size < minLegacySize {
		return fmt.Errorf("%w: record size %d is less than the minimum record overhead (%d)",
			ErrCorrupt, size, minLegacySize)
	}
	if len(b) > magicPos && b[magicPos] > magicV2 {
		return fmt.Errorf("%w: invalid magic found in record: %d", ErrCorrupt, int8(b[magicPos]))
	}
	return nil
}

// checkBatch validates the base offset, size, CRC and codec, like Kafka's
// UnifiedLog.analyzeAndValidateRecords.
func checkBatch(b Batch, o ValidateOptions) error {
	if b.BaseOffset() != 0 {
		return fmt.Errorf("%w: the baseOffset of the record batch in the append to %s should be 0, but it is %d",
			ErrInvalidRecord, o.topicPartition(), b.BaseOffset())
	}
	if len(b) > int(o.MaxMessageBytes) {
		return fmt.Errorf(
			"%w: the record batch size in the append to %s is %d bytes which exceeds the maximum configured value of %d",
			ErrTooLarge, o.topicPartition(), len(b), o.MaxMessageBytes)
	}
	if !b.CheckCRC() {
		return fmt.Errorf("%w: record is corrupt (stored crc = %d) in topic partition %s",
			ErrCorrupt, b.CRC(), o.topicPartition())
	}
	if b.Codec() > CodecZstd {
		return fmt.Errorf("%w id: %d", ErrUnknownCodec, int8(b.Codec()))
	}
	return nil
}

// checkHeader validates the offset range, record count, control flag and sequence, like Kafka's
// LogValidator.validateBatch.
func checkHeader(b Batch, o ValidateOptions) error {
	span := int64(b.LastOffsetDelta()) + 1
	switch count := b.Count(); {
	case span <= 0:
		return fmt.Errorf("%w: batch has an invalid offset range: [%d, %d] in topic partition %s",
			ErrInvalidRecord, b.BaseOffset(), b.LastOffset(), o.topicPartition())
	case count <= 0:
		return fmt.Errorf("%w: invalid reported count for record batch: %d in topic partition %s",
			ErrInvalidRecord, count, o.topicPartition())
	case span != int64(count):
		return fmt.Errorf("%w: inconsistent batch offset range [%d, %d] and count of records %d in topic partition %s",
			ErrInvalidRecord, b.BaseOffset(), b.LastOffset(), count, o.topicPartition())
	case b.IsControl():
		return fmt.Errorf("%w: clients are not allowed to write control records in topic partition %s",
			ErrInvalidRecord, o.topicPartition())
	case b.HasProducerID() && b.BaseSequence() < 0:
		return fmt.Errorf("%w: invalid sequence number %d in record batch with producerId %d in topic partition %s",
			ErrInvalidRecord, b.BaseSequence(), b.ProducerID(), o.topicPartition())
	}
	return nil
}

// recordsSummary holds the batch properties computed from its records.
type recordsSummary struct {
	// maxTimestamp is the largest record timestamp, or NoTimestamp if no record has one.
	maxTimestamp int64
	sequential   bool // sequential is set if the records' offset deltas are 0, 1, 2, ...
	// hasNegativeTimestamp is set if a timestamp is below NoTimestamp.
	hasNegativeTimestamp bool
}

// validateRecords checks every record, like Kafka's LogValidator.validateRecord. Valid records
// cause no allocations.
func validateRecords(b Batch, o ValidateOptions) (recordsSummary, error) {
	res := recordsSummary{maxTimestamp: NoTimestamp, sequential: true}
	it := o.iterate(b)
	defer it.Close()

	var (
		r          Record
		recordErrs recordErrorCollector
		index      int32
	)
	base := b.BaseTimestamp()
	logAppendTime := b.IsLogAppendTime()
	earliest, latest := o.timestampRange()
	hasCheckers := !o.Checkers.isEmpty()
	for ; it.Next(&r); index++ {
		timestamp := base + r.TimestampDelta
		if logAppendTime {
			timestamp = b.MaxTimestamp()
		}

		switch {
		case o.Compacted && r.Key == nil:
			if recordErrs.countError(false) {
				recordErrs.add(
					index, "Compacted topic cannot accept message without key in topic partition "+o.topicPartition(),
				)
			}
		case hasCheckers && !o.Checkers.accepts(&r):
			o.Checkers.addError(&recordErrs, index, &r)
		case !o.LogAppendTime && timestamp != NoTimestamp:
			isOutOfRange := timestamp < earliest || timestamp > latest
			if isOutOfRange && recordErrs.countError(true) {
				recordErrs.add(index,
					fmt.Sprintf("Timestamp %d of message with offset %d is out of range. The timestamp should be within [%d, %d]",
						timestamp, r.OffsetDelta, o.NowMs-o.BeforeMaxMs, o.NowMs+o.AfterMaxMs))
			}
		case logAppendTime:
			if recordErrs.countError(true) {
				recordErrs.add(index, fmt.Sprintf(
					"Invalid timestamp type in message with offset %d. Producer should not set timestamp type to LogAppendTime.",
					r.OffsetDelta))
			}
		}

		res.maxTimestamp = max(res.maxTimestamp, timestamp)
		res.hasNegativeTimestamp = res.hasNegativeTimestamp || timestamp < NoTimestamp
		res.sequential = res.sequential && r.OffsetDelta == index
	}

	if err := it.Err(); err != nil {
		return res, fmt.Errorf("%w in topic partition %s", err, o.topicPartition())
	}
	return res, recordErrs.err()
}

// iterate returns an iterator over a produced batch, with the limits of o.
func (o *ValidateOptions) iterate(b Batch) RecordIterator {
	it := b.IterateWithLimit(o.MaxDecompressedBytes)
	it.skipPayloads = true
	it.maxIntBytes = strictIntBytes
	it.budget = o.Decompression
	if it.stream != nil {
		it.checkedHeaders = o.Checkers.headerNames()
		it.stream.maxItems = MaxDecompressedBytes/itemCostBytes + int64(len(b))
		if it.budget != nil {
			it.budget.limitStream(it.stream)
		}
	}
	return it
}

// timestampRange returns the accepted range of record timestamps. The bounds saturate, whereas the
// bounds in Kafka's error message overflow.
func (o *ValidateOptions) timestampRange() (earliest, latest int64) {
	earliest = math.MinInt64
	latest = math.MaxInt64
	if o.BeforeMaxMs <= math.MaxInt64+min(o.NowMs, 0) {
		earliest = o.NowMs - o.BeforeMaxMs
	}
	if o.AfterMaxMs < math.MaxInt64-max(o.NowMs, 0) {
		latest = o.NowMs + o.AfterMaxMs
	}
	return earliest, latest
}

// recordErrorCollector accumulates the per-record errors of a batch.
type recordErrorCollector struct {
	records           []RecordError
	count             int
	hasTimestampError bool
}

// countError counts an invalid record and reports whether the list has capacity for it, so that
// callers format only the messages that are kept.
func (f *recordErrorCollector) countError(timestamp bool) bool {
	f.count++
	f.hasTimestampError = f.hasTimestampError || timestamp
	return len(f.records) < maxRecordErrors
}

func (f *recordErrorCollector) add(index int32, message string) {
	f.records = append(f.records, RecordError{index, message})
}

func (f *recordErrorCollector) err() error {
	switch {
	case f.count == 0:
		return nil
	case f.hasTimestampError:
		return &RecordErrors{
			ErrInvalidTimestamp, "One or more records have been rejected due to invalid timestamp", f.records,
		}
	}
	shown := make([]string, 0, 3)
	for _, r := range f.records[:min(3, len(f.records))] {
		shown = append(shown, fmt.Sprintf("RecordError(batchIndex=%d, message='%s')", r.Index, r.Message))
	}
	return &RecordErrors{
		ErrInvalidRecord, fmt.Sprintf("One or more records have been rejected due to %d record errors in total, and only showing the first three errors at most: [%s]",
			f.count, strings.Join(shown, ", ")), f.records,
	}
}

// validateInternal checks only the framing, size and checksum of one or more broker-generated
// batches.
func validateInternal(records []byte, o ValidateOptions) ([]byte, error) {
	for rest := records; ; {
		b, after, err := NextBatch(rest)
		if err != nil {
			return nil, err
		}
		if len(b) > int(o.MaxMessageBytes) {
			return nil, fmt.Errorf("%w: %d bytes in append to %s exceed the limit of %d",
				ErrTooLarge, len(b), o.topicPartition(), o.MaxMessageBytes)
		}
		if !b.CheckCRC() {
			return nil, fmt.Errorf("%w: checksum mismatch (stored crc = %d) in topic partition %s",
				ErrCorrupt, b.CRC(), o.topicPartition())
		}
		if o.LogAppendTime {
			b.SetMaxTimestamp(true, o.NowMs)
		}
		rest = after
		if len(rest) == 0 {
			return records, nil
		}
	}
}
