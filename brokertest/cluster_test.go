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
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/brokertest"
)

// testTimeout is generous so that the tests pass on a loaded machine.
const testTimeout = time.Minute

func newClient(t *testing.T, c *brokertest.Cluster, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(c.Addrs()...), kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
	}, opts...)...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client
}

// createAssignedTopic creates a topic whose partition i is assigned to replicas[i], preferred
// leader first.
func createAssignedTopic(t *testing.T, c *kgo.Client, topic string, configs map[string]string, replicas ...[]int32) {
	t.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = int32(testTimeout.Milliseconds())
	entry := kmsg.NewCreateTopicsRequestTopic()
	entry.Topic, entry.NumPartitions, entry.ReplicationFactor = topic, -1, -1
	for i, r := range replicas {
		entry.ReplicaAssignment = append(entry.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{
			Partition: int32(i),
			Replicas:  r,
		})
	}
	for name, value := range configs {
		entry.Configs = append(entry.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	req.Topics = append(req.Topics, entry)
	resp, err := req.RequestWith(t.Context(), c)
	require.NoError(t, err)
	require.Zero(t, resp.Topics[0].ErrorCode, "%v", resp.Topics[0].ErrorMessage)
}

func produceValues(t *testing.T, c *kgo.Client, topic string, values ...string) {
	t.Helper()
	for _, v := range values {
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		require.NoError(t, c.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(v)}).FirstErr(), v)
		cancel()
	}
}

// consumeValues returns the values of at least the first n records of partition 0.
func consumeValues(t *testing.T, c *brokertest.Cluster, topic string, n int) (values []string) {
	t.Helper()
	client := newClient(t, c, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {
		0: kgo.NewOffset().AtStart(),
	}}))
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	for len(values) < n {
		fetches := client.PollFetches(ctx)
		require.NoError(t, ctx.Err(), "%v", values)
		fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
	return values
}

// awaitPartition waits until a broker's metadata for partition 0 satisfies wanted.
func awaitPartition(
	t *testing.T,
	c *brokertest.Cluster,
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
	}, testTimeout, 20*time.Millisecond, "%s: %+v", description, &last)
}

func TestNewClusterListsAllBrokersOnEveryNode(t *testing.T) {
	t.Parallel()
	c := brokertest.StartWithSingleController(t, 3)
	for _, address := range c.Addrs() {
		client, err := kgo.NewClient(kgo.SeedBrokers(address))
		require.NoError(t, err)
		resp, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), client)
		client.Close()
		require.NoError(t, err)
		require.Len(t, resp.Brokers, 3, address)
	}
}

func TestAcknowledgedRecordsSurviveNodeKill(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(testing.TB, int, ...string) *brokertest.Cluster{
		"combined":             brokertest.StartCluster,
		"dedicated controller": brokertest.StartWithDedicatedController,
	} {
		t.Run(name, func(t *testing.T) {
			nodes := start(t, 3)
			c := newClient(t, nodes)
			createAssignedTopic(t, c, "t", map[string]string{"min.insync.replicas": "2"}, []int32{3, 2, 1})
			produceValues(t, c, "t", "before")
			nodes.KillNode(3)
			produceValues(t, c, "t", "after failover")
			nodes.StartNode(3)
			awaitPartition(
				t, nodes, 2, "t", "node 3 rejoins the ISR", func(p kmsg.MetadataResponseTopicPartition) bool {
					return len(p.ISR) == 3
				},
			)
			nodes.KillNode(2)
			produceValues(t, c, "t", "after")
			require.Equal(t, []string{"before", "after failover", "after"}, consumeValues(t, nodes, "t", 3))
		})
	}
}

// Brokers keep serving while the controller is down, and reconnect when it restarts.
func TestBrokersServeWhileControllerIsDown(t *testing.T) {
	t.Parallel()
	nodes := brokertest.StartWithDedicatedController(t, 2)
	c := newClient(t, nodes)
	createAssignedTopic(t, c, "t", nil, []int32{1, 2})
	// A new producer needs the controller to allocate its producer ID.
	produceValues(t, c, "t", "with")
	nodes.KillNode(brokertest.ControllerID)
	produceValues(t, c, "t", "without")
	nodes.StartNode(brokertest.ControllerID)
	createAssignedTopic(t, c, "u", nil, []int32{2, 1})
	produceValues(t, c, "u", "with")
	nodes.StopNode(2)
	produceValues(t, c, "u", "after failover")
}

func TestIsolatedBrokerLosesLeadershipAndRejoinsISR(t *testing.T) {
	t.Parallel()
	nodes := brokertest.StartWithSingleController(
		t, 3, "broker.session.timeout.ms=1500", "broker.heartbeat.interval.ms=300",
	)
	c := newClient(t, nodes)
	createAssignedTopic(t, c, "t", map[string]string{"min.insync.replicas": "2"}, []int32{3, 2, 1})
	produceValues(t, c, "t", "before")
	nodes.PartitionNetwork(1, 3)
	nodes.PartitionNetwork(2, 3)
	awaitPartition(t, nodes, 2, "t", "leadership moves off node 3", func(p kmsg.MetadataResponseTopicPartition) bool {
		return p.Leader != 3 && p.Leader >= 0 && !slices.Contains(p.ISR, 3)
	})
	awaitPartition(t, nodes, 3, "t", "node 3 has stale metadata", func(p kmsg.MetadataResponseTopicPartition) bool {
		return p.Leader == 3
	})
	others, err := kgo.NewClient(kgo.SeedBrokers(nodes.Node(2).Addr), kgo.MetadataMinAge(50*time.Millisecond))
	require.NoError(t, err)
	defer others.Close()
	produceValues(t, others, "t", "meanwhile")
	nodes.HealNetwork()
	awaitPartition(t, nodes, 3, "t", "node 3 rejoins the ISR", func(p kmsg.MetadataResponseTopicPartition) bool {
		return len(p.ISR) == 3
	})
	require.Equal(t, []string{"before", "meanwhile"}, consumeValues(t, nodes, "t", 2))
}

func TestClockAdvanceExpiresTransactionsAndRecords(t *testing.T) {
	t.Parallel()
	nodes := brokertest.StartWithSingleController(t, 3)
	c := newClient(t, nodes)
	createAssignedTopic(t, c, "t", map[string]string{"retention.ms": "86400000"}, []int32{2, 3})
	produceValues(t, c, "t", "old")

	tx := newClient(t, nodes, kgo.TransactionalID("x"), kgo.TransactionTimeout(10*time.Minute))
	require.NoError(t, tx.BeginTransaction())
	produceValues(t, tx, "t", "never committed")
	stable := kmsg.NewPtrListOffsetsRequest()
	stable.ReplicaID, stable.IsolationLevel = -1, 1
	entry := kmsg.NewListOffsetsRequestTopicPartition()
	entry.Timestamp = -1
	stable.Topics = []kmsg.ListOffsetsRequestTopic{{
		Topic:      "t",
		Partitions: []kmsg.ListOffsetsRequestTopicPartition{entry},
	}}
	offset := func(timestamp int64) int64 {
		stable.Topics[0].Partitions[0].Timestamp = timestamp
		for _, shard := range c.RequestSharded(t.Context(), stable) {
			resp, ok := shard.Resp.(*kmsg.ListOffsetsResponse)
			if ok && shard.Err == nil && resp.Topics[0].Partitions[0].ErrorCode == 0 {
				return resp.Topics[0].Partitions[0].Offset
			}
		}
		return -1
	}
	const latest, earliest = -1, -2
	require.EqualValues(t, 1, offset(latest), "the transaction is open")
	nodes.Clock().Advance(time.Hour)
	require.Eventually(t, func() bool { return offset(latest) == 3 }, testTimeout, 10*time.Millisecond,
		"the transaction times out and is aborted")

	nodes.Clock().Advance(48 * time.Hour)
	require.Eventually(t, func() bool { return offset(earliest) == 3 }, testTimeout, 10*time.Millisecond,
		"retention deletes all records")
	require.WithinDuration(t, time.Now().Add(49*time.Hour), nodes.Clock().Now(), testTimeout)
}

func ExampleStartCluster() {
	var t *testing.T // provided by the test function

	nodes := brokertest.StartCluster(t, 3)
	client, err := kgo.NewClient(kgo.SeedBrokers(nodes.Addrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	nodes.KillNode(2)                         // like kill -9; see also StopNode and StartNode
	nodes.PartitionNetwork(1, 3)              // block traffic between nodes 1 and 3
	nodes.HealNetwork()                       // unblock it
	nodes.Clock().Advance(8 * 24 * time.Hour) // records expire and transactions time out
}

// If the port were in the ephemeral range, an outgoing connection could take it and prevent the
// restart.
func TestPortStaysReservedWhileNodeIsDown(t *testing.T) {
	t.Parallel()
	c := brokertest.StartWithSingleController(t, 2)
	address := c.Node(2).Addr
	c.KillNode(2)
	_, port, err := net.SplitHostPort(address)
	require.NoError(t, err)
	number, err := strconv.Atoi(port)
	require.NoError(t, err)
	require.Less(t, number, 32768, "port must be below the ephemeral range")
	_, err = net.ListenPacket("udp", address)
	require.Error(t, err, "port must stay reserved")
	require.Equal(t, address, c.StartNode(2).Addr)
}

// After an unclean election the former leader truncates the records that the new leader lacks. If
// it finds its log corrupt while truncating, it refetches the whole log.
func TestUncleanElectionTruncatesFormerLeader(t *testing.T) {
	t.Parallel()
	for name, corrupt := range map[string]bool{"intact": false, "corrupt": true} {
		t.Run(name, func(t *testing.T) {
			nodes := brokertest.StartWithSingleController(t, 3)
			c := newClient(t, nodes)
			createAssignedTopic(t, c, "t", map[string]string{
				"unclean.leader.election.enable": "true",
				"index.interval.bytes":           "1",
			}, []int32{2, 3})
			produceValues(t, c, "t", "a", "b", "c")
			nodes.StopNode(3)
			produceValues(t, c, "t", "lost")
			file := filepath.Join(nodes.Node(2).Dir, "t-0", "00000000000000000000.log")
			nodes.StopNode(2)
			nodes.StartNode(3)
			produceValues(t, newClient(t, nodes), "t", "instead")
			if corrupt {
				data, err := os.ReadFile(file)
				require.NoError(t, err)
				data[16] = 99 // magic byte of the first batch
				require.NoError(t, os.WriteFile(file, data, 0o600))
			}
			nodes.StartNode(2)
			awaitPartition(
				t, nodes, 1, "t", "node 2 rejoins the ISR", func(p kmsg.MetadataResponseTopicPartition) bool {
					return len(p.ISR) == 2
				},
			)
			nodes.StopNode(3)
			require.Equal(t, []string{"a", "b", "c", "instead"}, consumeValues(t, nodes, "t", 4))
		})
	}
}

func TestUncleanElectionIntervalElectsOfflinePartition(t *testing.T) {
	t.Parallel()
	nodes := brokertest.StartWithSingleController(t, 3, "unclean.leader.election.interval.ms=50")
	createAssignedTopic(t, newClient(t, nodes), "t", nil, []int32{2, 3})
	nodes.StopNode(3)
	nodes.StopNode(2)
	nodes.StartNode(3)
	awaitPartition(t, nodes, 1, "t", "the partition is offline", func(p kmsg.MetadataResponseTopicPartition) bool {
		return p.Leader == -1
	})
	enable := []kadm.AlterConfig{{Name: "unclean.leader.election.enable", Value: new("true")}}
	altered, err := kadm.NewClient(newClient(t, nodes)).AlterTopicConfigs(t.Context(), enable, "t")
	require.NoError(t, err)
	require.NoError(t, altered[0].Err)
	awaitPartition(t, nodes, 1, "t", "node 3 becomes leader", func(p kmsg.MetadataResponseTopicPartition) bool {
		return p.Leader == 3
	})
}

func TestAutoLeaderRebalanceRestoresPreferredLeader(t *testing.T) {
	t.Parallel()
	nodes := brokertest.StartWithSingleController(t, 3, "leader.imbalance.check.interval.seconds=1")
	createAssignedTopic(t, newClient(t, nodes), "t", nil, []int32{2, 3})
	nodes.StopNode(2)
	awaitPartition(t, nodes, 1, "t", "node 3 becomes leader", func(p kmsg.MetadataResponseTopicPartition) bool {
		return p.Leader == 3
	})
	nodes.StartNode(2)
	awaitPartition(
		t, nodes, 1, "t", "the preferred replica becomes leader", func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.Leader == 2
		},
	)
}
