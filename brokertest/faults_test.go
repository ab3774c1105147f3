package brokertest_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/brokertest"
	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testtier"
)

func TestReplicaLeavesISRDuringEachFault(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	for name, inject := range map[string]func(*brokertest.Cluster) (remove func()){
		"stalled disk": func(c *brokertest.Cluster) func() { return c.StallDisk(2) },
		"full disk":    func(c *brokertest.Cluster) func() { return c.FillDisk(2) },
		"partition": func(c *brokertest.Cluster) func() {
			c.PartitionNetwork(1, 2)
			return c.HealNetwork
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := brokertest.StartWithSingleController(t, 2, "replica.lag.time.max.ms=2000")
			client := testclient.ManualPartitioning(t, c)
			testclient.CreateAssignedTopic(t, client, "t", nil, []int32{1, 2})
			testclient.ProduceValues(t, client, "t", "before")
			remove := inject(c)
			defer remove()
			testclient.ProduceValues(t, client, "t", "during")
			awaitISRSize(t, c, 1)
			remove()
			awaitISRSize(t, c, 2)
			require.Equal(t, []string{"before", "during"}, testclient.ConsumeValues(t, c, "t", 2))
		})
	}
}

// awaitISRSize waits until node 1 reports that size for the first partition of topic t.
func awaitISRSize(t *testing.T, c *brokertest.Cluster, size int) {
	t.Helper()
	node := testclient.New(t, c.Node(1).Addr).SeedBrokers()[0]
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: new("t")}}
	require.Eventually(t, func() bool {
		resp, err := req.RequestWith(t.Context(), node)
		return err == nil && len(resp.Topics[0].Partitions[0].ISR) == size
	}, testclient.Timeout, 20*time.Millisecond, "the ISR has %d members", size)
}

func TestRecordsSurviveRestartOfDynamicQuorum(t *testing.T) {
	t.Parallel()
	c := brokertest.StartDynamicQuorum(t, 2)
	c.CreateTopic("t", 1)
	c.Seed("t", "kept")
	c.StopAll()
	require.Empty(t, c.Addrs())

	c.ChangeControllerAddress(2)
	c.StartNodes(1)
	require.NoError(t, c.TryStartNode(2))
	require.Len(t, c.Addrs(), 2)
	require.Equal(t, []string{"kept"}, testclient.ConsumeValues(t, c, "t", 1))
}

func TestStartInServesTopicsOfEarlierBroker(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	t.Run("first broker", func(t *testing.T) { brokertest.StartIn(t, dir).CreateTopic("t", 2) })
	topics, err := kadm.NewClient(testclient.New(t, brokertest.StartIn(t, dir).Addr)).ListTopics(t.Context())
	require.NoError(t, err)
	require.Len(t, topics["t"].Partitions, 2)
}
