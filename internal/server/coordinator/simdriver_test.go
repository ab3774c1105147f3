package coordinator

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// manualDriver is a SimDriver for one shard.
type manualDriver struct{ Loop }

func (h *manualDriver) AddLoop(l Loop)        { h.Loop = l }
func (h *manualDriver) StopAsync(stop func()) { stop() }

// runUntilIdle steps the shard while it has work. It returns false if the shard has stopped.
func (h *manualDriver) runUntilIdle() bool {
	for now, _ := h.HasWork(); now; now, _ = h.HasWork() {
		if !h.Step() {
			return false
		}
	}
	return true
}

// The simulator does not inject append failures, so its scenarios rarely cover this path.
func TestSimulatedShardReloadsAfterFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, driver := &MemLog{}, &manualDriver{}
		o := testOptions(l)
		o.SimDriver = driver
		s := Start(o)
		result := func(c *Call) (any, error) {
			driver.runUntilIdle()
			resp, err, ready := c.Poll()
			require.True(t, ready)
			return resp, err
		}
		_, err := result(s.Write(addStep(2)))
		require.NoError(t, err)

		broken := errors.New("the disk is broken")
		l.Update(func() { l.AppendErr = broken })
		_, err = result(s.Write(addStep(3)))
		require.ErrorIs(t, err, broken)
		l.Update(func() { l.AppendErr = nil })
		driver.runUntilIdle()
		require.False(t, driver.Loaded(), "a wake-up must not cut the backoff short")

		time.Sleep(retryBackoff)
		driver.runUntilIdle()
		got, err := result(s.Read(readTotal))
		require.NoError(t, err)
		require.Equal(t, 2, got)

		pending := s.Read(readTotal)
		s.Stop()
		require.False(t, driver.runUntilIdle())
		_, err, _ = pending.Poll()
		require.ErrorIs(t, err, ErrNotCoordinator)
	})
}
