package logstore

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestGroupCommitSyncsAllPriorWrites(t *testing.T) {
	var (
		r              groupCommitter
		written, syncs atomic.Int64
		durable        atomic.Int64
		running        atomic.Bool
		wg             sync.WaitGroup
	)
	syncFn := func() error {
		if !running.CompareAndSwap(false, true) {
			t.Error("syncs overlapped")
		}
		target := written.Load()
		time.Sleep(50 * time.Microsecond)
		durable.Store(target)
		syncs.Add(1)
		running.Store(false)
		return nil
	}
	for range 16 {
		wg.Go(func() {
			for range 200 {
				writeSeq := written.Add(1)
				if err := r.flush(syncFn); err != nil || durable.Load() < writeSeq {
					t.Errorf("durable up to %d, written %d: %v", durable.Load(), writeSeq, err)
					return
				}
			}
		})
	}
	wg.Wait()
	require.Less(t, syncs.Load(), int64(16*200), "concurrent flushes must share syncs")
}

func TestGroupCommitReturnsSyncErrorToAllWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r groupCommitter
		errInjected, syncs := errors.New("injected I/O error"), 0
		syncFn := func() error { // Only the second sync fails.
			time.Sleep(time.Second)
			if syncs++; syncs == 2 {
				return errInjected
			}
			return nil
		}
		results := make([]error, 4)
		var wg sync.WaitGroup
		for i := range results {
			wg.Go(func() {
				time.Sleep(time.Duration(i) * 100 * time.Millisecond)
				results[i] = r.flush(syncFn)
			})
		}
		wg.Wait()
		require.Equal(t, []error{nil, errInjected, errInjected, errInjected}, results)
		require.NoError(t, r.flush(syncFn), "the error must not affect later rounds")
		require.Equal(t, 3, syncs)
	})
}
