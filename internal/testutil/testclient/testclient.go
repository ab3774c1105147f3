// Package testclient has the Kafka client calls that several packages in broker/integration use. Each
// function fails the test on an error.
package testclient

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testcluster"
)

// Timeout is generous so that the tests pass on a loaded machine.
const Timeout = time.Minute

// Cluster is a cluster of package testcluster or brokertest.
type Cluster interface{ Addrs() []string }

// New returns a client of one broker that allows topic auto-creation. Like the other clients, it is
// closed when the test finishes.
func New(t *testing.T, addr string) *kgo.Client {
	t.Helper()
	return connect(t, kgo.SeedBrokers(addr), kgo.AllowAutoTopicCreation(), kgo.RetryTimeout(Timeout))
}

// ForCluster returns a client of the running brokers that finds new leaders quickly.
func ForCluster(t *testing.T, c Cluster, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	defaults := []kgo.Opt{kgo.SeedBrokers(c.Addrs()...), kgo.MetadataMinAge(50 * time.Millisecond)}
	return connect(t, append(defaults, opts...)...)
}

// ManualPartitioning is like [ForCluster], but the client sends each record to its Partition.
func ManualPartitioning(t *testing.T, c Cluster, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	return ForCluster(t, c, append([]kgo.Opt{kgo.RecordPartitioner(kgo.ManualPartitioner())}, opts...)...)
}

func connect(t *testing.T, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(opts...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client
}

// CreateTopic creates a topic with one replica.
func CreateTopic(t *testing.T, c *kgo.Client, name string, partitions int32) {
	t.Helper()
	createTopic(t, c, kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: 1}, nil)
}

// CreateReplicatedTopic creates a topic with three replicas and min.insync.replicas=2.
func CreateReplicatedTopic(t *testing.T, c *kgo.Client, name string, partitions int32) {
	t.Helper()
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: 3}
	createTopic(t, c, topic, map[string]string{"min.insync.replicas": "2"})
}

// CreateAssignedTopic creates a topic whose partition i is assigned to replicas[i], preferred
// leader first.
func CreateAssignedTopic(t *testing.T, c *kgo.Client, name string, configs map[string]string, replicas ...[]int32) {
	t.Helper()
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	for i, r := range replicas {
		assignment := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: r}
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, assignment)
	}
	createTopic(t, c, topic, configs)
}

func createTopic(t *testing.T, c *kgo.Client, topic kmsg.CreateTopicsRequestTopic, configs map[string]string) {
	t.Helper()
	for name, value := range configs {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = int32(Timeout.Milliseconds())
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(t.Context(), c)
	require.NoError(t, err)
	require.Zero(t, resp.Topics[0].ErrorCode, "%v", resp.Topics[0].ErrorMessage)
}

// PartitionCounts returns the number of partitions by topic. Broker 1 must lead all of them.
func PartitionCounts(t *testing.T, c *kgo.Client) map[string]int {
	t.Helper()
	resp, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), c)
	require.NoError(t, err)
	found := map[string]int{}
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			require.Zero(t, p.ErrorCode)
			require.EqualValues(t, 1, p.Leader)
		}
		found[*topic.Topic] = len(topic.Partitions)
	}
	return found
}

// DeleteTopic deletes a topic by name.
func DeleteTopic(t *testing.T, c *kgo.Client, name string) {
	t.Helper()
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis, req.TopicNames = 60_000, []string{name}
	req.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &name}}
	resp, err := req.RequestWith(t.Context(), c)
	require.NoError(t, err)
	require.Zero(t, resp.Topics[0].ErrorCode)
}

// SetConfig sets one dynamic config of a resource.
func SetConfig(t *testing.T, c *kgo.Client, kind kmsg.ConfigResourceType, name, key, value string) {
	t.Helper()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kind,
		ResourceName: name,
		Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Value: &value}},
	}}
	resp, err := req.RequestWith(t.Context(), c)
	require.NoError(t, err)
	require.Zero(t, resp.Resources[0].ErrorCode, "%v", resp.Resources[0].ErrorMessage)
}

// SmallestISR returns the smallest ISR size among a topic's partitions.
func SmallestISR(t *testing.T, c *kgo.Client, topic string) int {
	t.Helper()
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	resp, err := req.RequestWith(t.Context(), c)
	require.NoError(t, err)
	smallest := 99
	for _, p := range resp.Topics[0].Partitions {
		smallest = min(smallest, len(p.ISR))
	}
	return smallest
}

// ProduceRange produces the records numbered from to to-1, one at a time.
func ProduceRange(t *testing.T, c *kgo.Client, topic string, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		err := c.ProduceSync(ctx, &kgo.Record{
			Topic: topic,
			Key:   fmt.Append(nil, i),
			Value: fmt.Append(nil, "value ", i),
		}).FirstErr()
		cancel()
		require.NoError(t, err, "record %d", i)
	}
}

// ProduceValues produces one record for each value, one at a time.
func ProduceValues(t *testing.T, c *kgo.Client, topic string, values ...string) {
	t.Helper()
	for _, v := range values {
		ctx, cancel := context.WithTimeout(t.Context(), Timeout)
		require.NoError(t, c.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(v)}).FirstErr(), v)
		cancel()
	}
}

// ConsumeValues returns the values of at least the first n records of partition 0.
func ConsumeValues(t *testing.T, c Cluster, topic string, n int) (values []string) {
	t.Helper()
	client := ManualPartitioning(t, c, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {
		0: kgo.NewOffset().AtStart(),
	}}))
	ctx, cancel := context.WithTimeout(t.Context(), Timeout)
	defer cancel()
	for len(values) < n {
		fetches := client.PollFetches(ctx)
		require.NoError(t, ctx.Err(), "%v", values)
		fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
	return values
}

// AwaitPartition waits until a broker's metadata for partition 0 satisfies wanted.
func AwaitPartition(
	t *testing.T,
	c *testcluster.Cluster,
	nodeID int,
	topic, description string,
	wanted func(kmsg.MetadataResponseTopicPartition) bool,
) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Node(nodeID).Addr))
	require.NoError(t, err)
	defer client.Close()
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	last := kmsg.MetadataResponseTopicPartition{}
	require.Eventually(t, func() bool {
		// The client itself could pick any broker.
		resp, err := req.RequestWith(t.Context(), client.SeedBrokers()[0])
		if err != nil || len(resp.Topics[0].Partitions) == 0 {
			return false
		}
		last = resp.Topics[0].Partitions[0]
		return wanted(last)
	}, Timeout, 20*time.Millisecond, "%s: %+v", description, &last)
}

// Excludes returns a condition for [AwaitPartition]: there is a leader, and broker id is not in the ISR.
func Excludes(id int32) func(kmsg.MetadataResponseTopicPartition) bool {
	return func(p kmsg.MetadataResponseTopicPartition) bool {
		return p.Leader >= 0 && p.Leader != id && !slices.Contains(p.ISR, id)
	}
}

// FullyReplicated is a condition for [AwaitPartition]: all replicas are online and in the ISR.
func FullyReplicated(p kmsg.MetadataResponseTopicPartition) bool {
	return len(p.ISR) == len(p.Replicas) && len(p.OfflineReplicas) == 0
}
