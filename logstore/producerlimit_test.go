package logstore

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestProducerLimitEvictsOneOffProducersOfFloodedLog(t *testing.T) {
	const maxEntries, steady, inTransaction = 1000, 1, 2
	limit := newProducerLimit(maxEntries*producerEntryBytes, slog.New(slog.DiscardHandler))
	flooded, other := newProducerState(time.Hour), newProducerState(time.Hour)
	flooded.limit, other.limit = limit, limit
	flooded.getOrCreateEntry(steady).count = 2
	flooded.getOrCreateEntry(inTransaction).TxnFirstOffset = 0
	for id := range int64(10 * maxEntries) {
		flooded.getOrCreateEntry(10 + id).addBatch(batchMetadata{LastOffset: 10 + id})
		require.LessOrEqual(t, len(flooded.byID), maxEntries)
	}
	require.Contains(t, flooded.byID, int64(steady))
	require.Contains(t, flooded.byID, int64(inTransaction))
	for id := range int64(maxEntries / 2) {
		other.getOrCreateEntry(id)
	}
	require.Len(t, other.byID, maxEntries/2, "a log within its share must keep its producers")
	flooded.reset()
	require.EqualValues(t, maxEntries/2, limit.entries.Load())
}
