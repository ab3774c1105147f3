package faults

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/vfstest"
)

// replicaLogDirs returns the log directories of the current and future replica of a topic's
// partition 0.
func replicaLogDirs(t *testing.T, c *kgo.Client, topic string) (current, future string) {
	t.Helper()
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.Topics = []kmsg.DescribeLogDirsRequestTopic{{Topic: topic, Partitions: []int32{0}}}
	resp, err := c.Broker(1).Request(t.Context(), req)
	require.NoError(t, err)
	for _, d := range resp.(*kmsg.DescribeLogDirsResponse).Dirs {
		for _, found := range d.Topics {
			if found.Partitions[0].IsFuture {
				future = d.Dir
			} else {
				current = d.Dir
			}
		}
	}
	return current, future
}

func alterReplicaLogDirs(t *testing.T, c *kgo.Client, dir string, topics ...string) {
	t.Helper()
	req := kmsg.NewPtrAlterReplicaLogDirsRequest()
	to := kmsg.AlterReplicaLogDirsRequestDir{Dir: dir}
	for _, topic := range topics {
		to.Topics = append(to.Topics, kmsg.AlterReplicaLogDirsRequestDirTopic{Topic: topic, Partitions: []int32{0}})
	}
	req.Dirs = append(req.Dirs, to)
	resp, err := c.Broker(1).Request(t.Context(), req)
	require.NoError(t, err)
	for _, found := range resp.(*kmsg.AlterReplicaLogDirsResponse).Topics {
		require.Zero(t, found.Partitions[0].ErrorCode, found.Topic)
	}
}

// While replicas move between log directories, one topic receives plain records and another
// receives transactions, a third of them aborted. Consumers must see each committed record once and
// in order.
func TestAlterReplicaLogDirsIsTransparentToClients(t *testing.T) {
	b, err := testcluster.TryStartOnFS(t, vfstest.NewMem(), "log.dirs=/a,/b")
	require.NoError(t, err)
	addr := b.Endpoints()[0].Address()
	admin := testclient.New(t, addr)
	running, stop := context.WithCancel(t.Context())
	defer stop()
	topics := []string{"single", "transactions"}
	var clients sync.WaitGroup
	for i, write := range []func(context.Context, *testing.T, string, string) int{
		produceNonTransactional, produceTransactional,
	} {
		sent := new(atomic.Int64)
		sent.Store(math.MaxInt64)
		clients.Go(func() { sent.Store(int64(write(running, t, addr, topics[i]))) })
		clients.Go(func() { consumeInOrder(t, addr, topics[i], sent) })
	}
	for _, topic := range topics {
		require.Eventually(t, func() bool { current, _ := replicaLogDirs(t, admin, topic); return current != "" },
			time.Minute, 10*time.Millisecond)
	}
	for i := range 8 {
		dir, err := filepath.Abs([]string{"/a", "/b"}[i%2]) // The broker reports absolute paths.
		require.NoError(t, err)
		alterReplicaLogDirs(t, admin, dir, topics...)
		for _, topic := range topics {
			require.Eventually(t, func() bool {
				current, future := replicaLogDirs(t, admin, topic)
				return current == dir && future == ""
			}, 20*time.Second, 2*time.Millisecond)
		}
	}
	stop()
	clients.Wait()
}

func produceNonTransactional(running context.Context, t *testing.T, addr, topic string) (sent int) {
	c := testclient.New(t, addr)
	for ; running.Err() == nil; sent++ {
		err := c.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: fmt.Append(nil, sent)}).FirstErr()
		if err != nil {
			t.Errorf("record %d: %v", sent, err)
			return sent
		}
	}
	return sent
}

// produceTransactional produces numbered records in transactions and returns the number committed.
func produceTransactional(running context.Context, t *testing.T, addr, topic string) (committed int) {
	c, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.TransactionalID("mover"), kgo.AllowAutoTopicCreation())
	if err != nil {
		t.Error(err)
		return 0
	}
	defer c.Close()
	for n := 0; running.Err() == nil; n++ {
		end, value := kgo.TryCommit, committed
		if n%3 == 2 {
			end = kgo.TryAbort
		}
		err := c.BeginTransaction()
		for i := range 3 {
			err = errors.Join(
				err, c.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: fmt.Append(nil, value+i)}).FirstErr(),
			)
		}
		if err = errors.Join(err, c.EndTransaction(t.Context(), end)); err != nil {
			t.Errorf("transaction %d: %v", n, err)
			return committed
		}
		if end == kgo.TryCommit {
			committed += 3
		}
	}
	return committed
}

// consumeInOrder consumes until it has read count records, and checks their order. count is set
// when the producer finishes.
func consumeInOrder(t *testing.T, addr, topic string, count *atomic.Int64) {
	c, err := kgo.NewClient(
		kgo.SeedBrokers(addr),
		kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
	)
	if err != nil {
		t.Error(err)
		return
	}
	defer c.Close()
	for next := 0; int64(next) < count.Load(); {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		fetches := c.PollFetches(ctx)
		cancel()
		if err := fetches.Err(); err != nil && !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("reading %s: %v", topic, err)
			return
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if string(r.Value) != strconv.Itoa(next) {
				t.Errorf("%s at offset %d: got %s, want %d", topic, r.Offset, r.Value, next)
			}
			next++
		})
	}
}

// One log exists on disk from before the restart; the other has not been created yet.
func TestDescribeLogDirsIncludesUnopenedLogs(t *testing.T) {
	disk := vfstest.NewMem()
	b, err := testcluster.TryStartOnFS(t, disk, "log.dirs=/a")
	require.NoError(t, err)
	testclient.CreateTopic(t, testclient.New(t, b.Endpoints()[0].Address()), "old", testPartitions)
	produceToAllPartitions(t, b, "old", "of some size")
	require.NoError(t, b.Stop(t.Context()))

	b, err = testcluster.TryStartOnFS(t, disk, "log.dirs=/a")
	require.NoError(t, err)
	c := testclient.New(t, b.Endpoints()[0].Address())
	testclient.CreateTopic(t, c, "new", 1)
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.Topics = []kmsg.DescribeLogDirsRequestTopic{
		{Topic: "old", Partitions: []int32{1, 77}},
		{Topic: "new", Partitions: []int32{0}},
		{Topic: "none", Partitions: []int32{0}},
	}
	resp, err := c.Broker(1).Request(t.Context(), req)
	require.NoError(t, err)
	sizes := map[string]int64{}
	for _, topic := range resp.(*kmsg.DescribeLogDirsResponse).Dirs[0].Topics {
		for _, p := range topic.Partitions {
			sizes[fmt.Sprint(topic.Topic, "-", p.Partition)] = p.Size
		}
	}
	require.Len(t, sizes, 2)
	require.Positive(t, sizes["old-1"])
	require.Contains(t, sizes, "new-0")
}
