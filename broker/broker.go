package broker

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/controller"
	"minikafka/groupcoord"
	"minikafka/handlers"
	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/protocol"
	"minikafka/replication"
	"minikafka/security"
	"minikafka/txncoord"
)

const (
	// defaultRequestMemory bounds large requests in work where neither queued.max.request.bytes nor
	// GOMEMLIMIT says anything; with GOMEMLIMIT it is a quarter of that.
	defaultRequestMemory = 256 << 20
	// drainTime is what answers in work have at a stop whose context has no earlier end.
	drainTime = 5 * time.Second
)

// Times that a peer has. Those that Kafka has a configuration for come from there.
const (
	firstByteTimeout = 30 * time.Second
	frameTimeout     = 30 * time.Second
	writeTimeout     = 30 * time.Second
)

// Broker is one node: a broker, a controller, or both in one process.
type Broker struct {
	o      Options
	nodeID int32
	values atomic.Pointer[config.Values] // with dynamic broker configs applied

	store        *logstore.Store
	storeOpened  chan struct{}          // closed when store is there, or will not be
	inspected    *controller.Inspection // what the metadata log held before anything was written
	cluster      cluster
	alone        bool                 // this node is the only controller
	authorizer   *security.Authorizer // nil: everybody may do everything
	audit        *security.Audit
	quotas       *security.Quotas
	partitions   *replication.Manager
	untold       untold
	groups       *groupcoord.Service
	transactions *txncoord.Service
	markers      *markerSender
	adding       *partitionAdder
	srv          *server
	listeners    []*listener
	endpoints    []metadata.Endpoint
	// Where this node's controller listens to other nodes, if it has that role.
	quorumSrv       *server
	quorumListeners []*listener
	quorumEndpoints []metadata.Endpoint

	http      *httpPort
	faults    *faults // nil: there are none
	progress  progress
	snapshots snapshots
	// It was said that there are too many partitions, or groups, for metrics of each.
	crowded, crowdedGroups sync.Once
	samples                samples
	life                   atomic.Pointer[life]
	interBroker            string // the listener where brokers meet
	// How this node connects to others' listeners.
	dialBroker, dialController dialer
	quorumTraffic              quorumTraffic
	endLife                    context.CancelFunc
	known                      atomic.Pointer[func() *metadata.Image] // who may log in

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
	if config.Get(o.Config, config.HTTPFaults) {
		o.Logger.Warn("whoever reaches the HTTP port may have requests fail and delete all topics", "setting", config.HTTPFaults.Name())
		b.faults = &faults{}
	}
	return b, nil
}

// Start opens the logs, brings the metadata up to date, takes over the partitions and opens the
// listeners, in this order. It returns when requests are answered. After an error nothing is left open.
func (b *Broker) Start(ctx context.Context) error {
	err := b.start(ctx)
	if err != nil {
		cleanUp, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainTime) // ctx may have ended the start
		defer cancel()
		_ = b.Stop(cleanUp)
	}
	return err
}

func (b *Broker) start(ctx context.Context) error {
	b.srv, b.quorumSrv = b.newServer(), b.newServer()
	b.samples.last.at = time.Now()
	b.samples.next.at = b.samples.last.at
	b.srv.quotas = b.quotas // a controller lets everybody in
	b.srv.newPerSecond = func() int { return int(config.Get(b.values.Load(), config.MaxConnectionCreationRate)) }
	ordinary := b.quorumSrv.frameLimit
	b.quorumSrv.frameLimit = func(key int16) int {
		if kmsg.Key(key) == kmsg.Envelope {
			return controller.PeerFrameBytes
		}
		return ordinary(key)
	}
	var err error
	if err := b.listen(); err != nil { // ports that are taken show before anything is written
		return err
	}
	if err = b.openHTTP(); err != nil {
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
	b.markers, b.adding = newMarkerSender(b), newPartitionAdder(b)
	b.cluster.Subscribe("nodes", func(image *metadata.Image, delta *metadata.Delta) {
		b.markers.Apply(image, delta)
		b.adding.nodes.Apply(image, delta)
	})
	b.transactions = b.newTransactions(ids)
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
		CutOff:     b.life.Load().cutOff,
		Partitions: b.partitions, Store: b.store, Controller: &patientController{Controller: b.cluster, waiting: budget{limit: workMemory}}, Groups: b.groups,
		Authorizer: b.authorizer, Audit: b.audit, Quotas: b.quotas, Transactions: b.transactions, Adding: b.adding, Markers: b.markers.here, ProducerIDs: ids,
	}
	b.cluster.Subscribe("deletions", h.Published)
	b.srv.lookup, b.srv.serve, b.srv.answerMemory = handlers.Lookup, h.Serve, h.AnswerMemory
	b.srv.awaitElection = b.partitions.AwaitElection
	if b.faults != nil {
		b.srv.serve, b.faults.forgetDeletions = b.faults.around(h.Serve, b.topicName), h.ForgetDeletions
	}
	for _, l := range b.listeners {
		l.start()
	}
	b.partitions.OpenAll()
	return nil
}

// newServer is what the connections of all listeners share.
func (b *Broker) newServer() *server {
	return &server{
		frameLimit: func(key int16) int {
			if key == saslAuthenticate { // a new login is no larger than the first one
				return strangersFrame
			}
			v := b.values.Load()
			return int(min(config.Get(v, config.SocketRequestMaxBytes), protocol.MaxFrameBytes(key, config.Get(v, config.MaxMessageBytes))))
		},
		limits: peerLimits(config.Get(b.o.Config, config.ConnectionsMaxIdleMs)),
		budget: &budget{limit: requestMemory(b.o.Config)}, lanes: newLanes(runtime.GOMAXPROCS(0)), making: newLanes(runtime.GOMAXPROCS(0)),
		named: &budget{limit: min(namedMemory, requestMemory(b.o.Config)), inTurn: true},
		work:  budget{limit: workMemory, inTurn: true}, answering: budget{limit: answerMemory, inTurn: true},
		listing: budget{limit: answerMemory, inTurn: true}, asking: budget{limit: workMemory, inTurn: true},
		describing: budget{limit: answerMemory, inTurn: true}, unread: unreadAnswers{limit: requestMemory(b.o.Config)},
		log:   b.o.Logger,
		clock: b.o.Clock,
		told:  told{log: b.o.Logger},
	}
}

// peerLimits are the times that a peer has when it may be idle for so long; a negative one is for ever.
func peerLimits(idle time.Duration) limits {
	l := limits{firstByte: firstByteTimeout, idle: idle, frame: frameTimeout, write: writeTimeout, login: authenticationTimeout}
	if idle < 0 {
		l.firstByte, l.idle = math.MaxInt64, math.MaxInt64
	}
	return l
}

// leastConnections are always allowed, in all and per address, unless the node's own configuration says less: a dynamic one can
// only be changed back by somebody who can connect, and Kafka's tools need several connections.
const leastConnections = 16

func requestMemory(v *config.Values) int {
	if n := config.Get(v, config.QueuedMaxRequestBytes); n > 0 {
		return int(n)
	}
	if limit := debug.SetMemoryLimit(-1); limit < 1<<50 {
		return int(limit / 4)
	}
	return defaultRequestMemory
}

// listen binds every listener of brokers and clients; none accepts yet.
func (b *Broker) listen() error {
	configured, err := config.Listeners(b.o.Config)
	if err != nil {
		return err
	}
	limit := func(k config.Key[int32]) func() int {
		least := min(config.Get(b.o.Config, k), leastConnections)
		return func() int { return int(max(config.Get(b.values.Load(), k), least)) }
	}
	_, most := descriptorShares()
	reserve := most / 10
	maxConnections := limit(config.MaxConnections)
	perIP, others := limit(config.MaxConnectionsPerIP), &addressLimits{log: b.o.Logger}
	g := newGate(func() int { return min(most-reserve, maxConnections()) }, func(ip string) int {
		text := config.Get(b.values.Load(), config.MaxConnectionsPerIPOverrides)
		most, ok := others.of(ip, text)
		switch {
		case !ok:
			return perIP()
		case text != config.Get(b.o.Config, config.MaxConnectionsPerIPOverrides):
			return max(most, leastConnections)
		}
		return most
	})
	g.reserve = reserve
	if b.listeners, b.endpoints, err = b.bind(configured, b.srv, g); err != nil || !config.IsController(b.o.Config) {
		return err
	}
	if configured, err = config.ControllerListeners(b.o.Config); err != nil {
		return err
	}
	b.quorumListeners, b.quorumEndpoints, err = b.bind(configured, b.quorumSrv, g)
	return err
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
		Standalone: b.o.Standalone, Initial: b.o.initial, Predecessors: b.o.Predecessors, Features: b.o.Features, Credentials: b.o.credentials, Fatal: b.fatal, Endpoints: b.quorumEndpoints, Dial: b.o.Dial, DialController: b.dialController,
	}
}

// applyConfig is a metadata.Subscriber: dynamic broker configs over the static ones.
func (b *Broker) applyConfig(image *metadata.Image, delta *metadata.Delta) {
	own := metadata.Resource{Type: metadata.ResourceBroker, Name: strconv.Itoa(int(b.nodeID))}
	all := metadata.Resource{Type: metadata.ResourceBroker}
	_, changed := delta.Configs[own]
	if _, ok := delta.Configs[all]; ok || changed {
		v := b.o.Config.WithDynamic(image.Configs(own), image.Configs(all))
		b.values.Store(v)
		b.store.SetCleanerConfig(cleanerConfig(v))
		if l := b.life.Load(); l != nil {
			l.change(b.cordon)
		}
		for _, l := range slices.Concat(b.listeners, b.quorumListeners) {
			if l.door != nil && l.door.base != nil {
				l.door.reload(true)
			}
		}
	}
}

// enter makes the broker known, and lets it serve: its partitions are there by then.
func (b *Broker) enter(ctx context.Context) error {
	// Before the registration: once that names other directories, nobody knows any more which ones there were.
	if last := b.cluster.Image().Broker(b.nodeID); last != nil {
		if err := b.writePlaces(ctx, last.Epoch, b.partitions.Places(last, b.cluster.Image())); err != nil {
			return fmt.Errorf("writing down the directories of the logs: %w", err)
		}
	}
	var stop context.Context
	stop, b.endLife = context.WithCancel(context.Background())
	l := b.newLife(stop, b.alone)
	b.life.Store(l)
	if err := l.register(ctx); err != nil {
		return err
	}
	b.cluster.Subscribe("life", b.published)
	// Whoever learns that this broker leads may come before it knows itself, and a controller takes one whose port refuses for dead.
	for _, listener := range b.listeners {
		if listener.again != nil {
			if err := listener.again(); err != nil {
				return fmt.Errorf("listener %s: %w", listener.name, err)
			}
		}
	}
	return l.serve(ctx)
}

// epoch is the broker's; -1 before it is registered.
func (b *Broker) epoch() int64 {
	if l := b.life.Load(); l != nil {
		return l.epoch()
	}
	return -1
}

// allocateProducerIDs gets a block from the controller.
func (b *Broker) allocateProducerIDs(ctx context.Context) (first int64, count int32, err error) {
	req := kmsg.NewPtrAllocateProducerIDsRequest()
	req.BrokerID, req.BrokerEpoch = b.nodeID, b.epoch()
	resp, err := b.cluster.Request(ctx, req)
	if err != nil {
		return 0, 0, err
	}
	block := resp.(*kmsg.AllocateProducerIDsResponse)
	return block.ProducerIDStart, block.ProducerIDLen, kerr.ErrorForCode(block.ErrorCode)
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
func (b *Broker) Endpoints() []Endpoint { return endpointsOf(b.endpoints) }

// BoundAddress is what a listener of clients or brokers is bound to; nil: there is none of that name. Valid when Options.HTTP is called.
func (b *Broker) BoundAddress(listener string) net.Addr {
	for _, l := range b.listeners {
		if l.name == listener {
			return l.ln.Addr()
		}
	}
	return nil
}

func endpointsOf(endpoints []metadata.Endpoint) []Endpoint {
	list := make([]Endpoint, 0, len(endpoints))
	for _, e := range endpoints {
		list = append(list, Endpoint{e.Name, e.Host, e.Port})
	}
	return list
}

// ControllerEndpoints are where other nodes find this node's controller; empty when it has none. Valid after Start.
func (b *Broker) ControllerEndpoints() []Endpoint { return endpointsOf(b.quorumEndpoints) }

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
	b.http.end()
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
			b.markers.nodes.close()
			b.adding.nodes.close()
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
	for _, l := range b.quorumListeners {
		l.close(ctx)
	}
	if b.cluster != nil {
		errs = append(errs, b.cluster.Close())
	}
	if b.store != nil {
		errs = append(errs, b.store.Close(epoch))
	}
	return errors.Join(append(errs, b.http.close())...)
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
	ctx, cancel := context.WithTimeout(ctx, drainTime)
	defer cancel()
	var closing sync.WaitGroup
	for _, l := range b.listeners {
		closing.Go(func() { l.close(ctx) })
	}
	closing.Wait()
	b.srv.told.end()
}

// leave gives up the broker's leaderships, and returns the epoch of the life that ends.
func (b *Broker) leave(ctx context.Context, errs *[]error) (epoch int64) {
	l := b.life.Load()
	if l == nil {
		return -1
	}
	epoch = l.epoch()
	*errs = append(*errs, l.leave(ctx))
	b.endLife()
	<-l.ended
	if l.machine.Abandoned() {
		b.o.Logger.Warn("no controller answers: the broker stops without giving up its leaderships")
	}
	return epoch
}
