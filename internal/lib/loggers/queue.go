package loggers

import (
	"bytes"
	"io"
	"sync"
	"time"
)

// maxQueuedBytes limits the lines that wait for a blocked output.
const maxQueuedBytes = 4 << 20

// Queue is an io.Writer that never blocks. State machines log on their own goroutines and with locks
// held, so a reader of the output that stops, such as a stalled journald, would otherwise stop the
// node. Each Write is passed on whole and in order, or dropped and counted if the queue is full.
type Queue struct {
	out io.Writer
	// onDropped is called without the lock once the queue has drained after dropping lines.
	onDropped func(lines int64)

	mu          sync.Mutex
	lines       [][]byte
	queuedBytes int
	dropped     int64
	unreported  int64         // Dropped lines for which onDropped has not been called.
	writeStart  time.Time     // Start of the write in progress, or zero.
	drained     chan struct{} // Closed when the writing goroutine exits; nil if there is none.
}

// NewQueue returns a Queue that writes to out. onDropped may write to the Queue, and may be nil.
func NewQueue(out io.Writer, onDropped func(lines int64)) *Queue {
	return &Queue{out: out, onDropped: onDropped}
}

// Write queues a copy of line. It never fails.
func (q *Queue) Write(line []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.queuedBytes >= maxQueuedBytes {
		q.dropped++
		q.unreported++
		return len(line), nil
	}
	q.lines = append(q.lines, bytes.Clone(line))
	q.queuedBytes += len(line)
	if q.drained == nil {
		q.drained = make(chan struct{})
		go q.drain()
	}
	return len(line), nil
}

func (q *Queue) drain() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.lines) > 0 {
		line := q.lines[0]
		q.lines[0] = nil
		q.lines = q.lines[1:]
		q.writeStart = time.Now()
		q.mu.Unlock()
		_, _ = q.out.Write(line) // There is nowhere to report the error.
		q.mu.Lock()
		q.writeStart = time.Time{}
		q.queuedBytes -= len(line)
		if n := q.unreported; n > 0 && len(q.lines) == 0 && q.onDropped != nil {
			q.unreported = 0
			q.mu.Unlock()
			q.onDropped(n)
			q.mu.Lock()
		}
	}
	close(q.drained)
	q.drained = nil
}

// Status returns the number of lines dropped so far, and for how long the current write has blocked.
func (q *Queue) Status() (dropped int64, blocked time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.writeStart.IsZero() {
		blocked = time.Since(q.writeStart)
	}
	return q.dropped, blocked
}

// Flush waits until the queue is empty, for at most timeout. Call it before the process exits.
func (q *Queue) Flush(timeout time.Duration) {
	q.mu.Lock()
	drained := q.drained
	q.mu.Unlock()
	if drained == nil {
		return
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-drained:
	case <-timer.C:
	}
}
