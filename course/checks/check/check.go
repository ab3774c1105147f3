// Package check has the assertions of the course. Each failure explains its consequence in English
// and in Chinese. You can use the package in your own tests.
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
const Timeout = 60 * time.Second

// True fails the test unless ok. The details are printed after the explanation.
func True(t testing.TB, ok bool, en, zh string, details ...any) {
	t.Helper()
	if !ok {
		t.Fatalf("\n%s\n%s\n%s", en, zh, fmt.Sprintln(details...))
	}
}

// Equal fails the test unless got and want print the same, so nil and empty slices are equal.
func Equal(t testing.TB, got, want any, en, zh string) {
	t.Helper()
	True(t, fmt.Sprint(got) == fmt.Sprint(want), en, zh, "got/实际:", got, "want/期望:", want)
}

// Is fails the test unless err matches want, which may be nil.
func Is(t testing.TB, err, want error, en, zh string) {
	t.Helper()
	True(t, errors.Is(err, want), en, zh, "got/实际:", err, "want/期望:", want)
}

// OK fails the test if err is not nil.
func OK(t testing.TB, err error) {
	t.Helper()
	Is(t, err, nil, "A valid call failed.", "合法的调用返回了错误。")
}

// Eventually fails the test unless condition becomes true within Timeout.
func Eventually(t testing.TB, condition func() bool, en, zh string) {
	t.Helper()
	for deadline := time.Now().Add(Timeout); !condition(); time.Sleep(20 * time.Millisecond) {
		True(t, time.Now().Before(deadline), en, zh)
	}
}

// Context returns a context that is done after Timeout or at the end of the test.
func Context(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), Timeout)
	t.Cleanup(cancel)
	return ctx
}

// Messages returns a message for each value.
func Messages(values ...string) (messages []queue.Message) {
	for _, v := range values {
		messages = append(messages, queue.Message{Value: []byte(v), Timestamp: time.Now().UnixMilli()})
	}
	return messages
}

// Entries returns "offset:value" for each message.
func Entries(messages []queue.Message) (entries []string) {
	for _, m := range messages {
		entries = append(entries, fmt.Sprintf("%d:%s", m.Offset, m.Value))
	}
	return entries
}

// Append appends the values to log in one call and returns the first offset.
func Append(t testing.TB, log queue.Log, values ...string) int64 {
	t.Helper()
	base, err := log.Append(Messages(values...))
	OK(t, err)
	return base
}

// ReadAll returns all messages of log.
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
