package cluster

import (
	"os"
	"path/filepath"
	"regexp"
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

// brokersSeenBy returns the number of brokers in b's Metadata response.
func brokersSeenBy(t *testing.T, b *testcluster.Broker) int {
	t.Helper()
	c, err := kgo.NewClient(kgo.SeedBrokers(b.Addr))
	require.NoError(t, err)
	defer c.Close()
	resp, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), c)
	require.NoError(t, err)
	return len(resp.Brokers)
}

func TestUnregisteredBrokerRejoinsAfterRestart(t *testing.T) {
	t.Parallel()
	nodes := starter().StartWithSingleController(t, 2, "broker.heartbeat.interval.ms=50")
	require.Equal(t, 2, brokersSeenBy(t, nodes.Node(2)), "a started broker must list itself")
	c := testclient.ForCluster(t, nodes)
	req := kmsg.NewPtrUnregisterBrokerRequest()
	req.BrokerID = 2
	resp, err := req.RequestWith(t.Context(), c)
	require.NoError(t, err)
	require.Zero(t, resp.ErrorCode)
	for range 20 { // The broker keeps sending heartbeats, which the controller rejects.
		require.Equal(t, 1, brokersSeenBy(t, nodes.Node(1)))
		time.Sleep(20 * time.Millisecond)
	}
	nodes.StopNode(2)
	nodes.StartNode(2)
	require.Equal(t, 2, brokersSeenBy(t, nodes.Node(2)))
}

// The metadata assigns the replica to a directory that the new registration does not list.
func TestUnregisteredBrokerRejoinsISRFromAnotherDirectory(t *testing.T) {
	t.Parallel()
	nodes := starter().StartWithSingleController(t, 2, "broker.heartbeat.interval.ms=50")
	c := testclient.ForCluster(t, nodes)
	admin := kadm.NewClient(c)
	_, err := admin.CreateTopic(t.Context(), 1, 2, nil, "orders")
	require.NoError(t, err)
	require.NoError(t, c.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	metaFile := filepath.Join(nodes.Node(2).Dir, "meta.properties")
	nodes.StopNode(2)
	req := kmsg.NewPtrUnregisterBrokerRequest()
	req.BrokerID = 2
	resp, err := req.RequestWith(t.Context(), c)
	require.NoError(t, err)
	require.Zero(t, resp.ErrorCode)

	// Give the directory a new ID, as if the logs had been copied to a newly formatted disk.
	meta, err := os.ReadFile(metaFile)
	require.NoError(t, err)
	meta = regexp.MustCompile(`directory\.id=.*`).ReplaceAll(meta, []byte("directory.id=bmV3LWRpcmVjdG9yeS1pZA"))
	require.NoError(t, os.WriteFile(metaFile, meta, 0o600))
	nodes.StartNode(2)
	require.Eventually(t, func() bool {
		m, err := admin.Metadata(t.Context(), "orders")
		p := m.Topics["orders"].Partitions[0]
		return err == nil && slices.Contains(p.ISR, 2) && len(p.OfflineReplicas) == 0
	}, time.Minute, 50*time.Millisecond)
}
