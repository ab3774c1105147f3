package api

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// startWithQueue starts a broker with the topic "queue" and returns a client that produces to it.
func startWithQueue(t *testing.T, configs ...string) (*kgo.Client, *kadm.Client) {
	c := starter().StartWithSingleController(t, 1, configs...)
	c.CreateTopic("queue", 1)
	client, err := kgo.NewClient(
		kgo.SeedBrokers(c.Addrs()...), kgo.DefaultProduceTopic("queue"), kgo.MetadataMinAge(10*time.Millisecond),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
	)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client, kadm.NewClient(client)
}

func TestProducerIDsExpireAtTheirOwnCheckInterval(t *testing.T) {
	t.Parallel()
	client, admin := startWithQueue(t, "producer.id.expiration.check.interval.ms=10")
	require.NoError(t, client.ProduceSync(t.Context(), kgo.StringRecord("v")).FirstErr())
	requireProducers := func(c require.TestingT, want int) {
		described, err := admin.DescribeProducers(t.Context(), kadm.TopicsSet{"queue": {0: {}}})
		require.NoError(c, err)
		require.NoError(c, described["queue"].Partitions[0].Err)
		require.Len(c, described.SortedProducers(), want)
	}
	requireProducers(t, 1)
	_, err := admin.AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{
		Name:  "producer.id.expiration.ms",
		Value: new("1"),
	}})
	require.NoError(t, err)
	require.EventuallyWithT(t, func(c *assert.CollectT) { requireProducers(c, 0) }, time.Minute, 10*time.Millisecond)
}

func TestInternalSegmentBytesReplacesSegmentBytes(t *testing.T) {
	t.Parallel()
	client, admin := startWithQueue(t)
	_, err := admin.CreateTopic(t.Context(), 1, 1, map[string]*string{"internal.segment.bytes": new("200")}, "small")
	require.NoError(t, err)
	produce := func(size int) error {
		return client.ProduceSync(t.Context(), &kgo.Record{Topic: "small", Value: make([]byte, size)}).FirstErr()
	}
	require.NoError(t, produce(100))
	require.ErrorIs(t, produce(200), kerr.RecordListTooLarge)
}

func TestShareGroupLagExcludesDeletedRecords(t *testing.T) {
	t.Parallel()
	client, admin := startWithQueue(t, "offsets.topic.num.partitions=1",
		"share.coordinator.state.topic.num.partitions=1",
		"offsets.topic.replication.factor=1", "share.coordinator.state.topic.replication.factor=1",
		"share.coordinator.state.topic.min.isr=1")
	for range 10 {
		require.NoError(t, client.ProduceSync(t.Context(), kgo.StringRecord("v")).FirstErr())
	}
	at := func(offset int64) kadm.Offsets {
		offsets := kadm.Offsets{}
		offsets.AddOffset("queue", 0, offset, -1)
		return offsets
	}
	require.Eventually(t, func() bool {
		results, err := admin.AlterShareGroupOffsets(t.Context(), "workers", at(2))
		return err == nil && results.Ok()
	}, time.Minute, 10*time.Millisecond)
	for _, c := range []struct{ logStart, lag int64 }{{1, 8}, {7, 3}, {10, 0}} {
		deleted, err := admin.DeleteRecords(t.Context(), at(c.logStart))
		require.NoError(t, err)
		require.NoError(t, deleted.Error())
		described, err := admin.DescribeShareGroupOffsets(t.Context(), "workers")
		require.NoError(t, err)
		require.NoError(t, described["workers"].Offsets["queue"][0].Err)
		require.Equal(t, c.lag, described["workers"].Offsets["queue"][0].Lag, "log start offset %d", c.logStart)
	}
}
