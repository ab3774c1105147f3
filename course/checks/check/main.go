package check

import (
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

const (
	monitorVariable = "COURSE_CRASH_MONITOR"
	maxHeapBytes    = 1 << 30
	// A test gets this long to report an expired wait itself, or to clean up after a failure.
	// 等待超时之后，测试有这么长的时间自己报告；失败之后，也有这么长的时间清理。
	gracePeriod = time.Second
)

var (
	progress     atomic.Int64 // counts assertions; 已执行的断言数
	firstFailure atomic.Pointer[string]
	arguments    atomic.Pointer[string] // set by Arguments; 由 Arguments 设置
)

// Main runs the tests of a stage up to the first failure, or with -failfast=false all of them.
// It explains a hang or a panic, in any goroutine, like any other failure.
//
// Main 运行一个阶段的测试，遇到第一个失败就停止；加上 -failfast=false 则全部运行。
// 任何 goroutine 卡住或 panic，它都会像其他失败一样给出说明。
func Main(m *testing.M) {
	if os.Getenv(monitorVariable) != "" {
		if crash, _ := io.ReadAll(os.Stdin); len(crash) > 0 {
			fmt.Print(explainCrash(string(crash)))
		}
		return
	}
	_ = flag.Set("test.failfast", "true")
	flag.Parse()
	race := debug.BuildSetting{Key: "-race", Value: "true"}
	if build, ok := debug.ReadBuildInfo(); ok && slices.Contains(build.Settings, race) {
		AllowSlowSteps(2 * Timeout) // The race detector slows down every step; 竞态检测会拖慢每一步
	}
	if flag.Lookup("test.bench").Value.String() == "" {
		go watch(flag.Lookup("test.failfast").Value.String() == "true")
	}
	stop, err := startCrashMonitor()
	if err != nil {
		fmt.Println("Panics will not be explained. panic 将不会附带说明。", err)
	} else {
		defer stop()
	}
	m.Run()
}

// startCrashMonitor starts a second process that receives the stack trace if this one crashes.
// No recover can catch a panic in another goroutine, or a fatal error of the runtime.
//
// startCrashMonitor 另起一个进程，本进程崩溃时由它接收调用栈。
// 别的 goroutine 里的 panic 和运行时的致命错误，都无法用 recover 捕获。
func startCrashMonitor() (stop func(), err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	defer w.Close()
	monitor := exec.Command(self)
	monitor.Env = append(os.Environ(), monitorVariable+"=1")
	monitor.Stdin = r
	monitor.Stdout = os.Stdout
	if err := monitor.Start(); err != nil {
		return nil, err
	}
	return func() {
		_ = monitor.Process.Kill()
		_ = monitor.Wait()
	}, debug.SetCrashOutput(w, debug.CrashOptions{})
}

// watch ends the process if no assertion runs for longer than Limit, or if memory runs away.
// A slow fsync gets up to a minute.
//
// watch 在超过 Limit 仍没有断言执行，或内存失控时结束进程。fsync 很慢时最多等一分钟。
func watch(failFast bool) {
	var idle, failed time.Duration
	var seen int64
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	for {
		start := time.Now()
		time.Sleep(100 * time.Millisecond)
		elapsed := min(time.Since(start), time.Second) // A pause in a debugger does not count; 调试器里的暂停不计入
		idle += elapsed
		if count := progress.Load(); count != seen {
			seen, idle = count, 0
		}
		metrics.Read(heap)
		failure := firstFailure.Load()
		switch {
		case failure != nil && failFast:
			if failed += elapsed; failed > gracePeriod {
				exit(*failure)
			}
		case idle > Limit()+gracePeriod, heap[0].Value.Uint64() > maxHeapBytes:
			stacks := make([]byte, 1<<20)
			text := string(stacks[:runtime.Stack(stacks, true)])
			waitsForDisk := strings.Contains(text, "os.(*File).Sync(")
			if !waitsForDisk || idle > time.Minute {
				exit(explainHang(parseStacks(text)))
			}
		}
	}
}

func exit(explanation string) {
	fmt.Print(explanation)
	os.Exit(1)
}

func explainHang(goroutines []goroutine) string {
	test := runningTest(goroutines)
	c := traceCalls(test.frames)
	en, zh := consequence(c.name)
	return "--- FAIL: " + test.testName() + explain(
		c.name+" must return and leave no goroutine blocked, or "+en+". "+
			"Look for a lock that is not released, a channel that is never ready, or an endless loop.",
		c.name+" 应当返回，也不能留下卡住的 goroutine，否则"+zh+"。请检查没有释放的锁、永远等不到的 channel 和死循环。",
		c, "got/实际: hangs/卡住 want/期望: returns/返回\n"+locations(append([]goroutine{test}, goroutines...)))
}

func explainCrash(crash string) string {
	goroutines := parseStacks(crash)
	if len(goroutines) == 0 {
		return ""
	}
	if strings.HasPrefix(crash, "panic: deadlock") { // From synctest; 来自 synctest
		return "\n" + explainHang(goroutines)
	}
	crashed := goroutines[0]
	c := traceCalls(crashed.frames)
	en, zh := consequence(c.name)
	reason, _, _ := strings.Cut(strings.TrimSpace(crash), "\n")
	reason = strings.TrimSuffix(reason, " [recovered, repanicked]")
	switch {
	case strings.HasPrefix(reason, "panic: TODO"):
		en, zh = "This task is not written yet.", "这个任务还没有写。"
	case locations(goroutines[:1]) == "":
		en = c.name + " must return the complete result that its comment describes, " +
			"or its caller crashes and " + en + "."
		zh = c.name + " 应返回注释所说的完整结果，否则调用方会崩溃，" + zh + "。"
	default:
		en = c.name + " must not panic, or the whole process ends and " + en + "."
		zh = c.name + " 不能 panic，否则整个进程都会退出，" + zh + "。"
	}
	if !strings.HasPrefix(reason, "panic: ") {
		reason = "fatal error (see above/见上文)"
	}
	details := "got/实际: " + reason + " want/期望: returns/返回\n" + locations(goroutines[:1])
	return "\n--- FAIL: " + crashed.testName() + explain(en, zh, c, details)
}
