package network

import (
	"runtime"
	"sync/atomic"
	"time"
)

// The Go runtime runs a goroutine whose socket became ready on the thread that polled the network, and
// wakes no other thread to continue polling. If that goroutine then waits for the disk, no connection is
// served until the runtime's monitor polls, 10 ms later. runtime.Gosched wakes another thread, which
// takes over the polling.
//
// That wake-up costs a tenth of a cached 1 MB fetch, so only connections that have recently waited for
// the disk pay for it. See ADR 0038.

const (
	// A read of records has waited for the disk if it took longer than maxCachedReadTime plus
	// maxCachedTimePerKiB for each KiB, which is 2 GB/s.
	maxCachedReadTime, maxCachedTimePerKiB = 300 * time.Microsecond, 500 * time.Nanosecond
	// yieldsPerDiskWait is the number of yields after a slow read. Readahead makes most reads of a
	// backlog fast, so it must span many of them.
	yieldsPerDiskWait = 256
)

// diskWaitTracker detects that a connection's records come from disk. It is safe for concurrent use.
type diskWaitTracker struct{ remainingYields atomic.Int32 }

// yieldIfCold lets another thread poll the network if the caller is likely to wait for the disk. It
// reports whether it has yielded.
func (t *diskWaitTracker) yieldIfCold() bool {
	if t.remainingYields.Load() <= 0 {
		return false
	}
	t.remainingYields.Add(-1)
	runtime.Gosched()
	return true
}

// startRead precedes a read of a segment file, and returns its start time.
func (t *diskWaitTracker) startRead() time.Time {
	t.yieldIfCold()
	return time.Now()
}

// recordRead records the duration of a read of the given size.
func (t *diskWaitTracker) recordRead(elapsed time.Duration, bytes int) {
	if elapsed > maxCachedReadTime+time.Duration(bytes>>10)*maxCachedTimePerKiB {
		t.remainingYields.Store(yieldsPerDiskWait)
	}
}
