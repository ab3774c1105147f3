//go:build kafka

package mixed

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/brokerproc"
)

// The test repeatedly kills the active minikafka controller. An Apache Kafka broker exits if a
// controller truncates committed metadata, so it must still be running at the end, with all topics.
func TestApacheKafkaBrokerSurvivesControllerFailovers(t *testing.T) {
	c := &cluster{t: t}
	controllers, common := startControllers(c)
	id := regexp.MustCompile(`Cluster ID: (\S+)`).FindStringSubmatch(
		runKafkaTool(t, "org.apache.kafka.tools.ClusterTool", "cluster-id", "--bootstrap-controller", controllers[0].Addr))[1]
	for i, impl := range []serverKind{apacheKafka, miniKafka} {
		n := &node{id: int32(i + 1), kind: impl}
		n.Broker = c.newBroker(n, id, append(common[:len(common):len(common)], "process.roles=broker", "node.id="+strconv.Itoa(i+1)))
		c.nodes[i] = n
		require.NoError(t, n.Run())
	}
	c.sharedClient = c.newClient()
	c.admin = kadm.NewClient(c.sharedClient)
	c.createTopic(c.nodes[0], "t", "2", []int32{1, 2}, []int32{2, 1})
	var written []string
	for round := range 6 {
		text := runKafkaTool(t, "org.apache.kafka.tools.MetadataQuorumCommand", "--bootstrap-server", c.nodes[round%2].Addr, "describe", "--status")
		leader, err := strconv.Atoi(regexp.MustCompile(`LeaderId: +(\d+)`).FindStringSubmatch(text)[1])
		require.NoError(t, err)
		require.Equal(t, 3, strings.Count(text[strings.Index(text, "CurrentVoters"):strings.Index(text, "CurrentObservers")], `"id"`), text)
		victim := controllers[leader-100]
		require.NoError(t, victim.Kill())
		killed := time.Now()
		name := fmt.Sprint("t", round)
		c.createTopic(c.nodes[round%2], name, "1", []int32{1, 2})
		t.Logf("killed controller %d: created a topic through %s after %v", leader, c.nodes[round%2].kind, time.Since(killed).Round(time.Millisecond))
		written = append(written, name)
		c.produce("t", kgo.AllISRAcks(), name)
		require.NoError(t, victim.Run())
	}
	require.Equal(t, written, c.readPartition("t", 0))
	for _, n := range c.nodes {
		topics, err := kadm.NewClient(c.newClient(kgo.SeedBrokers(n.Addr))).ListTopics(t.Context(), written...)
		require.NoError(t, err)
		require.NoError(t, topics.Error(), "%s", n.kind)
		c.checkTopicRecreation(n)
		require.NoError(t, n.Stop())
		require.NoError(t, n.Run())
		c.awaitInSync()
	}
	c.requireSameLogs()
}

// startControllers starts three minikafka controllers (IDs 100 to 102). It also returns the
// properties that brokers need to join them.
func startControllers(c *cluster) (controllers []*brokerproc.Broker, common []string) {
	t := c.t
	t.Helper()
	var addresses, voters []string
	for i := range 3 {
		address, err := brokerproc.FreeAddr()
		require.NoError(t, err)
		addresses, voters = append(addresses, address), append(voters, fmt.Sprintf("%d@%s", 100+i, address))
	}
	general := []string{
		"controller.listener.names=CONTROLLER", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
		"offsets.topic.num.partitions=2", "offsets.topic.replication.factor=2", "broker.session.timeout.ms=6000", "broker.heartbeat.interval.ms=500",
	}
	var starting sync.WaitGroup
	errs := make([]error, len(addresses))
	for i, address := range addresses {
		b := c.newBroker(&node{kind: miniKafka, id: int32(100 + i)}, "", append(general[:len(general):len(general)],
			"process.roles=controller", "node.id="+strconv.Itoa(100+i), "listeners=CONTROLLER://"+address, "advertised.listeners=CONTROLLER://"+address,
			"controller.quorum.voters="+strings.Join(voters, ",")))
		b.Addr = address
		controllers = append(controllers, b)
		starting.Go(func() { errs[i] = b.Run() })
	}
	starting.Wait()
	for _, err := range errs {
		require.NoError(t, err)
	}
	return controllers, append(general, "controller.quorum.bootstrap.servers="+strings.Join(addresses, ","))
}
