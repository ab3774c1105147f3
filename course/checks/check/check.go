// Package check has the assertions of the course. Each failure explains its consequence in English
// and in Chinese. You can use the package in your own tests.
//
// 本课程的断言。失败时用中英文说明后果。你自己的测试也可以用。
package check

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"minikafka/course/queue"
)

// Timeout bounds every wait. It is long so that a busy computer does not fail a correct solution.
//
// Timeout 是所有等待的上限。设得长，是为了不让繁忙的机器误判正确的解法。
const Timeout = 60 * time.Second

// True fails the test unless ok. The details are printed after the explanation.
//
// True 在 ok 为 false 时让测试失败，details 打印在说明之后。
func True(t testing.TB, ok bool, en, zh string, details ...any) {
	t.Helper()
	if !ok {
		t.Fatalf("\n%s\n%s\n%s", en, zh, fmt.Sprintln(details...))
	}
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

// OK fails the test if err is not nil.
//
// OK 在 err 不为 nil 时让测试失败。
func OK(t testing.TB, err error) {
	t.Helper()
	Is(t, err, nil, "A valid call failed.", "合法的调用返回了错误。")
}

// Eventually fails the test unless condition becomes true within Timeout.
//
// Eventually 等待 condition 成立，超过 Timeout 则测试失败。
func Eventually(t testing.TB, condition func() bool, en, zh string) {
	t.Helper()
	for deadline := time.Now().Add(Timeout); !condition(); time.Sleep(20 * time.Millisecond) {
		True(t, time.Now().Before(deadline), en, zh)
	}
}

// Context returns a context that is done after Timeout or at the end of the test.
//
// Context 返回的 context 在 Timeout 之后或测试结束时取消。
func Context(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), Timeout)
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
