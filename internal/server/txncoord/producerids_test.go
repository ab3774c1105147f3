package txncoord

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestProducerIDsAreUniqueAndBlocksFullyUsed(t *testing.T) {
	var next atomic.Int64
	p := NewProducerIDManager(func(context.Context) (int64, int32, error) { return next.Add(10) - 10, 10, nil })
	const callers, each = 8, 100
	var mu sync.Mutex
	seen := map[int64]bool{}
	var group sync.WaitGroup
	for range callers {
		group.Go(func() {
			for range each {
				id, err := p.Next(context.Background())
				mu.Lock()
				if err != nil || seen[id] {
					t.Errorf("id %d, error %v", id, err)
				}
				seen[id] = true
				mu.Unlock()
			}
		})
	}
	group.Wait()
	require.Len(t, seen, callers*each)
	require.LessOrEqual(t, next.Load(), int64(callers*each+10), "at most one block may be unused")
}

func TestPrefetchedProducerIDsSurviveControllerOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		blocks := 0
		p := NewProducerIDManager(func(context.Context) (int64, int32, error) {
			if blocks == 2 {
				return 0, 0, errors.New("controller unavailable")
			}
			blocks++
			return int64(blocks) * 1000, 1000, nil
		})
		for want := int64(1000); want < 1900; want++ {
			id, err := p.Next(t.Context())
			require.NoError(t, err)
			require.Equal(t, want, id)
			synctest.Wait()
			require.Equal(t, 1+int(want/1899), blocks, "the next block must be prefetched at 90 percent usage")
		}
		for want := int64(1900); want < 3000; want++ {
			id, available := p.TryNext()
			require.True(t, available)
			require.Equal(t, want, id)
			synctest.Wait()
		}
		_, err := p.Next(t.Context())
		require.ErrorContains(t, err, "controller unavailable")
	})
}

func TestFailedBlockAllocationIsRetried(t *testing.T) {
	boom := errors.New("boom")
	fail := true
	p := NewProducerIDManager(func(context.Context) (int64, int32, error) {
		if fail {
			return 0, 0, boom
		}
		return 1000, 1000, nil
	})
	_, err := p.Next(t.Context())
	require.ErrorIs(t, err, boom)
	fail = false
	id, err := p.Next(t.Context())
	require.NoError(t, err)
	require.Equal(t, int64(1000), id)
}

func TestOverlappingProducerIDBlockIsRejected(t *testing.T) {
	p := NewProducerIDManager(func(context.Context) (int64, int32, error) { return 0, 1, nil })
	_, err := p.Next(t.Context())
	require.NoError(t, err)
	_, err = p.Next(t.Context())
	require.ErrorContains(t, err, "invalid block of 1 IDs starting at 0: previous block ended at 1")
}

func TestNextProducerIDHonorsContextCancellation(t *testing.T) {
	started, release := make(chan struct{}), make(chan struct{})
	p := NewProducerIDManager(func(context.Context) (int64, int32, error) {
		close(started)
		<-release
		return 0, 10, nil
	})
	first := make(chan int64)
	go func() {
		id, _ := p.Next(context.Background())
		first <- id
	}()
	<-started
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := p.Next(ctx)
	require.ErrorIs(t, err, context.Canceled)
	close(release)
	require.Equal(t, int64(0), <-first)
}
