package security

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/config"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/server/metadata"
)

var quotaStart = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// newTestQuotaManager returns a manager with the given limits, keyed by entities such as
// "user=alice,client-id=". An empty name selects the default entity.
func newTestQuotaManager(t *testing.T, quotas map[string]float64) *QuotaManager {
	t.Helper()
	var records []metadata.Record
	for entity, value := range quotas {
		q := &metadata.ClientQuotaRecord{QuotaKey: "producer_byte_rate", Value: value}
		for part := range strings.SplitSeq(entity, ",") {
			kind, name, _ := strings.Cut(part, "=")
			e := metadata.QuotaEntity{EntityType: kind}
			if name != "" {
				e.EntityName = &name
			}
			q.Entity = append(q.Entity, e)
		}
		records = append(records, q)
	}
	image, delta, err := metadata.Apply(metadata.Empty("c"), records, metadata.Position{})
	require.NoError(t, err)
	require.Equal(t, len(quotas) > 0, delta.Quotas)
	m := NewQuotaManager("producer_byte_rate", 11, time.Second)
	m.reload(image)
	return m
}

func TestMostSpecificQuotaTakesPrecedence(t *testing.T) {
	levels := []string{
		"user=alice,client-id=web", "user=alice,client-id=", "user=alice", "user=,client-id=web",
		"user=,client-id=", "user=", "client-id=web", "client-id=",
	}
	for first := range levels {
		quotas := map[string]float64{}
		for i, entity := range levels[first:] {
			quotas[entity] = float64(first + i + 1)
		}
		quota := newTestQuotaManager(t, quotas).QuotaFor("User:alice", "web")
		require.InDelta(t, first+1, quota.limit, 0, levels[first])
	}
	others := newTestQuotaManager(t, map[string]float64{"user=bob": 1, "user=alice,client-id=app": 2, "ip=": 3})
	require.Nil(t, others.QuotaFor("User:alice", "web"))
	require.Nil(t, newTestQuotaManager(t, nil).QuotaFor("User:alice", "web"))
}

func TestQuotaIsSharedByClientsOfSameEntity(t *testing.T) {
	for _, c := range []struct {
		quota string
		// Whether clients with the same user, or the same client ID, share the quota.
		sameUser, sameClientID bool
	}{
		{"user=alice", true, false},
		{"user=", true, false},
		{"client-id=web", false, true},
		{"client-id=", false, true},
		{"user=alice,client-id=web", false, false},
		{"user=,client-id=", false, false},
	} {
		m := newTestQuotaManager(t, map[string]float64{c.quota: 100})
		require.Positive(t, m.QuotaFor("User:alice", "web").Record(2000, quotaStart))
		isThrottled := func(user, client string) bool {
			quota := m.QuotaFor(user, client)
			return quota != nil && quota.Record(1, quotaStart) > 0
		}
		require.Equal(t, c.sameUser, isThrottled("User:alice", "app"), c.quota)
		require.Equal(t, c.sameClientID, isThrottled("User:bob", "web"), c.quota)
		require.False(t, isThrottled("User:bob", "app"), c.quota)
	}
}

// Apache Kafka 4.4.0 throttles a 60 kB batch at 5 kB/s for 2025 ms, including the request overhead.
func TestThrottleTimeMatchesKafka(t *testing.T) {
	quota := newTestQuotaManager(t, map[string]float64{"user=": 5000}).QuotaFor("User:alice", "web")
	require.Equal(t, 2025*time.Millisecond, quota.Record(60125, quotaStart))
	require.Equal(t, 2025*time.Millisecond, quota.Record(0, quotaStart.Add(time.Second)),
		"missing windows must count as empty")
	require.Equal(t, 1525*time.Millisecond, quota.Record(0, quotaStart.Add(1500*time.Millisecond)))
	require.Zero(t, quota.Record(0, quotaStart.Add(11*time.Second)))
}

// Throughput converges to the 1 MB/s quota for any request size. As in Apache Kafka, a client may
// start with a burst of ten seconds of quota.
func TestThroughputConvergesToQuota(t *testing.T) {
	// Quota in bytes per second; unthrottled request latency.
	const rate, latency = 1e6, 500 * time.Microsecond
	for _, size := range []float64{16e3, 100e3} {
		for name, use := range map[string]func(*ClientQuota, time.Time) (time.Duration, float64){
			"produce": func(s *ClientQuota, now time.Time) (time.Duration, float64) {
				return s.Record(size, now), size
			},
			"fetch": func(s *ClientQuota, now time.Time) (time.Duration, float64) {
				throttle, granted := s.TryRecord(size, now)
				if !granted {
					return throttle, 0
				}
				return throttle, size
			},
		} {
			quota := newTestQuotaManager(t, map[string]float64{"client-id=slow": rate}).QuotaFor("User:alice", "slow")
			done, now := 0.0, quotaStart
			until := func(seconds float64) float64 {
				for now.Sub(quotaStart).Seconds() < seconds {
					throttle, amount := use(quota, now)
					done += amount
					now = now.Add(throttle + latency)
				}
				return done / now.Sub(quotaStart).Seconds() / rate
			}
			require.InDelta(t, 1, until(30), 0.11, "%s of %v bytes in 30 s", name, size)
			require.InDelta(t, 1, until(300), 0.02, "%s of %v bytes in 5 minutes", name, size)
		}
	}
}

// A batch larger than the quota of all windows must not be withheld forever.
func TestFetchQuotaAllowsBatchLargerThanBurst(t *testing.T) {
	quota := newTestQuotaManager(t, map[string]float64{"user=": 10e3}).QuotaFor("User:alice", "web")
	now, got := quotaStart, 0
	for now.Sub(quotaStart) < 1000*time.Second {
		throttle, granted := quota.TryRecord(1e6, now)
		if granted {
			got++
		}
		require.Positive(t, throttle)
		now = now.Add(throttle)
	}
	require.InDelta(t, 11, got, 1, "1 MB batches delivered in 1000 s at 10 kB/s, including the initial burst")
}

func TestQuotaManagerBoundsTrackedEntities(t *testing.T) {
	m := newTestQuotaManager(t, map[string]float64{"client-id=": 1e3})
	for i := range maxTrackedEntities + 1000 {
		m.QuotaFor("User:alice", fmt.Sprint(i)).Record(1, quotaStart)
	}
	require.LessOrEqual(t, len(m.rates.entries), maxTrackedEntities+1)
	m.QuotaFor("User:alice", "later").Record(1, quotaStart.Add(time.Minute))
	require.Len(t, m.rates.entries, 1, "idle entities must be evicted")
}

// A client that fills the usage map with client IDs or addresses must not block other clients.
func TestQuotaClientIDFloodDoesNotThrottleOtherUsers(t *testing.T) {
	m := newTestQuotaManager(t, map[string]float64{"client-id=": 1e3})
	for i := range maxTrackedEntities {
		m.QuotaFor("User:mallory", fmt.Sprint(i)).Record(1, quotaStart)
	}
	require.Positive(t, m.QuotaFor("User:mallory", "one more").Record(1e9, quotaStart))
	require.Zero(t, m.QuotaFor("User:alice", "web").Record(1, quotaStart))
}

func TestUntrackedQuotaEntitiesAreReported(t *testing.T) {
	q := NewQuotas(config.New(nil))
	q.Produce = newTestQuotaManager(t, map[string]float64{"client-id=": 1e3})
	account := membudget.NewPool(1<<30, nil).Account(membudget.QuotaUsage)
	q.ReportUntrackedTo(account)
	q.Produce.QuotaFor("User:alice", "tracked").Record(1, quotaStart)
	q.Produce.rates.maxEntries = 1
	q.Produce.QuotaFor("User:alice", "tracked").Record(1, quotaStart)
	require.Zero(t, account.Usage().Rejected)
	q.Produce.QuotaFor("User:alice", "other").Record(1, quotaStart)
	require.EqualValues(t, 1, account.Usage().Rejected)
}

// newTestQuotas returns Quotas with one limit set. It also checks that removing the limit disables
// quotas.
func newTestQuotas(t *testing.T, key string, value float64, entity ...metadata.QuotaEntity) *Quotas {
	t.Helper()
	image, delta, err := metadata.Apply(metadata.Empty("c"), []metadata.Record{&metadata.ClientQuotaRecord{
		Entity:   entity,
		QuotaKey: key,
		Value:    value,
	}}, metadata.Position{})
	require.NoError(t, err)
	q := NewQuotas(config.New(nil))
	require.Nil(t, q.IfEnabled())
	q.OnMetadataUpdate(image, delta)
	require.NotNil(t, q.IfEnabled())
	image, delta, err = metadata.Apply(image, []metadata.Record{&metadata.ClientQuotaRecord{
		Entity:   entity,
		QuotaKey: key,
		Remove:   true,
	}}, metadata.Position{})
	require.NoError(t, err)
	without := NewQuotas(config.New(nil))
	without.enabled.Store(true)
	without.OnMetadataUpdate(image, delta)
	require.Nil(t, without.IfEnabled())
	return q
}

// At 1 mutation per second, Apache Kafka 4.4.0 accepts 13 partitions and then rejects mutations for
// 2 s.
func TestMutationQuotaStrictRejectsAndPermissiveThrottles(t *testing.T) {
	now := quotaStart
	q := newTestQuotas(t, "controller_mutation_rate", 1, metadata.QuotaEntity{EntityType: metadata.QuotaUser})
	newRequest := func(user string, strict bool) *MutationQuota {
		return q.NewMutationQuota("User:"+user, "web", strict, func() time.Time { return now })
	}
	strict := newRequest("alice", true)
	require.True(t, strict.Spend(6))
	require.True(t, strict.Spend(7))
	require.Zero(t, strict.ThrottleTime())
	require.False(t, strict.Spend(1))
	require.Equal(t, 2*time.Second, strict.ThrottleTime())
	now = now.Add(500 * time.Millisecond)
	permissive := newRequest("alice", false)
	require.True(t, permissive.Spend(1))
	require.Equal(t, 2500*time.Millisecond, permissive.ThrottleTime())
	require.True(t, newRequest("bob", true).Spend(1))
	now = now.Add(2500 * time.Millisecond)
	require.True(t, newRequest("alice", true).Spend(1))
	now = now.Add(time.Hour)
	full := newRequest("alice", true)
	require.True(t, full.Spend(11), "bucket capacity is 11 s of quota")
	require.True(t, full.Spend(1))
	require.False(t, full.Spend(1))
	require.Nil(t,
		newTestQuotas(t, "request_percentage", 1, metadata.QuotaEntity{EntityType: metadata.QuotaUser}).
			NewMutationQuota("User:alice", "web", true, nil))
}

func TestRequestQuotaIsPercentageOfOneThread(t *testing.T) {
	q := newTestQuotas(t, "request_percentage", 10, metadata.QuotaEntity{EntityType: metadata.QuotaClientID})
	require.Zero(t, q.RecordRequestTime("User:alice", "web", time.Second, quotaStart), "10 % of ten seconds")
	require.Equal(t, 100*time.Millisecond, q.RecordRequestTime("User:alice", "web", 10*time.Millisecond, quotaStart))
	require.Equal(t, time.Second, q.RecordRequestTime("User:alice", "web", time.Minute, quotaStart),
		"throttle time must be capped at one window")
	require.Zero(t, q.RecordRequestTime("User:alice", "app", time.Second, quotaStart))
}

func TestConnectionRateQuotaThrottlesPerIP(t *testing.T) {
	address := "10.0.0.1"
	for _, entity := range []metadata.QuotaEntity{
		{EntityType: metadata.QuotaIP},
		{EntityType: metadata.QuotaIP, EntityName: &address},
	} {
		q := newTestQuotas(t, "connection_creation_rate", 1, entity)
		for range 10 {
			require.Zero(t, q.RecordIPConnection(address, quotaStart))
		}
		for range 100 { // Rejected connections do not count toward the rate.
			require.Equal(t, time.Second, q.RecordIPConnection("::ffff:10.0.0.1", quotaStart))
		}
		require.Zero(t, q.RecordIPConnection("10.0.0.2", quotaStart))
		require.Zero(t, q.RecordIPConnection(address, quotaStart.Add(11*time.Second)))
	}
}

func BenchmarkNoQuotas(b *testing.B) {
	q := NewQuotas(config.New(nil))
	for b.Loop() {
		if q.IfEnabled() != nil {
			b.Fatal("expected quotas to be disabled")
		}
	}
}
