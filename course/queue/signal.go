package queue

import (
	"context"
	"sync"
	"time"
)

// Signal wakes any number of goroutines. Unlike sync.Cond, it can be used in a select statement.
// The zero value is ready to use.
//
// Signal 用来唤醒任意多个 goroutine。与 sync.Cond 不同，它可以放进 select。零值可用。
type Signal struct {
	mu   sync.Mutex
	next chan struct{}
}

// Next returns a channel that the next Broadcast closes. Earlier broadcasts have no effect on it.
//
// Next 返回一个 channel，下一次 Broadcast 会关闭它；此前的 Broadcast 对它没有影响。
func (s *Signal) Next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == nil {
		s.next = make(chan struct{})
	}
	return s.next
}

// Broadcast closes the channels that Next has returned.
//
// Broadcast 关闭此前 Next 返回的 channel。
func (s *Signal) Broadcast() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next != nil {
		close(s.next)
		s.next = nil
	}
}

// Sleep waits for d. It returns false if ctx is done first.
//
// Sleep 等待 d；如果 ctx 先结束，返回 false。
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
