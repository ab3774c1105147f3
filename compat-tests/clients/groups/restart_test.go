package groups

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
)

// Four groups commit increasing offsets while the broker is killed and restarted. No acknowledged
// commit may be lost.
func TestCommittedOffsetsSurviveBrokerKills(t *testing.T) {
	b := brokerproc.Start(t)
	topic, cl := createTopic(t, b.Addr)
	adm := kadm.NewClient(cl)
	const groups = 4
	var acknowledged, attempted, ackCount [groups]atomic.Int64
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	for g := range groups {
		writers.Go(func() {
			for offset := int64(1); ctx.Err() == nil; offset++ {
				attempted[g].Store(offset)
				var offsets kadm.Offsets
				for p := range int32(4) {
					offsets.AddOffset(topic, p, offset, 0)
				}
				commitCtx, done := context.WithTimeout(ctx, 20*time.Second)
				resp, err := adm.CommitOffsets(commitCtx, fmt.Sprintf("kill-%d", g), offsets)
				done()
				if err == nil && resp.Error() == nil {
					acknowledged[g].Store(offset)
					ackCount[g].Add(1)
				}
			}
		})
	}
	for range 6 {
		time.Sleep(400 * time.Millisecond)
		for g := range groups {
			want := ackCount[g].Load() + 4
			require.Eventually(t, func() bool { return ackCount[g].Load() >= want }, testTimeout, time.Millisecond,
				"group %d does not commit", g)
		}
		require.NoError(t, b.Kill())
		var before [groups]int64
		for g := range groups {
			before[g] = acknowledged[g].Load()
		}
		require.NoError(t, b.Run())
		for g := range groups {
			requireCommittedAtLeast(t, adm, topic, fmt.Sprintf("kill-%d", g), before[g], &attempted[g])
		}
	}
	cancel()
	writers.Wait()
	require.NoError(t, b.Stop())
	require.NoError(t, b.Run())
	for g := range groups {
		require.Greater(t, acknowledged[g].Load(), int64(20))
		t.Logf("group %d: %d commits", g, acknowledged[g].Load())
		requireCommittedAtLeast(t, adm, topic, fmt.Sprintf("kill-%d", g), acknowledged[g].Load(), &attempted[g])
	}
}

func requireCommittedAtLeast(
	t *testing.T, adm *kadm.Client, topic, group string, minOffset int64, attempted *atomic.Int64,
) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	offsets, err := adm.FetchOffsets(ctx, group)
	for err != nil && ctx.Err() == nil { // The connection may be stale after the restart.
		offsets, err = adm.FetchOffsets(ctx, group)
	}
	require.NoError(t, err)
	for p := range int32(4) {
		offset, ok := offsets.Lookup(topic, p)
		require.True(t, ok)
		require.GreaterOrEqual(t, offset.At, minOffset, "committed offset of partition %d in group %s regressed", p,
			group)
		require.LessOrEqual(t, offset.At, attempted.Load())
	}
}

// Group members keep their positions across broker crashes and process every record once.
func TestMembersResumeAfterBrokerKill(t *testing.T) {
	t.Run("classic", func(t *testing.T) { testMembersResume(t, joinWithFranzGo(kgo.Balancers(kgo.RangeBalancer()))) })
	t.Run("consumer", func(t *testing.T) { testMembersResume(t, joinWithConsumerProtocol()) })
}

func testMembersResume(
	t *testing.T, join func(t *testing.T, addr, topic, group, name string, l *recordTracker) member,
) {
	t.Helper()
	b := brokerproc.Start(t)
	topic, cl := createTopic(t, b.Addr)
	group, l := topic+"-group", newRecordTracker()
	join(t, b.Addr, topic, group, "a", l)
	join(t, b.Addr, topic, group, "c", l)
	total := 0
	for range 3 {
		produce(t, cl, topic, 600)
		total += 600
		require.Eventually(t, func() bool { return l.distinctCount() == total }, testTimeout, 20*time.Millisecond)
		require.NoError(t, b.Kill())
		require.NoError(t, b.Run())
	}
	produce(t, cl, topic, 600)
	require.Eventually(t, func() bool { return l.distinctCount() == total+600 }, testTimeout, 20*time.Millisecond)
	require.Empty(t, l.duplicates())
	requireCommitted(t, cl, topic, group)
}

// This test measures the time from client creation to the first record for new consumer groups.
func TestNewGroupTimeToFirstRecord(t *testing.T) {
	addr := brokerproc.Bootstrap(t)
	topic, cl := createTopic(t, addr)
	produce(t, cl, topic, partitions)
	const runs = 20
	times := make([]time.Duration, 0, runs)
	for i := range runs {
		start := time.Now()
		c, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.ConsumerGroup(fmt.Sprintf("%s-%d", topic, i)),
			kgo.ConsumeTopics(topic),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		fetches := c.PollFetches(ctx)
		cancel()
		require.NoError(t, fetches.Err())
		require.NotZero(t, fetches.NumRecords())
		times = append(times, time.Since(start))
		c.Close()
	}
	t.Logf("first group: %v; subsequent groups: %s", times[0], formatLatencies(times[1:]))
}
