package network

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestConnectionYieldsOnlyAfterASlowRead(t *testing.T) {
	var tracker diskWaitTracker
	tracker.recordRead(time.Millisecond, 4<<20)
	require.False(t, tracker.yieldIfCold(), "4 GB/s is the speed of the page cache")
	tracker.recordRead(time.Millisecond, 64<<10)
	for range yieldsPerDiskWait {
		require.True(t, tracker.yieldIfCold())
	}
	require.False(t, tracker.yieldIfCold())
}
