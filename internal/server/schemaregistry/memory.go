package schemaregistry

import (
	"context"
	"sync"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/membudget"
)

const memoryAdvice = "raise the broker's memory limit, which is GOMEMLIMIT or else the limit of its container"

// memoryLimits holds sizes in bytes. The account membudget.Schemas is charged for all of them.
type memoryLimits struct {
	// transfers limits each of large request bodies, large responses and lists. parsing limits working memory.
	transfers, parsing int64
	cache              int64 // The size of each cache.
	list               int   // The size of one response that lists schemas.
}

func newMemoryLimits(budget membudget.Budget) memoryLimits {
	capped := func(bytes, divisor int64) int64 {
		if budget == 0 {
			return bytes
		}
		return min(bytes, int64(budget)/divisor)
	}
	return memoryLimits{
		transfers: capped(48<<20, 16), parsing: capped(256<<20, 4), cache: capped(32<<20, 64),
		list: int(capped(16<<20, 64)),
	}
}

// memoryGate is a semaphore for short-lived memory. It is safe for concurrent use.
type memoryGate struct {
	account *membudget.Account // Nil if the node has no memory limit.
	limit   int64              // One holder alone may exceed it, as far as the account allows.
	// reclaim frees the memory of caches.
	reclaim func()

	mu       sync.Mutex
	used     int64
	released chan struct{} // Closed by the next release. Nil if no caller waits.
}

// acquire waits until the bytes are available or ctx is done. The caller must call release with the same
// number after a success.
func (g *memoryGate) acquire(ctx context.Context, bytes int64) error {
	for hasReclaimed := false; ; {
		acquired, released := g.tryAcquire(bytes)
		switch {
		case acquired:
			return nil
		case released != nil:
		case !hasReclaimed:
			g.reclaim()
			hasReclaimed = true
			continue
		default:
			return g.reject(bytes)
		}
		select {
		case <-released:
		case <-ctx.Done():
			return newError(codeTimeout, "The schema registry is busy with other large requests.")
		}
	}
}

// acquireNow is like acquire for memory that is already allocated, and that waiting would therefore hold.
func (g *memoryGate) acquireNow(bytes int64) error {
	done, cancel := context.WithCancel(context.Background())
	cancel()
	return g.acquire(done, bytes)
}

// tryAcquire returns a channel to wait for, or nil if waiting for the other holders cannot help.
func (g *memoryGate) tryAcquire(bytes int64) (acquired bool, released <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	a := g.account
	// Loaded state can exceed the account's limit. Small requests must then still make progress.
	const guaranteedDivisor = 8
	isAffordable := a == nil || a.Used()+bytes <= a.Limit() || g.used+bytes <= g.limit/guaranteedDivisor
	if isAffordable && (g.used == 0 || g.used+bytes <= g.limit) {
		g.used += bytes
		charge(a, bytes)
		return true, nil
	}
	if g.used == 0 {
		return false, nil
	}
	if g.released == nil {
		g.released = make(chan struct{})
	}
	return false, g.released
}

func (g *memoryGate) reject(bytes int64) error {
	if limit := g.account.Limit(); bytes > limit {
		e := newError(codeTooLarge, "The request needs %s of memory, but only %s is available; %s.",
			humanize.Bytes(bytes), humanize.Bytes(limit), memoryAdvice)
		e.isMemoryLimit = true
		return e
	}
	g.account.RecordRejections(1, "")
	return outOfMemory()
}

func (g *memoryGate) release(bytes int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.used -= bytes
	charge(g.account, -bytes)
	if g.released != nil {
		close(g.released)
		g.released = nil
	}
}

func outOfMemory() error {
	return newError(codeStorage,
		"The schema registry has no memory left. Delete schemas permanently, or %s.", memoryAdvice)
}

func charge(account *membudget.Account, bytes int64) {
	if account != nil {
		account.Add(bytes)
	}
}

// cache is a map of limited size that evicts arbitrary entries. It is safe for concurrent use.
type cache[K comparable, V any] struct {
	account *membudget.Account // Nil if the node has no memory limit.
	limit   int64

	mu      sync.RWMutex
	entries map[K]cacheEntry[V]
	used    int64
}

type cacheEntry[V any] struct {
	value V
	bytes int64
}

// get returns the zero value if the key is absent.
func (c *cache[K, V]) get(key K) V {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.entries[key].value
}

func (c *cache[K, V]) put(key K, value V, bytes int64) {
	const entryOverhead = 256
	bytes += entryOverhead
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeLocked(key)
	if bytes > c.limit {
		return
	}
	for other := range c.entries {
		if c.used+bytes <= c.limit {
			break
		}
		c.removeLocked(other)
	}
	if c.entries == nil {
		c.entries = map[K]cacheEntry[V]{}
	}
	c.entries[key] = cacheEntry[V]{value, bytes}
	c.used += bytes
	charge(c.account, bytes)
}

func (c *cache[K, V]) remove(key K) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeLocked(key)
}

func (c *cache[K, V]) removeLocked(key K) {
	bytes := c.entries[key].bytes
	delete(c.entries, key)
	c.used -= bytes
	charge(c.account, -bytes)
}

func (c *cache[K, V]) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	charge(c.account, -c.used)
	c.entries = nil
	c.used = 0
}
