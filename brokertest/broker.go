package brokertest

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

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

func newBroker(t testing.TB, node *testcluster.Broker) *Broker {
	return &Broker{Broker: node.Broker, Addr: node.Addr, Dir: node.Dir, fixtures: fixtures{t, node}, node: node}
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

// Fault is a fault injection rule; see docs/guides/fault-injection.md.
type Fault = broker.Fault

// fixtures provides the test setup methods of both Broker and Cluster.
type fixtures struct {
	t     testing.TB
	setup interface {
		CreateTopic(name string, partitions int32, configs ...string)
		Seed(topic string, values ...string)
		SeedRecords(records ...*kgo.Record)
		InjectFault(fault Fault) (remove func())
	}
}

// CreateTopic creates a topic with the default replication factor. Each config has the form
// "name=value". It fails the test on error, and needs a PLAINTEXT first listener.
func (f fixtures) CreateTopic(name string, partitions int32, configs ...string) {
	f.t.Helper()
	f.setup.CreateTopic(name, partitions, configs...)
}

// Seed produces one record without a key for each value. See SeedRecords.
func (f fixtures) Seed(topic string, values ...string) {
	f.t.Helper()
	f.setup.Seed(topic, values...)
}

// SeedRecords produces records with acks=all and sets their Partition and Offset. They are
// partitioned by key, as by the Java client. A missing topic is created. It fails the test on
// error, and needs a PLAINTEXT first listener.
func (f fixtures) SeedRecords(records ...*kgo.Record) {
	f.t.Helper()
	f.setup.SeedRecords(records...)
}

// InjectFault adds a rule to every node, or only to fault.Node, and returns a function that removes
// it. Its Times are counted across all nodes. It fails the test if the rule is invalid.
func (f fixtures) InjectFault(fault Fault) (remove func()) {
	f.t.Helper()
	return f.setup.InjectFault(fault)
}
