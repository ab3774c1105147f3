//go:build kafka

package mixed

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/brokerproc"
)

// serverKind identifies a broker implementation.
type serverKind string

const (
	miniKafka   serverKind = "minikafka"
	apacheKafka serverKind = "Apache Kafka"
)

// node is a minikafka or Apache Kafka process in the cluster.
type node struct {
	*brokerproc.Broker
	kind serverKind
	id   int32
}

// cluster has one broker of each implementation. startCluster also makes the first one the
// controller.
type cluster struct {
	t            *testing.T
	nodes        [2]*node
	sharedClient *kgo.Client // for requests to any broker
	admin        *kadm.Client
	authOpts     []kgo.Opt // TLS and SASL options for all clients
}

// waitTimeout is long enough for a loaded host. These tests do not assert latency.
const waitTimeout = 2 * time.Minute

func startCluster(t *testing.T, controller serverKind) *cluster {
	t.Helper()
	c := &cluster{t: t}
	quorum, err := brokerproc.FreeAddr()
	require.NoError(t, err)
	common := []string{
		"controller.quorum.bootstrap.servers=" + quorum, "controller.listener.names=CONTROLLER",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT", "group.initial.rebalance.delay.ms=0",
		"offsets.topic.num.partitions=2", "offsets.topic.replication.factor=2", "transaction.state.log.num.partitions=2",
		"transaction.state.log.replication.factor=2", "transaction.state.log.min.isr=1",
		"share.coordinator.state.topic.num.partitions=2", "share.coordinator.state.topic.replication.factor=2", "share.coordinator.state.topic.min.isr=1",
		// Apache Kafka's controller rejects a restarted broker until its previous session expires.
		"broker.session.timeout.ms=6000", "broker.heartbeat.interval.ms=500",
	}
	clusterID := "AAAAAAAAQACEAAAAAAAAAA"
	for i := range c.nodes {
		n := &node{id: int32(i + 1), kind: controller}
		properties := append(slices.Clone(common), "node.id="+strconv.Itoa(i+1))
		if i == 0 {
			brokerAddr, err := brokerproc.FreeAddr()
			require.NoError(t, err)
			properties = append(properties, "listeners=PLAINTEXT://"+brokerAddr+",CONTROLLER://"+quorum, "advertised.listeners=PLAINTEXT://"+brokerAddr)
			n.Broker = c.newBroker(n, clusterID, properties)
			n.Addr = brokerAddr
		} else {
			n.kind = map[serverKind]serverKind{miniKafka: apacheKafka, apacheKafka: miniKafka}[controller]
			n.Broker = c.newBroker(n, clusterID, append(properties, "process.roles=broker"))
		}
		c.nodes[i] = n
		start := time.Now()
		require.NoError(t, n.Run())
		t.Logf("%s started in %v", n.kind, time.Since(start).Round(time.Millisecond))
		if i == 0 {
			c.admin = kadm.NewClient(c.newClient(kgo.SeedBrokers(n.Addr)))
			metadata, err := c.admin.BrokerMetadata(t.Context())
			require.NoError(t, err)
			clusterID = metadata.Cluster // minikafka generates its own cluster ID.
		}
	}
	c.sharedClient = c.newClient()
	c.admin = kadm.NewClient(c.sharedClient)
	require.Eventually(t, func() bool {
		brokers, err := c.admin.ListBrokers(t.Context())
		return err == nil && len(brokers) == len(c.nodes)
	}, waitTimeout, 50*time.Millisecond, "not all brokers registered")
	return c
}

func (c *cluster) newBroker(n *node, clusterID string, properties []string) *brokerproc.Broker {
	c.t.Helper()
	dir := filepath.Join(c.t.TempDir(), "node"+strconv.Itoa(int(n.id)))
	var b *brokerproc.Broker
	var err error
	if n.kind == miniKafka {
		b, err = brokerproc.New(dir, properties...)
	} else {
		b, err = brokerproc.NewKafka(dir, clusterID, properties...)
	}
	require.NoError(c.t, err)
	c.t.Cleanup(func() {
		_ = b.Kill()
		if c.t.Failed() {
			log := b.Log()
			c.t.Logf("log tail of node %d (%s):\n%s", n.id, n.kind, log[max(0, len(log)-5000):])
		}
	})
	return b
}

// otherNode returns the broker that is not n.
func (c *cluster) otherNode(n *node) *node { return c.nodes[2-n.id] }

// newClient returns a client that retries through all injected faults.
func (c *cluster) newClient(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	seeds := make([]string, 0, len(c.nodes))
	for _, n := range c.nodes {
		if n != nil {
			seeds = append(seeds, n.Addr)
		}
	}
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(seeds...), kgo.MetadataMinAge(100 * time.Millisecond), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		// A broker may be killed just after accepting the connection.
		kgo.RetryTimeout(waitTimeout), kgo.UnknownTopicRetries(1000), kgo.AlwaysRetryEOF(),
	}, slices.Concat(c.authOpts, opts)...)...)
	require.NoError(c.t, err)
	c.t.Cleanup(cl.Close)
	return cl
}

func (c *cluster) timeoutContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.t.Context(), waitTimeout)
}

// awaitInSync waits until every partition has a leader and both replicas in sync.
func (c *cluster) awaitInSync() {
	c.t.Helper()
	last := ""
	defer func() {
		if c.t.Failed() {
			c.t.Log("not in sync: ", last)
		}
	}()
	require.Eventually(c.t, func() bool {
		ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
		defer cancel()
		topics, err := c.admin.ListTopicsWithInternal(ctx)
		last = fmt.Sprint(err)
		if err != nil {
			return false
		}
		for _, t := range topics {
			for _, p := range t.Partitions {
				if p.Leader < 0 || len(p.ISR) != 2 {
					last = fmt.Sprintf("%s-%d: leader %d, ISR %v", t.Topic, p.Partition, p.Leader, p.ISR)
					return false
				}
			}
		}
		return true
	}, waitTimeout, 100*time.Millisecond)
}
