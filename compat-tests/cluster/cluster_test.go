// Package cluster kills, pauses and restarts brokers of a cluster under load. Every acknowledged record has to be there
// afterwards, once and in order, and what a producer notices is measured.
package cluster

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/brokerproc"
)

var (
	faults = flag.Int("faults", 9, "how many brokers are killed, paused or restarted")
	seed   = flag.Uint64("seed", 0, "of the brokers that fail; 0: a new one")
	only   = flag.String("only", "", "the one kind of fault: kill -9, restart or SIGSTOP")
	pause  = flag.Duration("pause", 2*time.Second, "of a broker after SIGSTOP; after 9 s it is fenced")
	anyOne = flag.Bool("quorum", false, "all three nodes are controllers, so that any may fail; else the first is the only one, and is spared")
)

const (
	partitions  = 6
	metadataAge = 100 * time.Millisecond
)

// producer sends numbered records to one partition, one after the other, and notes the longest time without an answer.
type producer struct {
	client    *kgo.Client
	partition int32

	mu     sync.Mutex
	acked  []int64 // numbers, in the order of their offsets
	last   time.Time
	pause  time.Duration // the longest since it was asked
	failed error
}

func (p *producer) run(ctx context.Context) {
	for n := int64(0); ctx.Err() == nil; n++ {
		r := &kgo.Record{Topic: "t", Partition: p.partition, Value: strconv.AppendInt(nil, n, 10)}
		err := p.client.ProduceSync(context.WithoutCancel(ctx), r).FirstErr()
		p.mu.Lock()
		now := time.Now()
		if err != nil {
			p.failed = fmt.Errorf("record %d of partition %d: %w", n, p.partition, err)
			p.mu.Unlock()
			return
		}
		p.pause = max(p.pause, now.Sub(p.last))
		p.last = now
		p.acked = append(p.acked, n)
		p.mu.Unlock()
	}
}

func (p *producer) takePause() (pause time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	pause, p.pause = max(p.pause, time.Since(p.last)), 0
	return pause
}

func newClient(t *testing.T, addrs []string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(addrs...), kgo.MetadataMinAge(metadataAge), kgo.RecordPartitioner(kgo.ManualPartitioner()),
	}, opts...)...)
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c
}

// fault does something to a broker, and returns when the broker is well again.
type fault struct {
	name string
	do   func(t *testing.T, b *brokerproc.Broker, whileDead func())
}

var all = []fault{
	{"kill -9", func(t *testing.T, b *brokerproc.Broker, whileDead func()) {
		require.NoError(t, b.Kill())
		time.Sleep(time.Second)
		whileDead()
		require.NoError(t, b.Run())
	}},
	{"restart", func(t *testing.T, b *brokerproc.Broker, _ func()) {
		require.NoError(t, b.Stop())
		require.NoError(t, b.Run())
	}},
	{"SIGSTOP", func(t *testing.T, b *brokerproc.Broker, _ func()) {
		require.NoError(t, syscall.Kill(b.Pid(), syscall.SIGSTOP))
		time.Sleep(*pause)
		require.NoError(t, syscall.Kill(b.Pid(), syscall.SIGCONT))
	}},
}

// load is producers that write to a cluster of three brokers, each to a partition of its own.
type load struct {
	t         *testing.T
	addrs     []string
	admin     *kadm.Client
	producers []*producer
	stop      context.CancelFunc
	running   sync.WaitGroup
}

func startLoad(t *testing.T, nodes []*brokerproc.Broker) *load {
	t.Helper()
	l := &load{t: t, addrs: []string{nodes[0].Addr, nodes[1].Addr, nodes[2].Addr}}
	l.admin = kadm.NewClient(newClient(t, l.addrs))
	minISR := "2"
	_, err := l.admin.CreateTopic(t.Context(), partitions, 3, map[string]*string{"min.insync.replicas": &minISR}, "t")
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	l.stop = stop
	for i := range partitions {
		p := &producer{client: newClient(t, l.addrs), partition: int32(i), last: time.Now()}
		l.producers = append(l.producers, p)
		l.running.Go(func() { p.run(ctx) })
	}
	l.settle()
	return l
}

// settle waits until every replica is in sync, and every producer goes on.
func (l *load) settle() {
	l.t.Helper()
	awaitISR(l.t, l.admin)
	l.awaitProducers()
}

func (l *load) awaitProducers() {
	l.t.Helper()
	since := time.Now()
	for _, p := range l.producers {
		require.Eventually(l.t, func() bool {
			p.mu.Lock()
			defer p.mu.Unlock()
			return p.last.After(since) || p.failed != nil
		}, patience, time.Millisecond, "the producer of partition %d goes on", p.partition)
	}
}

// notice returns the longest time that a producer had no answer because of a fault.
func (l *load) notice(f fault, b *brokerproc.Broker) (worst time.Duration) {
	for _, p := range l.producers {
		p.takePause()
	}
	f.do(l.t, b, l.awaitProducers) // a killed broker does not help them by coming back
	l.settle()
	for _, p := range l.producers {
		worst = max(worst, p.takePause())
	}
	return worst
}

// balance has each broker lead its share again. A fault of one that leads nothing would flatter the figures.
func (l *load) balance() {
	time.Sleep(2 * metadataAge) // kadm answers from the client's cache, which may be older than a quick restart
	require.Eventually(l.t, func() bool {
		topics, err := l.admin.ListTopics(l.t.Context(), "t")
		led := 0
		for _, p := range topics["t"].Partitions {
			if p.Leader == p.Replicas[0] {
				led++
			}
		}
		if err == nil && led < partitions {
			_, _ = l.admin.ElectLeaders(l.t.Context(), kadm.ElectPreferredReplica, topics.TopicsSet()) // the next round sees what came of it
		}
		return led == partitions
	}, patience, 50*time.Millisecond, "the preferred replicas lead")
	l.settle()
}

// kind is that of the i-th fault: all in turn, or the one that is wanted.
func kind(i int) fault {
	kinds := slices.DeleteFunc(slices.Clone(all), func(f fault) bool { return *only != "" && f.name != *only })
	return kinds[i%len(kinds)]
}

// pauses are what producers noticed, by the kind of fault.
type pauses map[string][]time.Duration

// suffer has so many faults happen to the brokers from the given one on: the first may be the only controller.
func (l *load) suffer(nodes []*brokerproc.Broker, from, count int, random *rand.Rand) pauses {
	noticed := pauses{}
	for i := range count {
		f, victim := kind(i), from+random.IntN(3-from)
		l.balance()
		worst := l.notice(f, nodes[victim])
		noticed[f.name] = append(noticed[f.name], worst)
		l.t.Logf("%s of broker %d: %v", f.name, victim+1, worst.Round(time.Millisecond))
	}
	return noticed
}

func (p pauses) log(t *testing.T) {
	for _, f := range all {
		if list := slices.Sorted(slices.Values(p[f.name])); len(list) > 0 {
			t.Logf("%-8s longest pause: median %v, worst %v (%d times)", f.name, list[len(list)/2].Round(time.Millisecond),
				list[len(list)-1].Round(time.Millisecond), len(list))
		}
	}
}

// end stops the producers, and looks for every record that was acknowledged.
func (l *load) end() {
	l.stop()
	l.running.Wait()
	total := 0
	for _, p := range l.producers {
		require.NoError(l.t, p.failed)
		require.Equal(l.t, p.acked, consume(l.t, l.addrs, l.admin, p.partition), "partition %d", p.partition)
		total += len(p.acked)
	}
	l.t.Logf("%d records, all there once and in order", total)
}

// randomFaults is from the seed, which it logs.
func randomFaults(t *testing.T, stream uint64) *rand.Rand {
	t.Helper()
	if *seed == 0 {
		*seed = rand.Uint64()
	}
	t.Logf("seed %d", *seed)
	return rand.New(rand.NewPCG(*seed, stream))
}

func TestNoAcknowledgedRecordIsLostWhileBrokersFail(t *testing.T) {
	random := randomFaults(t, 0)
	start, from := brokerproc.StartCluster, 1
	if *anyOne {
		start, from = brokerproc.StartQuorum, 0
	}
	nodes := start(t, 3)
	l := startLoad(t, nodes)
	l.suffer(nodes, from, *faults, random).log(t)
	l.end()
}

// patience is for a busy machine, and for Apache Kafka.
const patience = 2 * time.Minute

// awaitISR waits until every replica is in sync.
func awaitISR(t *testing.T, admin *kadm.Client) {
	t.Helper()
	require.Eventually(t, func() bool {
		topics, err := admin.ListTopics(t.Context(), "t")
		if err != nil || len(topics["t"].Partitions) != partitions {
			return false
		}
		for _, p := range topics["t"].Partitions {
			if len(p.ISR) != 3 {
				return false
			}
		}
		return true
	}, patience, 50*time.Millisecond, "all replicas come back into sync")
}

// consume reads all that a partition has.
func consume(t *testing.T, addrs []string, admin *kadm.Client, partition int32) (found []int64) {
	t.Helper()
	ends, err := admin.ListEndOffsets(t.Context(), "t")
	require.NoError(t, err)
	end, ok := ends.Lookup("t", partition)
	require.True(t, ok)
	require.NoError(t, end.Err)
	c := newClient(t, addrs, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {partition: kgo.NewOffset().AtStart()}}))
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for next := int64(0); next < end.Offset; {
		fetches := c.PollFetches(ctx)
		require.NoError(t, ctx.Err(), "partition %d is read up to %d of %d", partition, next, end.Offset)
		fetches.EachRecord(func(r *kgo.Record) {
			number, err := strconv.ParseInt(string(r.Value), 10, 64)
			require.NoError(t, err)
			found = append(found, number)
			next = r.Offset + 1
		})
	}
	return found
}
