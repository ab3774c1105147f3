//go:build kafka

package mixed

import (
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/brokerproc"
)

// One broker of each implementation registers with a dedicated controller and must keep serving
// while the controller is down.
func TestMixedBrokersWithDedicatedController(t *testing.T) {
	for _, impl := range []serverKind{miniKafka, apacheKafka} {
		t.Run(map[serverKind]string{miniKafka: "minikafka", apacheKafka: "apache"}[impl], func(t *testing.T) {
			c, controller := startWithDedicatedController(t, impl)
			c.createTopic(c.nodes[0], "t", "2", []int32{1, 2}, []int32{2, 1})
			c.produce("t", kgo.AllISRAcks(), "first")
			if impl == miniKafka {
				checkControllerTools(t, controller.Addr)
			}
			require.NoError(t, controller.Kill())
			c.produce("t", kgo.AllISRAcks(), "without a controller")
			require.NoError(t, controller.Run())
			for _, n := range c.nodes {
				c.checkTopicRecreation(n)
				require.NoError(t, n.Stop())
				c.produce("t", kgo.LeaderAck(), "without "+string(n.kind))
				require.NoError(t, n.Run())
				c.awaitInSync()
			}
			require.Equal(t, []string{"first", "without a controller", "without " + string(c.nodes[0].kind), "without " + string(c.nodes[1].kind)}, c.readPartition("t", 0))
			c.requireSameLogs()
		})
	}
}

func startWithDedicatedController(t *testing.T, impl serverKind) (*cluster, *brokerproc.Broker) {
	t.Helper()
	quorum, err := brokerproc.FreeAddr()
	require.NoError(t, err)
	const clusterID = "AAAAAAAAQACEAAAAAAAAAA"
	// The minikafka controller uses a static quorum, so brokers find it through their config rather
	// than the metadata log.
	servers := map[serverKind]string{miniKafka: "controller.quorum.voters=100@" + quorum, apacheKafka: "controller.quorum.bootstrap.servers=" + quorum}
	common := []string{
		servers[impl], "controller.listener.names=CONTROLLER", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
		"offsets.topic.num.partitions=2", "offsets.topic.replication.factor=2",
		"broker.session.timeout.ms=6000", "broker.heartbeat.interval.ms=500",
	}
	c := &cluster{t: t}
	controller := c.newBroker(&node{kind: impl, id: 100}, clusterID, append(common[:len(common):len(common)],
		"process.roles=controller", "node.id=100", "listeners=CONTROLLER://"+quorum, "advertised.listeners=CONTROLLER://"+quorum))
	controller.Addr = quorum
	require.NoError(t, controller.Run())
	id := clusterID
	if impl == miniKafka { // minikafka generates its own cluster ID.
		id = regexp.MustCompile(`Cluster ID: (\S+)`).FindStringSubmatch(runKafkaTool(t, "org.apache.kafka.tools.ClusterTool", "cluster-id", "--bootstrap-controller", quorum))[1]
	}
	for i, impl := range []serverKind{apacheKafka, miniKafka} {
		n := &node{id: int32(i + 1), kind: impl}
		n.Broker = c.newBroker(n, id, append(common[:len(common):len(common)], "process.roles=broker", "node.id="+strconv.Itoa(i+1)))
		c.nodes[i] = n
		require.NoError(t, n.Run())
	}
	c.sharedClient = c.newClient()
	c.admin = kadm.NewClient(c.sharedClient)
	require.Eventually(t, func() bool {
		brokers, err := c.admin.ListBrokers(t.Context())
		return err == nil && len(brokers) == len(c.nodes)
	}, waitTimeout, 50*time.Millisecond, "not all brokers registered")
	return c, controller
}

// runKafkaTool runs the Apache Kafka tool with the given main class and returns its output.
func runKafkaTool(t *testing.T, class string, args ...string) string {
	t.Helper()
	out, err := brokerproc.KafkaJava("tools-4.3.1", "200m", class, args...).CombinedOutput()
	require.NoError(t, err, "%s %v:\n%s", class, args, out)
	return string(out)
}

// checkControllerTools runs Apache Kafka's tools directly against a controller
// (--bootstrap-controller).
func checkControllerTools(t *testing.T, address string) {
	t.Helper()
	const tools, bootstrapFlag = "org.apache.kafka.tools.", "--bootstrap-controller"
	require.Regexp(t, `(?s)LeaderId: +100\n.*CurrentObservers: .*"id": 1.*"id": 2`, runKafkaTool(t, tools+"MetadataQuorumCommand", bootstrapFlag, address, "describe", "--status"))
	require.Contains(t, runKafkaTool(t, tools+"FeatureCommand", bootstrapFlag, address, "describe"), "Feature: metadata.version")
	require.Regexp(t, `100 +127\.0\.0\.1 +\d+ +null +controller`, runKafkaTool(t, tools+"ClusterTool", "list-endpoints", bootstrapFlag, address))
	require.Contains(t, runKafkaTool(t, "kafka.admin.ConfigCommand", bootstrapFlag, address, "--entity-type", "brokers", "--entity-name", "100", "--describe", "--all"),
		"process.roles=controller")
}
