package broker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/broker/internal/httpserver"
	"minikafka/broker/internal/interbroker"
	"minikafka/broker/internal/network"
	"minikafka/broker/internal/testapi"
	"minikafka/broker/lifecycle"
	"minikafka/config"
	"minikafka/controller"
	"minikafka/groupcoord"
	"minikafka/handlers"
	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/replication"
	"minikafka/security"
	"minikafka/txncoord"
)

// drainTimeout is the maximum time that Stop waits for in-flight requests.
const drainTimeout = 5 * time.Second

// Broker is one node: a broker, a controller, or both in one process.
type Broker struct {
	o      Options
	nodeID int32
	values atomic.Pointer[config.Values] // with dynamic broker configs applied

	store        *logstore.Store
	storeOpened  chan struct{} // closed when store is there, or will not be
	metadataLog  metadataLog
	cluster      cluster
	alone        bool                 // this node is the only controller
	authorizer   *security.Authorizer // nil: everybody may do everything
	audit        *security.Audit
	quotas       *security.Quotas
	partitions   *replication.Manager
	untold       untold
	groups       *groupcoord.Service
	transactions *txncoord.Service
	markers      *interbroker.MarkerSender
	adding       *interbroker.PartitionAdder
	handlers     *handlers.Handlers
	life         atomic.Pointer[lifecycle.Manager]

	network                    *network.Server
	interBroker                string // Name of the inter-broker listener.
	dialBroker, dialController network.DialFunc
	quorumTraffic              network.QuorumTraffic
	known                      atomic.Pointer[func() *metadata.Image] // Source of SCRAM credentials and tokens.

	http     *httpserver.Server
	testAPI  *testapi.API // Nil unless the test API is enabled.
	progress progress

	fatalOnce sync.Once
	stopOnce  sync.Once
	stopErr   error
}

// New makes a broker that does nothing before Start.
func New(o Options) (*Broker, error) {
	o, err := o.validate()
	if err != nil {
		return nil, err
	}
	b := &Broker{o: o, nodeID: config.Get(o.Config, config.NodeID), storeOpened: make(chan struct{})}
	if b.authorizer, err = security.NewAuthorizer(o.Config); err != nil {
		return nil, err
	}
	b.audit = security.NewAudit(o.Logger.With("logger", "kafka.authorizer.logger"), o.Clock.Now)
	b.quotas = security.NewQuotas(o.Config)
	b.values.Store(o.Config)
	b.metadataLog.options = b.controllerOptions
	b.network = network.New(network.Options{
		NodeID: b.nodeID, StaticConfig: o.Config, Config: b.values.Load, Quotas: b.quotas,
		Image:          func() *metadata.Image { return (*b.known.Load())() },
		DelayListening: !b.soleController(),
		Listen:         o.Listen, Dial: o.Dial, Clock: o.Clock, Logger: o.Logger,
	})
	if config.Get(o.Config, config.HTTPFaults) {
		o.Logger.Warn("whoever reaches the HTTP port may have requests fail and delete all topics", "setting", config.HTTPFaults.Name())
		b.testAPI = b.newTestAPI()
	}
	return b, nil
}

// Start opens the logs, brings the metadata up to date, takes over the partitions and opens the
// listeners, in this order. It returns when requests are answered. After an error nothing is left open.
func (b *Broker) Start(ctx context.Context) error {
	err := b.start(ctx)
	if err != nil {
		cleanUp, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainTimeout) // ctx may have ended the start
		defer cancel()
		_ = b.Stop(cleanUp)
	}
	return err
}

func (b *Broker) start(ctx context.Context) error {
	var err error
	if err := b.network.Bind(); err != nil { // ports that are taken show before anything is written
		return err
	}
	if err = b.startHTTP(); err != nil {
		return err
	}
	if err = b.findPeers(); err != nil {
		return err
	}
	b.progress.enter(phaseLogs)
	if err := b.openStore(ctx); err != nil {
		return err
	}
	b.progress.enter(phaseCluster)
	if err := b.openCluster(ctx); err != nil {
		return err
	}
	b.cluster.Subscribe("config", b.applyConfig)
	b.cluster.Subscribe("quotas", b.quotas.Published)
	if config.IsBroker(b.o.Config) {
		if err := b.serveClients(ctx); err != nil {
			return err
		}
		b.createTopics(ctx)
	}
	b.progress.enter(phaseServing)
	b.announce()
	return nil
}

// serveClients takes over the partitions and opens the listeners of brokers and clients.
func (b *Broker) serveClients(ctx context.Context) error {
	if err := b.findStaleLogs(); err != nil {
		return err
	}
	b.partitions = replication.NewManager(replication.Options{
		Store: b.store, NodeID: b.nodeID, Clock: b.o.Clock, Logger: b.o.Logger, Config: b.values.Load,
		Placed: b.placed, Controller: b.cluster, BrokerEpoch: b.epoch, Listener: b.interBroker, Dial: b.dialBroker,
	})
	b.progress.enter(phaseBroker)
	b.cluster.Subscribe("partitions", b.partitions.Apply)
	b.groups = b.newGroups()
	ids := txncoord.NewProducerIDs(b.allocateProducerIDs)
	peers := interbroker.Options{
		NodeID: b.nodeID, Config: b.o.Config, Clock: b.o.Clock, Image: b.cluster.Image, Listener: b.interBroker, Dial: b.dialBroker,
	}
	localMarkers := &interbroker.MarkerWriter{Partitions: b.partitions, Groups: b.groups, Clock: b.o.Clock}
	b.markers = interbroker.NewMarkerSender(peers, localMarkers)
	b.transactions = b.newTransactions(ids)
	b.adding = interbroker.NewPartitionAdder(peers, b.transactions)
	b.cluster.Subscribe("interbroker", func(image *metadata.Image, delta *metadata.Delta) {
		b.markers.Apply(image, delta)
		b.adding.Apply(image, delta)
	})
	if err := b.enter(ctx); err != nil {
		return err
	}
	// After a kill the image before says what this broker led in its last life: coordinators would load it twice.
	b.cluster.Subscribe("groups", b.groups.Apply)
	b.cluster.Subscribe("transactions", b.transactions.Apply)
	h := &handlers.Handlers{
		NodeID: b.nodeID, ClusterID: b.store.ClusterID(), APIs: handlers.Table,
		Logger: b.o.Logger, LogLevel: b.o.LogLevel, Clock: b.o.Clock,
		Config: b.values.Load, Image: b.cluster.Image,
		CutOff:     b.life.Load().MayBeFenced,
		Partitions: b.partitions, Store: b.store, Controller: b.network.Broker.WrapController(b.cluster), Groups: b.groups,
		Authorizer: b.authorizer, Audit: b.audit, Quotas: b.quotas, Transactions: b.transactions, Adding: b.adding, Markers: localMarkers, ProducerIDs: ids,
	}
	b.cluster.Subscribe("deletions", h.Published)
	b.handlers = h
	b.network.Broker.Serve(network.Dispatch{
		Lookup: handlers.Lookup, Serve: b.testAPI.Wrap(h.Serve, b.cluster.Image),
		ResponseMemory: h.AnswerMemory, AwaitElection: b.partitions.AwaitElection,
	})
	b.partitions.OpenAll()
	return nil
}

func (b *Broker) fatal(err error) {
	b.fatalOnce.Do(func() {
		b.o.Logger.Error("the broker cannot go on", "error", err)
		if b.o.Fatal != nil {
			b.o.Fatal(err)
			return
		}
		go func() { _ = b.Stop(context.Background()) }()
	})
}

// controllerOptions are what is known before the store is open.
func (b *Broker) controllerOptions(dir string) controller.Options {
	return controller.Options{
		FS: b.o.FS, Clock: b.o.Clock, Logger: b.o.Logger, Dir: dir, Config: b.o.Config,
		NodeID: b.nodeID, NoBroker: !config.IsBroker(b.o.Config),
		Standalone: b.o.Standalone, Initial: b.o.initial, Predecessors: b.o.Predecessors, Features: b.o.Features, Credentials: b.o.credentials, Fatal: b.fatal, Endpoints: b.network.Controller.Endpoints(), Dial: b.o.Dial, DialController: b.dialController,
	}
}

// applyConfig is a metadata.Subscriber: dynamic broker configs over the static ones.
func (b *Broker) applyConfig(image *metadata.Image, delta *metadata.Delta) {
	own := metadata.Resource{Type: metadata.ResourceBroker, Name: strconv.Itoa(int(b.nodeID))}
	all := metadata.Resource{Type: metadata.ResourceBroker}
	_, changed := delta.Configs[own]
	if _, ok := delta.Configs[all]; ok || changed {
		v := b.o.Config.WithDynamic(image.Configs(own), image.Configs(all))
		if names := v.IgnoredDynamic(); len(names) > 0 {
			b.o.Logger.Warn("ignoring dynamic configs that use config providers; move them to the static configuration", "names", names)
		}
		b.values.Store(v)
		b.store.SetCleanerConfig(cleanerConfig(v))
		if l := b.life.Load(); l != nil {
			l.RefreshCordonedDirs()
		}
		b.network.ReloadTLS()
	}
}

// announce writes what scripts and test containers wait for, whatever the format of the log.
func (b *Broker) announce() {
	started := "[KafkaRaftServer nodeId=%[1]d] Kafka Server started (kafka.server.KafkaRaftServer)\n"
	if config.IsBroker(b.o.Config) {
		started = "[BrokerLifecycleManager id=%[1]d] The broker has been unfenced. Transitioning from RECOVERY to RUNNING. (kafka.server.BrokerLifecycleManager)\n" +
			started + "[KafkaServer id=%[1]d] started (kafka.server.KafkaServer)\n"
	}
	_, _ = fmt.Fprintf(b.o.Announce, started, b.nodeID)
}

// Endpoint is an advertised endpoint of the broker.
type Endpoint struct {
	Listener string
	Host     string
	Port     uint16
}

// Address is host:port.
func (e Endpoint) Address() string { return net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))) }

// Endpoints are where clients find the broker; valid after Start.
func (b *Broker) Endpoints() []Endpoint { return endpointsOf(b.network.Broker.Endpoints()) }

// BoundAddress is what a listener of clients or brokers is bound to; nil: there is none of that name. Valid when Options.HTTP is called.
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

func endpointsOf(endpoints []metadata.Endpoint) []Endpoint {
	list := make([]Endpoint, 0, len(endpoints))
	for _, e := range endpoints {
		list = append(list, Endpoint{e.Name, e.Host, e.Port})
	}
	return list
}

// ControllerEndpoints are where other nodes find this node's controller; empty when it has none. Valid after Start.
func (b *Broker) ControllerEndpoints() []Endpoint {
	return endpointsOf(b.network.Controller.Endpoints())
}

// ClusterID is the cluster's id; valid after Start.
func (b *Broker) ClusterID() string { return b.store.ClusterID() }

// Stop is a clean stop: leaderships are given up, what is in work is answered until ctx ends (at most five
// seconds), the logs are flushed and marked clean. The only broker of a cluster gives its leaderships up after the answers, and may
// take two seconds beyond ctx for it. Calls after the first return the same.
func (b *Broker) Stop(ctx context.Context) error {
	b.stopOnce.Do(func() { b.stopErr = b.stop(ctx) })
	return b.stopErr
}

// stop gives the leaderships up first: clients learn where to go on while they are still answered, and none that does
// not read its answers can use up the time for it. The only broker has nowhere to send them, and closes its port first.
func (b *Broker) stop(ctx context.Context) error {
	var errs []error
	b.progress.enter(phaseStopping)
	b.http.CancelRequests()
	var epoch int64
	if b.onlyBroker() {
		b.drain(ctx)
		leaving, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
		defer cancel()
		epoch = b.leave(leaving, &errs)
	} else {
		epoch = b.leave(ctx, &errs)
		b.drain(ctx)
	}
	if b.cluster != nil {
		if b.transactions != nil {
			b.transactions.Close()
			b.markers.Close()
			b.adding.Close()
		}
		if b.groups != nil {
			b.groups.Close()
		}
		if b.partitions != nil {
			b.partitions.Close()
		}
	}
	if c, ok := b.cluster.(*controller.Controller); ok {
		c.Resign(ctx)
	}
	b.network.Controller.Shutdown(ctx)
	if b.cluster != nil {
		errs = append(errs, b.cluster.Close())
	}
	if b.store != nil {
		errs = append(errs, b.store.Close(epoch))
	}
	return errors.Join(append(errs, b.http.Close())...)
}

// onlyBroker says that this node is the whole cluster, but for brokers that are fenced.
func (b *Broker) onlyBroker() bool {
	if !b.alone {
		return false
	}
	for other := range b.cluster.Image().Brokers() {
		if other.ID != b.nodeID && !other.Fenced {
			return false
		}
	}
	return true
}

// drain ends the connections, each when it has answered what is in work.
func (b *Broker) drain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	b.network.Broker.Shutdown(ctx)
}
