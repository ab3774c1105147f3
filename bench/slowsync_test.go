package main

import (
	"os/exec"
	"testing"
	"time"
)

func TestSlowSyncThreadDelaysTheSyncsOfItsChildren(t *testing.T) {
	const delay = 300 * time.Millisecond
	thread, err := slowSyncThread(delay)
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

func TestSlowSyncThreadDelaysCallsConcurrently(t *testing.T) {
	const delay, calls = 2 * time.Second, 30
	thread, err := slowSyncThread(delay)
	if err != nil {
		t.Fatal(err)
	}
	start := time.Now()
	var cmds []*exec.Cmd
	for range calls {
		cmd := exec.Command("sync", t.TempDir())
		if err := thread.start(cmd); err != nil {
			t.Fatal(err)
		}
		cmds = append(cmds, cmd)
	}
	for _, cmd := range cmds {
		if err := cmd.Wait(); err != nil {
			t.Error(err)
		}
	}
	if elapsed := time.Since(start); elapsed >= calls*delay {
		t.Errorf("%d calls took %s, as if they had waited one after another", calls, elapsed)
	}
}
