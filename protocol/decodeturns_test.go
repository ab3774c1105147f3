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

func TestZstdIsShortByItsBlocks(t *testing.T) {
	short, long := bomb(t, 1<<20).Body(), bomb(t, 5<<20).Body()
	require.True(t, isShortZstd(short))
	require.False(t, isShortZstd(long))
	require.False(t, isShortZstd(slices.Concat(short, long)), "a second frame")
	require.False(t, isShortZstd(slices.Concat([]byte("\x50\x2a\x4d\x18\x03\x00\x00\x00\xf9\xff\xff"), long)), "behind a frame that is skipped")
	for cut := range long {
		require.False(t, isShortZstd(long[:cut]))
	}
}

func TestOnlyLongBatchesWaitForLongOnes(t *testing.T) {
	ordinary := make([]byte, 100_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(ordinary)
	for codec := CodecGzip; codec <= CodecZstd; codec++ {
		t.Run(codec.String(), func(t *testing.T) {
			small, large := batchOfValue(t, codec, ordinary), batchOfValue(t, codec, make([]byte, shortBytes+1<<20)) // encoders have channels, too
			emptyPools()
			defer emptyPools()
			synctest.Test(t, func(t *testing.T) {
				defer func(usual turns) { longTurns[codec] = usual }(longTurns[codec])
				longTurns[codec] = newTurns(1)
				for range cap(longTurns[codec].taken) {
					longTurns[codec].take()
				}
				short, long := validating(small), validating(large)
				synctest.Wait()
				assert.Len(t, short, 1, "an ordinary batch waits")
				assert.Empty(t, long, "a long batch does not wait")
				longTurns[codec].end()
				require.NoError(t, errors.Join(<-short, <-long))
			})
		})
	}
}

// emptyPools keeps decoders from passing into a bubble of synctest, or out of it: a channel that was made within one ends the program elsewhere.
func emptyPools() {
	runtime.GC()
	runtime.GC() // pools keep things for one collection
}

func batchOfValue(t *testing.T, codec Codec, value []byte) []byte {
	t.Helper()
	var builder Builder
	o := NoProducer()
	o.Codec = codec
	builder.Reset(o)
	builder.Append(clientOptions().NowMs, nil, value, nil)
	b, err := builder.AppendTo(nil)
	require.NoError(t, err)
	return b
}

// validating has the outcome for a batch, when there is one.
func validating(b []byte) <-chan error {
	outcome := make(chan error, 1)
	go func() {
		_, err := Validate(b, clientOptions())
		outcome <- err
	}()
	return outcome
}
