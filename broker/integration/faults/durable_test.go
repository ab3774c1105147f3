package faults

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/topics"
	"minikafka/internal/testutil/testcluster"
	"minikafka/protocol"
)

// These tests block fsyncs instead of timing them.

// durableMode restores the default on a cluster that started with testcluster.NotDurable.
const durableMode = "log.flush.interval.messages=1"

// longLag keeps followers in the ISR while their fsyncs are blocked.
const longLag = "replica.lag.time.max.ms=3600000"

// createPartitions creates a topic whose partitions all have the replicas 1, 2 and 3.
func (s *storageTest) createPartitions(name string, count int32, flushMessages string) {
	topic := kmsg.CreateTopicsRequestTopic{
		Topic: name, NumPartitions: -1, ReplicationFactor: -1,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "flush.messages", Value: &flushMessages}},
	}
	for i := range count {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: i, Replicas: []int32{1, 2, 3}})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(s.t.Context(), s.client)
	require.NoError(s.t, err)
	require.Zero(s.t, resp.Topics[0].ErrorCode)
	s.await(func(_ context.Context, c *assert.CollectT) { require.NoError(c, <-s.startProduce(name, count, -1)) })
}

// startProduce sends one request with a record for each partition to node 1, on a new connection. The
// channel receives the first error or nil.
func (s *storageTest) startProduce(topic string, partitions int32, acks int16) <-chan error {
	return s.startProduceValue(topic, partitions, acks, []byte("v"))
}

func (s *storageTest) startProduceValue(topic string, partitions int32, acks int16, value []byte) <-chan error {
	return startProduceTo(s.t, s.Node(1).Addr, topic, partitions, acks, value)
}

func startProduceTo(t *testing.T, addr, topic string, partitions int32, acks int16, value []byte) <-chan error {
	req := kmsg.NewPtrProduceRequest()
	req.Version = 9
	req.Acks = acks
	req.TimeoutMillis = int32(faultTimeout.Milliseconds())
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic}}
	var b protocol.Builder
	b.Reset(protocol.NoProducer())
	b.Append(time.Now().UnixMilli(), nil, value, nil)
	batch, _ := b.AppendTo(nil) // Encoding an uncompressed batch cannot fail.
	for i := range partitions {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions,
			kmsg.ProduceRequestTopicPartition{Partition: i, Records: batch})
	}
	client := &protocol.Client{ID: "test", Address: addr, Timeout: faultTimeout}
	result := make(chan error, 1)
	go func() {
		defer client.Close()
		resp, err := client.Do(t.Context(), req)
		for i := int32(0); err == nil && i < partitions; i++ {
			err = kerr.ErrorForCode(resp.(*kmsg.ProduceResponse).Topics[0].Partitions[i].ErrorCode)
		}
		result <- err
	}()
	return result
}

// blockSyncs blocks the fsyncs that make a topic's records durable on the three brokers. resume is indexed by node ID.
func (s *storageTest) blockSyncs(topic string) (resume [4]func()) {
	return s.delayDisks(testcluster.DiskDelay{Path: "/" + topic + "-", WithJournal: true, SyncOnly: true})
}

func (s *storageTest) delayDisks(delay testcluster.DiskDelay) (resume [4]func()) {
	for id := 1; id <= 3; id++ {
		resume[id] = s.DelayDisk(id, delay)
		s.t.Cleanup(resume[id])
	}
	return resume
}

func (s *storageTest) awaitBlockedSyncs(perNode int) {
	s.t.Helper()
	s.await(func(_ context.Context, c *assert.CollectT) {
		for id := 1; id <= 3; id++ {
			require.Equal(c, perNode, s.DelayedOperations(id), "node %d", id)
		}
	})
}

// The partitions of a request share one fsync, which is outstanding on all replicas at the same time.
func TestDurableRequestSyncsAllPartitionsAndReplicasConcurrently(t *testing.T) {
	const partitions = 40
	s := startStorageTest(t, longLag)
	s.createPartitions("durable", partitions, "1")
	resume := s.blockSyncs("durable")
	result := s.startProduce("durable", partitions, -1)
	s.awaitBlockedSyncs(1)
	for id := 1; id <= 3; id++ {
		require.Empty(t, result)
		resume[id]()
	}
	require.NoError(t, <-result)
}

// A large write syncs its own segment.
func TestBlockedSyncsDelayOnlyTheirOwnTopic(t *testing.T) {
	s := startStorageTest(t, longLag)
	s.createPartitions("blocked", 1, "1")
	s.createPartitions("durable", 1, "1")
	s.createPartitions("buffered", 1, "9223372036854775807")
	resume := s.delayDisks(testcluster.DiskDelay{Path: "/blocked-", SyncOnly: true})
	acksAll := s.startProduceValue("blocked", 1, -1, make([]byte, 500_000))
	s.awaitBlockedSyncs(1)
	acksOne := s.startProduceValue("blocked", 1, 1, make([]byte, 500_000))
	produceToOthers := func() {
		for range 10 {
			require.NoError(t, <-s.startProduce("buffered", 1, -1))
			require.NoError(t, <-s.startProduce("durable", 1, -1))
		}
	}
	produceToOthers()
	require.Empty(t, acksOne, "acks=1 waits for the leader")
	resume[1]()
	require.NoError(t, <-acksOne)
	resume[2]()
	produceToOthers()
	require.Empty(t, acksAll, "acks=all waits for every in-sync replica")
	resume[3]()
	require.NoError(t, <-acksAll)
}

func TestDurableDeleteRecordsWaitsForTheSyncsOfEachReplica(t *testing.T) {
	s := startStorageTest(t, longLag)
	s.createPartitions("durable", 1, "1")
	deleteAll := func(timeout time.Duration) error {
		req := kmsg.NewPtrDeleteRecordsRequest()
		req.TimeoutMillis = int32(timeout.Milliseconds())
		req.Topics = []kmsg.DeleteRecordsRequestTopic{
			{Topic: "durable", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: -1}}},
		}
		resp, err := req.RequestWith(t.Context(), s.client.Broker(1))
		require.NoError(t, err)
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	}
	for id := 1; id <= 3; id++ {
		require.NoError(t, <-s.startProduce("durable", 1, -1))
		resume := s.DelayDisk(id, testcluster.DiskDelay{Path: "log-start-offset-checkpoint", SyncOnly: true})
		t.Cleanup(resume)
		require.ErrorIs(t, deleteAll(2*time.Second), kerr.RequestTimedOut, "node %d has not synced", id)
		resume()
		require.NoError(t, deleteAll(faultTimeout))
	}
}

// Each fsync outlasts the progress check, and the run outlasts the time to remove a follower.
func TestFlushMsOfZeroSyncsInTheBackground(t *testing.T) {
	s := startStorageTest(t, longLag, testcluster.NotDurable,
		"log.flush.interval.ms=0", "log.flush.scheduler.interval.ms=10")
	s.createPartitions("timed", 1, "9223372036854775807")
	s.blockSyncs("timed")
	require.NoError(t, <-s.startProduce("timed", 1, -1))
	s.awaitBlockedSyncs(1)
}

func TestEquallySlowSyncsCauseNoSelfRepair(t *testing.T) {
	s := startStorageTest(t, "replica.lag.time.max.ms=60000")
	s.createPartitions("durable", 1, "1")
	for id := 1; id <= 3; id++ {
		delay := testcluster.DiskDelay{
			Path: "/durable-", WithJournal: true, SyncOnly: true, Delay: 1500 * time.Millisecond,
		}
		defer s.DelayDisk(id, delay)()
	}
	for range 24 {
		require.NoError(t, <-s.startProduce("durable", 1, -1))
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: new("durable")}}
		resp, err := req.RequestWith(t.Context(), s.client.Broker(1))
		require.NoError(t, err)
		require.Len(t, resp.Topics[0].Partitions[0].ISR, 3)
		require.Zero(t, resp.Topics[0].Partitions[0].LeaderEpoch)
	}
}

func TestDurableModeAppliesToCoordinatorTopics(t *testing.T) {
	s := startStorageTest(t, longLag, "offsets.topic.num.partitions=1",
		"transaction.state.log.num.partitions=1", "share.coordinator.state.topic.num.partitions=1",
		"offsets.commit.timeout.ms=120000")
	s.createTopic("t")
	for keyType, topic := range []string{topics.ConsumerOffsets, topics.TransactionState, topics.ShareGroupState} {
		s.await(func(ctx context.Context, c *assert.CollectT) {
			find := kmsg.NewPtrFindCoordinatorRequest() // It creates the topic.
			find.CoordinatorType = int8(keyType)
			find.CoordinatorKeys = []string{"group:AAAAAAAAQACEAAAAAAAAAA:0"}
			_, err := find.RequestWith(ctx, s.client.SeedBrokers()[0])
			require.NoError(c, err)
			described, err := s.admin.DescribeTopicConfigs(ctx, topic)
			require.NoError(c, err)
			values := map[string]string{}
			for _, config := range described[0].Configs {
				values[config.Key] = config.MaybeValue()
			}
			require.Equal(c, "1", values["flush.messages"], topic)
		})
	}
	var offsets kadm.Offsets
	offsets.AddOffset("t", 0, 1, -1)
	s.await(func(ctx context.Context, c *assert.CollectT) {
		require.NoError(c, s.admin.CommitAllOffsets(ctx, "group", offsets))
	})
	resume := s.blockSyncs(topics.ConsumerOffsets)
	result := make(chan error, 1)
	go func() { result <- s.admin.CommitAllOffsets(t.Context(), "group", offsets) }()
	s.awaitBlockedSyncs(1)
	for id := 1; id <= 3; id++ {
		require.Empty(t, result)
		resume[id]()
	}
	require.NoError(t, <-result)
}
