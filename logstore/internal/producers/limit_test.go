package producers

import (
	"log/slog"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/membudget"
	"minikafka/internal/testutil/clocktest"
	"minikafka/logstore/internal/layout"
)

func TestProducerLimitFitsOrdinaryWorkloadInMeasuredMemory(t *testing.T) {
	const producers, partitions = 200, 400
	heap := func() int64 {
		var stats runtime.MemStats
		// A sync.Pool frees the buffers of earlier tests only in the second collection.
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	limit := newTestLimit(460 << 20) // A 512 MiB container.
	states := make([]*State, partitions)
	before := heap()
	for i := range states {
		states[i] = NewState(time.Hour)
		states[i].limit = limit
		states[i].RecordWrite(1, 1000)
	}
	for id := range int64(producers) {
		b := producerBatch(t, id, 0, 0, false)
		for _, s := range states {
			require.NoError(t, s.validateBatch(b, AppendOptions{}))
			s.applyBatch(b)
		}
	}
	accounted := limit.account.Used()
	require.InEpsilon(t, accounted, heap()-before, 0.15)
	for _, s := range states {
		s.RemoveExpired(time.Now().UnixMilli())
	}
	require.Less(t, heap()-before, accounted/20)
	runtime.KeepAlive(states)
}

func newTestLimit(budget membudget.Budget) *Limit {
	account := membudget.NewPool(budget, nil).Account(membudget.Producers)
	return NewLimit(account, 0, clocktest.NewManual(time.Unix(1_700_000_000, 0)), slog.New(slog.DiscardHandler))
}

func TestReleaseReturnsAllMemoryToLimit(t *testing.T) {
	limit := newTestLimit(1 << 20)
	s := NewState(time.Hour)
	s.SetLimit(limit, layout.TopicPartition{Topic: "t"})
	for id := range int64(minRetainedProducers + 1) {
		s.applyBatch(producerBatch(t, id, 0, 0, false))
	}
	require.EqualValues(t, s.Count()*producerEntryBytes, limit.account.Used())
	require.EqualValues(t, 1, limit.largeLogs.Load())
	for range 2 { // A replaced future log is released again when its files are closed.
		s.Release()
		require.Zero(t, limit.account.Used())
		require.Zero(t, limit.largeLogs.Load())
	}
}
