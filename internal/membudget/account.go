package membudget

import (
	"fmt"
	"hash/maphash"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// Client identifies the sender of a request.
type Client struct{ Host, ID string }

// Usage is a snapshot of an Account.
type Usage struct {
	Use         Use
	Used, Limit int64 // Estimated bytes. The limit changes with the other uses.
	// Rejected counts the requests rejected or delayed, or the connections evicted, at the limit.
	Rejected     int64
	LastRejected time.Time
	// Holder describes the largest holder at the last rejection. It is empty if that is unknown.
	Holder string
}

const (
	// ownerBuckets is the number of hash buckets among which an Account attributes its memory.
	ownerBuckets = 512
	// A holder, such as a client ID or a log, may grow to holderFactor times the free memory, and a host
	// to hostFactor times. The largest holders are thus rejected first, and a flood leaves a third of
	// the memory to the others. Switches divide buffers by this rule (Choudhury and Hahne, 1998).
	holderFactor = 2
	hostFactor   = 16
)

// Account holds the memory of one use of a Pool. It is safe for concurrent use.
type Account struct {
	pool       *Pool // Nil if the account has a fixedLimit.
	fixedLimit int64
	use        Use
	log        *slog.Logger
	seed       maphash.Seed

	used, failoverPercent atomic.Int64

	mu               sync.Mutex
	rejections       Usage                 // Only the fields about rejections.
	byClient, byHost [ownerBuckets]float64 // Approximate bytes per owner.
	largest          Client
	largestBucket    uint64
}

// NewFixedAccount returns an account for connections on a node that has no Pool.
func NewFixedAccount(u Use, limit int64) *Account { return &Account{use: u, fixedLimit: limit} }

// Used returns the bytes that the use holds.
func (a *Account) Used() int64 { return a.used.Load() }

// Add changes the bytes that the use holds, regardless of the limit.
func (a *Account) Add(bytes int64) { a.used.Add(bytes) }

// SetFailoverFactor sets the factor, at least 1, by which the state can grow without admission when
// this node takes over from others. The limit shrinks by that factor, so the node can load the result.
func (a *Account) SetFailoverFactor(factor float64) { a.failoverPercent.Store(int64(100 * factor)) }

// Limit returns the bytes that the use may hold at the moment.
func (a *Account) Limit() int64 {
	switch p := a.pool; {
	case p == nil || a.use == Backpressure:
		return a.fixedLimit
	case a.use == Handshakes:
		return max(p.free()/4, p.percent(minConnectionPercent))
	case a.use == Connections:
		return max(p.freeOfState()/8*7, p.percent(minConnectionPercent))
	default:
		return min(p.stateLimit(a.use), a.Used()+max(p.free(), 0))
	}
}

// HolderLimit returns the bytes that state with a single holder may reach, or 0 if a is nil.
func (a *Account) HolderLimit() int64 {
	if a == nil {
		return 0
	}
	return max(a.Limit()*holderFactor/(holderFactor+1), 1)
}

// Admits reports whether a holder of state may grow from held by the given number of bytes.
func (a *Account) Admits(held, bytes int64) bool {
	return held+bytes <= holderFactor*(a.Limit()-a.Used()-bytes)
}

// Overdraft reports how far state that could not be rejected has grown: whether it exceeds what one
// kind of state can have including its failover factor, and whether state also fills the whole pool.
func (a *Account) Overdraft() (exceedsMaximum, fillsPool bool) {
	const otherKinds = int64(useCount - Groups - 1)
	exceedsMaximum = a.Used() >= a.pool.percent(statePercent)*(minStateDivisor-otherKinds)/minStateDivisor
	return exceedsMaximum, exceedsMaximum && a.pool.freeOfState() <= 0
}

// RecordRejections counts n rejections or evictions, and returns the total. It is a no-op on nil.
func (a *Account) RecordRejections(n int, largestHolder string) int64 {
	if a == nil {
		return 0
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.rejections.Rejected += int64(n)
	a.rejections.LastRejected = time.Now()
	a.rejections.Holder = largestHolder
	return a.rejections.Rejected
}

// Usage returns a snapshot of the account.
func (a *Account) Usage() Usage {
	a.mu.Lock()
	defer a.mu.Unlock()
	usage := a.rejections
	usage.Use = a.use
	usage.Used = a.Used()
	usage.Limit = a.Limit()
	return usage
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
	n := int64(bytes)
	bucket := maphash.Comparable(a.seed, c) % ownerBuckets
	host := &a.byHost[maphash.String(a.seed, c.Host)%ownerBuckets]
	a.mu.Lock()
	// The rule for hosts ignores connections, whose flood must not exclude the host that holds most state.
	ok := a.Admits(int64(a.byClient[bucket]), n) && int64(*host)+n <= hostFactor*(a.pool.stateLimit(a.use)-a.Used()-n)
	if ok {
		a.byClient[bucket] += float64(n)
		*host += float64(n)
		p.bytes += n
		a.Add(n)
	}
	if a.byClient[bucket] >= a.byClient[a.largestBucket] {
		a.largest = c
		a.largestBucket = bucket
	}
	largest := a.largest
	a.mu.Unlock()
	if ok {
		return true
	}
	holder := fmt.Sprintf("client %.64q at %s", largest.ID, largest.Host)
	if total := a.RecordRejections(1, holder); total&(total-1) == 0 { // Log at powers of two.
		a.log.Warn(
			"memory budget exceeded; rejecting requests that add state (delete unused state or raise the memory limit)",
			"use", a.use.String(), "usedBytes", a.Used(), "limit", a.Limit(), "rejected", total,
			"host", c.Host, "clientId", c.ID, "largestHolder", holder)
	}
	return false
}

// Set replaces the part's reservations with its measured size in bytes.
func (p *Part) Set(bytes int) {
	if p == nil {
		return
	}
	a := p.account
	a.mu.Lock()
	defer a.mu.Unlock()
	before := a.Used()
	a.Add(int64(bytes) - p.bytes)
	p.bytes = int64(bytes)
	if after := a.Used(); after < before { // The owners of the freed memory are unknown, so all get credit.
		scale := float64(after) / float64(before)
		for i := range ownerBuckets {
			a.byClient[i] *= scale
			a.byHost[i] *= scale
		}
	}
}
