package security

import (
	"math"
	"sync/atomic"
	"time"

	"minikafka/config"
	"minikafka/metadata"
)

// Quotas are what clients may use of this node. The rules are Apache Kafka's (KIP-13, KIP-55, KIP-124, KIP-219, KIP-599, KIP-612): a client that has
// used more than allowed is told how long to wait, and nothing is read from that connection for as long. They have no clock: time
// is the caller's.
type Quotas struct {
	any atomic.Bool

	Produce *Meter // bytes of Produce requests
	Fetch   *Meter // bytes of records that consumers fetch
	work    *Meter // seconds of work times 100: the quota is in percent of one thread

	mutations   *buckets // partitions that are made and deleted
	connections *Meter   // new ones, by address
	accepted    *Meter   // all new ones

	window time.Duration
}

// NewQuotas has no limits yet: they come with the metadata.
func NewQuotas(v *config.Values) *Quotas {
	num, window := int(config.Get(v, config.QuotaWindowNum)), config.Get(v, config.QuotaWindowSizeSeconds)
	most := time.Duration(config.Get(v, config.ControllerQuotaWindowNum)) * config.Get(v, config.ControllerQuotaWindowSizeSeconds)
	return &Quotas{
		Produce: NewMeter("producer_byte_rate", num, window), Fetch: NewMeter("consumer_byte_rate", num, window),
		work: NewMeter("request_percentage", num, window), connections: NewMeter("connection_creation_rate", num, window),
		accepted:  NewMeter("", num, window),
		mutations: newBuckets(most), window: window,
	}
}

// Published is a metadata.Subscriber.
func (q *Quotas) Published(image *metadata.Image, delta *metadata.Delta) {
	if !delta.Quotas {
		return
	}
	limited := false
	for _, l := range []*limits{&q.Produce.limits, &q.Fetch.limits, &q.work.limits, &q.mutations.limits, &q.connections.limits} {
		l.take(image)
		limited = limited || l.all.Load() != nil
	}
	q.any.Store(limited)
}

// Any is nil when nobody has a quota: to know that costs one atomic load.
func (q *Quotas) Any() *Quotas {
	if q == nil || !q.any.Load() {
		return nil
	}
	return q
}

// LimitWork says whether anybody has a quota of it: else nobody need look at the clock.
func (q *Quotas) LimitWork() bool { return q.work.all.Load() != nil }

// Worked counts the time that a client's request took, and says how long the client has to wait: never longer than a window.
func (q *Quotas) Worked(principal, clientID string, took time.Duration, now time.Time) (wait time.Duration) {
	share := q.work.Share(principal, clientID)
	if share == nil {
		return 0
	}
	return min(share.Use(took.Seconds()*100, now), q.window)
}

// Connected counts a new connection. With a wait there are too many from this address: it is not let in, and does not count.
func (q *Quotas) Connected(address string, now time.Time) (wait time.Duration) {
	owner, limit, ok := q.connections.ofAddress(address)
	if !ok {
		return 0
	}
	if wait, given := (&Share{q.connections, owner, limit}).Offer(1, now); !given {
		return min(wait, q.window)
	}
	return 0
}

// Accepted counts a new connection of whomever, where so many a second are let in without a wait: the rule of
// max.connection.creation.rate.
func (q *Quotas) Accepted(perSecond int, now time.Time) (wait time.Duration) {
	share := Share{meter: q.accepted, limit: float64(max(perSecond, 1))}
	return min(share.Use(1, now), q.window)
}

// Meter measures one thing that clients use, and knows their limits.
type Meter struct {
	limits

	windows int
	window  time.Duration
	rates   owners[rate] // of those who used something within the windows
}

// NewMeter measures over so many windows of a length, the present one included.
func NewMeter(key string, windows int, window time.Duration) *Meter {
	m := &Meter{limits: limits{key: key}, windows: windows, window: window}
	m.rates.tidyEach = window
	m.rates.idle = func(r *rate, now time.Time) bool {
		used, _ := r.used(now, windows, window)
		return used == 0
	}
	return m
}

// Share is what a client may use, with those that it shares a quota with.
type Share struct {
	meter *Meter
	owner quotaEntity
	limit float64 // in a second
}

// Share finds the quota of a client; nil: there is none.
func (m *Meter) Share(principal, clientID string) *Share {
	if owner, limit, ok := m.of(principal, clientID); ok {
		return &Share{m, owner, limit}
	}
	return nil
}

// Most is what may be used at once, after a time without any use.
func (s *Share) Most() float64 {
	return s.limit * float64(max(1, s.meter.windows-1)) * s.meter.window.Seconds()
}

// Use counts an amount and says how long the client has to wait now.
func (s *Share) Use(amount float64, now time.Time) (wait time.Duration) {
	s.meter.rates.with(s.owner, now, func(r *rate) {
		r.add(amount, now, s.meter.window)
		wait = s.wait(r, 0, now)
	})
	return wait
}

// Offer is Use for what can be kept back: with a wait it is not given, and does not count. But an amount above Most, which
// would be kept back for ever, is given to a client that has not used too much before, and waited for afterwards. Apache Kafka never gives it.
func (s *Share) Offer(amount float64, now time.Time) (wait time.Duration, given bool) {
	s.meter.rates.with(s.owner, now, func(r *rate) {
		ahead := amount
		if amount > s.Most() {
			ahead = 0
		}
		if wait = s.wait(r, ahead, now); wait > 0 {
			return
		}
		r.add(amount, now, s.meter.window)
		wait, given = s.wait(r, 0, now), true
	})
	return wait, given
}

// wait is the time after which the rate, with an amount that is to come, is as allowed: Kafka's formula.
func (s *Share) wait(r *rate, ahead float64, now time.Time) time.Duration {
	used, over := r.used(now, s.meter.windows, s.meter.window)
	excess := (used+ahead)/over.Seconds() - s.limit
	if excess <= 0 {
		return 0
	}
	return waitOf(excess / s.limit * over.Seconds())
}

// waitOf has whole milliseconds, as the protocol has.
func waitOf(seconds float64) time.Duration {
	return time.Duration(min(math.Round(seconds*1000), math.MaxInt32)) * time.Millisecond
}
