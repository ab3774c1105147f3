// Package check has the assertions of the course. Each failure names the call and the expected result,
// and explains the consequence in English and in Chinese. You can use the package in your own tests.
//
// 本课程的断言。失败时指出调用和期望的结果，并用中英文说明后果。你自己的测试也可以用。
package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"minikafka/course/queue"
)

// Want is the expected result in words. As the first detail of True, it replaces the condition's source.
//
// Want 是用文字描述的期望结果。把它作为 True 的第一个 detail，就不再打印条件的源码。
type Want string

// True fails the test unless ok. The details are printed as the actual result.
//
// True 在 ok 为 false 时让测试失败，details 作为实际结果打印出来。
func True(t testing.TB, ok bool, en, zh string, details ...any) {
	t.Helper()
	beginAssertion(t)
	if ok {
		return
	}
	c := traceCalls(callers())
	want := describe(c.condition)
	if len(details) > 0 {
		if words, isWant := details[0].(Want); isWant {
			want, details = string(words), details[1:]
		}
	}
	text := fmt.Sprintln(details...)
	if want != "" {
		got := cmp.Or(strings.TrimSpace(text), "not so / 并非如此")
		text = "want/期望: " + want + "\ngot/实际: " + got + "\n"
	}
	fail(t, explain(en, zh, c, text))
}

// describe puts the most common conditions into words.
//
// describe 把最常见的几种条件换成文字。
func describe(condition string) string {
	switch {
	case condition == "false":
		return "this does not happen / 不出现这种情况"
	case condition == "err == nil":
		return "no error / 不报错"
	case strings.HasSuffix(condition, " != nil") && !strings.ContainsAny(condition, "&|"):
		return "an error / 返回错误"
	}
	return condition
}

// Arguments sets the values that a failure shows below its calls, until ClearArguments or the end of the test.
// Use it in the loop over a table, but not in a parallel test.
//
// Arguments 设置失败时显示在调用下方的实参，到 ClearArguments 或测试结束为止。用在遍历用例的循环里，不能用于并行的测试。
func Arguments(t testing.TB, format string, values ...any) {
	if arguments.Swap(new("with/实参: "+fmt.Sprintf(format, values...)+"\n")) == nil {
		t.Cleanup(ClearArguments)
	}
}

// ClearArguments ends the effect of Arguments.
//
// ClearArguments 清除 Arguments 设置的实参。
func ClearArguments() { arguments.Store(nil) }

func fail(t testing.TB, explanation string) {
	t.Helper()
	firstFailure.CompareAndSwap(nil, new("--- FAIL: "+t.Name()+explanation))
	t.Fatal(explanation)
}

func explain(en, zh string, c *trace, details string) string {
	if values := arguments.Load(); values != nil {
		details = *values + details
	}
	return fmt.Sprintf("\n%s\n%s\n%s%s", en, zh, c, details)
}

// Equal fails the test unless got and want print the same, so nil and empty slices are equal.
//
// Equal 比较的是打印结果，所以 nil 切片与空切片相等。
func Equal(t testing.TB, got, want any, en, zh string) {
	t.Helper()
	True(t, fmt.Sprint(got) == fmt.Sprint(want), en, zh, "got/实际:", got, "want/期望:", want)
}

// Is fails the test unless err matches want, which may be nil.
//
// Is 用 errors.Is 比较 err 和 want，want 可以是 nil。
func Is(t testing.TB, err, want error, en, zh string) {
	t.Helper()
	True(t, errors.Is(err, want), en, zh, "got/实际:", err, "want/期望:", want)
}

// Step prints the expected and the actual state after one call of a worked example, and fails the test
// if they differ. go test shows the steps of a test that fails, and with -v of all tests.
//
// Step 打印示例中某次调用之后期望的状态和实际的状态，两者不同则测试失败。
// go test 会显示失败的测试走过的每一步；加上 -v，则通过的测试也显示。
func Step(t testing.TB, call, got, want, en, zh string) {
	t.Helper()
	beginAssertion(t)
	states := "want/期望: " + want + "\n got/实际: " + got + "\n"
	if got != want {
		fail(t, explain(en, zh, singleCall(call), states))
	}
	t.Log(call + "\n" + strings.TrimSuffix(states, "\n"))
}

// OK fails the test if err is not nil. It names the call that returned err, and the consequence.
//
// OK 在 err 不为 nil 时让测试失败，并指出返回 err 的调用及其后果。
func OK(t testing.TB, err error) {
	t.Helper()
	beginAssertion(t)
	if err == nil {
		return
	}
	c := traceCalls(callers())
	en, zh := consequence(c.name)
	fail(t, explain(c.name+" must succeed here, or "+en+".", c.name+" 在这里应当成功，否则"+zh+"。", c,
		fmt.Sprintln("got/实际:", err, "want/期望:", nil)))
}

// Eventually fails the test unless condition becomes true within Limit.
//
// Eventually 等待 condition 成立，超过 Limit 则测试失败。
func Eventually(t testing.TB, condition func() bool, en, zh string) {
	t.Helper()
	for start := time.Now(); !condition(); time.Sleep(20 * time.Millisecond) {
		inTime := time.Since(start) < Limit()
		True(t, inTime, en, zh, "waited/已等待:", time.Since(start).Round(time.Second))
	}
}

// Context returns a context that is done after Limit, after an exit (see WatchExit), or at the end of
// the test.
//
// Context 返回的 context 在 Limit 之后、有程序退出时（见 WatchExit）或测试结束时取消。
func Context(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), Limit())
	t.Cleanup(cancel)
	context.AfterFunc(exitSignalOf(t).exited, cancel)
	return ctx
}

// Messages returns a message for each value.
//
// Messages 为每个值构造一条消息。
func Messages(values ...string) (messages []queue.Message) {
	for _, v := range values {
		messages = append(messages, queue.Message{Value: []byte(v), Timestamp: time.Now().UnixMilli()})
	}
	return messages
}

// Entries returns "offset:value" for each message.
//
// Entries 把每条消息写成 "offset:value"。
func Entries(messages []queue.Message) (entries []string) {
	for _, m := range messages {
		entries = append(entries, fmt.Sprintf("%d:%s", m.Offset, m.Value))
	}
	return entries
}

// Append appends the values to log in one call and returns the first offset.
//
// Append 把这些值一次追加到 log，返回第一个 offset。
func Append(t testing.TB, log queue.Log, values ...string) int64 {
	t.Helper()
	base, err := log.Append(Messages(values...))
	OK(t, err)
	return base
}

// ReadAll returns all messages of log.
//
// ReadAll 返回 log 中的全部消息。
func ReadAll(t testing.TB, log queue.Log) (all []queue.Message) {
	t.Helper()
	for offset, end := log.Offsets(); offset < end; {
		messages, err := log.Read(offset, 100)
		OK(t, err)
		True(t, len(messages) > 0, "Read returned nothing before the log end offset, so a consumer would stall.",
			"还没读到 LEO，Read 就返回了空，消费者会卡住。", "offset", offset)
		all = append(all, messages...)
		offset += int64(len(messages))
	}
	return all
}
