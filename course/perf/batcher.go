// Package perf is stage 6: batching, compression, zero-copy fetches and pools.
//
// 第 6 阶段：批量发送、压缩、零拷贝和池化。
package perf

import (
	"errors"
	"sync"
	"time"

	"minikafka/course/queue"
)

// ErrClosed is the result of adding to a closed Batcher.
//
// ErrClosed 表示 Batcher 已经关闭。
var ErrClosed = errors.New("batcher is closed")

// Result is the outcome of one message.
//
// Result 是一条消息的发送结果。
type Result struct {
	Offset int64
	Err    error
}

// SendFunc appends messages to a partition and returns the first offset.
//
// SendFunc 向分区追加消息，返回第一个 offset。
type SendFunc func([]queue.Message) (int64, error)

// Batcher collects the messages of one partition into batches. It is safe for concurrent use.
//
// Batcher 把发往同一分区的消息攒成批次，可以并发调用。
type Batcher struct {
	send        SendFunc
	maxMessages int
	linger      time.Duration

	mu       sync.Mutex
	messages []queue.Message
	results  []chan Result
	flushes  int
	closed   bool
}

// NewBatcher returns a Batcher. You may extend it, for example to start a goroutine.
//
// NewBatcher 创建 Batcher。你可以修改它，比如在这里启动 goroutine。
func NewBatcher(send SendFunc, maxMessages int, linger time.Duration) *Batcher {
	return &Batcher{send: send, maxMessages: maxMessages, linger: linger}
}

// Add queues m and returns a channel that will receive its result. A batch is sent when it has
// maxMessages messages, or linger after its first message was added. Batches are sent one at a time
// and in order. Add may block while a batch is sent, but nothing waits for a result to be received.
//
// Add 把 m 加入当前批次，返回用于接收结果的 channel。批次攒满 maxMessages 条，或者距它的第一条消息已过 linger，
// 就发送。批次按顺序逐个发送。发送期间 Add 可以阻塞，但不能因为调用方没来取结果而阻塞。
//
//course:task
func (b *Batcher) Add(m queue.Message) <-chan Result {
	result := make(chan Result, 1)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		result <- Result{Err: ErrClosed}
		return result
	}
	b.messages = append(b.messages, m)
	b.results = append(b.results, result)
	if len(b.messages) >= b.maxMessages {
		b.flush()
	} else if len(b.messages) == 1 {
		flushes := b.flushes
		time.AfterFunc(b.linger, func() {
			b.mu.Lock()
			defer b.mu.Unlock()
			if b.flushes == flushes { // Otherwise this timer's batch has already been sent; 否则这个定时器的批次已经发出
				b.flush()
			}
		})
	}
	return result
}

// flush holds the lock while it sends. That keeps batches in order and slows down fast callers.
//
// flush 持锁发送，既保证了批次的顺序，也对过快的调用方形成背压。
//
//course:solution
func (b *Batcher) flush() {
	if len(b.messages) == 0 {
		return
	}
	base, err := b.send(b.messages)
	for i, result := range b.results {
		result <- Result{Offset: base + int64(i), Err: err}
	}
	b.messages = nil
	b.results = nil
	b.flushes++
}

// Close sends the queued messages and returns when they have results. Later Adds get ErrClosed.
//
// Close 发出剩余的消息，等它们都有结果后返回。此后 Add 的结果是 ErrClosed。
//
//course:task
func (b *Batcher) Close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	b.flush()
}
