package api

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/broker"
	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testtier"
)

func startWithTestAPI(t *testing.T, properties ...string) *broker.Broker {
	t.Helper()
	return startHTTPBroker(
		t, broker.Options{}, append(properties, "minikafka.http.listeners=127.0.0.1:0", enableTestAPI)...,
	)
}

func mustPost(t *testing.T, b *broker.Broker, path, body string) string {
	t.Helper()
	status, response := callTestAPI(t, b, http.MethodPost, path, body)
	require.Less(t, status, 300, response)
	return response
}

// dumpBrokerState returns the client-visible state: topics, configs, records and committed offsets.
func dumpBrokerState(t *testing.T, addr string) (all []string) {
	t.Helper()
	admin := kadm.NewClient(testclient.New(t, addr))
	ctx := t.Context()
	topics, err := admin.ListTopics(ctx)
	require.NoError(t, err)
	starts, err := admin.ListStartOffsets(ctx)
	require.NoError(t, err)
	ends, err := admin.ListEndOffsets(ctx)
	require.NoError(t, err)
	configs, err := admin.DescribeTopicConfigs(ctx, topics.Names()...)
	require.NoError(t, err)
	for _, c := range configs {
		for _, entry := range c.Configs {
			all = append(all, fmt.Sprint(c.Name, " ", entry.Key, "=", entry.MaybeValue(), " ", entry.Source))
		}
	}
	for _, isolation := range []kgo.IsolationLevel{kgo.ReadUncommitted(), kgo.ReadCommitted()} {
		for _, start := range starts.Offsets().Sorted() {
			end, _ := ends.Lookup(start.Topic, start.Partition)
			all = append(all, fmt.Sprintf("%s-%d from %d to %d", start.Topic, start.Partition, start.At, end.Offset))
			all = append(all, dumpRecords(t, addr, isolation, start, end.Offset)...)
		}
	}
	groups, err := admin.ListGroups(ctx)
	require.NoError(t, err)
	for _, g := range groups.Sorted() {
		offsets, err := admin.FetchOffsets(ctx, g.Group)
		require.NoError(t, err)
		for _, o := range offsets.Sorted() {
			all = append(all, fmt.Sprint(g.Group, " ", g.State, " ", o.Topic, " ", o.Partition, " ", o.At, " ",
				o.LeaderEpoch, " ", o.Metadata))
		}
	}
	return all
}

// dumpRecords reads a partition up to end. It includes control records, since the last record may
// be one.
func dumpRecords(t *testing.T, addr string, isolation kgo.IsolationLevel, from kadm.Offset, end int64) (list []string) {
	t.Helper()
	c, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.FetchIsolationLevel(isolation), kgo.KeepControlRecords(),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{from.Topic: {
			from.Partition: kgo.NewOffset().At(from.At),
		}}))
	require.NoError(t, err)
	defer c.Close()
	for next := from.At; next < end; {
		fetches := c.PollFetches(t.Context())
		require.NoError(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			next = r.Offset + 1
			list = append(list, fmt.Sprint(r.Offset, " ", r.Timestamp.UnixMilli(), " ", string(r.Key), " ",
				string(r.Value), " ", r.Headers, " ", r.ProducerID, " ", r.Attrs))
		})
	}
	return list
}

func TestRestoreRecreatesTopicsRecordsAndOffsets(t *testing.T) {
	t.Parallel()
	b := startWithTestAPI(t)
	addr := b.Endpoints()[0].Address()
	c := testclient.New(t, addr)
	admin := kadm.NewClient(c)
	value := func(s string) *string { return &s }
	_, err := admin.CreateTopic(t.Context(), 3, 1, map[string]*string{
		"retention.ms":  value("-1"),
		"segment.bytes": value("1048576"),
	}, "orders")
	require.NoError(t, err)
	testclient.CreateTopic(t, c, "empty", 2)
	testclient.ProduceRange(t, c, "orders", 0, 50)
	batch := make([]*kgo.Record, 10)
	for i := range batch {
		batch[i] = &kgo.Record{
			Topic:     "orders",
			Partition: 0,
			Value:     fmt.Append(nil, "together ", i),
			Headers:   []kgo.RecordHeader{{Key: "h", Value: []byte("x")}},
		}
	}
	manual, err := kgo.NewClient(
		kgo.SeedBrokers(addr), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(10*time.Millisecond),
	)
	require.NoError(t, err)
	t.Cleanup(manual.Close)
	require.NoError(t, manual.ProduceSync(t.Context(), batch...).FirstErr())
	ends, err := admin.ListEndOffsets(t.Context(), "orders")
	require.NoError(t, err)
	end, _ := ends.Lookup("orders", 0)
	deleteBefore := kadm.Offsets{}
	// This offset is in the middle of a batch.
	deleteBefore.AddOffset("orders", 0, end.Offset-5, -1)
	_, err = admin.DeleteRecords(t.Context(), deleteBefore)
	require.NoError(t, err)

	shop, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.TransactionalID("shop"), kgo.DefaultProduceTopic("orders"))
	require.NoError(t, err)
	t.Cleanup(shop.Close)
	for _, commit := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		require.NoError(t, shop.BeginTransaction())
		require.NoError(t,
			shop.ProduceSync(t.Context(), kgo.StringRecord(fmt.Sprint("a transaction: ", commit))).FirstErr())
		require.NoError(t, shop.EndTransaction(t.Context(), commit))
	}
	offsets := kadm.Offsets{}
	offsets.Add(kadm.Offset{Topic: "orders", Partition: 1, At: 3, LeaderEpoch: 0, Metadata: "so far"})
	offsets.Add(kadm.Offset{Topic: "empty", Partition: 0, At: 0, LeaderEpoch: -1})
	require.NoError(t, admin.CommitAllOffsets(t.Context(), "billing", offsets))

	require.Contains(t, mustPost(t, b, "/snapshot", ""), `"offsets":2,"topics":4}`)
	before := dumpBrokerState(t, addr)
	require.Contains(t, strings.Join(before, "\n"), "so far")
	for range 2 {
		testclient.CreateTopic(t, c, "more", 1)
		require.NoError(t, kadm.NewClient(testclient.New(t, addr)).CommitAllOffsets(t.Context(), "other", offsets))
		_, err = admin.DeleteTopics(t.Context(), "empty")
		require.NoError(t, err)
		testclient.ProduceRange(t, testclient.New(t, addr), "orders", 50, 60)
		mustPost(t, b, "/clock", `{"advanceMs":3600000}`)
		startedAt := time.Now()
		mustPost(t, b, "/restore", "{}")
		t.Logf("restored in %s", time.Since(startedAt))
		require.Equal(t, before, dumpBrokerState(t, addr))
	}
}

// To running producers and consumers, a restore looks like topic deletion and recreation.
func TestClientsResumeAfterRestore(t *testing.T) {
	t.Parallel()
	b := startWithTestAPI(t)
	addr := b.Endpoints()[0].Address()
	admin := testclient.New(t, addr)
	testclient.CreateTopic(t, admin, "orders", 1)
	testclient.ProduceRange(t, admin, "orders", 0, 3)
	mustPost(t, b, "/snapshot", "")
	ctx, cancel := context.WithCancel(t.Context())
	var producing sync.WaitGroup
	for i := range 3 {
		producing.Go(func() {
			for ctx.Err() == nil {
				c, err := kgo.NewClient(
					kgo.SeedBrokers(addr), kgo.AllowAutoTopicCreation(), kgo.MetadataMinAge(10*time.Millisecond),
				)
				if err != nil {
					t.Error(err)
					return
				}
				for ctx.Err() == nil &&
					c.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: fmt.Append(nil, "of ", i)}).
						FirstErr() == nil {
				}
				c.Close()
			}
		})
	}
	for range 20 {
		mustPost(t, b, "/restore", "")
		got := dumpRecords(t, addr, kgo.ReadUncommitted(), kadm.Offset{Topic: "orders"}, 4)
		for i := range 3 {
			require.Contains(t, got[i], fmt.Sprint("value ", i))
		}
		require.Contains(t, got[3], "of ", "producers must resume")
	}
	cancel()
	producing.Wait()
}

func TestRestorePreservesRecordAgeForRetention(t *testing.T) {
	t.Parallel()
	b := startWithTestAPI(t)
	c := testclient.New(t, b.Endpoints()[0].Address())
	admin := kadm.NewClient(c)
	testclient.CreateTopic(t, c, "orders", 1)
	testclient.ProduceRange(t, c, "orders", 0, 3)
	mustPost(t, b, "/snapshot", "")
	mustPost(t, b, "/clock", `{"advanceMs":691200000}`) // Eight days; retention is seven.
	mustPost(t, b, "/restore", "")
	short := "60000"
	_, err := admin.CreateTopic(t.Context(), 1, 1, map[string]*string{"retention.ms": &short}, "short")
	require.NoError(t, err)
	start := func(topic string) int64 {
		starts, err := admin.ListStartOffsets(t.Context(), topic)
		require.NoError(t, err)
		at, _ := starts.Lookup(topic, 0)
		return at.Offset
	}
	// Once the second record is deleted, the first retention pass has covered all topics.
	for round := range int64(2) {
		require.NoError(t,
			testclient.New(t, b.Endpoints()[0].Address()).ProduceSync(t.Context(),
				&kgo.Record{Topic: "short"}).FirstErr())
		mustPost(t, b, "/clock", `{"advanceMs":3600000}`)
		require.Eventually(t, func() bool { return start("short") == round+1 }, 30*time.Second, 10*time.Millisecond)
	}
	require.Zero(t, start("orders"))
}

func TestSnapshotPreconditionFailuresReturnConflict(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	b := startWithTestAPI(t, "queued.max.request.bytes=100000", "socket.request.max.bytes=100000")
	addr := b.Endpoints()[0].Address()
	requireConflict := func(path, body, wantErr string) {
		t.Helper()
		status, response := callTestAPI(t, b, http.MethodPost, path, body)
		require.Equal(t, http.StatusConflict, status, response)
		require.Contains(t, response, wantErr)
	}
	requireConflict("/restore", `{"name":"shop"}`, `snapshot "shop" not found`)
	for i := range 6 { // Empty snapshots also count toward the memory limit.
		mustPost(t, b, "/snapshot", fmt.Sprintf(`{"name":"%d"}`, i))
	}
	requireConflict("/snapshot", `{"name":"6"}`, "bytes but only")
	status, _ := callTestAPI(t, b, http.MethodDelete, "/snapshot", "")
	require.Equal(t, http.StatusNoContent, status)
	c := testclient.New(t, addr)
	testclient.CreateTopic(t, c, "orders", 1)
	large := make([]byte, 60_000) // Random data does not compress.
	_, _ = rand.Read(large)
	require.NoError(t, c.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: large}).FirstErr())
	mustPost(t, b, "/snapshot", `{"name":"one"}`)
	mustPost(t, b, "/snapshot", `{"name":"one"}`)
	requireConflict("/snapshot", `{"name":"another"}`, "bytes but only")
	status, _ = callTestAPI(t, b, http.MethodDelete, "/snapshot", "")
	require.Equal(t, http.StatusNoContent, status)
	requireConflict("/restore", `{"name":"one"}`, "not found")
	mustPost(t, b, "/snapshot", `{"name":"another"}`)

	shop, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.TransactionalID("shop"), kgo.DefaultProduceTopic("orders"))
	require.NoError(t, err)
	t.Cleanup(shop.Close)
	require.NoError(t, shop.BeginTransaction())
	require.NoError(t, shop.ProduceSync(t.Context(), kgo.StringRecord("x")).FirstErr())
	requireConflict("/snapshot", "", "orders-0 has an open transaction at offset 1")
	require.NoError(t, shop.EndTransaction(t.Context(), kgo.TryCommit))
	mustPost(t, b, "/snapshot", `{"name":"another"}`)
	status, _ = callTestAPI(t, b, http.MethodPost, "/snapshot", `{"nam":"another"}`)
	require.Equal(t, http.StatusBadRequest, status)
}

func TestSnapshotRequiresSingleBroker(t *testing.T) {
	t.Parallel()
	nodes := starter().StartWithSingleController(t, 2, "minikafka.http.listeners=127.0.0.1:0", enableTestAPI)
	status, response := callTestAPI(t, nodes.Node(1).Broker, http.MethodPost, "/snapshot", "")
	require.Equal(t, http.StatusConflict, status)
	require.Contains(t, response, "this cluster has 2 brokers")
}
