// Package brokertest runs brokers inside a Go test. A broker listens on a free loopback port,
// stores its data in a temporary directory, and stops when the test finishes.
//
//	b := brokertest.Start(t)
//	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr))
//
// [StartCluster] and its variants start a [Cluster], which supports killing nodes and partitioning
// the network. Both types can create and seed topics and inject faults. See examples/unittest.
// A failed test logs [Broker.Findings]: the probable mistakes of its clients, and what they did.
//
// The brokers have only the core, so that a test links and starts quickly. [Options] adds the schema registry,
// metrics, the console and background tasks. See docs/guides/test-fixtures.md.
package brokertest

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"minikafka/broker"
	"minikafka/config"
	"minikafka/internal/testutil/testcluster"
)

// ControllerID is the node ID of the controller started by [StartWithDedicatedController].
const ControllerID = testcluster.ControllerID

// Options holds the settings that are not broker configs. The functions of this package use the
// zero Options:
//
//	b := brokertest.Options{SchemaRegistry: brokerregistry.New}.Start(t)
//
// Each component is a subpackage of broker. Its ports are free ones. In a Cluster, they change
// when a node restarts.
type Options struct {
	// SchemaRegistry is brokerregistry.New to serve the schema registry at Broker.SchemaRegistryURL.
	SchemaRegistry broker.SchemaRegistryFunc
	// Metrics is brokermetrics.New to serve /metrics at Broker.HTTPAddress.
	Metrics broker.MetricsFunc
	// HTTP is brokerconsole.New to serve the console at Broker.HTTPAddress.
	HTTP func(*config.Values, *slog.Logger) (func(*broker.Broker) http.Handler, error)
	// Tasks is brokertasks.New to run state files, balancing, backups and mirrors.
	Tasks func(context.Context, *config.Values) (broker.TaskHook, error)
	// TLS makes all clients use TLS, with a generated certificate. They connect with Broker.ClientOptions or
	// Broker.TLSConfig. The schema registry and the console keep HTTP.
	TLS bool
	// Users maps user names to passwords. If it is not empty, all clients must log in, with PLAIN, SCRAM-SHA-256
	// or SCRAM-SHA-512. The security protocol is then SASL_SSL with TLS, and otherwise SASL_PLAINTEXT.
	Users map[string]string
	// Fsync makes the brokers flush each write to disk before they acknowledge it, as they do outside tests.
	// Without it, they flush only if a flush config asks for it, or if the test names their data directory.
	// Cluster.KillNode loses no data in either case.
	Fsync bool
	// Timeout limits each setup method and each wait, such as AwaitRecords. The default is a minute.
	Timeout time.Duration
}

func (o Options) starter(properties []string) testcluster.Starter {
	const freePort = "127.0.0.1:0"
	defaults := config.FixtureDefaults()
	if o.SchemaRegistry != nil {
		defaults[config.SchemaRegistryListeners.Name()] = freePort
	}
	if o.Metrics != nil || o.HTTP != nil {
		defaults[config.HTTPListeners.Name()] = freePort
	}
	isTemporary := !slices.ContainsFunc(properties, namesLogDir)
	return testcluster.Starter{
		SchemaRegistry: o.SchemaRegistry, Metrics: o.Metrics, NewHTTP: o.HTTP, NewTasks: o.Tasks,
		Defaults: defaults, SkipFsync: isTemporary && !o.Fsync, Timeout: o.Timeout, IsBrokertest: true,
	}
}

// namesLogDir reports whether a property puts records outside the temporary directory of the test.
func namesLogDir(property string) bool {
	name, dirs, _ := strings.Cut(property, "=")
	isDirConfig := slices.Contains([]string{"log.dirs", "log.dir"}, strings.TrimSpace(name))
	isNamed := func(dir string) bool { return !strings.Contains(dir, "{dir}") }
	return isDirConfig && slices.ContainsFunc(strings.Split(dirs, ","), isNamed)
}

// Start starts a broker with an empty data directory and returns once it accepts requests. The
// properties, each "name=value", override the development defaults (config.DevDefaults and
// config.FixtureDefaults). It fails the test if the broker cannot start or a property name is unknown.
func Start(t testing.TB, properties ...string) *Broker {
	t.Helper()
	return Options{}.Start(t, properties...)
}

// Start is like the function [Start].
func (o Options) Start(t testing.TB, properties ...string) *Broker {
	t.Helper()
	b := newBroker(t, o.securedStarter(t, properties).Start(t, properties...))
	b.applySecurity(o)
	return b
}

// StartIn is like [Start] but uses dir as the data directory, which may contain the data of an
// earlier broker. That data can outlive the test, so the broker flushes as with Options.Fsync.
func StartIn(t testing.TB, dir string, properties ...string) *Broker {
	t.Helper()
	return Options{}.StartIn(t, dir, properties...)
}

// StartIn is like the function [StartIn].
func (o Options) StartIn(t testing.TB, dir string, properties ...string) *Broker {
	t.Helper()
	o.Fsync = true
	b := newBroker(t, o.securedStarter(t, properties).StartIn(t, dir, properties...))
	b.applySecurity(o)
	return b
}

// StartCluster starts a cluster of n brokers with node IDs 1 to n, whose topics have up to three
// replicas by default. With three or more nodes it survives the loss of any node: nodes 1 to 3 are
// controllers. Otherwise node 1 is the only controller. Each property has the form "name=value",
// and "{dir}" in it expands to the node's data directory.
func StartCluster(t testing.TB, n int, properties ...string) *Cluster {
	t.Helper()
	return Options{}.StartCluster(t, n, properties...)
}

// StartCluster is like the function [StartCluster].
func (o Options) StartCluster(t testing.TB, n int, properties ...string) *Cluster {
	t.Helper()
	c := newCluster(t, o.securedStarter(t, properties).StartCluster(t, n, properties...))
	c.applySecurity(o)
	return c
}

// StartWithSingleController starts n brokers, of which node 1 is also the only controller. No
// leaders are elected while it is down. Unlike in [StartCluster], topics have one replica by default.
func StartWithSingleController(t testing.TB, n int, properties ...string) *Cluster {
	t.Helper()
	return newCluster(t, Options{}.starter(properties).StartWithSingleController(t, n, properties...))
}

// StartWithDedicatedController is like [StartWithSingleController] but runs the controller on a
// separate node, [ControllerID].
func StartWithDedicatedController(t testing.TB, n int, properties ...string) *Cluster {
	t.Helper()
	return newCluster(t, Options{}.starter(properties).StartWithDedicatedController(t, n, properties...))
}

// StartStaticQuorum is like [StartWithSingleController] but every node is a voting controller
// (controller.quorum.voters). The quorum is available while a majority of the nodes is running.
func StartStaticQuorum(t testing.TB, n int, properties ...string) *Cluster {
	t.Helper()
	return newCluster(t, Options{}.starter(properties).StartStaticQuorum(t, n, properties...))
}

// StartDynamicQuorum starts node 1 as the only voter of a dynamic quorum (KIP-853). Nodes 2 to n
// can be started later; their controllers are observers until they are added as voters.
func StartDynamicQuorum(t testing.TB, n int, properties ...string) *Cluster {
	t.Helper()
	return newCluster(t, Options{}.starter(properties).StartDynamicQuorum(t, n, properties...))
}
