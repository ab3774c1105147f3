package testcluster

import (
	"time"

	"minikafka/internal/clock"
)

// Clock is the brokers' clock. It follows the system clock, and a test can advance it to trigger
// retention, group session timeouts and transaction timeouts. Advancing it does not expire broker
// heartbeat sessions.
type Clock struct{ offsetClock *clock.OffsetClock }

func newClock() *Clock { return &Clock{clock.NewOffsetClock()} }

// Now returns the brokers' current time.
func (c *Clock) Now() time.Time { return c.offsetClock.Now() }

// Advance moves the clock forward by d. Timers that become due fire immediately, but Advance does
// not wait for their work to complete.
func (c *Clock) Advance(d time.Duration) { c.offsetClock.Advance(d) }
