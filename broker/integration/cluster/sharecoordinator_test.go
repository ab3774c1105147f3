package cluster

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/sharecoord"
	"minikafka/internal/spec/topics"
)

// With six partitions, the group coordinator reaches both local and remote share coordinators and
// partition leaders.
func TestShareOffsetsSurviveCoordinatorFailover(t *testing.T) {
	t.Parallel()
	const partitions = 6
	c := starter().StartWithSingleController(t, 3, "default.replication.factor=3", "offsets.topic.num.partitions=1",
		"offsets.topic.replication.factor=3",
		"share.coordinator.state.topic.num.partitions=3", "share.coordinator.state.topic.replication.factor=3")
	c.CreateTopic("queue", partitions)
	client, err := kgo.NewClient(
		kgo.SeedBrokers(c.Addrs()...),
		kgo.MetadataMinAge(10*time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
	)
	require.NoError(t, err)
	defer client.Close()
	admin, offsets := kadm.NewClient(client), kadm.Offsets{}
	for p := range int32(partitions) {
		offsets.AddOffset("queue", p, int64(p), -1)
		for range 2 * p {
			client.Produce(t.Context(), &kgo.Record{Topic: "queue", Partition: p}, nil)
		}
	}
	require.NoError(t, client.Flush(t.Context()))
	require.Eventually(t, func() bool {
		results, err := admin.AlterShareGroupOffsets(t.Context(), "workers", offsets)
		return err == nil && results.Ok()
	}, time.Minute, 10*time.Millisecond)
	controller := c.Node(1).Addr
	checkOffsets := func(c *assert.CollectT) {
		// franz-go keeps a cached coordinator after a dial error in a sharded request.
		fresh, err := kgo.NewClient(kgo.SeedBrokers(controller))
		require.NoError(c, err)
		defer fresh.Close()
		described, err := kadm.NewClient(fresh).DescribeShareGroupOffsets(t.Context(), "workers")
		require.NoError(c, errors.Join(err, described.Error()))
		require.Len(c, described["workers"].Offsets["queue"], partitions)
		for p, o := range described["workers"].Offsets["queue"] {
			require.NoError(c, o.Err)
			require.Equal(c, []int64{int64(p), int64(p)}, []int64{o.StartOffset, o.Lag})
		}
	}
	for _, id := range []int{2, 3} {
		c.StopNode(id)
		require.EventuallyWithT(t, checkOffsets, time.Minute, 10*time.Millisecond, "without node %d", id)
		c.StartNode(id)
	}
	topics, err := admin.DescribeTopicConfigs(t.Context(), sharecoord.Topic)
	require.NoError(t, err)
	configs := map[string]string{}
	for _, config := range topics[0].Configs {
		configs[config.Key] = config.MaybeValue()
	}
	require.Subset(t, configs, map[string]string{"cleanup.policy": "delete", "retention.ms": "-1"},
		"compaction or retention would lose state")
}

// The group's coordinator, the partition's leader and the consumer stay alive, and another broker loses the state.
func TestShareGroupContinuesAfterItsStateIsLost(t *testing.T) {
	t.Parallel()
	c := starter().StartWithSingleController(t, 2, "group.share.min.heartbeat.interval.ms=50",
		"group.share.heartbeat.interval.ms=50")
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Node(1).Addr), kgo.MetadataMinAge(10*time.Millisecond))
	require.NoError(t, err)
	defer client.Close()
	create := &kmsg.CreateTopicsRequest{TimeoutMillis: 60_000}
	for topic, broker := range map[string]int32{"queue": 1, topics.ConsumerOffsets: 1, sharecoord.Topic: 2} {
		create.Topics = append(create.Topics, kmsg.CreateTopicsRequestTopic{
			Topic: topic, NumPartitions: -1, ReplicationFactor: -1,
			ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{broker}}},
		})
	}
	created, err := create.RequestWith(t.Context(), client)
	require.NoError(t, err)
	for _, topic := range created.Topics {
		require.Zero(t, topic.ErrorCode, topic.Topic)
	}
	offsets := kadm.Offsets{}
	offsets.AddOffset("queue", 0, 0, -1)
	require.Eventually(t, func() bool {
		results, err := kadm.NewClient(client).AlterShareGroupOffsets(t.Context(), "workers", offsets)
		return err == nil && results.Ok()
	}, time.Minute, 10*time.Millisecond)

	consumer, err := kgo.NewClient(kgo.SeedBrokers(c.Node(1).Addr), kgo.ShareGroup("workers"),
		kgo.ConsumeTopics("queue"), kgo.MetadataMinAge(10*time.Millisecond), kgo.FetchMaxWait(50*time.Millisecond))
	require.NoError(t, err)
	defer consumer.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	produce := func(value string) {
		require.NoError(t, client.ProduceSync(ctx, &kgo.Record{Topic: "queue", Value: []byte(value)}).FirstErr())
	}
	awaitRecord := func(value string) {
		hasValue := func(r *kgo.Record) bool { return string(r.Value) == value }
		for !slices.ContainsFunc(consumer.PollFetches(ctx).Records(), hasValue) {
			require.NoError(t, ctx.Err(), "the consumer did not receive %q", value)
		}
	}
	produce("before")
	awaitRecord("before")

	stateDir := filepath.Join(c.Node(2).Dir, sharecoord.Topic+"-0")
	c.StopNode(2)
	require.DirExists(t, stateDir)
	require.NoError(t, os.RemoveAll(stateDir))
	c.StartNode(2)
	awaitRecord("before") // The leader's state cannot be stored, so its acknowledgement fails.
	produce("after")
	awaitRecord("after")
}

func TestShareCoordinatorExportsOffsetsAndLag(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, "minikafka.http.listeners=127.0.0.1:0", "share.coordinator.state.topic.num.partitions=2")
	b.CreateTopic("queue", 1)
	b.Seed("queue", "a", "b", "c")
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr))
	require.NoError(t, err)
	defer client.Close()
	offsets := kadm.Offsets{}
	offsets.AddOffset("queue", 0, 1, -1)
	scrape, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+b.HTTPAddress()+"/metrics", nil)
	require.NoError(t, err)
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		_, err := kadm.NewClient(client).AlterShareGroupOffsets(t.Context(), "workers", offsets)
		require.NoError(c, err)
		resp, err := http.DefaultClient.Do(scrape)
		require.NoError(c, err)
		body, err := io.ReadAll(resp.Body)
		require.NoError(c, errors.Join(err, resp.Body.Close()))
		require.Subset(c, strings.Split(string(body), "\n"), []string{
			`kafka_server_group_coordinator_metrics_group_count{protocol="share"} 1`,
			`minikafka_share_coordinator_partitions 1`,
			`minikafka_share_group_start_offset{group="workers",topic="queue",partition="0"} 1`,
			`minikafka_share_group_lag{group="workers",topic="queue",partition="0"} 2`,
		})
	}, time.Minute, 10*time.Millisecond)
}
