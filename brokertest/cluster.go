package brokertest

import (
	"fmt"
	"testing"

	"minikafka/internal/testutil/testcluster"
)

// Cluster is a set of in-process nodes on the loopback interface that replicate, elect leaders and
// fail over. A test can stop and kill nodes, partition the network, stall disks and advance the
// clock.
type Cluster struct {
	fixtures
	cluster *testcluster.Cluster
}

func newCluster(t testing.TB, cluster *testcluster.Cluster) *Cluster {
	t.Helper()
	return &Cluster{fixtures: newFixtures(t, cluster.Fixtures), cluster: cluster}
}

// For returns the same cluster with setup and start methods that fail t, like [Broker.For].
func (c *Cluster) For(t testing.TB) *Cluster {
	t.Helper()
	return &Cluster{fixtures: c.forTest(t), cluster: c.cluster}
}

// ChangeControllerAddress assigns a new controller listener port to a stopped node. It takes effect
// when the node restarts.
func (c *Cluster) ChangeControllerAddress(id int) {
	c.t.Helper()
	c.cluster.ChangeControllerAddress(id)
}

// Node returns the node with the given ID. It panics if that node is not running.
func (c *Cluster) Node(id int) *Broker { return wrapNode(c.fixtures, c.cluster.Node(id)) }

// Addrs returns the host:port of every running broker, in the order of their node IDs.
func (c *Cluster) Addrs() (addrs []string) { return c.cluster.Addrs() }

// Clock returns the clock shared by all nodes.
func (c *Cluster) Clock() *Clock { return &Clock{c.cluster.Clock()} }

// StartNode starts a node. A restarted node keeps its data directory and ports.
func (c *Cluster) StartNode(id int) *Broker {
	c.t.Helper()
	c.StartNodes(id)
	return c.Node(id)
}

// TryStartNode is like [Cluster.StartNode] but returns an error instead of failing the test.
func (c *Cluster) TryStartNode(id int) error { return c.cluster.TryStartNode(id) }

// StartNodes starts the nodes concurrently and returns when all of them have started.
func (c *Cluster) StartNodes(ids ...int) {
	c.t.Helper()
	errs := c.cluster.TryStartNodes(ids...)
	for i, id := range ids {
		if errs[i] != nil {
			c.t.Fatalf("brokertest: node %d: %v", id, errs[i])
		}
		c.setup.Kit.RecordEvent(fmt.Sprint("the test started node ", id))
	}
}

// StopNode stops a node with a controlled shutdown, which first moves partition leadership to other
// brokers.
func (c *Cluster) StopNode(id int) {
	c.t.Helper()
	c.cluster.StopNode(id)
	c.setup.Kit.RecordEvent(fmt.Sprint("the test stopped node ", id))
}

// StopAll stops all nodes concurrently, like `docker compose down`.
func (c *Cluster) StopAll() {
	c.t.Helper()
	c.cluster.StopAll()
}

// KillNode simulates kill -9: the node performs no controlled shutdown and writes nothing more to
// disk.
func (c *Cluster) KillNode(id int) {
	c.cluster.KillNode(id)
	c.setup.Kit.RecordEvent(fmt.Sprint("the test killed node ", id))
}

// StallDisk blocks all disk operations of a node except reads until resume is called. The caller
// must call resume before the node is stopped or killed.
func (c *Cluster) StallDisk(id int) (resume func()) { return c.cluster.StallDisk(id) }

// FillDisk makes a node's disk report no free space until free is called. The node notices within
// a few seconds.
func (c *Cluster) FillDisk(id int) (free func()) { return c.cluster.FillDisk(id) }

// PartitionNetwork blocks traffic between nodes a and b without closing their connections, so the
// failure is detected only by timeouts such as broker.session.timeout.ms. Clients can still reach
// both nodes.
func (c *Cluster) PartitionNetwork(a, b int) { c.cluster.PartitionNetwork(a, b) }

// HealNetwork removes all network partitions.
func (c *Cluster) HealNetwork() { c.cluster.HealNetwork() }
