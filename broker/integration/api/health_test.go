package api

import (
	"context"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/broker"
	"minikafka/internal/testutil/testclient"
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
	b := newHTTPBroker(t, broker.Options{}, "minikafka.http.listeners=127.0.0.1:0", "process.roles=broker",
		"controller.listener.names=CONTROLLER",
		"controller.quorum.bootstrap.servers="+unreachable)
	starting, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = b.Start(starting)
	}()
	defer func() { cancel(); <-done }()
	require.Eventually(t, func() bool { return b.Health().Phase == "waiting_for_metadata" }, time.Minute,
		time.Millisecond)
	status, _ := httpRequest(t, b, http.MethodGet, "/livez")
	require.Equal(t, http.StatusOK, status, "liveness must not depend on the controllers")
	status, h := getHealth(t, b, "/startupz")
	require.Equal(t, http.StatusServiceUnavailable, status)
	require.False(t, h.Started)
	status, h = getHealth(t, b, "/readyz")
	require.Equal(t, http.StatusServiceUnavailable, status)
	require.Equal(t, []string{"node is in phase waiting_for_metadata"}, h.Reasons)
}

func TestReadinessWaitsForCatchUpOnlyAfterStartup(t *testing.T) {
	t.Parallel()
	nodes := starter().StartWithSingleController(
		t, 3, "minikafka.http.listeners=127.0.0.1:0", "replica.lag.time.max.ms=500",
	)
	c := testclient.ForCluster(t, nodes, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	createTopicWithMinISR(t, c, "t", "1", 2, 3)
	restartz := func(id, want int) func() bool {
		return func() bool {
			status, _ := httpRequest(t, nodes.Node(id).Broker, http.MethodGet, "/restartz")
			return status == want
		}
	}
	testclient.ProduceRange(t, c, "t", 0, 1)
	require.Eventually(t, restartz(2, http.StatusOK), 20*time.Second, 20*time.Millisecond)
	status, h := getHealth(t, nodes.Node(3).Broker, "/readyz?verbose")
	require.Equal(t, http.StatusOK, status)
	require.Equal(t, "RUNNING", h.State)
	require.Equal(t, broker.LogsHealth{Total: 1, Opened: 1}, h.Logs)

	nodes.PartitionNetwork(2, 3)
	testclient.ProduceRange(t, c, "t", 1, 2)
	require.Eventually(t, restartz(2, http.StatusServiceUnavailable), 20*time.Second, 20*time.Millisecond,
		"node 2 is the last in-sync replica")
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

func TestFailedLogDirDoesNotDelayReadiness(t *testing.T) {
	t.Parallel()
	for _, when := range []string{"before startup", "while catching up"} {
		t.Run(when, func(t *testing.T) {
			t.Parallel()
			nodes := starter().StartWithSingleController(t, 2, "log.dirs={dir}/a,{dir}/b")
			c := testclient.ForCluster(t, nodes)
			dir := filepath.Join(nodes.Node(2).Dir, "b")
			createTopicWithMinISR(t, c, "unreplicated", "1", 2)
			testclient.ProduceRange(t, c, "unreplicated", 0, 1)
			createTopicWithMinISR(t, c, "t", "1", 1, 2)
			testclient.ProduceRange(t, c, "t", 0, 1)
			nodes.StopNode(2)
			require.DirExists(t, filepath.Join(dir, "t-0"))

			if when == "before startup" {
				require.NoError(t, os.RemoveAll(dir))
				require.NoError(t, os.WriteFile(dir, nil, 0o644)) // It cannot be listed.
				nodes.StartNode(2)
			} else {
				nodes.BlockBrokerPort(1)
				require.False(t, nodes.StartNode(2).Health().Ready)
				nodes.FailDisk(2, dir)
			}
			require.Eventually(t, func() bool { return nodes.Node(2).Health().Ready },
				testclient.Timeout, 5*time.Millisecond)
			nodes.KillNode(2) // A clean shutdown would report the failed directory.
		})
	}
}

// createTopicWithMinISR creates a single-partition topic on the given replicas.
func createTopicWithMinISR(t *testing.T, c *kgo.Client, name, minISR string, replicas ...int32) {
	t.Helper()
	testclient.CreateAssignedTopic(t, c, name, map[string]string{"min.insync.replicas": minISR}, replicas)
}
