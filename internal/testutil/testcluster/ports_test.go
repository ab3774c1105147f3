package testcluster

import (
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A child process holds a copy of the node's listener from fork until exec.
func TestNodeRestartsWhileItsListenerIsInherited(t *testing.T) {
	t.Parallel()
	c := WithoutTasksOrFsync().StartCluster(t, 1)
	address := c.Node(1).Addr
	p := c.nodes[1]
	p.mu.Lock()
	listener := p.closers[0].(*net.TCPListener)
	p.mu.Unlock()
	inherited, err := listener.File()
	require.NoError(t, err)
	c.KillNode(1)
	time.AfterFunc(500*time.Millisecond, func() { _ = inherited.Close() })
	require.Equal(t, address, c.StartNode(1).Addr)
}
