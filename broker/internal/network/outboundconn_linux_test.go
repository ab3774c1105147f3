package network

import (
	"context"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/protocol"
)

// A peer that does not read simulates a network partition: the tail of the request stays in the
// local send buffer.
func TestTimedOutRequestIsNotDeliveredLater(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = listener.Close() }()
	raw, err := listener.(*net.TCPListener).SyscallConn()
	require.NoError(t, err)
	require.NoError(t, raw.Control(func(fd uintptr) {
		err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 64<<10)
	}))
	require.NoError(t, err)
	client := protocol.Client{Address: listener.Addr().String(), Dial: new(QuorumTraffic).WrapDialer(
		func(_ context.Context, network, address string) (net.Conn, error) {
			nc, err := NewNodeDialer(slog.Default()).Dial(t.Context(), network, address)
			return saslSessionConn{nc, time.Now().Add(time.Hour)}, err
		})}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version = 7
	req.Topics = slices.Repeat([]kmsg.CreateTopicsRequestTopic{{Topic: strings.Repeat("t", 16<<10)}}, 64)
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	_, err = client.Do(ctx, req)
	require.Error(t, err)

	serverConn, err := listener.Accept()
	require.NoError(t, err)
	defer func() { _ = serverConn.Close() }()
	arrived, err := io.Copy(io.Discard, serverConn)
	require.ErrorIs(t, err, syscall.ECONNRESET)
	require.Less(t, arrived, int64(1<<20))
}
