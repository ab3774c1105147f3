package coordinator

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWaitBrieflyTimesOutOnSlowCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		quick, slow := newCall(), newCall()
		go func() {
			time.Sleep(briefWaitTimeout / 2)
			quick.finish("quick", nil)
			time.Sleep(time.Minute)
			slow.finish("slow", nil)
		}()
		startTime := time.Now()
		resp, err, ready := quick.WaitBriefly()
		require.NoError(t, err)
		require.True(t, ready)
		require.Equal(t, "quick", resp)
		_, _, ready = slow.WaitBriefly()
		require.False(t, ready)
		require.Equal(t, briefWaitTimeout/2+briefWaitTimeout, time.Since(startTime))
		resp, err = slow.Wait(t.Context())
		require.NoError(t, err)
		require.Equal(t, "slow", resp)
	})
}
