package cluster

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
)

// quorumState returns the state of the metadata quorum through a broker, or nil if DescribeQuorum
// fails.
func quorumState(t *testing.T, c *testcluster.Cluster, nodeID int) *kmsg.DescribeQuorumResponseTopicPartition {
	if resp := describeQuorum(t, c, nodeID); resp != nil {
		return &resp.Topics[0].Partitions[0]
	}
	return nil
}

func describeQuorum(t *testing.T, c *testcluster.Cluster, nodeID int) *kmsg.DescribeQuorumResponse {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Node(nodeID).Addr))
	require.NoError(t, err)
	defer client.Close()
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{
		Topic:      "__cluster_metadata",
		Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}},
	}}
	resp, err := req.RequestWith(t.Context(), client)
	if err != nil || resp.ErrorCode != 0 {
		return nil
	}
	return resp
}

// awaitActiveController returns the ID of the active controller and of one other node.
func awaitActiveController(t *testing.T, c *testcluster.Cluster, nodeID int) (leader, other int) {
	t.Helper()
	require.Eventually(t, func() bool {
		q := quorumState(t, c, nodeID)
		if q != nil {
			leader = int(q.LeaderID)
		}
		return leader > 0
	}, testclient.Timeout, time.Millisecond)
	return leader, leader%3 + 1
}

func TestThreeVoterQuorumSurvivesAnySingleFailure(t *testing.T) {
	t.Parallel()
	c := starter().StartStaticQuorum(t, 3)
	client := testclient.ManualPartitioning(t, c)
	testclient.CreateAssignedTopic(t, client, "a", map[string]string{"min.insync.replicas": "2"}, []int32{1, 2, 3})
	testclient.ProduceValues(t, client, "a", "0")
	for id := 1; id <= 3; id++ {
		start := time.Now()
		c.KillNode(id)
		name := string(rune('a' + id))
		testclient.CreateAssignedTopic(t, testclient.ManualPartitioning(t, c), name, nil,
			[]int32{int32(id%3 + 1), int32((id+1)%3 + 1)})
		t.Logf("killed node %d; created a topic %v later", id, time.Since(start))
		testclient.ProduceValues(t, client, "a", name)
		c.StartNode(id)
	}
	require.Equal(t, []string{"0", "b", "c", "d"}, testclient.ConsumeValues(t, c, "a", 4))
	c.StopAll()
	c.StartNodes(1, 2, 3)
	require.Equal(t, []string{"0", "b", "c", "d"}, testclient.ConsumeValues(t, c, "a", 4))
	require.Len(t, quorumState(t, c, 1).CurrentVoters, 3)
}

func TestIsolatedControllerCannotCommit(t *testing.T) {
	t.Parallel()
	c := starter().StartStaticQuorum(t, 3)
	old, other := awaitActiveController(t, c, 1)
	third := 6 - old - other
	c.PartitionNetwork(old, other)
	c.PartitionNetwork(old, third)
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Node(old).Addr), kgo.RetryTimeout(time.Second))
	require.NoError(t, err)
	defer client.Close()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 1000
	entry := kmsg.NewCreateTopicsRequestTopic()
	entry.Topic, entry.NumPartitions, entry.ReplicationFactor = "split", -1, -1
	entry.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{int32(old)}}}
	req.Topics = append(req.Topics, entry)
	outcome := make(chan int16, 1)
	go func() {
		resp, err := req.RequestWith(t.Context(), client)
		if err != nil {
			outcome <- -1
			return
		}
		outcome <- resp.Topics[0].ErrorCode
	}()
	require.Eventually(t, func() bool {
		now, _ := awaitActiveController(t, c, other)
		return now != old
	}, testclient.Timeout, 10*time.Millisecond, "the majority elects a new leader")
	majority, err := kgo.NewClient(kgo.SeedBrokers(c.Node(other).Addr))
	require.NoError(t, err)
	defer majority.Close()
	testclient.CreateAssignedTopic(t, majority, "majority", nil, []int32{int32(other)})
	require.NotZero(t, <-outcome, "a minority must not create a topic")
	c.HealNetwork()
	testclient.AwaitPartition(t, c, old, "majority", "topic exists", func(p kmsg.MetadataResponseTopicPartition) bool {
		return p.ErrorCode == 0
	})
}

// A write that can no longer commit must not delay shutdown, because supervisors kill the process
// after 10 seconds.
func TestActiveControllerStopsWithPendingWrite(t *testing.T) {
	t.Parallel()
	c := starter().StartStaticQuorum(t, 3)
	old, other := awaitActiveController(t, c, 1)
	direct, err := kgo.NewClient(kgo.SeedBrokers(c.Node(old).ControllerEndpoints()[0].Address()))
	require.NoError(t, err)
	defer direct.Close()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 3_600_000 // It must exceed the shutdown timeout, or its expiry would produce the response.
	entry := kmsg.NewCreateTopicsRequestTopic()
	entry.Topic, entry.NumPartitions, entry.ReplicationFactor = "never", 1, 1
	req.Topics = append(req.Topics, entry)
	c.PartitionNetwork(old, other)
	c.PartitionNetwork(old, 6-old-other)
	outcome := make(chan error, 1)
	go func() {
		_, err := direct.SeedBrokers()[0].Request(context.Background(), req)
		outcome <- err
	}()
	select {
	case err := <-outcome:
		t.Fatal("an isolated controller completed a write", err)
	case <-time.After(100 * time.Millisecond):
	}
	c.StopNode(old)
	require.NoError(t, <-outcome, "the client must get a response before the shutdown timeout closes its connection")
}

func TestLaggingControllerCatchesUpFromSnapshot(t *testing.T) {
	t.Parallel()
	c := starter().StartStaticQuorum(t, 3, "metadata.log.max.record.bytes.between.snapshots=2000")
	c.KillNode(3)
	client := testclient.ManualPartitioning(t, c)
	for i := range 30 {
		testclient.CreateAssignedTopic(t, client, fmt.Sprint("t", i), nil, []int32{1, 2}, []int32{2, 1})
	}
	c.StartNode(3)
	require.Eventually(t, func() bool {
		snapshots, err := filepath.Glob(filepath.Join(c.Node(3).Dir, "__cluster_metadata-0", "*.checkpoint"))
		require.NoError(t, err)
		return len(snapshots) > 0 && !strings.HasPrefix(filepath.Base(snapshots[0]), "00000000000000000000-")
	}, testclient.Timeout, time.Millisecond)
	testclient.AwaitPartition(t, c, 3, "t29", "topic exists", func(p kmsg.MetadataResponseTopicPartition) bool {
		return p.ErrorCode == 0
	})
	c.KillNode(1)
	testclient.CreateAssignedTopic(t, testclient.ManualPartitioning(t, c), "after", nil, []int32{3, 2})
}

func TestBrokerFollowsControllerFailover(t *testing.T) {
	t.Parallel()
	c := starter().StartStaticQuorum(t, 3)
	c.StartNode(4)
	for i := range 3 {
		leader, other := awaitActiveController(t, c, 4)
		c.KillNode(leader)
		topic := fmt.Sprint("t", i)
		testclient.CreateAssignedTopic(t, testclient.ManualPartitioning(t, c), topic, nil, []int32{4, int32(other)})
		testclient.AwaitPartition(t, c, 4, topic, "topic exists", func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.Leader == 4
		})
		testclient.ProduceValues(t, testclient.ManualPartitioning(t, c), topic, "x")
		c.StartNode(leader)
	}
}

// The active controller blocks on its disk and does not notice that a new leader was elected.
// Brokers must still switch to the new leader.
func TestBrokerFailsOverFromControllerWithStalledDisk(t *testing.T) {
	t.Parallel()
	c := starter().StartStaticQuorum(t, 3)
	c.StartNode(4)
	leader, other := awaitActiveController(t, c, 4)
	defer c.StallDisk(leader)()
	direct, err := kgo.NewClient(kgo.SeedBrokers(c.Node(other).Addr))
	require.NoError(t, err)
	defer direct.Close()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic:             "t",
		NumPartitions:     -1,
		ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{4}}},
	}}
	_, err = direct.SeedBrokers()[0].Request(t.Context(), req)
	require.NoError(t, err)
	testclient.AwaitPartition(t, c, 4, "t", "topic exists", func(p kmsg.MetadataResponseTopicPartition) bool {
		return p.Leader == 4
	})
}

func TestFiveVoterQuorumSurvivesTwoFailures(t *testing.T) {
	t.Parallel()
	c := starter().StartStaticQuorum(t, 5)
	c.StartNode(6)
	var killed []int
	for i := range 2 {
		leader, _ := awaitActiveController(t, c, 6)
		c.KillNode(leader)
		killed = append(killed, leader)
		testclient.CreateAssignedTopic(t, testclient.ManualPartitioning(t, c), fmt.Sprint("t", i), nil, []int32{6})
	}
	c.StartNodes(killed...)
	for _, id := range killed {
		testclient.AwaitPartition(t, c, id, "t1", "topic exists", func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.Leader == 6
		})
	}
}
