package vfs

import (
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// The calls fail immediately, so the runtime's monitor has no time to take the only P from them.
func TestSyncLetsOtherGoroutinesRun(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	f, err := OS().OpenFile(os.DevNull, os.O_RDWR, 0)
	require.NoError(t, err)
	defer func() { require.NoError(t, f.Close()) }()
	var ran, stop atomic.Bool
	var other sync.WaitGroup
	defer other.Wait()
	defer stop.Store(true)
	other.Go(func() {
		for !stop.Load() {
			ran.Store(true)
			runtime.Gosched()
		}
	})
	const calls = 100
	yielded := 0
	for range calls {
		ran.Store(false)
		err := f.Sync()
		if ran.Load() {
			yielded++
		}
		require.ErrorIs(t, err, syscall.EINVAL)
	}
	// For fairness, the scheduler occasionally resumes the caller first.
	require.Greater(t, yielded, calls/2)
}
