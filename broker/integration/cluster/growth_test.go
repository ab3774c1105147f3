package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
)

// requireMinISR checks the min.insync.replicas that is in effect on a broker.
func requireMinISR(t *testing.T, c *testcluster.Cluster, id int, want string) {
	t.Helper()
	admin := kadm.NewClient(testclient.New(t, c.Node(id).Addr))
	resources, err := admin.DescribeBrokerConfigs(t.Context(), int32(id))
	require.NoError(t, err)
	got := map[string]string{}
	for _, entry := range resources[0].Configs {
		got[entry.Key] = entry.MaybeValue()
	}
	require.Equal(t, want, got["min.insync.replicas"])
}

func TestNewBrokerRaisesMinISROfSingleNode(t *testing.T) {
	t.Parallel()
	c := starter().StartWithSingleController(t, 1)
	client := testclient.ManualPartitioning(t, c)
	testclient.CreateAssignedTopic(t, client, "old", nil, []int32{1})

	c.AddProperties("min.insync.replicas=2")
	c.StartNode(2)
	requireMinISR(t, c, 2, "2")
	testclient.ProduceValues(t, client, "old", "a partition with one replica stays writable")
}

func TestNewBrokerKeepsMinISROfReplicatedPartitions(t *testing.T) {
	t.Parallel()
	c := starter().StartWithSingleController(t, 2)
	testclient.CreateAssignedTopic(t, testclient.ManualPartitioning(t, c), "replicated", nil, []int32{1, 2})

	c.AddProperties("min.insync.replicas=2")
	c.StartNode(3)
	requireMinISR(t, c, 3, "1")
}
