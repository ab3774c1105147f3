package security

import (
	"hash/maphash"
	"slices"
	"sync"
	"time"
)

// owners has something for each owner of a quota, as long as that is in use.
type owners[T any] struct {
	// idle says whether one can be forgotten.
	idle func(*T, time.Time) bool
	// tidyEach is how often those are looked for at most.
	tidyEach time.Duration

	mu     sync.Mutex
	seed   maphash.Seed
	all    map[uint64]*T // by the hash of the owner: its names may be long
	tidied time.Time
}

const (
	fewOwners = 1000
	// mostOwners bounds the memory, as clients choose their ids. Of those who come later each use counts for itself: had they one
	// place together, whoever fills the others could use that up as well.
	mostOwners = 50_000
)

// with calls f for an owner, for one at a time.
func (o *owners[T]) with(owner quotaEntity, now time.Time, f func(*T)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.all == nil {
		o.all, o.seed = map[uint64]*T{}, maphash.MakeSeed()
	}
	key := maphash.Comparable(o.seed, owner)
	one := o.all[key]
	if one == nil {
		o.tidy(now)
		one = new(T)
		if len(o.all) < mostOwners {
			o.all[key] = one
		}
	}
	f(one)
}

// tidy is called with mu held.
func (o *owners[T]) tidy(now time.Time) {
	if len(o.all) < fewOwners || now.Sub(o.tidied) < o.tidyEach {
		return
	}
	o.tidied = now
	for key, one := range o.all {
		if o.idle(one, now) {
			delete(o.all, key)
		}
	}
}

// rate is what was used of late, in samples that are a window long or longer: Kafka's SampledStat and Rate.
type rate struct{ samples []sample }

type sample struct {
	began, last time.Time // of its first and last use
	sum         float64
}

func (r *rate) add(amount float64, now time.Time, window time.Duration) {
	if n := len(r.samples); n == 0 || now.Sub(r.samples[n-1].began) >= window {
		r.samples = append(r.samples, sample{began: now})
	}
	s := &r.samples[len(r.samples)-1]
	s.sum += amount
	s.last = now
}

// used is the sum of all samples that reach into the windows, and the time that it is for: that since the first of them, and never less than
// all windows but the present one.
func (r *rate) used(now time.Time, windows int, window time.Duration) (sum float64, over time.Duration) {
	old := 0
	for old < len(r.samples) && now.Sub(r.samples[old].last) >= time.Duration(windows)*window {
		old++
	}
	r.samples = slices.Delete(r.samples, 0, old)
	if len(r.samples) > 0 {
		over = max(0, now.Sub(r.samples[0].began))
	}
	for _, s := range r.samples {
		sum += s.sum
	}
	if missing := windows - 1 - int(over/window); missing > 0 {
		over += time.Duration(missing) * window
	}
	return sum, max(over, window)
}

// buckets are those of the quota of changes: a bucket fills at the quota's rate, and each partition takes a token out (KIP-599).
type buckets struct {
	limits

	holds time.Duration // so many seconds' worth
	all   owners[bucket]
}

// bucket says what is missing: a new one is full.
type bucket struct {
	missing float64
	at      time.Time
	rate    float64
}

func newBuckets(holds time.Duration) *buckets {
	b := &buckets{limits: limits{key: "controller_mutation_rate"}, holds: holds}
	b.all.tidyEach = holds
	b.all.idle = func(one *bucket, now time.Time) bool { return one.fill(now) == 0 }
	return b
}

// fill lets in what has come since, and says what is still missing.
func (b *bucket) fill(now time.Time) float64 {
	b.missing = max(0, b.missing-b.rate*max(0, now.Sub(b.at).Seconds()))
	b.at = now
	return b.missing
}

// Mutations are what one request changes in the topics.
type Mutations struct {
	buckets *buckets
	owner   quotaEntity
	limit   float64 // partitions in a second
	strict  bool
	now     func() time.Time
	wait    time.Duration
}

// Mutations begins the count of a request; nil: its client has no such quota. With strict too much is refused, else it is done and
// waited for.
func (q *Quotas) Mutations(principal, clientID string, strict bool, now func() time.Time) *Mutations {
	if q == nil {
		return nil
	}
	owner, limit, ok := q.mutations.of(principal, clientID)
	if !ok {
		return nil
	}
	return &Mutations{buckets: q.mutations, owner: owner, limit: limit, strict: strict, now: now}
}

// Spend takes tokens for partitions that are to be made or deleted; false: the client has to wait first. A client that has any
// tokens left may take more than those.
func (m *Mutations) Spend(partitions int) (done bool) {
	if m == nil {
		return true
	}
	now := m.now()
	m.buckets.all.with(m.owner, now, func(b *bucket) {
		most := m.limit * m.buckets.holds.Seconds()
		b.fill(now)
		b.rate = m.limit
		if done = !m.strict || b.missing <= most; done {
			b.missing += float64(partitions)
		}
		if !done || !m.strict {
			m.wait = waitOf(max(0, b.missing-most) / m.limit)
		}
	})
	return done
}

// Wait is how long the client has to wait after the request.
func (m *Mutations) Wait() time.Duration {
	if m == nil {
		return 0
	}
	return m.wait
}
