package logstore

import (
	"bytes"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
	"minikafka/protocol"
)

// A few kilobytes in the log can decompress to 256 MiB.
func TestCompactionDoesNotBufferDecompressedRecords(t *testing.T) {
	testtier.Require(t, testtier.CI)
	testtier.NoRace(t)
	// Pooled decoders are lost in a garbage collection or when the goroutine changes processors.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	large := make([]byte, 8<<20)
	for codec := protocol.CodecGzip; codec <= protocol.CodecZstd; codec++ {
		t.Run(codec.String(), func(t *testing.T) {
			o := protocol.NoProducer()
			o.Codec = codec
			var b protocol.Builder
			b.Reset(o)
			b.Append(1, large, []byte("superseded"), nil)
			b.Append(2, large, nil, nil)
			b.Append(3, large[1:], large, []protocol.RecordHeader{{Key: "h", Value: large}})
			batch, err := b.AppendTo(nil)
			require.NoError(t, err)
			w := newDirtyLog(t, batch, "a")

			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			cleanNow(t, w.s, w.l, 1<<20)
			runtime.ReadMemStats(&after)
			if !testtier.RaceEnabled { // sync.Pool drops items at random under the race detector.
				// The cleaner does buffer the compressed input and output, which are large for snappy.
				require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(32<<20+16*len(batch)))
			}

			require.NoError(t, w.l.Batches(0, 1, func(b protocol.Batch) error {
				require.EqualValues(t, 2, b.Count())
				it := b.Iterate()
				defer it.Close()
				var r protocol.Record
				require.True(t, it.Next(&r) && bytes.Equal(r.Key, large) && r.Value == nil,
					"tombstone must be retained")
				require.True(t, it.Next(&r) && bytes.Equal(r.Value, large), "value must be retained")
				require.True(t, bytes.Equal(r.Headers(nil)[0].Value, large), "header must be retained")
				return it.Err()
			}))
		})
	}
}
