package testcluster

import (
	"sync/atomic"
	"time"
	"unsafe"

	"minikafka/internal/lib/clock"
)

// Clock implements brokertest.Clock.
type Clock struct{ offsetClock *clock.OffsetClock }

func newClock() *Clock { return &Clock{clock.NewOffsetClock()} }

// Now implements brokertest.Clock.Now.
func (c *Clock) Now() time.Time { return c.offsetClock.Now() }

// Advance implements brokertest.Clock.Advance.
func (c *Clock) Advance(d time.Duration) { c.offsetClock.Advance(d) }

// skewedClock is the system clock of a host whose time is wrong. Its timers and its monotonic readings
// are not affected.
type skewedClock struct {
	clock.Clock
	skew atomic.Int64
}

func (c *skewedClock) Now() time.Time {
	return ShiftWallClock(time.Now(), time.Duration(c.skew.Load()))
}

// ShiftWallClock returns now, a result of time.Now, with d added to its wall clock reading only.
func ShiftWallClock(now time.Time, d time.Duration) time.Time {
	// Package time can only shift both readings. The monotonic one is the second word of a Time.
	shifted := now.Add(d)
	(*[2]int64)(unsafe.Pointer(&shifted))[1] -= int64(d) //nolint:gosec // A test checks the layout.
	return shifted
}

// SkewClock sets the amount by which a node's system clock is ahead. The first call takes effect at the
// node's next start, from which on the node ignores Clock.Advance. Later calls make its clock jump.
func (c *Cluster) SkewClock(id int, skew time.Duration) {
	if c.skewedClocks[id] == nil {
		c.skewedClocks[id] = &skewedClock{Clock: clock.Real()}
	}
	c.skewedClocks[id].skew.Store(int64(skew))
}

func (c *Cluster) clockOf(id int) clock.Clock {
	if skewed := c.skewedClocks[id]; skewed != nil {
		return skewed
	}
	return c.clock.offsetClock
}
