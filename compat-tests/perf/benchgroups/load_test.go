package benchgroups

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
)

// steadyStateDuration is the duration of the steady-state measurement.
const steadyStateDuration = 30 * time.Second

var (
	loadGroups      = flag.Int("groups", 1000, "number of groups in the load tests")
	membersPerGroup = flag.Int("members", 10, "members per group")
	membersPerConn  = flag.Int("sharing", 1, "KIP-848 members per connection; raise it if ulimit -n is low")
	onKafka         = flag.Bool("kafka", false, "run the load tests against Apache Kafka")
)

// startLoadBroker raises the open file limit to allow a connection per member, then starts the
// broker.
func startLoadBroker(t *testing.T) *broker {
	var limit syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	if want := uint64(3 * *loadGroups * *membersPerGroup / *membersPerConn); limit.Cur < want {
		raised := syscall.Rlimit{Cur: want, Max: max(limit.Max, want)}
		if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &raised); err != nil {
			t.Logf("failed to raise ulimit -n from %d (%v); the broker reserves part of the limit for segment files",
				limit.Cur, err)
		}
	}
	if *onKafka {
		return startKafka(t)
	}
	return startMiniKafka(t)
}

// latencies collects response times.
type latencies struct {
	mu      sync.Mutex
	samples []time.Duration
}

func (l *latencies) add(d time.Duration) {
	l.mu.Lock()
	l.samples = append(l.samples, d)
	l.mu.Unlock()
}

// drainQuantiles formats the p50, p99 and maximum latency and discards the samples.
func (l *latencies) drainQuantiles() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.samples) == 0 {
		return "none"
	}
	slices.Sort(l.samples)
	quantile := func(q float64) time.Duration {
		return l.samples[min(int(q*float64(len(l.samples))), len(l.samples)-1)].Round(10 * time.Microsecond)
	}
	text := fmt.Sprintf("p50 %v, p99 %v, max %v", quantile(0.5), quantile(0.99), quantile(1))
	l.samples = nil
	return text
}

// measureSteadyState logs the heartbeat rate and cost of stable groups and returns the broker's CPU
// usage in cores.
func measureSteadyState(t *testing.T, b *broker, heartbeats func() int64, l *latencies) (cores float64) {
	l.drainQuantiles()
	cpu, heartbeatCount, startTime := b.cpuTime(t), heartbeats(), time.Now()
	time.Sleep(steadyStateDuration)
	elapsed := time.Since(startTime).Seconds()
	cores = (b.cpuTime(t) - cpu).Seconds() / elapsed
	n := heartbeats() - heartbeatCount
	t.Logf("steady state: %.0f heartbeats/s, %.1f %% of a core (%.0f us each), %d MiB, heartbeat latency %s",
		float64(n)/elapsed, 100*cores,
		1e6*cores*elapsed/float64(max(n, 1)), b.residentMiB(t), l.drainQuantiles())
	return cores
}

// All members join together and then send only heartbeats.
func TestThousandsOfClassicMembersStayWithinCPUBudget(t *testing.T) {
	testtier.OnlyByName(t)
	b := startLoadBroker(t)
	b.createTopic(t, "load", int32(*membersPerGroup))
	base := b.residentMiB(t)
	var heartbeats, synced, evictions atomic.Int64
	var l latencies
	var running sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer running.Wait()
	defer stop()
	cpu, startTime := b.cpuTime(t), time.Now()
	for i := range *loadGroups * *membersPerGroup {
		c, err := dial(b.addr)
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close() }) // runs after the members have stopped
		m := &classicMember{
			conn:       c,
			group:      fmt.Sprintf("classic-%d", i%*loadGroups),
			topic:      "load",
			heartbeats: &heartbeats,
			synced:     &synced,
			evictions:  &evictions,
			latency:    l.add,
		}
		running.Go(func() {
			if err := m.run(ctx); err != nil {
				t.Errorf("member of group %s failed: %v", m.group, err)
			}
		})
	}
	require.Eventually(t, func() bool { return synced.Load() == int64(*loadGroups**membersPerGroup) }, 3*time.Minute,
		10*time.Millisecond)
	time.Sleep(2 * classicHeartbeatInterval) // the last join may have triggered another rebalance
	require.Eventually(t, func() bool { return synced.Load() == int64(*loadGroups**membersPerGroup) }, time.Minute,
		10*time.Millisecond)
	t.Logf(
		"%d classic members in %d groups have their assignments within %v, %v of CPU; memory %d MiB before, %d after",
		*loadGroups**membersPerGroup, *loadGroups, time.Since(startTime).Round(time.Millisecond), b.cpuTime(t)-cpu,
		base, b.residentMiB(t))
	pauseForProfiling(t, b)
	require.Less(t, measureSteadyState(t, b, heartbeats.Load, &l), 0.6)
	require.Zero(t, evictions.Load(), "UNKNOWN_MEMBER_ID errors")
}

// This is the KIP-848 equivalent of the classic group load test.
func TestThousandsOfConsumerMembersStayWithinCPUBudget(t *testing.T) {
	testtier.OnlyByName(t)
	b := startLoadBroker(t)
	id := b.createTopic(t, "load", int32(*membersPerGroup))
	base := b.residentMiB(t)
	var l latencies
	groups := make([]*group, *loadGroups)
	for i := range groups {
		groups[i] = newGroup(b, fmt.Sprintf("consumer-%d", i), "load", id, *membersPerGroup)
		groups[i].latency = l.add
	}
	var c *conn
	cpu, startTime := b.cpuTime(t), time.Now()
	for i := range *loadGroups * *membersPerGroup {
		if i%*membersPerConn == 0 {
			var err error
			c, err = dial(b.addr)
			require.NoError(t, err)
			t.Cleanup(func() { _ = c.Close() })
		}
		m := groups[i%*loadGroups].startMember(fmt.Sprintf("member-%d", i), c)
		defer m.stop()
	}
	for _, g := range groups {
		_, err := g.awaitStable(*membersPerGroup, 3*time.Minute)
		require.NoError(t, err)
	}
	t.Logf("%d consumer members in %d groups are stable after %v, %v of CPU; memory %d MiB before, %d after",
		*loadGroups**membersPerGroup, *loadGroups, time.Since(startTime).Round(time.Millisecond), b.cpuTime(t)-cpu,
		base, b.residentMiB(t))
	heartbeatCount := func() (n int64) {
		for _, g := range groups {
			n += g.heartbeats.Load()
		}
		return n
	}
	time.Sleep(5 * time.Second)
	pauseForProfiling(t, b)
	cores := measureSteadyState(t, b, heartbeatCount, &l)
	for _, g := range groups {
		_, err := g.stableTime(*membersPerGroup)
		require.NoError(t, err)
	}
	require.Less(t, cores, 0.6)
}

// pauseForProfiling sleeps for the duration in BENCH_HOLD so that a profiler can be attached to the
// broker.
func pauseForProfiling(t *testing.T, b *broker) {
	if hold, err := time.ParseDuration(os.Getenv("BENCH_HOLD")); err == nil {
		t.Logf("pausing for profiling: broker pid %d, address %s", b.pid, b.addr)
		time.Sleep(hold)
	}
}
