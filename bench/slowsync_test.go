package main

import (
	"os/exec"
	"testing"
	"time"
)

func TestSlowDiskDelaysAndCountsTheSyncsOfItsChildren(t *testing.T) {
	const delay = 300 * time.Millisecond
	disk, err := newSlowDisk(delay, 0)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("sync", t.TempDir()) // With an argument, sync(1) calls fsync.
	start := time.Now()
	if err := disk.thread.start(cmd); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Fatal(err)
	}
	if elapsed := time.Since(start); elapsed < delay {
		t.Errorf("fsync returned after %s, want at least %s", elapsed, delay)
	}
	if got := disk.syncCount(); got != 1 {
		t.Errorf("counted %d syncs, want 1", got)
	}
}

func TestDiskQueueLimitsTheRateAndOverlapsTheDelays(t *testing.T) {
	const ms = time.Millisecond
	start := time.Unix(0, 0)
	queue := diskQueue{delay: 10 * ms, interval: 2 * ms}
	for _, sync := range []struct{ arrival, want time.Duration }{
		{0, 10 * ms}, {0, 12 * ms}, {1 * ms, 14 * ms},
		// An idle disk saves no credit for a later burst.
		{100 * ms, 110 * ms}, {100 * ms, 112 * ms},
	} {
		if got := queue.admit(start.Add(sync.arrival)).Sub(start); got != sync.want {
			t.Errorf("a sync that arrives at %s completes at %s, want %s", sync.arrival, got, sync.want)
		}
	}
}
