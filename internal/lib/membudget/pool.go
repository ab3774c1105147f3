package membudget

import (
	"hash/maphash"
	"log/slog"
)

// Use is a kind of memory that has an Account.
type Use int

// The uses of a Pool. Those from Groups on are state, which cannot be evicted.
const (
	Backpressure  Use = iota // Holds no memory. It records the requests that waited long for a Buffer.
	RequestSize              // Holds no memory. It records the requests that are too large for the budget.
	QuotaUsage               // Holds no memory. It records the requests whose quota entity could not be tracked.
	FetchSessions            // A cache, which uses only memory that the pool leaves free.
	Handshakes               // Connections that have not authenticated or sent a request.
	Connections              // Other connections, with their buffers and delayed requests.
	Groups                   // Groups, their members, committed offsets and share partitions.
	Transactions             // Transactional IDs.
	Producers                // Producer state of all partitions.
	Partitions               // Metadata and logs of topics.
	Metadata                 // Configs, ACLs, quotas, SCRAM users and delegation tokens.
	// Schemas holds the state, caches and requests of the schema registry. Its guaranteed minimum is in
	// addition to statePercent, so that a disabled registry takes nothing from the other kinds.
	Schemas
	useCount
)

// String returns the use's name in logs, metrics and health reports.
func (u Use) String() string {
	return [useCount]string{
		"requests", "request_size", "quotas", "fetch_sessions", "handshakes", "connections", "groups", "transactions",
		"producers", "partitions", "metadata", "schemas",
	}[u]
}

const (
	poolPercent = 65 // The pool's size as a percentage of the budget.
	// statePercent limits all state, so that a node that has loaded it still has memory for connections.
	statePercent = 45
	// minConnectionPercent is available to handshakes and to connections even if the pool is full.
	minConnectionPercent = 5
	// minStateDivisor gives the fraction of the state limit that each kind of state can always have.
	minStateDivisor = 16
	// ListedNameCopies is the factor by which the size of a group ID or transactional ID is multiplied,
	// because the responses that list all IDs hold further copies.
	ListedNameCopies = 3
)

// Pool is the memory that connections and state share. Any use can borrow what the others leave free.
// It is safe for concurrent use. A nil *Pool has no limit and costs nothing.
//
// No use can take memory that another holds, with one exception: connections leave an eighth of the
// rest free for small holders of state, and are evicted if state grows into that.
type Pool struct {
	budget   Budget
	accounts [useCount]Account
}

// NewPool returns the pool of a budget, or nil if there is no limit.
func NewPool(b Budget, log *slog.Logger) *Pool {
	if b == 0 {
		return nil
	}
	p := &Pool{budget: b}
	for u := range useCount {
		a := &p.accounts[u]
		a.pool = p
		a.use = u
		a.log = log
		a.seed = maphash.MakeSeed()
		a.SetFailoverFactor(1)
	}
	// A follower cannot reject the producers of its leaders, so leaders leave it as much as they admit.
	// That suffices for a follower of two leaders. Account.FollowerLimit covers followers of more.
	p.accounts[Producers].SetFailoverFactor(2)
	return p
}

// Budget returns the limit from which the pool was created, or 0 if p is nil.
func (p *Pool) Budget() Budget {
	if p == nil {
		return 0
	}
	return p.budget
}

// Account returns the account of a use, or nil if p is nil.
func (p *Pool) Account(u Use) *Account {
	if p == nil {
		return nil
	}
	return &p.accounts[u]
}

// Usage returns a snapshot of each use, or nil if p is nil.
func (p *Pool) Usage() (list []Usage) {
	for u := range useCount {
		if p != nil {
			list = append(list, p.accounts[u].Usage())
		}
	}
	return list
}

// IsUnderPressure reports whether the pool is more than two thirds full.
func (p *Pool) IsUnderPressure() bool { return p != nil && p.free() < p.percent(poolPercent)/3 }

// Scale returns the current limit of a buffer with the given nominal size in bytes. Buffers borrow what
// the pool leaves free: the limit is twice the nominal size while the pool is empty, and shrinks to half
// of it. The pool and all buffers together thus stay within the budget.
func (p *Pool) Scale(bytes int) int {
	if p == nil {
		return bytes
	}
	return int(float64(bytes) * max(0.5, 2*float64(p.free())/float64(p.percent(poolPercent))))
}

func (p *Pool) percent(n int64) int64 { return int64(p.budget) * n / 100 }

// guaranteeLimit returns the size of a guarantee in bytes.
func (p *Pool) guaranteeLimit(g Guarantee) int64 {
	perMille := [guaranteeCount]int64{Members: 20, Tasks: 3}
	return int64(p.budget) * perMille[g] / 1000
}

// freeOfState returns the bytes of the pool that state does not hold.
func (p *Pool) freeOfState() int64 {
	n := p.percent(poolPercent)
	for u := Groups; u < useCount; u++ {
		n -= p.accounts[u].Used()
	}
	return n
}

// free ignores handshakes, so that unauthenticated clients cannot take memory from any other use.
func (p *Pool) free() int64 { return p.freeOfState() - p.accounts[Connections].Used() }

// stateLimit returns the bytes that a kind of state may hold, given the other kinds. Each kind counts
// with the size that it can reach after a failover, and at least with its guaranteed minimum.
func (p *Pool) stateLimit(use Use) int64 {
	limit := p.percent(statePercent)
	minimum := limit / minStateDivisor
	for u := Groups; u < useCount; u++ {
		switch other := &p.accounts[u]; u { //nolint:exhaustive // all other kinds have a minimum
		case use:
		case Schemas:
			limit -= max(other.Used()-minimum, 0)
		default:
			limit -= max(other.Used()*other.failoverPercent.Load()/100, minimum)
		}
	}
	return max(limit, minimum) * 100 / p.accounts[use].failoverPercent.Load()
}
