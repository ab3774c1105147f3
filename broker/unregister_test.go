package broker_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/brokertest"
)

// brokersSeenBy returns the number of brokers in b's Metadata response.
func brokersSeenBy(t *testing.T, b *brokertest.Broker) int {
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
	nodes := brokertest.StartWithSingleController(t, 2, "broker.heartbeat.interval.ms=50")
	require.Equal(t, 2, brokersSeenBy(t, nodes.Node(2)), "a started broker must list itself")
	c := clusterClient(t, nodes)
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
