package cluster

import (
	"context"
	"flag"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/brokerproc"
)

var (
	kills      = flag.Int("kills", 2, "of the active controller, where it is no broker")
	quorumSize = flag.Int("controllers", 3, "that are no brokers")
)

// follower is the only member of a group, and reads what the load writes.
type follower struct {
	pause    atomic.Int64 // the longest time between two polls with records
	records  atomic.Int64
	troubles atomic.Int64 // errors, and times that it had to give its partitions up
}

func follow(ctx context.Context, l *load) *follower {
	f := &follower{}
	client := newClient(l.t, l.addrs, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"),
		kgo.OnPartitionsRevoked(func(context.Context, *kgo.Client, map[string][]int32) { f.troubles.Add(1) }))
	go func() {
		for ctx.Err() == nil {
			began := time.Now()
			fetches := client.PollFetches(ctx)
			f.pause.Store(max(f.pause.Load(), int64(time.Since(began))))
			f.troubles.Add(int64(len(fetches.Errors())))
			f.records.Add(int64(fetches.NumRecords()))
		}
	}()
	f.takePause(l.t)
	f.troubles.Store(0)
	return f
}

// takePause waits for the next record, so that a pause which lasts is counted.
func (f *follower) takePause(t *testing.T) time.Duration {
	t.Helper()
	had := f.records.Load()
	require.Eventually(t, func() bool { return f.records.Load() > had }, patience, time.Millisecond, "the consumer goes on")
	return time.Duration(f.pause.Swap(0))
}

// Where controllers are no brokers, the end of the active one moves no partition and no group. Pauses are told beside those of a quiet second.
func TestClientsNoticeNothingOfControllersApart(t *testing.T) {
	controllers, brokers := brokerproc.StartApart(t, *quorumSize)
	l := startLoad(t, brokers)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	consumer := follow(ctx, l)
	d := &decrees{admin: kadm.NewClient(newClient(t, l.addrs)), made: map[string]kadm.TopicID{}, gone: map[string]bool{}, last: time.Now()}
	failed := make(chan error, 1)
	go func() { failed <- d.run(ctx) }()
	turns := []fault{{"nothing", func(*testing.T, *brokerproc.Broker, func()) { time.Sleep(time.Second) }}, all[0]}
	noticed := pauses{}
	for i := range *kills * len(turns) {
		f := turns[i%len(turns)]
		note := func(who string, pause time.Duration) {
			noticed[who+", "+f.name] = append(noticed[who+", "+f.name], pause.Round(time.Millisecond))
		}
		note("producers", l.notice(f, controllers[activeController(t, l.producers[0].client)]))
		note("consumer", consumer.takePause(t))
		note("metadata", d.takePause())
	}
	require.Zero(t, consumer.troubles.Load(), "errors and rebalances of the consumer")
	stop()
	require.NoError(t, <-failed)
	l.end()
	topics, err := l.admin.ListTopics(t.Context(), "t")
	require.NoError(t, err)
	for _, p := range topics["t"].Partitions {
		require.Zero(t, p.LeaderEpoch, "partition %d has kept its leader", p.Partition)
	}
	for _, name := range slices.Sorted(maps.Keys(noticed)) {
		list := slices.Sorted(slices.Values(noticed[name]))
		t.Logf("%-18s longest pause: median %v, worst %v (%d times)", name, list[len(list)/2], list[len(list)-1], len(list))
	}
}
