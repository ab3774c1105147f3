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
// the disk pay for it. A read is also slow if its thread is preempted, so one slow read only starts the
// counting of I/O waits, which costs a system call per read. See docs/design/storage.md.

const (
	// A read of records is slow if it took longer than maxCachedReadTime plus
	// maxCachedTimePerKiB for each KiB, which is 2 GB/s.
	maxCachedReadTime, maxCachedTimePerKiB = 300 * time.Microsecond, 500 * time.Nanosecond
	// yieldsPerDiskWait is the number of yields after a disk wait, and of counted reads after a slow one.
	// Readahead makes most reads of a backlog fast, so it must span many of them.
	yieldsPerDiskWait = 256
)

// diskWaitTracker detects that a connection's records come from disk. It is safe for concurrent use.
type diskWaitTracker struct{ remainingYields, remainingCounts atomic.Int32 }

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

// startRead precedes a read of a segment file. It returns the time and threadIOWaits, or -1 if the
// waits are not counted.
func (t *diskWaitTracker) startRead() (start time.Time, ioWaits int) {
	t.yieldIfCold()
	if t.remainingCounts.Load() <= 0 {
		return time.Now(), -1
	}
	t.remainingCounts.Add(-1)
	return time.Now(), threadIOWaits()
}

// recordRead records the duration of a read of the given size. ioWaits is the result of startRead.
func (t *diskWaitTracker) recordRead(elapsed time.Duration, ioWaits, bytes int) {
	if elapsed <= maxCachedReadTime+time.Duration(bytes>>10)*maxCachedTimePerKiB {
		return
	}
	t.remainingCounts.Store(yieldsPerDiskWait)
	isCountUnknown := ioWaits == 0
	hasWaitedForDisk := ioWaits > 0 && threadIOWaits() != ioWaits
	if isCountUnknown || hasWaitedForDisk {
		t.remainingYields.Store(yieldsPerDiskWait)
	}
}
