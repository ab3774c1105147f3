package cluster

import (
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
)

var ledPartitions = flag.Int("led", 100, "number of partitions that the killed broker leads")

// The test measures the time from the kill until Metadata shows a new leader for every partition,
// and until every partition has accepted a record with acks=all.
func TestPartitionsOfAKilledBrokerGetNewLeaders(t *testing.T) {
	// Failover must not depend on session expiry.
	nodes := brokerproc.StartCluster(
		t, brokerproc.SingleController(brokerproc.MiniKafka, 3, "broker.session.timeout.ms=600000"),
	).Nodes
	addrs := []string{nodes[0].Addr, nodes[2].Addr}
	client := newClient(t, addrs, kgo.RequestRetries(0))
	topics := createTopicsLedBy(t, client, 2, *ledPartitions)
	admin := kadm.NewClient(client)
	produceToAll := func(c *kgo.Client) {
		var records []*kgo.Record
		for i := range *ledPartitions {
			records = append(records, &kgo.Record{
				Topic:     topics[i/maxPartitionsPerRequest],
				Partition: int32(i % maxPartitionsPerRequest),
				Value:     []byte("x"),
			})
		}
		require.NoError(t, c.ProduceSync(t.Context(), records...).FirstErr())
	}
	produceToAll(client)

	killed := time.Now()
	require.NoError(t, nodes[1].Kill())
	for {
		found, err := admin.ListTopics(t.Context(), topics...)
		waiting := 0
		if err != nil { // The request went to the killed broker.
			waiting = len(topics)
		}
		for _, topic := range topics {
			for _, p := range found[topic].Partitions {
				if p.Leader < 0 || p.Leader == 2 {
					waiting++
				}
			}
		}
		if waiting == 0 {
			break
		}
		require.Less(t, time.Since(killed), time.Minute, "%d partitions have no new leader", waiting)
		time.Sleep(time.Millisecond)
	}
	elected := time.Since(killed)
	produceToAll(newClient(t, addrs))
	t.Logf("%d partitions: new leaders after %v, all writable after %v",
		*ledPartitions, elected.Round(time.Millisecond), time.Since(killed).Round(time.Millisecond))
}

// maxPartitionsPerRequest limits the partitions that one CreateTopics request creates.
const maxPartitionsPerRequest = 5000

// createTopicsLedBy creates topics with count partitions in total, each with three replicas and the
// given leader.
func createTopicsLedBy(t *testing.T, client *kgo.Client, leader int32, count int) (topics []string) {
	t.Helper()
	replicas := append([]int32{leader}, slices.DeleteFunc([]int32{1, 2, 3}, func(id int32) bool {
		return id == leader
	})...)
	for ; count > 0; count -= maxPartitionsPerRequest {
		req := kmsg.NewPtrCreateTopicsRequest()
		req.TimeoutMillis = 60_000
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "led"+string(rune('a'+len(topics))), -1, -1
		for i := range int32(min(count, maxPartitionsPerRequest)) {
			topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{
				Partition: i,
				Replicas:  replicas,
			})
		}
		req.Topics = append(req.Topics, topic)
		resp, err := req.RequestWith(t.Context(), client)
		require.NoError(t, err)
		require.Zero(t, resp.Topics[0].ErrorCode)
		topics = append(topics, topic.Topic)
	}
	return topics
}
