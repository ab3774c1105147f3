//go:build unix

package testcluster

import (
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/broker"
)

// A child process holds a copy of the node's listener from fork until exec.
func TestNodeRestartsWhileItsListenerIsInherited(t *testing.T) {
	t.Parallel()
	var listeners sync.Map // By address.
	starter := WithoutTasksOrFsync()
	starter.Customize = func(o *broker.Options) {
		listen := o.Listen
		o.Listen = func(network, address string) (net.Listener, error) {
			l, err := listen(network, address)
			if err == nil {
				listeners.Store(l.Addr().String(), l.(struct{ net.Listener }).Listener)
			}
			return l, err
		}
	}
	c := starter.StartCluster(t, 1)
	address := c.Node(1).Addr
	listener, _ := listeners.Load(address)
	inherited, err := listener.(*net.TCPListener).File()
	require.NoError(t, err)
	c.KillNode(1)
	time.AfterFunc(500*time.Millisecond, func() { _ = inherited.Close() })
	require.Equal(t, address, c.StartNode(1).Addr)
}
