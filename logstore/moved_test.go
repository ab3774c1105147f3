package logstore

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/clock"
	"minikafka/internal/vfs"
	"minikafka/protocol"
)

// TestTimeThatIsMovedMakesNewRecordsNoOlder: producers date their records by the machine's time, also when a test has moved the
// broker's far ahead. Retention, compaction and what is known of producers count from when a record was made.
func TestTimeThatIsMovedMakesNewRecordsNoOlder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		moved := clock.NewMovable()
		s, err := testStore(t, vfs.NewMem(), Options{Clock: moved, Cleaner: CleanerConfig{Disabled: true}})
		require.NoError(t, err)
		l, err := s.Create(crashTP, UUID{1}, Config{
			CleanupDelete: true, CleanupCompact: true, RetentionBytes: -1, RetentionMs: 7 * day, ProducerIDExpiration: day, MinCompactionLagMs: day,
		})
		require.NoError(t, err)
		produce := func(sequence int32) {
			var b protocol.Builder
			b.Reset(protocol.BuilderOptions{ProducerID: 1, BaseSequence: sequence})
			b.Append(time.Now().UnixMilli(), []byte("key"), []byte("value"), nil)
			batch, err := b.AppendTo(nil)
			require.NoError(t, err)
			_, err = l.Append(batch, 0, OriginClient, -1)
			require.NoError(t, err)
			l.SetHighWatermark(l.LogEndOffset())
		}
		produce(0)
		moved.Advance(8 * day)
		s.deleteOldSegments()
		require.EqualValues(t, 1, l.LogStartOffset(), "it is older than a week")
		require.Empty(t, l.producers.activeProducers(), "it was silent for a day")

		produce(1)
		l.appendMu.Lock()
		require.NoError(t, l.roll(l.LogEndOffset()))
		l.appendMu.Unlock()
		moved.Advance(time.Hour)
		s.deleteOldSegments()
		require.EqualValues(t, 1, l.LogStartOffset(), "it is an hour old")
		require.Len(t, l.producers.activeProducers(), 1)
		c, err := l.cleanableRange(moved.Now())
		require.NoError(t, err)
		require.Zero(t, c.cleanableBytes, "min.compaction.lag.ms is a day")
		moved.Advance(day)
		c, err = l.cleanableRange(moved.Now())
		require.NoError(t, err)
		require.NotZero(t, c.cleanableBytes)
		moved.Advance(7 * day)
		s.deleteOldSegments()
		require.EqualValues(t, 2, l.LogStartOffset())
		require.NoError(t, s.Close(1))
	})
}
