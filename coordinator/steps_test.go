package coordinator

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// byHand are Steps of one shard.
type byHand struct{ Loop }

func (h *byHand) Started(l Loop)     { h.Loop = l }
func (h *byHand) Beside(stop func()) { stop() }

// settle does what is due; false: the shard has ended.
func (h *byHand) settle() bool {
	for now, _ := h.Due(); now; now, _ = h.Due() {
		if !h.Step() {
			return false
		}
	}
	return true
}

// The simulation has no disk that fails an append, so its stories hardly come this way.
func TestAShardInStepsLoadsAnewAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, hand := &MemLog{}, &byHand{}
		o := options(l)
		o.Steps = hand
		s := Start(o)
		result := func(c *Call) (any, error) {
			hand.settle()
			answer, err, ready := c.Ready()
			require.True(t, ready)
			return answer, err
		}
		_, err := result(s.Write(add(2)))
		require.NoError(t, err)

		broken := errors.New("the disk is broken")
		l.set(func() { l.fail = broken })
		_, err = result(s.Write(add(3)))
		require.ErrorIs(t, err, broken)
		l.set(func() { l.fail = nil })
		hand.settle()
		require.False(t, hand.Loaded(), "news do not end its rest")

		time.Sleep(retryDelay)
		hand.settle()
		got, err := result(s.Read(total))
		require.NoError(t, err)
		require.Equal(t, 2, got)

		waits := s.Read(total)
		s.Stop()
		require.False(t, hand.settle())
		_, err, _ = waits.Ready()
		require.ErrorIs(t, err, ErrNotCoordinator)
	})
}
