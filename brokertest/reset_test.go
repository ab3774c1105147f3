package brokertest_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/brokertest"
	"minikafka/internal/testutil/testtier"
)

// newApplicationClient returns a client that reacts quickly to changes, and is closed with the test.
func newApplicationClient(t *testing.T, addrs []string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	defaults := []kgo.Opt{
		kgo.SeedBrokers(addrs...), kgo.MetadataMinAge(10 * time.Millisecond), kgo.ProducerLinger(0),
		kgo.HeartbeatInterval(100 * time.Millisecond), kgo.FetchMaxWait(50 * time.Millisecond),
	}
	client, err := kgo.NewClient(append(defaults, opts...)...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client
}

// requirePolled returns the next n values, or more if a poll has more. It fails on any error.
func requirePolled(t *testing.T, client *kgo.Client, n int) (values []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for len(values) < n {
		fetches := client.PollFetches(ctx)
		require.NoError(t, fetches.Err(), "after %q", values)
		fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
	return values
}

func requireEmptyTopic(t *testing.T, client *kgo.Client, topic string) {
	t.Helper()
	starts, err := kadm.NewClient(client).ListStartOffsets(t.Context(), topic)
	require.NoError(t, err)
	ends, err := kadm.NewClient(client).ListEndOffsets(t.Context(), topic)
	require.NoError(t, err)
	require.NoError(t, ends.Error())
	ends.Each(func(end kadm.ListedOffset) { require.Equal(t, end.Offset, starts[topic][end.Partition].Offset) })
}

func TestOperationReset(t *testing.T) {
	t.Parallel()
	for name, group := range map[string][]kgo.Opt{
		"classic":  {kgo.ConsumerGroup("billing")},
		"consumer": {kgo.ConsumerGroup("billing"), kgo.ServerSideBalancer()},
		"share":    {kgo.ShareGroup("billing")},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := brokertest.Start(t)
			b.CreateTopic("orders", 1, "cleanup.policy=compact")
			startAtEarliest := kadm.AlterConfig{Name: "share.auto.offset.reset", Value: new("earliest")}
			alterGroupConfig(t, b.Client(), "billing", startAtEarliest)
			consumer := newApplicationClient(t, b.Addrs(), append(group, kgo.ConsumeTopics("orders"))...)

			for round := range 3 {
				value := fmt.Sprint("order ", round)
				b.SeedRecords(&kgo.Record{Topic: "orders", Key: []byte("key"), Value: []byte(value)})
				require.Equal(t, []string{value}, requirePolled(t, consumer, 1))
				b.Reset()
				requireEmptyTopic(t, b.Client(), "orders")
			}
			groups, err := kadm.NewClient(b.Client()).ListGroups(t.Context())
			require.NoError(t, err)
			require.Equal(t, "Stable", groups["billing"].State)
			require.NotContains(t, b.Findings(), "Cause:")
		})
	}
}

func TestCommitBelowResetIsNoFinding(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.CreateTopic("orders", 1)
	b.SeedRecords(&kgo.Record{Topic: "orders"}, &kgo.Record{Topic: "orders"})
	b.Reset()
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, 0, -1)
	require.NoError(t, kadm.NewClient(b.Client()).CommitAllOffsets(t.Context(), "billing", offsets))
	require.NotContains(t, b.Findings(), "out of range")
}

func alterGroupConfig(t *testing.T, client *kgo.Client, group string, config kadm.AlterConfig) {
	t.Helper()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: config.Name, Value: config.Value}},
	}}
	resp, err := req.RequestWith(t.Context(), client)
	require.NoError(t, err)
	require.NoError(t, kerr.ErrorForCode(resp.Resources[0].ErrorCode))
}

// The next test's record is written before the consumer fetches again, so a new position at the end would skip it.
func TestResetLetsLaggingConsumerContinueAtNextRecord(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.Seed("orders", "read", "unread", "unread")
	b.Reset()
	b.Seed("orders", "next")

	lagging := newApplicationClient(t, b.Addrs(), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"orders": {0: kgo.NewOffset().At(1).WithEpoch(0)}}))
	require.Equal(t, []string{"next"}, requirePolled(t, lagging, 1))
	require.NotContains(t, b.Findings(), "Cause:")
}

// Kafka Streams restores a store until the consumer's position has reached the end offset.
func TestResetLetsLaggingConsumerReachEndOffsetWithoutNextRecord(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.Seed("changelog", "read", "unread", "unread")
	b.Reset()

	lagging := newApplicationClient(t, b.Addrs(), kgo.KeepControlRecords(),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"changelog": {0: kgo.NewOffset().At(1)}}))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	fetches := lagging.PollFetches(ctx)
	require.NoError(t, fetches.Err())
	require.Len(t, fetches.Records(), 1)
	require.True(t, fetches.Records()[0].Attrs.IsControl())
	require.EqualValues(t, 2, fetches.Records()[0].Offset)

	b.Seed("changelog", "next")
	require.Equal(t, []string{"next"}, requirePolled(t, lagging, 1))
}

func TestResetLeavesOffsetsThatDeleteRecordsHasRemovedOutOfRange(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.Seed("orders", "before the reset")
	b.Reset()
	b.Seed("orders", "deleted", "kept")
	_, err := kadm.NewClient(b.Client()).DeleteRecords(t.Context(), kadm.Offsets{"orders": {0: {At: 2}}})
	require.NoError(t, err)

	lagging := newApplicationClient(t, b.Addrs(), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"orders": {0: kgo.NewOffset().At(0)}}))
	require.ErrorIs(t, lagging.PollFetches(t.Context()).Err(), kerr.OffsetOutOfRange)
}

func TestResetEndsOpenTransactionWithoutFencingItsProducer(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]kgo.TransactionEndTry{"commit": kgo.TryCommit, "abort": kgo.TryAbort} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := brokertest.Start(t)
			b.CreateTopic("orders", 1)
			consumer := newApplicationClient(t, b.Addrs(),
				kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
			producer := newApplicationClient(t, b.Addrs(), kgo.TransactionalID("tx"), kgo.DefaultProduceTopic("orders"))
			produce := func(value string) {
				require.NoError(t, producer.ProduceSync(t.Context(), kgo.StringRecord(value)).FirstErr())
			}
			require.NoError(t, producer.BeginTransaction())
			produce("before the reset")

			b.Reset()
			b.Seed("orders", "not blocked")
			require.Equal(t, []string{"not blocked"}, requirePolled(t, consumer, 1))

			produce("after the reset")
			require.NoError(t, producer.EndTransaction(t.Context(), end))
			require.NoError(t, producer.BeginTransaction())
			produce("next transaction")
			require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
			want := []string{"next transaction"}
			if end == kgo.TryCommit {
				want = []string{"after the reset", "next transaction"}
			}
			require.Equal(t, want, requirePolled(t, consumer, len(want)))
		})
	}
}

// A pending offset makes OffsetFetch fail with UNSTABLE_OFFSET_COMMIT, so the group's next member could not start.
func TestResetAbortsPendingOffsets(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.Seed("orders", "first")
	consumer := newApplicationClient(t, b.Addrs(), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"))
	requirePolled(t, consumer, 1)
	producer := newApplicationClient(t, b.Addrs(), kgo.TransactionalID("tx"))
	id, epoch, err := producer.ProducerID(t.Context())
	require.NoError(t, err)
	commit := kmsg.NewPtrTxnOffsetCommitRequest()
	commit.TransactionalID, commit.Group, commit.ProducerID, commit.ProducerEpoch = "tx", "billing", id, epoch
	commit.MemberID, commit.Generation = consumer.GroupMetadata()
	topics, err := kadm.NewClient(producer).ListTopics(t.Context(), "orders")
	require.NoError(t, err)
	commit.Topics = []kmsg.TxnOffsetCommitRequestTopic{{
		Topic: "orders", TopicID: topics["orders"].ID,
		Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 1}},
	}}
	_, err = commit.RequestWith(t.Context(), producer)
	require.NoError(t, err)
	fetchStable := func() error {
		req := kmsg.NewPtrOffsetFetchRequest()
		req.Group, req.RequireStable = "billing", true
		req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: "orders", Partitions: []int32{0}}}
		resp, err := req.RequestWith(t.Context(), producer)
		require.NoError(t, err)
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	}
	require.ErrorIs(t, fetchStable(), kerr.UnstableOffsetCommit)

	b.Reset()
	require.NoError(t, fetchStable())
}

func TestResetRemovesOnlyGroupsWhoseClientsAreGone(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.Seed("orders", "first")
	join := func(group string, opts ...kgo.Opt) *kgo.Client {
		opts = append(opts, kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"))
		client := newApplicationClient(t, b.Addrs(), opts...)
		requirePolled(t, client, 1)
		require.NoError(t, client.CommitUncommittedOffsets(t.Context()))
		return client
	}
	join("closed").Close()
	join("crashed", kgo.InstanceID("a")).Close() // A static member does not leave.
	join("running")
	// This member learns of its removal only with its next heartbeat.
	member, _ := join("removed", kgo.HeartbeatInterval(20*time.Second)).GroupMetadata()
	leave := kmsg.NewPtrLeaveGroupRequest()
	leave.Group, leave.Members = "removed", []kmsg.LeaveGroupRequestMember{{MemberID: member}}
	_, err := leave.RequestWith(t.Context(), b.Client())
	require.NoError(t, err)

	// On a busy host, a reset can overtake the broker's handling of a closed connection.
	var remaining []string
	for deadline := time.Now().Add(10 * time.Second); time.Now().Before(deadline); {
		b.Reset()
		groups, err := kadm.NewClient(b.Client()).ListGroups(t.Context())
		require.NoError(t, err)
		remaining = groups.Groups()
		if !slices.Contains(remaining, "closed") && !slices.Contains(remaining, "crashed") {
			break
		}
	}
	require.ElementsMatch(t, []string{"running", "removed"}, remaining)
}

func TestResetRecoversClusterAfterFailedTest(t *testing.T) {
	testtier.Require(t, testtier.CI)
	t.Parallel()
	c := brokertest.StartCluster(t, 3, "offsets.topic.num.partitions=3")
	c.CreateTopic("orders", 3)
	for partition := range int32(3) {
		c.SeedPartition("orders", partition, "earlier")
	}
	c.KillNode(1)
	c.PartitionNetwork(2, 3)

	c.Reset()
	require.Len(t, c.Addrs(), 3)
	topics, err := kadm.NewClient(c.Client()).ListTopics(t.Context(), "orders")
	require.NoError(t, err)
	for _, p := range topics["orders"].Partitions {
		require.Len(t, p.ISR, 3)
	}

	// No replica may bring a record back.
	for id := 1; id <= 3; id++ {
		c.KillNode(id)
	}
	c.StartNodes(1, 2, 3)
	c.SeedPartition("orders", 0, "next")
	records := c.AwaitRecords("orders", 1)
	require.Len(t, records, 1)
	require.Equal(t, "next", string(records[0].Value))
}

func TestResetLetsLiveGroupFinishItsWork(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.CreateTopic("orders", 1)
	m := startGroupMember(t, b)
	b.AwaitAssigned("billing")
	b.Seed("orders", "in flight")
	m.pollValues(t, 1)

	var hasFinished atomic.Bool
	go func() {
		time.Sleep(50 * time.Millisecond)
		hasFinished.Store(true)
		_ = m.CommitUncommittedOffsets(t.Context()) // After an error, the reset continues a little later.
	}()
	b.Reset()
	require.True(t, hasFinished.Load())
}
