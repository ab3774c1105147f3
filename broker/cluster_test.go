package broker_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker"
	"minikafka/brokertest"
	"minikafka/config"
	"minikafka/internal/vfs"
)

func clusterClient(t *testing.T, c *brokertest.Cluster, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(c.Addrs()...), kgo.MetadataMinAge(50 * time.Millisecond)}, opts...)...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client
}

func createReplicated(t *testing.T, c *kgo.Client, name string, partitions int32) {
	t.Helper()
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, partitions, 3
	createAsAsked(t, c, topic, "2")
}

// createOn makes a topic with one partition, whose first replica leads.
func createOn(t *testing.T, c *kgo.Client, name string, replicas ...int32) {
	t.Helper()
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, -1, -1
	topic.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: replicas}}
	createAsAsked(t, c, topic, "2")
}

func createAsAsked(t *testing.T, c *kgo.Client, topic kmsg.CreateTopicsRequestTopic, minInsync string) {
	t.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 60_000
	topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "min.insync.replicas", Value: &minInsync}}
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(t.Context(), c)
	require.NoError(t, err)
	require.Zero(t, resp.Topics[0].ErrorCode, "%v", resp.Topics[0].ErrorMessage)
}

// inSync is how many in-sync replicas the partitions of a topic have, at least.
func inSync(t *testing.T, c *kgo.Client, topic string) int {
	t.Helper()
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	resp, err := req.RequestWith(t.Context(), c)
	require.NoError(t, err)
	least := 99
	for _, p := range resp.Topics[0].Partitions {
		least = min(least, len(p.ISR))
	}
	return least
}

func produceAll(t *testing.T, c *kgo.Client, topic string, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		err := c.ProduceSync(ctx, &kgo.Record{Topic: topic, Key: fmt.Append(nil, i), Value: fmt.Append(nil, "value ", i)}).FirstErr()
		cancel()
		require.NoError(t, err, "record %d", i)
	}
}

func TestThreeNodesKeepEveryRecordWhileEachIsRestarted(t *testing.T) {
	nodes := brokertest.Nodes(t, 3)
	c := clusterClient(t, nodes)
	createReplicated(t, c, "t", 3)
	const each = 30
	sent := 0
	produce := func() {
		produceAll(t, c, "t", sent, sent+each)
		sent += each
	}
	produce()
	for _, id := range []int{2, 3} {
		nodes.StopNode(id)
		produce()
		nodes.StartNode(id)
		produce()
		require.Eventually(t, func() bool { return inSync(t, c, "t") == 3 }, 20*time.Second, 20*time.Millisecond, "node %d comes back into the ISR", id)
	}
	consumer := clusterClient(t, nodes, kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	seen := map[string]int{}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for len(seen) < sent {
		fetches := consumer.PollFetches(ctx)
		require.NoError(t, fetches.Err0())
		fetches.EachRecord(func(r *kgo.Record) { seen[string(r.Key)]++ })
	}
	for key, n := range seen {
		require.Equal(t, 1, n, key)
	}
}

// A replaced disk, and a log that somebody deleted: others have the records.
func TestNodeFetchesAgainWhatItLost(t *testing.T) {
	nodes := brokertest.Nodes(t, 3)
	c := clusterClient(t, nodes)
	createReplicated(t, c, "t", 2)
	produceAll(t, c, "t", 0, 20)
	for _, lost := range []string{"t-0", ""} {
		dir := filepath.Join(nodes.Node(3).Dir, lost)
		nodes.StopNode(3)
		require.NoError(t, os.RemoveAll(dir))
		nodes.StartNode(3)
		require.Eventually(t, func() bool { return inSync(t, c, "t") == 3 }, 20*time.Second, 20*time.Millisecond, "%q comes back", lost)
	}
	nodes.StopNode(2) // node 3 leads what node 1 does not
	produceAll(t, c, "t", 20, 40)
}

// A disk is not mounted for a while, and its replicas are fetched again into the directory on its mount point. Then one of the two
// brokers has the newest records alone, and the old disk hides them.
func TestDiskThatComesBackHidesNoNewerRecords(t *testing.T) {
	nodes := brokertest.Apart(t, 2, "log.dirs={dir}/a,{dir}/b")
	c := clusterClient(t, nodes)
	topics := []string{"t1", "t2", "t3"} // some of them are in b
	for _, name := range topics {
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, -1, -1
		topic.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{2, 1}}}
		createAsAsked(t, c, topic, "1")
		produceAll(t, c, name, 0, 5)
	}
	dir := nodes.Node(1).Dir
	disk, old, newer := filepath.Join(dir, "b"), filepath.Join(dir, "old"), filepath.Join(dir, "newer")
	nodes.StopNode(1)
	require.NoError(t, os.Rename(disk, old))
	nodes.StartNode(1)
	for _, name := range topics {
		require.Eventually(t, func() bool { return inSync(t, c, name) == 2 }, 20*time.Second, 20*time.Millisecond)
	}
	nodes.StopNode(2)
	for _, name := range topics {
		produceAll(t, c, name, 5, 10)
	}
	nodes.StopNode(1)

	require.NoError(t, errors.Join(os.Rename(disk, newer), os.Rename(old, disk)))
	require.ErrorContains(t, nodes.TryStartNode(1), disk+" has logs")
	require.NoError(t, errors.Join(os.Rename(disk, old), os.Rename(newer, disk)))
	nodes.StartNode(1)
	nodes.StartNode(2)
	for _, name := range topics {
		require.Len(t, consumeAll(t, nodes, name, 10), 10)
	}
}

// spoil makes a node's log unreadable from its beginning.
func spoil(t *testing.T, dir, partition string) {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(dir, partition, "00000000000000000000.log"), os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.WriteAt(make([]byte, 64), 0)
	require.NoError(t, errors.Join(err, f.Close()))
}

// A leader cannot read its log. The other replica has all that was committed, though it is not there yet: it leads when it is back, and
// the first one fetches everything from it.
func TestLeaderWithACorruptLogGivesWayAndFetchesAgain(t *testing.T) {
	nodes := brokertest.Nodes(t, 3)
	c := clusterClient(t, nodes)
	createOn(t, c, "t", 2, 3)
	produceAll(t, c, "t", 0, 20)

	dir := nodes.Node(2).Dir
	nodes.StopNode(3)
	nodes.StopNode(2)
	spoil(t, dir, "t-0")
	nodes.StartNode(2) // it leads
	nodes.StartNode(3)
	require.Eventually(t, func() bool { return inSync(t, c, "t") == 2 }, 30*time.Second, 20*time.Millisecond, "node 2 has the records again")
	stray, err := filepath.Glob(filepath.Join(dir, "t-0.*-stray"))
	require.NoError(t, err)
	require.Len(t, stray, 1, "the copy is put aside")

	nodes.StopNode(3) // node 2 leads, and has all in-sync replicas again when node 3 is back
	nodes.StartNode(3)
	require.Len(t, consumeAll(t, nodes, "t", 20), 20)
}

// The answer comes when no live replica has the records any more: whoever leads next must not show them.
func TestDeletedRecordsAreGoneOnEveryReplica(t *testing.T) {
	nodes := brokertest.Nodes(t, 3)
	c := clusterClient(t, nodes)
	createOn(t, c, "t", 2, 3)
	produceAll(t, c, "t", 0, 20)
	for offset := int64(5); offset <= 15; offset += 5 {
		req := kmsg.NewPtrDeleteRecordsRequest()
		req.TimeoutMillis = 20_000
		req.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: offset}}}}
		resp, err := req.RequestWith(t.Context(), c)
		require.NoError(t, err)
		row := resp.Topics[0].Partitions[0]
		require.Equal(t, []int64{0, offset}, []int64{int64(row.ErrorCode), row.LowWatermark})
	}
	nodes.StopNode(2)
	require.EqualValues(t, 15, consumeAll(t, nodes, "t", 5)[0].Offset)
}

// consumeAll returns n records from the beginning of a topic.
func consumeAll(t *testing.T, nodes *brokertest.Cluster, topic string, n int) (records []*kgo.Record) {
	t.Helper()
	consumer := clusterClient(t, nodes, kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for len(records) < n {
		fetches := consumer.PollFetches(ctx)
		require.NoError(t, fetches.Err0())
		records = append(records, fetches.Records()...)
	}
	return records
}

// Who leads has two disks, and one breaks: the replicas on the other brokers take over.
func TestOthersLeadWhatWasOnABrokenDisk(t *testing.T) {
	first := brokertest.Nodes(t, 1).Node(1)
	var broken atomic.Bool
	dir := t.TempDir()
	properties := config.Dev(dir)
	delete(properties, "advertised.listeners")
	properties["node.id"], properties["process.roles"], properties["listeners"] = "2", "broker", "PLAINTEXT://127.0.0.1:0"
	properties["controller.listener.names"] = "CONTROLLER"
	properties["controller.quorum.bootstrap.servers"] = first.ControllerEndpoints()[0].Address()
	properties["log.dirs"], properties["metadata.log.dir"] = dir+"/a,"+dir+"/b", dir+"/a"
	values, err := config.Static(properties)
	require.NoError(t, err)
	second, err := broker.New(broker.Options{Config: values, Logger: slog.New(slog.DiscardHandler), FS: vfs.Faulty(vfs.OS(), func(op vfs.Op, path string, _ int) error {
		if broken.Load() && op != vfs.OpRead && strings.HasPrefix(path, dir+"/b") {
			return syscall.EIO
		}
		return nil
	})})
	require.NoError(t, err)
	require.NoError(t, second.Start(t.Context()))
	defer func() { _ = second.Stop(context.WithoutCancel(t.Context())) }()

	c, err := kgo.NewClient(kgo.SeedBrokers(first.Addr), kgo.MetadataMinAge(50*time.Millisecond), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(t, err)
	defer c.Close()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 60_000
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "t", -1, -1
	for i := range int32(4) {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: i, Replicas: []int32{2, 1}})
	}
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(t.Context(), c)
	require.NoError(t, err)
	require.Zero(t, resp.Topics[0].ErrorCode, "%v", resp.Topics[0].ErrorMessage)
	for range 2 {
		for i := range int32(4) {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			require.NoError(t, c.ProduceSync(ctx, &kgo.Record{Topic: "t", Partition: i, Value: []byte("v")}).FirstErr())
			cancel()
		}
		broken.Store(true)
	}
}

// Each broker is asked for its own configurations; only one of them is beside the controller.
func TestEveryBrokerTakesItsConfigurations(t *testing.T) {
	c := brokertest.Nodes(t, 2)
	client := clusterClient(t, c)
	for id := 1; id <= 2; id++ {
		name := strconv.Itoa(id)
		alter := kmsg.NewPtrIncrementalAlterConfigsRequest()
		alter.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: name,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "background.threads", Value: kmsg.StringPtr("7")}},
		}}
		altered, err := client.Broker(id).Request(t.Context(), alter)
		require.NoError(t, err)
		row := altered.(*kmsg.IncrementalAlterConfigsResponse).Resources[0]
		require.Zero(t, row.ErrorCode, "broker %d: %v", id, row.ErrorMessage)
		describe := kmsg.NewPtrDescribeConfigsRequest()
		describe.Resources = []kmsg.DescribeConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: name, ConfigNames: []string{"background.threads"},
		}}
		described, err := client.Broker(id).Request(t.Context(), describe)
		require.NoError(t, err)
		require.Equal(t, "7", *described.(*kmsg.DescribeConfigsResponse).Resources[0].Configs[0].Value)
	}
}
