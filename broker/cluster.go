package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker/internal/network"
	"minikafka/config"
	"minikafka/controller"
	"minikafka/handlers"
	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/protocol"
	"minikafka/security"
)

// cluster is a node's view of the cluster's metadata, and its way to the active controller: the node's own controller,
// or a copy of another's log.
type cluster interface {
	handlers.Controller
	Image() *metadata.Image
	Subscribe(name string, s metadata.Subscriber)
	Close() error
}

// openCluster leads the quorum, where this node has the controller's role, or follows it.
func (b *Broker) openCluster(ctx context.Context) error {
	o := b.controllerOptions(b.store.MetadataDir())
	o.ClusterID, o.Inspected = b.store.ClusterID(), b.metadataLog.inspected
	o.DirectoryID = metadata.UUID(b.store.MetadataDirID())
	for _, d := range b.store.Dirs() {
		o.LogDirectoryIDs = append(o.LogDirectoryIDs, d.ID)
	}
	inspected := b.metadataLog.inspected
	b.metadataLog.inspected = nil
	if !config.IsController(b.o.Config) {
		observer, err := controller.Observe(ctx, o, config.QuorumServers(b.o.Config))
		if err != nil {
			return err
		}
		b.cluster = observer
		b.knows(observer.Image)
		b.loadACLs(observer)
		return nil
	}
	own := b.quorumUser()
	logins, err := inspected.Logins(own)
	if err != nil {
		return err
	}
	b.knows(func() *metadata.Image { return logins })
	o.Serve = b.serveQuorum
	c, err := controller.Open(ctx, o)
	if err != nil {
		return err
	}
	b.knows(c.Image)
	if own != nil && c.Image().ScramCredential(own.Mechanism, own.Name) == nil {
		b.o.Logger.Warn("controllers log in to each other as a user without a password in the metadata, and cannot connect again: "+
			"set it with kafka-configs, or minikafka user create", "user", own.Name)
	}
	b.cluster, b.alone = c, c.Alone()
	if !b.alone {
		b.loadACLs(c)
	}
	return nil
}

// decider is a controller as other nodes see it: it does not send their requests on.
type decider struct{ *controller.Controller }

// Request implements handlers.Controller.
func (d decider) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return d.Decide(ctx, req)
}

// loadACLs comes before clients are served: nobody is judged by half of the rules.
func (b *Broker) loadACLs(c interface {
	Subscribe(name string, s metadata.Subscriber)
}) {
	if b.authorizer != nil {
		c.Subscribe("authorizer", b.authorizer.Published)
	}
}

// knows says where those are looked up who log in.
func (b *Broker) knows(image func() *metadata.Image) { b.known.Store(&image) }

// serveQuorum opens the controller's listeners to other nodes. One of several needs them to become a part of the cluster.
func (b *Broker) serveQuorum(c *controller.Controller) {
	if c.Alone() { // one of several is asked before it has the metadata: then only super users are answered
		b.loadACLs(c)
	}
	h := &handlers.Handlers{
		NodeID: b.nodeID, ClusterID: b.store.ClusterID(), APIs: handlers.ControllerTable,
		Logger: b.o.Logger, LogLevel: b.o.LogLevel, Clock: b.o.Clock, Config: b.values.Load, Image: c.Image,
		Authorizer: b.authorizer, Audit: b.audit, Quotas: b.quotas, Controller: decider{c}, Quorum: c,
	}
	b.network.Controller.Serve(network.Dispatch{Lookup: handlers.LookupController, Serve: h.Serve, ResponseMemory: h.AnswerMemory})
}

// findClusterTimeout is how long a new broker looks for the controllers of its cluster.
const findClusterTimeout = time.Minute

// findClusterTry is how long one of several may take to answer: it may not be there yet.
const findClusterTry = time.Second

// newClusterID is the id of a new cluster. Of several controllers the one with the lowest node id makes it, and the others ask
// that; "" is a random one.
func (b *Broker) newClusterID(ctx context.Context) (string, error) {
	if len(b.o.Predecessors) > 0 {
		id, _, _, err := logstore.Owner(b.o.FS, b.o.Predecessors[0])
		return id, err
	}
	voters, err := config.QuorumVoters(b.o.Config)
	if err != nil || !config.IsController(b.o.Config) {
		return "", err
	}
	if others := controller.OtherControllers(b.o.Config, b.network.Controller.Endpoints()); len(others) > 0 && !b.o.Standalone {
		id, err := b.findCluster(ctx, others)
		if err != nil {
			err = fmt.Errorf("%w. To begin a cluster with several controllers at once, name them in controller.quorum.voters instead of "+
				"controller.quorum.bootstrap.servers; or format the first with --standalone", err)
		}
		return id, err
	}
	if len(voters) == 0 {
		return "", nil
	}
	first := slices.MinFunc(voters, func(a, b config.Voter) int { return cmp.Compare(a.ID, b.ID) })
	if first.ID == b.nodeID {
		return "", nil
	}
	return b.findCluster(ctx, []string{net.JoinHostPort(first.Host, strconv.Itoa(int(first.Port)))})
}

// findCluster asks the controllers which cluster theirs is: a new node need not be told.
func (b *Broker) findCluster(ctx context.Context, servers []string) (id string, err error) {
	ctx, cancel := context.WithTimeout(ctx, findClusterTimeout)
	defer cancel()
	defer b.progress.enter(b.progress.now()) // as before
	b.progress.enter(phaseCluster)
	for try := 0; ; try++ {
		client := protocol.Client{ID: strconv.Itoa(int(b.nodeID)), AskVersions: true, Address: servers[try%len(servers)], Dial: b.dialController}
		if len(servers) > 1 {
			client.Timeout = max(findClusterTry, config.Get(b.o.Config, config.QuorumRequestTimeoutMs))
		}
		req := kmsg.NewPtrDescribeClusterRequest()
		req.Version, req.EndpointType = 1, 2
		var resp kmsg.Response
		resp, err = client.Do(ctx, req)
		client.Close()
		if err == nil {
			answer := resp.(*kmsg.DescribeClusterResponse)
			if err = kerr.ErrorForCode(answer.ErrorCode); err == nil {
				return answer.ClusterID, nil
			}
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return "", fmt.Errorf("asking the controllers %v for the cluster's id: %w", servers, errors.Join(ctx.Err(), err))
		}
	}
}

// findPeers learns where brokers and controllers meet, and how to connect there.
func (b *Broker) findPeers() (err error) {
	if b.interBroker, err = config.InterBrokerListener(b.o.Config); err != nil {
		return err
	}
	b.dialBroker, b.dialController = b.o.Dial, b.o.Dial
	if config.IsBroker(b.o.Config) {
		if b.dialBroker, err = b.network.NewDialer(b.interBroker); err != nil {
			return err
		}
	}
	if name := config.ControllerListener(b.o.Config); name != "" && !b.soleController() {
		if b.dialController, err = b.network.NewDialer(name); err != nil {
			return err
		}
	}
	b.dialController = b.quorumTraffic.WrapDialer(b.dialController)
	return b.network.VerifyCertificate(b.interBroker)
}

// soleController says whether this node's configuration knows no other controller.
func (b *Broker) soleController() bool {
	return config.IsController(b.o.Config) && len(config.QuorumServers(b.o.Config)) <= 1 && !config.QuorumChanges(b.o.Config)
}

// quorumUser is the user as whom controllers log in to each other by SCRAM; nil: they do not. This node lets in whoever knows the password that it uses itself:
// the password may have been changed while it was down, and then only the others can tell it.
func (b *Broker) quorumUser() *metadata.UserScramCredentialRecord {
	mechanism := config.Get(b.o.Config, config.SaslMechanismControllerProtocol)
	login, err := security.FindLogin(b.o.Config, config.ControllerListener(b.o.Config), mechanism)
	if err != nil || b.soleController() {
		return nil
	}
	return security.UserOf(mechanism, login)
}
