package logstore

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/protocol"
)

// Records after the last mapped key must stay dirty. Otherwise older records with their keys would
// never be removed.
func TestCompactionResumesWhenOffsetMapFillsMidBatch(t *testing.T) {
	w := newCompactionHarness(t, 1)
	config := compactConfig()
	config.SegmentBytes = 1 << 20
	w.l.SetConfig(config)
	const keys, batches = 3000, 3 // More keys than the smallest offset map can hold.
	for range batches {
		var b protocol.Builder
		b.Reset(protocol.NoProducer())
		for k := range keys {
			b.Append(w.clock.Now().UnixMilli(), fmt.Append(nil, k), []byte("v"), nil)
		}
		batch, err := b.AppendTo(nil)
		require.NoError(t, err)
		_, err = w.l.Append(batch, 0, OriginClient, -1)
		require.NoError(t, err)
		require.NoError(t, w.l.roll(w.l.LogEndOffset()))
	}
	w.l.SetHighWatermark(w.l.LogEndOffset())
	midBatchStops := 0
	for cleaned := int64(0); cleaned < keys*batches; {
		_, result := cleanNow(t, w.s, w.l, 0)
		require.Less(t, result.Keys, keys)
		require.Equal(t, cleaned+int64(result.Keys), result.To,
			"no offset may be skipped, since keys in a batch are distinct")
		if cleaned = w.l.cleanedTo.Load(); cleaned%keys != 0 {
			midBatchStops++
		}
	}
	require.GreaterOrEqual(t, midBatchStops, batches)
	var offsets []int64
	for _, b := range readAll(t, w.l) {
		it := b.Iterate()
		var r protocol.Record
		for it.Next(&r) {
			offsets = append(offsets, b.BaseOffset()+int64(r.OffsetDelta))
		}
		it.Close()
	}
	require.Len(t, offsets, keys)
	require.EqualValues(t, keys*(batches-1), offsets[0], "only the latest record of each key must remain")
	require.NoError(t, w.s.Close(1))
}
