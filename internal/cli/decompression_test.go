package cli

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/kclient"
)

func TestLimitDecompressionSplitsResponseAndSkipsNothing(t *testing.T) {
	t.Parallel()
	const partitions, perPartition, valueBytes = 3, 4, 8 << 20
	b := startBroker(t)
	b.CreateTopic("large", partitions)
	producer := b.NewClient(kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.ProducerBatchMaxBytes(2*valueBytes))
	value := make([]byte, valueBytes)
	for i := range int32(partitions * perPartition) {
		record := &kgo.Record{Topic: "large", Partition: i % partitions, Value: value}
		require.NoError(t, producer.ProduceSync(t.Context(), record).FirstErr())
	}

	consumer := b.NewClient(append(kclient.LimitDecompression(), kgo.ConsumeTopics("large"))...)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	next := map[int32]int64{}
	for remaining := partitions * perPartition; remaining > 0; {
		fetches := consumer.PollFetches(ctx)
		require.NoError(t, fetches.Err())
		require.LessOrEqual(t, fetches.NumRecords()*valueBytes, 32<<20)
		for _, r := range fetches.Records() {
			require.Equal(t, next[r.Partition], r.Offset)
			next[r.Partition]++
			remaining--
		}
	}
}

func TestLimitDecompressionMakesShareMemberFetchLessOfCompressedRecords(t *testing.T) {
	t.Parallel()
	const records, valueBytes = 40, 1 << 20
	b := startBroker(t, "share.coordinator.state.topic.num.partitions=1")
	b.CreateTopic("large", 1)
	producer := b.NewClient(kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.ProducerBatchMaxBytes(2*valueBytes))
	produce := func() {
		record := &kgo.Record{Topic: "large", Value: make([]byte, valueBytes)}
		require.NoError(t, producer.ProduceSync(t.Context(), record).FirstErr())
	}
	produce()
	require.Len(t, newTestCLI(t, b.Addr).run("", "consume", "large", "--share-group", "g", "--from-beginning", "-n", "1",
		"-f", "%o"), 1)
	produce()
	member := b.NewClient(append(kclient.LimitDecompression(), kgo.ShareGroup("g"), kgo.ConsumeTopics("large"))...)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.Equal(t, 1, member.PollFetches(ctx).NumRecords())
	for range records {
		produce()
	}
	for remaining := records; remaining > 0; {
		fetches := member.PollFetches(ctx)
		require.NoError(t, fetches.Err())
		require.LessOrEqual(t, fetches.NumRecords()*valueBytes, 16<<20)
		for _, r := range fetches.Records() {
			require.EqualValues(t, 1, r.DeliveryCount())
			remaining--
		}
	}
}
