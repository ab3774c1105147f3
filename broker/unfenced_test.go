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

// TestABrokerAcceptsConnectionsBeforeOthersTakeItForOneThatServes: they tell clients what it leads as soon as it is unfenced.
func TestABrokerAcceptsConnectionsBeforeOthersTakeItForOneThatServes(t *testing.T) {
	address := fmt.Sprintf("127.19.%d.%d:19094", os.Getpid()>>8&255, os.Getpid()&255) // no other test has it, nor another run of this one
	start := func(properties ...string) *Broker {
		values, _, err := config.Load(config.Sources{Defaults: config.Dev("/unused"), Overrides: append(properties, "controller.listener.names=CONTROLLER")})
		require.NoError(t, err)
		b, err := New(Options{Config: values, FS: vfs.NewMem(), Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		require.NoError(t, b.Start(t.Context()))
		t.Cleanup(func() { require.NoError(t, b.Stop(context.Background())) })
		return b
	}
	first := start("process.roles=broker,controller", "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
		"controller.quorum.bootstrap.servers=127.0.0.1:0")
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
	start("node.id=2", "process.roles=broker", "listeners=PLAINTEXT://"+address,
		"controller.quorum.bootstrap.servers="+first.ControllerEndpoints()[0].Address())
	require.NoError(t, <-dialed)
}

// TestTheOnlyBrokerSendsNobodyAwayWhenItStops: there is no other to go to. kafkajs, told NOT_COORDINATOR, looks for another
// coordinator, finds the port closed, and ends its consumer for good. A closed connection it takes well.
func TestTheOnlyBrokerSendsNobodyAwayWhenItStops(t *testing.T) {
	values, _, err := config.Load(config.Sources{Defaults: config.Dev("/unused"), Overrides: []string{"listeners=PLAINTEXT://127.0.0.1:0"}})
	require.NoError(t, err)
	b, err := New(Options{Config: values, FS: vfs.NewMem(), Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	require.NoError(t, b.Start(t.Context()))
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
