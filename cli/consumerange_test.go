package cli

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
	"minikafka/records/recordfilter"
	"minikafka/records/recordscan"
)

func TestConsumeGroupSkipsNoRecordOutsideTimeRange(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.CreateTopic("orders", 1, "retention.ms=-1")
	producer := b.NewClient()
	for _, ms := range []int64{1000, 3000, 1500} {
		record := &kgo.Record{Topic: "orders", Value: fmt.Append(nil, ms), Timestamp: time.UnixMilli(ms)}
		require.NoError(t, producer.ProduceSync(t.Context(), record).FirstErr())
	}
	consume := func(flags ...string) string {
		return newTestCLI(t, b.Addr).run("", append([]string{"consume", "orders", "-f", "%s "}, flags...)...)
	}
	require.Equal(t, "1000 1500 ", consume("--until", "@1970-01-01T00:00:02Z"))
	require.Equal(t, "1000 ", consume("--until", "@1970-01-01T00:00:02Z", "--group", "billing"))
	require.Equal(t, "3000 1500 ", consume("--group", "billing"))
}

func TestPositionThatGroupWouldNotGetIsRejected(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.run("a\nb\nc\n", "produce", "orders")
	consume := func(flags ...string) string {
		return s.run("", append([]string{"consume", "orders", "-g", "billing", "-f", "%s", "-n", "1"}, flags...)...)
	}
	require.Equal(t, "b", consume("--offset", "1"))
	require.Contains(t, consume("--offset", "0"), "group billing continues at its committed offsets")
	require.Contains(t, s.run("", "group", "reset", "billing", "--to", "4"),
		"beyond the end of orders-0, which is offset 3")
	require.Equal(t, "c", consume("--from-beginning"))
	require.NotContains(t, s.run("", "group", "reset", "billing", "--to", "3"), "status")
}

func TestConsumeWarnsAboutFieldThatNoRecordHas(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.run("", "produce", "orders", `{"total":5}`)
	require.Empty(t, s.run("", "consume", "orders", "--field", "total>9"))
	require.Equal(t, "warning: the field totl is in none of the records that were tested for it; check the path\n",
		s.run("", "consume", "orders", "--field", "totl>9"))
}

func TestConsumeJoinsGroupWithEachUsualAssignor(t *testing.T) {
	t.Parallel()
	b := startBroker(t, "group.initial.rebalance.delay.ms=0")
	b.CreateTopic("orders", 1)
	b.CreateTopic("refunds", 1)
	b.Seed("orders", "order")
	b.Seed("refunds", "refund")
	for _, balancer := range []kgo.GroupBalancer{
		kgo.RangeBalancer(), kgo.RoundRobinBalancer(), kgo.CooperativeStickyBalancer(),
	} {
		group := balancer.ProtocolName()
		application := b.NewClient(kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"), kgo.Balancers(balancer),
			kgo.HeartbeatInterval(50*time.Millisecond))
		require.NoError(t, application.PollFetches(t.Context()).Err())
		require.Equal(t, "refund\n",
			newTestCLI(t, b.Addr).run("", "consume", "refunds", "-g", group, "--follow", "-n", "1", "-o", "value"))
	}
}

// requestCounter counts the requests of a client by API key.
type requestCounter [kmsg.MaxKey + 1]atomic.Int32

func (c *requestCounter) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	c[key].Add(1)
}

// newValueConsumer returns a command that is ready to print the values of topics to out.
func newValueConsumer(t *testing.T, client *kgo.Client, out io.Writer, topics ...string) *consumeCmd {
	c := &consumeCmd{remaining: -1, output: "value"}
	c.from, c.until, c.names = recordscan.Earliest, recordscan.Latest, topics
	c.connect(&session{
		Cluster: admin.NewCluster(client), client: client, ctx: t.Context(),
		out: bufio.NewWriter(out), stderr: io.Discard,
	})
	c.source.Filter = new(recordfilter.Filter)
	require.NoError(t, c.parseOutput(true))
	require.NoError(t, c.loadTopics())
	return c
}

func TestConsumeReadsManyPartitionsWithFewRequests(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	producer := b.NewClient(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	topics := []string{"a", "b", "c"}
	var records []*kgo.Record
	var want strings.Builder
	for _, topic := range topics {
		b.CreateTopic(topic, 10)
		for p := range int32(10) {
			records = append(records, &kgo.Record{Topic: topic, Partition: p, Value: fmt.Append(nil, topic, p)})
			_, _ = fmt.Fprint(&want, topic, p, "\n")
		}
	}
	require.NoError(t, producer.ProduceSync(t.Context(), records...).FirstErr())
	var requests requestCounter
	var out bytes.Buffer
	require.NoError(t, newValueConsumer(t, b.NewClient(kgo.WithHooks(&requests)), &out, topics...).run())
	require.Equal(t, want.String(), out.String())
	require.EqualValues(t, 2, requests[kmsg.ListOffsets].Load())
	require.EqualValues(t, 1, requests[kmsg.Fetch].Load())
}

// seedPartitions writes perPartition records of valueBytes to each partition of a new topic.
func seedPartitions(t *testing.T, b *testcluster.Broker, partitions, perPartition, valueBytes int) {
	b.CreateTopic("orders", int32(partitions))
	producer := b.NewClient(kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	records, value := make([]*kgo.Record, partitions*perPartition), make([]byte, valueBytes)
	for i := range records {
		records[i] = &kgo.Record{Topic: "orders", Partition: int32(i / perPartition), Value: value}
	}
	require.NoError(t, producer.ProduceSync(t.Context(), records...).FirstErr())
}

func TestConsumeFetchesLastRecordsOnce(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	seedPartitions(t, b, 3, 8, 100_000)
	var requests requestCounter
	var out bytes.Buffer
	c := newValueConsumer(t, b.NewClient(kgo.WithHooks(&requests)), &out, "orders")
	c.from = "-2"
	c.print, _ = newRecordPrinter("%p@%o ")
	require.NoError(t, c.run())
	require.Equal(t, "0@6 0@7 1@6 1@7 2@6 2@7 ", out.String())
	require.EqualValues(t, 1, requests[kmsg.Fetch].Load())
}

func TestConsumeKeepsOrderWhileItFetchesAhead(t *testing.T) {
	t.Parallel()
	const partitions, perPartition = 10, 30 // They exceed what may be fetched ahead.
	b := startBroker(t)
	seedPartitions(t, b, partitions, perPartition, 100_000)
	var want, out bytes.Buffer
	for i := range partitions * perPartition {
		_, _ = fmt.Fprintf(&want, "%d@%d ", i/perPartition, i%perPartition)
	}
	c := newValueConsumer(t, b.NewClient(), &out, "orders")
	c.print, _ = newRecordPrinter("%p@%o ")
	require.NoError(t, c.run())
	require.Equal(t, want.String(), out.String())
}

func TestConsumeFindsNewLeaders(t *testing.T) {
	t.Parallel()
	cluster := starter().StartWithSingleController(t, 2)
	cluster.CreateTopic("orders", 4)
	records := testcluster.NewRecords("orders", []string{"0", "1", "2", "3"})
	for p, r := range records {
		r.Partition = int32(p)
	}
	client := cluster.NewClient(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(t, client.ProduceSync(t.Context(), records...).FirstErr())
	var out bytes.Buffer
	c := newValueConsumer(t, client, &out, "orders")
	ranges, err := c.initRanges()
	require.NoError(t, err)
	brokers, err := c.ListBrokers(t.Context())
	require.NoError(t, err)
	for id, p := range c.source.Topics["orders"].Partitions {
		p.Leader = brokers.NodeIDs()[1-slices.Index(brokers.NodeIDs(), p.Leader)]
		c.source.Topics["orders"].Partitions[id] = p
	}
	require.NoError(t, c.printRanges(slices.Clone(ranges)))
	require.Equal(t, "0\n1\n2\n3\n", out.String())

	var cancel func()
	c.ctx, cancel = context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, c.printRanges(slices.Clone(ranges)), context.Canceled)
}

func TestConsumePrintsRecordWithoutAllocating(t *testing.T) {
	if testtier.RaceEnabled {
		t.Skip("the race detector changes allocations")
	}
	records := []*kgo.Record{{Topic: "orders", Value: []byte("v"), Headers: []kgo.RecordHeader{{Key: "name"}}}}
	for _, output := range []string{"json", "value"} {
		c := &consumeCmd{remaining: -1, output: output}
		c.session = &session{out: bufio.NewWriter(io.Discard)}
		c.source.Filter = new(recordfilter.Filter)
		require.NoError(t, c.parseOutput(true))
		require.Zero(t, testing.AllocsPerRun(100, func() { _, _ = c.printRecords(records) }), output)
	}
}

func TestConsumeContinuesAfterRecordsAreDeletedDuringRead(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.CreateTopic("orders", 1)
	b.Seed("orders", "0", "1", "2", "3")
	var out, warnings bytes.Buffer
	c := newValueConsumer(t, b.NewClient(), &out, "orders")
	c.stderr = &warnings
	ranges, err := c.initRanges()
	require.NoError(t, err)
	_, err = kadm.NewClient(c.client).DeleteRecords(t.Context(), kadm.Offsets{"orders": {0: {Topic: "orders", At: 3}}})
	require.NoError(t, err)
	require.NoError(t, c.printRanges(slices.Clone(ranges)))
	require.Equal(t, "3\n", out.String())
	require.Equal(t, "warning: offsets 0 to 2 of orders-0 were deleted before they were read\n", warnings.String())

	strict := c.source.NewReader()
	strict.OnDeleted = nil
	_, err = strict.FindLast(t.Context(), ranges, 2)
	require.ErrorIs(t, err, kerr.OffsetOutOfRange)
	require.ErrorContains(t, err, "the records before offset 3 were deleted during the read")
}

func TestPrefetchSavesFetchAndLeavesDeletionToRead(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.CreateTopic("orders", 1)
	b.Seed("orders", "0", "1", "2", "3")
	var requests requestCounter
	var out, warnings bytes.Buffer
	c := newValueConsumer(t, b.NewClient(kgo.WithHooks(&requests)), &out, "orders")
	c.stderr = &warnings
	ranges, err := c.initRanges()
	require.NoError(t, err)
	c.source.NewReader().Prefetch(t.Context(), ranges)
	require.NoError(t, c.printRanges(slices.Clone(ranges)))
	require.Equal(t, "0\n1\n2\n3\n", out.String())
	require.EqualValues(t, 1, requests[kmsg.Fetch].Load())

	_, err = kadm.NewClient(c.client).DeleteRecords(t.Context(), kadm.Offsets{"orders": {0: {Topic: "orders", At: 3}}})
	require.NoError(t, err)
	for name, end := range map[string]int64{"used": 4, "discarded": 3} {
		warnings.Reset()
		early := slices.Clone(ranges)
		early[0].End = end
		c.source.NewReader().Prefetch(t.Context(), early)
		require.NoError(t, c.printRanges(slices.Clone(ranges)), name)
		require.Equal(t, "warning: offsets 0 to 2 of orders-0 were deleted before they were read\n",
			warnings.String(), name)
	}
}

func TestPositionInMicrosecondsIsRejected(t *testing.T) {
	_, err := parsePosition("@1769860800000000")
	require.ErrorContains(t, err, "is not a recent Unix time")
}

func TestConsumeSelectsWhatNaiveScanDoes(t *testing.T) {
	t.Parallel()
	const partitions, maxMillis = 3, 50
	rng := rand.New(rand.NewPCG(1, 2))
	b := startBroker(t)
	b.CreateTopic("orders", partitions, "retention.ms=-1")
	var committed [partitions][]*kgo.Record
	for i, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.ZstdCompression(), kgo.SnappyCompression()} {
		producer := b.NewClient(kgo.TransactionalID(fmt.Sprint("producer", i)), kgo.ProducerBatchCompression(codec),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
		for range 5 {
			records := make([]*kgo.Record, 1+rng.IntN(12))
			for j := range records {
				records[j] = &kgo.Record{
					Topic: "orders", Partition: rng.Int32N(partitions),
					Timestamp: time.UnixMilli(1 + rng.Int64N(maxMillis)),
				}
			}
			commits := rng.IntN(3) > 0
			require.NoError(t, producer.BeginTransaction())
			require.NoError(t, producer.ProduceSync(t.Context(), records...).FirstErr())
			require.NoError(t, producer.EndTransaction(t.Context(), kgo.TransactionEndTry(commits)))
			for _, r := range records {
				if commits {
					committed[r.Partition] = append(committed[r.Partition], r)
				}
			}
		}
	}
	client := b.NewClient()
	require.Eventually(t, func() bool { // The markers follow the response to EndTxn.
		stable, err := kadm.NewClient(client).ListCommittedOffsets(t.Context(), "orders")
		ends, _ := kadm.NewClient(client).ListEndOffsets(t.Context(), "orders")
		return err == nil && reflect.DeepEqual(stable.Offsets(), ends.Offsets())
	}, time.Minute, 10*time.Millisecond)

	at := func(ms int64) string { return "@" + time.UnixMilli(ms).UTC().Format(time.RFC3339Nano) }
	for range 40 {
		last, since, until := 1+rng.IntN(30), rng.Int64N(maxMillis), rng.Int64N(maxMillis)
		since, until = min(since, until), max(since, until)
		byTime := rng.IntN(2) == 0
		var want, got bytes.Buffer
		for _, records := range committed {
			for i, r := range records {
				ms := r.Timestamp.UnixMilli()
				isAfterStart := byTime && ms >= since || !byTime && i >= len(records)-last
				if isAfterStart && ms < until {
					_, _ = fmt.Fprintf(&want, "%d@%d ", r.Partition, r.Offset)
				}
			}
		}
		c := newValueConsumer(t, client, &got, "orders")
		c.print, _ = newRecordPrinter("%p@%o ")
		c.from, c.until = fmt.Sprint(-last), at(until)
		if byTime {
			c.from = at(since)
		}
		require.NoError(t, c.parseSelection())
		require.NoError(t, c.run())
		require.Equal(t, want.String(), got.String(), "from %s until %s", c.from, c.until)
	}
}
