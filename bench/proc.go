package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// childThread starts processes from an OS thread that never exits, because Linux sends Pdeathsig when
// the forking thread exits.
type childThread chan func()

func newChildThread() childThread {
	t := make(childThread)
	go func() {
		runtime.LockOSThread()
		for f := range t {
			f()
		}
	}()
	return t
}

// run calls f on the thread.
func (t childThread) run(f func() error) error {
	done := make(chan error)
	t <- func() { done <- f() }
	return <-done
}

// start starts a process that the kernel kills when this process exits for any reason.
func (t childThread) start(cmd *exec.Cmd) error {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	return t.run(cmd.Start)
}

var defaultChildThread = sync.OnceValue(newChildThread)

// startChild is childThread.start for a process that uses the real disk.
func startChild(cmd *exec.Cmd) error { return defaultChildThread().start(cmd) }

// reserveProcessor raises GOMAXPROCS for a goroutine that spends its time in short blocking system calls.
// The runtime leaves such a goroutine its P, so on a small host it would starve the clients.
func reserveProcessor() { runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + 1) }

// sleepUntil blocks the calling thread until due. It is more precise than a Go timer.
func sleepUntil(due time.Time) {
	// A signal can interrupt the sleep.
	for wait := time.Until(due); wait > 0; wait = time.Until(due) {
		ts := unix.NsecToTimespec(int64(wait))
		_ = unix.Nanosleep(&ts, nil)
	}
}

// cpuSeconds returns the sum of the processes' CPU-time clocks, which have nanosecond resolution and
// include exited threads.
func cpuSeconds(pids ...int) (total float64, err error) {
	const schedClock = 2
	for _, pid := range pids {
		var ts unix.Timespec
		if err := unix.ClockGettime(int32(^pid<<3|schedClock), &ts); err != nil {
			return 0, fmt.Errorf("reading the CPU clock of process %d: %w", pid, err)
		}
		total += float64(ts.Nano()) / 1e9
	}
	return total, nil
}

// compilerNameEnd ends the name of a JIT compiler thread in its stat file. The kernel truncates the names
// "C1 CompilerThread0" and "C2 CompilerThread0".
const compilerNameEnd = " CompilerThre) "

// compilerThreads returns the stat files of the cluster's JIT compiler threads. The search is too slow to be part of
// a measurement.
func (c *cluster) compilerThreads() (paths []string) {
	for _, pid := range c.pids() {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
		for _, path := range threads {
			if text, _ := os.ReadFile(path); strings.Contains(string(text), compilerNameEnd) {
				paths = append(paths, path)
			}
		}
	}
	return paths
}

// compilerCPUSeconds returns the CPU time of compilerThreads, at clock tick resolution.
func compilerCPUSeconds(paths []string) float64 {
	ticks := 0.0
	for _, path := range paths {
		text, _ := os.ReadFile(path) // The thread may have exited.
		if _, rest, found := strings.Cut(string(text), compilerNameEnd); found {
			const utime, stime = 11, 12 // Indexes among the fields after the name.
			for _, field := range strings.Fields(rest)[utime : stime+1] {
				n, _ := strconv.ParseFloat(field, 64)
				ticks += n
			}
		}
	}
	return ticks / 100
}

// hostCPUSeconds returns the non-idle time of all CPUs from /proc/stat, at clock tick resolution.
func hostCPUSeconds() float64 {
	text, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0
	}
	line, _, _ := strings.Cut(string(text), "\n")
	fields := strings.Fields(line)
	const idle, iowait, guest = 4, 5, 9 // 1-based columns of the cpu line in /proc/stat
	total := 0.0
	for i, f := range fields[1:] {
		if column := i + 1; column == idle || column == iowait || column >= guest {
			continue
		}
		n, _ := strconv.ParseFloat(f, 64)
		total += n
	}
	return total / 100
}

// processRSSMiB returns the resident set size of a process in MiB.
func processRSSMiB(pid int) (float64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		return 0, err
	}
	var size, resident int // In pages.
	_, err = fmt.Sscan(string(text), &size, &resident)
	return float64(resident*os.Getpagesize()) / (1 << 20), err
}
