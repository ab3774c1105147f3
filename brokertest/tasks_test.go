package brokertest_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/broker/brokertasks"
	"minikafka/brokertest"
	"minikafka/brokertest/mirrortest"
)

// These tests use only the supported API, as docs/guides/test-fixtures.md describes it.

var withTasks = brokertest.Options{Tasks: brokertasks.New}

func connectTo(t *testing.T, addrs []string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(addrs...), kgo.MetadataMinAge(10*time.Millisecond))...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client
}

func TestBalanceModeGivesNewBrokerItsShare(t *testing.T) {
	t.Parallel()
	cluster := withTasks.StartCluster(t, 2, "default.replication.factor=1", "offsets.topic.num.partitions=1",
		"minikafka.balance.mode=full", "minikafka.balance.interval.ms=100", "minikafka.balance.moves=10",
		"minikafka.balance.max.disk.percent=100")
	cluster.CreateTopic("orders", 12)
	cluster.Seed("orders", "tea", "milk")
	cluster.StartNode(3)

	client := connectTo(t, cluster.Addrs(), kgo.ConsumeTopics("orders"))
	admin := kadm.NewClient(client)
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		topics, err := admin.ListTopics(t.Context(), "orders")
		require.NoError(c, err)
		replicas := map[int32]int{}
		for _, p := range topics["orders"].Partitions {
			require.Len(c, p.Replicas, 1, "partition %d is still moving", p.Partition)
			replicas[p.Replicas[0]]++
		}
		for id := int32(1); id <= 3; id++ {
			require.InDelta(c, 4, replicas[id], 1, "replicas by broker: %v", replicas)
		}
	}, 2*time.Minute, 100*time.Millisecond)
	require.ElementsMatch(t, []string{"tea", "milk"}, pollValues(t, client, 2))
}

func TestMirrorSwitchOverResumesGroupAtCommittedOffset(t *testing.T) {
	t.Parallel()
	for name, switchOver := range map[string]func(*brokertest.Cluster, *mirrortest.Mirror){
		"failover": func(east *brokertest.Cluster, mirror *mirrortest.Mirror) {
			mirror.AwaitCheckpoint()
			east.KillNode(1)
			mirror.Failover()
		},
		"promote": func(_ *brokertest.Cluster, mirror *mirrortest.Mirror) { mirror.Promote() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			east := withTasks.StartCluster(t, 1, "offsets.topic.num.partitions=1")
			west := withTasks.StartCluster(t, 1, "offsets.topic.num.partitions=1")
			east.CreateTopic("orders", 1)
			mirror := mirrortest.Start(t, "dr", east.Addrs(), west.Addrs())

			east.Seed("orders", "billed", "also billed", "pending")
			billed := kadm.Offsets{"orders": {0: {Topic: "orders", At: 2, LeaderEpoch: -1}}}
			eastAdmin := kadm.NewClient(connectTo(t, east.Addrs()))
			require.NoError(t, eastAdmin.CommitAllOffsets(t.Context(), "billing", billed))
			early := connectTo(t, west.Addrs()).ProduceSync(t.Context(), &kgo.Record{Topic: "orders"})
			require.ErrorIs(t, early.FirstErr(), kerr.PolicyViolation, "a mirror topic is read-only")

			switchOver(east, mirror)

			west.Seed("orders", "new")
			consumer := connectTo(t, west.Addrs(), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"))
			require.Equal(t, []string{"pending", "new"}, pollValues(t, consumer, 2))
		})
	}
}

func TestResetKeepsRecordsOfMirrorTopic(t *testing.T) {
	t.Parallel()
	east := withTasks.StartCluster(t, 1, "offsets.topic.num.partitions=1")
	west := withTasks.StartCluster(t, 1, "offsets.topic.num.partitions=1")
	east.Seed("orders", "mirrored")
	mirrortest.Start(t, "dr", east.Addrs(), west.Addrs())
	west.AwaitRecords("orders", 1)
	west.Seed("bills", "local")

	west.Reset()
	require.Empty(t, west.Records("bills"))
	require.Len(t, west.Records("orders"), 1)
}

func TestStartReturnsOnceStateFileIsApplied(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "state.yaml")
	require.NoError(t, os.WriteFile(file, []byte("version: 1\ntopics: {orders: {partitions: 3}}"), 0o600))
	b := withTasks.Start(t, "minikafka.apply.source="+file)
	topics, err := kadm.NewClient(connectTo(t, []string{b.Addr})).ListTopics(t.Context(), "orders")
	require.NoError(t, err)
	require.Len(t, topics["orders"].Partitions, 3)
}

// pollValues returns the values of the next n or more records.
func pollValues(t *testing.T, client *kgo.Client, n int) (values []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for len(values) < n && ctx.Err() == nil {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
	return values
}
