package protocol

import (
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

// An empty header takes two bytes in a record but 40 as a RecordHeader, and a batch of a few
// kilobytes can decompress to millions of them.
func TestAppendRetainedDoesNotAllocatePerHeader(t *testing.T) {
	var b Builder
	b.Reset(NoProducer())
	b.Append(1000, []byte("key"), nil, make([]RecordHeader, 200_000))
	batch, err := b.AppendTo(nil)
	require.NoError(t, err)

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	out, err := AppendRetained(nil, batch, func(int) bool { return true }, NoDeleteHorizon, 0, 0)
	runtime.ReadMemStats(&after)
	require.NoError(t, err)
	require.Equal(t, batch, out)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(10*len(batch)))
}

func TestAppendRetainedEnforcesGrowthLimit(t *testing.T) {
	value := make([]byte, 300_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	keepAll := func(int) bool { return true }
	for codec := CodecNone; codec <= CodecZstd; codec++ {
		var b Builder
		b.Reset(BuilderOptions{Codec: codec})
		b.Append(1000, []byte("key"), value, nil)
		batch, err := b.AppendTo(nil)
		require.NoError(t, err)
		for _, maxGrowth := range []int{-200_000, -1000} { // Fails in Write and in Close.
			out, err := AppendRetained([]byte("prefix"), batch, keepAll, NoDeleteHorizon, 0, maxGrowth)
			require.ErrorIs(t, err, ErrTooLarge, codec)
			require.Equal(t, "prefix", string(out))

			out, err = AppendRetained(nil, batch, keepAll, NoDeleteHorizon, 0, 1000)
			require.NoError(t, err, "the pooled %s compressor must be reusable", codec)
			it := Batch(out).Iterate()
			var r Record
			require.True(t, it.Next(&r), codec)
			require.Equal(t, value, r.Value)
			it.Close()
		}
	}
}
