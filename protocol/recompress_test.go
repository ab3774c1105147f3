package protocol

import (
	"bytes"
	"runtime"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
)

// The test measures total allocations, so that short-lived garbage counts too.
func TestRecompressionUsesBoundedMemory(t *testing.T) {
	testtier.Require(t, testtier.CI)
	const size = 64 << 20
	limit := uint64(size / 3)
	if testtier.RaceEnabled {
		limit = size * 2 // sync.Pool drops items at random under the race detector.
	}
	for _, delta := range []int32{0, 1} {
		original := zstdBatch(t, appendRecord(nil, 0, delta, nil, make([]byte, size), nil), zstd.WithWindowSize(1<<20))
		require.Less(t, len(original), 32<<10)
		for _, codec := range []string{"producer", "zstd", "lz4", "snappy", "gzip", "none"} {
			o := defaultValidateOptions()
			o.CompressionType, o.MaxMessageBytes = codec, 1<<20
			b := bytes.Clone(original)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			_, err := Validate(b, o)
			runtime.ReadMemStats(&after)
			require.Less(t, after.TotalAlloc-before.TotalAlloc, limit, "%s, offset delta %d", codec, delta)
			switch {
			case codec == "none" || codec == "snappy":
				require.ErrorIs(t, err, ErrTooLarge, "the recompressed batch exceeds max.message.bytes")
			case delta == 0 || codec == "lz4" || codec == "gzip":
				require.NoError(t, err, codec)
			default:
				require.ErrorIs(t, err, ErrUndecodable,
					"%s: like Kafka, do not rebuild a batch with an unchanged codec", codec)
			}
		}
	}
}

// The test covers every pair of source and target codecs.
func TestRecompressPreservesRecords(t *testing.T) {
	var builder Builder
	for from := CodecNone; from <= CodecZstd; from++ {
		builder.Reset(BuilderOptions{
			Codec:         from,
			ProducerID:    NoProducerID,
			ProducerEpoch: NoProducerEpoch,
			BaseSequence:  NoSequence,
		})
		step := testtier.Size{Quick: 23, CI: 1}.Get(t)
		for i := 0; i < 300; i += step {
			builder.Append(int64(1000+i), []byte{byte(i)}, bytes.Repeat([]byte{byte(i)}, i*i), []RecordHeader{
				{"h", nil},
				{"i", []byte("v")},
			})
		}
		b, err := builder.AppendTo(nil)
		require.NoError(t, err)
		want := decodeRecords(t, b)
		for target := CodecNone; target <= CodecZstd; target++ {
			o := defaultValidateOptions()
			o.MaxMessageBytes = 16 << 20
			out, err := recompress(bytes.Clone(b), target, &o)
			require.NoError(t, err)
			require.Equal(t, target, out.Codec())
			require.True(t, out.CheckCRC())
			require.Equal(t, want, decodeRecords(t, out), "%s to %s", from, target)
		}
	}
}
