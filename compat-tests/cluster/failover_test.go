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

	"minikafka/compat-tests/brokerproc"
)

var (
	led           = flag.Int("led", 100, "how many partitions the killed broker leads")
	failoverBound = flag.Duration("failover-bound", 0, "how long they may be without a leader; 0: not checked")
)

// The time counts from the kill until a client that asks a living broker finds another leader for each partition, and until
// each has taken a record with acks=all.
func TestPartitionsOfAKilledBrokerGetNewLeaders(t *testing.T) {
	nodes := brokerproc.StartCluster(t, 3, "broker.session.timeout.ms=600000") // no time-out is to help
	addrs := []string{nodes[0].Addr, nodes[2].Addr}
	client := newClient(t, addrs, kgo.RequestRetries(0))
	topics := createLedBy(t, client, 2, *led)
	admin := kadm.NewClient(client)
	record := func(c *kgo.Client) {
		var records []*kgo.Record
		for i := range *led {
			records = append(records, &kgo.Record{Topic: topics[i/mostAtOnce], Partition: int32(i % mostAtOnce), Value: []byte("x")})
		}
		require.NoError(t, c.ProduceSync(t.Context(), records...).FirstErr())
	}
	record(client)

	killed := time.Now()
	require.NoError(t, nodes[1].Kill())
	for {
		found, err := admin.ListTopics(t.Context(), topics...)
		waiting := 0
		if err != nil { // the client asked the killed one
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
	record(newClient(t, addrs))
	t.Logf("%d partitions: new leaders after %v, a record in each after %v", *led, elected.Round(time.Millisecond), time.Since(killed).Round(time.Millisecond))
	if *failoverBound > 0 {
		require.LessOrEqual(t, elected, *failoverBound)
	}
}

// mostAtOnce partitions are created by one request, as with Kafka.
const mostAtOnce = 5000

// createLedBy makes topics of count partitions in all, on three brokers.
func createLedBy(t *testing.T, client *kgo.Client, leader int32, count int) (topics []string) {
	t.Helper()
	replicas := append([]int32{leader}, slices.DeleteFunc([]int32{1, 2, 3}, func(id int32) bool { return id == leader })...)
	for ; count > 0; count -= mostAtOnce {
		req := kmsg.NewPtrCreateTopicsRequest()
		req.TimeoutMillis = 60_000
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "led"+string(rune('a'+len(topics))), -1, -1
		for i := range int32(min(count, mostAtOnce)) {
			topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: i, Replicas: replicas})
		}
		req.Topics = append(req.Topics, topic)
		resp, err := req.RequestWith(t.Context(), client)
		require.NoError(t, err)
		require.Zero(t, resp.Topics[0].ErrorCode)
		topics = append(topics, topic.Topic)
	}
	return topics
}
