package balancing

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/testtier"
)

// The tests share a disk with other data, and their partitions are small.
func balanceArgs(args ...string) []string {
	return append([]string{"cluster", "balance", "--max-disk", "100", "--min-bytes", "100kB"}, args...)
}

func TestGrowMovesMinimumAtRate(t *testing.T) {
	const partitions, size, rate = 24, 2_000_000, 2_000_000
	c := startCluster(t, 3)
	l := c.startLoad(partitions, size)

	before := c.placement()
	require.Contains(t, c.run(5, "broker", "decommission", "3"), "replication factor 3 exceeds")
	require.Equal(t, before, c.placement(), "an impossible request creates no topic and moves nothing")
	require.NotContains(t, c.run(0, balanceArgs("--dry-run")...), "cordoned")
	c.awaitThrottles()

	c.Add(c.nodeSpec(4))
	judgeRate := func() {}
	if testtier.JudgesSpeed() {
		judgeRate = l.watchCopy(4, rate)
	}
	var result struct{ Bytes float64 }
	start := time.Now()
	c.runJSON(t, &result, balanceArgs("--rate", strconv.Itoa(rate))...)
	// A throttle lets a first burst pass, so this counts only four fifths of the bytes.
	require.LessOrEqual(t, 0.8*result.Bytes/time.Since(start).Seconds(), 1.2*rate, "the throttle was exceeded")
	judgeRate()

	counts, added := c.counts(t, topic), 0
	for name, replicas := range c.placement() {
		for _, id := range replicas {
			if before[name] != nil && !slices.Contains(before[name], id) {
				added++
			}
		}
	}
	const share = partitions * 3 / 4
	t.Logf("replicas %v; copied %d replicas and %.1f MB, minimum %d replicas", counts, added, result.Bytes/1e6, share)
	for id := range int32(4) {
		require.InEpsilon(t, share, counts[id+1], 0.1)
	}
	require.LessOrEqual(t, result.Bytes, 1.1*share*size)
	c.awaitThrottles()
	require.Contains(t, c.run(0, balanceArgs("--dry-run")...), "No moves are planned")
	l.verify()
}

// watchCopy measures the idle cluster, and then the copy to a broker. finish requires that the copy
// has run at rate bytes per second, to within a fifth.
func (l *load) watchCopy(id int32, rate float64) (finish func()) {
	time.Sleep(5 * time.Second) // Warms up a JVM.
	l.p99()
	time.Sleep(10 * time.Second)
	idle := l.p99()
	copyRate := l.measureCopyRate(id)
	return func() {
		measured := copyRate()
		l.t.Logf("%.2f of the rate; producer p99 %v before, %v while moving", measured/rate, idle, l.p99())
		require.InEpsilon(l.t, rate, measured, 0.2)
	}
}

// measureCopyRate polls a broker's size. finish returns the bytes per second at which it grew from
// a tenth to nine tenths of its final size.
func (c *cluster) measureCopyRate(id int32) (finish func() float64) {
	var times []time.Time
	var sizes []int64
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			if dirs, err := c.admin.DescribeBrokerLogDirs(c.t.Context(), id, nil); err == nil {
				var size int64
				dirs.EachPartition(func(p kadm.DescribedLogDirPartition) { size += p.Size })
				times, sizes = append(times, time.Now()), append(sizes, size)
			}
			select {
			case <-stop:
				return
			case <-c.t.Context().Done():
				return
			case <-time.After(200 * time.Millisecond):
			}
		}
	}()
	return func() float64 {
		close(stop)
		<-stopped
		reach := func(tenths int64) int {
			return slices.IndexFunc(sizes, func(s int64) bool { return s >= sizes[len(sizes)-1]*tenths/10 })
		}
		return float64(sizes[reach(9)]-sizes[reach(1)]) / times[reach(9)].Sub(times[reach(1)]).Seconds()
	}
}

func TestDecommissionTwoBrokersWithKilledExecutors(t *testing.T) {
	c := startCluster(t, 5)
	l := c.startLoad(15, 1_000_000)
	_, err := c.admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{
		Name:  "leader.replication.throttled.replicas",
		Value: new("99:1"),
	}}, topic)
	require.NoError(t, err)
	_, err = c.admin.AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{
		Name:  "follower.replication.throttled.rate",
		Value: new("123456789"),
	}}, 2)
	require.NoError(t, err)
	throttles := []string{
		topic + " leader.replication.throttled.replicas=99:1", "2 follower.replication.throttled.rate=123456789",
	}
	c.awaitThrottles(throttles...)

	c.run(0, "broker", "cordon", "4")
	require.Regexp(t, `\n4 +- +cordoned`, c.run(0, balanceArgs("--dry-run")...))
	c.run(0, "broker", "uncordon", "4")

	decommission := []string{"broker", "decommission", "4", "5", "--max-disk", "100", "--moves", "1", "--rate"}
	var last status
	for range 3 {
		kill := c.spawn(append(decommission, "300kB")...)
		last = c.awaitStatus(func(s status) bool {
			return s.Executor != "" && s.Executor != last.Executor && s.RunningMoves > 0 && s.CopiedBytes > 0
		})
		kill()
	}
	require.Contains(t, c.run(0, append(decommission, "20MB")...), "Broker 5 has no replicas and is safe to stop")
	c.placement()
	require.Len(t, c.counts(t, ""), 3)
	c.awaitThrottles(throttles...)

	require.NoError(t, c.Node(5).Stop())
	c.eventually(func(t *assert.CollectT) {
		out, _ := c.CLI("broker", "decommission", "5").CombinedOutput()
		require.Contains(t, string(out), "is unregistered")
	})
	c.run(0, "broker", "recommission", "4")
	c.eventually(func(t *assert.CollectT) {
		out, _ := c.CLI(balanceArgs("--dry-run")...).CombinedOutput()
		require.Regexp(t, `\n4 +- +active +0 -> `, string(out))
		require.NotRegexp(t, `\n5 `, string(out))
	})

	kill := c.spawn(balanceArgs("--rate", "1kB")...)
	before := c.counts(t, topic)
	c.awaitStatus(func(s status) bool { return s.RunningMoves > 0 })
	c.run(0, "cluster", "balance", "cancel")
	kill()
	c.placement()
	require.LessOrEqual(t, c.counts(t, topic)[4], before[4]+2, "only moves that were complete remain")
	c.awaitThrottles(throttles...)
	l.verify()
}

func TestWatchIgnoresRollingRestartAndRepairsDeadBroker(t *testing.T) {
	c := startCluster(t, 4)
	l := c.startLoad(12, 200_000)
	kill := c.spawn(balanceArgs("--watch")...)
	c.awaitStatus(func(s status) bool { return s.Executor != "" })
	c.run(0, balanceArgs()...)
	before := c.placement()
	for id := int32(2); id <= 4; id++ {
		require.NoError(t, c.Node(id).Stop())
		c.awaitStatus(func(s status) bool { return s.Waiting == fmt.Sprintf("broker %d is fenced", id) })
		require.NoError(t, c.Node(id).Run())
		require.Equal(t, before, c.placement())
	}
	c.run(0, balanceArgs()...)
	require.Equal(t, before, c.placement())
	kill()

	const repairAfter = 5 * time.Second
	c.spawn(balanceArgs("--watch", "--repair-after", repairAfter.String())...)
	require.NoError(t, c.Node(4).Kill())
	start := time.Now()
	c.eventually(func(t *assert.CollectT) { require.Zero(t, c.counts(t, "")[4]) })
	c.placement()
	t.Logf("fully replicated %v after the kill", time.Since(start).Round(time.Second))
	require.Greater(t, time.Since(start), repairAfter)
	c.awaitThrottles()
	l.verify()
}

// Stopped processes are unreachable for the other nodes and for clients, like an isolated rack.
func TestIsolatedRackRegainsReplicasAndLeaders(t *testing.T) {
	c := &cluster{t: t, customize: func(node *brokerproc.NodeSpec) { node.Rack = fmt.Sprint(node.ID % 3) }}
	c.start(6, brokerproc.ClusterSpec{})
	l := c.startLoad(18, 100_000)
	c.spawn(balanceArgs("--watch", "--repair-after", "3s")...)
	c.awaitStatus(func(s status) bool { return s.Executor != "" })
	signal := func(sig syscall.Signal) {
		for _, id := range []int32{3, 6} {
			require.NoError(t, c.Node(id).Signal(sig))
		}
	}
	signal(syscall.SIGSTOP)
	c.eventually(func(t *assert.CollectT) { require.Len(t, c.counts(t, ""), 4) })
	c.placement()
	signal(syscall.SIGCONT)
	c.eventually(func(t *assert.CollectT) {
		leaders := map[int32]int{}
		for _, p := range c.partitions(t) {
			racks := map[int32]bool{}
			for _, id := range p.Replicas {
				racks[id%3] = true
			}
			require.Len(t, p.Replicas, 3)
			require.Len(t, racks, 3, "%+v", p)
			require.Equal(t, p.Replicas[0], p.Leader)
			leaders[p.Leader]++
		}
		require.GreaterOrEqual(t, min(leaders[3], leaders[6]), 3, "22 partitions on 6 brokers: %v", leaders)
	})
	c.awaitThrottles()
	l.verify()
}

func TestOnApacheKafka(t *testing.T) {
	useKafkaUpTo(t, math.MaxInt32)
	testtier.Run(t, testtier.Release, TestGrowMovesMinimumAtRate)
	testtier.Run(t, testtier.Endurance, TestDecommissionTwoBrokersWithKilledExecutors,
		TestWatchIgnoresRollingRestartAndRepairsDeadBroker, TestIsolatedRackRegainsReplicasAndLeaders)
}

func TestOnMixedCluster(t *testing.T) {
	testtier.Require(t, testtier.Endurance)
	useKafkaUpTo(t, 2)
	testtier.Run(t, testtier.Endurance, TestGrowMovesMinimumAtRate, TestDecommissionTwoBrokersWithKilledExecutors,
		TestWatchIgnoresRollingRestartAndRepairsDeadBroker, TestIsolatedRackRegainsReplicasAndLeaders)
}
