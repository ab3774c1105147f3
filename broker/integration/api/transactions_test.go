package api

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/vfstest"
)

// Clients older than Kafka 4.0 send AddOffsetsToTxn first. The broker verifies that with the
// transaction coordinator unless verification is disabled.
func TestConsecutiveTransactionsCommitOffsets(t *testing.T) {
	t.Parallel()
	for _, verify := range []bool{true, false} {
		t.Run(fmt.Sprintf("verification=%v", verify), func(t *testing.T) {
			b := starter().Start(t, fmt.Sprintf("transaction.partition.verification.enable=%v", verify))
			c := newKafka38Client(t, b.Addr)
			testclient.CreateTopic(t, c, "new", 1)
			id, epoch, err := c.ProducerID(t.Context())
			require.NoError(t, err)
			for offset := range int64(3) {
				add := &kmsg.AddOffsetsToTxnRequest{
					TransactionalID: "id",
					ProducerID:      id,
					ProducerEpoch:   epoch,
					Group:           "g",
				}
				added, err := add.RequestWith(t.Context(), c)
				require.NoError(t, err)
				require.Zero(t, added.ErrorCode)
				commit := kmsg.NewPtrTxnOffsetCommitRequest()
				commit.TransactionalID, commit.ProducerID, commit.ProducerEpoch, commit.Group = "id", id, epoch, "g"
				commit.Topics = []kmsg.TxnOffsetCommitRequestTopic{{
					Topic:      "new",
					Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset}},
				}}
				committed, err := commit.RequestWith(t.Context(), c)
				require.NoError(t, err)
				require.Zero(t, committed.Topics[0].Partitions[0].ErrorCode, "transaction %d", offset)
				end := &kmsg.EndTxnRequest{TransactionalID: "id", ProducerID: id, ProducerEpoch: epoch, Commit: true}
				ended, err := end.RequestWith(t.Context(), c)
				require.NoError(t, err)
				require.Zero(t, ended.ErrorCode)
				require.Eventually(t, func() bool { return committedOffset(t, c) == offset }, time.Minute,
					time.Millisecond)
			}
		})
	}
}

// A disk fails between a transaction's writes and its commit. read_committed consumers of
// partitions on the other disk must not be blocked.
func TestTransactionCommitsOnHealthyPartitionsAfterDiskFailure(t *testing.T) {
	t.Parallel()
	const partitions = 8
	mem := vfstest.NewMem()
	broken := atomic.Pointer[string]{}
	addr := startOnFS(t, vfstest.Faulty(mem, func(op vfstest.Op, path string, _ int) error {
		if dir := broken.Load(); dir != nil && op == vfstest.OpWrite && strings.HasPrefix(path, *dir) {
			return errors.New("injected disk failure")
		}
		return nil
	}), "log.dirs=/d1,/d2", "metadata.log.dir=/m", "transaction.state.log.num.partitions=1")
	testclient.CreateTopic(t, testclient.New(t, addr), "t", partitions)
	c, err := kgo.NewClient(
		kgo.SeedBrokers(addr), kgo.TransactionalID("id"), kgo.RecordPartitioner(kgo.ManualPartitioner()),
	)
	require.NoError(t, err)
	t.Cleanup(c.Close)
	require.NoError(t, c.BeginTransaction())
	for p := range int32(partitions) {
		require.NoError(t,
			c.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Partition: p, Value: []byte("x")}).FirstErr())
	}
	healthy, bad := "/d1", "/d2"
	if _, err := mem.Stat("/d1/__transaction_state-0"); err != nil {
		healthy, bad = bad, healthy
	}
	online, first := []int32{}, int32(partitions)
	for p := range int32(partitions) {
		if _, err := mem.Stat(fmt.Sprintf("%s/t-%d", healthy, p)); err == nil {
			online = append(online, p)
		} else {
			first = min(first, p)
		}
	}
	require.Greater(t, online[len(online)-1], first, "precondition: a healthy partition must come after a failed one")
	broken.Store(&bad)
	require.NoError(t, c.EndTransaction(t.Context(), kgo.TryCommit))
	for _, p := range online {
		require.Eventually(t, func() bool { return lastStableOffset(t, c, "t", p) == 2 }, time.Minute,
			time.Millisecond, "partition %d", p)
	}
}

func lastStableOffset(t *testing.T, c *kgo.Client, topic string, partition int32) int64 {
	t.Helper()
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID, req.IsolationLevel = -1, 1
	entry := kmsg.NewListOffsetsRequestTopicPartition()
	entry.Partition, entry.Timestamp = partition, -1
	req.Topics = []kmsg.ListOffsetsRequestTopic{{
		Topic:      topic,
		Partitions: []kmsg.ListOffsetsRequestTopicPartition{entry},
	}}
	resp, err := req.RequestWith(t.Context(), c)
	require.NoError(t, err)
	return resp.Topics[0].Partitions[0].Offset
}
