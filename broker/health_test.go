package broker_test

import (
	"context"
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/broker"
	"minikafka/brokertest"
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

func TestBrokerWithOutOfSyncReplicasIsNotReady(t *testing.T) {
	nodes := brokertest.StartCluster(t, 3, "minikafka.http.listeners=127.0.0.1:0", "replica.lag.time.max.ms=500")
	c := clusterClient(t, nodes, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	createTopicOnReplicas(t, c, "t", 2, 3)
	b := nodes.Node(3).Broker
	ready := func(want bool) func() bool { return func() bool { return b.Health().Ready == want } }
	require.Eventually(t, ready(true), 20*time.Second, 5*time.Millisecond)
	status, h := getHealth(t, b, "/readyz?verbose")
	require.Equal(t, http.StatusOK, status)
	require.Equal(t, "RUNNING", h.State)
	require.Equal(t, broker.LogsHealth{Total: 1, Opened: 1}, h.Logs)

	nodes.PartitionNetwork(2, 3)
	produceRange(t, c, "t", 0, 1)
	require.Eventually(t, ready(false), 20*time.Second, 5*time.Millisecond)
	status, h = getHealth(t, b, "/readyz")
	require.Equal(t, http.StatusServiceUnavailable, status)
	require.Equal(t, []string{"replicas not in the ISR: 1 (for example t-0)"}, h.Reasons)

	nodes.HealNetwork()
	require.Eventually(t, ready(true), 20*time.Second, 5*time.Millisecond)
}
