package main

import (
	"os/exec"
	"testing"
	"time"
)

func TestSlowSyncThreadDelaysTheSyncsOfItsChildren(t *testing.T) {
	const delay = 300 * time.Millisecond
	thread, err := newSlowSyncThread(delay)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("sync", t.TempDir()) // With an argument, sync(1) calls fsync.
	start := time.Now()
	if err := thread.start(cmd); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Fatal(err)
	}
	if elapsed := time.Since(start); elapsed < delay {
		t.Errorf("fsync returned after %s, want at least %s", elapsed, delay)
	}
}
