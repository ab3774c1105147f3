//go:build unix

package testport

import (
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/neterr"
)

// duplicate returns a second descriptor of l, like the one that a child has between fork and exec.
func duplicate(t *testing.T, l net.Listener) *os.File {
	file, err := l.(*net.TCPListener).File()
	require.NoError(t, err)
	t.Cleanup(func() { _ = file.Close() })
	return file
}

func TestProbeRejectsPortWhileItsListenerIsInherited(t *testing.T) {
	address := Addr(t)
	var inherited *os.File
	err := probe(func(network, address string) (net.Listener, error) {
		l, err := net.Listen(network, address)
		require.NoError(t, err)
		inherited = duplicate(t, l)
		return l, nil
	}, address)
	require.ErrorContains(t, err, "accepts connections")
	require.True(t, neterr.IsAddrInUse(probe(net.Listen, address)))
	require.NoError(t, inherited.Close())
	require.NoError(t, probe(net.Listen, address))
}

func TestListenWaitsForInheritedListenerUntilDeadline(t *testing.T) {
	address := Addr(t)
	previous, err := Listen("tcp", address)
	require.NoError(t, err)
	inherited := duplicate(t, previous)
	require.NoError(t, previous.Close())

	_, err = listenUntil(net.Listen, "tcp", address, time.Now())
	require.True(t, neterr.IsAddrInUse(err), err)

	l, err := listenUntil(func(network, address string) (net.Listener, error) {
		defer func() { _ = inherited.Close() }() // The child calls exec after the first attempt.
		return net.Listen(network, address)
	}, "tcp", address, time.Now().Add(time.Hour))
	require.NoError(t, err)
	require.NoError(t, l.Close())
}
