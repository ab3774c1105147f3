//go:build kafka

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
)

func TestMixedClusters(t *testing.T) {
	for _, controller := range []kind{ours, apache} {
		t.Run(map[kind]string{ours: "ours", apache: "apache"}[controller]+" has the controller", func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, controller)
			c.create(c.nodes[0], "load", "2", []int32{1, 2}, []int32{2, 1}, []int32{1, 2}, []int32{2, 1})
			c.create(c.nodes[0], "in", "2", []int32{1, 2}, []int32{2, 1})
			c.create(c.nodes[0], "out", "2", []int32{1, 2}, []int32{2, 1})
			l := startLoad(c, "load", []string{c.groupAt(c.nodes[0], "group"), c.groupAt(c.nodes[1], "group")})
			for _, n := range c.nodes {
				c.step("topics through", n, c.topics)
				c.step("configurations through", n, c.configs)
			}
			c.transactions()
			end := c.leaveOpen()
			for _, n := range c.nodes {
				c.step("kill -9 of", n, c.diverge)
				c.step("restart of", n, c.fallBehind)
			}
			c.balance()
			end()
			c.transactions()
			l.end("load")
			c.requireSameLogs()
		})
	}
}

func (c *cluster) step(name string, n *node, f func(*node)) {
	c.t.Helper()
	start := time.Now()
	f(n)
	c.awaitInSync()
	c.t.Logf("%s %s: %v", name, n.kind, time.Since(start).Round(time.Millisecond))
}

// ask sends a request to one of the brokers, which forwards what is the controller's.
func (c *cluster) ask(n *node, req kmsg.Request) kmsg.Response {
	c.t.Helper()
	ctx, cancel := c.within()
	defer cancel()
	resp, err := c.anybody.Broker(int(n.id)).RetriableRequest(ctx, req)
	require.NoError(c.t, err)
	return resp
}

// create makes a topic through one of the brokers. The first replica of each partition leads.
func (c *cluster) create(n *node, topic, minInSync string, replicas ...[]int32) {
	c.t.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = int32(patience.Milliseconds())
	rt := kmsg.NewCreateTopicsRequestTopic()
	rt.Topic, rt.NumPartitions, rt.ReplicationFactor = topic, -1, -1
	for p, r := range replicas {
		rt.ReplicaAssignment = append(rt.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(p), Replicas: r})
	}
	for key, value := range map[string]string{"min.insync.replicas": minInSync, "segment.bytes": "1048576"} {
		rt.Configs = append(rt.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	req.Topics = append(req.Topics, rt)
	answer := c.ask(n, req).(*kmsg.CreateTopicsResponse).Topics[0]
	require.Zero(c.t, answer.ErrorCode, "creating %s through %s: %v", topic, n.kind, answer.ErrorMessage)
	for _, b := range c.nodes {
		if !b.Running() {
			continue
		}
		known := kmsg.NewPtrMetadataRequest()
		known.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
		require.Eventually(c.t, func() bool { return c.ask(b, known).(*kmsg.MetadataResponse).Topics[0].TopicID == answer.TopicID },
			patience, 10*time.Millisecond, "%s knows the new %s", b.kind, topic) // Apache's knows it a little later than it is made
	}
}

func (c *cluster) delete(n *node, topic string) {
	c.t.Helper()
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis, req.TopicNames = int32(patience.Milliseconds()), []string{topic}
	rt := kmsg.NewDeleteTopicsRequestTopic()
	rt.Topic = &topic
	req.Topics = append(req.Topics, rt)
	answer := c.ask(n, req).(*kmsg.DeleteTopicsResponse).Topics[0]
	require.Zero(c.t, answer.ErrorCode, "deleting %s through %s: %v", topic, n.kind, answer.ErrorMessage)
}

// balance gives every partition back to its preferred leader: whoever was down leads nothing.
func (c *cluster) balance() {
	c.t.Helper()
	ctx, cancel := c.within()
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

// write writes values to partition 0, and returns when they are acknowledged.
func (c *cluster) write(topic string, acks kgo.Acks, values ...string) {
	c.t.Helper()
	ctx, cancel := c.within()
	defer cancel()
	cl := c.client(kgo.RequiredAcks(acks), kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(1))
	defer cl.Close()
	for _, v := range values {
		require.NoError(c.t, cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(v)}).FirstErr(), "to %s", topic)
	}
}

// groupAt finds a group whose coordinator is n.
func (c *cluster) groupAt(n *node, prefix string) string {
	c.t.Helper()
	found := ""
	require.Eventually(c.t, func() bool {
		for i := range 20 {
			ctx, cancel := c.within()
			group := fmt.Sprint(prefix, "-", i)
			at := c.admin.FindGroupCoordinators(ctx, group)
			cancel()
			if at[group].Err == nil && at[group].NodeID == n.id {
				found = group
				return true
			}
		}
		return false
	}, patience, 50*time.Millisecond, "a group of %s", n.kind)
	return found
}

// topics has one broker create, delete and create again a topic that both lead.
func (c *cluster) topics(n *node) {
	c.t.Helper()
	topic := fmt.Sprintf("again.%d", n.id)
	for _, value := range []string{"first", "second"} {
		c.create(n, topic, "2", []int32{1, 2})
		c.write(topic, kgo.AllISRAcks(), value)
		require.Equal(c.t, []string{value}, c.read(topic, 0))
		if value == "first" {
			c.delete(n, topic)
		}
	}
}

// configs has one broker change a topic's largest message: it holds for the partitions of both.
func (c *cluster) configs(n *node) {
	c.t.Helper()
	topic := fmt.Sprintf("small.%d", n.id)
	c.create(n, topic, "2", []int32{1, 2}, []int32{2, 1})
	limit := "1000"
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	rr := kmsg.NewIncrementalAlterConfigsRequestResource()
	rr.ResourceType, rr.ResourceName = kmsg.ConfigResourceTypeTopic, topic
	rr.Configs = append(rr.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: "max.message.bytes", Value: &limit})
	req.Resources = append(req.Resources, rr)
	require.Zero(c.t, c.ask(n, req).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode)
	cl := c.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer cl.Close()
	for p := range int32(2) {
		require.Eventually(c.t, func() bool {
			ctx, cancel := c.within()
			defer cancel()
			return cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: p, Value: make([]byte, 2000)}).FirstErr() != nil
		}, patience, 50*time.Millisecond, "partition %d takes no large message any more", p)
	}
}

// diverge kills n while it has records that the other has not: acks=1 promises no more. The other leads, and n cuts off
// what nobody else has.
func (c *cluster) diverge(n *node) {
	c.t.Helper()
	topic, other := fmt.Sprintf("diverge.%d", n.id), c.other(n)
	c.create(n, topic, "1", []int32{n.id, other.id})
	cl := c.client(kgo.SeedBrokers(n.Addr), kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	ctx, cancel := c.within()
	defer cancel()
	write := func(value string) {
		require.NoError(c.t, cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
	}
	write("of both")
	require.Eventually(c.t, func() bool { return len(c.read(topic, 0)) == 1 }, patience, 10*time.Millisecond, "both have it")
	require.NoError(c.t, syscall.Kill(other.Pid(), syscall.SIGSTOP))
	time.Sleep(700 * time.Millisecond) // a fetch that waits for records is answered after 500 ms
	for i := range 5 {
		write(fmt.Sprintf("of one %d", i))
	}
	require.NoError(c.t, n.Kill())
	require.NoError(c.t, syscall.Kill(other.Pid(), syscall.SIGCONT))
	if n == c.nodes[0] { // nobody is elected without the controller
		require.NoError(c.t, n.Run())
	}
	c.awaitLeader(topic, other)
	c.write(topic, kgo.LeaderAck(), "of the other 1", "of the other 2")
	if n != c.nodes[0] {
		require.NoError(c.t, n.Run())
	}
	c.awaitInSync()
	require.Equal(c.t, []string{"of both", "of the other 1", "of the other 2"}, c.read(topic, 0))
}

func (c *cluster) awaitLeader(topic string, n *node) {
	c.t.Helper()
	admin := kadm.NewClient(c.client(kgo.SeedBrokers(n.Addr)))
	require.Eventually(c.t, func() bool {
		ctx, cancel := c.within()
		defer cancel()
		topics, err := admin.ListTopics(ctx, topic)
		return err == nil && topics[topic].Partitions[0].Leader == n.id
	}, patience, 100*time.Millisecond, "%s leads %s", n.kind, topic)
}

// fallBehind stops n, and writes meanwhile much more than a fetch takes. Where there is a controller left, the beginning
// is deleted, too, so that n has nothing in common with the log that it comes back to; and so is a whole topic, which is
// made again.
func (c *cluster) fallBehind(n *node) {
	c.t.Helper()
	topic, gone, other := fmt.Sprintf("behind.%d", n.id), fmt.Sprintf("gone.%d", n.id), c.other(n)
	c.create(n, topic, "1", []int32{other.id, n.id}, []int32{other.id, n.id})
	c.create(n, gone, "1", []int32{other.id, n.id})
	c.write(topic, kgo.AllISRAcks(), "before")
	c.write(gone, kgo.AllISRAcks(), "before", "before")
	require.NoError(c.t, n.Stop())
	large := make([]byte, 900_000)
	_, _ = rand.Read(large) // the producer compresses
	c.write(topic, kgo.LeaderAck(), slices.Repeat([]string{string(large)}, 12)...)
	if n != c.nodes[0] {
		req := kmsg.NewPtrDeleteRecordsRequest()
		req.TimeoutMillis = int32(patience.Milliseconds())
		req.Topics = append(req.Topics, kmsg.DeleteRecordsRequestTopic{Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: 0, Offset: 6}}})
		answer := c.ask(other, req).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0]
		require.Zero(c.t, answer.ErrorCode)
		c.delete(other, gone)
		c.create(other, gone, "1", []int32{other.id, n.id})
		c.write(gone, kgo.LeaderAck(), "after")
	}
	require.NoError(c.t, n.Run())
}
