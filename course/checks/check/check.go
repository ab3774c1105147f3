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

// True fails the test unless ok. The details are printed after the explanation.
//
// True 在 ok 为 false 时让测试失败，details 打印在说明之后。
func True(t testing.TB, ok bool, en, zh string, details ...any) {
	t.Helper()
	progress.Add(1)
	if ok {
		return
	}
	c := traceCalls(callers())
	text := fmt.Sprintln(details...)
	if c.condition != "" {
		text = "want/期望: " + c.condition + "\ngot/实际: " + cmp.Or(strings.TrimSpace(text), "false") + "\n"
	}
	fail(t, explain(en, zh, c, text))
}

func fail(t testing.TB, explanation string) {
	t.Helper()
	firstFailure.CompareAndSwap(nil, new("--- FAIL: "+t.Name()+explanation))
	t.Fatal(explanation)
}

func explain(en, zh string, c *trace, details string) string {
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

// OK fails the test if err is not nil. It names the call that returned err, and the consequence.
//
// OK 在 err 不为 nil 时让测试失败，并指出返回 err 的调用及其后果。
func OK(t testing.TB, err error) {
	t.Helper()
	progress.Add(1)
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

// Context returns a context that is done after Limit or at the end of the test.
//
// Context 返回的 context 在 Limit 之后或测试结束时取消。
func Context(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), Limit())
	t.Cleanup(cancel)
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
