package kafkatools

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestPerformanceIsMeasured(t *testing.T) {
	s := start(t)
	s.run(Topics(), "", "$B --create --topic t1 --partitions 2")
	out := s.run(ProducerPerf(), "", "--topic t1 --num-records 300 --record-size 50 --throughput -1 --warmup-records 100 --command-property bootstrap.servers="+s.broker+" acks=1")
	require.Regexp(t, `(?m)^300 records sent, \d+\.\d{6} records/sec \(\d+\.\d\d MB/sec\), \d+\.\d\d ms avg latency, .* ms 99\.9th\.$`, out)
	require.Regexp(t, `(?m)^200 steady state records sent, `, out)
	s.run(ProducerPerf(), "", "$B --topic t1 --num-records 20 --payload-monotonic --throughput 1e6 --transaction-duration-ms 1")
	require.Contains(t, s.run(Transactions(), "", "$B list"), "performance-producer-")
	out = s.run(ConsumerPerf(), "", "$B --topic t1 --num-records 320 --hide-header")
	require.Regexp(t, `^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d:\d{3}, [^,]+, 0\.\d{4}, \d+\.\d{4}, 320, \d+\.\d{4}, \d+, \d+, `, out)
}

// batches counts records by the batch that they came in.
type batches struct{ largest int }

func (b *batches) OnFetchBatchRead(_ kgo.BrokerMetadata, _ string, _ int32, m kgo.FetchBatchMetrics) {
	b.largest = max(b.largest, m.NumRecords)
}

func TestBatchesAreAsLargeAsTheProducerIsTold(t *testing.T) {
	s := start(t)
	largest := map[string]int{}
	for topic, most := range map[string]int{"small": 10, "large": 200} {
		s.run(Topics(), "", "$B --create --topic "+topic)
		s.run(ProducerPerf(), "", fmt.Sprintf("$B --topic %s --num-records 200 --record-size 1000 --throughput -1 --command-property linger.ms=1000 batch.size=%d", topic, most*1024))
		read := new(batches)
		client, err := kgo.NewClient(kgo.SeedBrokers(s.broker), kgo.ConsumeTopics(topic), kgo.WithHooks(read))
		require.NoError(t, err)
		for records := 0; records < 200; {
			fetches := client.PollFetches(t.Context())
			require.NoError(t, fetches.Err())
			records += fetches.NumRecords()
		}
		client.Close()
		largest[topic] = read.largest
	}
	require.LessOrEqual(t, largest["small"], 10)
	require.Greater(t, largest["large"], 10)
}

func TestOpenTransactionIsFoundAndEnded(t *testing.T) {
	s := start(t)
	s.run(Topics(), "", "$B --create --topic t1")
	client, err := kgo.NewClient(kgo.SeedBrokers(s.broker), kgo.TransactionalID("tx"), kgo.DefaultProduceTopic("t1"))
	require.NoError(t, err)
	defer client.CloseAllowingRebalance()
	require.NoError(t, client.BeginTransaction())
	require.NoError(t, client.ProduceSync(t.Context(), kgo.StringRecord("x")).FirstErr())
	require.Regexp(t, `(?m)^1 +\ttx +\t.*\tOngoing +\t.*\tt1-0 +\t$`, s.run(Transactions(), "", "$B describe --transactional-id tx"))
	require.Regexp(t, `(?m)\t0 +\t$`, s.run(Transactions(), "", "$B describe-producers --topic t1 --partition 0"))
	require.NotContains(t, s.run(Transactions(), "", "$B find-hanging --topic t1 --max-transaction-timeout 0"), "t1", "its coordinator will end it")
	s.run(Transactions(), "", "$B abort --topic t1 --partition 0 --start-offset 0")
	require.Regexp(t, `(?m)\tNone +\t$`, s.run(Transactions(), "", "$B describe-producers --topic t1 --partition 0"))
	s.run(Transactions(), "", "$B forceTerminateTransaction --transactionalId tx")
	require.NotContains(t, s.run(Transactions(), "", "$B list"), "Ongoing")
}

func TestTimesArePrintedAsByJava(t *testing.T) {
	at := time.Date(2026, 2, 3, 4, 5, 6, 7_000_000, time.UTC)
	require.Equal(t, "2026-02-03 04:05:06:007", javaTime(at, "yyyy-MM-dd HH:mm:ss:SSS"))
}
