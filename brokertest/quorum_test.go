package brokertest_test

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

	"minikafka/brokertest"
)

// quorumOf describes the metadata quorum, as a broker sees it; nil: it does not know who leads.
func quorumOf(t *testing.T, c *brokertest.Cluster, at int) *kmsg.DescribeQuorumResponseTopicPartition {
	if resp := quorumAnswer(t, c, at); resp != nil {
		return &resp.Topics[0].Partitions[0]
	}
	return nil
}

func quorumAnswer(t *testing.T, c *brokertest.Cluster, at int) *kmsg.DescribeQuorumResponse {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Node(at).Addr))
	require.NoError(t, err)
	defer client.Close()
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	resp, err := req.RequestWith(t.Context(), client)
	if err != nil || resp.ErrorCode != 0 {
		return nil
	}
	return resp
}

// active is the active controller, and a node that is another one.
func active(t *testing.T, c *brokertest.Cluster, at int) (leader, other int) {
	t.Helper()
	require.Eventually(t, func() bool {
		q := quorumOf(t, c, at)
		if q != nil {
			leader = int(q.LeaderID)
		}
		return leader > 0
	}, patience, time.Millisecond)
	return leader, leader%3 + 1
}

func TestThreeControllersOutliveEachOfThem(t *testing.T) {
	c := brokertest.Quorum(t, 3)
	client := clientOf(t, c)
	create(t, client, "a", map[string]string{"min.insync.replicas": "2"}, []int32{1, 2, 3})
	write(t, client, "a", "0")
	for id := 1; id <= 3; id++ {
		began := time.Now()
		c.KillNode(id)
		name := string(rune('a' + id))
		create(t, clientOf(t, c), name, nil, []int32{int32(id%3 + 1), int32((id+1)%3 + 1)})
		t.Logf("node %d was killed: a topic %v later", id, time.Since(began))
		write(t, client, "a", name)
		c.StartNode(id)
	}
	require.Equal(t, []string{"0", "b", "c", "d"}, read(t, c, "a", 4))
	c.StopNodes()
	c.StartNodes(1, 2, 3)
	require.Equal(t, []string{"0", "b", "c", "d"}, read(t, c, "a", 4))
	require.Len(t, quorumOf(t, c, 1).CurrentVoters, 3)
}

func TestControllerThatIsPartedFromTheOthersDecidesNothing(t *testing.T) {
	c := brokertest.Quorum(t, 3)
	old, other := active(t, c, 1)
	third := 6 - old - other
	c.Partition(old, other)
	c.Partition(old, third)
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Node(old).Addr), kgo.RetryTimeout(time.Second))
	require.NoError(t, err)
	defer client.Close()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 1000
	asked := kmsg.NewCreateTopicsRequestTopic()
	asked.Topic, asked.NumPartitions, asked.ReplicationFactor = "split", -1, -1
	asked.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{int32(old)}}}
	req.Topics = append(req.Topics, asked)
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
		now, _ := active(t, c, other)
		return now != old
	}, patience, 10*time.Millisecond, "the others elect one of them")
	whole, err := kgo.NewClient(kgo.SeedBrokers(c.Node(other).Addr))
	require.NoError(t, err)
	defer whole.Close()
	create(t, whole, "whole", nil, []int32{int32(other)})
	require.NotZero(t, <-outcome, "a topic that one of three knows is not made")
	c.Heal()
	awaitPartition(t, c, old, "whole", "there", func(p kmsg.MetadataResponseTopicPartition) bool { return p.ErrorCode == 0 })
}

// Who waits for a change that this controller cannot make any more must not hold up its stop: others kill a process that takes 10 seconds.
func TestActiveControllerStopsWithAChangeUnderWay(t *testing.T) {
	c := brokertest.Quorum(t, 3)
	old, other := active(t, c, 1)
	direct, err := kgo.NewClient(kgo.SeedBrokers(c.Node(old).ControllerEndpoints()[0].Address()))
	require.NoError(t, err)
	defer direct.Close()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 60_000
	asked := kmsg.NewCreateTopicsRequestTopic()
	asked.Topic, asked.NumPartitions, asked.ReplicationFactor = "never", 1, 1
	req.Topics = append(req.Topics, asked)
	c.Partition(old, other)
	c.Partition(old, 6-old-other)
	outcome := make(chan error, 1)
	go func() {
		_, err := direct.SeedBrokers()[0].Request(context.Background(), req)
		outcome <- err
	}()
	select {
	case err := <-outcome:
		t.Fatal("one of three controllers has decided alone", err)
	case <-time.After(100 * time.Millisecond):
	}
	c.StopNode(old)
	require.NoError(t, <-outcome, "who asked is answered, and not cut off when the time for a stop is over")
}

func TestControllerThatWasAwayForLongGetsASnapshot(t *testing.T) {
	c := brokertest.Quorum(t, 3, "metadata.log.max.record.bytes.between.snapshots=2000")
	c.KillNode(3)
	client := clientOf(t, c)
	for i := range 30 {
		create(t, client, fmt.Sprint("t", i), nil, []int32{1, 2}, []int32{2, 1})
	}
	c.StartNode(3)
	require.Eventually(t, func() bool {
		snapshots, err := filepath.Glob(filepath.Join(c.Node(3).Dir, "__cluster_metadata-0", "*.checkpoint"))
		require.NoError(t, err)
		return len(snapshots) > 0 && !strings.HasPrefix(filepath.Base(snapshots[0]), "00000000000000000000-")
	}, patience, time.Millisecond)
	awaitPartition(t, c, 3, "t29", "there", func(p kmsg.MetadataResponseTopicPartition) bool { return p.ErrorCode == 0 })
	c.KillNode(1)
	create(t, clientOf(t, c), "after", nil, []int32{3, 2})
}

func TestBrokerFollowsTheNextController(t *testing.T) {
	c := brokertest.Quorum(t, 3)
	c.StartNode(4)
	for i := range 3 {
		leader, other := active(t, c, 4)
		c.KillNode(leader)
		topic := fmt.Sprint("t", i)
		create(t, clientOf(t, c), topic, nil, []int32{4, int32(other)})
		awaitPartition(t, c, 4, topic, "there", func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader == 4 })
		write(t, clientOf(t, c), topic, "x")
		c.StartNode(leader)
	}
}

// The active controller waits for its disk, and the others elect another. It does not hear of that, and must not keep the brokers that follow it.
func TestBrokerLeavesAControllerWhoseDiskStandsStill(t *testing.T) {
	c := brokertest.Quorum(t, 3)
	c.StartNode(4)
	leader, other := active(t, c, 4)
	defer c.StallDisk(leader)()
	direct, err := kgo.NewClient(kgo.SeedBrokers(c.Node(other).Addr))
	require.NoError(t, err)
	defer direct.Close()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: "t", NumPartitions: -1, ReplicationFactor: -1, ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{4}}},
	}}
	_, err = direct.SeedBrokers()[0].Request(t.Context(), req)
	require.NoError(t, err)
	awaitPartition(t, c, 4, "t", "there", func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader == 4 })
}

func TestFiveControllersOutliveTwoOfThem(t *testing.T) {
	c := brokertest.Quorum(t, 5)
	c.StartNode(6)
	var killed []int
	for i := range 2 {
		leader, _ := active(t, c, 6)
		c.KillNode(leader)
		killed = append(killed, leader)
		create(t, clientOf(t, c), fmt.Sprint("t", i), nil, []int32{6})
	}
	c.StartNodes(killed...)
	for _, id := range killed {
		awaitPartition(t, c, id, "t1", "there", func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader == 6 })
	}
}
