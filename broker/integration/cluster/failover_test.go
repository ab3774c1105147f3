package cluster

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
)

func TestAcknowledgedRecordsSurviveNodeKill(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(testing.TB, int, ...string) *testcluster.Cluster{
		"combined":             starter().StartCluster,
		"dedicated controller": starter().StartWithDedicatedController,
	} {
		t.Run(name, func(t *testing.T) {
			nodes := start(t, 3)
			c := testclient.ManualPartitioning(t, nodes)
			testclient.CreateAssignedTopic(t, c, "t", map[string]string{"min.insync.replicas": "2"}, []int32{3, 2, 1})
			testclient.ProduceValues(t, c, "t", "before")
			nodes.KillNode(3)
			testclient.ProduceValues(t, c, "t", "after failover")
			nodes.StartNode(3)
			testclient.AwaitPartition(
				t, nodes, 2, "t", "node 3 rejoins the ISR", func(p kmsg.MetadataResponseTopicPartition) bool {
					return len(p.ISR) == 3
				},
			)
			nodes.KillNode(2)
			testclient.ProduceValues(t, c, "t", "after")
			require.Equal(t, []string{"before", "after failover", "after"}, testclient.ConsumeValues(t, nodes, "t", 3))
		})
	}
}

// Brokers keep serving while the controller is down, and reconnect when it restarts.
func TestBrokersServeWhileControllerIsDown(t *testing.T) {
	t.Parallel()
	nodes := starter().StartWithDedicatedController(t, 2)
	c := testclient.ManualPartitioning(t, nodes)
	testclient.CreateAssignedTopic(t, c, "t", nil, []int32{1, 2})
	// A new producer needs the controller to allocate its producer ID.
	testclient.ProduceValues(t, c, "t", "with")
	nodes.KillNode(testcluster.ControllerID)
	testclient.ProduceValues(t, c, "t", "without")
	nodes.StartNode(testcluster.ControllerID)
	testclient.CreateAssignedTopic(t, c, "u", nil, []int32{2, 1})
	testclient.ProduceValues(t, c, "u", "with")
	nodes.StopNode(2)
	testclient.ProduceValues(t, c, "u", "after failover")
}

func TestIsolatedBrokerLosesLeadershipAndRejoinsISR(t *testing.T) {
	t.Parallel()
	nodes := starter().StartWithSingleController(
		t, 3, "broker.session.timeout.ms=1500", "broker.heartbeat.interval.ms=300",
	)
	c := testclient.ManualPartitioning(t, nodes)
	testclient.CreateAssignedTopic(t, c, "t", map[string]string{"min.insync.replicas": "2"}, []int32{3, 2, 1})
	testclient.ProduceValues(t, c, "t", "before")
	nodes.PartitionNetwork(1, 3)
	nodes.PartitionNetwork(2, 3)
	testclient.AwaitPartition(t, nodes, 2, "t", "leadership moves off node 3",
		func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.Leader != 3 && p.Leader >= 0 && !slices.Contains(p.ISR, 3)
		})
	testclient.AwaitPartition(t, nodes, 3, "t", "node 3 has stale metadata",
		func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.Leader == 3
		})
	others, err := kgo.NewClient(kgo.SeedBrokers(nodes.Node(2).Addr), kgo.MetadataMinAge(50*time.Millisecond))
	require.NoError(t, err)
	defer others.Close()
	testclient.ProduceValues(t, others, "t", "meanwhile")
	nodes.HealNetwork()
	testclient.AwaitPartition(t, nodes, 3, "t", "node 3 rejoins the ISR",
		func(p kmsg.MetadataResponseTopicPartition) bool {
			return len(p.ISR) == 3
		})
	require.Equal(t, []string{"before", "meanwhile"}, testclient.ConsumeValues(t, nodes, "t", 2))
}

// After an unclean election the former leader truncates the records that the new leader lacks. If
// it finds its log corrupt while truncating, it refetches the whole log.
func TestUncleanElectionTruncatesFormerLeader(t *testing.T) {
	t.Parallel()
	for name, corrupt := range map[string]bool{"intact": false, "corrupt": true} {
		t.Run(name, func(t *testing.T) {
			nodes := starter().StartWithSingleController(t, 3)
			c := testclient.ManualPartitioning(t, nodes)
			testclient.CreateAssignedTopic(t, c, "t", map[string]string{
				"unclean.leader.election.enable": "true",
				"index.interval.bytes":           "1",
			}, []int32{2, 3})
			testclient.ProduceValues(t, c, "t", "a", "b", "c")
			nodes.StopNode(3)
			testclient.ProduceValues(t, c, "t", "lost")
			file := filepath.Join(nodes.Node(2).Dir, "t-0", "00000000000000000000.log")
			nodes.StopNode(2)
			nodes.StartNode(3)
			testclient.ProduceValues(t, testclient.ManualPartitioning(t, nodes), "t", "instead")
			if corrupt {
				data, err := os.ReadFile(file)
				require.NoError(t, err)
				data[16] = 99 // magic byte of the first batch
				require.NoError(t, os.WriteFile(file, data, 0o600))
			}
			nodes.StartNode(2)
			testclient.AwaitPartition(
				t, nodes, 1, "t", "node 2 rejoins the ISR", func(p kmsg.MetadataResponseTopicPartition) bool {
					return len(p.ISR) == 2
				},
			)
			nodes.StopNode(3)
			require.Equal(t, []string{"a", "b", "c", "instead"}, testclient.ConsumeValues(t, nodes, "t", 4))
		})
	}
}

func TestUncleanElectionIntervalElectsOfflinePartition(t *testing.T) {
	t.Parallel()
	nodes := starter().StartWithSingleController(t, 3, "unclean.leader.election.interval.ms=50")
	testclient.CreateAssignedTopic(t, testclient.ManualPartitioning(t, nodes), "t", nil, []int32{2, 3})
	nodes.StopNode(3)
	testclient.ProduceValues(t, testclient.ManualPartitioning(t, nodes), "t", "v") // Node 3 is then not eligible.
	nodes.StopNode(2)
	nodes.StartNode(3)
	testclient.AwaitPartition(t, nodes, 1, "t", "the partition is offline",
		func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.Leader == -1
		})
	enable := []kadm.AlterConfig{{Name: "unclean.leader.election.enable", Value: new("true")}}
	altered, err := kadm.NewClient(testclient.ManualPartitioning(t, nodes)).AlterTopicConfigs(t.Context(), enable, "t")
	require.NoError(t, err)
	require.NoError(t, altered[0].Err)
	testclient.AwaitPartition(t, nodes, 1, "t", "node 3 becomes leader",
		func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.Leader == 3
		})
}

func TestAutoLeaderRebalanceRestoresPreferredLeader(t *testing.T) {
	t.Parallel()
	nodes := starter().StartWithSingleController(t, 3, "leader.imbalance.check.interval.seconds=1")
	testclient.CreateAssignedTopic(t, testclient.ManualPartitioning(t, nodes), "t", nil, []int32{2, 3})
	nodes.StopNode(2)
	testclient.AwaitPartition(t, nodes, 1, "t", "node 3 becomes leader",
		func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.Leader == 3
		})
	nodes.StartNode(2)
	testclient.AwaitPartition(
		t, nodes, 1, "t", "the preferred replica becomes leader", func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.Leader == 2
		},
	)
}
