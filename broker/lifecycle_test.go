package broker

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/vfs"
	"minikafka/metadata"
	"minikafka/protocol"
)

// startNode runs a node with its files in memory, until the test ends.
func startNode(t *testing.T, properties ...string) *Broker {
	t.Helper()
	values, _, err := config.Load(config.Sources{Defaults: config.Dev("/unused"), Overrides: properties})
	require.NoError(t, err)
	b, err := New(Options{Config: values, FS: vfs.NewMem(), Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	require.NoError(t, b.Start(t.Context()))
	t.Cleanup(func() { require.NoError(t, b.Stop(context.Background())) })
	return b
}

// startController is node 1, a broker and the controller of others.
func startController(t *testing.T, properties ...string) *Broker {
	t.Helper()
	return startNode(t, append(properties, "process.roles=broker,controller", "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
		"controller.listener.names=CONTROLLER", "controller.quorum.bootstrap.servers=127.0.0.1:0")...)
}

// startUnder is node 2, a broker alone.
func startUnder(t *testing.T, controller *Broker, properties ...string) *Broker {
	t.Helper()
	return startNode(t, append(properties, "node.id=2", "process.roles=broker",
		"controller.listener.names=CONTROLLER", "controller.quorum.bootstrap.servers="+controller.ControllerEndpoints()[0].Address())...)
}

// TestABrokerAcceptsConnectionsBeforeOthersTakeItForOneThatServes: they tell clients what it leads as soon as it is unfenced.
func TestABrokerAcceptsConnectionsBeforeOthersTakeItForOneThatServes(t *testing.T) {
	address := fmt.Sprintf("127.19.%d.%d:19094", os.Getpid()>>8&255, os.Getpid()&255) // no other test has it, nor another run of this one
	first := startController(t)
	dialed := make(chan error, 1)
	first.cluster.Subscribe("test", func(image *metadata.Image, _ *metadata.Delta) {
		if b := image.Broker(2); b == nil || b.Fenced || len(dialed) > 0 {
			return
		}
		conn, err := net.Dial("tcp", address)
		if err == nil {
			_ = conn.Close()
		}
		dialed <- err
	})
	startUnder(t, first, "listeners=PLAINTEXT://"+address)
	require.NoError(t, <-dialed)
}

// TestTheOnlyBrokerSendsNobodyAwayWhenItStops: there is no other to go to. kafkajs, told NOT_COORDINATOR, looks for another
// coordinator, finds the port closed, and ends its consumer for good. A closed connection it takes well.
func TestTheOnlyBrokerSendsNobodyAwayWhenItStops(t *testing.T) {
	b := startNode(t, "listeners=PLAINTEXT://127.0.0.1:0")
	client := protocol.Client{Address: b.Endpoints()[0].Address()}
	defer client.Close()
	ask := func() error {
		_, err := client.Do(t.Context(), kmsg.NewPtrMetadataRequest())
		return err
	}
	require.NoError(t, ask())
	asked := make(chan error, 1)
	b.cluster.Subscribe("test", func(image *metadata.Image, _ *metadata.Delta) {
		if !image.Broker(b.nodeID).Active() && len(asked) == 0 {
			asked <- ask()
		}
	})
	require.NoError(t, b.Stop(t.Context()))
	require.Len(t, asked, 1, "the leaderships are given up all the same")
	require.Error(t, <-asked)
}
