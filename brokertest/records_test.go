package brokertest_test

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/brokertest"
	"minikafka/internal/testutil/testtier"
	"minikafka/records/recordwriter"
)

func keyed(topic, key, value string) *kgo.Record {
	return &kgo.Record{Topic: topic, Key: []byte(key), Value: []byte(value)}
}

// offsetsAndValues returns "offset:value" for each record.
func offsetsAndValues(records []*kgo.Record) (list []string) {
	for _, r := range records {
		list = append(list, fmt.Sprintf("%d:%s", r.Offset, r.Value))
	}
	return list
}

// fatalMessageOf returns the message with which call fails the test that it gets.
func fatalMessageOf(t *testing.T, call func(testing.TB)) string {
	t.Helper()
	r := fatalRecorder{t, make(chan string)}
	go func() {
		call(r)
		r.message <- "the call has succeeded"
	}()
	return <-r.message
}

// beginTransaction writes a record to the topic orders, and leaves its transaction open.
func beginTransaction(t *testing.T, b *brokertest.Broker, value string) *kgo.Client {
	t.Helper()
	producer := b.Client(kgo.TransactionalID(value))
	require.NoError(t, producer.BeginTransaction())
	require.NoError(t, producer.ProduceSync(t.Context(), keyed("orders", "key", value)).FirstErr())
	return producer
}

func TestOperationCreateTopic(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	for range 2 {
		b.CreateTopic("orders", 3, "retention.ms=60000")
	}
	topics, err := kadm.NewClient(b.Client()).ListTopics(t.Context(), "orders")
	require.NoError(t, err)
	require.Len(t, topics["orders"].Partitions, 3)

	create := func(name string, partitions int32, configs ...string) string {
		return fatalMessageOf(t, func(t testing.TB) { b.For(t).CreateTopic(name, partitions, configs...) })
	}
	require.Contains(t, create("orders", 2, "retention.ms=60000"), "already exists with 3 partitions instead of 2")
	require.Contains(t, create("orders", 3), "the configs {retention.ms=60000} instead of {}")
	require.Contains(t, create("other", 1, "retention=1"), "INVALID_CONFIG")
}

func TestOperationSeed(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.CreateTopic("orders", 7)
	seeded := &kgo.Record{
		Topic: "orders", Key: []byte("alice"), Value: []byte{}, Timestamp: time.Now().Add(-time.Hour),
		Headers: []kgo.RecordHeader{{Key: "trace", Value: []byte{0xff}}, {Key: "null"}},
	}
	b.SeedRecords(seeded)
	consumed := b.Client(kgo.ConsumeTopics("orders")).PollFetches(t.Context()).Records()[0]
	for _, r := range []*kgo.Record{consumed, b.Records("orders")[0]} {
		require.Equal(t, seeded.Partition, r.Partition)
		require.Equal(t, seeded.Timestamp, r.Timestamp)
		require.Equal(t, seeded.Headers, r.Headers)
		require.Equal(t, []byte{}, r.Value)
	}
	require.Greater(t, time.Since(seeded.Timestamp), time.Minute)

	produced, err := b.Client().ProduceSync(t.Context(), keyed("orders", "alice", "")).First()
	require.NoError(t, err)
	require.Equal(t, produced.Partition, seeded.Partition)
}

func TestSeedSplitsBatchesAndReportsRejections(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.CreateTopic("orders", 1, "max.message.bytes=1000")
	value := strings.Repeat("x", 400)
	b.Seed("orders", value, value, value, value, value)
	require.Len(t, b.Records("orders"), 5)

	large := keyed("orders", "key", value+value+value)
	message := fatalMessageOf(t, func(t testing.TB) { b.For(t).SeedCommitted(keyed("orders", "key", ""), large) })
	require.Contains(t, message, "MESSAGE_TOO_LARGE")
	b.Seed("orders", "not blocked")
	require.Equal(t, []string{"7:not blocked"}, offsetsAndValues(b.Records("orders")[5:]))

	b.SeedPartition("new", 2, "tea")
	require.EqualValues(t, 2, b.Records("new")[0].Partition)
}

// If the partitions had requests of their own, the rejection of the first one would end the call before the others.
func TestSeedWritesPartitionsTogether(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.CreateTopic("orders", 3, "max.message.bytes=1000")
	var records []*kgo.Record
	for i := range 30 {
		r := keyed("orders", strconv.Itoa(i), "small")
		if recordwriter.Murmur2Partition(r.Key, 3) == 0 {
			r.Value = make([]byte, 1000)
		}
		records = append(records, r)
	}
	message := fatalMessageOf(t, func(t testing.TB) { b.For(t).SeedRecords(records...) })
	require.Contains(t, message, "orders-0: MESSAGE_TOO_LARGE")
	small := slices.DeleteFunc(records, func(r *kgo.Record) bool { return len(r.Value) == 1000 })
	require.Len(t, b.Records("orders"), len(small))
}

func TestOperationRecords(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.Seed("orders", "before the reset")
	b.Reset()
	require.Empty(t, b.Records("orders"))

	b.SeedAborted(keyed("orders", "key", "aborted"))
	b.SeedCommitted(keyed("orders", "key", "committed"))
	producer := beginTransaction(t, b, "open")
	b.Seed("orders", "later")
	require.Equal(t, []string{"3:committed"}, offsetsAndValues(b.Records("orders")))
	require.Equal(t, "aborted", requirePolled(t, b.Client(kgo.ConsumeTopics("orders")), 1)[0])

	require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	require.Equal(t, []string{"3:committed", "5:open", "6:later"}, offsetsAndValues(b.Records("orders")))
	require.Contains(t, fatalMessageOf(t, func(t testing.TB) { b.For(t).Records("typo") }), "does not exist")
}

func TestRecordsRejectsTopicAboveLimit(t *testing.T) {
	testtier.Require(t, testtier.CI)
	t.Parallel()
	b := brokertest.Start(t)
	b.CreateTopic("orders", 1)
	producer := b.Client(kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	value := make([]byte, 900<<10)
	for range 80 {
		require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: value}).FirstErr())
	}
	require.Contains(t, fatalMessageOf(t, func(t testing.TB) { b.For(t).Records("orders") }), "read it with a consumer")
}

func TestFindingsDoNotBlameSeeding(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	for range 12 {
		b.Seed("orders", "tea")
		b.SeedCommitted(keyed("orders", "key", "tea"))
		b.SeedAborted(keyed("orders", "key", "tea"))
	}
	require.NotContains(t, b.Findings(), "Cause:")
}

func TestSeedReadsJSONForm(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, "minikafka.http.listeners=127.0.0.1:0", "minikafka.http.test.api.enable=true")
	seed := func(record string) (status int, body string) {
		resp, err := http.Post("http://"+b.HTTPAddress()+"/seed", "application/json",
			strings.NewReader(`{"topic": "orders", "records": [`+record+`]}`))
		require.NoError(t, err)
		defer func() { _ = resp.Body.Close() }()
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return resp.StatusCode, string(text)
	}
	_, body := seed(`{"key": "", "value": null, "headers": [{"key": "h", "value": "é"}], "timestampMs": 5}`)
	require.JSONEq(t, `{"records": [{"topic": "orders", "partition": 0, "offset": 0, "timestampMs": 5,
		"key": {"base64": ""}, "value": null, "headers": [{"key": "h", "value": {"base64": "w6k="}}]}]}`, body)
	_, body = seed(`{"key": 7, "value": {"id": 12345678901234567890}, "headers": {"h": 1}}`)
	require.Contains(t, body, `"key":{"base64":"Nw=="},"value":{"base64":"eyJpZCI6MTIzNDU2Nzg5MDEyMzQ1Njc4OTB9"}`)
	for invalid, want := range map[string]string{
		`{"partition": -1}`:          "invalid partition",
		`{"vaule": 1}`:               `record 0: invalid JSON record: unknown field "vaule"`,
		`{"value": {"base64": "!"}}`: "invalid base64", "{\"value\": \"K\xf6ln\"}": "not UTF-8",
		`{"value": "", "valueSchemaHash": "0a"}`: "produce --json", `], "topics": [`: `unknown field "topics"`,
		strings.Repeat("{},", 200_000) + "{}": "more than 200000 records",
	} {
		status, body := seed(invalid)
		require.Equal(t, http.StatusBadRequest, status, want)
		require.Contains(t, body, want)
	}
}

func TestOperationAwaitRecords(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	producer := b.Client(kgo.AllowAutoTopicCreation())
	producer.Produce(t.Context(), keyed("orders", "key", "tea"), func(*kgo.Record, error) {
		go producer.Produce(t.Context(), keyed("orders", "key", "milk"), nil)
	})
	require.Equal(t, []string{"0:tea", "1:milk"}, offsetsAndValues(b.AwaitRecords("orders", 2)))
}

func TestOperationCompact(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.CreateTopic("orders", 1, "cleanup.policy=compact", "min.compaction.lag.ms=86400000", "delete.retention.ms=60000")
	tombstone := &kgo.Record{Topic: "orders", Key: []byte("b")}
	b.SeedRecords(keyed("orders", "a", "old"), keyed("orders", "b", "deleted"), keyed("orders", "a", "new"), tombstone)
	b.SeedAborted(keyed("orders", "a", "aborted"))
	for range 2 {
		b.Compact("orders")
		require.Equal(t, []string{"2:new", "3:"}, offsetsAndValues(b.Records("orders")))
	}
	require.Equal(t, []string{"new", ""}, requirePolled(t, b.Client(kgo.ConsumeTopics("orders")), 2))

	b.Clock().Advance(2 * time.Minute)
	b.Compact("orders")
	require.Equal(t, []string{"2:new"}, offsetsAndValues(b.Records("orders")))

	b.Seed("plain", "tea")
	require.Contains(t, fatalMessageOf(t, func(t testing.TB) { b.For(t).Compact("plain") }), "cleanup.policy=delete")
}

func TestCompactWaitsForOpenTransaction(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.CreateTopic("orders", 1, "cleanup.policy=compact")
	b.SeedRecords(keyed("orders", "key", "old"))
	producer := beginTransaction(t, b, "new")
	time.AfterFunc(100*time.Millisecond, func() { _ = producer.EndTransaction(t.Context(), kgo.TryCommit) })
	b.Compact("orders")
	require.Equal(t, []string{"1:new"}, offsetsAndValues(b.Records("orders")))
}

// The coordinator responds to EndTxn before the marker is written and replicated.
func TestRecordsIncludesTransactionThatHasJustCommitted(t *testing.T) {
	t.Parallel()
	c := brokertest.StartCluster(t, 2, "transaction.state.log.num.partitions=1")
	c.CreateTopic("orders", 1)
	producer := c.Client(kgo.TransactionalID("till"))
	for i := range 20 {
		require.NoError(t, producer.BeginTransaction())
		require.NoError(t, producer.ProduceSync(t.Context(), keyed("orders", "key", "tea")).FirstErr())
		require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
		require.Len(t, c.Records("orders"), i+1)
	}
}

func TestRecordOperationsFollowLeaderChanges(t *testing.T) {
	testtier.Require(t, testtier.CI)
	t.Parallel()
	c := brokertest.StartCluster(t, 3, "transaction.state.log.num.partitions=3")
	c.CreateTopic("orders", 1, "cleanup.policy=compact")
	c.SeedCommitted(keyed("orders", "key", "old"), keyed("orders", "key", "new"))
	c.Compact("orders")
	topics, err := kadm.NewClient(c.Client()).ListTopics(t.Context(), "orders")
	require.NoError(t, err)

	c.KillNode(int(topics["orders"].Partitions[0].Leader))
	require.Equal(t, []string{"1:new"}, offsetsAndValues(c.Records("orders")), "the follower was compacted too")
	c.SeedCommitted(keyed("orders", "key", "newest"))
	c.Compact("orders")
	require.Equal(t, []string{"3:newest"}, offsetsAndValues(c.Records("orders")))
}
