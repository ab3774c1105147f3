package network

import (
	"net"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/config"
)

func TestSocketBuffersApplyOnlyIfSet(t *testing.T) {
	require.Zero(t, configuredSocketBuffers(config.New(nil)))
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = ln.Close() }()
	nc, err := net.Dial("tcp", ln.Addr().String())
	require.NoError(t, err)
	defer func() { _ = nc.Close() }()
	configuredSocketBuffers(config.New(map[string]string{
		"socket.send.buffer.bytes":    "20000",
		"socket.receive.buffer.bytes": "30000",
	})).apply(nc, nil)
	for option, want := range map[int]int{syscall.SO_SNDBUF: 20000, syscall.SO_RCVBUF: 30000} {
		var size int
		require.NoError(t, rawTCPConn(nc).Control(func(fd uintptr) {
			size, err = syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, option)
		}))
		require.NoError(t, err)
		require.Equal(t, 2*want, size) // Linux doubles the size for its bookkeeping.
	}
}
