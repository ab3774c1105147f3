package wirediff

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// baseTimestamp is the default timestamp of a batch's first record, in Unix milliseconds
// (2023-11-14).
const baseTimestamp = 1_700_000_000_000

// Compression codec IDs, as stored in the batch attributes.
const (
	codecNone int16 = iota
	codecGzip
	codecSnappy
	codecLZ4
	codecZstd
)

const (
	attrLogAppendTime = 1 << 3
	attrTransactional = 1 << 4
	attrControl       = 1 << 5
	batchHeaderSize   = 61
)

// batch builds a v2 record batch. The fields from count onward corrupt the encoding; their zero
// values produce a valid batch.
type batch struct {
	records      []kmsg.Record
	attributes   int16
	timestamp    int64 // Timestamp of the first record.
	producerID   int64
	epoch        int16
	sequence     int32
	baseOffset   int64
	magic        int8
	count        int32 // count, if nonzero, overrides the record count in the batch header.
	lastDelta    int32 // lastDelta, if nonzero, overrides the last offset delta.
	lengthDelta  int32 // lengthDelta is added to the batch length field.
	crcDelta     uint32
	maxTimestamp int64
	rawRecords   []byte // rawRecords, if set, replaces the encoded and compressed records.
}

// newBatch returns a non-idempotent batch with the given values and null keys.
func newBatch(values ...string) *batch {
	b := &batch{timestamp: baseTimestamp, producerID: -1, epoch: -1, sequence: -1, magic: 2}
	for _, v := range values {
		b.records = append(b.records, kmsg.Record{Value: []byte(v)})
	}
	return b
}

// keyedBatch returns a batch built from alternating keys and values. Nil encodes as null.
func keyedBatch(pairs ...any) *batch {
	b := newBatch()
	for i := 0; i < len(pairs); i += 2 {
		var r kmsg.Record
		if k, ok := pairs[i].(string); ok {
			r.Key = []byte(k)
		}
		if v, ok := pairs[i+1].(string); ok {
			r.Value = []byte(v)
		}
		b.records = append(b.records, r)
	}
	return b
}

func (b *batch) with(modify func(*batch)) *batch {
	modify(b)
	return b
}

// encode serializes the batch. Record i has offset delta i and, by default, a timestamp delta of
// 10*i ms.
func (b *batch) encode() []byte {
	var body []byte
	last := b.timestamp
	for i, r := range b.records {
		r.OffsetDelta = int32(i)
		if r.TimestampDelta64 == 0 {
			r.TimestampDelta64 = int64(10 * i)
		}
		last = max(last, b.timestamp+r.TimestampDelta64)
		r.Length = 0
		n := len(r.AppendTo(nil)) - 1 // Exclude the one-byte length varint.
		r.Length = int32(n)
		body = r.AppendTo(body)
	}
	body = compress(b.attributes&7, body)
	if b.rawRecords != nil {
		body = b.rawRecords
	}
	count := int32(len(b.records))
	lastDelta := int32(len(b.records) - 1)
	maxTime := last
	if b.count != 0 {
		count = b.count
	}
	if b.lastDelta != 0 {
		lastDelta = b.lastDelta
	}
	if b.maxTimestamp != 0 {
		maxTime = b.maxTimestamp
	}
	out := binary.BigEndian.AppendUint64(nil, uint64(b.baseOffset))
	out = binary.BigEndian.AppendUint32(out, uint32(int32(batchHeaderSize-12+len(body))+b.lengthDelta))
	out = binary.BigEndian.AppendUint32(out, uint32(0xffffffff)) // partition leader epoch -1
	out = append(out, byte(b.magic), 0, 0, 0, 0)
	out = binary.BigEndian.AppendUint16(out, uint16(b.attributes))
	out = binary.BigEndian.AppendUint32(out, uint32(lastDelta))
	out = binary.BigEndian.AppendUint64(out, uint64(b.timestamp))
	out = binary.BigEndian.AppendUint64(out, uint64(maxTime))
	out = binary.BigEndian.AppendUint64(out, uint64(b.producerID))
	out = binary.BigEndian.AppendUint16(out, uint16(b.epoch))
	out = binary.BigEndian.AppendUint32(out, uint32(b.sequence))
	out = binary.BigEndian.AppendUint32(out, uint32(count))
	out = append(out, body...)
	binary.BigEndian.PutUint32(out[17:], crc32.Checksum(out[21:], crc32.MakeTable(crc32.Castagnoli))+b.crcDelta)
	return out
}

// legacyMessageSet returns a single-message set in message format v0 or v1.
func legacyMessageSet(magic byte, value string) []byte {
	body := []byte{magic, 0}
	if magic == 1 {
		body = binary.BigEndian.AppendUint64(body, baseTimestamp)
	}
	body = binary.BigEndian.AppendUint32(body, 0xffffffff) // null key
	body = binary.BigEndian.AppendUint32(body, uint32(len(value)))
	body = append(body, value...)
	out := make([]byte, 8, 64)
	out = binary.BigEndian.AppendUint32(out, uint32(4+len(body)))
	out = binary.BigEndian.AppendUint32(out, crc32.ChecksumIEEE(body))
	return append(out, body...)
}

func compress(codec int16, body []byte) []byte {
	var out bytes.Buffer
	var w io.WriteCloser
	switch codec {
	case codecGzip:
		w = gzip.NewWriter(&out)
	case codecSnappy:
		return snappy.Encode(nil, body)
	case codecLZ4:
		w = lz4.NewWriter(&out)
	case codecZstd:
		w, _ = zstd.NewWriter(&out)
	default:
		return body
	}
	_, _ = w.Write(body)
	_ = w.Close()
	return out.Bytes()
}

func decompress(codec int16, body []byte) ([]byte, error) {
	switch codec {
	case codecNone:
		return body, nil
	case codecGzip:
		r, err := gzip.NewReader(bytes.NewReader(body))
		if err != nil {
			return nil, err
		}
		return io.ReadAll(r)
	case codecSnappy:
		return decompressSnappy(body)
	case codecLZ4:
		return io.ReadAll(lz4.NewReader(bytes.NewReader(body)))
	case codecZstd:
		r, err := zstd.NewReader(bytes.NewReader(body))
		if err != nil {
			return nil, err
		}
		defer r.Close()
		return io.ReadAll(r)
	}
	return nil, fmt.Errorf("unknown compression codec %d", codec)
}

// decompressSnappy decodes a raw snappy block or snappy-java (xerial) framing.
func decompressSnappy(body []byte) ([]byte, error) {
	magic := []byte("\x82SNAPPY\x00")
	if !bytes.HasPrefix(body, magic) {
		return snappy.Decode(nil, body)
	}
	var out []byte
	for body = body[16:]; len(body) >= 4; {
		n := binary.BigEndian.Uint32(body)
		if uint32(len(body)-4) < n {
			return nil, io.ErrUnexpectedEOF
		}
		block, err := snappy.Decode(nil, body[4:4+n])
		if err != nil {
			return nil, err
		}
		out, body = append(out, block...), body[4+n:]
	}
	return out, nil
}

// describeRecords formats a record set as one string per batch and per record. For a truncated last
// batch it reports only the size. Records are decompressed so that the comparison does not depend
// on the broker's compressor.
func describeRecords(set []byte) []any {
	out := []any{}
	for len(set) > 0 {
		if len(set) < batchHeaderSize || len(set) < 12+int(binary.BigEndian.Uint32(set[8:])) {
			return append(out, fmt.Sprintf("%d bytes of a cut batch", len(set)))
		}
		n := 12 + int(binary.BigEndian.Uint32(set[8:]))
		out = append(out, describeBatch(set[:n])...)
		set = set[n:]
	}
	return out
}

func describeBatch(raw []byte) []any {
	var b kmsg.RecordBatch
	if err := b.ReadFrom(raw); err != nil {
		return []any{"undecodable batch: " + err.Error()}
	}
	crc := "good"
	if uint32(b.CRC) != crc32.Checksum(raw[21:], crc32.MakeTable(crc32.Castagnoli)) {
		crc = "WRONG"
	}
	out := []any{
		fmt.Sprintf(
			"batch offset=%d epoch=%d magic=%d crc=%s attributes=%#x last=%d time=%s..%s pid=%s/%d seq=%d count=%d",
			b.FirstOffset, b.PartitionLeaderEpoch, b.Magic, crc, b.Attributes, b.LastOffsetDelta,
			maskTime(b.FirstTimestamp),
			maskTime(b.MaxTimestamp), maskProducerID(b.ProducerID), b.ProducerEpoch, b.FirstSequence, b.NumRecords),
	}
	body, err := decompress(b.Attributes&7, b.Records)
	if err != nil {
		return append(out, "failed to decompress records: "+err.Error())
	}
	for range b.NumRecords {
		length, n := binary.Varint(body)
		if n <= 0 || length < 0 || int64(len(body)-n) < length {
			return append(out, "truncated records")
		}
		var r kmsg.Record
		if err := r.ReadFrom(body[:n+int(length)]); err != nil {
			return append(out, "undecodable record: "+err.Error())
		}
		body = body[n+int(length):]
		out = append(out,
			fmt.Sprintf("record +%d time+%d %s=%s %s", r.OffsetDelta, r.TimestampDelta64, formatBytes(r.Key),
				formatBytes(r.Value),
				formatHeaders(r.Headers)))
	}
	return out
}

func formatHeaders(headers []kmsg.Header) string {
	s := ""
	for _, h := range headers {
		s += h.Key + ":" + formatBytes(h.Value) + " "
	}
	return s
}

func formatBytes(b []byte) string {
	switch {
	case b == nil:
		return "null"
	case len(b) > 64:
		return fmt.Sprintf("%d bytes crc %08x", len(b), crc32.ChecksumIEEE(b))
	}
	for _, c := range b {
		if c < 0x20 || c > 0x7e {
			return "0x" + hex.EncodeToString(b)
		}
	}
	return fmt.Sprintf("%q", b)
}
