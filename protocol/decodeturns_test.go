package protocol

import (
	"slices"
	"testing"
	"time"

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

func TestLongBatchesOfEveryCodecTakeTurns(t *testing.T) {
	for codec := CodecGzip; codec <= CodecZstd; codec++ {
		for zeros, long := range map[int]int{1000: 0, shortBytes + 1<<20: 1} {
			var builder Builder
			builder.Reset(BuilderOptions{Codec: codec})
			builder.Append(0, nil, make([]byte, zeros), nil)
			b, err := builder.AppendTo(nil)
			require.NoError(t, err)
			done := shareDecoding(b)
			taken := len(longTurns[codec].taken)
			done()
			require.Equal(t, long, taken, "%d bytes in %v", zeros, codec)
			require.Empty(t, longTurns[codec].taken)
		}
	}
}

func TestShortZstdBatchDoesNotWaitForLongOnes(t *testing.T) {
	for range cap(longTurns[CodecZstd].taken) {
		t.Cleanup(longTurns[CodecZstd].take())
	}
	b, validated := bomb(t, 1000), make(chan error, 1)
	go func() {
		_, err := Validate(b, clientOptions())
		validated <- err
	}()
	select {
	case err := <-validated:
		require.NoError(t, err)
	case <-time.After(30 * time.Second):
		t.Fatal("it waits")
	}
}
