package brokertest_test

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/brokertest"
)

// patience is for a busy machine: nothing here is a measurement.
const patience = time.Minute

func clientOf(t *testing.T, c *brokertest.Cluster, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(c.Addrs()...), kgo.MetadataMinAge(50 * time.Millisecond), kgo.RecordPartitioner(kgo.ManualPartitioner()),
	}, opts...)...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client
}

// create makes a topic whose partition i has replicas[i], the leader first.
func create(t *testing.T, c *kgo.Client, topic string, configs map[string]string, replicas ...[]int32) {
	t.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = int32(patience.Milliseconds())
	asked := kmsg.NewCreateTopicsRequestTopic()
	asked.Topic, asked.NumPartitions, asked.ReplicationFactor = topic, -1, -1
	for i, r := range replicas {
		asked.ReplicaAssignment = append(asked.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: r})
	}
	for name, value := range configs {
		asked.Configs = append(asked.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	req.Topics = append(req.Topics, asked)
	resp, err := req.RequestWith(t.Context(), c)
	require.NoError(t, err)
	require.Zero(t, resp.Topics[0].ErrorCode, "%v", resp.Topics[0].ErrorMessage)
}

func write(t *testing.T, c *kgo.Client, topic string, values ...string) {
	t.Helper()
	for _, v := range values {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		require.NoError(t, c.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(v)}).FirstErr(), v)
		cancel()
	}
}

// read is the next n records of partition 0, from the beginning.
func read(t *testing.T, c *brokertest.Cluster, topic string, n int) (values []string) {
	t.Helper()
	client := clientOf(t, c, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}))
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for len(values) < n {
		fetches := client.PollFetches(ctx)
		require.NoError(t, ctx.Err(), "%v", values)
		fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
	return values
}

// awaitPartition waits until partition 0 is as wanted, in the eyes of a broker.
func awaitPartition(t *testing.T, c *brokertest.Cluster, at int, topic, what string, wanted func(kmsg.MetadataResponseTopicPartition) bool) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Node(at).Addr))
	require.NoError(t, err)
	defer client.Close()
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	last := kmsg.MetadataResponseTopicPartition{}
	require.Eventually(t, func() bool {
		resp, err := req.RequestWith(t.Context(), client.SeedBrokers()[0]) // the client would ask any broker
		if err != nil || len(resp.Topics[0].Partitions) == 0 {
			return false
		}
		last = resp.Topics[0].Partitions[0]
		return wanted(last)
	}, patience, 20*time.Millisecond, "%s: %+v", what, &last)
}

func TestEachNodeOfAFreshClusterKnowsAll(t *testing.T) {
	c := brokertest.Nodes(t, 3)
	for _, address := range c.Addrs() {
		client, err := kgo.NewClient(kgo.SeedBrokers(address))
		require.NoError(t, err)
		resp, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), client)
		client.Close()
		require.NoError(t, err)
		require.Len(t, resp.Brokers, 3, address)
	}
}

func TestKilledNodeLosesNothingThatWasAcknowledged(t *testing.T) {
	for name, start := range map[string]func(testing.TB, int, ...string) *brokertest.Cluster{"together": brokertest.Nodes, "apart": brokertest.Apart} {
		t.Run(name, func(t *testing.T) {
			nodes := start(t, 3)
			c := clientOf(t, nodes)
			create(t, c, "t", map[string]string{"min.insync.replicas": "2"}, []int32{3, 2, 1})
			write(t, c, "t", "before")
			nodes.KillNode(3)
			write(t, c, "t", "another leads")
			nodes.StartNode(3)
			awaitPartition(t, nodes, 2, "t", "it comes back", func(p kmsg.MetadataResponseTopicPartition) bool { return len(p.ISR) == 3 })
			nodes.KillNode(2)
			write(t, c, "t", "after")
			require.Equal(t, []string{"before", "another leads", "after"}, read(t, nodes, "t", 3))
		})
	}
}

// The brokers go on while their controller is away, and follow it when it is back.
func TestBrokersOutliveTheirController(t *testing.T) {
	nodes := brokertest.Apart(t, 2)
	c := clientOf(t, nodes)
	create(t, c, "t", nil, []int32{1, 2})
	write(t, c, "t", "with") // a new producer has its id from the controller
	nodes.KillNode(brokertest.ControllerID)
	write(t, c, "t", "without")
	nodes.StartNode(brokertest.ControllerID)
	create(t, c, "u", nil, []int32{2, 1})
	write(t, c, "u", "with")
	nodes.StopNode(2)
	write(t, c, "u", "of the other")
}

func TestPartedBrokerLosesItsLeadershipAndComesBack(t *testing.T) {
	nodes := brokertest.Nodes(t, 3, "broker.session.timeout.ms=1500", "broker.heartbeat.interval.ms=300")
	c := clientOf(t, nodes)
	create(t, c, "t", map[string]string{"min.insync.replicas": "2"}, []int32{3, 2, 1})
	write(t, c, "t", "before")
	nodes.Partition(1, 3)
	nodes.Partition(2, 3)
	awaitPartition(t, nodes, 2, "t", "another leads", func(p kmsg.MetadataResponseTopicPartition) bool {
		return p.Leader != 3 && p.Leader >= 0 && !slices.Contains(p.ISR, 3)
	})
	awaitPartition(t, nodes, 3, "t", "node 3 has not heard of it", func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader == 3 })
	others, err := kgo.NewClient(kgo.SeedBrokers(nodes.Node(2).Addr), kgo.MetadataMinAge(50*time.Millisecond))
	require.NoError(t, err)
	defer others.Close()
	write(t, others, "t", "meanwhile")
	nodes.Heal()
	awaitPartition(t, nodes, 3, "t", "it is whole again", func(p kmsg.MetadataResponseTopicPartition) bool { return len(p.ISR) == 3 })
	require.Equal(t, []string{"before", "meanwhile"}, read(t, nodes, "t", 2))
}

func TestTimeThatATestMovesEndsTransactionsAndRecords(t *testing.T) {
	nodes := brokertest.Nodes(t, 3)
	c := clientOf(t, nodes)
	create(t, c, "t", map[string]string{"retention.ms": "86400000"}, []int32{2, 3})
	write(t, c, "t", "old")

	tx := clientOf(t, nodes, kgo.TransactionalID("x"), kgo.TransactionTimeout(10*time.Minute))
	require.NoError(t, tx.BeginTransaction())
	write(t, tx, "t", "never committed")
	stable := kmsg.NewPtrListOffsetsRequest()
	stable.ReplicaID, stable.IsolationLevel = -1, 1
	asked := kmsg.NewListOffsetsRequestTopicPartition()
	asked.Timestamp = -1
	stable.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{asked}}}
	offset := func(timestamp int64) int64 {
		stable.Topics[0].Partitions[0].Timestamp = timestamp
		for _, shard := range c.RequestSharded(t.Context(), stable) {
			if resp, ok := shard.Resp.(*kmsg.ListOffsetsResponse); ok && shard.Err == nil && resp.Topics[0].Partitions[0].ErrorCode == 0 {
				return resp.Topics[0].Partitions[0].Offset
			}
		}
		return -1
	}
	const latest, earliest = -1, -2
	require.EqualValues(t, 1, offset(latest), "the transaction is open")
	nodes.Clock().Advance(time.Hour)
	require.Eventually(t, func() bool { return offset(latest) == 3 }, patience, 10*time.Millisecond, "it took too long: its marker is there")

	nodes.Clock().Advance(48 * time.Hour)
	require.Eventually(t, func() bool { return offset(earliest) == 3 }, patience, 10*time.Millisecond, "no record is younger than a day")
	require.WithinDuration(t, time.Now().Add(49*time.Hour), nodes.Clock().Now(), patience)
}

func ExampleNodes() {
	var t *testing.T // the test's

	nodes := brokertest.Nodes(t, 3)
	client, err := kgo.NewClient(kgo.SeedBrokers(nodes.Addrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	nodes.KillNode(2)                         // as kill -9 does; there are StopNode and StartNode, too
	nodes.Partition(1, 3)                     // they hear nothing of each other …
	nodes.Heal()                              // … until now
	nodes.Clock().Advance(8 * 24 * time.Hour) // records get too old, transactions take too long
}

// Outgoing connections of others had such a port now and then, and the node could not come back.
func TestNobodyGetsThePortOfANodeThatIsDown(t *testing.T) {
	c := brokertest.Nodes(t, 2)
	address := c.Node(2).Addr
	c.KillNode(2)
	_, port, err := net.SplitHostPort(address)
	require.NoError(t, err)
	number, err := strconv.Atoi(port)
	require.NoError(t, err)
	require.Less(t, number, 32768, "from there on Linux gives them away, others later")
	_, err = net.ListenPacket("udp", address)
	require.Error(t, err, "another cluster would take it")
	require.Equal(t, address, c.StartNode(2).Addr)
}

// The old leader cuts off what the unclean one lacks. If it finds its log damaged then, it fetches all of it again.
func TestReplicaThatWasBehindLeadsWhereThatIsAllowed(t *testing.T) {
	for name, damaged := range map[string]bool{"whole": false, "damaged": true} {
		t.Run(name, func(t *testing.T) {
			nodes := brokertest.Nodes(t, 3)
			c := clientOf(t, nodes)
			create(t, c, "t", map[string]string{"unclean.leader.election.enable": "true", "index.interval.bytes": "1"}, []int32{2, 3})
			write(t, c, "t", "a", "b", "c")
			nodes.StopNode(3)
			write(t, c, "t", "lost")
			file := filepath.Join(nodes.Node(2).Dir, "t-0", "00000000000000000000.log")
			nodes.StopNode(2)
			nodes.StartNode(3)
			write(t, clientOf(t, nodes), "t", "instead")
			if damaged {
				data, err := os.ReadFile(file)
				require.NoError(t, err)
				data[16] = 99 // the first batch's magic
				require.NoError(t, os.WriteFile(file, data, 0o600))
			}
			nodes.StartNode(2)
			awaitPartition(t, nodes, 1, "t", "it follows", func(p kmsg.MetadataResponseTopicPartition) bool { return len(p.ISR) == 2 })
			nodes.StopNode(3)
			require.Equal(t, []string{"a", "b", "c", "instead"}, read(t, nodes, "t", 4))
		})
	}
}

func TestPreferredReplicaLeadsAgainByItself(t *testing.T) {
	nodes := brokertest.Nodes(t, 3, "leader.imbalance.check.interval.seconds=1")
	create(t, clientOf(t, nodes), "t", nil, []int32{2, 3})
	nodes.StopNode(2)
	awaitPartition(t, nodes, 1, "t", "the other leads", func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader == 3 })
	nodes.StartNode(2)
	awaitPartition(t, nodes, 1, "t", "the first leads", func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader == 2 })
}
