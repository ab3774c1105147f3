// Package brokertest runs brokers inside a Go test. A broker listens on a free loopback port,
// stores its data in a temporary directory, and stops when the test finishes.
//
//	b := brokertest.Start(t)
//	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr))
//
// [StartCluster] and its variants start a [Cluster], which supports killing nodes and partitioning
// the network. Both types can create and seed topics and inject faults. See examples/unittest.
//
// The brokers run the same background tasks as the minikafka command, so minikafka.apply.source and
// minikafka.balance.mode take effect. [StartMirror] mirrors one cluster to another.
package brokertest

import (
	"testing"

	"minikafka/broker/brokertasks"
	"minikafka/internal/testutil/testcluster"
)

// ControllerID is the node ID of the controller started by [StartWithDedicatedController].
const ControllerID = testcluster.ControllerID

// WithSchemaRegistry is a property that serves the schema registry on a free port of each broker. Its URL is
// [broker.Broker.SchemaRegistryURL], and changes when the broker restarts.
const WithSchemaRegistry = "minikafka.schema.registry.listeners=127.0.0.1:0"

func starter() testcluster.Starter { return testcluster.Starter{NewTasks: brokertasks.New} }

// Start starts a broker with an empty data directory and returns once it accepts requests. The
// properties, each "name=value", override the development defaults (config.DevDefaults). It fails
// the test if the broker cannot start or a property name is unknown. Deleted topics are removed at
// once, unless minikafka.deleted.topic.retention.ms or log.segment.delete.delay.ms is set.
func Start(t testing.TB, properties ...string) *Broker {
	t.Helper()
	return newBroker(t, starter().Start(t, properties...))
}

// StartIn is like [Start] but uses dir as the data directory, which may contain the data of an
// earlier broker.
func StartIn(t testing.TB, dir string, properties ...string) *Broker {
	t.Helper()
	return newBroker(t, starter().StartIn(t, dir, properties...))
}

// StartCluster starts a cluster of n brokers with node IDs 1 to n, whose topics have up to three
// replicas by default. With three or more nodes it survives the loss of any node: nodes 1 to 3 are
// controllers. Otherwise node 1 is the only controller. Each property has the form "name=value",
// and "{dir}" in it expands to the node's data directory.
func StartCluster(t testing.TB, n int, properties ...string) *Cluster {
	t.Helper()
	return newCluster(t, starter().StartCluster(t, n, properties...))
}

// StartWithSingleController starts n brokers, of which node 1 is also the only controller. No
// leaders are elected while it is down. Unlike in [StartCluster], topics have one replica by default.
func StartWithSingleController(t testing.TB, n int, properties ...string) *Cluster {
	t.Helper()
	return newCluster(t, starter().StartWithSingleController(t, n, properties...))
}

// StartWithDedicatedController is like [StartWithSingleController] but runs the controller on a
// separate node, [ControllerID].
func StartWithDedicatedController(t testing.TB, n int, properties ...string) *Cluster {
	t.Helper()
	return newCluster(t, starter().StartWithDedicatedController(t, n, properties...))
}

// StartStaticQuorum is like [StartWithSingleController] but every node is a voting controller
// (controller.quorum.voters). The quorum is available while a majority of the nodes is running.
func StartStaticQuorum(t testing.TB, n int, properties ...string) *Cluster {
	t.Helper()
	return newCluster(t, starter().StartStaticQuorum(t, n, properties...))
}

// StartDynamicQuorum starts node 1 as the only voter of a dynamic quorum (KIP-853). Nodes 2 to n
// can be started later; their controllers are observers until they are added as voters.
func StartDynamicQuorum(t testing.TB, n int, properties ...string) *Cluster {
	t.Helper()
	return newCluster(t, starter().StartDynamicQuorum(t, n, properties...))
}
