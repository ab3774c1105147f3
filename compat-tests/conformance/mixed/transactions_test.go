package mixed

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"
)

// checkTransactions runs transactions through each broker's coordinator on partitions led by both
// brokers. It covers new clients, whose partitions the leader adds implicitly (KIP-890), and old
// clients, whose explicit AddPartitionsToTxn the leader verifies.
func (c *cluster) checkTransactions() {
	c.t.Helper()
	groups := [2]string{c.findGroupCoordinatedBy(c.nodes[0], "copier"), c.findGroupCoordinatedBy(c.nodes[1], "copier")}
	for i, n := range c.nodes {
		for _, version := range []struct {
			name string
			opts []kgo.Opt
		}{{"new", nil}, {"old", []kgo.Opt{kgo.MaxVersions(kversion.V3_6_0())}}} {
			start, id := time.Now(), c.findTxnIDCoordinatedBy(n, version.name)
			c.writeTransactions(id, version.opts)
			c.consumeTransformProduce(id, groups[i], version.opts)
			c.consumeTransformProduce(id, groups[1-i], version.opts)
			c.t.Logf("transactions of %s client coordinated by %s: %v",
				version.name, n.Implementation, time.Since(start).Round(time.Millisecond))
		}
	}
}

func (c *cluster) findTxnIDCoordinatedBy(n *node, prefix string) (id string) {
	c.t.Helper()
	require.Eventually(c.t, func() bool {
		for i := range 20 {
			ctx, cancel := c.timeoutContext()
			id = fmt.Sprint(prefix, "-", i)
			coordinators := c.admin.FindTxnCoordinators(ctx, id)
			cancel()
			if coordinators[id].Err == nil && coordinators[id].NodeID == n.ID {
				return true
			}
		}
		return false
	}, waitTimeout, 50*time.Millisecond, "no transactional ID is coordinated by %s", n.Implementation)
	return id
}

func recordsForBothPartitions(topic, value string) []*kgo.Record {
	return []*kgo.Record{{Topic: topic, Value: []byte(value)}, {Topic: topic, Partition: 1, Value: []byte(value)}}
}

// beginOpenTransactions begins two transactions per coordinator that stay open during faults.
// finish commits one of each pair and aborts the other.
func (c *cluster) beginOpenTransactions() (finish func()) {
	c.t.Helper()
	c.createTopic(c.nodes[0], "open", "2", []int32{1, 2}, []int32{2, 1})
	ctx, cancel := c.timeoutContext()
	defer cancel()
	commits := map[*kgo.Client]kgo.TransactionEndTry{}
	var want []string
	for _, n := range c.nodes {
		for _, commit := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
			id := c.findTxnIDCoordinatedBy(n, fmt.Sprint("open-", commit))
			cl := c.Client(kgo.TransactionalID(id), kgo.TransactionTimeout(15*time.Minute))
			require.NoError(c.t, cl.BeginTransaction())
			require.NoError(c.t, cl.ProduceSync(ctx, recordsForBothPartitions("open", id)...).FirstErr(), id)
			if commits[cl] = commit; commit {
				want = append(want, id)
			}
		}
	}
	return func() {
		ctx, cancel := c.timeoutContext()
		defer cancel()
		for cl, commit := range commits {
			require.NoError(c.t, cl.EndTransaction(ctx, commit))
		}
		for p := range int32(2) {
			require.Equal(c.t, want, c.readCommitted(ctx, "open", p))
		}
	}
}

// writeTransactions alternately commits and aborts transactions and verifies the visible records.
func (c *cluster) writeTransactions(id string, opts []kgo.Opt) {
	c.t.Helper()
	ctx, cancel := c.timeoutContext()
	defer cancel()
	cl := c.Client(append(slices.Clone(opts), kgo.TransactionalID(id))...)
	defer cl.Close()
	var want []string
	for i := range 6 {
		value, commit := fmt.Sprint(id, " ", i), i%2 == 0
		require.NoError(c.t, cl.BeginTransaction())
		require.NoError(c.t, cl.ProduceSync(ctx, recordsForBothPartitions("in", value)...).FirstErr(), value)
		require.NoError(c.t, cl.EndTransaction(ctx, kgo.TransactionEndTry(commit)), value)
		if commit {
			want = append(want, value)
		}
	}
	for p := range int32(2) {
		got := c.readCommitted(ctx, "in", p)
		require.Equal(c.t, want, got[max(0, len(got)-len(want)):])
	}
}

// readCommitted waits until no transaction is open in a partition and returns its committed values.
func (c *cluster) readCommitted(ctx context.Context, topic string, partition int32) (values []string) {
	c.t.Helper()
	require.Eventually(c.t, func() bool {
		return c.listOffset(
			ctx, c.admin.ListCommittedOffsets, topic, partition,
		) == c.listOffset(ctx, c.admin.ListEndOffsets, topic, partition)
	}, waitTimeout, 10*time.Millisecond, "a transaction is open on %s-%d", topic, partition)
	end := c.listOffset(ctx, c.admin.ListEndOffsets, topic, partition)
	cl := c.Client(kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {partition: kgo.NewOffset().AtStart()}}))
	defer cl.Close()
	for next := int64(0); next < end; {
		fetches := cl.PollFetches(ctx)
		require.NoError(c.t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			next = r.Offset + 1
			if !r.Attrs.IsControl() {
				values = append(values, string(r.Value))
			}
		})
	}
	return values
}

// consumeTransformProduce consumes as group and produces in a transaction with the consumed
// offsets, first aborting and then committing.
func (c *cluster) consumeTransformProduce(id, group string, opts []kgo.Opt) {
	c.t.Helper()
	ctx, cancel := c.timeoutContext()
	defer cancel()
	before := len(c.readCommitted(ctx, "out", 0))
	s, err := kgo.NewGroupTransactSession(
		append(slices.Clone(opts), kgo.SeedBrokers(c.nodes[0].Addr), kgo.TransactionalID(id),
			kgo.ConsumerGroup(group), kgo.ConsumeTopics("in"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))...)
	require.NoError(c.t, err)
	defer s.Close()
	copied := 0
	for _, commit := range []bool{false, true} {
		fetches := s.PollFetches(ctx)
		require.NoError(c.t, fetches.Err())
		require.NoError(c.t, s.Begin())
		require.NoError(c.t,
			s.ProduceSync(ctx, recordsForBothPartitions("out", fmt.Sprint(id, " ", commit))...).FirstErr())
		committed, err := s.End(ctx, kgo.TransactionEndTry(commit))
		require.NoError(c.t, err)
		require.Equal(c.t, commit, committed)
		if commit {
			copied = fetches.NumRecords()
		}
	}
	require.Positive(c.t, copied)
	require.Len(c.t, c.readCommitted(ctx, "out", 0), before+1)
	require.Eventually(c.t, func() bool { // The marker in __consumer_offsets may be written last.
		offsets, err := c.admin.FetchOffsets(ctx, group)
		return err == nil && len(offsets.Offsets()) > 0
	}, waitTimeout, 10*time.Millisecond, "group %s has no committed offsets", group)
}
