package mixed

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// The test repeatedly kills the active minikafka controller. An Apache Kafka broker exits if a
// controller truncates committed metadata, so it must still be running at the end, with all topics.
func TestApacheKafkaBrokerSurvivesControllerFailovers(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	c := newCluster(t, brokerproc.ClusterSpec{
		InitialNodes: dedicatedControllers(miniKafka, 3),
		Properties:   twoBrokerProperties(),
	})
	require.NoError(t, c.Run())
	c.requireControllerReportsClusterID()
	c.Quorum = brokerproc.DynamicQuorum // The brokers discover the voters from the metadata log.
	c.addMixedBrokers()
	c.connect()
	c.createTopic(c.nodes[0], "t", "2", []int32{1, 2}, []int32{2, 1})
	var written []string
	for round := range 6 {
		text := runKafkaTool(
			t,
			"org.apache.kafka.tools.MetadataQuorumCommand",
			"--bootstrap-server",
			c.nodes[round%2].Addr,
			"describe",
			"--status",
		)
		leader, err := strconv.Atoi(regexp.MustCompile(`LeaderId: +(\d+)`).FindStringSubmatch(text)[1])
		require.NoError(t, err)
		require.Equal(t, 3,
			strings.Count(text[strings.Index(text, "CurrentVoters"):strings.Index(text, "CurrentObservers")], `"id"`),
			text)
		victim := c.Node(int32(leader))
		require.NoError(t, victim.Kill())
		killed := time.Now()
		name := fmt.Sprint("t", round)
		c.createTopic(c.nodes[round%2], name, "1", []int32{1, 2})
		t.Logf("killed controller %d: created a topic through %s after %v",
			leader, c.nodes[round%2].Implementation, time.Since(killed).Round(time.Millisecond))
		written = append(written, name)
		c.produce("t", kgo.AllISRAcks(), name)
		require.NoError(t, victim.Run())
	}
	require.Equal(t, written, c.readPartition("t", 0))
	for _, n := range c.nodes {
		topics, err := kadm.NewClient(c.Client(kgo.SeedBrokers(n.Addr))).ListTopics(t.Context(), written...)
		require.NoError(t, err)
		require.NoError(t, topics.Error(), "%s", n.Implementation)
		c.checkTopicRecreation(n)
		require.NoError(t, n.Stop())
		require.NoError(t, n.Run())
		c.awaitInSync()
	}
	c.requireSameLogs()
}
