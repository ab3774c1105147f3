package mixed

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
)

const (
	miniKafka   = brokerproc.MiniKafka
	apacheKafka = brokerproc.ApacheKafka
)

// node is a minikafka or Apache Kafka process in the cluster.
type node = brokerproc.Broker

// cluster has one broker of each implementation. startCluster also makes the first one the
// controller.
type cluster struct {
	*brokerproc.Cluster
	t            *testing.T
	nodes        [2]*node    // the brokers 1 and 2
	sharedClient *kgo.Client // for requests to any broker
	admin        *kadm.Client
}

// waitTimeout is long enough for a loaded host. These tests do not assert latency.
const waitTimeout = 2 * time.Minute

// twoBrokerProperties returns the configs of a cluster with two brokers.
func twoBrokerProperties() []string {
	return []string{
		"offsets.topic.num.partitions=2", "offsets.topic.replication.factor=2",
		"transaction.state.log.num.partitions=2", "share.coordinator.state.topic.num.partitions=2",
		// Apache Kafka's controller rejects a restarted broker until its previous session expires. On
		// a loaded host, a restarted controller handles heartbeats 6 s after it has started the sessions.
		"broker.session.timeout.ms=15000", "broker.heartbeat.interval.ms=500",
		"auto.leader.rebalance.enable=false", // The tests elect leaders themselves.
	}
}

// newCluster configures a cluster whose clients retry through all injected faults.
func newCluster(t *testing.T, spec brokerproc.ClusterSpec) *cluster {
	// A Mini Kafka node may have to wait for several JVMs to start.
	spec.NodeTimeout = 3 * waitTimeout
	spec.Properties = append(spec.Properties,
		fmt.Sprint("initial.broker.registration.timeout.ms=", spec.NodeTimeout.Milliseconds()))
	spec.ClientOptions = append(spec.ClientOptions,
		kgo.MetadataMinAge(100*time.Millisecond), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		// A broker may be killed just after accepting the connection.
		kgo.RetryTimeout(waitTimeout), kgo.UnknownTopicRetries(1000), kgo.AlwaysRetryEOF())
	return &cluster{Cluster: brokerproc.NewCluster(t, spec), t: t}
}

func startCluster(t *testing.T, controller brokerproc.Implementation) *cluster {
	t.Helper()
	spec := brokerproc.SingleController(controller, 2, twoBrokerProperties()...)
	spec.InitialNodes[1].Implementation = miniKafka
	if controller == miniKafka {
		spec.InitialNodes[1].Implementation = apacheKafka
	}
	c := newCluster(t, spec)
	c.startBrokers()
	c.connect()
	return c
}

// dedicatedControllers describes n controllers with IDs from 100.
func dedicatedControllers(impl brokerproc.Implementation, n int32) (specs []brokerproc.NodeSpec) {
	for i := range n {
		specs = append(specs, brokerproc.NodeSpec{ID: 100 + i, Roles: brokerproc.ControllerOnly, Implementation: impl})
	}
	return specs
}

// addMixedBrokers starts an Apache Kafka broker and a Mini Kafka broker in a cluster that has only
// dedicated controllers.
func (c *cluster) addMixedBrokers() {
	c.Create(brokerproc.NodeSpec{ID: 1, Roles: brokerproc.BrokerOnly, Implementation: apacheKafka})
	c.Create(brokerproc.NodeSpec{ID: 2, Roles: brokerproc.BrokerOnly, Implementation: miniKafka})
	c.startBrokers()
}

// startBrokers starts all stopped nodes and makes clients bootstrap from the brokers 1 and 2.
func (c *cluster) startBrokers() {
	c.t.Helper()
	require.NoError(c.t, c.Run())
	c.nodes = [2]*node{c.Node(1), c.Node(2)}
	c.Seeds = []string{c.nodes[0].Addr, c.nodes[1].Addr}
}

// connect creates the shared clients and waits until both brokers are unfenced.
func (c *cluster) connect() {
	c.t.Helper()
	c.sharedClient = c.Client()
	c.admin = kadm.NewClient(c.sharedClient)
	c.AwaitUnfenced(c.nodes[:]...)
}

// otherNode returns the broker that is not n.
func (c *cluster) otherNode(n *node) *node { return c.nodes[2-n.ID] }

func (c *cluster) timeoutContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.t.Context(), waitTimeout)
}

// awaitInSync waits until every partition has a leader and both replicas in sync.
func (c *cluster) awaitInSync() {
	c.t.Helper()
	c.Await("two in-sync replicas", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		topics, err := c.admin.ListTopicsWithInternal(ctx)
		topics.EachPartition(func(p kadm.PartitionDetail) {
			if p.Leader < 0 || len(p.ISR) != 2 {
				err = fmt.Errorf("%s-%d: leader %d, ISR %v", p.Topic, p.Partition, p.Leader, p.ISR)
			}
		})
		return err
	})
}
