package cluster

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
)

// A consumer with a rack ID fetches from the replica in its rack (KIP-392), and falls back to the
// leader when that replica fails.
func TestRackAwareFetchUsesLocalReplica(t *testing.T) { testRackAwareFetch(t, brokerproc.MiniKafka) }

func testRackAwareFetch(t *testing.T, impl brokerproc.Implementation) {
	spec := brokerproc.SingleController(impl, 3,
		"replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector", "min.insync.replicas=2")
	for i := range spec.InitialNodes {
		spec.InitialNodes[i].Rack = fmt.Sprint("rack-", i+1)
	}
	c := brokerproc.StartCluster(t, spec)
	nodes, addrs := c.Nodes, c.Seeds
	client := newClient(t, addrs)
	topic := createTopicsLedBy(t, client, 1, 1)[0]
	produceNumbers(t, client, topic, 0, 10)
	require.Eventually(t, func() bool {
		second, err2 := fetchWithRack(t.Context(), client, topic, "rack-2")
		third, err3 := fetchWithRack(t.Context(), client, topic, "rack-3")
		return err2 == nil && err3 == nil && second.PreferredReadReplica == 2 && third.PreferredReadReplica == 3
	}, waitTimeout, 50*time.Millisecond, "followers did not become preferred read replicas")
	for rack, want := range map[string]int32{"": -1, "rack-1": -1, "rack-2": 2, "rack-3": 3, "elsewhere": -1} {
		partitionResp, err := fetchWithRack(t.Context(), client, topic, rack)
		require.NoError(t, err)
		require.Equal(t, want, partitionResp.PreferredReadReplica, "rack %q", rack)
		require.Equal(t, want < 0, len(partitionResp.RecordBatches) > 0, "rack %q", rack)
		require.Equal(t, []int64{0, 10, 10, 0}, []int64{
			int64(partitionResp.ErrorCode),
			partitionResp.HighWatermark,
			partitionResp.LastStableOffset,
			partitionResp.LogStartOffset,
		}, "rack %q", rack)
	}

	from := &fetchCounter{nodes: map[int32]int{}}
	// By default, franz-go keeps using a failed preferred replica for 30 minutes.
	consumer := newClient(t, addrs, kgo.Rack("rack-3"), kgo.RecheckPreferredReplicaInterval(time.Second),
		kgo.WithHooks(from),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}))
	consumeNumbers(t, consumer, 0, 10)
	produceNumbers(t, client, topic, 10, 20)
	consumeNumbers(t, consumer, 10, 20)
	require.Equal(t, map[int32]int{3: 20}, from.resetCounts())
	require.NoError(t, nodes[2].Kill())
	produceNumbers(t, client, topic, 20, 30)
	consumeNumbers(t, consumer, 20, 30)
	require.Equal(t, map[int32]int{1: 10}, from.resetCounts())
}

// fetchWithRack sends the leader a consumer Fetch request with the given rack ID.
func fetchWithRack(
	ctx context.Context, client *kgo.Client, topic, rack string,
) (partitionResp kmsg.FetchResponseTopicPartition, err error) {
	topics, err := kadm.NewClient(client).ListTopics(ctx, topic)
	if err != nil {
		return partitionResp, err
	}
	req := kmsg.NewPtrFetchRequest()
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.Rack = 1000, 1, 1<<20, rack
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.PartitionMaxBytes = 1 << 20
	req.Topics = []kmsg.FetchRequestTopic{{
		Topic:      topic,
		TopicID:    topics[topic].ID,
		Partitions: []kmsg.FetchRequestTopicPartition{partition},
	}}
	resp, err := client.Broker(1).RetriableRequest(ctx, req)
	if err != nil {
		return partitionResp, err
	}
	return resp.(*kmsg.FetchResponse).Topics[0].Partitions[0], nil
}

// fetchCounter counts the records fetched from each broker.
type fetchCounter struct {
	mu    sync.Mutex
	nodes map[int32]int
}

func (s *fetchCounter) OnFetchBatchRead(b kgo.BrokerMetadata, _ string, _ int32, m kgo.FetchBatchMetrics) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes[b.NodeID] += m.NumRecords
}

func (s *fetchCounter) resetCounts() map[int32]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	counts := s.nodes
	s.nodes = map[int32]int{}
	return counts
}

func produceNumbers(t *testing.T, client *kgo.Client, topic string, from, to int) {
	t.Helper()
	for n := from; n < to; n++ {
		require.NoError(t,
			client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte(strconv.Itoa(n))}).FirstErr())
	}
}

// consumeNumbers requires the next records to be the numbers in [from, to), in order.
func consumeNumbers(t *testing.T, client *kgo.Client, from, to int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for next := from; next < to; {
		fetches := client.PollFetches(ctx)
		require.NoError(t, ctx.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			require.Equal(t, strconv.Itoa(next), string(r.Value))
			next++
		})
	}
}
