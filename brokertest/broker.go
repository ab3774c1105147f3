package brokertest

import (
	"testing"
	"time"

	"minikafka/broker"
	"minikafka/internal/testutil/testcluster"
)

// The types of this package wrap those of package testcluster instead of aliasing them, because
// go doc does not list the fields and methods of an alias.

// Broker is a running in-process broker.
type Broker struct {
	*broker.Broker
	// Addr is the host:port of the first listener, or of the controller listener on a dedicated
	// controller.
	Addr string
	// Dir is the data directory.
	Dir string

	fixtures
	node *testcluster.Broker
}

// newBroker wraps a broker that t has just started.
func newBroker(t testing.TB, node *testcluster.Broker) *Broker {
	t.Helper()
	return wrapNode(newFixtures(t, node.Fixtures), node)
}

// wrapNode returns a Broker whose setup methods connect to node, and otherwise behave like f.
func wrapNode(f fixtures, node *testcluster.Broker) *Broker {
	f.setup = node.Fixtures
	f.setup.T = f.t
	return &Broker{Broker: node.Broker, Addr: node.Addr, Dir: node.Dir, fixtures: f, node: node}
}

// For returns the same broker with methods that fail t. A test needs it for a broker of [Main] or of its parent.
// If t fails, it logs the findings from this call on.
func (b *Broker) For(t testing.TB) *Broker {
	t.Helper()
	return wrapNode(b.forTest(t), b.node)
}

// Addrs returns Addr as a list, like [Cluster.Addrs].
func (b *Broker) Addrs() []string { return []string{b.Addr} }

// StopNode shuts the broker down. For a node of a cluster, use [Cluster.StopNode].
func (b *Broker) StopNode() {
	b.t.Helper()
	b.controlNode("stopped", b.node.StopNode)
}

// KillNode simulates kill -9: the broker closes its connections at once and writes nothing more to disk.
// For a node of a cluster, use [Cluster.KillNode].
func (b *Broker) KillNode() {
	b.t.Helper()
	b.controlNode("killed", b.node.KillNode)
}

// StartNode starts a stopped or killed broker with the same data and ports, and replaces b.Broker.
func (b *Broker) StartNode() {
	b.t.Helper()
	b.controlNode("started", b.node.TryStartNode)
	b.Broker = b.node.Broker
}

// Reset prepares the broker for the next test, like [Cluster.Reset]. If it starts the broker, it replaces b.Broker.
func (b *Broker) Reset() {
	b.t.Helper()
	b.fixtures.Reset()
	b.Broker = b.node.Broker
}

func (b *Broker) controlNode(participle string, do func() error) {
	b.t.Helper()
	if !b.node.IsSingle() {
		b.t.Fatalf("brokertest: a node of a cluster must be %s through the Cluster", participle)
	}
	if err := do(); err != nil {
		b.t.Fatalf("brokertest: the broker could not be %s: %v", participle, err)
	}
	b.setup.Kit.RecordEvent("the test " + participle + " the broker")
}

// Clock returns the broker's clock.
func (b *Broker) Clock() *Clock { return &Clock{b.node.Clock()} }

// Clock is the brokers' clock. It follows the system clock, and a test can advance it to trigger
// retention, group session timeouts and transaction timeouts. Advancing it does not expire broker
// heartbeat sessions.
type Clock struct{ clock *testcluster.Clock }

// Now returns the brokers' current time.
func (c *Clock) Now() time.Time { return c.clock.Now() }

// Advance moves the clock forward by d. Timers that become due fire immediately, but Advance does
// not wait for their work to complete.
func (c *Clock) Advance(d time.Duration) { c.clock.Advance(d) }

// Fault is a fault injection rule; see docs/reference/test-kit.md.
type Fault = broker.Fault
