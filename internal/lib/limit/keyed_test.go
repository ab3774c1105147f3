package limit

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func mustAcquire(t *testing.T, l *Keyed, key string) (release func()) {
	t.Helper()
	release, ok := l.TryAcquire(key)
	require.True(t, ok)
	return release
}

func TestTryAcquireEnforcesPerKeyAndTotalLimits(t *testing.T) {
	l := NewKeyed(2, 1)
	releaseA := mustAcquire(t, l, "a")
	_, ok := l.TryAcquire("a")
	require.False(t, ok, "per-key limit exceeded")
	releaseB := mustAcquire(t, l, "b")
	_, ok = l.TryAcquire("c")
	require.False(t, ok, "total limit exceeded")
	releaseA()
	mustAcquire(t, l, "c")()
	releaseB()
	require.Zero(t, l.ActiveKeys())
}

func TestAcquireIsFIFOAndFairAcrossKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewKeyed(1, 1)
		releaseFirst := mustAcquire(t, l, "a")
		var order []string // Guarded by the only permit.
		var wg sync.WaitGroup
		for _, caller := range []string{"a1", "a2", "b1", "c1"} {
			wg.Go(func() {
				if release, err := l.Acquire(t.Context(), caller[:1]); assert.NoError(t, err) {
					order = append(order, caller)
					release()
				}
			})
			synctest.Wait()
		}
		releaseFirst()
		wg.Wait()
		require.Equal(t, []string{"b1", "c1", "a1", "a2"}, order)
	})
}

func TestAcquireTimeoutDoesNotLeakSemaphoreSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewKeyed(1, 1)
		for _, key := range []string{"a", "b"} {
			release := mustAcquire(t, l, "a")
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := l.Acquire(ctx, key)
			cancel()
			require.ErrorIs(t, err, context.DeadlineExceeded)
			release()
			require.Zero(t, l.ActiveKeys())
			mustAcquire(t, l, key)()
		}
	})
}

func TestAcquireUnlessKeyFullWaitsOnlyForTotalLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewKeyed(1, 1)
		time.AfterFunc(time.Second, mustAcquire(t, l, "a"))
		_, ok := l.AcquireUnlessKeyFull(t.Context(), "a")
		require.False(t, ok)
		release, ok := l.AcquireUnlessKeyFull(t.Context(), "b")
		require.True(t, ok)
		release()
	})
}
