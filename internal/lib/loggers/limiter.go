package loggers

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"minikafka/internal/lib/clock"
)

const (
	// A Limiter writes at most maxLines lines with the same message per limitInterval.
	maxLines      = 50
	limitInterval = 10 * time.Second
	// MaxExamples is the number of names that a summary lists.
	MaxExamples = 10
)

// Limiter rate-limits events by message, so a frequent event cannot hide a rare one. At the end of
// an interval it summarizes the suppressed events. A logger at the debug level has no limit. It is
// safe for concurrent use, and a nil *Limiter logs nothing.
type Limiter struct {
	log   *slog.Logger
	clock clock.Clock

	mu        sync.Mutex
	start     time.Time // Start of the current interval.
	byMessage map[string]*messageCounts
	timer     clock.Timer // Pending while there are suppressed events, and nil otherwise.
}

type messageCounts struct {
	level             slog.Level
	lines, suppressed int
	examples          []string
}

// NewLimiter returns a Limiter that writes to log. The caller must call Flush when it stops.
func NewLimiter(log *slog.Logger, c clock.Clock) *Limiter {
	return &Limiter{log: log, clock: c, byMessage: map[string]*messageCounts{}}
}

// Log logs an event unless it exceeds the limit. message must be a constant. subject, such as a
// topic name, identifies the event in a summary.
func (l *Limiter) Log(level slog.Level, message, subject string, attrs ...any) {
	ctx := context.Background()
	if l == nil || !l.log.Enabled(ctx, level) {
		return
	}
	if l.log.Enabled(ctx, slog.LevelDebug) || l.allow(level, message, subject) {
		l.log.Log(ctx, level, message, attrs...)
	}
}

func (l *Limiter) allow(level slog.Level, message, subject string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.clock.Now()
	if l.timer == nil && now.Sub(l.start) >= limitInterval {
		l.start = now
		clear(l.byMessage)
	}
	c := l.byMessage[message]
	if c == nil {
		c = &messageCounts{level: level}
		l.byMessage[message] = c
	}
	c.lines++
	if c.lines <= maxLines {
		return true
	}
	c.suppressed = c.suppressed + 1
	c.level = max(c.level, level)
	if len(c.examples) < MaxExamples {
		c.examples = append(c.examples, subject)
	}
	if l.timer == nil {
		l.timer = l.clock.AfterFunc(limitInterval-now.Sub(l.start), l.Flush)
	}
	return false
}

// Flush logs the summaries of suppressed events and starts a new interval.
func (l *Limiter) Flush() {
	if l == nil {
		return
	}
	l.mu.Lock()
	counts := l.byMessage
	l.byMessage, l.start = map[string]*messageCounts{}, l.clock.Now()
	if l.timer != nil {
		l.timer.Stop()
		l.timer = nil
	}
	l.mu.Unlock()
	for _, message := range slices.Sorted(maps.Keys(counts)) {
		if c := counts[message]; c.suppressed > 0 {
			l.log.Log(
				context.Background(), c.level, message, "suppressed", c.suppressed, "examples",
				strings.Join(c.examples, ","),
			)
		}
	}
}
