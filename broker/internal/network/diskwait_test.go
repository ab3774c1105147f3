package network

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestConnectionYieldsOnlyAfterASlowRead(t *testing.T) {
	var tracker diskWaitTracker
	tracker.recordRead(time.Millisecond, 0, 4<<20)
	require.False(t, tracker.yieldIfCold(), "4 GB/s is the speed of the page cache")
	tracker.recordRead(time.Millisecond, 0, 64<<10)
	for range yieldsPerDiskWait {
		require.True(t, tracker.yieldIfCold())
	}
	require.False(t, tracker.yieldIfCold())
}

func TestIOWaitsAreCountedOnlyAfterASlowRead(t *testing.T) {
	var tracker diskWaitTracker
	_, ioWaits := tracker.startRead()
	require.Equal(t, -1, ioWaits)
	tracker.recordRead(time.Second, ioWaits, 64<<10)
	require.False(t, tracker.yieldIfCold(), "the thread may have been preempted")
	for range yieldsPerDiskWait {
		_, ioWaits = tracker.startRead()
		require.GreaterOrEqual(t, ioWaits, 0)
	}
	_, ioWaits = tracker.startRead()
	require.Equal(t, -1, ioWaits)
}
