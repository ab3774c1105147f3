package protocol

import (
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
	out, _, err := AppendRetained(nil, batch, func(int) bool { return true }, NoDeleteHorizon, 0, nil)
	runtime.ReadMemStats(&after)
	require.NoError(t, err)
	require.Equal(t, batch, out)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(10*len(batch)))
}
