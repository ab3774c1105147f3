package check

import (
	"fmt"
	"os"
	"runtime"
	"sync/atomic"
	"time"
)

// Timeout bounds a wait for something that takes milliseconds in a correct solution.
//
// Timeout 是等待的上限。正确的解法做完这些事只要几毫秒。
const Timeout = 10 * time.Second

var slowTimeout atomic.Int64

// AllowSlowSteps replaces Timeout for the remaining tests, which wait for real clients, elections or
// processes. Such tests come last in a stage. A busy computer gets more time, up to a minute.
//
// AllowSlowSteps 为剩下的测试换一个等待上限：它们要等真实客户端、选举或进程，排在每个阶段的最后。
// 机器繁忙时上限会放宽，最多一分钟。
func AllowSlowSteps(timeout time.Duration) { slowTimeout.Store(int64(timeout)) }

// Limit returns how long a test waits: Timeout, or what AllowSlowSteps allows.
//
// Limit 返回测试最多等多久：Timeout，或者 AllowSlowSteps 允许的时间。
func Limit() time.Duration {
	timeout := float64(slowTimeout.Load())
	if timeout == 0 {
		return Timeout
	}
	return min(time.Duration(timeout*slowdown()), time.Minute)
}

// slowdown returns the number of runnable threads per CPU, or 1 if that is lower or unknown.
//
// slowdown 返回每个 CPU 上可运行的线程数，不足 1 或无从得知时返回 1。
func slowdown() float64 {
	var average, older, running float64
	if data, err := os.ReadFile("/proc/loadavg"); err == nil {
		_, _ = fmt.Sscanf(string(data), "%f %f %f %f/", &average, &older, &older, &running)
	}
	return max(1, max(average, running)/float64(runtime.NumCPU()))
}
