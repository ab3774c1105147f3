package cluster

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/testtier"
)

// quorumSize is the number of dedicated controllers.
const quorumSize = 3

// groupConsumer consumes the workload's topic as the only member of a group.
type groupConsumer struct {
	maxPause    atomic.Int64 // longest poll in nanoseconds
	records     atomic.Int64
	disruptions atomic.Int64 // fetch errors and partition revocations
}

func startGroupConsumer(ctx context.Context, l *produceWorkload) *groupConsumer {
	f := &groupConsumer{}
	client := newClient(l.t, l.addrs, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"),
		kgo.OnPartitionsRevoked(func(context.Context, *kgo.Client, map[string][]int32) { f.disruptions.Add(1) }))
	go func() {
		for ctx.Err() == nil {
			start := time.Now()
			fetches := client.PollFetches(ctx)
			f.maxPause.Store(max(f.maxPause.Load(), int64(time.Since(start))))
			f.disruptions.Add(int64(len(fetches.Errors())))
			f.records.Add(int64(fetches.NumRecords()))
		}
	}()
	f.resetMaxPause(l.t)
	f.disruptions.Store(0)
	return f
}

// resetMaxPause returns and resets the longest poll time. It first waits for a record, so that an
// ongoing pause is included.
func (f *groupConsumer) resetMaxPause(t *testing.T) time.Duration {
	t.Helper()
	before := f.records.Load()
	require.Eventually(t, func() bool { return f.records.Load() > before }, waitTimeout, time.Millisecond,
		"consumer did not resume")
	return time.Duration(f.maxPause.Swap(0))
}

// Killing a dedicated active controller must cause no partition leader change or rebalance. The
// test logs client pauses along with a fault-free baseline.
func TestDedicatedControllerFailoverDoesNotDisruptClients(t *testing.T) {
	nodes := brokerproc.StartCluster(t, brokerproc.ClusterSpec{InitialNodes: slices.Concat(
		slices.Repeat([]brokerproc.NodeSpec{{Roles: brokerproc.ControllerOnly}}, quorumSize),
		slices.Repeat([]brokerproc.NodeSpec{{Roles: brokerproc.BrokerOnly}}, 3),
	)}).Nodes
	controllers, brokers := nodes[:quorumSize], nodes[quorumSize:]
	l := startWorkload(t, brokers)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	consumer := startGroupConsumer(ctx, l)
	d := &adminWorkload{
		admin:   kadm.NewClient(newClient(t, l.addrs)),
		created: map[string]kadm.TopicID{},
		deleted: map[string]bool{},
		lastAck: time.Now(),
	}
	failed := make(chan error, 1)
	go func() { failed <- d.run(ctx) }()
	phases := []fault{
		{"baseline", func(*testing.T, *brokerproc.Broker, func()) { time.Sleep(time.Second) }},
		brokerFaults[0],
	}
	observed := pausesByFault{}
	kills := testtier.Size{CI: 2, Endurance: 100}.Get(t)
	for i := range kills * len(phases) {
		f := phases[i%len(phases)]
		recordPause := func(clientName string, pause time.Duration) {
			observed[clientName+", "+f.name] = append(observed[clientName+", "+f.name], pause.Round(time.Millisecond))
		}
		recordPause("producers", l.measureFault(f, controllers[activeController(t, l.producers[0].client)]))
		recordPause("consumer", consumer.resetMaxPause(t))
		recordPause("metadata", d.resetMaxPause())
	}
	require.Zero(t, consumer.disruptions.Load(), "consumer errors and rebalances")
	stop()
	require.NoError(t, <-failed)
	l.stopAndVerify()
	topics, err := l.admin.ListTopics(t.Context(), "t")
	require.NoError(t, err)
	for _, p := range topics["t"].Partitions {
		require.Zero(t, p.LeaderEpoch, "leader of partition %d changed", p.Partition)
	}
	for _, name := range slices.Sorted(maps.Keys(observed)) {
		list := slices.Sorted(slices.Values(observed[name]))
		t.Logf("%-18s longest pause: median %v, worst %v (%d times)",
			name, list[len(list)/2], list[len(list)-1], len(list))
	}
}
