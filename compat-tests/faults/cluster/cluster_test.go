// Package cluster kills, pauses and restarts the brokers of a cluster under load. It verifies that
// every acknowledged record is stored exactly once and in order, and measures client pauses.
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

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/testtier"
)

var (
	seed            = flag.Uint64("seed", 0, "random seed for choosing brokers; 0 picks a seed")
	sigstopDuration = flag.Duration("pause", 2*time.Second,
		"duration of a SIGSTOP fault; the broker is fenced after 9 s")
	allControllers = flag.Bool("quorum", false,
		"make all three nodes controllers and fault targets; by default node 1 is the only controller and never fails")
)

const (
	partitions  = 6
	metadataAge = 100 * time.Millisecond
)

// producer sends numbered records to one partition sequentially and tracks the longest gap between
// acknowledgments.
type producer struct {
	client    *kgo.Client
	partition int32

	mu       sync.Mutex
	acked    []int64 // acknowledged record numbers in offset order
	lastAck  time.Time
	maxPause time.Duration // longest gap since resetMaxPause
	failed   error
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
		p.maxPause = max(p.maxPause, now.Sub(p.lastAck))
		p.lastAck = now
		p.acked = append(p.acked, n)
		p.mu.Unlock()
	}
}

func (p *producer) resetMaxPause() (pause time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	pause, p.maxPause = max(p.maxPause, time.Since(p.lastAck)), 0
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

// fault is a named broker failure. Its inject function returns when the broker is running again.
type fault struct {
	name   string
	inject func(t *testing.T, b *brokerproc.Broker, whileDead func())
}

var brokerFaults = []fault{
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
		time.Sleep(*sigstopDuration)
		require.NoError(t, syscall.Kill(b.Pid(), syscall.SIGCONT))
	}},
}

// produceWorkload runs one producer per partition against a three-broker cluster.
type produceWorkload struct {
	t         *testing.T
	addrs     []string
	admin     *kadm.Client
	producers []*producer
	stop      context.CancelFunc
	running   sync.WaitGroup
}

func startWorkload(t *testing.T, nodes []*brokerproc.Broker) *produceWorkload {
	t.Helper()
	l := &produceWorkload{t: t, addrs: []string{nodes[0].Addr, nodes[1].Addr, nodes[2].Addr}}
	l.admin = kadm.NewClient(newClient(t, l.addrs))
	minISR := "2"
	_, err := l.admin.CreateTopic(t.Context(), partitions, 3, map[string]*string{"min.insync.replicas": &minISR}, "t")
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	l.stop = stop
	for i := range partitions {
		p := &producer{client: newClient(t, l.addrs), partition: int32(i), lastAck: time.Now()}
		l.producers = append(l.producers, p)
		l.running.Go(func() { p.run(ctx) })
	}
	l.awaitRecovery()
	return l
}

// awaitRecovery waits until every replica is in sync and every producer has made progress.
func (l *produceWorkload) awaitRecovery() {
	l.t.Helper()
	awaitISR(l.t, l.admin)
	l.awaitProducers()
}

func (l *produceWorkload) awaitProducers() {
	l.t.Helper()
	since := time.Now()
	for _, p := range l.producers {
		require.Eventually(l.t, func() bool {
			p.mu.Lock()
			defer p.mu.Unlock()
			return p.lastAck.After(since) || p.failed != nil
		}, waitTimeout, time.Millisecond, "producer of partition %d did not resume", p.partition)
	}
}

// measureFault injects f into b and returns the longest producer pause.
func (l *produceWorkload) measureFault(f fault, b *brokerproc.Broker) (worst time.Duration) {
	for _, p := range l.producers {
		p.resetMaxPause()
	}
	f.inject(l.t, b, l.awaitProducers) // Producers must recover before a killed broker restarts.
	l.awaitRecovery()
	for _, p := range l.producers {
		worst = max(worst, p.resetMaxPause())
	}
	return worst
}

// electPreferredLeaders rebalances leadership. Failing a broker that leads no partitions would
// understate the pauses.
func (l *produceWorkload) electPreferredLeaders() {
	time.Sleep(2 * metadataAge) // kadm uses cached metadata, which may predate a quick restart.
	require.Eventually(l.t, func() bool {
		topics, err := l.admin.ListTopics(l.t.Context(), "t")
		led := 0
		for _, p := range topics["t"].Partitions {
			if p.Leader == p.Replicas[0] {
				led++
			}
		}
		if err == nil && led < partitions {
			// The next poll checks the result.
			_, _ = l.admin.ElectLeaders(l.t.Context(), kadm.ElectPreferredReplica, topics.TopicsSet())
		}
		return led == partitions
	}, waitTimeout, 50*time.Millisecond, "preferred leaders were not elected")
	l.awaitRecovery()
}

// faultCount is the number of faults of a test at the ci level: three of each kind.
const faultCount = 9

// faultForRound returns the fault for round i, cycling through all kinds.
func faultForRound(i int) fault { return brokerFaults[i%len(brokerFaults)] }

// pausesByFault maps a fault name to the client pauses that it caused.
type pausesByFault map[string][]time.Duration

// injectFaults injects count faults into random brokers in nodes[from:]. A from of 1 spares a
// single controller.
func (l *produceWorkload) injectFaults(nodes []*brokerproc.Broker, from, count int, rng *rand.Rand) pausesByFault {
	observed := pausesByFault{}
	for i := range count {
		f, victim := faultForRound(i), from+rng.IntN(3-from)
		l.electPreferredLeaders()
		worst := l.measureFault(f, nodes[victim])
		observed[f.name] = append(observed[f.name], worst)
		l.t.Logf("%s of broker %d: %v", f.name, victim+1, worst.Round(time.Millisecond))
	}
	return observed
}

func (p pausesByFault) log(t *testing.T) {
	for _, f := range brokerFaults {
		if list := slices.Sorted(slices.Values(p[f.name])); len(list) > 0 {
			t.Logf("%-8s longest pause: median %v, worst %v (%d times)",
				f.name, list[len(list)/2].Round(time.Millisecond),
				list[len(list)-1].Round(time.Millisecond), len(list))
		}
	}
}

// stopAndVerify stops the producers and checks that the log holds exactly the acknowledged records.
func (l *produceWorkload) stopAndVerify() {
	l.stop()
	l.running.Wait()
	total := 0
	for _, p := range l.producers {
		require.NoError(l.t, p.failed)
		require.Equal(l.t, p.acked, consumePartition(l.t, l.addrs, l.admin, p.partition), "partition %d", p.partition)
		total += len(p.acked)
	}
	l.t.Logf("verified %d records: no loss, duplicates or reordering", total)
}

// newSeededRand returns a random generator for -seed and logs the seed.
func newSeededRand(t *testing.T, stream uint64) *rand.Rand {
	t.Helper()
	if *seed == 0 {
		*seed = rand.Uint64()
	}
	t.Logf("seed %d", *seed)
	return rand.New(rand.NewPCG(*seed, stream))
}

func TestNoAcknowledgedRecordIsLostWhileBrokersFail(t *testing.T) {
	rng := newSeededRand(t, 0)
	layout, from := brokerproc.SingleController, 1
	if *allControllers {
		layout, from = brokerproc.CombinedNodes, 0
	}
	nodes := brokerproc.StartCluster(t, layout(brokerproc.MiniKafka, 3)).Nodes
	l := startWorkload(t, nodes)
	faults := testtier.Size{CI: faultCount, Endurance: 200}.Get(t)
	l.injectFaults(nodes, from, faults, rng).log(t)
	l.stopAndVerify()
}

// waitTimeout is long enough for Apache Kafka on a loaded host.
const waitTimeout = 2 * time.Minute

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
	}, waitTimeout, 50*time.Millisecond, "replicas did not rejoin the ISR")
}

// consumePartition returns the record numbers in a partition up to its high watermark.
func consumePartition(t *testing.T, addrs []string, admin *kadm.Client, partition int32) (found []int64) {
	t.Helper()
	ends, err := admin.ListEndOffsets(t.Context(), "t")
	require.NoError(t, err)
	end, ok := ends.Lookup("t", partition)
	require.True(t, ok)
	require.NoError(t, end.Err)
	c := newClient(t, addrs, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {
		partition: kgo.NewOffset().AtStart(),
	}}))
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for next := int64(0); next < end.Offset; {
		fetches := c.PollFetches(ctx)
		require.NoError(t, ctx.Err(), "partition %d: consumed to offset %d of %d", partition, next, end.Offset)
		fetches.EachRecord(func(r *kgo.Record) {
			number, err := strconv.ParseInt(string(r.Value), 10, 64)
			require.NoError(t, err)
			found = append(found, number)
			next = r.Offset + 1
		})
	}
	return found
}
