package security

import (
	"math"
	"sync/atomic"
	"time"

	"minikafka/config"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/server/metadata"
)

// Quotas tracks client quotas on one node, following Apache Kafka (KIP-13, KIP-55, KIP-124,
// KIP-219, KIP-599, KIP-612). A client that exceeds a quota receives a throttle time, and its
// connection is muted for that long. Callers supply the current time.
type Quotas struct {
	enabled atomic.Bool

	Produce *QuotaManager // Produce enforces producer_byte_rate on Produce request bytes.
	Fetch   *QuotaManager // Fetch enforces consumer_byte_rate on fetched record bytes.
	// requestTime enforces request_percentage. It records handler time in seconds × 100, because
	// the quota is a percentage of one thread.
	requestTime *QuotaManager

	// mutations enforces controller_mutation_rate on created and deleted partitions.
	mutations         *mutationBuckets
	ipConnections     *QuotaManager // New connections per IP address.
	brokerConnections *QuotaManager // New connections from all addresses.

	window time.Duration
}

// NewQuotas returns Quotas with no limits. OnMetadataUpdate loads the limits.
func NewQuotas(v *config.Values) *Quotas {
	num := int(config.Get(v, config.QuotaWindowNum))
	window := config.Get(v, config.QuotaWindowSizeSeconds)
	burstWindow := time.Duration(
		config.Get(v, config.ControllerQuotaWindowNum),
	) * config.Get(v, config.ControllerQuotaWindowSizeSeconds)
	return &Quotas{
		Produce:           NewQuotaManager("producer_byte_rate", num, window),
		Fetch:             NewQuotaManager("consumer_byte_rate", num, window),
		requestTime:       NewQuotaManager("request_percentage", num, window),
		ipConnections:     NewQuotaManager("connection_creation_rate", num, window),
		brokerConnections: NewQuotaManager("", num, window),
		mutations:         newMutationBuckets(burstWindow),
		window:            window,
	}
}

// ReportUntrackedTo makes q record a rejection in account, which may be nil, whenever it has no memory to track
// the usage of a quota entity. It must be called before q is used.
func (q *Quotas) ReportUntrackedTo(account *membudget.Account) {
	for _, m := range []*QuotaManager{q.Produce, q.Fetch, q.requestTime, q.ipConnections} {
		m.rates.untracked = account
	}
	q.mutations.usage.untracked = account
}

// OnMetadataUpdate reloads the quota limits if they changed. It is a metadata.Subscriber.
func (q *Quotas) OnMetadataUpdate(image *metadata.Image, delta *metadata.Delta) {
	if !delta.Quotas {
		return
	}
	limited := false
	for _, l := range []*quotaLimits{
		&q.Produce.quotaLimits, &q.Fetch.quotaLimits, &q.requestTime.quotaLimits, &q.mutations.quotaLimits,
		&q.ipConnections.quotaLimits,
	} {
		l.reload(image)
		limited = limited || l.byEntity.Load() != nil
	}
	q.enabled.Store(limited)
}

// IfEnabled returns q if any quota is configured and nil otherwise, at the cost of one atomic load.
func (q *Quotas) IfEnabled() *Quotas {
	if q == nil || !q.enabled.Load() {
		return nil
	}
	return q
}

// HasRequestQuota reports whether any request_percentage quota exists. If not, callers can skip
// timing requests.
func (q *Quotas) HasRequestQuota() bool { return q.requestTime.byEntity.Load() != nil }

// RecordRequestTime records a request's processing time and returns the throttle time, capped at
// one quota window.
func (q *Quotas) RecordRequestTime(
	principal, clientID string, elapsed time.Duration, now time.Time,
) (throttle time.Duration) {
	quota := q.requestTime.QuotaFor(principal, clientID)
	if quota == nil {
		return 0
	}
	return min(quota.Record(elapsed.Seconds()*100, now), q.window)
}

// RecordIPConnection records a new connection from address. A positive throttle time means that the
// address exceeded its connection rate; the connection is not counted and must not be admitted.
func (q *Quotas) RecordIPConnection(address string, now time.Time) (throttle time.Duration) {
	entity, limit, ok := q.ipConnections.lookupAddress(address)
	if !ok {
		return 0
	}
	if throttle, granted := (&ClientQuota{q.ipConnections, entity, limit}).TryRecord(1, now); !granted {
		return min(throttle, q.window)
	}
	return 0
}

// RecordBrokerConnection records a new connection against the broker-wide limit of perSecond
// (max.connection.creation.rate) and returns the throttle time.
func (q *Quotas) RecordBrokerConnection(perSecond int, now time.Time) (throttle time.Duration) {
	quota := ClientQuota{manager: q.brokerConnections, limit: float64(max(perSecond, 1))}
	return min(quota.Record(1, now), q.window)
}

// QuotaManager holds the limits and usage rates for one quota type. It corresponds to Kafka's
// ClientQuotaManager.
type QuotaManager struct {
	quotaLimits

	windows int
	window  time.Duration
	rates   entityUsageMap[sampledRate] // Usage rates of recently active quota entities.
}

// NewQuotaManager returns a manager for a quota key, such as producer_byte_rate. It measures rates
// over the given number of windows, including the current window.
func NewQuotaManager(key string, windows int, window time.Duration) *QuotaManager {
	m := &QuotaManager{quotaLimits: quotaLimits{key: key}, windows: windows, window: window}
	m.rates.evictionInterval = window
	m.rates.idle = func(r *sampledRate, now time.Time) bool {
		used, _ := r.measure(now, windows, window)
		return used == 0
	}
	return m
}

// ClientQuota is the quota that applies to a client. All clients of the same quota entity share it.
type ClientQuota struct {
	manager *QuotaManager
	entity  quotaEntity
	limit   float64 // limit is the allowed rate, such as bytes or connections per second.
}

// QuotaFor returns the quota that applies to a client, or nil if the client is unlimited.
func (m *QuotaManager) QuotaFor(principal, clientID string) *ClientQuota {
	if entity, limit, ok := m.lookupClient(principal, clientID); ok {
		return &ClientQuota{m, entity, limit}
	}
	return nil
}

// MaxInWindow returns the largest burst that an idle client can use without being throttled.
func (s *ClientQuota) MaxInWindow() float64 {
	return s.limit * float64(max(1, s.manager.windows-1)) * s.manager.window.Seconds()
}

// Record adds amount to the client's usage and returns the throttle time.
func (s *ClientQuota) Record(amount float64, now time.Time) (throttle time.Duration) {
	s.manager.rates.update(s.entity, now, func(r *sampledRate) {
		r.add(amount, now, s.manager.window)
		throttle = s.throttleTime(r, 0, now)
	})
	return throttle
}

// TryRecord records amount only if that would not exceed the quota, and returns the throttle time.
// An amount above MaxInWindow always exceeds the quota, so it is granted if the client is currently
// within its quota, and the client is throttled afterward. Apache Kafka never grants such an
// amount.
func (s *ClientQuota) TryRecord(amount float64, now time.Time) (throttle time.Duration, granted bool) {
	s.manager.rates.update(s.entity, now, func(r *sampledRate) {
		pending := amount
		if amount > s.MaxInWindow() {
			pending = 0
		}
		throttle = s.throttleTime(r, pending, now)
		if throttle > 0 {
			return
		}
		r.add(amount, now, s.manager.window)
		throttle = s.throttleTime(r, 0, now)
		granted = true
	})
	return throttle, granted
}

// throttleTime returns the delay that brings the rate, including the pending amount, down to the
// limit. The formula is Kafka's.
func (s *ClientQuota) throttleTime(r *sampledRate, pending float64, now time.Time) time.Duration {
	used, elapsed := r.measure(now, s.manager.windows, s.manager.window)
	excess := (used+pending)/elapsed.Seconds() - s.limit
	if excess <= 0 {
		return 0
	}
	return roundThrottleTime(excess / s.limit * elapsed.Seconds())
}

// roundThrottleTime rounds seconds to the protocol's int32 milliseconds.
func roundThrottleTime(seconds float64) time.Duration {
	return time.Duration(min(math.Round(seconds*1000), math.MaxInt32)) * time.Millisecond
}
