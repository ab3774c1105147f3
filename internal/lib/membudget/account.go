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
	// Streak counts the latest rejections that followed each other within ReportPeriod.
	Streak int64
	// Holder describes the largest holder at the last rejection. It is empty if that is unknown.
	// For RequestSize it describes the last rejected request.
	Holder string
}

// LoadedState is the Usage.Holder for the state that a node has loaded after a restart or a failover. The
// log does not record which clients created it.
const LoadedState = "loaded state of unknown clients"

// Guarantee is a class of state that can grow to a fixed size even if its account is above the limit.
type Guarantee int

// The guarantees. Their memory is in the reserve, beside the pool and the buffers.
const (
	Members Guarantee = iota // Members of existing groups.
	Tasks                    // Groups and transactional IDs of the brokers' background tasks.
	guaranteeCount
)

// GuaranteedBytes holds a size for each Guarantee.
type GuaranteedBytes [guaranteeCount]int64

// ReportPeriod is the time for which a rejection counts as recent.
const ReportPeriod = time.Minute

const (
	// ownerBuckets is the number of hash buckets among which an Account attributes its memory.
	ownerBuckets = 512
	// A holder, such as a client ID or a log, may grow to holderFactor times the free memory, and a host
	// to hostFactor times. The largest holders are thus rejected first, and a flood leaves a third of
	// the memory to the others. Switches divide buffers by this rule (Choudhury and Hahne, 1998).
	//
	// Floods of every kind of state leave about a sixteenth of the largest one free. hostFactor is well above
	// 16, so that the other clients of the flooding host can still use that memory.
	holderFactor = 2
	hostFactor   = 24
	// smallHolderDivisor gives the fraction of the free memory up to which a holder may create state although
	// the loaded state, if it were that holder's, would forbid it.
	smallHolderDivisor = 64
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
	rejections       Usage                // Only the fields about rejections.
	byClient, byHost [ownerBuckets]int64  // The sums of Part.held over all parts.
	occupants        [ownerBuckets]uint64 // The hash of a client in each bucket; see Part.HolderOf.
	attributed       int64                // The sum of byClient.
	guaranteed       GuaranteedBytes      // The sums of Part.guaranteed over all parts.
	largest          Client
	largestBucket    uint16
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
	case p == nil || a.use < FetchSessions:
		return a.fixedLimit
	case a.use == FetchSessions:
		return int64(p.Scale(p.budget.Share(fetchSessions)))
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

// FollowerLimit returns the bytes of this node's state that it may replicate to a follower that has the
// given number of leaders and the same budget. The leaders together cannot overdraw the follower.
func (a *Account) FollowerLimit(leaders int) int64 {
	return a.overdrawnBytes() / int64(max(leaders, 1))
}

// AdmitsOnFollower is like Admits for the FollowerLimit, of which used bytes are taken.
func (a *Account) AdmitsOnFollower(leaders int, used, held, bytes int64) bool {
	return held+bytes <= holderFactor*(a.FollowerLimit(leaders)-used-bytes)
}

// IsOverdrawn reports whether state that could not be rejected exceeds what one kind of state can have,
// including its failover factor.
func (a *Account) IsOverdrawn() bool { return a.Used() >= a.overdrawnBytes() }

func (a *Account) overdrawnBytes() int64 {
	const otherKinds = int64(Schemas - Groups - 1)
	return a.pool.percent(statePercent) * (minStateDivisor - otherKinds) / minStateDivisor
}

// IsExhausted reports whether the account is overdrawn, and further growth would evict connections.
func (a *Account) IsExhausted() bool {
	return a.IsOverdrawn() && a.pool.free() < a.pool.percent(poolPercent)/8
}

// RecordRejections counts n rejections or evictions, and returns the total. It is a no-op on nil.
func (a *Account) RecordRejections(n int, largestHolder string) int64 {
	if a == nil {
		return 0
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if time.Since(a.rejections.LastRejected) >= ReportPeriod {
		a.rejections.Streak = 0
	}
	a.rejections.Streak += int64(n)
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

// Holder identifies the buckets of a client ID and of its host, to which memory is attributed.
type Holder struct{ client, host uint16 }

// Part is the portion of an Account that one coordinator shard holds. Its owner reserves memory
// before the state grows, and periodically corrects the total. A nil *Part has no limit.
type Part struct {
	account *Account
	// These fields are guarded by account.mu. held omits the bytes whose holder is unknown.
	bytes      int64
	held       map[Holder]int64
	guaranteed GuaranteedBytes // The bytes that count toward each guarantee.
}

// NewPart returns an empty part, or nil if a is nil.
func (a *Account) NewPart() *Part {
	if a == nil {
		return nil
	}
	return &Part{account: a, held: map[Holder]int64{}}
}

// HolderOf returns the holder that stands for c. p must not be nil.
//
// A client ID that shares its bucket with a flood would be rejected with it. A bucket that has grown
// large therefore belongs to the client that used it last before that, and others take the next one.
func (p *Part) HolderOf(c Client) Holder {
	const largeDivisor, maxProbes = 16, 16
	a := p.account
	hash := maphash.Comparable(a.seed, c)
	bucket := uint16(hash % ownerBuckets)
	a.mu.Lock()
	defer a.mu.Unlock()
	for probes := 0; a.occupants[bucket] != hash && probes < maxProbes; probes++ {
		if a.byClient[bucket] < a.Limit()/largeDivisor {
			a.occupants[bucket] = hash
		} else {
			bucket = (bucket + 1) % ownerBuckets
		}
	}
	return Holder{client: bucket, host: uint16(maphash.String(a.seed, c.Host) % ownerBuckets)}
}

// Reserve reports whether c may grow its own state by the given number of bytes, and if so adds them.
func (p *Part) Reserve(c Client, bytes int) bool {
	if p == nil || bytes <= 0 || p.ReserveFor(p.HolderOf(c), c, int64(bytes), false) {
		return true
	}
	p.RecordRejection()
	return false
}

// ReserveFor reports whether c may grow the state of h by n bytes, and if so adds them. It does not record
// a rejection. p must not be nil.
//
// If isNew is true, the loaded state counts as h's own unless h is a small holder. Otherwise each restart
// would let a flood take two thirds of the remaining memory.
func (p *Part) ReserveFor(h Holder, c Client, n int64, isNew bool) bool {
	a := p.account
	a.mu.Lock()
	defer a.mu.Unlock()
	held := a.byClient[h.client]
	if isNew && held+n > (a.Limit()-a.Used())/smallHolderDivisor {
		held += a.unattributed()
	}
	// The rule for hosts ignores connections, whose flood must not exclude the host that holds most state.
	ok := a.Admits(held, n) && a.byHost[h.host]+n <= hostFactor*(a.pool.stateLimit(a.use)-a.Used()-n)
	if ok {
		p.add(h, n)
	}
	if a.byClient[h.client] >= a.byClient[a.largestBucket] {
		a.largest = c
		a.largestBucket = h.client
	}
	return ok
}

// ReserveGuaranteed reports whether g has room for n more bytes, and if so adds them to the state of h,
// regardless of the account's limit. p must not be nil.
func (p *Part) ReserveGuaranteed(g Guarantee, h Holder, n int64) bool {
	a := p.account
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.guaranteed[g]+n > a.pool.guaranteeLimit(g) {
		return false
	}
	a.guaranteed[g] += n
	p.guaranteed[g] += n
	p.add(h, n)
	return true
}

// SetGuaranteed replaces the part's reservations of guarantees with their measured sizes. These must include
// loaded state, so that restarts do not renew the guarantees. p must not be nil.
func (p *Part) SetGuaranteed(measured GuaranteedBytes) {
	p.account.mu.Lock()
	defer p.account.mu.Unlock()
	p.setGuaranteed(measured)
}

// setGuaranteed is SetGuaranteed for a caller that holds account.mu.
func (p *Part) setGuaranteed(measured GuaranteedBytes) {
	for g, n := range measured {
		p.account.guaranteed[g] += n - p.guaranteed[g]
	}
	p.guaranteed = measured
}

// unattributed returns the bytes whose holder is unknown. The caller must hold mu.
func (a *Account) unattributed() int64 { return max(0, a.Used()-a.attributed) }

// add adds n bytes to the part and to a holder. The caller must hold account.mu.
func (p *Part) add(h Holder, n int64) {
	p.attribute(h, n)
	p.bytes += n
	p.account.Add(n)
}

// RecordRejection counts and logs a request that was rejected for lack of memory. It is a no-op on nil.
func (p *Part) RecordRejection() {
	if p == nil {
		return
	}
	a := p.account
	a.mu.Lock()
	largest := a.largest
	isMostlyLoaded := a.unattributed() > a.byClient[a.largestBucket]
	a.mu.Unlock()
	holder := LoadedState
	if !isMostlyLoaded {
		holder = fmt.Sprintf("client %.64q at %s", largest.ID, largest.Host)
	}
	if total := a.RecordRejections(1, holder); total&(total-1) == 0 { // Log at powers of two.
		a.log.Warn(
			"memory budget exceeded; rejecting requests that add state (delete unused state or raise the memory limit)",
			"use", a.use.String(), "usedBytes", a.Used(), "limit", a.Limit(), "rejected", total,
			"largestHolder", holder)
	}
}

// attribute adds n bytes, which may be negative, to a holder. The caller must hold account.mu.
func (p *Part) attribute(h Holder, n int64) {
	p.account.byClient[h.client] += n
	p.account.byHost[h.host] += n
	p.account.attributed += n
	p.held[h] += n
	if p.held[h] == 0 {
		delete(p.held, h)
	}
}

// Set replaces the part's reservations with its measured size in bytes, of which the holders have the
// bytes in held. If held is nil, any freed memory is credited to the part's holders in proportion.
func (p *Part) Set(bytes int, held map[Holder]int64) {
	if p == nil {
		return
	}
	p.account.mu.Lock()
	defer p.account.mu.Unlock()
	freedFraction := 1.0
	if held == nil {
		freedFraction = max(0, 1-float64(bytes)/float64(max(p.bytes, 1)))
	}
	for h, n := range p.held {
		p.attribute(h, -int64(float64(n)*freedFraction))
	}
	for h, n := range held {
		p.attribute(h, n)
	}
	p.account.Add(int64(bytes) - p.bytes)
	p.bytes = int64(bytes)
	if bytes == 0 { // An unloaded shard releases everything with this call.
		p.setGuaranteed(GuaranteedBytes{})
	}
}
