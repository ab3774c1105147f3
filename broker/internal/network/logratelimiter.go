package network

import (
	"sync"
	"time"
)

// quiet lets through one line of a kind in a second. A client that tries passwords by the thousand must not fill the disk.
type quiet struct {
	mu     sync.Mutex
	last   time.Time
	hidden int
}

// line says whether a line may be written, and how many were not since the last one.
func (q *quiet) line(now time.Time) (hidden int, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if now.Sub(q.last) < time.Second {
		q.hidden++
		return 0, false
	}
	hidden, q.last, q.hidden = q.hidden, now, 0
	return hidden, true
}
