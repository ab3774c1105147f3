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
	maxBurstBytes   = 11 * quotaRate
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

// A client ID with 1 MB/s quotas is throttled as both producer and consumer, while another client ID
// on the same broker is not. On an idle host, each must also average its rate to within 0.1 MB/s, and
// Apache Kafka runs the same load concurrently for comparison.
func TestByteRateQuotasThrottleOnlyTheirClient(t *testing.T) {
	brokers := []*brokerproc.Broker{brokerproc.Start(t, brokerproc.NotDurable)}
	if testtier.JudgesSpeed() {
		prereq.Need(t, prereq.Kafka)
		kafka := brokerproc.StartCluster(t, brokerproc.SingleController(brokerproc.ApacheKafka, 1))
		brokers = append(brokers, kafka.Nodes...)
	}
	clients := []string{"slow producer", "slow consumer", "other producer", "other consumer"}
	flows := make([][4]clientTraffic, len(brokers))
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for i, b := range brokers {
		f := &flows[i]
		cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr))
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
		producer, consumer := f[0].newClient(t, b.Addr, "slow"), f[1].newClient(t, b.Addr, "slow", subscription)
		otherProducer := f[2].newClient(t, b.Addr, "other")
		otherConsumer := f[3].newClient(t, b.Addr, "other", subscription)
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
				time.Since(start).Seconds(), b.Implementation, float64(flows[i][0].bytes.Load())/1e6,
				float64(flows[i][1].bytes.Load())/1e6)
		}
	}
	for i, b := range brokers {
		for j, name := range clients {
			f := &flows[i][j]
			bytes := float64(f.bytes.Load())
			seconds := time.Since(start).Seconds()
			rate := bytes / seconds / 1e6
			t.Logf("%s, %s: %.3f MB/s, throttled: %t", b.Implementation, name, rate, f.throttled.Load())
			if b.Implementation != brokerproc.MiniKafka {
				continue
			}
			hasQuota := j < 2
			require.Equal(t, hasQuota, f.throttled.Load(), "%s is throttled", name)
			wantRate := offeredRate
			if hasQuota {
				wantRate = quotaRate
				// A measurement that ends late may include one more burst.
				require.LessOrEqual(t, bytes, 1.1*quotaRate*seconds+maxBurstBytes, name)
			}
			if testtier.JudgesSpeed() {
				require.InDelta(t, wantRate/1e6, rate, 0.1, name)
			}
		}
	}
}
