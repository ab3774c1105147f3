package testcluster

import (
	"time"

	"minikafka/internal/lib/clock"
)

// Clock implements brokertest.Clock.
type Clock struct{ offsetClock *clock.OffsetClock }

func newClock() *Clock { return &Clock{clock.NewOffsetClock()} }

// Now implements brokertest.Clock.Now.
func (c *Clock) Now() time.Time { return c.offsetClock.Now() }

// Advance implements brokertest.Clock.Advance.
func (c *Clock) Advance(d time.Duration) { c.offsetClock.Advance(d) }
