package security

import (
	"sync"
	"sync/atomic"
	"time"
)

// Limits on the audit entries for one principal's denied changes.
const (
	// denialCost is the time in which one entry is repaid: 100 entries per second are sustainable.
	denialCost = 10 * time.Millisecond
	// denialBurst is the debt that has no effect. It corresponds to 1,000 entries.
	denialBurst = 10 * time.Second
	// maxDenialThrottle limits how long a connection is muted, and how long a request waits.
	maxDenialThrottle = 10 * time.Second
	// While a principal is blocked, one request of up to smallRequestBytes is admitted per
	// smallRequestInterval. Such a request causes fewer than 200 entries.
	smallRequestBytes    = 512
	smallRequestInterval = time.Second
)

// denialThrottle limits the rate of each principal's denied changes across connections and hosts.
// Their audit entries cannot be dropped, so it limits the requests that cause them.
//
// Each entry adds to the principal's debt, which time repays. A debt above denialBurst mutes the
// connections that are denied. A client can evade that by reconnecting, so once the debt exceeds what
// muting can repay, the principal's requests are blocked before they are authorized. Only the APIs in
// which it was denied during the flood are blocked, so that its other work continues.
//
// Invariants: every request that is handled is audited in full. Debt is never forgiven, so the size of
// the requests does not change the long-term rate.
type denialThrottle struct {
	mu    sync.Mutex
	debts map[string]*denialDebt // By principal.
	// flooding is true if any debt has APIs. It keeps the lock off the path of ordinary requests.
	flooding atomic.Bool
}

type denialDebt struct {
	repaidAt    time.Time
	apis        map[string]bool // The APIs that were denied while the debt exceeded denialBurst.
	nextSmallAt time.Time       // The earliest admission of the next small request.
}

// excess returns the debt above denialBurst, which is negative if there is none.
func (d *denialDebt) excess(now time.Time) time.Duration { return d.repaidAt.Sub(now) - denialBurst }

// charge records one audit entry.
func (t *denialThrottle) charge(principal, api string, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	d := t.debts[principal]
	if d == nil || d.repaidAt.Before(now) {
		d = &denialDebt{repaidAt: now, apis: map[string]bool{}}
		t.debts[principal] = d
	}
	d.repaidAt = d.repaidAt.Add(denialCost)
	if d.excess(now) > 0 {
		d.apis[api] = true
		t.flooding.Store(true)
	}
}

// expire forgets the principals whose debt is repaid.
func (t *denialThrottle) expire(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	flooding := false
	for principal, d := range t.debts {
		if d.repaidAt.Before(now) {
			delete(t.debts, principal)
		} else if len(d.apis) > 0 {
			flooding = true
		}
	}
	t.flooding.Store(flooding)
}

// ThrottleTime returns how long to mute a client's connection after a denied request.
func (a *AuditLogger) ThrottleTime(c *Client) time.Duration {
	t := &a.throttle
	t.mu.Lock()
	defer t.mu.Unlock()
	if d := t.debts[c.Principal]; d != nil {
		return min(max(d.excess(a.now()), 0), maxDenialThrottle)
	}
	return 0
}

// IsThrottling reports whether AdmitRequest may delay or reject any request. It takes no lock.
func (a *AuditLogger) IsThrottling() bool { return a != nil && a.throttle.flooding.Load() }

// AdmitRequest returns how long a principal's request of size bytes must wait before it is handled.
// If ok is false, the request must not be handled at all. A large request never waits, because it
// would hold memory that other clients need.
func (a *AuditLogger) AdmitRequest(principal, api string, size int) (wait time.Duration, ok bool) {
	a.flush()
	now := a.now()
	t := &a.throttle
	t.mu.Lock()
	defer t.mu.Unlock()
	d := t.debts[principal]
	if d == nil || !d.apis[api] || d.excess(now) <= maxDenialThrottle {
		return 0, true
	}
	wait = max(d.nextSmallAt.Sub(now), 0)
	if size > smallRequestBytes || wait > maxDenialThrottle {
		return 0, false
	}
	d.nextSmallAt = now.Add(wait + smallRequestInterval)
	return wait, true
}
