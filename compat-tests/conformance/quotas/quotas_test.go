package quotas

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

const (
	quotaRate   = 1e6 // Bytes per second allowed for client ID "slow".
	offeredRate = 2e6 // Bytes per second produced by client ID "other".
	recordSize  = 10_000
	// A throttled client transfers in bursts: ten seconds of quota, repeated when the previous
	// burst leaves the 11 one-second sample windows. The measurement must span several bursts.
	measureDuration = 32 * time.Second
)

// clientTraffic generates and measures the traffic of one client.
type clientTraffic struct {
	bytes     atomic.Int64
	throttled atomic.Bool // Set once the broker has throttled the client.
}

func (f *clientTraffic) OnBrokerThrottle(kgo.BrokerMetadata, time.Duration, bool) {
	f.throttled.Store(true)
}

func (f *clientTraffic) newClient(t *testing.T, addr, id string, opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(addr), kgo.ClientID(id), kgo.WithHooks(f), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(10 * recordSize), kgo.MaxBufferedBytes(100 * recordSize),
		kgo.FetchMaxBytes(20 * recordSize), kgo.FetchMaxPartitionBytes(20 * recordSize),
	}, opts...)...)
	require.NoError(t, err)
	return cl
}

// produce sends records at rate bytes per second until ctx is canceled. A rate of 0 is unlimited.
func (f *clientTraffic) produce(ctx context.Context, cl *kgo.Client, topic string, rate float64) {
	defer cl.Close()
	value, start := make([]byte, recordSize), time.Now()
	for n := 0; ctx.Err() == nil; n++ {
		if rate > 0 {
			time.Sleep(time.Until(start.Add(time.Duration(float64(n*recordSize) / rate * float64(time.Second)))))
		}
		cl.Produce(ctx, &kgo.Record{Topic: topic, Value: value}, func(_ *kgo.Record, err error) {
			if err == nil {
				f.bytes.Add(recordSize)
			}
		})
	}
}

func (f *clientTraffic) consume(ctx context.Context, cl *kgo.Client) {
	defer cl.Close()
	for ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) { f.bytes.Add(int64(len(r.Value))) })
	}
}

// A client ID with 1 MB/s quotas must average 0.9 to 1.1 MB/s as both producer and consumer, while
// another client ID on the same broker is not throttled. Apache Kafka runs the same load
// concurrently for comparison.
func TestByteRateQuotasVsKafka(t *testing.T) {
	testtier.Require(t, testtier.Release)
	prereq.Need(t, prereq.Kafka)
	singleReplica := "offsets.topic.replication.factor=1"
	brokers := []struct {
		name string
		addr string
	}{
		{
			"Apache Kafka",
			brokerproc.StartCluster(t, brokerproc.SingleController(brokerproc.ApacheKafka, 1, singleReplica)).Seeds[0],
		},
		{
			"minikafka",
			brokerproc.StartCluster(t, brokerproc.SingleController(brokerproc.MiniKafka, 1, singleReplica)).Seeds[0],
		},
	}
	clients := []string{"slow producer", "slow consumer", "other producer", "other consumer"}
	flows := make([][4]clientTraffic, len(brokers))
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for i, b := range brokers {
		f := &flows[i]
		cl, err := kgo.NewClient(kgo.SeedBrokers(b.addr))
		require.NoError(t, err)
		defer cl.Close()
		admin, slow := kadm.NewClient(cl), "slow"
		_, err = admin.CreateTopics(ctx, 1, 1, nil, "slow", "other")
		require.NoError(t, err)
		altered, err := admin.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{
			Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: &slow}},
			Ops: []kadm.AlterClientQuotaOp{
				{Key: "producer_byte_rate", Value: quotaRate},
				{Key: "consumer_byte_rate", Value: quotaRate},
			},
		}})
		require.NoError(t, err)
		require.NoError(t, altered[0].Err)
		// This topic grows faster than the consumer quota.
		subscription := kgo.ConsumeTopics("other")
		producer, consumer := f[0].newClient(t, b.addr, "slow"), f[1].newClient(t, b.addr, "slow", subscription)
		otherProducer := f[2].newClient(t, b.addr, "other")
		otherConsumer := f[3].newClient(t, b.addr, "other", subscription)
		running.Go(func() { f[0].produce(ctx, producer, "slow", 0) })
		running.Go(func() { f[1].consume(ctx, consumer) })
		running.Go(func() { f[2].produce(ctx, otherProducer, "other", offeredRate) })
		running.Go(func() { f[3].consume(ctx, otherConsumer) })
	}
	defer running.Wait()
	defer cancel()
	start := time.Now()
	for range 8 {
		time.Sleep(measureDuration / 8)
		for i, b := range brokers {
			t.Logf("%5.1f s, %s: %.1f MB produced, %.1f MB consumed",
				time.Since(start).Seconds(), b.name, float64(flows[i][0].bytes.Load())/1e6,
				float64(flows[i][1].bytes.Load())/1e6)
		}
	}
	for i, b := range brokers {
		for j, name := range clients {
			f := &flows[i][j]
			rate := float64(f.bytes.Load()) / time.Since(start).Seconds() / 1e6
			t.Logf("%s, %s: %.3f MB/s, throttled: %t", b.name, name, rate, f.throttled.Load())
			if b.name != "minikafka" {
				continue
			}
			if j < 2 {
				require.InDelta(t, quotaRate/1e6, rate, 0.1, name)
				require.True(t, f.throttled.Load(), name)
			} else {
				require.InDelta(t, offeredRate/1e6, rate, 0.1, name)
				require.False(t, f.throttled.Load(), name)
			}
		}
	}
}
