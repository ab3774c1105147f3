package langs

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// backgroundProducer produces records until it is stopped.
type backgroundProducer struct {
	acknowledged atomic.Int64
	failed       atomic.Pointer[error]
	stopAndFlush func()
}

func startProducer(t *testing.T, addr, topic string, interval time.Duration, burst int) *backgroundProducer {
	return startCustomProducer(t, addr, interval, burst, func(n int) []*kgo.Record {
		return []*kgo.Record{{Topic: topic, Key: fmt.Appendf(nil, "k%d", n%50), Value: fmt.Appendf(nil, "%d", n)}}
	}, kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
}

// startCustomProducer produces content(n) for n = 0, 1, 2 and so on, with burst calls per interval.
func startCustomProducer(
	t *testing.T, addr string, interval time.Duration, burst int, content func(n int) []*kgo.Record, opts ...kgo.Opt,
) *backgroundProducer {
	cl := newFranzClient(t, addr, opts...)
	l := &backgroundProducer{}
	ctx, cancel := context.WithCancel(context.Background())
	var loop sync.WaitGroup
	loop.Go(func() {
		tick := time.NewTicker(interval)
		defer tick.Stop()
		for n := 0; ctx.Err() == nil; n++ {
			for _, r := range content(n) {
				cl.Produce(context.Background(), r, func(_ *kgo.Record, err error) {
					if err != nil {
						l.failed.Store(&err)
					}
					l.acknowledged.Add(1)
				})
			}
			if n%burst == 0 {
				<-tick.C
			}
		}
	})
	l.stopAndFlush = func() {
		cancel()
		loop.Wait()
		_ = cl.Flush(context.Background())
	}
	t.Cleanup(cancel)
	return l
}

// stop flushes the producer and returns the number of records produced.
func (l *backgroundProducer) stop(t *testing.T) int {
	t.Helper()
	l.stopAndFlush()
	if err := l.failed.Load(); err != nil {
		t.Fatalf("background producer failed: %v", *err)
	}
	return int(l.acknowledged.Load())
}

// recordID identifies a record by partition and offset.
type recordID struct {
	partition int32
	offset    int64
}

func countRecords(event string, members ...*worker) map[recordID]int {
	times := map[recordID]int{}
	for _, m := range members {
		m.forEachRecord(event, func(p int32, o int64) { times[recordID{p, o}]++ })
	}
	return times
}

// runGroupScenario runs the consumer group scenario described in README.md.
func runGroupScenario(t *testing.T, c clientProgram, mayRedeliver bool, extra ...string) {
	s := startClusterParallel(t)
	cl := newFranzClient(t, s.addr)
	name := createUniqueTopic(t, cl, 6)
	l := startProducer(t, s.addr, name, 50*time.Millisecond, 6)
	var all []*worker
	join := func(memberName string) *worker {
		m := c.startWorker(t, memberName, "member", append(extra, "bootstrap="+s.addr, "topic="+name, "group="+name)...)
		all = append(all, m)
		return m
	}
	startTime := time.Now()
	// awaitProgress waits until each member has consumed and committed new records.
	awaitProgress := func(phase string, members ...*worker) {
		t.Helper()
		before := map[*worker]int{}
		for _, m := range members {
			before[m] = len(m.events("got"))
		}
		require.Eventually(t, func() bool {
			for _, m := range members {
				if len(m.events("got")) <= before[m] || len(m.events("done")) <= before[m] {
					return false
				}
			}
			return true
		}, testTimeout, 20*time.Millisecond, phase)
		t.Logf("%6.2f s: %s", time.Since(startTime).Seconds(), phase)
	}
	awaitLastRound := func() {
		if strings.Contains(strings.ToLower(fmt.Sprint(extra)), "cooperative") {
			awaitBalancedGroup(t, cl, name, 2)
		}
	}
	a := join("a")
	awaitProgress("one member", a)
	b, d := join("b"), join("d")
	awaitProgress("three members", a, b, d)
	awaitLastRound()
	s.killAndRestartCoordinator(t, name)
	awaitProgress("the coordinator was killed", a, b, d)
	awaitLastRound()
	s.restartCoordinator(t, name)
	awaitProgress("the coordinator was stopped", a, b, d)
	b.kill()
	awaitRebalance(t, "killed member's partitions reassigned", startTime, 6, a, d)
	increasePartitions(t, cl, name, 9)
	awaitRebalance(t, "partitions added", startTime, 9, a, d)
	a.stop()
	awaitRebalance(t, "member left", startTime, 9, d)
	total := l.stop(t)
	awaitProcessed(t, total, all)
	verifyDelivery(t, total, mayRedeliver, len(s.brokers) > 1, b, a, d)
	requireCommitted(t, cl, name)
	d.stop()
	t.Logf("%6.2f s: %d records", time.Since(startTime).Seconds(), total)
}

// awaitBalancedGroup waits until a classic group is stable and each member has the given number of partitions.
// Cooperative members consume between the rounds of a rebalance, so progress does not show that it has ended. If
// the coordinator restarts between JoinGroup and SyncGroup, it has not stored the new generation. As with Apache
// Kafka, members may then lose their partitions together with their uncommitted offsets.
func awaitBalancedGroup(t *testing.T, cl *kgo.Client, group string, partitions int) {
	t.Helper()
	isUnbalanced := func(m kadm.DescribedGroupMember) bool {
		assigned, ok := m.Assigned.AsConsumer()
		return !ok || len(assigned.Topics) != 1 || len(assigned.Topics[0].Partitions) != partitions
	}
	require.Eventually(t, func() bool {
		groups, err := kadm.NewClient(cl).DescribeGroups(t.Context(), group)
		g := groups[group]
		return err == nil && g.State == "Stable" && !slices.ContainsFunc(g.Members, isUnbalanced)
	}, testTimeout, 20*time.Millisecond, "the group is balanced")
}

// processedRecords counts the records that were committed or were delivered to a killed member. A
// killed member may have committed records without reporting it.
func processedRecords(members []*worker) map[recordID]int {
	times := countRecords("done", members...)
	for _, m := range members {
		if m.killed {
			for r := range countRecords("got", m) {
				times[r] = max(times[r], 1)
			}
		}
	}
	return times
}

// awaitProcessed waits until total records are processed. On timeout it reports the missing
// offsets.
func awaitProcessed(t *testing.T, total int, members []*worker) {
	t.Helper()
	for deadline := time.Now().Add(testTimeout); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		if len(processedRecords(members)) >= total {
			return
		}
	}
	done, got, ends := processedRecords(members), countRecords("got", members...), map[int32]int64{}
	for r := range done {
		ends[r.partition] = max(ends[r.partition], r.offset+1)
	}
	var missing []string
	for p, end := range ends {
		for offset := range end {
			if done[recordID{p, offset}] == 0 {
				missing = append(missing,
					fmt.Sprintf("%d/%d (delivered %d times)", p, offset, got[recordID{p, offset}]))
			}
		}
	}
	for _, m := range members {
		t.Logf("%s: %v", m.name, m.events("error"))
	}
	t.Fatalf("%d of %d records processed; gaps: %v, next offsets: %v", len(done), total, missing, ends)
}

// awaitRebalance waits until every member and every partition has a new offset commit.
func awaitRebalance(t *testing.T, phase string, startTime time.Time, partitions int, members ...*worker) {
	t.Helper()
	from := map[*worker]int{}
	for _, m := range members {
		from[m] = len(m.events("done"))
	}
	require.Eventually(t, func() bool {
		have := map[int32]bool{}
		for _, m := range members {
			lines := m.events("done")[from[m]:]
			if len(lines) == 0 {
				return false
			}
			for _, line := range lines {
				var p int32
				_, err := fmt.Sscanf(line, "done %d ", &p)
				require.NoError(t, err)
				have[p] = true
			}
		}
		return len(have) == partitions
	}, testTimeout, 20*time.Millisecond, phase)
	t.Logf("%6.2f s: %s", time.Since(startTime).Seconds(), phase)
}

// verifyDelivery checks that every record was processed, that only the killed member's uncommitted
// records were redelivered, and that no application saw an error.
//
// Set mayRedeliver for clients that redeliver a batch when a lost connection fails its commit. In a
// cluster, such a client may also commit records that another member has committed; see README.md.
func verifyDelivery(t *testing.T, total int, mayRedeliver, cluster bool, killed *worker, others ...*worker) {
	t.Helper()
	all := append(others, killed)
	for _, m := range all {
		require.Empty(t, m.events("error"), "%s saw an error", m.name)
	}
	require.Len(t, countRecords("got", all...), total, "consumed and produced record counts differ")
	for r, times := range countRecords("done", all...) {
		require.True(t, times == 1 || mayRedeliver && cluster, "committed %d times: %v", times, r)
	}
	done := countRecords("done", killed)
	delivered := countRecords("got", killed)
	lost := countRecords("lost", others...)
	repeated := 0
	for r, times := range countRecords("got", others...) {
		require.True(t, times == 1 || mayRedeliver, "record processed %d times by surviving members: %v", times, r)
		require.Zero(t, done[r], "record %v redelivered after the killed member committed it (reported lost %d times)",
			r, lost[r])
		repeated += delivered[r] + times - 1
	}
	t.Logf("duplicates: %d of %d records", repeated, total)
}

func increasePartitions(t *testing.T, cl *kgo.Client, topic string, to int) {
	t.Helper()
	resp, err := kadm.NewClient(cl).UpdatePartitions(t.Context(), to, topic)
	require.NoError(t, err)
	require.NoError(t, resp.Error())
}

// requireCommitted waits until the group named after topic has committed the end offset of every
// partition.
func requireCommitted(t *testing.T, cl *kgo.Client, topic string) {
	t.Helper()
	adm := kadm.NewClient(cl)
	require.Eventually(t, func() bool {
		ends, err := adm.ListEndOffsets(t.Context(), topic)
		if err != nil {
			return false
		}
		committed, err := adm.FetchOffsets(t.Context(), topic)
		if err != nil {
			return false
		}
		same := true
		ends.Each(func(end kadm.ListedOffset) {
			offset, ok := committed.Lookup(topic, end.Partition)
			same = same && ok && offset.At == end.Offset
		})
		return same
	}, testTimeout, 50*time.Millisecond, "committed offsets did not reach the end offsets")
}
