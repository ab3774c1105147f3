package membudget

import (
	"hash/maphash"
	"log/slog"
	"sync"
)

// Client identifies the sender of a request.
type Client struct{ Host, ID string }

// Usage is a snapshot of one use of the budget.
type Usage struct {
	Use         Use
	Used, Limit int64 // Estimated bytes.
	// Rejected counts the requests rejected, or the connections or entries evicted, at the limit.
	Rejected int64
}

// ownerBuckets is the number of hash buckets among which an Account attributes its memory.
const ownerBuckets = 512

// Account limits long-lived state that must not be evicted, such as committed offsets. It is safe
// for concurrent use. A nil *Account has no limit.
//
// So that one client cannot exclude all others, the second half of the limit is closed to client
// IDs that hold more than 1/16 of it, and the last quarter to hosts that hold more than half.
type Account struct {
	log  *slog.Logger
	seed maphash.Seed

	mu               sync.Mutex
	usage            Usage
	byClient, byHost [ownerBuckets]float64 // Approximate bytes per owner.
}

// NewAccount returns the account for a use, or nil if there is no limit.
func (b Budget) NewAccount(u Use, log *slog.Logger) *Account {
	if b == 0 {
		return nil
	}
	return &Account{log: log, seed: maphash.MakeSeed(), usage: Usage{Use: u, Limit: int64(b.Share(u))}}
}

// AppendUsage appends the account's usage to list, unless a is nil.
func (a *Account) AppendUsage(list []Usage) []Usage {
	if a == nil {
		return list
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return append(list, a.usage)
}

// Part is the portion of an Account that one coordinator shard holds. Its owner reserves memory
// before the state grows, and periodically corrects the total with Set. A nil *Part has no limit.
type Part struct {
	account *Account
	bytes   int64 // Guarded by account.mu.
}

// NewPart returns an empty part, or nil if a is nil.
func (a *Account) NewPart() *Part {
	if a == nil {
		return nil
	}
	return &Part{account: a}
}

// Reserve reports whether c may grow the state by the given number of bytes, and if so adds them.
func (p *Part) Reserve(c Client, bytes int) bool {
	if p == nil || bytes <= 0 {
		return true
	}
	a := p.account
	client := &a.byClient[maphash.Comparable(a.seed, c)%ownerBuckets]
	host := &a.byHost[maphash.String(a.seed, c.Host)%ownerBuckets]
	a.mu.Lock()
	n := float64(bytes)
	used := float64(a.usage.Used) + float64(bytes)
	limit := float64(a.usage.Limit)
	ok := used <= limit/2 || *client+n <= limit/16 && (used <= limit*3/4 || *host+n <= limit/2 && used <= limit)
	if ok {
		*client, *host, p.bytes, a.usage.Used = *client+n, *host+n, p.bytes+int64(bytes), a.usage.Used+int64(bytes)
	} else {
		a.usage.Rejected++
	}
	usage := a.usage
	a.mu.Unlock()
	if !ok && usage.Rejected&(usage.Rejected-1) == 0 { // Log at powers of two.
		a.log.Warn(
			"memory budget exceeded; rejecting requests that add state (delete unused state or raise the memory limit)",
			"use", usage.Use.String(), "usedBytes", usage.Used, "limit", usage.Limit, "rejected", usage.Rejected,
			"host", c.Host, "clientId", c.ID)
	}
	return ok
}

// Set replaces the part's reservations with its measured size in bytes.
func (p *Part) Set(bytes int) {
	if p == nil {
		return
	}
	a := p.account
	a.mu.Lock()
	defer a.mu.Unlock()
	before := a.usage.Used
	a.usage.Used += int64(bytes) - p.bytes
	p.bytes = int64(bytes)
	if a.usage.Used < before { // The owners of the freed memory are unknown, so all get credit.
		scale := float64(a.usage.Used) / float64(before)
		for i := range ownerBuckets {
			a.byClient[i] *= scale
			a.byHost[i] *= scale
		}
	}
}
