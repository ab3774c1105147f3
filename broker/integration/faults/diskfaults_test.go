package faults

import (
	"io"
	"net"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testtier"
)

// requestNode sends req to one node, without routing or retries.
func requestNode(t *testing.T, client *kgo.Client, id int32, req kmsg.Request) kmsg.Response {
	t.Helper()
	resp, err := client.Broker(int(id)).Request(t.Context(), req)
	require.NoError(t, err)
	return resp
}

func electPreferredLeader(t *testing.T, client *kgo.Client, topic string) error {
	req := kmsg.NewPtrElectLeadersRequest()
	req.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: topic, Partitions: []int32{0}}}
	return kerr.ErrorForCode(
		requestNode(t, client, 1, req).(*kmsg.ElectLeadersResponse).Topics[0].Partitions[0].ErrorCode,
	)
}

func TestBrokerWithFullDiskResignsAndReturns(t *testing.T) {
	t.Parallel()
	c := starter().StartWithSingleController(t, 3, "log.dir.failure.timeout.ms=5000")
	client := testclient.ManualPartitioning(t, c)
	for topic, replicas := range map[string][]int32{"led": {2, 1, 3}, "followed": {1, 2, 3}, "sole": {2}} {
		testclient.CreateAssignedTopic(t, client, topic, nil, replicas)
		testclient.ProduceValues(t, client, topic, "0")
	}
	free := c.FillDisk(2)
	defer free()
	for _, topic := range []string{"led", "followed"} {
		testclient.AwaitPartition(t, c, 1, topic, "the full replica leaves", testclient.Excludes(2))
		testclient.ProduceValues(t, testclient.ManualPartitioning(t, c), topic, "1")
	}
	require.ErrorIs(t, electPreferredLeader(t, client, "led"), kerr.PreferredLeaderNotAvailable)
	require.Equal(t, []string{"0"}, testclient.ConsumeValues(t, c, "sole", 1))
	require.Zero(t,
		requestNode(
			t, client, 2, kmsg.NewPtrDescribeLogDirsRequest(),
		).(*kmsg.DescribeLogDirsResponse).Dirs[0].UsableBytes)

	free()
	testclient.AwaitPartition(t, c, 1, "led", "the replica returns", testclient.FullyReplicated)
	require.NoError(t, electPreferredLeader(t, client, "led"))
	require.Equal(t, []string{"0", "1"}, testclient.ConsumeValues(t, c, "led", 2))
}

func TestBrokerWithStalledDiskIsFencedAndReturns(t *testing.T) {
	t.Parallel()
	c := starter().StartWithSingleController(t, 3, "log.dir.failure.timeout.ms=2000")
	client := testclient.ManualPartitioning(t, c)
	testclient.CreateAssignedTopic(t, client, "a", nil, []int32{2, 1, 3})
	testclient.ProduceValues(t, client, "a", "0")
	// The request exempts the connection from the timeout for its first byte.
	idle, err := net.Dial("tcp", c.Node(2).Addr)
	require.NoError(t, err)
	defer func() { _ = idle.Close() }()
	_, err = idle.Write(kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), 1))
	require.NoError(t, err)
	resume := c.StallDisk(2)
	defer resume()
	testclient.AwaitPartition(t, c, 1, "a", "the stalled replica leaves", testclient.Excludes(2))
	require.NoError(t, idle.SetReadDeadline(time.Now().Add(testclient.Timeout)))
	_, err = io.ReadAll(idle)
	require.NoError(t, err, "clients are disconnected, so that they find the new leaders")
	direct, err := kgo.NewClient(kgo.SeedBrokers(c.Node(2).Addr))
	require.NoError(t, err)
	defer direct.Close()
	require.Eventually(t, func() bool {
		resp, err := direct.SeedBrokers()[0].Request(t.Context(), kmsg.NewPtrDescribeLogDirsRequest())
		return err == nil && resp.(*kmsg.DescribeLogDirsResponse).Dirs[0].ErrorCode == kerr.RequestTimedOut.Code
	}, testclient.Timeout, 50*time.Millisecond)
	testclient.ProduceValues(t, testclient.ManualPartitioning(t, c), "a", "1")

	resume()
	testclient.AwaitPartition(t, c, 1, "a", "the replica returns", testclient.FullyReplicated)
	require.Equal(t, []string{"0", "1"}, testclient.ConsumeValues(t, c, "a", 2))
}

func TestIsolatedLeaderAndCoordinatorRejectOffsetReads(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	c := starter().StartWithSingleController(
		t, 3, "broker.session.timeout.ms=3000", "broker.heartbeat.interval.ms=200", "offsets.topic.num.partitions=1",
	)
	client := testclient.ManualPartitioning(t, c)
	testclient.CreateAssignedTopic(t, client, "a", nil, []int32{2, 1, 3})
	testclient.CreateAssignedTopic(t, client, "__consumer_offsets", nil, []int32{2, 1, 3})
	testclient.ProduceValues(t, client, "a", "0")
	list := kmsg.NewPtrListOffsetsRequest()
	list.Topics = []kmsg.ListOffsetsRequestTopic{{
		Topic:      "a",
		Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: -1}},
	}}
	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.Groups = []kmsg.OffsetFetchRequestGroup{{Group: "g", MemberEpoch: -1}}
	awaitCodes := func(want ...int16) {
		t.Helper()
		require.Eventually(t, func() bool {
			return slices.Equal(want, []int16{
				requestNode(t, client, 2, list).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].ErrorCode,
				requestNode(t, client, 2, fetch).(*kmsg.OffsetFetchResponse).Groups[0].ErrorCode,
			})
		}, testclient.Timeout, 100*time.Millisecond)
	}
	awaitCodes(0, 0)
	c.PartitionNetwork(2, 1)
	c.PartitionNetwork(2, 3)
	defer c.HealNetwork()
	awaitCodes(kerr.NotLeaderForPartition.Code, kerr.NotCoordinator.Code)
}

// The controlled shutdown of a cluster's only broker moves no leadership, so its timeout must not
// fail a shutdown that flushes all logs.
func TestOnlyBrokerStopsCleanlyOnSlowDisk(t *testing.T) {
	t.Parallel()
	c := starter().StartWithSingleController(t, 1)
	dir := c.Node(1).Dir
	time.AfterFunc(3*time.Second, c.StallDisk(1))
	require.NoError(t, c.Node(1).Stop(t.Context()))
	require.FileExists(t, filepath.Join(dir, ".kafka_cleanshutdown"))
}
