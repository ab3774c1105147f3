package network

import (
	"sync"
	"time"
)

// logRateLimiter allows one log line per second, so that a client that guesses passwords, for
// example, cannot fill the disk.
type logRateLimiter struct {
	mu         sync.Mutex
	last       time.Time
	suppressed int
}

// allow reports whether a line may be logged now, and how many were suppressed since the last one.
func (l *logRateLimiter) allow(now time.Time) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.last) < time.Second {
		l.suppressed++
		return 0, false
	}
	suppressed = l.suppressed
	l.last = now
	l.suppressed = 0
	return suppressed, true
}
