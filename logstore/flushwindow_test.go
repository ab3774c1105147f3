package logstore

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// windowDriver runs rounds through a flushWindow in virtual time.
type windowDriver struct {
	flushWindow
	now      time.Time
	commitAt time.Time // When the followers have synced the last round.
}

// newWindowDriver returns a window whose last rounds have served four clients.
func newWindowDriver(sync time.Duration) *windowDriver {
	d := &windowDriver{now: time.Unix(1000, 0)}
	d.round(4, sync)
	d.round(4, sync)
	return d
}

// round lets the clients arrive at once, and returns how long their round has waited for more.
func (d *windowDriver) round(clients int, sync time.Duration) (waited time.Duration) {
	d.addWaiters(d.now, Waiters{Count: clients, MinRequests: clients})
	tryStart := func() time.Duration { return d.tryStart(d.now, d.now.Before(d.commitAt)) }
	for wait := tryStart(); wait > 0; wait = tryStart() {
		d.now = d.now.Add(wait)
		waited += wait
	}
	d.takeWaiters()
	d.now = d.now.Add(sync)
	d.endRound(d.now, sync)
	return waited
}

func TestWindowGrowsWithSyncWithinLimits(t *testing.T) {
	for sync, want := range map[time.Duration]time.Duration{
		2 * time.Millisecond:  0,
		10 * time.Millisecond: 4 * time.Millisecond,
		time.Second:           10 * time.Millisecond,
	} {
		d := newWindowDriver(sync)
		require.Zero(t, d.round(4, sync), "all clients have returned")
		require.Equal(t, want, d.round(3, sync))
		require.Equal(t, want > 0, d.withholdsFor(d.now) > 0)
	}
}

func TestWindowWaitsForCommitWithinLimit(t *testing.T) {
	const sync = 10 * time.Millisecond
	for commitDelay, want := range map[time.Duration]time.Duration{
		0:         4 * time.Millisecond,
		2 * sync:  24 * time.Millisecond,
		time.Hour: 32 * time.Millisecond, // A follower has stopped.
	} {
		d := newWindowDriver(sync)
		d.commitAt = d.now.Add(commitDelay)
		require.Equal(t, want, d.round(3, sync))
		require.Zero(t, d.round(4, sync), "all clients have returned")
	}
}

func TestOneSlowSyncOpensNoWindow(t *testing.T) {
	d := newWindowDriver(time.Millisecond)
	d.round(4, time.Second)
	require.Zero(t, d.round(1, time.Millisecond))
}

func TestWindowForgetsClientsThatHaveLeft(t *testing.T) {
	const sync = 10 * time.Millisecond
	d := newWindowDriver(sync)
	for range d.crowds {
		require.Positive(t, d.round(1, sync))
	}
	require.Zero(t, d.round(1, sync))

	d = newWindowDriver(sync)
	d.now = d.now.Add(3 * sync)
	require.Zero(t, d.withholdsFor(d.now))
	require.Zero(t, d.round(1, sync), "the disk was idle")
}

func TestWindowPausesWhileClientsDoNotReturnInTime(t *testing.T) {
	const sync = 10 * time.Millisecond
	d := newWindowDriver(sync)
	var waited time.Duration
	const duration = 10 * windowPausePeriod
	for end := d.now.Add(duration); d.now.Before(end); {
		waited += d.round(1, sync)
		waited += d.round(4, sync)
	}
	require.Greater(t, waited, 9*maxWindowMisses/2*d.ticks(gatherTicks), "it must try again in each period")
	require.Less(t, waited, duration/50)
}
