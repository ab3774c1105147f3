package main

import (
	"os/exec"
	"testing"
	"time"
)

func TestSlowDiskDelaysTheSyncsOfItsChildren(t *testing.T) {
	const delay = 300 * time.Millisecond
	disk, err := newSlowDisk()
	if err != nil {
		t.Fatal(err)
	}
	disk.setModel(diskModel{delay: delay})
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
}

func TestOnlyASerialDiskQueuesSyncs(t *testing.T) {
	const ms = time.Millisecond
	start := time.Unix(0, 0)
	for _, sync := range []struct {
		isSerial                bool
		arrival, previous, want time.Duration
	}{
		{false, 1 * ms, 10 * ms, 11 * ms},
		{true, 1 * ms, 10 * ms, 20 * ms},
		{true, 100 * ms, 10 * ms, 110 * ms}, // An idle disk saves no credit for a later burst.
	} {
		model := diskModel{delay: 10 * ms, isSerial: sync.isSerial}
		if got := model.completion(start.Add(sync.arrival), start.Add(sync.previous)).Sub(start); got != sync.want {
			t.Errorf("%+v completes at %s", sync, got)
		}
	}
}
