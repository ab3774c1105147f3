package network

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/membudget"
)

// This file accounts for the memory of connections that the memory pools do not cover: goroutines,
// TLS state, buffers below 1 MiB and requests that wait for their responses.

var errConnectionEvicted = errors.New("memory budget for connections exceeded; evicted to free memory (raise the memory limit, or set max.connections.per.ip)")

const (
	// Estimated memory of an idle connection, what TLS adds to it, and what a TLS handshake adds.
	idleConnBytes     = 14 << 10
	tlsConnBytes      = 10 << 10
	tlsHandshakeBytes = 24 << 10
	// maxUndecryptedBytes limits the bytes that a TLS client may send without delivering data, which
	// includes its handshake. Java limits a handshake message to 32 KiB.
	maxUndecryptedBytes = 96 << 10
	// defaultHandshakeBytes limits TLS and SASL handshakes on a node without a memory limit.
	defaultHandshakeBytes = 256 << 20
	// heldBytesPerElement estimates the memory per array element of a request in progress.
	heldBytesPerElement = 512
	// maxHeldBytes caps the charge for one request. The memory pools limit larger requests.
	maxHeldBytes = 2 << 20
	// activeConnWindow is how long a connection counts as active after a request.
	activeConnWindow = 100 * time.Millisecond
)

// connBudget limits the memory of a set of connections. Above the limit it closes connections of
// the client address that uses the most, so a flood neither blocks nor evicts other hosts.
type connBudget struct {
	account *membudget.Account
	// maxIdle is the idle time beyond which connections are equally likely to be evicted.
	maxIdle time.Duration

	closing atomic.Int64 // Bytes of evicted connections that have not exited yet.

	mu    sync.Mutex
	conns map[*connMemory]struct{}
}

// newConnBudgets returns the budgets for new and for established connections. They are separate so
// that unauthenticated clients cannot evict authenticated ones. The second is nil without a limit.
func newConnBudgets(pool *membudget.Pool) (handshakes, established *connBudget) {
	newBudget := func(account *membudget.Account, maxIdle time.Duration) *connBudget {
		return &connBudget{account: account, maxIdle: maxIdle, conns: map[*connMemory]struct{}{}}
	}
	if pool == nil {
		return newBudget(
			membudget.NewFixedAccount(membudget.Handshakes, defaultHandshakeBytes), authenticationTimeout,
		), nil
	}
	return newBudget(pool.Account(membudget.Handshakes), authenticationTimeout),
		newBudget(pool.Account(membudget.Connections), activeConnWindow)
}

// connMemory is the memory charged to one connection. It is safe for concurrent use, and its
// methods are no-ops on nil.
type connMemory struct {
	owner      connOwner
	evict      func(error)
	createdAt  time.Time
	lastActive atomic.Int64 // Time of the last request, as a duration since createdAt.

	mu      sync.Mutex  // Acquired after connBudget.mu.
	budget  *connBudget // Nil if the connection is not limited.
	bytes   int64
	evicted bool
}

type connOwner struct {
	listener, host string
	internal       bool // The listener serves other brokers or controllers.
}

// add changes the charge by the given number of bytes. It may close any connection, so it must not
// be called during a socket operation.
func (m *connMemory) add(bytes int) {
	if m == nil || bytes == 0 {
		return
	}
	m.mu.Lock()
	b := m.budget
	m.bytes += int64(bytes)
	m.chargeLocked(int64(bytes))
	m.mu.Unlock()
	if bytes > 0 {
		b.evictIfFull()
	}
}

// resize changes one component of the charge, whose current size is in charged, to bytes.
func (m *connMemory) resize(charged *int, bytes int) {
	delta := bytes - *charged
	*charged = bytes
	m.add(delta)
}

func (m *connMemory) chargeLocked(bytes int64) {
	if m.budget == nil {
		return
	}
	m.budget.account.Add(bytes)
	if m.evicted {
		m.budget.closing.Add(bytes)
	}
}

func (m *connMemory) recordActivity() {
	if m != nil {
		m.lastActive.Store(int64(time.Since(m.createdAt)))
	}
}

// moveTo transfers the charge to another budget, or releases it if next is nil. Only the
// connection's goroutine may call it.
func (m *connMemory) moveTo(next *connBudget) {
	if m == nil || m.budget == next {
		return
	}
	if old := m.budget; old != nil {
		old.mu.Lock()
		delete(old.conns, m)
		old.mu.Unlock()
	}
	m.mu.Lock()
	m.chargeLocked(-m.bytes)
	m.budget = next
	m.chargeLocked(m.bytes)
	m.mu.Unlock()
	if next != nil {
		next.mu.Lock()
		next.conns[m] = struct{}{}
		next.mu.Unlock()
		next.evictIfFull()
	}
}

func (b *connBudget) excess() int64 { return b.account.Used() - b.closing.Load() - b.account.Limit() }

func (b *connBudget) evictIfFull() {
	if b != nil && b.excess() > 0 {
		for _, m := range b.selectEvictions(time.Now()) {
			m.evict(errConnectionEvicted)
		}
	}
}

// ownerUsage holds one client address's connections, the next to evict last.
type ownerUsage struct {
	connOwner
	bytes int64
	conns []evictionCandidate
}

type evictionCandidate struct {
	*connMemory
	size  int64
	score float64
}

// selectEvictions marks connections as evicted until 1/32 of the limit is free, which amortizes
// the scan. Within an address it prefers large and idle connections, and then the newest.
func (b *connBudget) selectEvictions(now time.Time) (victims []*connMemory) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.excess() <= 0 {
		return nil
	}
	owners := b.usageByOwner(now)
	if len(owners) == 0 {
		return nil
	}
	top := owners[len(owners)-1]
	for missing := b.excess() + b.account.Limit()/32; missing > 0 && len(owners) > 0; {
		largest := owners[len(owners)-1]
		victim := largest.conns[len(largest.conns)-1]
		largest.conns = largest.conns[:len(largest.conns)-1]
		largest.bytes = largest.bytes - victim.size
		missing = missing - victim.size
		owners = owners[:len(owners)-1]
		if len(largest.conns) > 0 {
			i, _ := slices.BinarySearchFunc(owners, largest, compareOwners)
			owners = slices.Insert(owners, i, largest)
		}
		victim.mu.Lock()
		victim.evicted = true
		b.closing.Add(victim.bytes)
		victim.mu.Unlock()
		delete(b.conns, victim.connMemory)
		victims = append(victims, victim.connMemory)
	}
	b.account.RecordRejections(len(victims), "host "+top.host+" on listener "+top.listener)
	return victims
}

// usageByOwner groups the connections by address, in ascending order of memory. The caller must
// hold mu.
func (b *connBudget) usageByOwner(now time.Time) []*ownerUsage {
	byOwner := map[connOwner]*ownerUsage{}
	for m := range b.conns {
		m.mu.Lock()
		size := m.bytes
		evicted := m.evicted
		m.mu.Unlock()
		if evicted {
			continue
		}
		if byOwner[m.owner] == nil {
			byOwner[m.owner] = &ownerUsage{connOwner: m.owner}
			if m.owner.internal { // Replication and the quorum are evicted last, unless they are the flood.
				byOwner[m.owner].bytes = -b.account.Limit() / 8
			}
		}
		u := byOwner[m.owner]
		idle := min(now.Sub(m.createdAt)-time.Duration(m.lastActive.Load()), b.maxIdle)
		u.bytes, u.conns = u.bytes+size, append(u.conns, evictionCandidate{
			m, size, float64(size) * (idle + time.Millisecond).Seconds(),
		})
	}
	for _, u := range byOwner {
		slices.SortFunc(u.conns, func(x, y evictionCandidate) int {
			return cmp.Or(cmp.Compare(x.score, y.score), x.createdAt.Compare(y.createdAt))
		})
	}
	return slices.SortedFunc(maps.Values(byOwner), compareOwners)
}

func compareOwners(x, y *ownerUsage) int { return cmp.Compare(x.bytes, y.bytes) }

// awaitEvicted pauses the accept loop, for at most a second, while evicted connections still hold
// much memory. Otherwise a flood could add connections faster than they exit.
func (b *connBudget) awaitEvicted(ctx context.Context) {
	const step = 5 * time.Millisecond
	for waited := time.Duration(0); b != nil && b.closing.Load() > b.account.Limit()/8 && waited < time.Second &&
		ctx.Err() == nil; waited += step {
		time.Sleep(step)
	}
}

// trackMemory starts accounting for a new connection. PLAINTEXT connections are not tracked on a
// node without a memory limit.
func (c *conn) trackMemory() {
	if c.group.established == nil && c.security == nil {
		return
	}
	c.memory = &connMemory{
		owner:     connOwner{c.listener, c.host, c.group.isInternal(c.listener)},
		evict:     c.fail,
		createdAt: c.connectedAt,
		bytes:     idleConnBytes,
	}
	c.frames.memory, c.responses.connMemory = c.memory, c.memory
	if stream, ok := c.frames.transport.(*streamTransport); ok && stream.batcher != nil {
		stream.batcher.memory = c.memory
		c.handshakeBytes = tlsHandshakeBytes
		c.memory.bytes += tlsConnBytes + tlsHandshakeBytes
	}
	c.memory.moveTo(c.group.handshakes)
}

// markEstablished moves the connection out of the budget for handshakes.
func (c *conn) markEstablished() {
	c.memory.resize(&c.handshakeBytes, 0)
	c.memory.moveTo(c.group.established)
	if c.group.established == nil {
		c.memory, c.frames.memory = nil, nil // Skip the accounting on the request path.
	}
}

// chargeRequest charges the memory that a request holds until its response is written. Small
// requests are covered by idleConnBytes.
func (c *conn) chargeRequest(key int16, bodyBytes, elements int) {
	if c.memory == nil {
		return
	}
	if key != kmsg.ApiVersions.Int16() && c.sasl == nil {
		c.markEstablished()
	}
	c.memory.recordActivity()
	if key == kmsg.Produce.Int16() {
		bodyBytes = 0 // Records are not copied, and the frame is charged separately.
	}
	if bytes := bodyBytes + elements*heldBytesPerElement; bytes > smallBufferBytes {
		c.memory.resize(&c.responses.heldBytes, min(bytes, maxHeldBytes))
	}
}

// chargeIdentity charges a long client ID or software name, which the connection retains.
func (c *conn) chargeIdentity() {
	const granularity = 1 << 10
	c.memory.resize(
		&c.identityBytes, (len(c.clientID)+len(c.software.Name)+len(c.software.Version))/granularity*granularity,
	)
}
