package network

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Small responses and the newest large response are never evicted.
func TestUnreadLargeResponsesAreEvictedOldestFirst(t *testing.T) {
	for _, size := range []int{mediumBufferBytes, largeBufferBytes} {
		requireOldestEvicted(t, size)
	}
}

func requireOldestEvicted(t *testing.T, size int) {
	t.Helper()
	tracker := slowReaderTracker{limit: 3 * size}
	evicted := make(chan int, 10)
	var nested func(n int)
	nested = func(n int) { // Nesting keeps all writes in progress at the same time.
		if n == 6 {
			return
		}
		_ = tracker.trackWrite(size, new(atomic.Int64), func(err error) {
			require.ErrorIs(t, err, errSlowReader)
			evicted <- n
		}, func() error {
			require.NoError(t, tracker.trackWrite(
				100, nil, func(error) { t.Error("small response was evicted") }, func() error { return nil },
			))
			nested(n + 1)
			return nil
		})
	}
	nested(0)
	close(evicted)
	order := []int{}
	for n := range evicted {
		order = append(order, n)
	}
	require.Equal(t, []int{0, 1, 2}, order)
	require.Zero(t, tracker.bytes)
	require.Empty(t, tracker.writes)
}

// After a broker starts, hundreds of clients request all metadata and saturate the network. Evicted
// clients retry, and all must eventually succeed.
func TestLargeResponsesCompleteOnSaturatedNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clients, concurrent, perSecond = 40, 8, 4
		tracker, reading := slowReaderTracker{limit: concurrent * mediumBufferBytes}, atomic.Int64{}
		read := func(ctx context.Context) error {
			sent := atomic.Int64{}
			ctx, evict := context.WithCancelCause(ctx)
			defer evict(nil)
			return tracker.trackWrite(mediumBufferBytes, &sent, evict, func() error {
				reading.Add(1)
				defer reading.Add(-1)
				for sent.Load() < mediumBufferBytes && ctx.Err() == nil {
					time.Sleep(10 * time.Millisecond)
					sent.Add(mediumBufferBytes * perSecond / 100 / reading.Load())
				}
				return ctx.Err()
			})
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var all sync.WaitGroup
		for i := range clients {
			all.Go(func() {
				for time.Sleep(time.Duration(i) * 25 * time.Millisecond); read(ctx) != nil && ctx.Err() == nil; {
					time.Sleep(time.Second)
				}
			})
		}
		all.Wait()
		require.NoError(t, ctx.Err())
	})
}

func TestStalledReaderIsEvictedBeforeActiveReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := slowReaderTracker{limit: 3 * mediumBufferBytes}
		startWrite := func(progress int64) (sent *atomic.Int64, lost context.Context) {
			sent = new(atomic.Int64)
			lost, evict := context.WithCancelCause(t.Context())
			go func() {
				_ = tracker.trackWrite(mediumBufferBytes, sent, evict, func() error {
					<-lost.Done()
					return lost.Err()
				})
			}()
			synctest.Wait()
			sent.Store(progress)
			time.Sleep(time.Second)
			return sent, lost
		}
		_, stalled := startWrite(3000)
		sent, active := startWrite(2000)
		_, slowest := startWrite(1000)
		startWrite(4000)
		require.Error(t, slowest.Err())
		time.Sleep(readerStallTimeout)
		sent.Add(1)
		require.NoError(t, stalled.Err())
		startWrite(0)
		require.Error(t, stalled.Err())
		require.NoError(t, active.Err())
	})
}
