package cluster

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
)

var (
	sizes        = flag.String("sizes", "", "increasing partition counts to measure on minikafka, such as 1000,10000")
	kafkaSizes   = flag.String("kafka-sizes", "", "increasing partition counts to measure on Apache Kafka")
	restartNodes = flag.Int("restart-nodes", 3, "number of nodes in TestRestartScaling: 1 or 3")
	restartDir   = flag.String("restart-dir", "", "if set, TestRestartScaling leaves its data in this directory")
	scaleTimeout = flag.Duration("scale-timeout", 10*time.Minute, "timeout for each start, stop or topic operation")
)

// maxTopicPartitions limits the size of a topic. Topics are polled individually, because polling
// the full metadata would dominate the load.
const maxTopicPartitions = 1000

//nolint:lll // multi-line string literal
const scaleTableHeader = `
Each partition has three replicas and holds records. "Growth" is the time to add the new partitions and write to each.
Memory is the largest RSS of any node. Produce latency is for acks=all on an idle cluster (median of 200).
"Create" and "delete" are the times until all nodes reflect the change of a one-partition topic (median of five).
The active controller's node is killed; "rejoin" is the time from its restart until all its replicas are in sync.
Then all nodes are stopped concurrently; "start" is the time from exec until all respond, and until all partitions are writable.

| | partitions | growth | memory | produce latency | create | delete | kill: metadata changes | kill: all have leaders | rejoin | stop | start: responding | start: writable | memory after restart |
|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|`

// TestPartitionScaling adds partitions to three combined nodes and prints timings and memory use at
// each size. If a cluster cannot reach a size, the test fails and prints the results so far.
func TestPartitionScaling(t *testing.T) {
	if *sizes == "" && *kafkaSizes == "" {
		t.Skip("run with `make bench NAME=scale`")
	}
	var table strings.Builder
	for _, c := range []struct {
		name  brokerproc.Implementation
		sizes string
	}{{brokerproc.MiniKafka, *sizes}, {brokerproc.ApacheKafka, *kafkaSizes}} {
		if c.sizes == "" {
			continue
		}
		t.Run(string(c.name), func(t *testing.T) {
			nodes := brokerproc.StartCluster(t, brokerproc.CombinedNodes(c.name, 3, "min.insync.replicas=2")).Nodes
			g := newScaleBench(t, &table, nodes)
			for _, size := range parseSizes(t, c.sizes) {
				fmt.Fprintf(&table, "\n| %s | %d |", c.name, size)
				g.addPartitions(size)
				g.measureMemory()
				g.measureProduceLatency()
				g.measureCreateAndDelete()
				g.measureFailover()
				g.measureRestart()
				g.measureMemory()
			}
		})
	}
	fmt.Println(scaleTableHeader + table.String())
}

const restartTableHeader = `
Each partition has a replica on every node and holds records. "Rejoin" is the time from the restart of a killed node
until all its replicas are in sync. Then all nodes are stopped concurrently; "start" is the time from exec until
all respond, and until each partition has acknowledged a record with acks=all.

| nodes | partitions | growth | rejoin | stop | start: responding | start: writable |
|--:|--:|--:|--:|--:|--:|--:|`

// TestRestartScaling is the part of TestPartitionScaling that measures the restarts of Mini Kafka.
func TestRestartScaling(t *testing.T) {
	if *sizes == "" {
		t.Skip("run with `make bench NAME=restart-scale`")
	}
	minISR := fmt.Sprint("min.insync.replicas=", min(*restartNodes, 2))
	spec := brokerproc.CombinedNodes(brokerproc.MiniKafka, *restartNodes, minISR, brokerproc.NotDurable)
	spec.Dir = *restartDir // Deleting millions of files can take longer than the measurements.
	nodes := brokerproc.StartCluster(t, spec).Nodes
	var table strings.Builder
	defer func() { fmt.Println(restartTableHeader + table.String()) }()
	g := newScaleBench(t, &table, nodes)
	for _, size := range parseSizes(t, *sizes) {
		fmt.Fprintf(&table, "\n| %d | %d |", len(nodes), size)
		g.addPartitions(size)
		if len(nodes) == 1 {
			g.addTableCell("rejoin", "-")
		} else {
			victim := activeController(t, g.clients[0])
			require.NoError(t, nodes[victim].Kill())
			g.measureRejoin(victim)
		}
		g.measureRestart()
	}
}

// parseSizes parses a comma-separated list of increasing partition counts.
func parseSizes(t *testing.T, list string) (parsed []int) {
	previous := 0
	for text := range strings.SplitSeq(list, ",") {
		size, err := strconv.Atoi(text)
		require.NoError(t, err)
		require.Greater(t, size, previous, "sizes must increase")
		parsed, previous = append(parsed, size), size
	}
	return parsed
}

// scaleBench measures a cluster. Each measurement appends cells to the result table.
type scaleBench struct {
	t       *testing.T
	table   *strings.Builder
	nodes   []*brokerproc.Broker
	clients []*kgo.Client // clients[i] is seeded with nodes[i]
	topics  map[string]int
	size    int
}

func newScaleBench(t *testing.T, table *strings.Builder, nodes []*brokerproc.Broker) *scaleBench {
	g := &scaleBench{t: t, table: table, nodes: nodes, topics: map[string]int{}}
	for _, b := range nodes {
		b.Timeout = *scaleTimeout
		g.clients = append(g.clients, newClient(t, []string{b.Addr}))
	}
	return g
}

func (g *scaleBench) addTableCell(description, value string) {
	g.t.Logf("%d partitions: %s: %s", g.size, description, value)
	fmt.Fprintf(g.table, " %s |", value)
}

func (g *scaleBench) reportDuration(description string, d time.Duration) {
	if d < 10*time.Millisecond {
		g.addTableCell(description, fmt.Sprintf("%.1f ms", d.Seconds()*1000))
		return
	}
	if d < time.Second {
		g.addTableCell(description, fmt.Sprintf("%.0f ms", d.Seconds()*1000))
		return
	}
	g.addTableCell(description, fmt.Sprintf("%.1f s", d.Seconds()))
}

func (g *scaleBench) addPartitions(size int) {
	start := time.Now()
	for g.size < size {
		name, count := fmt.Sprint("t", len(g.topics)), min(size-g.size, maxTopicPartitions)
		g.createTopic(name, count)
		g.topics[name] = count
		g.size += count
		g.produceToAllPartitions(name)
	}
	g.reportDuration("growth", time.Since(start))
	g.awaitAllPartitions(0, "in sync", inSync)
}

func (g *scaleBench) measureMemory() {
	var maxRSS int64
	for _, b := range g.nodes {
		rss, _, err := b.RSS()
		require.NoError(g.t, err)
		maxRSS = max(maxRSS, rss)
	}
	g.addTableCell("memory", fmt.Sprintf("%d MiB", maxRSS>>20))
}

func (g *scaleBench) measureProduceLatency() {
	client, err := kgo.NewClient(kgo.SeedBrokers(g.nodes[0].Addr), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.DisableIdempotentWrite(),
		kgo.ProducerLinger(0), kgo.DisableClientMetrics())
	require.NoError(g.t, err)
	defer client.Close()
	times := make([]time.Duration, 200)
	for i := range times {
		start := time.Now()
		require.NoError(g.t, client.ProduceSync(g.t.Context(), &kgo.Record{Topic: "t0", Value: []byte("x")}).FirstErr())
		times[i] = time.Since(start)
	}
	slices.Sort(times)
	g.reportDuration("produce latency", times[len(times)/2])
}

func (g *scaleBench) measureCreateAndDelete() {
	var created, deleted []time.Duration
	for i := range 5 {
		name, start := fmt.Sprint("short-", g.size, "-", i), time.Now()
		g.createTopic(name, 1)
		created, start = append(created, time.Since(start)), time.Now()
		g.deleteTopic(name)
		deleted = append(deleted, time.Since(start))
	}
	g.reportDuration("create", slices.Sorted(slices.Values(created))[2])
	g.reportDuration("delete", slices.Sorted(slices.Values(deleted))[2])
}

func (g *scaleBench) measureFailover() {
	g.electPreferredLeaders()
	victim := activeController(g.t, g.clients[0])
	other, killed := (victim+1)%len(g.nodes), time.Now()
	require.NoError(g.t, g.nodes[victim].Kill())
	g.alterTopicConfig(other)
	g.reportDuration("first metadata change after kill", time.Since(killed))
	g.awaitAllPartitions(other, "led by a live broker", func(p partition) bool {
		return p.Leader >= 0 && int(p.Leader) != victim+1
	})
	g.reportDuration("leader failover", time.Since(killed))
	g.measureRejoin(victim)
}

// measureRejoin restarts a killed node once it has left every ISR.
func (g *scaleBench) measureRejoin(victim int) {
	other := (victim + 1) % len(g.nodes)
	g.awaitAllPartitions(other, "under-replicated", func(p partition) bool { return !inSync(p) })
	start := time.Now()
	require.NoError(g.t, g.nodes[victim].Run())
	g.awaitAllPartitions(other, "in sync", inSync)
	g.reportDuration("rejoin", time.Since(start))
}

func (g *scaleBench) measureRestart() {
	start := time.Now()
	require.NoError(g.t, brokerproc.ForEachConcurrently(g.nodes, (*brokerproc.Broker).Stop))
	g.reportDuration("stop", time.Since(start))
	start = time.Now()
	require.NoError(g.t, brokerproc.ForEachConcurrently(g.nodes, (*brokerproc.Broker).Run))
	g.reportDuration("startup until all nodes respond", time.Since(start))
	for name := range g.topics {
		g.produceToAllPartitions(name)
	}
	g.reportDuration("startup until all partitions are writable", time.Since(start))
	g.awaitAllPartitions(0, "in sync", inSync)
}

// electPreferredLeaders rebalances leadership, so that every kill affects a third of the leaders.
func (g *scaleBench) electPreferredLeaders() {
	for name := range g.topics {
		g.retry("preferred leaders of "+name, func() error {
			found, err := g.describePartitions(0, name)
			var nonPreferred kadm.TopicsSet
			for _, p := range found {
				if p.Leader != p.Replicas[0] {
					nonPreferred.Add(name, p.Partition)
				}
			}
			if len(nonPreferred) == 0 {
				return err
			}
			_, err = kadm.NewClient(g.clients[0]).ElectLeaders(g.t.Context(), kadm.ElectPreferredReplica, nonPreferred)
			return errors.Join(errors.New("some partitions have a non-preferred leader"), err)
		})
		g.produceToAllPartitions(name) // Wait until the new leaders accept writes.
	}
}

// produceToAllPartitions writes one record with acks=all to each partition of topic.
func (g *scaleBench) produceToAllPartitions(topic string) {
	client, err := kgo.NewClient(kgo.SeedBrokers(g.nodes[0].Addr), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.DisableIdempotentWrite(),
		kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(100*time.Millisecond), kgo.DisableClientMetrics(),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }))
	require.NoError(g.t, err)
	defer client.Close()
	records := make([]*kgo.Record, g.topics[topic])
	for i := range records {
		records[i] = &kgo.Record{Topic: topic, Partition: int32(i), Value: []byte("x")}
	}
	ctx, cancel := context.WithTimeout(g.t.Context(), *scaleTimeout)
	defer cancel()
	require.NoError(g.t, client.ProduceSync(ctx, records...).FirstErr(), topic)
}

// retry calls try until it succeeds. The backoff adds at most 5% to the measured time.
func (g *scaleBench) retry(description string, try func() error) {
	g.t.Helper()
	for start := time.Now(); ; time.Sleep(min(time.Since(start)/20, time.Second)) {
		err := try()
		if err == nil {
			return
		}
		require.Less(g.t, time.Since(start), *scaleTimeout, "%s: %v", description, err)
	}
}

// directClient returns a requestor for one node that bypasses routing, retries and caching.
func (g *scaleBench) directClient(node int) kmsg.Requestor { return g.clients[node].SeedBrokers()[0] }

func (g *scaleBench) createTopic(name string, count int) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: name, NumPartitions: int32(count), ReplicationFactor: int16(len(g.nodes)),
	}}
	g.retry("creating "+name, func() error {
		resp, err := req.RequestWith(g.t.Context(), g.directClient(0))
		// An earlier attempt may have created the topic.
		if err != nil || resp.Topics[0].ErrorCode == kerr.TopicAlreadyExists.Code {
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	})
	for node := range g.nodes {
		g.awaitPartitions(node, name, "led", func(p partition) bool { return p.Leader >= 0 })
	}
}

func (g *scaleBench) deleteTopic(name string) {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &name}}
	g.retry("deleting "+name, func() error {
		resp, err := req.RequestWith(g.t.Context(), g.directClient(0))
		// An earlier attempt may have deleted the topic.
		if err != nil || resp.Topics[0].ErrorCode == kerr.UnknownTopicOrPartition.Code {
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	})
	for node := range g.nodes {
		g.retry("waiting for the deletion of "+name, func() error {
			if _, err := g.describePartitions(node, name); !errors.Is(err, kerr.UnknownTopicOrPartition) {
				return errors.Join(fmt.Errorf("node %d still has the topic", node+1), err)
			}
			return nil
		})
	}
}

// alterTopicConfig commits one metadata change through the given node.
func (g *scaleBench) alterTopicConfig(node int) {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t0",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{
			Name:  counterConfig,
			Value: kmsg.StringPtr(strconv.Itoa(1_000_000_000 + g.size)),
		}},
	}}
	g.retry("setting "+counterConfig, func() error {
		resp, err := req.RequestWith(g.t.Context(), g.directClient(node))
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
	})
}

type partition = kmsg.MetadataResponseTopicPartition

func inSync(p partition) bool { return len(p.ISR) == len(p.Replicas) }

func (g *scaleBench) describePartitions(node int, topic string) ([]partition, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	resp, err := req.RequestWith(g.t.Context(), g.directClient(node))
	if err != nil {
		return nil, err
	}
	return resp.Topics[0].Partitions, kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// awaitPartitions waits until every partition of topic satisfies cond in the node's metadata.
func (g *scaleBench) awaitPartitions(node int, topic, description string, cond func(partition) bool) {
	g.retry(topic+" is "+description, func() error {
		found, err := g.describePartitions(node, topic)
		if pending := slices.DeleteFunc(found, cond); len(pending) > 0 {
			return fmt.Errorf("%d partitions do not meet the condition, such as %+v", len(pending), pending[0])
		}
		return err
	})
}

func (g *scaleBench) awaitAllPartitions(node int, description string, cond func(partition) bool) {
	for name := range g.topics {
		g.awaitPartitions(node, name, description, cond)
	}
}
