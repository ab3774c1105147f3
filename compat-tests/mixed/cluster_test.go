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

// A kind is whose broker it is.
type kind string

const (
	ours   kind = "minikafka"
	apache kind = "Apache Kafka"
)

// node is one of the two brokers.
type node struct {
	*brokerproc.Broker
	kind kind
	id   int32
}

// cluster is two brokers, one of each kind. The first is the controller, too.
type cluster struct {
	t       *testing.T
	nodes   [2]*node
	anybody *kgo.Client // for requests to any broker
	admin   *kadm.Client
	login   []kgo.Opt // of all clients
}

// patience is for a busy machine: nothing here is a measurement.
const patience = 2 * time.Minute

func startCluster(t *testing.T, controller kind) *cluster {
	t.Helper()
	c := &cluster{t: t}
	quorum, err := brokerproc.FreeAddr()
	require.NoError(t, err)
	common := []string{
		"controller.quorum.bootstrap.servers=" + quorum, "controller.listener.names=CONTROLLER",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT", "group.initial.rebalance.delay.ms=0",
		"offsets.topic.num.partitions=2", "offsets.topic.replication.factor=2", "transaction.state.log.num.partitions=2",
		"transaction.state.log.replication.factor=2", "transaction.state.log.min.isr=1",
		// Apache's controller lets no broker back in before its last session is over.
		"broker.session.timeout.ms=6000", "broker.heartbeat.interval.ms=500",
	}
	clusterID := "AAAAAAAAQACEAAAAAAAAAA"
	for i := range c.nodes {
		n := &node{id: int32(i + 1), kind: controller}
		properties := append(slices.Clone(common), "node.id="+strconv.Itoa(i+1))
		if i == 0 {
			own, err := brokerproc.FreeAddr()
			require.NoError(t, err)
			properties = append(properties, "listeners=PLAINTEXT://"+own+",CONTROLLER://"+quorum, "advertised.listeners=PLAINTEXT://"+own)
			n.Broker = c.newBroker(n, clusterID, properties)
			n.Addr = own
		} else {
			n.kind = map[kind]kind{ours: apache, apache: ours}[controller]
			n.Broker = c.newBroker(n, clusterID, append(properties, "process.roles=broker"))
		}
		c.nodes[i] = n
		start := time.Now()
		require.NoError(t, n.Run())
		t.Logf("%s answers after %v", n.kind, time.Since(start).Round(time.Millisecond))
		if i == 0 {
			c.admin = kadm.NewClient(c.client(kgo.SeedBrokers(n.Addr)))
			about, err := c.admin.BrokerMetadata(t.Context())
			require.NoError(t, err)
			clusterID = about.Cluster // ours makes its own
		}
	}
	c.anybody = c.client()
	c.admin = kadm.NewClient(c.anybody)
	require.Eventually(t, func() bool {
		brokers, err := c.admin.ListBrokers(t.Context())
		return err == nil && len(brokers) == len(c.nodes)
	}, patience, 50*time.Millisecond, "both brokers are in the cluster")
	return c
}

func (c *cluster) newBroker(n *node, clusterID string, properties []string) *brokerproc.Broker {
	c.t.Helper()
	dir := filepath.Join(c.t.TempDir(), "node"+strconv.Itoa(int(n.id)))
	var b *brokerproc.Broker
	var err error
	if n.kind == ours {
		b, err = brokerproc.New(dir, properties...)
	} else {
		b, err = brokerproc.NewKafka(dir, clusterID, properties...)
	}
	require.NoError(c.t, err)
	c.t.Cleanup(func() {
		_ = b.Kill()
		if c.t.Failed() {
			log := b.Log()
			c.t.Logf("end of the log of node %d, %s:\n%s", n.id, n.kind, log[max(0, len(log)-5000):])
		}
	})
	return b
}

// other is the broker beside n.
func (c *cluster) other(n *node) *node { return c.nodes[2-n.id] }

// client is one that outlives every fault.
func (c *cluster) client(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	seeds := make([]string, 0, len(c.nodes))
	for _, n := range c.nodes {
		if n != nil {
			seeds = append(seeds, n.Addr)
		}
	}
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(seeds...), kgo.MetadataMinAge(100 * time.Millisecond), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.RetryTimeout(patience), kgo.UnknownTopicRetries(1000), kgo.AlwaysRetryEOF(), // a killed broker may have accepted
	}, slices.Concat(c.login, opts)...)...)
	require.NoError(c.t, err)
	c.t.Cleanup(cl.Close)
	return cl
}

func (c *cluster) within() (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.t.Context(), patience)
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
	}, patience, 100*time.Millisecond)
}
