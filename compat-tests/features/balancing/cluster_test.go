package balancing

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// lastKafkaNode is the highest ID of a node that runs Apache Kafka. The tests run sequentially.
var lastKafkaNode int32

// useKafkaUpTo makes the nodes 1 to id run Apache Kafka until the test ends.
func useKafkaUpTo(t *testing.T, id int32) {
	prereq.Need(t, prereq.Kafka)
	lastKafkaNode = id
	t.Cleanup(func() { lastKafkaNode = 0 })
}

const topic = "orders"

// cluster is a set of broker processes. Node 1 is the only controller and never stops.
type cluster struct {
	*brokerproc.Cluster
	t *testing.T
	// customize, if set, modifies the specification of each node.
	customize func(*brokerproc.NodeSpec)
	admin     *kadm.Client
}

// startCluster starts the nodes 1 to n.
func startCluster(t *testing.T, n int32) *cluster {
	c := &cluster{t: t}
	c.start(n, brokerproc.ClusterSpec{})
	return c
}

// start adds the nodes 1 to n and the settings of all tests to spec, and starts the cluster.
func (c *cluster) start(n int32, spec brokerproc.ClusterSpec) {
	for id := int32(1); id <= n; id++ {
		spec.InitialNodes = append(spec.InitialNodes, c.nodeSpec(id))
	}
	spec.NodeTimeout = 6 * time.Minute // A node of either implementation may wait for several JVMs to start.
	spec.Properties = append(spec.Properties,
		"offsets.topic.num.partitions=2", "min.insync.replicas=2", "replica.fetch.max.bytes=200000")
	spec.ClientOptions = append(spec.ClientOptions, kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchMaxBytes(100_000), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))
	c.Cluster = brokerproc.StartCluster(c.t, spec)
	c.Seeds = c.Seeds[:1] // The other brokers are stopped and paused.
	c.admin = kadm.NewClient(c.Client())
}

func (c *cluster) nodeSpec(id int32) brokerproc.NodeSpec {
	spec := brokerproc.NodeSpec{ID: id, Roles: brokerproc.BrokerOnly}
	if id == 1 {
		spec.Roles = brokerproc.Combined
	}
	if id <= lastKafkaNode {
		spec.Implementation = brokerproc.ApacheKafka
		spec.Properties = []string{
			// With its default of 11 windows, Kafka lets the first ten seconds' worth of bytes pass at once.
			// With 2, it copies about a fifth less than the limit, even if all moves run at the same time.
			"replication.quota.window.num=4",
			// A fetcher whose partitions are all throttled sleeps for this time, by default a whole window.
			"replica.fetch.backoff.ms=50",
		}
	}
	if c.customize != nil {
		c.customize(&spec)
	}
	return spec
}

func (c *cluster) eventually(check func(*assert.CollectT)) {
	c.t.Helper()
	require.EventuallyWithT(c.t, check, 5*time.Minute, 200*time.Millisecond)
}

// run runs a command, requires its exit code and returns its output.
func (c *cluster) run(exitCode int, args ...string) string {
	c.t.Helper()
	out, status := c.RunCLI(args...)
	require.Equal(c.t, exitCode, status, "%v:\n%s", args, out)
	return out
}

// spawn starts a command. kill ends it with SIGKILL and returns its output.
func (c *cluster) spawn(args ...string) (kill func() string) {
	cmd, out := c.CLI(args...), new(bytes.Buffer)
	cmd.Stdout, cmd.Stderr = out, out
	require.NoError(c.t, brokerproc.StartChild(cmd))
	kill = sync.OnceValue(func() string {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		return out.String()
	})
	c.t.Cleanup(func() {
		if text := kill(); c.t.Failed() {
			c.t.Logf("%v:\n%s", args, text)
		}
	})
	return kill
}

func (c *cluster) runJSON(t require.TestingT, result any, args ...string) {
	out, err := c.CLI(append(args, "-o", "json")...).Output()
	require.NoError(t, err, "%v: %s", args, out)
	require.NoError(t, json.Unmarshal(out, result))
}

type status struct {
	Executor, Waiting                          string
	Throttled                                  bool
	RunningMoves, PendingMoves, CompletedMoves int
	CopiedBytes                                int64
}

func (c *cluster) awaitStatus(check func(status) bool) (s status) {
	c.t.Helper()
	c.eventually(func(t *assert.CollectT) {
		s = status{}
		c.runJSON(t, &s, "cluster", "balance", "status")
		require.True(t, check(s), "%+v", s)
	})
	return s
}

func (c *cluster) partitions(t require.TestingT) (all []kadm.PartitionDetail) {
	m, err := c.admin.Metadata(c.t.Context())
	require.NoError(t, err)
	for _, detail := range m.Topics.Sorted() {
		all = append(all, detail.Partitions.Sorted()...)
	}
	return all
}

// placement waits until all replicas are in sync and returns the sorted replicas of each partition.
func (c *cluster) placement() (replicas map[string][]int32) {
	c.t.Helper()
	c.eventually(func(t *assert.CollectT) {
		replicas = map[string][]int32{}
		for _, p := range c.partitions(t) {
			require.Len(t, p.Replicas, 3, "%+v", p)
			require.ElementsMatch(t, p.Replicas, p.ISR, "%+v", p)
			replicas[fmt.Sprintf("%s-%d", p.Topic, p.Partition)] = slices.Sorted(slices.Values(p.Replicas))
		}
	})
	return replicas
}

// counts returns the number of replicas on each broker, of the topics with the given prefix.
func (c *cluster) counts(t require.TestingT, prefix string) map[int32]int {
	counts := map[int32]int{}
	for _, p := range c.partitions(t) {
		for _, id := range p.Replicas {
			if strings.HasPrefix(p.Topic, prefix) {
				counts[id]++
			}
		}
	}
	return counts
}

// awaitThrottles waits until the throttles of the cluster are exactly want, as "RESOURCE NAME=VALUE".
func (c *cluster) awaitThrottles(want ...string) {
	c.t.Helper()
	c.eventually(func(t *assert.CollectT) {
		ctx := c.t.Context()
		m, err := c.admin.Metadata(ctx)
		require.NoError(t, err)
		topics, err := c.admin.DescribeTopicConfigs(ctx, m.Topics.Names()...)
		require.NoError(t, err)
		nodes, err := c.admin.DescribeBrokerConfigs(ctx, m.Brokers.NodeIDs()...)
		require.NoError(t, err)
		defaults, err := c.admin.DescribeBrokerConfigs(ctx)
		require.NoError(t, err)
		var got []string
		for _, r := range slices.Concat(topics, nodes, defaults) {
			require.NoError(t, r.Err)
			for _, config := range r.Configs {
				isThrottle := strings.Contains(config.Key, ".throttled.") ||
					strings.HasPrefix(config.Key, "replica.alter.log.dirs.io")
				if isThrottle && config.Source != kmsg.ConfigSourceDefaultConfig {
					got = append(got, fmt.Sprintf("%s %s=%s", r.Name, config.Key, config.MaybeValue()))
				}
			}
		}
		require.ElementsMatch(t, want, got)
	})
}

// load writes numbered records with acks=all.
type load struct {
	*cluster
	partitions int32
	stop       func()
	mu         sync.Mutex
	acked      map[string]bool
	latencies  []time.Duration
}

// startLoad creates the topic, fills each partition with size bytes, and writes 100 records a second.
func (c *cluster) startLoad(partitions int32, size int) *load {
	_, err := c.admin.CreateTopic(c.t.Context(), partitions, 3, nil, topic)
	require.NoError(c.t, err)
	l := &load{cluster: c, partitions: partitions, acked: map[string]bool{}}
	producer := c.Client(kgo.UnknownTopicRetries(-1)) // The topic may not have reached every broker.
	n := 0
	produce := func(size int) {
		value, start := make([]byte, size), time.Now()
		_, _ = rand.Read(value)
		n++
		producer.Produce(c.t.Context(),
			&kgo.Record{Topic: topic, Partition: int32(n) % partitions, Key: fmt.Append(nil, n), Value: value},
			func(r *kgo.Record, err error) {
				l.mu.Lock()
				defer l.mu.Unlock()
				if err == nil {
					l.acked[string(r.Key)], l.latencies = true, append(l.latencies, time.Since(start))
				} else if c.t.Context().Err() == nil {
					c.t.Errorf("produce failed: %v", err)
				}
			})
	}
	for range int(partitions) * size / 10_000 {
		produce(10_000)
	}
	require.NoError(c.t, producer.Flush(c.t.Context()))
	ctx, cancel := context.WithCancel(c.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for tick := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-tick {
			produce(20)
		}
	})
	l.stop = func() {
		cancel()
		wg.Wait()
		require.NoError(c.t, producer.Flush(c.t.Context()))
	}
	l.p99()
	return l
}

// p99 returns the 99th percentile of the produce latency since the previous call.
func (l *load) p99() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	sorted := slices.Sorted(slices.Values(l.latencies))
	l.latencies = nil
	return sorted[len(sorted)*99/100]
}

// verify stops the load and requires that the topic has each acknowledged record exactly once.
func (l *load) verify() {
	l.stop()
	consumer := l.Client(kgo.ConsumeTopics(topic))
	ctx, cancel := context.WithTimeout(l.t.Context(), 3*time.Minute)
	defer cancel()
	total := len(l.acked)
	for len(l.acked) > 0 {
		consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			require.True(l.t, l.acked[string(r.Key)], "record %s is a duplicate", r.Key)
			delete(l.acked, string(r.Key))
		})
		require.NoError(l.t, ctx.Err(), "%d acknowledged records are missing", len(l.acked))
	}
	l.t.Logf("read all %d acknowledged records", total)
}
