package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
)

// produceInTransactions produces numbered records in transactions until stop is closed, and returns
// the number committed. Every third transaction is aborted; failed records are retried in the next
// transaction.
func produceInTransactions(
	ctx context.Context, c *kgo.Client, topic, prefix string, stop <-chan struct{},
) (n int, err error) {
	const batchSize = 5
	for round := 0; ; round++ {
		select {
		case <-stop:
			return n, nil
		default:
		}
		if err := c.BeginTransaction(); err != nil {
			return n, fmt.Errorf("begin transaction: %w", err)
		}
		commit := round%3 != 0
		records := make([]*kgo.Record, batchSize)
		for i := range records {
			records[i] = &kgo.Record{Topic: topic, Key: fmt.Append(nil, prefix, "-", n+i)}
			if !commit {
				records[i].Key = []byte("aborted")
			}
		}
		produceErr := c.ProduceSync(ctx, records...).FirstErr()
		commit = commit && produceErr == nil
		if err := c.EndTransaction(ctx, kgo.TransactionEndTry(commit)); err != nil {
			return n, fmt.Errorf("end transaction (commit: %v): %w", commit, errors.Join(produceErr, err))
		}
		if commit {
			n += batchSize
		}
	}
}

// consumeTransformProduce copies records to another topic until ctx is done, committing the
// consumed offsets in the same transaction.
func consumeTransformProduce(ctx context.Context, s *kgo.GroupTransactSession, to string) error {
	for ctx.Err() == nil {
		fetches := s.PollFetches(ctx)
		if fetches.NumRecords() == 0 {
			continue
		}
		if err := s.Begin(); err != nil {
			return fmt.Errorf("begin transaction: %w", err)
		}
		var records []*kgo.Record
		fetches.EachRecord(func(r *kgo.Record) { records = append(records, &kgo.Record{Topic: to, Key: r.Key}) })
		produceErr := s.ProduceSync(ctx, records...).FirstErr()
		if _, err := s.End(ctx, kgo.TransactionEndTry(produceErr == nil)); err != nil && ctx.Err() == nil {
			return fmt.Errorf("end transaction: %w", errors.Join(produceErr, err))
		}
	}
	return nil
}

func committedKeys(t *testing.T, nodes *testcluster.Cluster, topic string, n int) map[string]int {
	t.Helper()
	consumer := testclient.ForCluster(t, nodes, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	seen := map[string]int{}
	for len(seen) < n {
		fetches := consumer.PollFetches(ctx)
		require.NoError(t, fetches.Err0(), "topic %s has %d of %d keys", topic, len(seen), n)
		fetches.EachRecord(func(r *kgo.Record) { seen[string(r.Key)]++ })
	}
	return seen
}

// dialWithRetry keeps dialing a node that is restarting. franz-go fails a coordinator lookup after
// two refused connections, which may both be to the same broker.
func dialWithRetry(ctx context.Context, network, address string) (net.Conn, error) {
	for tries := 0; ; tries++ {
		nc, err := (&net.Dialer{}).DialContext(ctx, network, address)
		if err == nil || tries == 100 || ctx.Err() != nil {
			return nc, err
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// The transaction coordinators, group coordinators and partition leaders are spread over three
// nodes and move with each restart.
func TestExactlyOnceDuringRollingRestart(t *testing.T) {
	t.Parallel()
	nodes := starter().StartWithSingleController(
		t, 3, "transaction.state.log.num.partitions=3", "offsets.topic.num.partitions=3",
	)
	admin := testclient.ForCluster(t, nodes)
	testclient.CreateReplicatedTopic(t, admin, "in", 3)
	testclient.CreateReplicatedTopic(t, admin, "out", 3)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var producing, transforming sync.WaitGroup
	var sent atomic.Int64
	stop := make(chan struct{})
	for i := range 3 {
		id := fmt.Sprint("producer-", i)
		c := testclient.ForCluster(t, nodes, kgo.TransactionalID(id), kgo.Dialer(dialWithRetry))
		producing.Go(func() {
			n, err := produceInTransactions(ctx, c, "in", id, stop)
			if err != nil {
				t.Errorf("%s: %v", id, err)
			}
			sent.Add(int64(n))
		})
	}
	transformed, stopTransform := context.WithCancel(ctx)
	defer stopTransform()
	for i := range 2 {
		s, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(nodes.Addrs()...),
			kgo.MetadataMinAge(50*time.Millisecond), kgo.Dialer(dialWithRetry),
			kgo.TransactionalID(fmt.Sprint("transform-", i)), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("in"),
			kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		require.NoError(t, err)
		defer s.Close()
		transforming.Go(func() {
			if err := consumeTransformProduce(transformed, s, "out"); err != nil {
				t.Errorf("transform-%d: %v", i, err)
			}
		})
	}
	committedKeys(t, nodes, "out", 30) // Wait until the whole pipeline is running.
	for _, id := range []int{2, 3, 2, 3} {
		nodes.StopNode(id)
		nodes.StartNode(id)
		require.Eventually(t, func() bool { return testclient.SmallestISR(t, admin, "out") == 3 }, 20*time.Second,
			20*time.Millisecond, "node %d must rejoin the ISR", id)
	}
	close(stop)
	producing.Wait()
	t.Logf("%d records", sent.Load())
	for _, topic := range []string{"in", "out"} {
		for key, n := range committedKeys(t, nodes, topic, int(sent.Load())) {
			require.Equal(t, 1, n, "%s in %s", key, topic)
		}
	}
	stopTransform()
	transforming.Wait()
}

// The partition leader can reach the controller but not the transaction coordinator. The marker
// must be sent to the new leader as soon as one is elected, without waiting for the request
// timeout.
func TestTxnMarkerIsRetriedOnNewLeader(t *testing.T) {
	t.Parallel()
	nodes := starter().StartWithDedicatedController(t, 3, "transaction.state.log.replication.factor=1")
	c := testclient.ForCluster(t, nodes)
	create := kmsg.NewPtrCreateTopicsRequest()
	create.TimeoutMillis = 10_000
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "t", -1, -1
	topic.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{2, 3}}}
	create.Topics = append(create.Topics, topic)
	created, err := create.RequestWith(t.Context(), c)
	require.NoError(t, err)
	require.Zero(t, created.Topics[0].ErrorCode)
	id := ""
	for i := 0; id == ""; i++ {
		find := kmsg.NewPtrFindCoordinatorRequest()
		find.CoordinatorType, find.CoordinatorKey = 1, fmt.Sprint("x", i)
		found, err := find.RequestWith(t.Context(), c)
		require.NoError(t, err)
		if found.NodeID == 1 {
			id = find.CoordinatorKey
		}
	}
	tx := testclient.ForCluster(t, nodes, kgo.TransactionalID(id))
	require.NoError(t, tx.BeginTransaction())
	require.NoError(t, tx.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Key: []byte("key")}).FirstErr())
	nodes.PartitionNetwork(1, 2)
	require.NoError(t, tx.EndTransaction(t.Context(), kgo.TryCommit))

	reassign := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	reassign.TimeoutMillis = 10_000
	reassign.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic:      "t",
		Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{3}}},
	}}
	reassigned, err := reassign.RequestWith(t.Context(), c)
	require.NoError(t, err)
	require.Zero(t, reassigned.Topics[0].Partitions[0].ErrorCode)
	require.Equal(t, map[string]int{"key": 1}, committedKeys(t, nodes, "t", 1))
}

// Apache Kafka's transaction coordinator retries a marker only after certain error codes. Any other
// code leaves the transaction hanging.
func TestOffsetsTopicMarkerTimeoutReturnsRetriableError(t *testing.T) {
	t.Parallel()
	nodes := starter().StartWithDedicatedController(t, 2, "offsets.topic.replication.factor=2",
		"offsets.topic.num.partitions=1", "offsets.commit.timeout.ms=50",
		"replica.lag.time.max.ms=86400000")
	c := testclient.ForCluster(t, nodes)
	leader := -1
	require.Eventually(t, func() bool {
		leader = findCoordinator(t, c, 1, 0, "g")
		return leader > 0
	}, 20*time.Second, 10*time.Millisecond)
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.Markers = []kmsg.WriteTxnMarkersRequestMarker{{ProducerID: 5, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{
		{Topic: "__consumer_offsets", Partitions: []int32{0}},
	}}}
	writeMarker := func() int16 {
		resp, err := c.Broker(leader).Request(t.Context(), req)
		require.NoError(t, err)
		return resp.(*kmsg.WriteTxnMarkersResponse).Markers[0].Topics[0].Partitions[0].ErrorCode
	}
	require.Eventually(t, func() bool { return writeMarker() == 0 }, 20*time.Second, 10*time.Millisecond)
	nodes.PartitionNetwork(1, 2)
	require.Equal(t, kerr.RequestTimedOut.Code, writeMarker())
}
