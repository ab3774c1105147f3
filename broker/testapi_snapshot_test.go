package broker_test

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
	"minikafka/brokertest"
)

func forSnapshots(t *testing.T, properties ...string) *broker.Broker {
	t.Helper()
	return startHTTP(t, broker.Options{}, append(properties, "minikafka.http.listeners=127.0.0.1:0", forTests)...)
}

func post(t *testing.T, b *broker.Broker, path, body string) string {
	t.Helper()
	status, answer := askForTests(t, b, http.MethodPost, path, body)
	require.Less(t, status, 300, answer)
	return answer
}

// everything is what clients find: topics and their configurations, all records, and the offsets of groups.
func everything(t *testing.T, addr string) (all []string) {
	t.Helper()
	admin := kadm.NewClient(client(t, addr))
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
			all = append(all, records(t, addr, isolation, start, end.Offset)...)
		}
	}
	groups, err := admin.ListGroups(ctx)
	require.NoError(t, err)
	for _, g := range groups.Sorted() {
		offsets, err := admin.FetchOffsets(ctx, g.Group)
		require.NoError(t, err)
		for _, o := range offsets.Sorted() {
			all = append(all, fmt.Sprint(g.Group, " ", g.State, " ", o.Topic, " ", o.Partition, " ", o.At, " ", o.LeaderEpoch, " ", o.Metadata))
		}
	}
	return all
}

// records reads a partition to its end, which a control record may be.
func records(t *testing.T, addr string, isolation kgo.IsolationLevel, from kadm.Offset, end int64) (list []string) {
	t.Helper()
	c, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.FetchIsolationLevel(isolation), kgo.KeepControlRecords(),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{from.Topic: {from.Partition: kgo.NewOffset().At(from.At)}}))
	require.NoError(t, err)
	defer c.Close()
	for next := from.At; next < end; {
		fetches := c.PollFetches(t.Context())
		require.NoError(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			next = r.Offset + 1
			list = append(list, fmt.Sprint(r.Offset, " ", r.Timestamp.UnixMilli(), " ", string(r.Key), " ", string(r.Value), " ", r.Headers, " ", r.ProducerID, " ", r.Attrs))
		})
	}
	return list
}

func TestARestoredBrokerIsAsItWas(t *testing.T) {
	b := forSnapshots(t)
	addr := b.Endpoints()[0].Address()
	c := client(t, addr)
	admin := kadm.NewClient(c)
	value := func(s string) *string { return &s }
	_, err := admin.CreateTopic(t.Context(), 3, 1, map[string]*string{"retention.ms": value("-1"), "segment.bytes": value("1048576")}, "orders")
	require.NoError(t, err)
	createTopic(t, c, "empty", 2)
	produceAll(t, c, "orders", 0, 50)
	batch := make([]*kgo.Record, 10)
	for i := range batch {
		batch[i] = &kgo.Record{Topic: "orders", Partition: 0, Value: fmt.Append(nil, "together ", i), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte("x")}}}
	}
	manual, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(10*time.Millisecond))
	require.NoError(t, err)
	t.Cleanup(manual.Close)
	require.NoError(t, manual.ProduceSync(t.Context(), batch...).FirstErr())
	ends, err := admin.ListEndOffsets(t.Context(), "orders")
	require.NoError(t, err)
	end, _ := ends.Lookup("orders", 0)
	within := kadm.Offsets{}
	within.AddOffset("orders", 0, end.Offset-5, -1) // in the middle of the batch
	_, err = admin.DeleteRecords(t.Context(), within)
	require.NoError(t, err)

	shop, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.TransactionalID("shop"), kgo.DefaultProduceTopic("orders"))
	require.NoError(t, err)
	t.Cleanup(shop.Close)
	for _, commit := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		require.NoError(t, shop.BeginTransaction())
		require.NoError(t, shop.ProduceSync(t.Context(), kgo.StringRecord(fmt.Sprint("a transaction: ", commit))).FirstErr())
		require.NoError(t, shop.EndTransaction(t.Context(), commit))
	}
	offsets := kadm.Offsets{}
	offsets.Add(kadm.Offset{Topic: "orders", Partition: 1, At: 3, LeaderEpoch: 0, Metadata: "so far"})
	offsets.Add(kadm.Offset{Topic: "empty", Partition: 0, At: 0, LeaderEpoch: -1})
	require.NoError(t, admin.CommitAllOffsets(t.Context(), "billing", offsets))

	require.Contains(t, post(t, b, "/snapshot", ""), `"offsets":2,"topics":4}`)
	before := everything(t, addr)
	require.Contains(t, strings.Join(before, "\n"), "so far")
	for range 2 {
		createTopic(t, c, "more", 1)
		require.NoError(t, kadm.NewClient(client(t, addr)).CommitAllOffsets(t.Context(), "other", offsets))
		_, err = admin.DeleteTopics(t.Context(), "empty")
		require.NoError(t, err)
		produceAll(t, client(t, addr), "orders", 50, 60)
		post(t, b, "/clock", `{"advanceMs":3600000}`)
		began := time.Now()
		post(t, b, "/restore", "{}")
		t.Logf("restored in %s", time.Since(began))
		require.Equal(t, before, everything(t, addr))
	}
}

// Producers and consumers go on while everything is made again under them, as when topics are deleted and created.
func TestClientsGoOnAfterARestore(t *testing.T) {
	b := forSnapshots(t)
	addr := b.Endpoints()[0].Address()
	admin := client(t, addr)
	createTopic(t, admin, "orders", 1)
	produceAll(t, admin, "orders", 0, 3)
	post(t, b, "/snapshot", "")
	ctx, cancel := context.WithCancel(t.Context())
	var producing sync.WaitGroup
	for i := range 3 {
		producing.Go(func() {
			for ctx.Err() == nil {
				c, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.AllowAutoTopicCreation(), kgo.MetadataMinAge(10*time.Millisecond))
				if err != nil {
					t.Error(err)
					return
				}
				for ctx.Err() == nil && c.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: fmt.Append(nil, "of ", i)}).FirstErr() == nil {
				}
				c.Close()
			}
		})
	}
	for range 20 {
		post(t, b, "/restore", "")
		got := records(t, addr, kgo.ReadUncommitted(), kadm.Offset{Topic: "orders"}, 4)
		for i := range 3 {
			require.Contains(t, got[i], fmt.Sprint("value ", i))
		}
		require.Contains(t, got[3], "of ", "producers go on")
	}
	cancel()
	producing.Wait()
}

func TestRestoredRecordsAreAsOldAsInTheSnapshot(t *testing.T) {
	b := forSnapshots(t)
	c := client(t, b.Endpoints()[0].Address())
	admin := kadm.NewClient(c)
	createTopic(t, c, "orders", 1)
	produceAll(t, c, "orders", 0, 3)
	post(t, b, "/snapshot", "")
	post(t, b, "/clock", `{"advanceMs":691200000}`) // eight days, and records are kept for seven
	post(t, b, "/restore", "")
	short := "60000"
	_, err := admin.CreateTopic(t.Context(), 1, 1, map[string]*string{"retention.ms": &short}, "short")
	require.NoError(t, err)
	start := func(topic string) int64 {
		starts, err := admin.ListStartOffsets(t.Context(), topic)
		require.NoError(t, err)
		at, _ := starts.Lookup(topic, 0)
		return at.Offset
	}
	for round := range int64(2) { // once the second record is gone, the round of the first one has seen all topics
		require.NoError(t, client(t, b.Endpoints()[0].Address()).ProduceSync(t.Context(), &kgo.Record{Topic: "short"}).FirstErr())
		post(t, b, "/clock", `{"advanceMs":3600000}`)
		require.Eventually(t, func() bool { return start("short") == round+1 }, 30*time.Second, 10*time.Millisecond)
	}
	require.Zero(t, start("orders"))
}

func TestASnapshotThatCannotBeIsRefused(t *testing.T) {
	b := forSnapshots(t, "queued.max.request.bytes=100000", "socket.request.max.bytes=100000")
	addr := b.Endpoints()[0].Address()
	refused := func(path, body, because string) {
		t.Helper()
		status, answer := askForTests(t, b, http.MethodPost, path, body)
		require.Equal(t, http.StatusConflict, status, answer)
		require.Contains(t, answer, because)
	}
	refused("/restore", `{"name":"shop"}`, `there is no snapshot "shop"`)
	for i := range 6 { // each counts, though there is nothing in it
		post(t, b, "/snapshot", fmt.Sprintf(`{"name":"%d"}`, i))
	}
	refused("/snapshot", `{"name":"6"}`, "bytes, and there is room for")
	status, _ := askForTests(t, b, http.MethodDelete, "/snapshot", "")
	require.Equal(t, http.StatusNoContent, status)
	c := client(t, addr)
	createTopic(t, c, "orders", 1)
	large := make([]byte, 60_000) // no codec makes it smaller
	_, _ = rand.Read(large)
	require.NoError(t, c.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: large}).FirstErr())
	post(t, b, "/snapshot", `{"name":"one"}`)
	post(t, b, "/snapshot", `{"name":"one"}`)
	refused("/snapshot", `{"name":"another"}`, "bytes, and there is room for")
	status, _ = askForTests(t, b, http.MethodDelete, "/snapshot", "")
	require.Equal(t, http.StatusNoContent, status)
	refused("/restore", `{"name":"one"}`, "no snapshot")
	post(t, b, "/snapshot", `{"name":"another"}`)

	shop, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.TransactionalID("shop"), kgo.DefaultProduceTopic("orders"))
	require.NoError(t, err)
	t.Cleanup(shop.Close)
	require.NoError(t, shop.BeginTransaction())
	require.NoError(t, shop.ProduceSync(t.Context(), kgo.StringRecord("x")).FirstErr())
	refused("/snapshot", "", "a transaction is open in orders-0 since offset 1")
	require.NoError(t, shop.EndTransaction(t.Context(), kgo.TryCommit))
	post(t, b, "/snapshot", `{"name":"another"}`)
	status, _ = askForTests(t, b, http.MethodPost, "/snapshot", `{"nam":"another"}`)
	require.Equal(t, http.StatusBadRequest, status)
}

func TestOnlyABrokerThatIsAloneHasSnapshots(t *testing.T) {
	nodes := brokertest.Nodes(t, 2, "minikafka.http.listeners=127.0.0.1:0", forTests)
	status, answer := askForTests(t, nodes.Node(1).Broker, http.MethodPost, "/snapshot", "")
	require.Equal(t, http.StatusConflict, status)
	require.Contains(t, answer, "this cluster has 2 brokers")
}
