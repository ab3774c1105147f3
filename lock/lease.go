package lock

import "time"

const (
	renewalsPerTTL = 6
	// rebalanceTimeoutFactor is the rebalance timeout in TTLs. A failed waiter delays a rebalance by
	// up to its own TTL, which must not cost the holder its lease.
	rebalanceTimeoutFactor = 10
)

// lease computes a lower bound of the time at which the coordinator removes the holder. Its times are
// taken from the monotonic clock before a request is sent, because the coordinator starts its timers
// at an unknown time between the request and the response.
type lease struct {
	ttl time.Duration
	// committedAt is when the last successful commit was sent. The session timeout starts later.
	committedAt time.Time
	// stableAt is when the last request was sent that found no rebalance in progress. A rebalance
	// removes a member that fails to rejoin within the rebalance timeout, even if its commits succeed.
	stableAt time.Time
}

// expiry returns the earliest time at which the coordinator can remove the holder.
func (l lease) expiry() time.Time {
	session := l.committedAt.Add(l.ttl)
	rebalance := l.stableAt.Add(rebalanceTimeoutFactor * l.ttl)
	if rebalance.Before(session) {
		return rebalance
	}
	return session
}

// deadline returns the time at which the holder considers the lock lost. The margin lets the
// protected work stop and covers differences in clock rate.
func (l lease) deadline() time.Time { return l.expiry().Add(-l.ttl / 3) }
