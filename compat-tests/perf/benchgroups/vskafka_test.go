package benchgroups

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

const (
	memberCount    = 50
	partitionCount = 100
	rounds         = 3
)

// results holds the measurements for one broker.
type results struct {
	joinRebalance, leaveRebalance []time.Duration
	joinCPU                       []time.Duration
	firstClassic, firstConsumer   []time.Duration
	commits                       float64       // offset commits per second
	commitCPU                     time.Duration // broker CPU time per commit
	memory                        int           // RSS in MiB after the commits
}

// TestGroupPerformanceVsKafka compares rebalance time, time to first record and offset commit cost,
// alternating between the two brokers.
func TestGroupPerformanceVsKafka(t *testing.T) {
	testtier.OnlyByName(t)
	prereq.Need(t, prereq.Kafka)
	brokers := []*broker{startKafka(t), startMiniKafka(t)}
	got := map[string]*results{}
	for _, b := range brokers {
		got[b.name] = &results{}
		b.createTopic(t, "warm", 4)
		measureCommits(t, b, "warm", 3*time.Second) // JIT warm-up
		measureRebalances(t, b, "warm-up")
		timeToFirstRecord(t, b, "warm-up", 3, false)
	}
	for round := range rounds {
		for _, b := range brokers {
			f := got[b.name]
			stable, cpu, replaced := measureRebalances(t, b, fmt.Sprintf("storm-%d", round))
			f.joinRebalance = append(f.joinRebalance, stable)
			f.joinCPU = append(f.joinCPU, cpu)
			f.leaveRebalance = append(f.leaveRebalance, replaced)
			f.firstClassic = append(f.firstClassic,
				timeToFirstRecord(t, b, fmt.Sprintf("classic-%d", round), 10, false)...)
			f.firstConsumer = append(f.firstConsumer,
				timeToFirstRecord(t, b, fmt.Sprintf("consumer-%d", round), 10, true)...)
		}
	}
	for _, b := range brokers {
		f := got[b.name]
		f.commits, f.commitCPU = measureCommits(t, b, "warm", 5*time.Second)
		f.memory = b.residentMiB(t)
	}
	kafka, ours := got["Apache Kafka"], got["minikafka"]
	logRow := func(label string, k, o any) { t.Logf("%-52s %14v %14v", label, k, o) }
	logRow("", "Apache Kafka", "minikafka")
	logRow("rebalance after 50 members join, median", median(kafka.joinRebalance), median(ours.joinRebalance))
	logRow("  broker CPU time, median", median(kafka.joinCPU), median(ours.joinCPU))
	logRow("rebalance after 1 of 50 members leaves, median", median(kafka.leaveRebalance), median(ours.leaveRebalance))
	logRow("first record of a fresh classic group, p50", median(kafka.firstClassic), median(ours.firstClassic))
	logRow("  max", slices.Max(kafka.firstClassic), slices.Max(ours.firstClassic))
	logRow("first record of a fresh consumer group, p50", median(kafka.firstConsumer), median(ours.firstConsumer))
	logRow("  max", slices.Max(kafka.firstConsumer), slices.Max(ours.firstConsumer))
	logRow("commits/s of 4 partitions, 32 connections", int(kafka.commits), int(ours.commits))
	logRow("  broker CPU time per commit", kafka.commitCPU, ours.commitCPU)
	logRow("  resident MiB", kafka.memory, ours.memory)
	require.LessOrEqual(t, median(ours.joinRebalance), 1500*time.Millisecond, "rebalance time after 50 members join")
	require.LessOrEqual(t, median(ours.leaveRebalance), 700*time.Millisecond,
		"rebalance time after 1 of 50 members leaves")
	require.LessOrEqual(t, median(ours.firstClassic), median(kafka.firstClassic)/2,
		"time to first record in a classic group")
	require.LessOrEqual(t, median(ours.firstConsumer), median(kafka.firstConsumer)/2,
		"time to first record in a consumer group")
	require.LessOrEqual(t, max(slices.Max(ours.firstClassic), slices.Max(ours.firstConsumer)), 50*time.Millisecond,
		"maximum time to first record")
	require.GreaterOrEqual(t, ours.commits, 3*kafka.commits, "commits")
	require.LessOrEqual(t, ours.commitCPU, kafka.commitCPU/4, "CPU time per offset commit")
}

func median(d []time.Duration) time.Duration {
	d = slices.Sorted(slices.Values(d))
	return d[len(d)/2].Round(10 * time.Microsecond)
}

// measureRebalances measures the rebalance after all members join a new group together, and the
// rebalance after one member leaves.
func measureRebalances(t *testing.T, b *broker, name string) (stable, cpu, replaced time.Duration) {
	id := b.createTopic(t, name, partitionCount)
	g := newGroup(b, name, name, id, partitionCount)
	before, startTime := b.cpuTime(t), time.Now()
	var all []*member
	for i := range memberCount {
		m, err := g.join(fmt.Sprintf("member-%02d", i))
		require.NoError(t, err)
		all = append(all, m)
	}
	stableAt, err := g.awaitStable(memberCount, time.Minute)
	require.NoError(t, err)
	stable, cpu = stableAt.Sub(startTime).Round(time.Millisecond), b.cpuTime(t)-before
	time.Sleep(2 * time.Second) // let the group become idle
	startTime = time.Now()
	all[7].leave()
	stableAt, err = g.awaitStable(memberCount-1, time.Minute)
	require.NoError(t, err)
	replaced = stableAt.Sub(startTime).Round(time.Millisecond)
	var leaving sync.WaitGroup
	for i, m := range all {
		if i != 7 {
			leaving.Go(m.leave)
		}
	}
	leaving.Wait()
	t.Logf("%s: %d members stable after %v (%v CPU, %d heartbeats); rebalance after a leave took %v",
		b.name, memberCount, stable, cpu, g.heartbeats.Load(), replaced)
	return stable, cpu, replaced
}

// timeToFirstRecord measures the time from creating a client in a new group to polling its first
// record.
func timeToFirstRecord(t *testing.T, b *broker, name string, times int, consumer bool) (elapsed []time.Duration) {
	topic := "first-" + name
	b.createTopic(t, topic, 4)
	producer, err := kgo.NewClient(kgo.SeedBrokers(b.addr), kgo.DefaultProduceTopic(topic))
	require.NoError(t, err)
	defer producer.Close()
	for range 8 {
		require.NoError(t, producer.ProduceSync(t.Context(), kgo.StringRecord("x")).FirstErr())
	}
	for i := range times {
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		options := []kgo.Opt{
			kgo.SeedBrokers(b.addr), kgo.ConsumerGroup(fmt.Sprintf("%s-%d", topic, i)), kgo.ConsumeTopics(topic),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		}
		if consumer {
			options = append(options, kgo.ServerSideBalancer())
		}
		startTime := time.Now()
		cl, err := kgo.NewClient(options...)
		require.NoError(t, err)
		fetches := cl.PollFetches(ctx)
		elapsed = append(elapsed, time.Since(startTime))
		require.NoError(t, fetches.Err0())
		require.NotZero(t, fetches.NumRecords())
		cl.Close()
		cancel()
	}
	return elapsed
}

// measureCommits repeatedly commits offsets of 4 partitions on 32 connections, each with its own
// group.
func measureCommits(
	t *testing.T, b *broker, topic string, duration time.Duration,
) (perSecond float64, cpu time.Duration) {
	const connections = 32
	var conns [connections]*conn
	for i := range conns {
		c, err := dial(b.addr)
		require.NoError(t, err)
		defer c.Close()
		conns[i] = c
		require.Eventually(t, func() bool {
			resp, err := c.roundTrip(commitRequest(fmt.Sprintf("commit-%d", i), topic), 9)
			return err == nil && resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode == 0
		}, time.Minute, 20*time.Millisecond)
	}
	var n atomic.Int64
	var writers sync.WaitGroup
	before, startTime := b.cpuTime(t), time.Now()
	for i, c := range conns {
		writers.Go(func() {
			req := commitRequest(fmt.Sprintf("commit-%d", i), topic)
			for time.Since(startTime) < duration {
				resp, err := c.roundTrip(req, 9)
				if err != nil || resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[3].ErrorCode != 0 {
					t.Errorf("OffsetCommit failed: error %v, response %v", err, resp)
					return
				}
				n.Add(1)
			}
		})
	}
	writers.Wait()
	elapsed, spent := time.Since(startTime), b.cpuTime(t)-before
	return float64(n.Load()) / elapsed.Seconds(), (spent / time.Duration(max(n.Load(), 1))).Round(100 * time.Nanosecond)
}

func commitRequest(group, topic string) *kmsg.OffsetCommitRequest {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Generation = group, -1
	rt := kmsg.OffsetCommitRequestTopic{Topic: topic}
	for p := range int32(4) {
		rp := kmsg.NewOffsetCommitRequestTopicPartition()
		rp.Partition, rp.Offset, rp.Metadata = p, 1, kmsg.StringPtr("")
		rt.Partitions = append(rt.Partitions, rp)
	}
	req.Topics = append(req.Topics, rt)
	return req
}
