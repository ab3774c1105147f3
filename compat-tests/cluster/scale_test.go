//go:build kafka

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

	"minikafka/compat-tests/brokerproc"
)

var (
	sizes         = flag.String("sizes", "", "the numbers of partitions that our cluster grows through: 1000,10000")
	kafkaSizes    = flag.String("kafka-sizes", "", "the same for Apache Kafka")
	scalePatience = flag.Duration("scale-patience", 10*time.Minute, "for one start, one stop or one topic of a large cluster")
)

// topicSize is the most partitions of one topic. Topics are looked at one by one: to ask for all again and again would be the greatest load.
const topicSize = 1000

const scaleHead = `
Each partition has three replicas, and records. "Growth" is from the size before, until each new partition has taken a record.
Memory is resident, of the largest node. One record is acknowledged by all replicas while nothing else goes on (median of 200).
A topic of one partition is created or deleted when all nodes say so (median of five).
The node of the active controller is killed, and is "back" from its exec until all its replicas are in sync.
Then all nodes are stopped at once; "start" is from exec until all answer, and until each partition has taken a record.

| | partitions | growth | memory | one record | create | delete | kill: metadata changes | kill: all have leaders | back | stop | start: answers | start: records | memory then |
|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|`

// TestMetadataAtSize grows three nodes, each broker and controller, and prints what they need at each size. Where a cluster cannot
// follow the test fails, and the table has what was measured until then.
func TestMetadataAtSize(t *testing.T) {
	if *sizes == "" && *kafkaSizes == "" {
		t.Skip("make scale")
	}
	var table strings.Builder
	for _, c := range []struct {
		name, sizes string
		start       func(testing.TB, int, ...string) []*brokerproc.Broker
	}{{"minikafka", *sizes, brokerproc.StartQuorum}, {"Apache Kafka", *kafkaSizes, brokerproc.StartKafkaQuorum}} {
		if c.sizes == "" {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			g := newGrowing(t, &table, c.start(t, 3, "min.insync.replicas=2"))
			for text := range strings.SplitSeq(c.sizes, ",") {
				size, err := strconv.Atoi(text)
				require.NoError(t, err)
				require.Greater(t, size, g.size, "sizes rise")
				fmt.Fprintf(&table, "\n| %s | %d |", c.name, size)
				g.grow(size)
				g.memory()
				g.oneRecord()
				g.createAndDelete()
				g.failOver()
				g.restart()
				g.memory()
			}
		})
	}
	fmt.Println(scaleHead + table.String())
}

// growing is a cluster that is measured. Each measurement adds cells to the table.
type growing struct {
	t       *testing.T
	table   *strings.Builder
	nodes   []*brokerproc.Broker
	clients []*kgo.Client // each with one node as its seed
	topics  map[string]int
	size    int
}

func newGrowing(t *testing.T, table *strings.Builder, nodes []*brokerproc.Broker) *growing {
	g := &growing{t: t, table: table, nodes: nodes, topics: map[string]int{}}
	for _, b := range nodes {
		b.Patience = *scalePatience
		g.clients = append(g.clients, newClient(t, []string{b.Addr}))
	}
	return g
}

func (g *growing) cell(what, value string) {
	g.t.Logf("%d partitions: %s: %s", g.size, what, value)
	fmt.Fprintf(g.table, " %s |", value)
}

func (g *growing) took(what string, d time.Duration) {
	if d < 10*time.Millisecond {
		g.cell(what, fmt.Sprintf("%.1f ms", d.Seconds()*1000))
		return
	}
	if d < time.Second {
		g.cell(what, fmt.Sprintf("%.0f ms", d.Seconds()*1000))
		return
	}
	g.cell(what, fmt.Sprintf("%.1f s", d.Seconds()))
}

func (g *growing) grow(size int) {
	began := time.Now()
	for g.size < size {
		name, count := fmt.Sprint("t", len(g.topics)), min(size-g.size, topicSize)
		g.create(name, count)
		g.topics[name] = count
		g.size += count
		g.write(name)
	}
	g.took("growth", time.Since(began))
	g.awaitAll(0, "in sync", inSync)
}

func (g *growing) memory() {
	var most int64
	for _, b := range g.nodes {
		now, _, err := b.RSS()
		require.NoError(g.t, err)
		most = max(most, now)
	}
	g.cell("memory", fmt.Sprintf("%d MiB", most>>20))
}

func (g *growing) oneRecord() {
	client, err := kgo.NewClient(kgo.SeedBrokers(g.nodes[0].Addr), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableIdempotentWrite(),
		kgo.ProducerLinger(0), kgo.DisableClientMetrics())
	require.NoError(g.t, err)
	defer client.Close()
	times := make([]time.Duration, 200)
	for i := range times {
		began := time.Now()
		require.NoError(g.t, client.ProduceSync(g.t.Context(), &kgo.Record{Topic: "t0", Value: []byte("x")}).FirstErr())
		times[i] = time.Since(began)
	}
	slices.Sort(times)
	g.took("one record", times[len(times)/2])
}

func (g *growing) createAndDelete() {
	var created, deleted []time.Duration
	for i := range 5 {
		name, began := fmt.Sprint("short-", g.size, "-", i), time.Now()
		g.create(name, 1)
		created, began = append(created, time.Since(began)), time.Now()
		g.remove(name)
		deleted = append(deleted, time.Since(began))
	}
	g.took("create", slices.Sorted(slices.Values(created))[2])
	g.took("delete", slices.Sorted(slices.Values(deleted))[2])
}

func (g *growing) failOver() {
	g.balance()
	victim := activeController(g.t, g.clients[0])
	other, killed := (victim+1)%len(g.nodes), time.Now()
	require.NoError(g.t, g.nodes[victim].Kill())
	g.configure(other)
	g.took("metadata changes after a kill", time.Since(killed))
	g.awaitAll(other, "led by the living", func(p partition) bool { return p.Leader >= 0 && int(p.Leader) != victim+1 })
	g.took("all have leaders", time.Since(killed))
	g.awaitAll(other, "without the killed one", func(p partition) bool { return !inSync(p) })
	began := time.Now()
	require.NoError(g.t, g.nodes[victim].Run())
	g.awaitAll(other, "in sync", inSync)
	g.took("back", time.Since(began))
}

func (g *growing) restart() {
	began := time.Now()
	require.NoError(g.t, brokerproc.AtOnce(g.nodes, (*brokerproc.Broker).Stop))
	g.took("stop", time.Since(began))
	began = time.Now()
	require.NoError(g.t, brokerproc.AtOnce(g.nodes, (*brokerproc.Broker).Run))
	g.took("all answer after a start", time.Since(began))
	for name := range g.topics {
		g.write(name)
	}
	g.took("all take records", time.Since(began))
	g.awaitAll(0, "in sync", inSync)
}

// balance gives each node its third to lead again, so that every kill takes the same share.
func (g *growing) balance() {
	for name := range g.topics {
		g.until("preferred leaders of "+name, func() error {
			found, err := g.describe(0, name)
			var misled kadm.TopicsSet
			for _, p := range found {
				if p.Leader != p.Replicas[0] {
					misled.Add(name, p.Partition)
				}
			}
			if len(misled) == 0 {
				return err
			}
			_, err = kadm.NewClient(g.clients[0]).ElectLeaders(g.t.Context(), kadm.ElectPreferredReplica, misled)
			return errors.Join(errors.New("others lead"), err)
		})
		g.write(name) // the new leaders have done their work
	}
}

// write has each partition of a topic take a record with acks=all.
func (g *growing) write(topic string) {
	client, err := kgo.NewClient(kgo.SeedBrokers(g.nodes[0].Addr), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableIdempotentWrite(),
		kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(100*time.Millisecond), kgo.DisableClientMetrics(),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }))
	require.NoError(g.t, err)
	defer client.Close()
	records := make([]*kgo.Record, g.topics[topic])
	for i := range records {
		records[i] = &kgo.Record{Topic: topic, Partition: int32(i), Value: []byte("x")}
	}
	ctx, cancel := context.WithTimeout(g.t.Context(), *scalePatience)
	defer cancel()
	require.NoError(g.t, client.ProduceSync(ctx, records...).FirstErr(), topic)
}

// until tries until there is no error. Its pauses add a twentieth at most to what is measured.
func (g *growing) until(what string, try func() error) {
	g.t.Helper()
	for began := time.Now(); ; time.Sleep(min(time.Since(began)/20, time.Second)) {
		err := try()
		if err == nil {
			return
		}
		require.Less(g.t, time.Since(began), *scalePatience, "%s: %v", what, err)
	}
}

// at is this very node, without the client's routing, retries and cache.
func (g *growing) at(node int) kmsg.Requestor { return g.clients[node].SeedBrokers()[0] }

func (g *growing) create(name string, count int) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: int32(count), ReplicationFactor: 3}}
	g.until("creating "+name, func() error {
		resp, err := req.RequestWith(g.t.Context(), g.at(0))
		if err != nil || resp.Topics[0].ErrorCode == kerr.TopicAlreadyExists.Code { // by an earlier try
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	})
	for node := range g.nodes {
		g.await(node, name, "led", func(p partition) bool { return p.Leader >= 0 })
	}
}

func (g *growing) remove(name string) {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &name}}
	g.until("deleting "+name, func() error {
		resp, err := req.RequestWith(g.t.Context(), g.at(0))
		if err != nil || resp.Topics[0].ErrorCode == kerr.UnknownTopicOrPartition.Code { // by an earlier try
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	})
	for node := range g.nodes {
		g.until("forgetting "+name, func() error {
			if _, err := g.describe(node, name); !errors.Is(err, kerr.UnknownTopicOrPartition) {
				return errors.Join(fmt.Errorf("node %d has it", node+1), err)
			}
			return nil
		})
	}
}

// configure changes the metadata by way of a node.
func (g *growing) configure(node int) {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t0",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: rising, Value: kmsg.StringPtr(strconv.Itoa(1_000_000_000 + g.size))}},
	}}
	g.until("setting "+rising, func() error {
		resp, err := req.RequestWith(g.t.Context(), g.at(node))
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
	})
}

type partition = kmsg.MetadataResponseTopicPartition

func inSync(p partition) bool { return len(p.ISR) == 3 }

func (g *growing) describe(node int, topic string) ([]partition, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	resp, err := req.RequestWith(g.t.Context(), g.at(node))
	if err != nil {
		return nil, err
	}
	return resp.Topics[0].Partitions, kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// await waits until a node says something of each partition of a topic.
func (g *growing) await(node int, topic, what string, is func(partition) bool) {
	g.until(topic+" is "+what, func() error {
		found, err := g.describe(node, topic)
		if left := slices.DeleteFunc(found, is); len(left) > 0 {
			return fmt.Errorf("%d partitions are not, such as %+v", len(left), left[0])
		}
		return err
	})
}

func (g *growing) awaitAll(node int, what string, is func(partition) bool) {
	for name := range g.topics {
		g.await(node, name, what, is)
	}
}
