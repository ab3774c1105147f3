package network

import (
	"context"
	"io"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/protocol"
)

// A peer that does not read stands for a broken network: the end of the request is still in this machine's kernel.
func TestARequestThatWasGivenUpDoesNotArriveLater(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = listener.Close() }()
	raw, err := listener.(*net.TCPListener).SyscallConn()
	require.NoError(t, err)
	require.NoError(t, raw.Control(func(fd uintptr) { err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 64<<10) }))
	require.NoError(t, err)
	client := protocol.Client{Address: listener.Addr().String(), Dial: new(QuorumTraffic).WrapDialer(
		func(_ context.Context, network, address string) (net.Conn, error) {
			nc, err := DialTCP(t.Context(), network, address)
			return session{nc, time.Now().Add(time.Hour)}, err
		})}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version, req.Topics = 7, []kmsg.CreateTopicsRequestTopic{{Topic: strings.Repeat("t", 1<<20)}}
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	_, err = client.Do(ctx, req)
	require.Error(t, err)

	theirs, err := listener.Accept()
	require.NoError(t, err)
	defer func() { _ = theirs.Close() }()
	arrived, err := io.Copy(io.Discard, theirs)
	require.ErrorIs(t, err, syscall.ECONNRESET)
	require.Less(t, arrived, int64(1<<20))
}
