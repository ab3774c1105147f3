package mixed

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// One broker of each implementation registers with a dedicated controller and must keep serving
// while the controller is down.
func TestMixedBrokersWithDedicatedController(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	for _, impl := range []brokerproc.Implementation{miniKafka, apacheKafka} {
		t.Run(map[brokerproc.Implementation]string{miniKafka: "minikafka", apacheKafka: "apache"}[impl],
			func(t *testing.T) {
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
					c.produce("t", kgo.LeaderAck(), "without "+string(n.Implementation))
					require.NoError(t, n.Run())
					c.awaitInSync()
				}
				require.Equal(t, []string{
					"first",
					"without a controller",
					"without " + string(c.nodes[0].Implementation),
					"without " + string(c.nodes[1].Implementation),
				}, c.awaitValue("t", "without "+string(c.nodes[1].Implementation)))
				c.requireSameLogs()
			})
	}
}

func startWithDedicatedController(t *testing.T, impl brokerproc.Implementation) (*cluster, *brokerproc.Broker) {
	t.Helper()
	spec := brokerproc.ClusterSpec{InitialNodes: dedicatedControllers(impl, 1), Properties: twoBrokerProperties()}
	// The minikafka controller uses a static quorum, so brokers find it through their config rather
	// than the metadata log.
	if impl == apacheKafka {
		spec.Quorum = brokerproc.DynamicQuorum
	}
	c := newCluster(t, spec)
	require.NoError(t, c.Run())
	if impl == miniKafka {
		c.requireControllerReportsClusterID()
	}
	c.addMixedBrokers()
	c.connect()
	return c, c.Node(100)
}

// requireControllerReportsClusterID checks that an operator can obtain the ID for formatting a
// broker from controller 100.
func (c *cluster) requireControllerReportsClusterID() {
	id, err := c.ClusterID()
	require.NoError(c.t, err)
	out := runKafkaTool(
		c.t, "org.apache.kafka.tools.ClusterTool", "cluster-id", "--bootstrap-controller", c.Node(100).Addr,
	)
	require.Contains(c.t, out, "Cluster ID: "+id)
}

// runKafkaTool runs the Apache Kafka tool with the given main class and returns its output.
func runKafkaTool(t *testing.T, class string, args ...string) string {
	t.Helper()
	require.NoError(t, brokerproc.FetchKafka())
	out, err := brokerproc.KafkaJava("tools-4.3.1", "200m", class, args...).CombinedOutput()
	require.NoError(t, err, "%s %v:\n%s", class, args, out)
	return string(out)
}

// checkControllerTools runs Apache Kafka's tools directly against a controller
// (--bootstrap-controller).
func checkControllerTools(t *testing.T, address string) {
	t.Helper()
	const tools, bootstrapFlag = "org.apache.kafka.tools.", "--bootstrap-controller"
	require.Regexp(t, `(?s)LeaderId: +100\n.*CurrentObservers: .*"id": 1.*"id": 2`,
		runKafkaTool(t, tools+"MetadataQuorumCommand", bootstrapFlag, address, "describe", "--status"))
	require.Contains(t, runKafkaTool(t, tools+"FeatureCommand", bootstrapFlag, address, "describe"),
		"Feature: metadata.version")
	require.Regexp(t, `100 +127\.0\.0\.1 +\d+ +null +controller`,
		runKafkaTool(t, tools+"ClusterTool", "list-endpoints", bootstrapFlag, address))
	require.Contains(t,
		runKafkaTool(
			t, "kafka.admin.ConfigCommand", bootstrapFlag, address, "--entity-type", "brokers", "--entity-name", "100",
			"--describe", "--all",
		),
		"process.roles=controller")
}
