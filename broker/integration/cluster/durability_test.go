package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/kclient"
	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
)

func TestOnlyVoterIsDurableUntilQuorumGrows(t *testing.T) {
	t.Parallel()
	s := starter()
	s.IsServer = true
	c := s.StartDynamicQuorum(t, 2)
	client := testclient.ManualPartitioning(t, c)
	testclient.CreateAssignedTopic(t, client, "a", nil, []int32{1})
	testclient.ProduceValues(t, client, "a", "first")

	// requireMode blocks the topic's syncs, and checks whether a record is acknowledged nevertheless.
	requireMode := func(flushMessages string) {
		t.Helper()
		require.EventuallyWithT(t, func(collect *assert.CollectT) {
			configs, err := kclient.DescribeResource(t.Context(), kclient.Broker(client, 1),
				kclient.ConfigQuery{Resource: kclient.TopicResource("a")})
			require.NoError(collect, err)
			require.Equal(collect, flushMessages, configs.Values()["flush.messages"])
			require.Equal(collect, flushMessages == "1", c.Node(1).IsDurable())
		}, testclient.Timeout, 10*time.Millisecond)
		// DescribeConfigs changes slightly before the logs do. A new topic's leader shows that both have.
		barrier := "barrier-" + time.Now().Format("150405.000000")
		testclient.CreateAssignedTopic(t, client, barrier, nil, []int32{1})
		testclient.ProduceValues(t, client, barrier, "x")

		resume := c.DelayDisk(1, testcluster.DiskDelay{Path: "/a-0", SyncOnly: true})
		defer resume()
		result := make(chan error, 1)
		client.Produce(t.Context(), &kgo.Record{Topic: "a"}, func(_ *kgo.Record, err error) { result <- err })
		if flushMessages == "1" {
			isSyncing := func() bool { return c.DelayedOperations(1) > 0 }
			require.Eventually(t, isSyncing, testclient.Timeout, time.Millisecond)
			require.Empty(t, result)
			resume()
		}
		require.NoError(t, <-result)
	}
	requireMode("1")
	require.False(t, c.StartNode(2).IsDurable())
	addVoter(t, c, 1, 2)
	requireMode("9223372036854775807")
	removeVoter(t, c, 1, 2, directoryID(t, c.Node(2).Dir))
	requireMode("1")
}
