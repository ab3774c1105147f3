package protocol

import (
	"errors"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestZstdOutputSizeIsEstimatedFromBlockHeaders(t *testing.T) {
	short, long := zstdBomb(t, 1<<20).Body(), zstdBomb(t, 5<<20).Body()
	require.True(t, zstdHasSmallOutput(short))
	require.False(t, zstdHasSmallOutput(long))
	require.False(t, zstdHasSmallOutput(slices.Concat(short, long)), "large second frame")
	require.False(t, zstdHasSmallOutput(slices.Concat([]byte("\x50\x2a\x4d\x18\x03\x00\x00\x00\xf9\xff\xff"), long)),
		"large frame after a skippable frame")
	for length := range long {
		require.False(t, zstdHasSmallOutput(long[:length]))
	}
}

func TestLargeBatchDecompressionDoesNotBlockSmallBatches(t *testing.T) {
	ordinary := make([]byte, 100_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(ordinary)
	for codec := CodecGzip; codec <= CodecZstd; codec++ {
		t.Run(codec.String(), func(t *testing.T) {
			// Encode outside the synctest bubble, because pooled encoders hold channels.
			small := singleValueBatch(t, codec, ordinary)
			large := singleValueBatch(t, codec, make([]byte, maxSmallOutputBytes+1<<20))
			drainSyncPools()
			defer drainSyncPools()
			synctest.Test(t, func(t *testing.T) {
				defer func(original countingSemaphore) { largeBatchSemaphores[codec] = original }(
					largeBatchSemaphores[codec],
				)
				largeBatchSemaphores[codec] = newCountingSemaphore(1)
				for range cap(largeBatchSemaphores[codec].permits) {
					largeBatchSemaphores[codec].acquire()
				}
				short, long := validateAsync(small), validateAsync(large)
				synctest.Wait()
				assert.Len(t, short, 1, "a small batch must not block")
				assert.Empty(t, long, "a large batch must wait for a permit")
				largeBatchSemaphores[codec].release()
				require.NoError(t, errors.Join(<-short, <-long))
			})
		})
	}
}

// drainSyncPools keeps pooled decoders from crossing a synctest bubble boundary. Using a bubble's
// channel outside the bubble is a fatal error.
func drainSyncPools() {
	runtime.GC()
	runtime.GC() // Pooled items survive one GC cycle.
}

func singleValueBatch(t *testing.T, codec Codec, value []byte) []byte {
	t.Helper()
	var builder Builder
	o := NoProducer()
	o.Codec = codec
	builder.Reset(o)
	builder.Append(defaultValidateOptions().NowMs, nil, value, nil)
	b, err := builder.AppendTo(nil)
	require.NoError(t, err)
	return b
}

// validateAsync runs Validate in a goroutine and returns a channel for its result.
func validateAsync(b []byte) <-chan error {
	outcome := make(chan error, 1)
	go func() {
		_, err := Validate(b, defaultValidateOptions())
		outcome <- err
	}()
	return outcome
}
