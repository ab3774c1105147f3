package broker_test

import (
	"context"
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/broker"
	"minikafka/brokertest"
	"minikafka/health"
	"minikafka/internal/testtier"
)

func getHealth(t *testing.T, b *broker.Broker, path string) (int, broker.Health) {
	t.Helper()
	status, body := httpRequest(t, b, http.MethodGet, path)
	var h broker.Health
	require.NoError(t, json.Unmarshal([]byte(body), &h), body)
	return status, h
}

func TestBrokerWithoutControllerIsLiveButNotReady(t *testing.T) {
	unreachable := "127.0.0.1:1"
	b := newHTTPBroker(t, broker.Options{}, "minikafka.http.listeners=127.0.0.1:0", "process.roles=broker", "controller.listener.names=CONTROLLER",
		"controller.quorum.bootstrap.servers="+unreachable)
	starting, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = b.Start(starting)
	}()
	defer func() { cancel(); <-done }()
	require.Eventually(t, func() bool { return b.Health().Phase == "waiting_for_metadata" }, 10*time.Second, time.Millisecond)
	status, _ := httpRequest(t, b, http.MethodGet, "/livez")
	require.Equal(t, http.StatusOK, status, "liveness must not depend on the controllers")
	status, h := getHealth(t, b, "/startupz")
	require.Equal(t, http.StatusServiceUnavailable, status)
	require.False(t, h.Started)
	status, h = getHealth(t, b, "/readyz")
	require.Equal(t, http.StatusServiceUnavailable, status)
	require.Equal(t, []string{"node is in phase waiting_for_metadata"}, h.Reasons)
}

// awaitHealth polls the cluster's health until it has the wanted status and its first problem has
// the wanted code.
func awaitHealth(t *testing.T, c *kgo.Client, status health.Status, cause health.Code) (r *health.Report) {
	t.Helper()
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		var err error
		r, err = admin.NewCluster(c).Health(t.Context())
		require.NoError(collect, err)
		require.Equal(collect, status, r.Status, r.Problems)
		if status != health.Healthy {
			require.Equal(collect, cause, r.Problems[0].Code, r.Problems)
		}
	}, time.Minute, 50*time.Millisecond)
	return r
}

func TestReadinessWaitsForCatchUpOnlyAfterStartup(t *testing.T) {
	nodes := brokertest.StartCluster(t, 3, "minikafka.http.listeners=127.0.0.1:0", "replica.lag.time.max.ms=500", "min.insync.replicas=1")
	c := clusterClient(t, nodes, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	createTopicOnReplicas(t, c, "t", 2, 3)
	restartz := func(id, want int) func() bool {
		return func() bool {
			status, _ := httpRequest(t, nodes.Node(id).Broker, http.MethodGet, "/restartz")
			return status == want
		}
	}
	produceRange(t, c, "t", 0, 1)
	require.Eventually(t, restartz(2, http.StatusOK), 20*time.Second, 20*time.Millisecond)
	status, h := getHealth(t, nodes.Node(3).Broker, "/readyz?verbose")
	require.Equal(t, http.StatusOK, status)
	require.Equal(t, "RUNNING", h.State)
	require.Equal(t, broker.LogsHealth{Total: 1, Opened: 1}, h.Logs)

	nodes.PartitionNetwork(2, 3)
	produceRange(t, c, "t", 1, 2)
	require.Eventually(t, restartz(2, http.StatusServiceUnavailable), 20*time.Second, 20*time.Millisecond, "node 2 is the last in-sync replica")
	require.Eventually(t, restartz(3, http.StatusOK), 20*time.Second, 20*time.Millisecond)
	require.True(t, nodes.Node(3).Health().Ready, "a lagging follower still serves clients")

	nodes.StopNode(3)
	b := nodes.StartNode(3).Broker
	status, h = getHealth(t, b, "/readyz")
	require.Equal(t, http.StatusServiceUnavailable, status)
	require.Equal(t, []string{"replicas are catching up after startup"}, h.Reasons)
	nodes.HealNetwork()
	require.Eventually(t, func() bool { return b.Health().Ready }, 20*time.Second, 5*time.Millisecond)
}

func TestReassignmentKeepsClusterHealthyAndBrokersReady(t *testing.T) {
	t.Parallel()
	nodes := brokertest.StartCluster(t, 3, "min.insync.replicas=1")
	c := clusterClient(t, nodes)
	createTopicOnReplicas(t, c, "t", 2)
	nodes.PartitionNetwork(2, 3) // The new replica cannot catch up.
	produceRange(t, c, "t", 0, 1)
	_, err := kadm.NewClient(c).AlterPartitionAssignments(t.Context(), kadm.AlterPartitionAssignmentsReq{"t": {0: {2, 3}}})
	require.NoError(t, err)
	require.Equal(t, 1, awaitHealth(t, c, health.Healthy, "").Reassigning)
	require.True(t, nodes.Node(3).Health().Ready)
}

func TestHealthNamesDeadBrokerAndLostQuorum(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodes := brokertest.StartStaticQuorum(t, 3, "minikafka.http.listeners=127.0.0.1:0")
	c := newClient(t, nodes.Node(1).Addr)
	createTopicOnReplicas(t, c, "t", 1, 2, 3)
	require.Equal(t, []int32{1, 2, 3}, awaitHealth(t, c, health.Healthy, "").Voters)

	nodes.KillNode(3)
	r := awaitHealth(t, c, health.Degraded, health.BrokerDown)
	require.Equal(t, []int32{3}, r.DownBrokers)
	require.Contains(t, []int32{1, 2}, r.Controller)
	check, err := admin.NewCluster(c).CheckRestart(t.Context(), 2, true)
	require.NoError(t, err)
	require.False(t, check.Safe)

	nodes.KillNode(2)
	require.EqualValues(t, -1, awaitHealth(t, c, health.Unhealthy, health.NoQuorum).Controller)
	_, metrics := httpRequest(t, nodes.Node(1).Broker, http.MethodGet, "/metrics")
	require.Contains(t, metrics, `minikafka_health_problems{code="no_quorum"} 1`)
	require.Eventually(t, func() bool { return !nodes.Node(1).Health().Ready }, time.Minute, 50*time.Millisecond)
}

func TestControllerOutageLeavesWritableBrokersReady(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodes := brokertest.StartCluster(t, 3, "broker.session.timeout.ms=3000", "broker.heartbeat.interval.ms=300")
	c := newClient(t, nodes.Node(2).Addr)
	createTopicOnReplicas(t, c, "t", 2, 3)
	produceRange(t, c, "t", 0, 1)
	nodes.KillNode(1) // The only controller.
	awaitHealth(t, c, health.Unhealthy, health.NoQuorum)
	produceRange(t, c, "t", 1, 2)
	require.Eventually(t, func() bool { return nodes.Node(2).Health().Ready && nodes.Node(3).Health().Ready }, time.Minute, 50*time.Millisecond)
	nodes.KillNode(3)
	require.Eventually(t, func() bool { return !nodes.Node(2).Health().Ready }, time.Minute, 50*time.Millisecond)
}
