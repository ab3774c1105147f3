package admin

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/brokertest"
	"minikafka/health"
)

func newHealthClient(t *testing.T, seeds ...string) *Cluster {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(seeds...))
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return NewCluster(client)
}

func TestDiagnoseReplicasCapsMinISRAtReplicationFactor(t *testing.T) {
	p := kadm.PartitionDetail{Topic: "t", Leader: 1, Replicas: []int32{1}, ISR: []int32{1}}
	require.Nil(t, diagnoseReplicas(p, []int32{1, 2}, 2))
	p.Replicas = []int32{1, 2}
	require.NotNil(t, diagnoseReplicas(p, []int32{1, 2}, 2))
}

func TestHealthFromStandardAPIsMatchesNodeSnapshots(t *testing.T) {
	t.Parallel()
	nodes := brokertest.StartCluster(t, 2)
	c := newHealthClient(t, "127.0.0.1:1", nodes.Node(1).Addr)
	_, err := c.CreateTopic(t.Context(), 1, 2, map[string]*string{"min.insync.replicas": new("2")}, "t")
	require.NoError(t, err)
	nodes.StopNode(2)
	native, err := c.Health(t.Context())
	require.NoError(t, err)
	standard := health.Evaluate(c.standardSnapshot(t.Context(), c.raw.SeedBrokers()[1]))
	for _, r := range []*health.Report{native, standard} {
		require.Equal(t, []any{health.Unhealthy, int32(1), []int32{2}, 1}, []any{r.Status, r.Controller, r.DownBrokers, r.UnderMinISR})
		require.Equal(t, health.BrokerDown, r.Problems[0].Code)
	}
}

func TestHealthIsUnknownWithoutDescribeOnCluster(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	r, err := newHealthClient(t, b.Addr).Health(t.Context())
	require.NoError(t, err)
	require.Equal(t, health.Unknown, r.Status)
	require.Contains(t, r.Summary, "CLUSTER_AUTHORIZATION_FAILED")
}
