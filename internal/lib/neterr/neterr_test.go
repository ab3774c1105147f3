package neterr

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestErrorsOfRealSocketsAreClassified(t *testing.T) {
	requireClass := func(want string, err error) {
		t.Helper()
		classes := map[string]func(error) bool{"in use": IsAddrInUse, "refused": IsRefused, "reset": IsReset}
		for class, matches := range classes {
			require.Equal(t, class == want, matches(err), "%s: %v", class, err)
		}
	}
	requireClass("", nil)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = listener.Close() }()
	address := listener.Addr().String()
	_, err = net.Listen("tcp", address)
	requireClass("in use", err)

	client, err := net.Dial("tcp", address)
	require.NoError(t, err)
	defer func() { _ = client.Close() }()
	server, err := listener.Accept()
	require.NoError(t, err)
	// Nothing listens on the client's port, and no other test can take it.
	_, err = net.Dial("tcp", client.LocalAddr().String())
	requireClass("refused", err)

	require.NoError(t, server.(*net.TCPConn).SetLinger(0))
	require.NoError(t, server.Close())
	_, err = client.Read(make([]byte, 1))
	requireClass("reset", err)
	_, err = client.Write([]byte{0})
	requireClass("reset", err)
}
