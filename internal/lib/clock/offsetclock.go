package clock

import (
	"slices"
	"sync"
	"time"
)

// OffsetClock follows the system clock plus an offset that Advance increases. It is safe for
// concurrent use.
type OffsetClock struct {
	mu      sync.Mutex
	changes []offsetChange
	timers  map[*offsetTimer]bool // Timers that have not fired or been stopped.
}

// offsetChange records the clock's offset from a given system time onward.
type offsetChange struct {
	since  int64 // since is the system time of the change, in Unix ms.
	offset time.Duration
}

// NewOffsetClock returns an OffsetClock with a zero offset.
func NewOffsetClock() *OffsetClock { return &OffsetClock{timers: map[*offsetTimer]bool{}} }

// WithoutOffset returns the system clock if c is an OffsetClock, and c otherwise. Use it for
// session and request timeouts, which must not expire when a test advances time.
func WithoutOffset(c Clock) Clock {
	if _, ok := c.(*OffsetClock); ok {
		return Real()
	}
	return c
}

// Offset returns how far c has been advanced, or 0 if c is not an OffsetClock.
func Offset(c Clock) time.Duration {
	offsetClock, ok := c.(*OffsetClock)
	if !ok {
		return 0
	}
	offsetClock.mu.Lock()
	defer offsetClock.mu.Unlock()
	return offsetClock.offset()
}

// FromSystemTime converts a system timestamp to the time that c reported at that moment, both in
// Unix ms. Clients timestamp records with the system clock, so this keeps earlier advances from
// aging new records. A future timestamp is assumed to come from c and is returned unchanged.
func FromSystemTime(c Clock, ms int64) int64 {
	offsetClock, ok := c.(*OffsetClock)
	if !ok || ms > time.Now().UnixMilli() {
		return ms
	}
	offsetClock.mu.Lock()
	defer offsetClock.mu.Unlock()
	for _, m := range slices.Backward(offsetClock.changes) {
		if m.since <= ms {
			return ms + m.offset.Milliseconds()
		}
	}
	return ms
}

// Now implements Clock.
func (c *OffsetClock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now()
}

func (c *OffsetClock) now() time.Time { return time.Now().Add(c.offset()) }

func (c *OffsetClock) offset() time.Duration {
	if len(c.changes) == 0 {
		return 0
	}
	return c.changes[len(c.changes)-1].offset
}

// Advance moves the clock forward by d. Timers that expire as a result fire immediately.
func (c *OffsetClock) Advance(d time.Duration) {
	time.Sleep(time.Millisecond) // Ensure that timestamps taken before and after the call differ.
	c.mu.Lock()
	defer c.mu.Unlock()
	c.changes = append(c.changes, offsetChange{time.Now().UnixMilli(), c.offset() + d})
	for t := range c.timers {
		t.schedule()
	}
}

// NewTimer implements Clock.
func (c *OffsetClock) NewTimer(d time.Duration) Timer {
	t := &offsetTimer{clock: c, c: make(chan time.Time, 1)}
	t.start(d)
	return t
}

// AfterFunc implements Clock.
func (c *OffsetClock) AfterFunc(d time.Duration, f func()) Timer {
	t := &offsetTimer{clock: c, f: f}
	t.start(d)
	return t
}

type offsetTimer struct {
	clock *OffsetClock
	// c receives the deadline when the timer fires. It is nil for AfterFunc timers.
	c           chan time.Time
	f           func()
	deadline    time.Time
	systemTimer *time.Timer // systemTimer calls fireIfExpired at the deadline.
}

func (t *offsetTimer) C() <-chan time.Time { return t.c }

func (t *offsetTimer) start(d time.Duration) {
	t.clock.mu.Lock()
	defer t.clock.mu.Unlock()
	t.startLocked(d)
}

func (t *offsetTimer) startLocked(d time.Duration) {
	t.deadline = t.clock.now().Add(d)
	t.clock.timers[t] = true
	t.schedule()
}

// schedule sets the system timer to call fireIfExpired at the deadline.
func (t *offsetTimer) schedule() {
	remaining := t.deadline.Sub(t.clock.now())
	if t.systemTimer == nil {
		t.systemTimer = time.AfterFunc(remaining, t.fireIfExpired)
		return
	}
	t.systemTimer.Reset(remaining)
}

// fireIfExpired fires the timer unless it was stopped or reset to a later deadline.
func (t *offsetTimer) fireIfExpired() {
	c := t.clock
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case !c.timers[t]:
		return
	case c.now().Before(t.deadline):
		t.schedule()
		return
	}
	delete(c.timers, t)
	if t.f != nil {
		go t.f()
		return
	}
	t.c <- t.deadline // The send never blocks, because stopLocked drains the channel.
}

// stopLocked stops the timer, drains its channel, and reports whether it was active. The caller
// must hold the clock's mu.
func (t *offsetTimer) stopLocked() bool {
	running := t.clock.timers[t]
	delete(t.clock.timers, t)
	t.systemTimer.Stop()
	select {
	case <-t.c:
	default:
	}
	return running
}

func (t *offsetTimer) Stop() bool {
	t.clock.mu.Lock()
	defer t.clock.mu.Unlock()
	return t.stopLocked()
}

func (t *offsetTimer) Reset(d time.Duration) bool {
	t.clock.mu.Lock()
	defer t.clock.mu.Unlock()
	running := t.stopLocked()
	t.startLocked(d)
	return running
}
