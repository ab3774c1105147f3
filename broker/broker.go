package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/broker/internal/clockcheck"
	"minikafka/broker/internal/clusterid"
	"minikafka/broker/internal/components"
	"minikafka/broker/internal/dynamicconfig"
	"minikafka/broker/internal/eventlog"
	"minikafka/broker/internal/httpserver"
	"minikafka/broker/internal/incarnation"
	"minikafka/broker/internal/initialtopics"
	"minikafka/broker/internal/interbroker"
	"minikafka/broker/internal/logdirs"
	"minikafka/broker/internal/metrics"
	"minikafka/broker/internal/network"
	"minikafka/broker/internal/nodehealth"
	"minikafka/broker/internal/nodememory"
	"minikafka/broker/internal/shutdown"
	"minikafka/broker/internal/tasks"
	"minikafka/broker/internal/testapi"
	"minikafka/config"
	"minikafka/controller"
	"minikafka/groupcoord"
	"minikafka/handlers"
	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/lib/loggers"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/lifecycle"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/registryapi"
	"minikafka/internal/server/security"
	"minikafka/internal/server/sharecoord"
	"minikafka/internal/server/sharecoord/sharefetch"
	"minikafka/internal/server/telemetry"
	"minikafka/internal/server/txncoord"
	"minikafka/internal/spec/health"
	"minikafka/logstore"
	"minikafka/replication"
	"minikafka/replication/mirror"
)

// drainTimeout is the maximum time that Stop waits for in-flight requests.
const drainTimeout = 5 * time.Second

// Broker is a cluster node with the broker role, the controller role, or both.
type Broker struct {
	opts   Options
	nodeID int32
	// currentConfig holds the node's configuration with the dynamic broker configs applied.
	currentConfig *dynamicconfig.Manager
	reloader      *dynamicconfig.Reloader // Nil unless config providers are reloaded.

	store            *logstore.Store
	storeOpened      chan struct{} // Closed when opening the store has succeeded or failed.
	clockCheck       *clockcheck.Monitor
	clusterID        clusterid.Resolver
	metadataLog      metadataLogFormatter
	lostTopicLogs    map[logstore.TopicPartition]bool // See replication.Options.LostTopicLogs.
	replicaHistory   *replication.ReplicaHistory
	cluster          metadataQuorum
	standalone       bool                 // standalone is true if this node is the only controller.
	authorizer       *security.Authorizer // authorizer is nil if authorization is disabled.
	events           *eventlog.Log
	audit            *security.AuditLogger
	quotas           *security.Quotas
	partitions       *replication.Manager
	mirrors          *mirror.Manager // Nil until the broker role has started.
	dirAssignments   *logdirs.AssignmentsManager
	groups           *groupcoord.Service
	transactions     *txncoord.Service
	txnLosses        *txncoord.LossTracker
	handlers         *handlers.Handlers
	shareFetch       *sharefetch.Manager
	lifecycle        atomic.Pointer[lifecycle.Manager]
	shareCoordinator *sharecoord.Service
	sharePersister   *interbroker.SharePersister
	offsetLister     *interbroker.OffsetLister
	registry         registryapi.Service // Nil without Options.SchemaRegistry.
	registryClient   *interbroker.RegistryClient
	memory           *membudget.Pool // Nil if the process has no memory limit.

	network                    *network.Server
	interBrokerListener        string // Name of the inter-broker listener.
	dialBroker, dialController network.DialFunc
	quorumTraffic              network.QuorumTraffic
	// credentialSource returns the metadata image in which SASL authentication looks up SCRAM
	// credentials and delegation tokens.
	credentialSource atomic.Pointer[func() *metadata.Image]

	http *httpserver.Server
	// registryHTTP is nil unless this broker serves the schema registry's REST API.
	registryHTTP *httpserver.Server
	progress     nodehealth.Progress
	health       *nodehealth.Monitor
	tasks        *tasks.Runner
	history      metrics.Recorder
	activity     *activity.Store // Nil unless minikafka.activity.enable is true.
	telemetry    *telemetry.Manager

	stops stopStages
	// finalEpoch is the broker epoch that marks the shutdown as clean, or -1 if the broker never
	// registered. The controlled shutdown sets it.
	finalEpoch int64
	fatalOnce  sync.Once
	stopOnce   sync.Once
	stopErr    error
}

// stopStages holds the stop functions of the components that have started. Broker.stop runs the
// stages in the order of the fields, and each stage in the reverse of its start order.
type stopStages struct {
	// background stops before the controlled shutdown, while the broker still serves requests: a task
	// needs that to release its lock.
	background shutdown.Stack
	// diskHandling stops after the controlled shutdown, which a stalled disk could otherwise block,
	// and before the components, whose last writes must not wait for disk space.
	diskHandling shutdown.Stack
	// components stops last, when no client request is in flight.
	components shutdown.Stack
}

// New validates the options and returns a Broker. No logs or ports are opened until Start.
func New(o Options) (*Broker, error) {
	o, err := o.validate()
	if err != nil {
		return nil, err
	}
	b := &Broker{opts: o, nodeID: config.Get(o.Config, config.NodeID), storeOpened: make(chan struct{}), finalEpoch: -1}
	b.authorizer, err = security.NewAuthorizer(o.Config)
	if err != nil {
		return nil, err
	}
	b.audit = security.NewAuditLogger(b.logger(loggers.Authorizer), o.Clock.Now)
	b.txnLosses = txncoord.NewLossTracker()
	b.history = metrics.NewRecorder(o.Config)
	if config.Get(o.Config, config.ActivityEnable) && config.IsBroker(o.Config) {
		b.activity = activity.NewStore(b.nodeID, time.Now)
	}
	b.telemetry = telemetry.NewManager(o.Config)
	b.events = eventlog.New(o.Logger, o.Clock, b.history.Timeline())
	b.quotas = security.NewQuotas(o.Config)
	b.memory = membudget.NewPool(membudget.Current(), o.Logger)
	b.quotas.ReportUntrackedTo(b.memory.Account(membudget.QuotaUsage))
	b.currentConfig = dynamicconfig.NewManager(dynamicconfig.Options{
		NodeID: b.nodeID, Config: o.Config, CheckStartup: CheckConfig, OnChange: b.reconfigure, Logger: o.Logger,
		Components: components.Linked{
			Tasks: o.Tasks != nil, SchemaRegistry: o.SchemaRegistry != nil,
			Metrics: o.Metrics != nil, Console: o.HTTP != nil,
		},
	})
	b.reloader = dynamicconfig.NewReloader(b.currentConfig, o.Clock)
	b.tasks = tasks.NewRunner(tasks.Options{Desired: b.desiredTasks, Config: b.currentConfig.Load, Logger: o.Logger})
	b.clockCheck = clockcheck.NewMonitor(clockcheck.Options{
		NodeID: b.nodeID, Clock: o.Clock, Logger: o.Logger,
		Enabled: func() bool { return config.Get(b.currentConfig.Load(), config.SelfRepairEnable) },
	})
	b.health = nodehealth.NewMonitor(nodehealth.Options{
		NodeID: b.nodeID, StaticConfig: o.Config, Config: b.currentConfig.Load, Progress: &b.progress,
		Lifecycle: b.lifecycle.Load, TasksStarting: b.tasks.Starting, Logger: o.Logger,
		WasRecentlyPaused: b.clockCheck.WasRecentlyPaused, Version: o.Version,
	})
	b.health.AddCheck(b.clockCheck.CheckHealth)
	b.health.AddCheck(b.currentConfig.CheckHealth)
	b.health.AddCheck(b.reloader.CheckHealth)
	b.health.AddCheck(b.tasks.CheckHealth)
	b.health.AddCheck((&nodememory.Monitor{Pool: b.memory}).CheckHealth)
	b.health.AddCheck(nodehealth.LogOutputCheck(o.LogOutputStatus))
	b.metadataLog = metadataLogFormatter{options: b.controllerOptions, formatOnly: o.formatOnly}
	b.clusterID = clusterid.Resolver{
		ControllerOptions: func() controller.Options { return b.controllerOptions("") },
		Progress:          &b.progress,
	}
	b.network = network.New(network.Options{
		NodeID:         b.nodeID,
		StaticConfig:   o.Config,
		Config:         b.currentConfig.Load,
		Quotas:         b.quotas,
		Audit:          b.audit,
		Activity:       b.activity,
		Memory:         b.memory,
		Image:          func() *metadata.Image { return (*b.credentialSource.Load())() },
		DelayListening: !b.isSoleController(),
		Published:      o.Published,
		IsOpenByChoice: o.IsOpenByChoice,
		Listen:         o.Listen,
		Dial:           o.Dial,
		Clock:          o.Clock,
		Logger:         b.logger(loggers.Network),

		TrustedPrincipal: o.TrustedPrincipal,
	})
	b.currentConfig.SetNetwork(b.network)
	b.health.AddCheck(b.network.CheckHealth)
	if o.SchemaRegistry != nil {
		b.registry = b.newSchemaRegistry()
		b.health.AddCheck(b.registry.CheckHealth)
	}
	if config.Get(o.Config, config.HTTPTestAPIEnable) && !o.IsTestFixture {
		o.Logger.Warn("test API is enabled; any client of the HTTP port (on a secured node, any local client) can inject faults and delete all topics",
			"config", config.HTTPTestAPIEnable.Name())
	}
	if o.TestKit != nil {
		b.registerWithTestKit()
	}
	return b, nil
}

// Start opens the log directories, catches up with the cluster metadata, loads the partitions and
// starts the listeners, in that order. It returns once the node is serving requests. On error it
// releases all resources.
func (b *Broker) Start(ctx context.Context) error {
	err := b.start(ctx)
	if err != nil {
		// Clean up with a new timeout, because Start may have failed due to ctx being canceled.
		stopCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainTimeout)
		defer cancel()
		_ = b.Stop(stopCtx)
		err = b.clusterID.UndoWrongGuess(err, b.store)
	}
	return err
}

// start starts the components. Each step registers its stop function before the next step can fail.
// docs/internals/node.md explains the order.
func (b *Broker) start(ctx context.Context) error {
	err := b.currentConfig.CheckStatic()
	if err != nil {
		return err
	}
	// stopQuorum closes the controller listeners, unless startup fails before it is registered.
	b.stops.components.PushContext(func(ctx context.Context) error {
		b.network.Controller.Shutdown(ctx)
		return nil
	})
	if err := b.network.Bind(); err != nil { // Detect port conflicts before writing to disk.
		return err
	}
	err = b.startHTTP()
	if err != nil {
		return err
	}
	if b.opts.TestKit != nil {
		b.reportAddressesToTestKit()
	}
	err = b.initDialers()
	if err != nil {
		return err
	}
	b.progress.SetPhase(nodehealth.PhaseOpeningLogDirs)
	if err := b.openStore(ctx); err != nil {
		return err
	}
	b.stops.components.Push(b.events.Close)
	// On a full disk, startup waits for space until ctx is done.
	b.store.SetRetries(true)
	b.stops.diskHandling.Push(func() { b.store.SetRetries(false) })
	defer context.AfterFunc(ctx, func() { b.store.SetRetries(false) })()
	logdirs.RestrictMetadataFiles(b.opts.FS, b.store.MetadataDir(), b.opts.Logger)
	b.progress.SetPhase(nodehealth.PhaseWaitingForMetadata)
	err = b.joinQuorum(ctx)
	b.stops.components.PushContext(b.stopQuorum) // A failed join may have served the controller listeners.
	if err != nil {
		return err
	}
	b.health.SetQuorum(b.cluster, b.store, b.interBrokerListener)
	b.health.SetPeers(b.dialController, b.network.CheckPeerTrust)
	prefetcher := network.AddressPrefetcher{
		Dialer: b.opts.nodeDialer, NodeID: b.nodeID, Config: b.opts.Config,
		Listener: b.interBrokerListener, Standalone: b.standalone,
	}
	b.cluster.Subscribe("events", b.events.Apply)
	b.cluster.Subscribe("config", b.currentConfig.Apply)
	if b.opts.OnFlushConfig != nil {
		b.cluster.Subscribe("flush configs", b.reportFlushConfigs)
	}
	// This needs the dynamic listener configs. It precedes registration, which blocks if the node's own password
	// differs from the stored one.
	if err := b.applySettings(ctx); err != nil {
		return err
	}
	b.cluster.Subscribe("health", b.health.TrackFencing)
	b.cluster.Subscribe("addresses", prefetcher.Apply)
	b.cluster.Subscribe("address conflicts", b.health.LogSharedAddresses)
	memory := &nodememory.Monitor{Pool: b.memory, NodeID: b.nodeID, SetFollowers: b.store.SetFollowers}
	b.cluster.Subscribe("memory", memory.Apply)
	b.cluster.Subscribe("revocation", b.network.CloseRevoked)
	b.cluster.Subscribe("quotas", b.quotas.OnMetadataUpdate)
	b.stops.background.Push(b.clockCheck.Start(clockcheck.Peers{
		Image: b.cluster.Image, Config: b.opts.Config, Listener: b.interBrokerListener,
		DialBroker: b.dialBroker, DialController: b.dialController,
	}))
	if config.IsBroker(b.opts.Config) {
		if err := b.startBrokerRole(ctx); err != nil {
			return err
		}
	}
	b.startDirMonitor()
	stopReloader := b.reloader.Start(b.cluster.Image, func() {
		if b.partitions != nil {
			b.partitions.Reconfigure()
		}
	})
	stopHistory := b.history.Start(ctx, b.metricSources, b.offsetLister.ListOffsets)
	b.stops.background.Push(stopReloader, stopHistory)
	b.progress.SetPhase(nodehealth.PhaseRunning)
	if err := b.startTasks(ctx); err != nil {
		return err
	}
	b.store.SaveIdentity()
	b.printStartupLines()
	return nil
}

// startBrokerRole starts replication and the coordinators, registers the broker and serves the
// broker listeners.
func (b *Broker) startBrokerRole(ctx context.Context) error {
	lastRegistration := b.cluster.Image().Broker(b.nodeID)
	current := incarnation.Start(b.store, lastRegistration, b.standalone, b.opts.Logger)
	b.dirAssignments = logdirs.NewAssignmentsManager(logdirs.AssignmentOptions{
		NodeID:      b.nodeID,
		Request:     b.cluster.Request,
		BrokerEpoch: b.brokerEpoch,
		Clock:       b.opts.Clock,
		Logger:      b.opts.Logger,
	})
	b.partitions = replication.NewManager(replication.Options{
		Store:       b.store,
		NodeID:      b.nodeID,
		Clock:       b.opts.Clock,
		ClockSkew:   b.clockCheck.Skew,
		Logger:      b.logger(loggers.ReplicaManager),
		Config:      b.currentConfig.Load,
		AssignDirs:  b.dirAssignments.Enqueue,
		Controller:  b.cluster,
		BrokerEpoch: b.brokerEpoch,
		Listener:    b.interBrokerListener,
		Dial:        b.dialBroker,
		MayBeFenced: b.mayBeFenced,
		OnReport: func(r metadata.ReplicaReport) {
			if l := b.lifecycle.Load(); l != nil {
				l.SetReport(r)
			}
		},
		ControllerIgnoresLogs: func() bool {
			l := b.lifecycle.Load()
			return l != nil && l.ControllerIgnoresLogs()
		},
		LostTopicLogs:  b.lostTopicLogs,
		ReplicaHistory: b.replicaHistory,
	})
	b.stops.components.Push(b.dirAssignments.Close)
	b.stops.components.Push(b.store.StopUnlessStalled(b.partitions.Close))
	b.health.SetPartitions(b.partitions)
	b.progress.SetPhase(nodehealth.PhaseLoadingPartitions)
	b.cluster.Subscribe("partitions", b.partitions.Apply)
	b.mirrors = mirror.NewManager(mirror.Options{
		NodeID:     b.nodeID,
		Partitions: b.partitions,
		Clock:      b.opts.Clock,
		Logger:     b.logger(loggers.ReplicaFetcher),
		Dial:       b.network.DialMirrorSource,
	})
	b.stops.components.Push(b.store.StopUnlessStalled(b.mirrors.Close))
	ids := txncoord.NewProducerIDManager(b.allocateProducerIDs)
	peers := interbroker.Options{
		NodeID:   b.nodeID,
		Config:   b.opts.Config,
		Clock:    b.opts.Clock,
		Image:    b.cluster.Image,
		Listener: b.interBrokerListener,
		Dial:     b.dialBroker,
	}
	b.initShareCoordinator(peers)
	b.groups = b.newGroupCoordinator()
	b.stops.components.Push(b.store.StopUnlessStalled(b.groups.Close))
	localMarkers := &interbroker.MarkerWriter{Partitions: b.partitions, Groups: b.groups, Clock: b.opts.Clock}
	markers := interbroker.NewMarkerSender(peers, localMarkers)
	b.transactions = b.newTxnCoordinator(ids, markers)
	partitionAdder := interbroker.NewPartitionAdder(peers, b.transactions)
	b.stops.components.Push(b.store.StopUnlessStalled(b.transactions.Close, markers.Close, partitionAdder.Close))
	b.cluster.Subscribe("interbroker", func(image *metadata.Image, delta *metadata.Delta) {
		markers.Apply(image, delta)
		partitionAdder.Apply(image, delta)
		b.sharePersister.Apply(image, delta)
		b.offsetLister.Apply(image, delta)
	})
	b.startShareFetch(peers)
	if b.registry != nil {
		b.registryClient = interbroker.NewRegistryClient(peers)
		b.stops.components.Push(b.store.StopUnlessStalled(b.registry.Close, b.registryClient.Close))
	}
	if err := b.registerAndUnfence(ctx, current); err != nil {
		return err
	}
	// Subscribe only after registering. After a crash, earlier images still show the previous
	// incarnation's leaderships, so the coordinators would load their partitions twice.
	b.cluster.Subscribe("share state", b.shareCoordinator.Apply)
	b.cluster.Subscribe("groups", b.groups.Apply)
	b.cluster.Subscribe("transactions", b.transactions.Apply)
	b.cluster.Subscribe("mirrors", b.mirrors.Apply)
	if b.registry != nil {
		b.cluster.Subscribe("schema registry", b.registry.Apply)
	}
	h := &handlers.Handlers{
		NodeID:            b.nodeID,
		ClusterID:         b.store.ClusterID(),
		APIs:              handlers.Table,
		Logger:            b.logger(loggers.Handlers),
		Loggers:           b.opts.loggers,
		Clock:             b.opts.Clock,
		Config:            b.currentConfig.Load,
		ValidateConfig:    b.currentConfig.Validate,
		Image:             b.cluster.Image,
		ConfirmMetadata:   b.lifecycle.Load().ConfirmMetadata,
		AwaitCordonedDirs: b.lifecycle.Load().AwaitCordonedDirs,
		MetadataStalled:   b.lifecycle.Load().MetadataStalled,
		Partitions:        b.partitions,
		Store:             b.store,
		Controller:        b.network.Broker.WrapController(b.cluster),
		Groups:            b.groups,
		Authorizer:        b.authorizer,
		Audit:             b.audit,
		Quotas:            b.quotas,
		Transactions:      b.transactions,
		TxnPartitionAdder: partitionAdder,
		Markers:           localMarkers,
		ProducerIDs:       ids,
		ShareCoordinator:  b.shareCoordinator,
		ShareState:        b.sharePersister,
		ShareOffsets:      b.offsetLister,
		SchemaRegistry:    b.registry,
		Activity:          b.activity,
		Sources: handlers.ExtensionSources{
			HealthSnapshot:    b.health.ClientSnapshot,
			History:           b.history.Query,
			LagSamples:        b.history.LagSamples,
			MirrorStatus:      b.mirrors.Status,
			SchemaRegistryURL: b.registryHTTP.URL,
		},
	}
	if b.opts.TestKit != nil {
		h.EndAtReset = testapi.EndAtReset(b.opts.TestKit)
	}
	h.SetMemory(b.memory)
	b.cluster.Subscribe("deletions", h.OnMetadataUpdate)
	b.cluster.Subscribe("readiness", b.health.TrackInitialCatchUp)
	b.health.AddCheck(h.CheckHealth)
	h.ShareFetch = b.shareFetch
	b.cluster.Subscribe("telemetry", b.telemetry.Apply)
	b.handlers = h
	h.Telemetry = b.telemetry
	if b.activity != nil {
		b.watchActivity()
	}
	if b.registry != nil {
		b.registry.Start()
	}
	// This precedes the first request, which could create such a topic automatically with other settings.
	if !b.opts.DeferTopics {
		creator := initialtopics.Creator{Request: b.cluster.Request, Logger: b.opts.Logger}
		if b.opts.SilenceTopicErrors {
			creator.Logger = slog.New(slog.DiscardHandler)
		}
		creator.Create(ctx, b.opts.Topics, b.lifecycle.Load().Done())
	}
	b.network.Broker.Serve(network.Dispatch{
		Lookup: handlers.Lookup, Serve: testapi.Wrap(b.opts.TestKit, h.Serve, b.nodeID, b.cluster.Image),
		ResponseMemory: h.EstimateResponseBytes, AwaitElection: b.partitions.AwaitElection,
		ConnectionClosed: b.groups.ConnectionClosed, Rejections: h.Rejections,
	})
	b.partitions.OpenAll()
	return nil
}

// reconfigure passes a changed configuration to the components that do not read it on each use.
func (b *Broker) reconfigure() {
	v := b.currentConfig.Load()
	b.store.SetCleanerConfig(cleanerConfig(v))
	b.store.SetScrubConfig(scrubConfig(v))
	if l := b.lifecycle.Load(); l != nil {
		l.RefreshCordonedDirs()
	}
	b.tasks.Update()
}

// logger returns the logger with the given name from package loggers.
func (b *Broker) logger(name string) *slog.Logger { return b.opts.Logger.With(loggers.Key, name) }

func (b *Broker) handleFatalError(err error) {
	if b.opts.killSwitch.IsKilled() { // Kill makes the disk fail.
		return
	}
	b.fatalOnce.Do(func() {
		b.opts.Logger.Error("fatal error; stopping broker", "error", err)
		if b.opts.Fatal != nil {
			b.opts.Fatal(err)
			return
		}
		go func() { _ = b.Stop(context.Background()) }()
	})
}

// controllerOptions returns the controller options that do not depend on an open log store.
func (b *Broker) controllerOptions(dir string) controller.Options {
	var reloaded func() *config.Values
	if b.reloader != nil {
		reloaded = b.currentConfig.Load
	}
	var isClockTrusted func() bool
	if b.clockCheck != nil {
		isClockTrusted = b.clockCheck.IsTrusted
	}
	return controller.Options{
		FS:             vfs.Private(b.opts.FS),
		Clock:          b.opts.Clock,
		IsClockTrusted: isClockTrusted,
		Logger:         b.logger(loggers.Controller),
		Dir:            dir,
		Config:         b.opts.Config,
		NodeID:         b.nodeID,
		NoBroker:       !config.IsBroker(b.opts.Config),
		ReloadedConfig: reloaded,
		Standalone:     b.opts.Standalone,
		InitialVoters:  b.opts.initialVoters,
		Predecessors:   b.opts.Predecessors,
		Memory:         b.memory,
		Features:       b.opts.Features,
		Credentials:    b.opts.credentials,
		Fatal:          b.handleFatalError,
		Endpoints:      b.network.Controller.Endpoints(),
		Dial:           b.opts.Dial,
		DialController: b.dialController,
	}
}

// printStartupLines writes Apache Kafka's startup lines, which scripts and Testcontainers wait for.
// They bypass the logger, so the log format does not affect them.
func (b *Broker) printStartupLines() {
	started := "[KafkaRaftServer nodeId=%[1]d] Kafka Server started (kafka.server.KafkaRaftServer)\n"
	if config.IsBroker(b.opts.Config) {
		started = "[BrokerLifecycleManager id=%[1]d] The broker has been unfenced. Transitioning from RECOVERY to RUNNING. (kafka.server.BrokerLifecycleManager)\n" +
			started + "[KafkaServer id=%[1]d] started (kafka.server.KafkaServer)\n"
	}
	_, _ = fmt.Fprintf(b.opts.Announce, started, b.nodeID)
}

// Endpoint is an advertised endpoint of the broker.
type Endpoint struct {
	Listener string
	Host     string
	Port     uint16
}

// Address returns the endpoint as host:port.
func (e Endpoint) Address() string { return net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))) }

// PublishedAddress is the address at which clients reach a listener through a container's published port.
type PublishedAddress = network.PublishedAddress

// Endpoints returns the advertised endpoints of the broker listeners. It is valid after Start.
func (b *Broker) Endpoints() []Endpoint { return convertEndpoints(b.network.Broker.Endpoints()) }

// BoundAddress returns the local address of the named broker listener, or nil if there is none. It
// is valid by the time Options.HTTP is called.
func (b *Broker) BoundAddress(listener string) net.Addr {
	return b.network.Broker.BoundAddress(listener)
}

// Connection describes an open connection to a broker listener.
type Connection = network.Connection

// Connections returns the open connections from clients and other brokers, in no particular order.
// Connections to controller listeners are not included.
func (b *Broker) Connections() []Connection {
	return b.network.Broker.Connections()
}

func convertEndpoints(endpoints []metadata.Endpoint) []Endpoint {
	list := make([]Endpoint, 0, len(endpoints))
	for _, e := range endpoints {
		list = append(list, Endpoint{e.Name, e.Host, e.Port})
	}
	return list
}

// ControllerEndpoints returns the endpoints of the controller listeners, or none if the node is not
// a controller. It is valid after Start.
func (b *Broker) ControllerEndpoints() []Endpoint {
	return convertEndpoints(b.network.Controller.Endpoints())
}

// ClusterID returns the cluster ID. It is valid after Start.
func (b *Broker) ClusterID() string { return b.store.ClusterID() }

// Health is a node's health status, as returned by /startupz and /readyz?verbose.
type Health = nodehealth.Health

// LogsHealth reports how many of the broker's partition logs have been opened.
type LogsHealth = nodehealth.LogsHealth

// Health returns the node's current health. It may be called at any time, from any goroutine.
func (b *Broker) Health() Health { return b.health.Health() }

// ClusterHealth returns the health of the cluster as this node sees it. It includes the local state of
// no other node. It may be called at any time, and takes up to a few seconds without a controller quorum.
func (b *Broker) ClusterHealth(ctx context.Context) *health.Report { return b.health.Report(ctx) }

// AwaitBrokers blocks until this node's metadata shows at least n unfenced brokers, or ctx is done.
// It is useful because other nodes learn of a broker slightly after its Start has returned. It is
// valid after Start.
func (b *Broker) AwaitBrokers(ctx context.Context, n int) error {
	for {
		unfenced := 0
		for registration := range b.cluster.Image().Brokers() {
			if !registration.Fenced {
				unfenced++
			}
		}
		if unfenced >= n {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("node %d sees only %d of %d brokers unfenced: %w",
				b.nodeID, unfenced, n, context.Cause(ctx))
		case <-time.After(time.Millisecond):
		}
	}
}

// CreateTopics creates those of Options.Topics that do not exist, and blocks until this node's metadata has all
// of them. It logs a warning for an existing topic with another partition count. It is valid after Start.
func (b *Broker) CreateTopics(ctx context.Context) error {
	creator := initialtopics.Creator{Request: b.cluster.Request, Logger: b.opts.Logger}
	return creator.CreateAndAwait(ctx, b.opts.Topics, b.cluster.Image)
}

// Stop shuts the node down cleanly. It moves partition leaderships to other brokers, completes
// in-flight requests until ctx is done or for at most five seconds, then flushes the logs and marks
// the shutdown as clean. The only broker of a cluster drains its connections before the controlled
// shutdown, which may then take two seconds beyond ctx. Repeated calls return the first call's
// result.
func (b *Broker) Stop(ctx context.Context) error {
	b.stopOnce.Do(func() { b.stopErr = b.stop(ctx) })
	return b.stopErr
}

// Kill ends the node like kill -9, but leaves the process running: its sockets close at once, it performs
// no controlled shutdown, and it writes and logs nothing more. The next start recovers the logs, and finds
// all that was written. Kill returns when the node has released its ports and files. It is valid after Start,
// and fails only without Options.IsKillable.
func (b *Broker) Kill() error {
	if b.opts.killSwitch == nil {
		return errors.New("broker: Kill needs Options.IsKillable")
	}
	b.progress.SetPhase(nodehealth.PhaseStopping)
	b.opts.killSwitch.Kill(func() {
		b.network.Broker.Abort()
		b.network.Controller.Abort()
		b.registryHTTP.Abort()
		b.http.Abort()
	})
	canceled, cancel := context.WithCancel(context.Background())
	cancel()
	_ = b.Stop(canceled) // It reports the disk errors that the kill causes.
	return nil
}

// stop performs the controlled shutdown before draining connections, so that clients can still
// learn the new leaders and a slow reader cannot use up the deadline. A cluster's only broker has
// no other leader to redirect clients to, so it closes its listeners first.
func (b *Broker) stop(ctx context.Context) error {
	b.progress.SetPhase(nodehealth.PhaseStopping)
	b.http.CancelRequests()
	errs := []error{b.stops.background.Stop(ctx)}
	var err error
	if b.isOnlyActiveNode() {
		b.drainConnections(ctx)
		shutdownCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
		defer cancel()
		// No other broker could take over, so a timeout on a slow disk does not fail the shutdown.
		b.finalEpoch, err = b.controlledShutdown(shutdownCtx)
		if errors.Is(err, context.DeadlineExceeded) {
			b.opts.Logger.Warn("controlled shutdown timed out; continuing to stop")
		} else {
			errs = append(errs, err)
		}
	} else {
		b.finalEpoch, err = b.controlledShutdown(ctx)
		errs = append(errs, err)
		b.drainConnections(ctx)
	}
	errs = append(errs, b.stops.diskHandling.Stop(ctx))
	errs = append(errs, b.stops.components.Stop(ctx))
	return errors.Join(errs...)
}

// isOnlyActiveNode reports whether this node is the only controller and no other broker is
// unfenced.
func (b *Broker) isOnlyActiveNode() bool {
	if !b.standalone {
		return false
	}
	for other := range b.cluster.Image().Brokers() {
		if other.ID != b.nodeID && !other.Fenced {
			return false
		}
	}
	return true
}

// drainConnections closes the broker listeners and waits up to drainTimeout for in-flight requests.
func (b *Broker) drainConnections(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	if b.store != nil { // Closing its connection does not end a request that waits for disk space.
		defer context.AfterFunc(ctx, func() { b.store.SetRetries(false) })()
	}
	drain := func() { b.network.Broker.Shutdown(ctx) }
	if b.store != nil { // A request that is blocked on a disk outlasts its connection.
		drain = b.store.StopUnlessStalled(drain)
	}
	drain()
}
