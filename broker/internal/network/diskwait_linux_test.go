package network

import (
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestSlowReadCausesYieldsOnlyIfItsThreadSlept(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	yieldsAfter := func(read func()) bool {
		var tracker diskWaitTracker
		tracker.recordRead(time.Second, -1, 0)
		_, ioWaits := tracker.startRead()
		read()
		tracker.recordRead(time.Second, ioWaits, 0)
		return tracker.yieldIfCold()
	}
	sleep := func() {
		for unix.Nanosleep(&unix.Timespec{Nsec: 1e6}, nil) != nil { // A signal interrupts it.
		}
	}
	// The Go scheduler can put the thread to sleep at any time, and a timer can expire before the thread
	// sleeps. Neither happens in most attempts.
	const attempts = 21
	var afterSleep, afterNoSleep int
	for range attempts {
		if yieldsAfter(sleep) {
			afterSleep++
		}
		if yieldsAfter(func() {}) {
			afterNoSleep++
		}
	}
	require.Greater(t, afterSleep, attempts/2)
	require.Less(t, afterNoSleep, attempts/2)
}
