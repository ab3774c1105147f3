package web

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/brokertest"
)

func TestOnlyLargeReadsWaitForPermit(t *testing.T) {
	b := brokertest.Start(t, "message.max.bytes=8000000")
	_, client := newConsoleWithTopic(t, Options{Broker: func() string { return b.Addr }})
	produce := func(size int, codec kgo.CompressionCodec) {
		producer, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.ProducerBatchMaxBytes(8_000_000),
			kgo.ProducerBatchCompression(codec))
		require.NoError(t, err)
		defer producer.Close()
		record := &kgo.Record{Topic: "t", Value: make([]byte, size)}
		require.NoError(t, producer.ProduceSync(t.Context(), record).FirstErr())
	}
	produce(2*smallReadBytes, kgo.NoCompression())
	produce(2*smallReadBytes, kgo.Lz4Compression())
	produce(smallReadBytes/2, kgo.Lz4Compression())
	topic, err := client.FindTopic(t.Context(), "t")
	require.NoError(t, err)
	limiter := newReadLimiter(256 << 20)
	read := func(ctx context.Context, from, to int64) (offsets []int64, next int64, err error) {
		r := &topicReader{clusterClient: client, topic: topic, permit: readPermit{limiter: limiter}}
		next, err = r.readRange(ctx, 0, from, to, func(m *recordView) bool {
			require.Empty(t, m.Error)
			offsets = append(offsets, m.Offset)
			return true
		})
		return offsets, next, err
	}

	other := readPermit{limiter: limiter}
	require.True(t, other.tryAcquire())
	for offset := range int64(2) {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		offsets, next, err := read(ctx, offset, offset+1)
		cancel()
		require.Error(t, err)
		require.Empty(t, offsets)
		require.Equal(t, offset, next, "the cursor must stay before the batch")
	}
	offsets, _, err := read(t.Context(), 2, 3)
	require.NoError(t, err)
	require.Equal(t, []int64{2}, offsets)

	time.AfterFunc(100*time.Millisecond, other.release)
	offsets, _, err = read(t.Context(), 0, 3)
	require.NoError(t, err)
	require.Equal(t, []int64{0, 1, 2}, offsets)
	require.Empty(t, limiter.permits)
}
