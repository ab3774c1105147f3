package protocol

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
)

// compressibleBatch returns a batch that compresses better at higher compression levels.
func compressibleBatch(t testing.TB) Batch {
	t.Helper()
	r := rand.New(rand.NewPCG(1, 2))
	var b Builder
	b.Reset(NoProducer())
	for range 200 {
		var value []byte
		for range 60 {
			value = fmt.Appendf(value, "word%d ", r.IntN(300))
		}
		b.Append(1000, nil, value, nil)
	}
	out, err := b.AppendTo(nil)
	require.NoError(t, err)
	return out
}

// The tested levels span Kafka's valid range for each codec.
func TestRecompressionUsesTopicCompressionLevel(t *testing.T) {
	original := compressibleBatch(t)
	for _, c := range []struct {
		codec  string
		levels []int32
		// bestLevel must produce smaller output than fastLevel.
		fastLevel, bestLevel int32
	}{
		{"gzip", []int32{-1, 1, 2, 3, 4, 5, 6, 7, 8, 9}, 1, 9},
		// As in Kafka, level 9 selects the fast compressor.
		{"lz4", []int32{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 17}, 9, 17},
		{"zstd", []int32{-131072, -1, 0, 1, 3, 6, 10, 22}, 1, 22},
	} {
		size := map[int32]int{}
		for _, level := range c.levels {
			o := defaultValidateOptions()
			o.CompressionType, o.CompressionLevel = c.codec, level
			out, err := Validate(append(Batch(nil), original...), o)
			require.NoError(t, err, "%s %d", c.codec, level)
			require.Equal(t, c.codec, Batch(out).Codec().String())
			require.Equal(t, recordValues(t, original), recordValues(t, out))
			size[level] = len(out)
		}
		require.Less(t, size[c.bestLevel], size[c.fastLevel], "%s: %v", c.codec, size)
		def := defaultValidateOptions()
		def.CompressionType = c.codec
		out, err := Validate(append(Batch(nil), original...), def)
		require.NoError(t, err)
		require.Equal(t, size[map[string]int32{"gzip": -1, "lz4": 9, "zstd": 3}[c.codec]], len(out),
			"Kafka's default level")
	}
}

func recordValues(t testing.TB, b Batch) (values []string) {
	t.Helper()
	it := b.Iterate()
	defer it.Close()
	var r Record
	for it.Next(&r) {
		values = append(values, string(r.Value))
	}
	require.NoError(t, it.Err())
	return values
}

// max.decompressed.message.bytes limits a record's body, and Kafka enforces it only during
// decompression.
func TestRecordSizeLimitAppliesOnlyToCompressedBatches(t *testing.T) {
	o := defaultValidateOptions()
	record := appendRecord(nil, 0, 0, nil, make([]byte, 1000), nil)
	body := int32(len(record) - 2) // Exclude the two-byte length prefix.
	o.MaxDecompressedBytes = body
	_, err := Validate(gzipBatch(t, record), o)
	require.NoError(t, err)
	o.MaxDecompressedBytes = body - 1
	_, err = Validate(gzipBatch(t, record), o)
	require.ErrorIs(t, err, ErrInvalidRecord)
	require.ErrorIs(t, err, ErrRecordSize)
	require.ErrorContains(t, err, fmt.Sprintf("%d exceeds the configured maximum record size of %d", body, body-1))
	_, err = Validate(buildBatch(t, NoProducer(), string(make([]byte, 1000))), o)
	require.NoError(t, err, "an uncompressed batch is bounded by max.message.bytes")
}

// The compression bomb limit must grow with the topic's max.decompressed.message.bytes.
func TestTopicRecordSizeLimitRaisesDecompressionLimit(t *testing.T) {
	testtier.Require(t, testtier.CI)
	large := zstdBomb(t, MaxDecompressedBytes+1, zstd.WithWindowSize(1<<20))
	o := defaultValidateOptions()
	_, err := Validate(large, o)
	require.ErrorIs(t, err, ErrTooLarge)
	o.MaxDecompressedBytes = MaxDecompressedBytes + 100
	_, err = Validate(large, o)
	require.NoError(t, err)
}
