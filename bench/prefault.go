package main

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// prefaultHeadroom is the amount of prefaulted memory kept free during a run.
const prefaultHeadroom = 256 * mib

// prefaultMemory fills the page cache with a file of the given size and truncates it gradually as
// the run consumes memory. The caller must call release after the run.
//
// A virtual machine returns free memory to the hypervisor after a second or two, and faulting it
// back in dominates the measurement: writing a new 3 GB file costs 0.26 CPU-s/GB immediately after
// the memory is freed, 0.4 to 0.6 after five seconds, and 0.6 to 0.9 after twenty.
func prefaultMemory(dir string, bytes int64) (release func() error, err error) {
	path := filepath.Join(dir, "warm")
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	// Reading a hole allocates clean pages. Dirty ones would start writeback during a large run.
	if err = f.Truncate(bytes); err == nil {
		err = loadIntoPageCache(f)
	}
	done := make(chan struct{})
	var wg sync.WaitGroup
	release = func() error {
		close(done)
		wg.Wait()
		return errors.Join(f.Close(), os.Remove(path))
	}
	if err != nil {
		return nil, errors.Join(err, release())
	}
	minFree := freeMemory() + prefaultHeadroom
	wg.Go(func() {
		for bytes > 0 {
			if missing := minFree - freeMemory(); missing > 0 {
				bytes = max(0, bytes-missing)
				// The error is ignored: a failed truncation only makes the run measure a higher CPU
				// cost.
				_ = f.Truncate(bytes)
			}
			select {
			case <-done:
				return
			case <-time.After(5 * time.Millisecond):
			}
		}
	})
	return release, nil
}

// freeMemory returns the host's free memory in bytes, excluding the page cache.
func freeMemory() int64 {
	var s unix.Sysinfo_t
	if unix.Sysinfo(&s) != nil {
		return 0
	}
	return int64(s.Freeram) * int64(s.Unit)
}
