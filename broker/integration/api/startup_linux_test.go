package api

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/broker"
	"minikafka/config"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/vfstest"
)

// While a broker catches up with the metadata, clients must get ECONNREFUSED so that they try
// another broker.
func TestStartingBrokerRefusesConnectionsUntilRegistered(t *testing.T) {
	// The address is unique to this test and process.
	address := fmt.Sprintf("127.19.%d.%d:19093", os.Getpid()>>8&255, os.Getpid()&255)
	first, err := testcluster.TryStartOnFS(t, vfstest.NewMem(), "process.roles=broker,controller",
		"listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
		"controller.listener.names=CONTROLLER", "controller.quorum.bootstrap.servers=127.0.0.1:0")
	require.NoError(t, err)
	values, _, err := config.Load(config.Sources{Defaults: config.DevDefaults("/unused"), Overrides: []string{
		"node.id=2", "process.roles=broker", "listeners=PLAINTEXT://" + address, "controller.listener.names=CONTROLLER",
		"controller.quorum.bootstrap.servers=" + first.ControllerEndpoints()[0].Address(),
	}})
	require.NoError(t, err)
	dials, resume := make(chan struct{}, 1000), make(chan struct{})
	b, err := broker.New(
		broker.Options{
			Config: values,
			FS:     vfstest.NewMem(),
			Dial: func(ctx context.Context, network, to string) (net.Conn, error) {
				dials <- struct{}{}
				<-resume
				return (&net.Dialer{}).DialContext(ctx, network, to)
			},
		})
	require.NoError(t, err)
	started := make(chan error)
	go func() { started <- b.Start(t.Context()) }()

	<-dials // The broker is now blocked connecting to the controller.
	_, err = net.Dial("tcp", address)
	require.ErrorIs(t, err, syscall.ECONNREFUSED)
	_, err = net.Listen("tcp", address)
	require.ErrorIs(t, err, syscall.EADDRINUSE, "the port must stay reserved")
	close(resume)
	require.NoError(t, <-started)
	defer func() { require.NoError(t, b.Stop(context.Background())) }()
	conn, err := net.Dial("tcp", address)
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()
	_, err = conn.Write([]byte{0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0xff, 0xff}) // ApiVersions v0
	require.NoError(t, err)
	require.NoError(t, conn.SetReadDeadline(time.Now().Add(time.Minute)))
	response := make([]byte, 8)
	_, err = io.ReadFull(conn, response)
	require.NoError(t, err)
	require.Equal(t, byte(7), response[7], "correlation ID")
}
