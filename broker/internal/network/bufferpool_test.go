package network

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRecycledBuffersKeepTheirSize(t *testing.T) {
	for _, size := range []int{
		smallBufferBytes, mediumBufferBytes, largeBufferBytes, 2 * largeBufferBytes, maxPooledBufferBytes, 5000,
	} {
		b := getBuffer(size)
		require.Len(t, b, size)
		putBuffer(b[:10])
		require.Len(t, getBuffer(size), size)
	}
}

func TestRecycledBufferIsPoisonedInRaceBuilds(t *testing.T) {
	b := getBuffer(smallBufferBytes)
	b[0] = 1
	putBuffer(b)
	require.Equal(t, poisonRecycled, b[0] == poisonByte)
}
