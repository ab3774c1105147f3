package main

import (
	"bufio"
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

// sleep is time.Sleep for use with measureUsage.
func sleep(d time.Duration) error {
	time.Sleep(d)
	return nil
}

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

// cpuSeconds reads a process's CPU-time clock, which has nanosecond resolution and includes exited
// threads.
func cpuSeconds(pid int) (float64, error) {
	const schedClock = 2
	var ts unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|schedClock), &ts); err != nil {
		return 0, fmt.Errorf("reading the CPU clock of process %d: %w", pid, err)
	}
	return float64(ts.Nano()) / 1e9, nil
}

// compilerNameEnd ends the name of a JIT compiler thread in its stat file. The kernel truncates the names
// "C1 CompilerThread0" and "C2 CompilerThread0".
const compilerNameEnd = " CompilerThre) "

// compilerThreads returns the stat files of the target's JIT compiler threads. The search is too slow to be part of
// a measurement.
func (c *target) compilerThreads() (paths []string) {
	for _, node := range append([]*target{c}, c.peers...) {
		if node.name != kafkaTarget || node.cmd == nil {
			continue
		}
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", node.cmd.Process.Pid))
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

// harnessCPUSeconds returns the CPU time of this process and its reaped children.
func harnessCPUSeconds() float64 {
	selfCPU, err := cpuSeconds(os.Getpid())
	if err != nil {
		return 0
	}
	var children syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_CHILDREN, &children)
	return selfCPU + float64(children.Utime.Nano()+children.Stime.Nano())/1e9
}

// hostCPUSeconds returns the non-idle time of all CPUs from /proc/stat, at clock tick resolution.
func hostCPUSeconds() float64 {
	text, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0
	}
	fields := strings.Fields(strings.SplitN(string(text), "\n", 2)[0])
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
func processRSSMiB(pid int) (float64, error) { return readProcMiB(pid, "status", "VmRSS:") }

// processPSSMiB returns the proportional set size of a process in MiB. A sum of PSS values counts
// each shared page once.
func processPSSMiB(pid int) (float64, error) { return readProcMiB(pid, "smaps_rollup", "Pss:") }

// readProcMiB returns a memory field of /proc/PID/file, converted to MiB.
func readProcMiB(pid int, file, field string) (float64, error) {
	f, err := os.Open(fmt.Sprintf("/proc/%d/%s", pid, file))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		if fields := strings.Fields(lines.Text()); len(fields) > 1 && fields[0] == field {
			kib, err := strconv.ParseFloat(fields[1], 64)
			return kib / 1024, err
		}
	}
	return 0, fmt.Errorf("field %q not found in %s", field, f.Name())
}

// awaitIdleHost waits until other processes use less than 10% of the host's CPU, or until timeout.
// The report flags runs whose background CPU load exceeded noiseThreshold.
func awaitIdleHost(timeout time.Duration) {
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); {
		if measureHostLoad(200*time.Millisecond) < maxIdleLoad {
			return
		}
	}
}

// measureHostLoad returns the fraction of the host's CPU that other processes use during window.
func measureHostLoad(window time.Duration) float64 {
	busy := hostCPUSeconds()
	selfCPU := harnessCPUSeconds()
	startTime := time.Now()
	time.Sleep(window)
	used := hostCPUSeconds() - busy - (harnessCPUSeconds() - selfCPU)
	return max(0, used/time.Since(startTime).Seconds()/float64(runtime.NumCPU()))
}

// resourceUsage holds the time and CPU consumed during a measurement.
type resourceUsage struct {
	seconds        float64 // wall-clock time
	brokerCPU      float64 // CPU seconds used by the broker, without compilerCPU
	compilerCPU    float64 // CPU seconds of the JIT compilers, which a broker that has run for hours no longer spends
	clientCPU      float64
	backgroundLoad float64 // fraction of the host's CPU used by other processes
}

// hostPercent returns the share of all CPUs that the broker and the client used.
func (u resourceUsage) hostPercent() float64 {
	return 100 * (u.brokerCPU + u.compilerCPU + u.clientCPU) / u.seconds / float64(runtime.NumCPU())
}

// measureUsage runs f and returns the CPU used by the broker, the client and other processes.
func measureUsage(c *target, f func() error) (resourceUsage, error) {
	compilers := c.compilerThreads()
	compilersBefore := compilerCPUSeconds(compilers)
	broker, err := c.cpuSeconds()
	if err != nil {
		return resourceUsage{}, err
	}
	selfCPU := harnessCPUSeconds()
	busy := hostCPUSeconds()
	startTime := time.Now()
	if err := f(); err != nil {
		return resourceUsage{}, err
	}
	u := resourceUsage{seconds: time.Since(startTime).Seconds()}
	after, err := c.cpuSeconds()
	if err != nil {
		return resourceUsage{}, err
	}
	u.brokerCPU = after - broker
	u.clientCPU = harnessCPUSeconds() - selfCPU
	otherCPU := hostCPUSeconds() - busy - u.brokerCPU - u.clientCPU
	u.backgroundLoad = max(0, otherCPU/u.seconds/float64(runtime.NumCPU()))
	// The difference is negative if a compiler thread has exited.
	u.compilerCPU = min(max(0, compilerCPUSeconds(compilers)-compilersBefore), u.brokerCPU)
	u.brokerCPU -= u.compilerCPU
	return u, nil
}
