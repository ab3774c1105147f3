package check

import (
	"context"
	"fmt"
	"sync"
	"testing"
)

// exits holds the *exitSignal of each running test, by its testing.TB.
//
// exits 保存每个运行中的测试的 *exitSignal，key 是测试的 testing.TB。
var exits sync.Map

// exitSignal ends the waits of a test when one of the test's programs exits.
//
// 测试启动的某个程序退出时，exitSignal 结束这个测试的所有等待。
type exitSignal struct {
	exited context.Context // done after the first exit; 第一次有程序退出后结束
	cancel context.CancelFunc
}

func exitSignalOf(t testing.TB) *exitSignal {
	ctx, cancel := context.WithCancel(context.Background())
	signal, existed := exits.LoadOrStore(t, &exitSignal{exited: ctx, cancel: cancel})
	if !existed {
		t.Cleanup(func() { exits.Delete(t) })
	}
	return signal.(*exitSignal)
}

// WatchExit returns the function to call, from any goroutine and before the test ends, if a broker or
// another program stops by itself. That fails the test, cancels its Contexts, and ends it at its next
// assertion, which would otherwise blame a consequence of the exit.
//
// WatchExit 返回一个函数：Broker 或其他程序自行退出时调用它，可以在任何 goroutine 里，但要在测试结束之前。
// 它让测试失败，取消测试的各个 Context，并让测试在下一个断言处结束，免得那个断言把退出的后果当成原因。
func WatchExit(t testing.TB, program string) (reportExit func(err error)) {
	signal := exitSignalOf(t)
	return func(err error) {
		explanation := explain(
			"This program has exited, so its clients get no service. It must run until the check stops it.",
			"这个程序已经退出，它的客户端得不到服务。它应一直运行到检查让它停止。",
			singleCall(program), fmt.Sprintf("got/实际: exited/已退出 (%v) want/期望: running/仍在运行\n", err))
		firstFailure.CompareAndSwap(nil, new("--- FAIL: "+t.Name()+explanation))
		t.Error(explanation)
		signal.cancel()
	}
}

// beginAssertion notifies the watchdog, and ends the test if one of its programs has exited.
//
// beginAssertion 通知看门狗测试仍有进展；如果测试的某个程序已经退出，就结束测试。
func beginAssertion(t testing.TB) {
	progress.Add(1)
	signal, watched := exits.Load(t)
	if watched && signal.(*exitSignal).exited.Err() != nil {
		t.FailNow()
	}
}
