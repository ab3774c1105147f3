package mixed

import (
	"crypto/rand"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

func TestMixedClusterReplicatesThroughFailures(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	for _, controller := range []brokerproc.Implementation{miniKafka, apacheKafka} {
		t.Run(map[brokerproc.Implementation]string{miniKafka: "minikafka", apacheKafka: "apache"}[controller]+
			" controller", func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, controller)
			c.createTopic(c.nodes[0], "load", "2", []int32{1, 2}, []int32{2, 1}, []int32{1, 2}, []int32{2, 1})
			c.createTopic(c.nodes[0], "in", "2", []int32{1, 2}, []int32{2, 1})
			c.createTopic(c.nodes[0], "out", "2", []int32{1, 2}, []int32{2, 1})
			l := startWorkload(c, "load", []string{
				c.findGroupCoordinatedBy(c.nodes[0], "group"), c.findGroupCoordinatedBy(c.nodes[1], "group"),
			})
			for _, n := range c.nodes {
				c.runStep("topics through", n, c.checkTopicRecreation)
				c.runStep("configurations through", n, c.checkConfigPropagation)
			}
			c.checkTransactions()
			finishTransactions := c.beginOpenTransactions()
			for _, n := range c.nodes {
				c.runStep("kill -9 of", n, c.checkDivergentLogTruncation)
				c.runStep("restart of", n, c.restartWithLag)
			}
			c.electPreferredLeaders()
			finishTransactions()
			c.checkTransactions()
			l.stopAndVerify("load")
			c.requireSameLogs()
		})
	}
}

func (c *cluster) runStep(name string, n *node, f func(*node)) {
	c.t.Helper()
	start := time.Now()
	f(n)
	c.awaitInSync()
	c.t.Logf("%s %s: %v", name, n.Implementation, time.Since(start).Round(time.Millisecond))
}

// sendRequest sends req to broker n, which forwards it to the controller if needed.
func (c *cluster) sendRequest(n *node, req kmsg.Request) kmsg.Response {
	c.t.Helper()
	ctx, cancel := c.timeoutContext()
	defer cancel()
	resp, err := c.sharedClient.Broker(int(n.ID)).RetriableRequest(ctx, req)
	require.NoError(c.t, err)
	return resp
}

// createTopic creates a topic through broker n. The first replica of each partition is its leader.
func (c *cluster) createTopic(n *node, topic, minInSync string, replicas ...[]int32) {
	c.t.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = int32(waitTimeout.Milliseconds())
	rt := kmsg.NewCreateTopicsRequestTopic()
	rt.Topic, rt.NumPartitions, rt.ReplicationFactor = topic, -1, -1
	for p, r := range replicas {
		rt.ReplicaAssignment = append(rt.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{
			Partition: int32(p),
			Replicas:  r,
		})
	}
	for key, value := range map[string]string{"min.insync.replicas": minInSync, "segment.bytes": "1048576"} {
		rt.Configs = append(rt.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	req.Topics = append(req.Topics, rt)
	resp := c.sendRequest(n, req).(*kmsg.CreateTopicsResponse).Topics[0]
	require.Zero(c.t, resp.ErrorCode, "creating %s through %s: %v", topic, n.Implementation, resp.ErrorMessage)
	for _, b := range c.nodes {
		if !b.Running() {
			continue
		}
		metadataReq := kmsg.NewPtrMetadataRequest()
		metadataReq.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
		require.Eventually(c.t, func() bool {
			return c.sendRequest(b, metadataReq).(*kmsg.MetadataResponse).Topics[0].TopicID == resp.TopicID
		},
			// Apache Kafka brokers apply the change after the response.
			waitTimeout, 10*time.Millisecond, "%s did not learn of new topic %s", b.Implementation, topic)
	}
}

func (c *cluster) deleteTopic(n *node, topic string) {
	c.t.Helper()
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis, req.TopicNames = int32(waitTimeout.Milliseconds()), []string{topic}
	rt := kmsg.NewDeleteTopicsRequestTopic()
	rt.Topic = &topic
	req.Topics = append(req.Topics, rt)
	resp := c.sendRequest(n, req).(*kmsg.DeleteTopicsResponse).Topics[0]
	require.Zero(c.t, resp.ErrorCode, "deleting %s through %s: %v", topic, n.Implementation, resp.ErrorMessage)
}

// electPreferredLeaders returns leadership to restarted brokers.
func (c *cluster) electPreferredLeaders() {
	c.t.Helper()
	ctx, cancel := c.timeoutContext()
	defer cancel()
	elected, err := c.admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, nil)
	require.NoError(c.t, err)
	require.NotEmpty(c.t, elected)
	for _, partitions := range elected {
		for _, p := range partitions {
			require.NoError(c.t, p.Err, "%s-%d", p.Topic, p.Partition)
		}
	}
}

// produce writes values to partition 0 and waits for the acknowledgments.
func (c *cluster) produce(topic string, acks kgo.Acks, values ...string) {
	c.t.Helper()
	ctx, cancel := c.timeoutContext()
	defer cancel()
	cl := c.Client(kgo.RequiredAcks(acks), kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(1))
	defer cl.Close()
	for _, v := range values {
		require.NoError(c.t, cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(v)}).FirstErr(),
			"producing to %s", topic)
	}
}

// findGroupCoordinatedBy returns a group ID whose coordinator is n.
func (c *cluster) findGroupCoordinatedBy(n *node, prefix string) string {
	c.t.Helper()
	found := ""
	require.Eventually(c.t, func() bool {
		for i := range 20 {
			ctx, cancel := c.timeoutContext()
			group := fmt.Sprint(prefix, "-", i)
			coordinators := c.admin.FindGroupCoordinators(ctx, group)
			cancel()
			if coordinators[group].Err == nil && coordinators[group].NodeID == n.ID {
				found = group
				return true
			}
		}
		return false
	}, waitTimeout, 50*time.Millisecond, "no group is coordinated by %s", n.Implementation)
	return found
}

// checkTopicRecreation creates, deletes and recreates a replicated topic through broker n.
func (c *cluster) checkTopicRecreation(n *node) {
	c.t.Helper()
	topic := fmt.Sprintf("again.%d", n.ID)
	for _, value := range []string{"first", "second"} {
		c.createTopic(n, topic, "2", []int32{1, 2})
		c.produce(topic, kgo.AllISRAcks(), value)
		require.Equal(c.t, []string{value}, c.readPartition(topic, 0))
		if value == "first" {
			c.deleteTopic(n, topic)
		}
	}
}

// checkConfigPropagation lowers max.message.bytes through broker n and checks that both brokers
// enforce it.
func (c *cluster) checkConfigPropagation(n *node) {
	c.t.Helper()
	topic := fmt.Sprintf("small.%d", n.ID)
	c.createTopic(n, topic, "2", []int32{1, 2}, []int32{2, 1})
	limit := "1000"
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	rr := kmsg.NewIncrementalAlterConfigsRequestResource()
	rr.ResourceType, rr.ResourceName = kmsg.ConfigResourceTypeTopic, topic
	rr.Configs = append(rr.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{
		Name:  "max.message.bytes",
		Value: &limit,
	})
	req.Resources = append(req.Resources, rr)
	require.Zero(c.t, c.sendRequest(n, req).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode)
	cl := c.Client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer cl.Close()
	for p := range int32(2) {
		require.Eventually(c.t, func() bool {
			ctx, cancel := c.timeoutContext()
			defer cancel()
			return cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: p, Value: make([]byte, 2000)}).
				FirstErr() != nil
		}, waitTimeout, 50*time.Millisecond, "partition %d still accepts oversized messages", p)
	}
}

// checkDivergentLogTruncation kills leader n while it has unreplicated acks=1 records. The other
// broker becomes leader, and n must truncate those records.
func (c *cluster) checkDivergentLogTruncation(n *node) {
	c.t.Helper()
	topic, other := fmt.Sprintf("diverge.%d", n.ID), c.otherNode(n)
	c.createTopic(n, topic, "1", []int32{n.ID, other.ID})
	cl := c.Client(kgo.SeedBrokers(n.Addr), kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	ctx, cancel := c.timeoutContext()
	defer cancel()
	write := func(value string) {
		require.NoError(c.t, cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
	}
	write("replicated")
	c.awaitValue(topic, "replicated")
	require.NoError(c.t, syscall.Kill(other.Pid(), syscall.SIGSTOP))
	time.Sleep(700 * time.Millisecond) // Let the follower's pending fetch expire (500 ms).
	var divergent []string
	for i := range 5 {
		divergent = append(divergent, fmt.Sprint("divergent ", i))
		write(divergent[i])
	}
	require.NoError(c.t, n.Kill())
	require.NoError(c.t, syscall.Kill(other.Pid(), syscall.SIGCONT))
	if n == c.nodes[0] { // n is the controller, which the leader election needs.
		require.NoError(c.t, n.Run())
	}
	c.awaitLeader(topic, other)
	c.produce(topic, kgo.LeaderAck(), "new leader 1", "new leader 2")
	if n != c.nodes[0] {
		require.NoError(c.t, n.Run())
	}
	c.awaitInSync()
	values := c.awaitValue(topic, "new leader 2")
	// A stalled leader may have completed the pending fetch late, with the first of the records.
	fetched := min(max(len(values)-3, 0), len(divergent)-1)
	require.Equal(c.t,
		slices.Concat([]string{"replicated"}, divergent[:fetched], []string{"new leader 1", "new leader 2"}), values)
}

func (c *cluster) awaitLeader(topic string, n *node) {
	c.t.Helper()
	admin := kadm.NewClient(c.Client(kgo.SeedBrokers(n.Addr)))
	require.Eventually(c.t, func() bool {
		ctx, cancel := c.timeoutContext()
		defer cancel()
		topics, err := admin.ListTopics(ctx, topic)
		return err == nil && topics[topic].Partitions[0].Leader == n.ID
	}, waitTimeout, 100*time.Millisecond, "%s did not become leader of %s", n.Implementation, topic)
}

// restartWithLag stops n, writes more data than one fetch returns, and restarts n. If the
// controller is still running, it also advances the log start offset beyond n's log and recreates a
// topic.
func (c *cluster) restartWithLag(n *node) {
	c.t.Helper()
	topic, recreated, other := fmt.Sprintf("behind.%d", n.ID), fmt.Sprintf("gone.%d", n.ID), c.otherNode(n)
	c.createTopic(n, topic, "1", []int32{other.ID, n.ID}, []int32{other.ID, n.ID})
	c.createTopic(n, recreated, "1", []int32{other.ID, n.ID})
	c.produce(topic, kgo.AllISRAcks(), "before")
	c.produce(recreated, kgo.AllISRAcks(), "before", "before")
	require.NoError(c.t, n.Stop())
	large := make([]byte, 900_000)
	_, _ = rand.Read(large) // Random data defeats compression.
	c.produce(topic, kgo.LeaderAck(), slices.Repeat([]string{string(large)}, 12)...)
	if n != c.nodes[0] {
		req := kmsg.NewPtrDeleteRecordsRequest()
		req.TimeoutMillis = int32(waitTimeout.Milliseconds())
		req.Topics = append(req.Topics, kmsg.DeleteRecordsRequestTopic{
			Topic:      topic,
			Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: 0, Offset: 6}},
		})
		resp := c.sendRequest(other, req).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0]
		require.Zero(c.t, resp.ErrorCode)
		c.deleteTopic(other, recreated)
		c.createTopic(other, recreated, "1", []int32{other.ID, n.ID})
		c.produce(recreated, kgo.LeaderAck(), "after")
	}
	require.NoError(c.t, n.Run())
}
