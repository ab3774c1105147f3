package protocol

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
)

// Layout of a record in a v2 batch, with zigzag varints:
//
//	length varint · attributes i8 = 0 · timestampDelta varlong · offsetDelta varint ·
//	keyLength varint (-1 null) key · valueLength varint (-1 null) value ·
//	headerCount varint { keyLength varint, key, valueLength varint (-1 null), value }
//
// length counts the bytes that follow it.

// Limits on the size of a varint, which an encoder can pad with zero bits. Kafka rejects more than five bytes for all
// fields but the timestamp. We do so only for a produced batch.
const (
	strictIntBytes  = binary.MaxVarintLen32
	lenientIntBytes = binary.MaxVarintLen64
)

// MaxDecompressedBytes limits the decompressed size of one batch, unless the topic's
// max.decompressed.message.bytes allows a larger single record. It bounds the CPU time of a
// compression bomb; memory is bounded by the largest record.
const MaxDecompressedBytes = 256 << 20

// itemCostBytes is the number of bytes charged to the decompression budget for each record and
// header, in addition to their size. A header can be only two bytes long, so per-item work
// dominates CPU time. Legitimate batches have at least one compressed byte per record, because
// their offset deltas differ.
const itemCostBytes = 64

// DecompressionBudget limits the total decompressed size of all batches in one request to
// MaxDecompressedBytes plus 1,000 times the request size, gzip's maximum ratio. zstd reaches
// 30,000:1, so a 1 MB request could otherwise take seconds. The first batch is charged but never
// rejected by the budget. It is not safe for concurrent use.
type DecompressionBudget struct {
	remaining int64
	// seenFirstBatch is set after the request's first batch, which the budget never rejects.
	seenFirstBatch bool
}

// NewDecompressionBudget returns the budget for a request with requestBytes of record data.
func NewDecompressionBudget(requestBytes int) *DecompressionBudget {
	return &DecompressionBudget{remaining: MaxDecompressedBytes + 1000*int64(requestBytes)}
}

// Exhausted reports whether the budget is used up. A nil budget is unlimited.
func (d *DecompressionBudget) Exhausted() bool { return d != nil && d.remaining <= 0 }

// limitStream caps a stream's output at the remaining budget, except for the first batch.
func (d *DecompressionBudget) limitStream(s *decompressStream) {
	if d.seenFirstBatch {
		s.remaining = min(s.remaining, max(d.remaining, 0))
	}
	d.seenFirstBatch = true
}

// UnlimitedRecordSize is Kafka's default for max.decompressed.message.bytes, meaning no per-record
// limit.
const UnlimitedRecordSize = math.MaxInt32 - 8

// Record is a decoded record. Its key, value and headers alias the iterator's buffer and are valid
// until the next call to Next or Close.
type Record struct {
	// TimestampDelta is relative to the batch's base timestamp. Ignore it for LogAppendTime
	// batches.
	TimestampDelta int64
	OffsetDelta    int32  // OffsetDelta is relative to the batch's base offset.
	Key, Value     []byte // Key and Value are nil if they are null in the record.
	HeaderCount    int
	headers        []byte
}

// Headers appends the record's headers to dst. Header values alias the record's bytes.
func (r *Record) Headers(dst []RecordHeader) []RecordHeader {
	i := 0
	for range r.HeaderCount {
		var key, value []byte
		key, i = bytesAt(r.headers, i, lenientIntBytes)
		value, i = bytesAt(r.headers, i, lenientIntBytes)
		dst = append(dst, RecordHeader{string(key), value})
	}
	return dst
}

// AllHeaders returns an iterator over the record's header keys and values, which alias the
// record's bytes. Unlike Headers it allocates nothing per header; a record can have millions.
func (r *Record) AllHeaders() iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		i := 0
		for range r.HeaderCount {
			var key, value []byte
			key, i = bytesAt(r.headers, i, lenientIntBytes)
			value, i = bytesAt(r.headers, i, lenientIntBytes)
			if !yield(key, value) {
				return
			}
		}
	}
}

// RecordIterator iterates over a batch's records, decompressing incrementally. Err returns
// ErrInvalidRecord for malformed records or a wrong record count, ErrUndecodable if decompression
// fails, and ErrTooLarge if the body exceeds MaxDecompressedBytes.
type RecordIterator struct {
	remaining      int32
	maxRecordBytes int64  // Record size limit for compressed batches.
	maxIntBytes    int    // strictIntBytes or lenientIntBytes.
	body           []byte // Unread part of an uncompressed body.
	// stream decompresses the body. It is nil if records are read directly from body.
	stream *decompressStream
	// skipPayloads disables buffering of large records: their Key and Value are empty or nil, and
	// headers are omitted.
	skipPayloads bool
	// checkedHeaders, if not nil, makes a large record retain what a FieldChecker needs.
	checkedHeaders []string
	// Budget, if not nil, is charged for the decompressed data on Close.
	budget *DecompressionBudget
	// Release, if not nil, releases the semaphores that limit decompression concurrency and memory.
	release  func()
	finished bool
	err      error
}

// Iterate returns an iterator over the batch's records. The caller must close it to return its
// decoder to the pool. An unknown codec is reported by Err.
func (b Batch) Iterate() RecordIterator { return b.IterateWithLimit(UnlimitedRecordSize) }

// IterateWithLimit is like Iterate, but fails with ErrRecordSize if a record of a compressed batch
// exceeds maxRecordBytes (max.decompressed.message.bytes). 0 means unlimited.
func (b Batch) IterateWithLimit(maxRecordBytes int32) RecordIterator {
	if maxRecordBytes <= 0 {
		maxRecordBytes = UnlimitedRecordSize
	}
	it := RecordIterator{
		remaining: b.Count(), body: b.Body(), maxRecordBytes: int64(maxRecordBytes), maxIntBytes: lenientIntBytes,
	}
	if b.Codec() != CodecNone && it.remaining > 0 {
		maxTotalBytes := int64(MaxDecompressedBytes)
		if maxRecordBytes < UnlimitedRecordSize {
			maxTotalBytes = max(maxTotalBytes, int64(maxRecordBytes)+binary.MaxVarintLen32)
		}
		it.stream, it.err = openDecompressStream(b.Codec(), b.Body(), maxTotalBytes)
	}
	return it
}

// IterateBuffered is like Iterate, but decompresses the entire batch first, so a slow caller does
// not hold a pooled decoder. If a compressed batch expands to more than maxBytes, the iterator
// yields no records and Err returns ErrTooLarge.
func (b Batch) IterateBuffered(maxBytes int) RecordIterator {
	it := RecordIterator{remaining: b.Count(), body: b.Body(), maxIntBytes: lenientIntBytes}
	if b.Codec() != CodecNone && it.remaining > 0 {
		it.body, it.err = decompressBody(b.Codec(), b.Body(), maxBytes)
	}
	return it
}

// Decompress returns the decompressed form of a payload that is not a record batch. It returns
// ErrTooLarge if that exceeds maxBytes, and waits if too many payloads are being decompressed.
func Decompress(codec Codec, payload []byte, maxBytes int) ([]byte, error) {
	defer acquireDecompressPermit(codec, payload, maxBytes)()
	return decompressBody(codec, payload, maxBytes)
}

// decompressBody returns the decompressed body of a batch, or ErrTooLarge if it exceeds maxBytes.
func decompressBody(codec Codec, body []byte, maxBytes int) ([]byte, error) {
	// The snappy decoder allocates a full block before the stream's limit applies.
	if codec == CodecSnappy && largestSnappyBlock(body) > maxBytes {
		return nil, fmt.Errorf("%w: decompresses to more than %d bytes", ErrTooLarge, maxBytes)
	}
	s, err := openDecompressStream(codec, body, int64(maxBytes))
	if err != nil {
		return nil, err
	}
	defer s.close()
	var out bytes.Buffer
	if err := s.copyTo(&out, math.MaxInt64); !errors.Is(err, io.EOF) {
		return nil, mapStreamError(err)
	}
	return out.Bytes(), nil
}

// IterateSkippingPayloads is like IterateWithLimit for callers that need only offsets and
// timestamps: large keys and values are not buffered. It may wait for decoder memory, so the caller
// must not block until it closes the iterator. budget, if not nil, is charged for the decompressed
// data.
func (b Batch) IterateSkippingPayloads(maxRecordBytes int32, budget *DecompressionBudget) RecordIterator {
	release := acquireDecompression(b)
	it := b.IterateWithLimit(maxRecordBytes)
	it.skipPayloads = true
	it.release = release
	it.budget = budget
	return it
}

// Close returns the decoder to its pool and invalidates the iterator's records.
func (it *RecordIterator) Close() {
	if it.release != nil {
		defer it.release()
		it.release = nil
	}
	if it.stream != nil {
		if it.budget != nil {
			it.budget.remaining -= max(it.stream.decompressed, it.stream.oneShotBytes) + it.stream.items*itemCostBytes
		}
		it.stream.close()
		it.stream = nil
	}
	it.finished = true
}

// Err returns the error that stopped iteration, or nil at the end of the batch.
func (it *RecordIterator) Err() error { return it.err }

// Next decodes the next record into r. It returns false at the end of the batch or on error.
func (it *RecordIterator) Next(r *Record) bool {
	if it.err != nil || it.finished {
		return false
	}
	if it.remaining <= 0 {
		it.finished = true
		it.err = it.checkNoTrailingBytes()
		return false
	}
	it.remaining--
	if it.stream != nil {
		it.err = it.nextCompressed(r)
	} else {
		it.err = it.nextUncompressed(r)
	}
	return it.err == nil
}

var (
	errPrematureEOF    = fmt.Errorf("%w: incorrect declared batch size, premature EOF reached", ErrInvalidRecord)
	errTrailingRecords = fmt.Errorf("%w: incorrect declared batch size, records still remaining in file",
		ErrInvalidRecord)
	// ErrRecordSize indicates that a record in a compressed batch exceeds
	// max.decompressed.message.bytes.
	ErrRecordSize             = fmt.Errorf("%w: invalid record size", ErrInvalidRecord)
	errInvalidRecordStructure = fmt.Errorf("%w: found invalid record structure", ErrInvalidRecord)
)

func (it *RecordIterator) nextUncompressed(r *Record) error {
	body, end := bytesAt(it.body, 0, it.maxIntBytes)
	if body == nil {
		return errPrematureEOF
	}
	it.body = it.body[end:]
	return parseRecord(body, it.maxIntBytes, r)
}

func (it *RecordIterator) nextCompressed(r *Record) error {
	size, err := it.stream.readVarint(it.maxIntBytes)
	if err == nil {
		err = it.stream.countItems(1)
	}
	if err != nil {
		return mapStreamError(err)
	}
	if size < 0 || size > math.MaxInt32 {
		return errInvalidRecordStructure
	}
	if size > it.maxRecordBytes {
		return fmt.Errorf("%w: %d exceeds the configured maximum record size of %d",
			ErrRecordSize, size, it.maxRecordBytes)
	}
	if it.skipPayloads && size > streamBufferSize {
		return mapStreamError(it.skipRecordPayload(size, r))
	}
	body, err := it.stream.readBytes(int(size))
	if err != nil {
		return mapStreamError(err)
	}
	if err := parseRecord(body, it.maxIntBytes, r); err != nil {
		return err
	}
	return it.stream.countItems(int64(r.HeaderCount))
}

// mapStreamError converts a decompression stream error to a record validation error.
func mapStreamError(err error) error {
	if err == nil || errors.Is(err, ErrInvalidRecord) {
		return err
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errPrematureEOF
	}
	if errors.Is(err, ErrTooLarge) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrUndecodable, err)
}

func (it *RecordIterator) checkNoTrailingBytes() error {
	if it.stream == nil {
		if len(it.body) > 0 {
			return errTrailingRecords
		}
		return nil
	}
	switch _, err := it.stream.ReadByte(); {
	case err == nil:
		return errTrailingRecords
	case errors.Is(err, io.EOF):
		return nil
	default:
		return mapStreamError(err)
	}
}

// parseRecord decodes a record from b, which excludes the length prefix. This is the hot loop of
// every Produce request, so it tracks its position in a local instead of a reader object.
func parseRecord(b []byte, maxIntBytes int, r *Record) error {
	var delta, count int64
	var i int
	r.TimestampDelta, i = varintAt(b, 1, binary.MaxVarintLen64) // Position 0 holds the attributes.
	delta, i = varintAt(b, i, maxIntBytes)
	r.OffsetDelta = int32(delta)
	r.Key, i = bytesAt(b, i, maxIntBytes)
	r.Value, i = bytesAt(b, i, maxIntBytes)
	count, i = varintAt(b, i, maxIntBytes)
	if int64(r.OffsetDelta) != delta || count < 0 || count > int64(len(b)-i) {
		return errInvalidRecordStructure
	}

	r.HeaderCount = int(count)
	r.headers = b[i:]
	for ; count > 0; count-- {
		var key []byte
		key, i = bytesAt(b, i, maxIntBytes)
		if key == nil {
			return errInvalidRecordStructure
		}
		_, i = bytesAt(b, i, maxIntBytes)
	}

	if i != len(b) {
		return errInvalidRecordStructure
	}
	return nil
}

// invalidPos is the position returned by a failed read. All subsequent reads from it also fail.
const invalidPos = math.MaxInt

// varintAt decodes a zigzag varint of at most maxBytes at position i and returns the next position,
// or invalidPos on failure.
func varintAt(b []byte, i, maxBytes int) (v int64, next int) {
	if i < len(b) && b[i] < 0x80 { // Fast path for one-byte varints.
		return int64(b[i]>>1) ^ -int64(b[i]&1), i + 1
	}
	return longVarintAt(b, i, maxBytes)
}

func longVarintAt(b []byte, i, maxBytes int) (v int64, next int) {
	if i >= len(b) {
		return 0, invalidPos
	}
	if i+1 < len(b) && b[i+1] < 0x80 { // Two-byte fast path, for lengths up to 8 KiB.
		u := uint64(b[i]&0x7f) | uint64(b[i+1])<<7
		return int64(u>>1) ^ -int64(u&1), i + 2
	}
	v, n := binary.Varint(b[i:])
	if n <= 0 || n > maxBytes {
		return 0, invalidPos
	}
	return v, i + n
}

// bytesAt decodes a length-prefixed field at position i. It returns nil for a negative length, and
// nil and invalidPos if the field is truncated.
func bytesAt(b []byte, i, maxIntBytes int) (field []byte, next int) {
	n, i := varintAt(b, i, maxIntBytes)
	if n < 0 {
		return nil, i
	}
	if n > int64(len(b)-i) {
		return nil, invalidPos
	}
	end := i + int(n)
	return b[i:end:end], end
}
