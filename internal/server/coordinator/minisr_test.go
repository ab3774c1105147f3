package coordinator

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHeldWritesRunInOrderOnceReplicasReturn(t *testing.T) {
	for name, hasLaterWrite := range map[string]bool{"idle shard": false, "later write": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &MemLog{WritableErr: ErrNotEnoughReplicas}
				s := startShard(t, l)
				first, second := s.WriteAwaitingReplicas(addStep(1)), s.WriteAwaitingReplicas(addStep(2))
				time.Sleep(4*time.Second + time.Millisecond)
				require.Zero(t, mustWait(t, s.Read(readTotal)), "reads do not wait")
				_, err := s.Write(addStep(8)).Wait(t.Context())
				require.ErrorIs(t, err, ErrUnavailable, "other writes do not wait")
				synctest.Wait()

				l.Lock() // Unlike Update, a change of the ISR does not wake the shard.
				l.WritableErr = nil
				l.Unlock()
				if hasLaterWrite {
					require.Equal(t, 7, mustWait(t, s.Write(addStep(4))))
				}
				require.Equal(t, 1, mustWait(t, first))
				require.Equal(t, 3, mustWait(t, second))
			})
		})
	}
}

func TestHeldWriteFailsWithoutEffect(t *testing.T) {
	for name, c := range map[string]struct {
		next error // The state of the log after one second.
		wait time.Duration
	}{
		"timeout":         {ErrNotEnoughReplicas, 5 * time.Second},
		"full disk":       {ErrUnavailable, time.Second},
		"leadership lost": {ErrNotCoordinator, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &MemLog{WritableErr: ErrNotEnoughReplicas}
				s := startShard(t, l)
				startTime := time.Now()
				call := s.WriteAwaitingReplicas(addStep(1))
				time.Sleep(time.Second)
				l.Update(func() { l.WritableErr = c.next })
				_, err := call.Wait(t.Context())
				require.Equal(t, c.next, err)
				require.WithinDuration(t, startTime.Add(c.wait), time.Now(), retryBackoff)

				l.Update(func() { l.WritableErr = nil })
				require.Zero(t, mustWait(t, s.Read(readTotal)))
			})
		})
	}
}

func TestStopFailsHeldWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := Start(testOptions(&MemLog{WritableErr: ErrNotEnoughReplicas}))
		call := s.WriteAwaitingReplicas(addStep(1))
		synctest.Wait()
		s.Stop()
		_, err := call.Wait(t.Context())
		require.ErrorIs(t, err, ErrNotCoordinator)
	})
}
