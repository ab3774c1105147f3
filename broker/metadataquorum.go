package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker/internal/network"
	"minikafka/config"
	"minikafka/controller"
	"minikafka/handlers"
	"minikafka/internal/lib/loggers"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
	"minikafka/internal/spec/health"
	"minikafka/logstore"
	"minikafka/replication"
)

// metadataQuorum provides the cluster metadata and access to the active controller. It is
// implemented by the local controller or, on a broker-only node, by an observer of the metadata
// log.
type metadataQuorum interface {
	handlers.Controller
	Image() *metadata.Image
	Subscribe(name string, s metadata.Subscriber)
	Leader() (id, epoch int32)
	IsLeaderless() bool
	UnresponsiveVoters(ctx context.Context) []int32
	VoterAddresses() map[int32]string
	Close() error
}

// joinQuorum starts the local controller if the node has that role, and otherwise an observer.
func (b *Broker) joinQuorum(ctx context.Context) error {
	o := b.controllerOptions(b.store.MetadataDir())
	o.FS = vfs.Private(b.store.FS())
	o.ClusterID = b.store.ClusterID()
	o.Inspected = b.metadataLog.inspected
	o.DirectoryID = metadata.UUID(b.store.MetadataDirID())
	for _, c := range b.store.Dirs() {
		o.LogDirectoryIDs = append(o.LogDirectoryIDs, c.ID)
	}
	if config.IsBroker(b.opts.Config) {
		b.replicaHistory = replication.NewReplicaHistory(b.store, b.nodeID)
		o.OnUpdate = b.replicaHistory.Apply
	}
	inspected := b.metadataLog.inspected
	b.metadataLog.inspected = nil
	if !config.IsController(b.opts.Config) {
		observer, err := controller.Observe(ctx, o, config.QuorumServers(b.opts.Config))
		if err != nil {
			return err
		}
		b.cluster = observer
		b.setCredentialSource(observer.Image)
		b.loadACLs(observer)
		return nil
	}
	b.lostTopicLogs = map[logstore.TopicPartition]bool{}
	for _, tp := range b.store.Partitions() {
		if dirID, _ := b.store.PartitionDirID(tp); inspected.HasLostTopic(tp.Topic, dirID) {
			b.lostTopicLogs[tp] = true
		}
	}
	credential := b.interControllerCredential()
	startupImage, err := inspected.Credentials(credential)
	if err != nil {
		return err
	}
	b.setCredentialSource(func() *metadata.Image { return startupImage })
	o.Serve = b.serveControllerListeners
	c, err := controller.Open(ctx, o)
	if err != nil {
		return err
	}
	b.setCredentialSource(c.Image)
	b.health.AddCheck(func(n *health.Node) { n.ForeignBrokers = c.ForeignBrokers() })
	if credential != nil && c.Image().ScramCredential(credential.Mechanism, credential.Name) == nil {
		b.opts.Logger.Warn(
			"inter-controller SCRAM user has no credential in the metadata, so controllers cannot reconnect; "+
				"create it with kafka-configs or minikafka user create", "user", credential.Name)
	}
	b.cluster, b.standalone = c, c.IsStandalone()
	if !b.standalone {
		b.loadACLs(c)
	}
	return nil
}

// stopQuorum leaves the quorum. An active controller resigns while its listeners are still open, so
// that a successor is elected without a timeout. The metadata log closes once no request uses it.
func (b *Broker) stopQuorum(ctx context.Context) error {
	if c, ok := b.cluster.(*controller.Controller); ok {
		c.Resign(ctx)
	}
	b.network.Controller.Shutdown(ctx)
	if b.cluster == nil {
		return nil
	}
	return b.cluster.Close()
}

// localController handles requests from other nodes on this controller, without forwarding them.
type localController struct{ *controller.Controller }

// Request implements handlers.Controller.
func (c localController) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return c.HandleLocally(ctx, req)
}

// loadACLs subscribes the authorizer to the metadata. It must run before clients are served, so
// that no request is authorized against a partial set of ACLs.
func (b *Broker) loadACLs(c interface {
	Subscribe(name string, s metadata.Subscriber)
}) {
	if b.authorizer != nil {
		c.Subscribe("authorizer", b.authorizer.OnMetadataUpdate)
	}
}

// setCredentialSource sets the metadata image in which SASL credentials are looked up.
func (b *Broker) setCredentialSource(image func() *metadata.Image) { b.credentialSource.Store(&image) }

// serveControllerListeners starts the controller listeners. A multi-voter quorum needs them before
// it can elect a leader.
func (b *Broker) serveControllerListeners(c *controller.Controller) {
	// A multi-voter quorum must serve requests before it can load ACLs, so joinQuorum loads them
	// later. Until then, only super users are authorized.
	if c.IsStandalone() {
		b.loadACLs(c)
	}
	h := &handlers.Handlers{
		NodeID:         b.nodeID,
		ClusterID:      b.store.ClusterID(),
		APIs:           handlers.ControllerTable,
		Logger:         b.logger(loggers.Handlers),
		Loggers:        b.opts.loggers,
		Clock:          b.opts.Clock,
		Config:         b.currentConfig.Load,
		Image:          c.Image,
		Authorizer:     b.authorizer,
		Audit:          b.audit,
		Quotas:         b.quotas,
		Controller:     localController{c},
		Quorum:         c,
		ValidateConfig: b.currentConfig.Validate,
		Sources:        handlers.ExtensionSources{LocalHealth: b.health.LocalHealth},
	}
	b.network.Controller.Serve(network.Dispatch{
		Lookup:         handlers.LookupController,
		Serve:          h.Serve,
		ResponseMemory: h.EstimateResponseBytes,
	})
}

// initDialers creates the dialers for the inter-broker and controller listeners of other nodes.
func (b *Broker) initDialers() (err error) {
	b.interBrokerListener, err = config.InterBrokerListener(b.opts.Config)
	if err != nil {
		return err
	}
	b.dialBroker = b.opts.Dial
	if config.IsBroker(b.opts.Config) {
		b.dialBroker, err = b.network.NewDialer(b.interBrokerListener)
		if err != nil {
			return err
		}
	}
	if err := b.initControllerDialer(); err != nil {
		return err
	}
	return b.network.VerifyCertificate(b.interBrokerListener)
}

func (b *Broker) initControllerDialer() (err error) {
	b.dialController = b.opts.Dial
	if name := config.ControllerListener(b.opts.Config); name != "" && !b.isSoleController() {
		b.dialController, err = b.network.NewDialer(name)
		if err != nil {
			return err
		}
	}
	b.dialController = b.quorumTraffic.WrapDialer(b.dialController)
	return nil
}

// isSoleController reports whether the static config makes this node the only controller.
func (b *Broker) isSoleController() bool {
	return config.IsController(b.opts.Config) &&
		len(config.QuorumServers(b.opts.Config)) <= 1 &&
		!config.ExpectsDynamicQuorum(b.opts.Config)
}

// interControllerCredential returns the SCRAM credential with which controllers authenticate to
// each other, or nil if they do not use SCRAM. During startup this node accepts its own configured
// password: the stored one may have changed while the node was down, and it can learn that only
// from the other controllers.
func (b *Broker) interControllerCredential() *metadata.UserScramCredentialRecord {
	mechanism := config.Get(b.opts.Config, config.SaslMechanismControllerProtocol)
	jaas, err := security.FindJAASEntry(b.opts.Config, config.ControllerListener(b.opts.Config), mechanism)
	if err != nil || b.isSoleController() {
		return nil
	}
	return security.ScramCredentialFromJAAS(mechanism, jaas)
}
