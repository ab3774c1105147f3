package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
)

// A client refreshes its metadata as soon as its connection breaks. If the response still names the
// dead leader, the client backs off (franz-go for up to five seconds). The broker's maximum wait is
// tested in package replication.
func TestMetadataDuringLeaderElectionReturnsNewLeader(t *testing.T) {
	t.Parallel()
	for name, queryLeader := range map[string]func(kmsg.Requestor) int32{
		"Metadata": func(b kmsg.Requestor) int32 {
			resp, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), b)
			require.NoError(t, err)
			return resp.Topics[0].Partitions[0].Leader
		},
		"FindCoordinator": func(b kmsg.Requestor) int32 {
			resp, err := (&kmsg.FindCoordinatorRequest{CoordinatorKeys: []string{"g"}}).RequestWith(t.Context(), b)
			require.NoError(t, err)
			return resp.Coordinators[0].NodeID
		},
	} {
		var leader int32
		// On a loaded host, the election may outlast the broker's wait.
		for attempt := 0; attempt < 5 && leader != 2; attempt++ {
			leader = leaderAfterKill(t, queryLeader)
		}
		require.EqualValues(t, 2, leader, name)
	}
}

// leaderAfterKill kills the leader, broker 1, and immediately queries its follower while the
// controller's disk is briefly stalled.
func leaderAfterKill(t *testing.T, queryLeader func(kmsg.Requestor) int32) int32 {
	t.Helper()
	nodes := starter().StartWithDedicatedController(t, 2, "offsets.topic.num.partitions=1")
	c := testclient.ForCluster(t, nodes, kgo.SeedBrokers(nodes.Node(2).Addr))
	createTopicOnReplicas(t, c, "__consumer_offsets", 1, 2)
	createTopicOnReplicas(t, c, "t", 1, 2)
	testclient.ProduceRange(t, c, "t", 0, 1)
	require.EqualValues(t, 1, queryLeader(c.SeedBrokers()[0]))
	resume := nodes.StallDisk(testcluster.ControllerID)
	defer resume()
	nodes.KillNode(1)
	time.Sleep(20 * time.Millisecond) // Let the follower notice the closed connection.
	defer time.AfterFunc(100*time.Millisecond, resume).Stop()
	return queryLeader(c.SeedBrokers()[0])
}
