package protocol

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
)

func defaultValidateOptions() ValidateOptions {
	return ValidateOptions{
		Topic: "T", ProduceVersion: 8, MaxMessageBytes: 1 << 20, BeforeMaxMs: math.MaxInt64, AfterMaxMs: 3_600_000,
		CompressionType: "producer", NowMs: 1_000_000,
	}
}

func TestValidateChecksBatchHeaderInKafkaOrder(t *testing.T) {
	put32 := func(pos int, v uint32) func(Batch) {
		return func(b Batch) { binary.BigEndian.PutUint32(b[pos:], v); b.SetCRC() }
	}
	all := func(fs ...func(Batch)) func(Batch) {
		return func(b Batch) {
			for _, f := range fs {
				f(b)
			}
		}
	}
	badCRC := func(b Batch) { b[len(b)-1] ^= 1 }
	control := func(b Batch) { b[attributesPos+1] |= attrControl; b.SetCRC() }
	for _, c := range []struct {
		name   string
		change func(Batch)
		want   error
	}{
		{"magic 1", func(b Batch) { b[magicPos] = 1 }, ErrInvalidRecord},
		{"magic 3", func(b Batch) { b[magicPos] = 3 }, ErrCorrupt},
		{"length 13", func(b Batch) { copy(b[lengthPos:], []byte{0, 0, 0, 13}) }, ErrCorrupt},
		{"length past the end", func(b Batch) { b[lengthPos] = 1 }, ErrInvalidRecord},
		{"base offset before checksum", all(badCRC, func(b Batch) { b.SetBaseOffset(1) }), ErrInvalidRecord},
		{"checksum before control", all(control, badCRC), ErrCorrupt},
		{"control", control, ErrInvalidRecord},
		{"negative last offset delta", put32(lastOffsetDeltaPos, math.MaxUint32), ErrInvalidRecord},
		{"count 0", all(put32(lastOffsetDeltaPos, 0), put32(recordCountPos, 0)), ErrInvalidRecord},
		{"count and delta differ", put32(recordCountPos, 3), ErrInvalidRecord},
		{"record count too high", all(put32(lastOffsetDeltaPos, 2), put32(recordCountPos, 3)), ErrInvalidRecord},
		{"record count too low", all(put32(lastOffsetDeltaPos, 0), put32(recordCountPos, 1)), ErrInvalidRecord},
		{
			"producer without sequence",
			func(b Batch) { binary.BigEndian.PutUint64(b[producerIDPos:], 5); b.SetCRC() },
			ErrInvalidRecord,
		},
		{"unknown codec", func(b Batch) { b[attributesPos+1] |= 5; b.SetCRC() }, ErrUnknownCodec},
		{"body that is not gzip", func(b Batch) { b[attributesPos+1] |= 1; b.SetCRC() }, ErrUndecodable},
		{"body that is not snappy", func(b Batch) { b[attributesPos+1] |= 2; b.SetCRC() }, ErrUndecodable},
		{"body that is not lz4", func(b Batch) { b[attributesPos+1] |= 3; b.SetCRC() }, ErrUndecodable},
		{"body that is not zstd", func(b Batch) { b[attributesPos+1] |= 4; b.SetCRC() }, ErrUndecodable},
	} {
		b := buildBatch(t, NoProducer(), "a", "b")
		c.change(b)
		_, err := Validate(b, defaultValidateOptions())
		require.ErrorIs(t, err, c.want, c.name)
		var perRecord *RecordErrors
		require.NotErrorAs(t, err, &perRecord, c.name)
	}
}

func TestValidateChecksBatchCountSizeAndCodec(t *testing.T) {
	one := buildBatch(t, NoProducer(), "a")
	for _, records := range [][]byte{nil, {}, one[:11], one[:40]} {
		_, err := Validate(records, defaultValidateOptions())
		require.ErrorIs(t, err, ErrInvalidRecord)
	}
	_, err := Validate(append(bytes.Clone(one), one...), defaultValidateOptions())
	require.ErrorIs(t, err, ErrInvalidRecord, "two batches")
	out, err := Validate(append(bytes.Clone(one), one[:50]...), defaultValidateOptions())
	require.NoError(t, err)
	require.Len(t, out, len(one), "a trailing partial batch must be discarded")

	o := defaultValidateOptions()
	o.MaxMessageBytes = int32(len(one)) - 1
	_, err = Validate(bytes.Clone(one), o)
	require.ErrorIs(t, err, ErrTooLarge)

	zo := NoProducer()
	zo.Codec = CodecZstd
	o = defaultValidateOptions()
	o.ProduceVersion = 6
	_, err = Validate(buildBatch(t, zo, "a"), o)
	require.ErrorIs(t, err, ErrUnsupportedCodec)
}

func TestValidateReportsNullKeysOnCompactedTopic(t *testing.T) {
	for codec := CodecNone; codec <= CodecZstd; codec++ {
		bo := NoProducer()
		bo.Codec = codec
		var b Builder
		b.Reset(bo)
		b.Append(1000, []byte("k"), nil, nil)
		// Larger than streamBufferSize.
		b.Append(1000, nil, bytes.Repeat([]byte("v"), 200_000), nil)
		b.Append(1000, []byte{}, nil, nil)
		records, err := b.AppendTo(nil)
		require.NoError(t, err)
		o := defaultValidateOptions()
		o.Compacted = true
		_, err = Validate(records, o)
		var e *RecordErrors
		require.ErrorAs(t, err, &e, codec.String())
		require.ErrorIs(t, err, ErrInvalidRecord)
		require.Equal(t, []RecordError{{
			1, "Compacted topic cannot accept message without key in topic partition T-0",
		}}, e.Records)
		require.Equal(t, "One or more records have been rejected due to 1 record errors in total, and only showing the first three errors at most: "+
			"[RecordError(batchIndex=1, message='Compacted topic cannot accept message without key in topic partition T-0')]", e.Message)
	}
}

func TestValidateCapsRecordErrors(t *testing.T) {
	o := NoProducer()
	o.Codec = CodecZstd
	var b Builder
	b.Reset(o)
	count := testtier.Size{Quick: 100 * maxRecordErrors, CI: 1_000_000}.Get(t)
	for range count {
		b.Append(1000, nil, nil, nil)
	}
	records, err := b.AppendTo(nil)
	require.NoError(t, err)
	rules := defaultValidateOptions()
	rules.Compacted = true
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err = Validate(records, rules)
	runtime.ReadMemStats(&after)
	var e *RecordErrors
	require.ErrorAs(t, err, &e)
	require.Len(t, e.Records, maxRecordErrors)
	require.Contains(t, e.Message, fmt.Sprintf("due to %d record errors in total", count))
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(16<<20))
}

func TestValidateChecksTimestampRangeAndType(t *testing.T) {
	b := buildBatch(t, NoProducer(), "a", "b") // The record timestamps are 1000 and 1001.
	o := defaultValidateOptions()
	o.NowMs, o.AfterMaxMs = 500, 500
	_, err := Validate(bytes.Clone(b), o)
	var e *RecordErrors
	require.ErrorAs(t, err, &e)
	require.ErrorIs(t, err, ErrInvalidTimestamp)
	require.Len(t, e.Records, 1)
	require.Equal(t, int32(1), e.Records[0].Index)
	require.True(t, strings.HasPrefix(e.Records[0].Message, "Timestamp 1001 of message with offset 1 is out of range."))

	o = defaultValidateOptions()
	o.NowMs, o.BeforeMaxMs = 2001, 1000
	_, err = Validate(bytes.Clone(b), o)
	require.ErrorIs(t, err, ErrInvalidTimestamp, "1000 is 1001 ms old")
	o.BeforeMaxMs = math.MaxInt64
	_, err = Validate(bytes.Clone(b), o)
	require.NoError(t, err)

	logAppend := bytes.Clone(b)
	Batch(logAppend).SetMaxTimestamp(true, 1001)
	o = defaultValidateOptions()
	o.LogAppendTime = true
	_, err = Validate(logAppend, o)
	require.ErrorIs(t, err, ErrInvalidTimestamp, "a producer must not claim LogAppendTime")
	out, err := Validate(bytes.Clone(b), o)
	require.NoError(t, err)
	require.True(t, Batch(out).IsLogAppendTime())
	require.Equal(t, o.NowMs, Batch(out).MaxTimestamp())
	require.True(t, Batch(out).CheckCRC())
}

func TestValidateRecomputesMaxTimestamp(t *testing.T) {
	b := buildBatch(t, NoProducer(), "a", "b")
	b.SetMaxTimestamp(false, 1<<50)
	out, err := Validate(b, defaultValidateOptions())
	require.NoError(t, err)
	require.Equal(t, int64(1001), Batch(out).MaxTimestamp())
	require.True(t, Batch(out).CheckCRC())
}

func TestValidateRecompressesToTopicCodec(t *testing.T) {
	for from := CodecNone; from <= CodecZstd; from++ {
		for to := CodecNone; to <= CodecZstd; to++ {
			bo := BuilderOptions{Codec: from, ProducerID: 4, ProducerEpoch: 1, BaseSequence: 10, Transactional: true}
			b := buildBatch(t, bo, "a", "b", "c")
			want := decodeRecords(t, b)
			o := defaultValidateOptions()
			o.CompressionType = to.String()
			if to == CodecNone {
				o.CompressionType = "uncompressed"
			}
			out, err := Validate(b, o)
			require.NoError(t, err)
			require.Equal(t, to, Batch(out).Codec())
			require.True(t, Batch(out).CheckCRC())
			require.Equal(t, len(out), Batch(out).Size())
			require.Equal(t, want, decodeRecords(t, out))
			require.Equal(t, int64(4), Batch(out).ProducerID())
			require.True(t, Batch(out).IsTransactional())
			require.Equal(t, from == to, &b[0] == &out[0],
				"the batch must be reused in place only if the codec is unchanged")
		}
	}
}

func TestValidateRewritesNonSequentialOffsets(t *testing.T) {
	b := buildBatch(t, NoProducer(), "a", "b")
	size := len(b.Body()) / 2
	b.Body()[size+3] = 2 * 5 // Set the second record's offset delta to 5 (zigzag).
	b.SetCRC()
	out, err := Validate(b, defaultValidateOptions())
	require.NoError(t, err)
	require.Equal(t, []decodedRecord{{1000, 0, "k", "a", 2}, {1001, 1, "k", "b", 2}}, decodeRecords(t, out))
}

func TestValidateAcceptsRawSnappy(t *testing.T) {
	plain := buildBatch(t, NoProducer(), "a", "b")
	raw := append(Batch(nil), plain[:BatchHeaderSize]...)
	raw = append(raw, snappy.Encode(nil, plain.Body())...)
	raw[attributesPos+1] |= byte(CodecSnappy)
	binary.BigEndian.PutUint32(raw[lengthPos:], uint32(len(raw)-LogOverhead))
	raw.SetCRC()
	out, err := Validate(raw, defaultValidateOptions())
	require.NoError(t, err)
	require.Equal(t, decodeRecords(t, plain), decodeRecords(t, out))
}

func TestValidateAcceptsInternalTxnMarkers(t *testing.T) {
	o := defaultValidateOptions()
	o.Internal, o.Compacted = true, true
	two := AppendMarker(AppendMarker(nil, 1, 0, Marker{}, 5), 2, 0, Marker{Commit: true}, 5)
	out, err := Validate(two, o)
	require.NoError(t, err)
	require.Equal(t, two, out)
	two[100] ^= 1
	_, err = Validate(two, o)
	require.ErrorIs(t, err, ErrCorrupt)
}

// zstdBomb returns a batch of about size/32000 bytes with one record whose value is size zero
// bytes.
func zstdBomb(t testing.TB, size int, options ...zstd.EOption) Batch {
	t.Helper()
	return zstdBatch(t, appendRecord(nil, 0, 0, nil, make([]byte, size), nil), options...)
}

// zstdBatch returns a zstd batch that holds one encoded record.
func zstdBatch(t testing.TB, record []byte, options ...zstd.EOption) Batch {
	t.Helper()
	encoder, err := zstd.NewWriter(nil, options...)
	require.NoError(t, err)
	defer func() { _ = encoder.Close() }()
	b := append(Batch(nil), buildBatch(t, NoProducer(), "a")[:BatchHeaderSize]...)
	b = encoder.EncodeAll(record, b)
	b[attributesPos+1] |= byte(CodecZstd)
	binary.BigEndian.PutUint32(b[lengthPos:], uint32(len(b)-LogOverhead))
	b.SetCRC()
	return b
}

func TestZstdBombUsesBoundedMemory(t *testing.T) {
	testtier.Require(t, testtier.CI)
	legal := zstdBomb(t, 100<<20, zstd.WithWindowSize(1<<20), zstd.WithSingleSegment(false))
	oversized := zstdBomb(t, MaxDecompressedBytes+1, zstd.WithWindowSize(1<<20))
	require.Less(t, len(oversized), 1<<20, "the compressed batch must be small")
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	_, err := Validate(legal, defaultValidateOptions())
	require.NoError(t, err, "a large value is valid and must not be buffered")
	_, err = Validate(oversized, defaultValidateOptions())
	require.ErrorIs(t, err, ErrTooLarge)
	runtime.ReadMemStats(&after)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(32<<20))
}

// Without a per-request budget, 100 batches of 7 KB take seconds to decompress.
func TestDecompressionBudgetIsSharedAcrossBatches(t *testing.T) {
	testtier.Require(t, testtier.CI)
	b := zstdBomb(t, 200<<20, zstd.WithWindowSize(1<<20))
	o := defaultValidateOptions()
	o.Decompression = NewDecompressionBudget(len(b))
	_, err := Validate(b, o)
	require.NoError(t, err)
	_, err = Validate(b, o)
	require.ErrorIs(t, err, ErrTooLarge)
	o.Decompression = NewDecompressionBudget(1 << 20)
	for range 5 {
		_, err := Validate(b, o)
		require.NoError(t, err, "a larger request gets a larger budget")
	}
}

// Without a limit on the number of records and headers, a 23 KB batch takes seconds to validate.
func TestValidateLimitsRecordAndHeaderCount(t *testing.T) {
	testtier.Require(t, testtier.CI)
	const bodyBytes = MaxDecompressedBytes / 10
	// Each header takes two bytes: an empty key and a null value.
	withHeaders := func(n int) []byte {
		body := binary.AppendVarint([]byte{0, 0, 0, 1, 1}, int64(n))
		body = append(body, bytes.Repeat([]byte{0, 1}, n)...)
		return append(binary.AppendVarint(nil, int64(len(body))), body...)
	}
	repeated := func(record []byte) Batch {
		n := uint32(bodyBytes / len(record))
		b := zstdBatch(t, bytes.Repeat(record, int(n)))
		binary.BigEndian.PutUint32(b[recordCountPos:], n)
		binary.BigEndian.PutUint32(b[lastOffsetDeltaPos:], n-1)
		b.SetCRC()
		return b
	}
	for name, b := range map[string]Batch{
		"records":                   repeated(withHeaders(0)),
		"headers in a large record": zstdBatch(t, withHeaders(bodyBytes/2)),
		"headers in small records":  repeated(withHeaders(1000)),
	} {
		_, err := Validate(b, defaultValidateOptions())
		if name == "records" { // This record count is within the limit.
			require.ErrorIs(t, err, errNonSequentialOffsets)
		} else {
			require.ErrorIs(t, err, ErrTooLarge, name)
		}
		all := NewDecompressionBudget(0)
		it := b.IterateSkippingPayloads(0, all)
		var r Record
		for it.Next(&r) { // Iterate only to charge the budget.
		}
		require.NoError(t, it.Err(), "batches already in a log must remain readable")
		it.Close()
		require.Less(t, all.remaining, int64(MaxDecompressedBytes-bodyBytes-MaxDecompressedBytes/2), name)
	}
}

// gzipBatch returns a gzip batch that holds one encoded record.
func gzipBatch(t testing.TB, record []byte) Batch {
	t.Helper()
	b := append(Batch(nil), buildBatch(t, NoProducer(), "a")[:BatchHeaderSize]...)
	b, err := AppendCompressed(b, CodecGzip, 0, record)
	require.NoError(t, err)
	b[attributesPos+1] |= byte(CodecGzip)
	binary.BigEndian.PutUint32(b[lengthPos:], uint32(len(b)-LogOverhead))
	b.SetCRC()
	return b
}

func TestValidateRejectsMalformedLargeRecords(t *testing.T) {
	value := make([]byte, 2*streamBufferSize)
	valid := appendRecord(nil, 0, 0, []byte("k"), value, []RecordHeader{{"h", nil}, {"", value}})
	_, err := Validate(gzipBatch(t, valid), defaultValidateOptions())
	require.NoError(t, err)
	_, err = Validate(gzipBatch(t, append(bytes.Clone(valid), 0)), defaultValidateOptions())
	require.ErrorIs(t, err, ErrInvalidRecord, "bytes after the record")
	_, err = Validate(gzipBatch(t, valid[:len(valid)-1]), defaultValidateOptions())
	require.ErrorIs(t, err, ErrInvalidRecord, "truncated record")

	frame := func(fields ...any) []byte {
		body := []byte{0, 0, 0} // Attributes, timestamp delta, offset delta.
		for _, f := range fields {
			switch f := f.(type) {
			case int:
				body = binary.AppendVarint(body, int64(f))
			case []byte:
				body = append(body, f...)
			}
		}
		return append(binary.AppendVarint(nil, int64(len(body))), body...)
	}
	for name, record := range map[string][]byte{
		"value past the record's end": frame(-1, len(value)+1, value, 0),
		"bytes after the headers":     frame(-1, len(value), value, 0, []byte{0}),
		"negative header count":       frame(-1, len(value), value, -1),
		"too many headers":            frame(-1, len(value), value, math.MaxInt32),
		"header without key":          frame(-1, len(value), value, 1, -1, 0),
		"header past the end":         frame(-1, len(value), value, 1, 5, 0),
	} {
		_, err := Validate(gzipBatch(t, record), defaultValidateOptions())
		require.ErrorIs(t, err, ErrInvalidRecord, name)
	}
	o := defaultValidateOptions()
	o.Compacted = true
	_, err = Validate(gzipBatch(t, frame(-1, len(value), value, 0)), o)
	var e *RecordErrors
	require.ErrorAs(t, err, &e, "no key")
	_, err = Validate(gzipBatch(t, frame(len(value), value, -1, 0)), o)
	require.NoError(t, err)
}

func TestLargeWindowZstdOutputIsLimited(t *testing.T) {
	b := zstdBomb(t, 20<<20, zstd.WithWindowSize(32<<20), zstd.WithSingleSegment(true))
	_, err := Validate(b, defaultValidateOptions())
	require.NoError(t, err)
	b = zstdBomb(t, zstdMaxOneShotBytes+1, zstd.WithWindowSize(32<<20), zstd.WithSingleSegment(true))
	_, err = Validate(b, defaultValidateOptions())
	require.ErrorIs(t, err, ErrTooLarge)
}

func TestSnappyLengthIsCheckedBeforeAllocation(t *testing.T) {
	testtier.Require(t, testtier.CI)
	plain := buildBatch(t, NoProducer(), "a")
	b := append(Batch(nil), plain[:BatchHeaderSize]...)
	b = append(b, 0xff, 0xff, 0xff, 0x7f, 1, 2, 3) // Declares a decompressed size of 256 MiB.
	b[attributesPos+1] |= byte(CodecSnappy)
	binary.BigEndian.PutUint32(b[lengthPos:], uint32(len(b)-LogOverhead))
	b.SetCRC()
	allocated := testing.Benchmark(func(tb *testing.B) {
		for range tb.N {
			_, err := Validate(bytes.Clone(b), defaultValidateOptions())
			require.ErrorIs(tb, err, ErrUndecodable)
		}
	}).AllocedBytesPerOp()
	require.Less(t, allocated, int64(1<<20))
}

// FuzzValidate checks that Validate never panics or hangs, and that accepted batches have a valid
// CRC and are readable.
func FuzzValidate(f *testing.F) {
	for codec := CodecNone; codec <= CodecZstd; codec++ {
		o := NoProducer()
		o.Codec = codec
		f.Add([]byte(buildBatch(f, o, "a", "b")), uint8(codec))
	}
	f.Add(AppendMarker(nil, 1, 1, Marker{}, 1), uint8(64))
	f.Fuzz(func(t *testing.T, records []byte, rules uint8) {
		// Fix the CRC so that the input reaches the later checks.
		if len(records) >= BatchHeaderSize {
			size := min(max(frameSize(records), BatchHeaderSize), int64(len(records)))
			Batch(records[:size]).SetCRC()
		}
		o := defaultValidateOptions()
		o.Compacted, o.LogAppendTime, o.Internal = rules&8 != 0, rules&16 != 0, rules&64 != 0
		if rules&32 != 0 {
			o.CompressionType = Codec(rules & 7).String()
		}
		start := time.Now()
		out, err := Validate(records, o)
		require.Less(t, time.Since(start), 20*time.Second)
		if err != nil {
			require.Nil(t, out)
			return
		}
		b, _, err := NextBatch(out)
		require.NoError(t, err)
		require.True(t, b.CheckCRC())
		if !o.Internal {
			require.Len(t, decodeRecords(t, b), int(b.Count()))
		}
	})
}

func BenchmarkIterateSmallRecords(b *testing.B) {
	batch := buildBatch(b, NoProducer(), make([]string, 10_000)...)
	b.ReportAllocs()
	for range b.N {
		it := batch.Iterate()
		var r Record
		for it.Next(&r) {
		}
		it.Close()
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/10_000, "ns/record")
}

func BenchmarkValidate(b *testing.B) {
	for codec := CodecNone; codec <= CodecZstd; codec++ {
		b.Run(codec.String(), func(b *testing.B) {
			o := NoProducer()
			o.Codec = codec
			values := make([]string, 16)
			for i := range values {
				values[i] = strings.Repeat("value of a record, ", 50) + time.Duration(i).String()
			}
			batch := buildBatch(b, o, values...)
			b.SetBytes(int64(len(batch)))
			b.ReportAllocs()
			for range b.N {
				if _, err := Validate(batch, defaultValidateOptions()); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkIterateKilobyteRecords walks what a producer of 1 KB records sends: lengths of two
// bytes.
func BenchmarkIterateKilobyteRecords(b *testing.B) {
	values := make([]string, 1000)
	for i := range values {
		values[i] = strings.Repeat("x", 1024)
	}
	batch := buildBatch(b, NoProducer(), values...)
	for range b.N {
		it := batch.Iterate()
		var r Record
		for it.Next(&r) {
		}
		it.Close()
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/1000, "ns/record")
}
