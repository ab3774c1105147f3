package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"time"

	"minikafka/broker/internal/components"
	"minikafka/broker/internal/initialtopics"
	"minikafka/broker/internal/killswitch"
	"minikafka/broker/internal/metrics"
	"minikafka/broker/internal/network"
	"minikafka/broker/internal/testapi"
	"minikafka/config"
	"minikafka/controller"
	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/loggers"
	"minikafka/internal/lib/logguard"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/registryapi"
	"minikafka/internal/server/security"
)

// Options configures a Broker. Only Config is required.
//
// Tasks, SchemaRegistry, Metrics and HTTP add the optional components. If one of them is nil, Start and requests
// that alter configs reject the configs of that component.
type Options struct {
	// Config is the node's static configuration, as returned by config.Load.
	Config *config.Values
	// Version is the program's version, which the node reports to administrators. If it is empty, they see
	// it as unknown.
	Version string
	// ClusterID is the ID with which new log directories are formatted. If it is empty, the
	// existing ID is used or a new one is generated.
	ClusterID string
	// FormerClusterID, if not empty, is the cluster that a controller belonged to before it lost all its directories.
	// Start then creates no new cluster. It returns ErrFormerClusterNotFound unless another controller
	// has the metadata.
	FormerClusterID string
	// Standalone makes a new node bootstrap a cluster as its only controller, even if
	// controller.quorum.bootstrap.servers lists others.
	Standalone bool
	// InitialControllers lists the voters of a new cluster as comma-separated
	// id@host:port:directory.id entries, like kafka-storage --initial-controllers. It is ignored
	// for an existing cluster.
	InitialControllers string
	// Predecessors lists the log directories of former controllers whose metadata log a new node
	// takes over.
	Predecessors []string
	// Features overrides the initial feature levels of a new cluster, such as
	// transaction.version=1. It is ignored for an existing cluster.
	Features map[string]int16
	// Topics are created at startup if they do not exist, before the lines are written to Announce.
	Topics []Topic
	// DeferTopics leaves the creation of Topics to CreateTopics, for a caller that starts several brokers.
	DeferTopics bool
	// SilenceTopicErrors keeps Start from logging the Topics that it fails to create, for a caller that
	// reports the error of CreateTopics.
	SilenceTopicErrors bool
	// Users lists SCRAM users in the format of kafka-storage --add-scram:
	// SCRAM-SHA-256=[name=alice,password=pw]. A start applies what has changed in the list since the
	// previous start, and keeps the changes of clients. A start without any deletes none.
	Users []string
	// Logins maps user names to their password for both SCRAM mechanisms. It is applied like Users,
	// but a start without any deletes those of the previous start.
	Logins map[string]string
	// GrantedLogins names the Logins that get ACLs for all topics, groups, transactional IDs and locks, and to
	// describe the cluster. A user gets them at its first start in the list, and loses them at the first without it.
	GrantedLogins []string

	FS     vfs.FS       // Defaults to the OS file system.
	Clock  clock.Clock  // Defaults to the system clock.
	Logger *slog.Logger // Defaults to no logging.
	// LogLevel holds the root logger's level, which starts at Logger's level if LogLevel is nil.
	// Levels set through the BROKER_LOGGER resource override the level of Logger's handler.
	LogLevel *slog.LevelVar
	// LogsAllRejections sets the logger of rejected requests to INFO, whatever the root logger's level is.
	LogsAllRejections bool

	Listen func(network, address string) (net.Listener, error) // Defaults to net.Listen.
	// LogOutputStatus, if not nil, returns the number of lines that Logger's handler has dropped and
	// for how long its output has been blocked, for metrics and health. The handler must not block:
	// the node logs while it holds locks.
	LogOutputStatus func() (dropped int64, blocked time.Duration)
	// Dial opens connections to other nodes. It defaults to TCP.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// TrustedPrincipal, if not nil, is called for each connection that a broker listener accepts. If it returns a
	// principal, such as "User:admin", the connection acts as that principal without TLS and SASL. It is meant for
	// connections that the program itself has opened, and must return "" for all others.
	TrustedPrincipal func(net.Conn) string
	// Published holds, by listener name, the address to advertise to clients on a container's host and inside
	// the container. It applies to a single broker without advertised.listeners, and may be nil.
	Published map[string]PublishedAddress
	// IsOpenByChoice means that the user has asked for access without authentication from other hosts. A broker
	// listener that allows it is then logged as information instead of a warning.
	IsOpenByChoice bool
	// InContainer makes errors and warnings advise the variables of the container image instead of flags.
	InContainer bool
	// PrintNotice, if not nil, receives a line when a group starts to read, stops moving and moves again. That needs
	// minikafka.activity.enable, and a cluster whose brokers are all in this process. It must not block.
	PrintNotice func(line string)
	// Colocated, if not nil, returns the running brokers of the cluster that are in this process, always in the same
	// order. The first of them prints the notices and logs the findings of all.
	Colocated func() []*Broker
	// Announce, if not nil, receives Apache Kafka's startup lines, such as "Kafka Server started".
	Announce io.Writer
	// HTTPDefault is the HTTP server's host:port if minikafka.http.listeners is not set; empty
	// means no server. If the address is in use, the broker logs a warning and runs without HTTP.
	HTTPDefault string
	// SchemaRegistryDefault is like HTTPDefault for minikafka.schema.registry.listeners. A registry that only
	// this default enables does not take over the topic of another one until a client changes a schema.
	SchemaRegistryDefault string
	// SchemaRegistry is brokerregistry.New, or nil for a broker without a schema registry.
	SchemaRegistry SchemaRegistryFunc
	// Metrics is brokermetrics.New, or nil for a node without /metrics and client telemetry.
	Metrics MetricsFunc
	// HTTP, if not nil, returns the handler for all paths other than the built-in health, metrics,
	// pprof and test API endpoints. It is called on the first such request, which may arrive before
	// Start has returned; methods that are valid only after Start must not be used then. Stop
	// cancels the handler's request contexts first. brokerconsole.New returns the value for the console.
	HTTP func(*Broker) http.Handler
	// Tasks returns the background tasks that a configuration enables. It is called at the end of
	// Start and after each config change, except on a dedicated controller. A task starts when its
	// name appears, restarts when its Revision changes and stops when the name disappears.
	//
	// brokertasks.New returns the hook for minikafka.apply.source, minikafka.balance.mode, backups and mirrors;
	// a hook with other tasks should include its result.
	Tasks TaskHook
	// TestKit, if not nil, lets a test control this node together with the others that share it. They
	// must belong to one cluster and share their Clock. The HTTP port serves its operations only with
	// minikafka.http.test.api.enable=true, which also creates a missing TestKit.
	TestKit *TestKit
	// IsTestFixture means that the node exists only for a test, so that the test API needs no warning.
	IsTestFixture bool
	// OnFlushConfig, if not nil, is called before a config takes effect that makes the broker flush the records
	// of applications, possibly more than once. It lets an FS skip its syncs until then. It must not block.
	OnFlushConfig func()
	// IsKillable enables Broker.Kill. It adds a check to each write to a file.
	IsKillable bool
	// Fatal is called at most once, on an unrecoverable error such as a failed fsync of the
	// metadata log or the loss of all log directories. It should exit the process. If it is nil,
	// the broker logs the error and stops.
	Fatal func(error)

	// logins holds Logins in the format of Users.
	logins []string
	// credentials holds the SCRAM credentials parsed from Users and Logins.
	credentials []*metadata.UserScramCredentialRecord
	// killSwitch is nil unless IsKillable is true.
	killSwitch *killswitch.Switch
	// loggers holds the run-time log levels.
	loggers *loggers.Registry
	// nodeDialer implements the default Dial. It is nil if the caller has set Dial.
	nodeDialer *network.NodeDialer
	// formatOnly is set by Format, which formats the log directories without starting the broker.
	formatOnly bool
	// initialVoters is the voter set parsed from InitialControllers.
	initialVoters []metadata.KRaftVoter
}

// SchemaRegistryFunc is the type of brokerregistry.New.
type SchemaRegistryFunc func(registryapi.Options) registryapi.Service

// MetricsFunc is the type of brokermetrics.New.
type MetricsFunc func(*slog.Logger, func() metrics.Sources) http.Handler

// Topic describes a topic that the broker creates at startup if it does not exist.
type Topic = initialtopics.Topic

// TestKit holds the fault injection rules of a cluster in one process, and implements the operations
// of docs/reference/test-kit.md. The zero value is ready to use. Tests should use package brokertest.
type TestKit = testapi.Kit

// TestKitInfo holds the addresses and the client settings of a TestKit's nodes.
type TestKitInfo = testapi.Info

// Fault is a fault injection rule; see docs/reference/test-kit.md.
type Fault = testapi.Fault

// parseUsers derives the credentials of Users and Logins.
func (o *Options) parseUsers() error {
	for _, name := range slices.Sorted(maps.Keys(o.Logins)) {
		users, err := security.PairedScramUsers(name, o.Logins[name])
		if err != nil {
			return err
		}
		o.logins = append(o.logins, users...)
	}
	for _, name := range o.GrantedLogins {
		if _, ok := o.Logins[name]; !ok || "User:"+name == security.WildcardPrincipal {
			return fmt.Errorf("invalid name %q in Options.GrantedLogins: must be one user of Options.Logins", name)
		}
	}
	for _, user := range slices.Concat(o.Users, o.logins) {
		credential, err := security.ParseScramUser(user)
		if err != nil {
			return err
		}
		o.credentials = append(o.credentials, credential)
	}
	return nil
}

func (o Options) validate() (Options, error) {
	if o.Config == nil {
		return o, errors.New("broker: Options.Config is required")
	}
	if err := cmp.Or(o.Config.CheckResolved(), o.Config.CheckSupported(),
		security.CheckClientTrust(o.Config)); err != nil {
		return o, fmt.Errorf("broker: %w", err)
	}
	if o.SchemaRegistryDefault != "" && o.SchemaRegistry == nil {
		return o, components.MissingError{Name: "Options.SchemaRegistryDefault", Fix: components.AddSchemaRegistry}
	}
	if err := o.parseUsers(); err != nil {
		return o, fmt.Errorf("broker: %w", err)
	}
	// Combining these options with static voters would make each voter bootstrap a separate
	// cluster.
	if (o.Standalone || o.InitialControllers != "") && config.HasStaticVoters(o.Config) {
		return o, errors.New(
			"broker: controller.quorum.voters conflicts with --standalone and --initial-controllers: " +
				"remove controller.quorum.voters and list the controllers in controller.quorum.bootstrap.servers")
	}
	var err error
	o.initialVoters, err = controller.InitialVoters(o.InitialControllers, o.Config)
	if err != nil {
		return o, fmt.Errorf("broker: %w", err)
	}
	if o.Clock == nil {
		o.Clock = clock.Real()
		if config.Get(o.Config, config.HTTPTestAPIEnable) {
			o.Clock = clock.NewOffsetClock()
		}
	}
	if o.TestKit == nil && config.Get(o.Config, config.HTTPTestAPIEnable) {
		o.TestKit = new(TestKit)
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.IsKillable {
		o.killSwitch = new(killswitch.Switch)
		o.Logger = o.killSwitch.WrapLogger(o.Logger)
	}
	o.loggers, o.Logger = loggers.New(logguard.Wrap(o.Logger), o.LogLevel)
	if o.LogsAllRejections {
		o.loggers.SetLevel(loggers.Rejections, slog.LevelInfo)
	}
	if o.FS == nil {
		o.FS = vfs.OSWithFallbackLog(vfs.NewFallbackLog(o.Logger))
	}
	if o.LogOutputStatus == nil {
		o.LogOutputStatus = func() (int64, time.Duration) { return 0, 0 }
	}
	if o.Listen == nil {
		o.Listen = net.Listen
	}
	if o.Dial == nil {
		o.nodeDialer = network.NewNodeDialer(o.Logger)
		o.Dial = o.nodeDialer.Dial
	}
	if o.IsKillable {
		o.FS = o.killSwitch.WrapFS(o.FS)
		o.Dial = o.killSwitch.WrapDial(o.Dial)
	}
	if o.Announce == nil {
		o.Announce = io.Discard
	}
	return o, nil
}
