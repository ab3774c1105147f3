package recordreader

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/protocol"
)

func buildBatch(t *testing.T, offset int64, codec protocol.Codec, count int, value []byte) []byte {
	opts := protocol.NoProducer()
	opts.BaseOffset, opts.Codec = offset, codec
	var b protocol.Builder
	b.Reset(opts)
	for range count {
		b.Append(1, nil, value, nil)
	}
	batch, err := b.AppendTo(nil)
	require.NoError(t, err)
	return batch
}

// parse returns the offsets of each chunk that has records.
func parse(t *testing.T, s segment) (chunks [][]int64, err error) { return parseWithin(t, s, Limits{}) }

func parseWithin(t *testing.T, s segment, limits Limits) (chunks [][]int64, err error) {
	p := newParser(&Reader{ReadCommitted: true, Limits: limits}, []Range{{Topic: "orders"}})
	segments := make(chan segment, 1)
	segments <- s
	close(segments)
	go func() {
		defer close(p.full)
		err = p.run(t.Context(), segments)
	}()
	for b := range p.full {
		var offsets []int64
		for _, r := range b.Records {
			offsets = append(offsets, r.Offset)
		}
		if len(offsets) > 0 {
			require.Equal(t, offsets[len(offsets)-1]+1, b.Next)
			chunks = append(chunks, offsets)
		}
		p.free <- b
	}
	return chunks, err
}

func TestParserSplitsCompressedBatchIntoBoundedChunks(t *testing.T) {
	large := buildBatch(t, 0, protocol.CodecZstd, 6, make([]byte, chunkBytes/2))
	chunks, err := parse(t, segment{from: 1, to: 6, batches: large})
	require.NoError(t, err)
	require.Equal(t, [][]int64{{1, 2}, {3, 4}, {5}}, chunks)

	tiny := buildBatch(t, 0, protocol.CodecZstd, 2*chunkRecords, nil)
	chunks, err = parse(t, segment{to: 2 * chunkRecords, batches: tiny})
	require.NoError(t, err)
	require.Len(t, chunks, 2)
}

func TestParserYieldsRecordsBeforeCorruptBatch(t *testing.T) {
	batches := slices.Concat(buildBatch(t, 0, protocol.CodecNone, 2, nil), buildBatch(t, 2, protocol.CodecNone, 1, nil))
	batches[len(batches)-1]++
	chunks, err := parse(t, segment{to: 3, batches: batches})
	require.EqualError(t, err, "failed to read orders-0 at offset 2: the checksum of the batch does not match")
	require.Equal(t, [][]int64{{0, 1}}, chunks)
}

func TestLimitsRejectLargeBatchesAndManyHeaders(t *testing.T) {
	limits := Limits{BatchBytes: 10_000}
	for codec := protocol.CodecGzip; codec <= protocol.CodecZstd; codec++ {
		batches := slices.Concat(
			buildBatch(t, 0, codec, 2, make([]byte, 4000)), buildBatch(t, 2, codec, 3, make([]byte, 4000)))
		chunks, err := parseWithin(t, segment{to: 5, batches: batches}, limits)
		require.Equal(t, [][]int64{{0, 1}}, chunks, codec)
		require.ErrorIs(t, err, protocol.ErrTooLarge, codec)
		batch, _ := errors.AsType[*BatchError](err)
		require.Equal(t, []int64{2, 5}, []int64{batch.First, batch.Next}, codec)
	}

	var b protocol.Builder
	b.Reset(protocol.NoProducer())
	b.Append(1, nil, nil, make([]protocol.RecordHeader, 1000))
	batch, err := b.AppendTo(nil)
	require.NoError(t, err)
	_, err = parseWithin(t, segment{to: 1, batches: batch}, limits)
	require.ErrorIs(t, err, protocol.ErrTooLarge)
}

func TestLegacyMessagesAreRead(t *testing.T) {
	var data []byte
	for offset := range int64(3) {
		raw := (&kmsg.MessageV1{Offset: offset, Magic: 1, Value: []byte("old")}).AppendTo(nil)
		binary.BigEndian.PutUint32(raw[8:], uint32(len(raw)-protocol.LogOverhead))
		binary.BigEndian.PutUint32(raw[12:], crc32.ChecksumIEEE(raw[magicPosition:]))
		data = append(data, raw...)
	}
	data = append(data, buildBatch(t, 3, protocol.CodecNone, 1, nil)...)
	found, err := measureBatches(append(slices.Clone(data), data[:20]...), 1, 10)
	require.NoError(t, err)
	require.Equal(t, extent{bytes: len(data), count: 4, first: 0, next: 4}, found)
	chunks, err := parse(t, segment{from: 1, to: 4, batches: data})
	require.NoError(t, err)
	require.Equal(t, [][]int64{{1, 2, 3}}, chunks)
}

func TestEmptyResponseEndsRangeOnlyIfNoRecordCanRemain(t *testing.T) {
	partial := buildBatch(t, 5, protocol.CodecNone, 1, nil)[:30]
	for name, c := range map[string]struct {
		highWatermark, lastStable  int64
		batches                    []byte
		isFirst, isDone, isBlocked bool
		err                        string
	}{
		"full response":    {highWatermark: 9, lastStable: 9, batches: partial},
		"empty":            {highWatermark: 9, lastStable: 9, isFirst: true, err: "returns no records"},
		"open transaction": {highWatermark: 9, lastStable: 5, isDone: true, isBlocked: true},
		"new leader":       {highWatermark: 5, lastStable: 5, isFirst: true, err: kerr.OffsetNotAvailable.Message},
		"partial batch":    {highWatermark: 9, lastStable: 9, batches: partial, isFirst: true, err: "only a part"},
	} {
		f := newFetcher(&Reader{ReadCommitted: true}, []Range{{Start: 5, End: 9}})
		err := f.addSegment(0, &kmsg.FetchResponseTopicPartition{
			HighWatermark: c.highWatermark, LastStableOffset: c.lastStable, RecordBatches: c.batches,
		}, c.isFirst, len(c.batches))
		if c.err == "" {
			require.NoError(t, err, name)
		} else {
			require.ErrorContains(t, err, c.err, name)
		}
		cursor := f.cursors[0]
		require.Equal(t, c.isDone && !c.isBlocked, cursor.Start != 5, name)
		require.Equal(t, c.isDone, cursor.Start >= cursor.End, name)
		require.Equal(t, c.isBlocked, len(cursor.fetched) > 0 && cursor.fetched[0].isBlocked, name)
	}
}
