package security

import (
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"minikafka/internal/lib/membudget"
)

// entityUsageMap holds usage state for each active quota entity.
type entityUsageMap[T any] struct {
	// idle reports whether an entity's state can be evicted.
	idle func(*T, time.Time) bool
	// evictionInterval is the minimum time between scans for idle entities.
	evictionInterval time.Duration
	// untracked counts the updates of entities that the map has no capacity for. It may be nil.
	untracked *membudget.Account

	mu           sync.Mutex
	seed         maphash.Seed
	entries      map[uint64]*T // Keyed by entity hash, because names can be long.
	maxEntries   int
	lastEviction time.Time
}

const (
	minEntitiesForEviction = 1000
	// maxTrackedEntities limits the quota entities whose usage is tracked, because clients choose
	// their own IDs. Beyond the limit, each request of a new entity is checked as if it had no
	// earlier usage. A shared overflow entry would let the client that filled the map throttle all
	// new clients.
	maxTrackedEntities = 50_000
	// entityBytes estimates an entity's memory in all quota types. A small memory budget lowers
	// maxTrackedEntities accordingly.
	entityBytes = 1 << 10
)

// update calls f with the entity's state while holding the lock.
func (o *entityUsageMap[T]) update(entity quotaEntity, now time.Time, f func(*T)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.entries == nil {
		o.entries = map[uint64]*T{}
		o.seed = maphash.MakeSeed()
		o.maxEntries = max(
			minEntitiesForEviction,
			membudget.Current().Cap(membudget.Quotas, maxTrackedEntities*entityBytes)/entityBytes,
		)
	}
	key := maphash.Comparable(o.seed, entity)
	state := o.entries[key]
	if state == nil {
		o.evictIdle(now)
		state = new(T)
		if len(o.entries) < o.maxEntries {
			o.entries[key] = state
		} else {
			o.untracked.RecordRejections(1, "")
		}
	}
	f(state)
}

// evictIdle removes idle entities. The caller must hold mu.
func (o *entityUsageMap[T]) evictIdle(now time.Time) {
	if len(o.entries) < minEntitiesForEviction || now.Sub(o.lastEviction) < o.evictionInterval {
		return
	}
	o.lastEviction = now
	for key, state := range o.entries {
		if o.idle(state, now) {
			delete(o.entries, key)
		}
	}
}

// sampledRate tracks recent usage in samples that start at least one window apart, like Kafka's
// SampledStat and Rate.
type sampledRate struct{ samples []rateSample }

type rateSample struct {
	start, last time.Time // Times of the sample's first and last usage.
	sum         float64
}

func (r *sampledRate) add(amount float64, now time.Time, window time.Duration) {
	if n := len(r.samples); n == 0 || now.Sub(r.samples[n-1].start) >= window {
		r.samples = append(r.samples, rateSample{start: now})
	}
	s := &r.samples[len(r.samples)-1]
	s.sum += amount
	s.last = now
}

// measure drops expired samples and returns the remaining usage and the time since the oldest
// sample. That time is padded to at least windows-1 full windows.
func (r *sampledRate) measure(now time.Time, windows int, window time.Duration) (sum float64, elapsed time.Duration) {
	old := 0
	for old < len(r.samples) && now.Sub(r.samples[old].last) >= time.Duration(windows)*window {
		old++
	}
	r.samples = slices.Delete(r.samples, 0, old)
	if len(r.samples) > 0 {
		elapsed = max(0, now.Sub(r.samples[0].start))
	}
	for _, s := range r.samples {
		sum += s.sum
	}
	if missing := windows - 1 - int(elapsed/window); missing > 0 {
		elapsed += time.Duration(missing) * window
	}
	return sum, max(elapsed, window)
}

// mutationBuckets holds the token buckets for controller_mutation_rate (KIP-599). A bucket refills
// at the quota rate, and each partition mutation consumes one token.
type mutationBuckets struct {
	quotaLimits

	burstWindow time.Duration // Bucket capacity is the quota rate times this duration.
	usage       entityUsageMap[tokenBucket]
}

// tokenBucket stores a token deficit, so that the zero value is a full bucket.
type tokenBucket struct {
	deficit    float64
	lastRefill time.Time
	rate       float64
}

func newMutationBuckets(burstWindow time.Duration) *mutationBuckets {
	b := &mutationBuckets{quotaLimits: quotaLimits{key: "controller_mutation_rate"}, burstWindow: burstWindow}
	b.usage.evictionInterval = burstWindow
	b.usage.idle = func(state *tokenBucket, now time.Time) bool { return state.refill(now) == 0 }
	return b
}

// refill adds the tokens accrued since the last refill and returns the remaining deficit.
func (b *tokenBucket) refill(now time.Time) float64 {
	b.deficit = max(0, b.deficit-b.rate*max(0, now.Sub(b.lastRefill).Seconds()))
	b.lastRefill = now
	return b.deficit
}

// MutationQuota charges the partition mutations of one request to the client's
// controller_mutation_rate quota.
type MutationQuota struct {
	buckets  *mutationBuckets
	entity   quotaEntity
	limit    float64 // Partitions per second.
	strict   bool
	now      func() time.Time
	throttle time.Duration
}

// NewMutationQuota returns the mutation quota for one request, or nil if the client is unlimited. A
// strict quota rejects excess mutations; a permissive quota allows them and throttles the client.
func (q *Quotas) NewMutationQuota(principal, clientID string, strict bool, now func() time.Time) *MutationQuota {
	if q == nil {
		return nil
	}
	entity, limit, ok := q.mutations.lookupClient(principal, clientID)
	if !ok {
		return nil
	}
	return &MutationQuota{buckets: q.mutations, entity: entity, limit: limit, strict: strict, now: now}
}

// Spend consumes one token per created or deleted partition and reports whether the mutation is
// allowed. A bucket that is not yet overdrawn allows a mutation of any size.
func (m *MutationQuota) Spend(partitions int) (allowed bool) {
	if m == nil {
		return true
	}
	now := m.now()
	m.buckets.usage.update(m.entity, now, func(b *tokenBucket) {
		capacity := m.limit * m.buckets.burstWindow.Seconds()
		b.refill(now)
		b.rate = m.limit
		allowed = !m.strict || b.deficit <= capacity
		if allowed {
			b.deficit += float64(partitions)
		}
		if !allowed || !m.strict {
			m.throttle = roundThrottleTime(max(0, b.deficit-capacity) / m.limit)
		}
	})
	return allowed
}

// ThrottleTime returns how long the client must wait after the request.
func (m *MutationQuota) ThrottleTime() time.Duration {
	if m == nil {
		return 0
	}
	return m.throttle
}
