//go:build kafka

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

// transactions has each broker coordinate transactions on partitions that both lead. New producers have their partitions
// added by whom they write to; old ones add them, and are held against their transaction.
func (c *cluster) transactions() {
	c.t.Helper()
	groups := [2]string{c.groupAt(c.nodes[0], "copier"), c.groupAt(c.nodes[1], "copier")}
	for i, n := range c.nodes {
		for _, age := range []struct {
			name string
			opts []kgo.Opt
		}{{"new", nil}, {"old", []kgo.Opt{kgo.MaxVersions(kversion.V3_6_0())}}} {
			start, id := time.Now(), c.transactionalIDAt(n, age.name)
			c.writeTransactions(id, age.opts)
			c.copyInTransaction(id, groups[i], age.opts)
			c.copyInTransaction(id, groups[1-i], age.opts)
			c.t.Logf("transactions of a producer that is %s, coordinated by %s: %v", age.name, n.kind, time.Since(start).Round(time.Millisecond))
		}
	}
}

func (c *cluster) transactionalIDAt(n *node, prefix string) (id string) {
	c.t.Helper()
	require.Eventually(c.t, func() bool {
		for i := range 20 {
			ctx, cancel := c.within()
			id = fmt.Sprint(prefix, "-", i)
			at := c.admin.FindTxnCoordinators(ctx, id)
			cancel()
			if at[id].Err == nil && at[id].NodeID == n.id {
				return true
			}
		}
		return false
	}, patience, 50*time.Millisecond, "a transactional id of %s", n.kind)
	return id
}

func onBoth(topic, value string) []*kgo.Record {
	return []*kgo.Record{{Topic: topic, Value: []byte(value)}, {Topic: topic, Partition: 1, Value: []byte(value)}}
}

// leaveOpen begins two transactions at each of the coordinators, for faults to meet. end commits one of each and aborts the other.
func (c *cluster) leaveOpen() (end func()) {
	c.t.Helper()
	c.create(c.nodes[0], "open", "2", []int32{1, 2}, []int32{2, 1})
	ctx, cancel := c.within()
	defer cancel()
	commits := map[*kgo.Client]kgo.TransactionEndTry{}
	var want []string
	for _, n := range c.nodes {
		for _, commit := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
			id := c.transactionalIDAt(n, fmt.Sprint("open-", commit))
			cl := c.client(kgo.TransactionalID(id), kgo.TransactionTimeout(15*time.Minute))
			require.NoError(c.t, cl.BeginTransaction())
			require.NoError(c.t, cl.ProduceSync(ctx, onBoth("open", id)...).FirstErr(), id)
			if commits[cl] = commit; commit {
				want = append(want, id)
			}
		}
	}
	return func() {
		ctx, cancel := c.within()
		defer cancel()
		for cl, commit := range commits {
			require.NoError(c.t, cl.EndTransaction(ctx, commit))
		}
		for p := range int32(2) {
			require.Equal(c.t, want, c.committed(ctx, "open", p))
		}
	}
}

// writeTransactions commits every second one.
func (c *cluster) writeTransactions(id string, opts []kgo.Opt) {
	c.t.Helper()
	ctx, cancel := c.within()
	defer cancel()
	cl := c.client(append(slices.Clone(opts), kgo.TransactionalID(id))...)
	defer cl.Close()
	var want []string
	for i := range 6 {
		value, commit := fmt.Sprint(id, " ", i), i%2 == 0
		require.NoError(c.t, cl.BeginTransaction())
		require.NoError(c.t, cl.ProduceSync(ctx, onBoth("in", value)...).FirstErr(), value)
		require.NoError(c.t, cl.EndTransaction(ctx, kgo.TransactionEndTry(commit)), value)
		if commit {
			want = append(want, value)
		}
	}
	for p := range int32(2) {
		got := c.committed(ctx, "in", p)
		require.Equal(c.t, want, got[max(0, len(got)-len(want)):])
	}
}

// committed are the values of a partition up to its end, when no transaction is open there.
func (c *cluster) committed(ctx context.Context, topic string, partition int32) (values []string) {
	c.t.Helper()
	require.Eventually(c.t, func() bool {
		return c.offset(ctx, c.admin.ListCommittedOffsets, topic, partition) == c.offset(ctx, c.admin.ListEndOffsets, topic, partition)
	}, patience, 10*time.Millisecond, "a transaction is open on %s-%d", topic, partition)
	end := c.offset(ctx, c.admin.ListEndOffsets, topic, partition)
	cl := c.client(kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(),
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

// copyInTransaction copies what a group has not read yet, with its offsets.
func (c *cluster) copyInTransaction(id, group string, opts []kgo.Opt) {
	c.t.Helper()
	ctx, cancel := c.within()
	defer cancel()
	before := len(c.committed(ctx, "out", 0))
	s, err := kgo.NewGroupTransactSession(append(slices.Clone(opts), kgo.SeedBrokers(c.nodes[0].Addr), kgo.TransactionalID(id),
		kgo.ConsumerGroup(group), kgo.ConsumeTopics("in"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))...)
	require.NoError(c.t, err)
	defer s.Close()
	copied := 0
	for _, commit := range []bool{false, true} {
		fetches := s.PollFetches(ctx)
		require.NoError(c.t, fetches.Err())
		require.NoError(c.t, s.Begin())
		require.NoError(c.t, s.ProduceSync(ctx, onBoth("out", fmt.Sprint(id, " ", commit))...).FirstErr())
		committed, err := s.End(ctx, kgo.TransactionEndTry(commit))
		require.NoError(c.t, err)
		require.Equal(c.t, commit, committed)
		if commit {
			copied = fetches.NumRecords()
		}
	}
	require.Positive(c.t, copied)
	require.Len(c.t, c.committed(ctx, "out", 0), before+1)
	require.Eventually(c.t, func() bool { // the group's marker may come last
		offsets, err := c.admin.FetchOffsets(ctx, group)
		return err == nil && len(offsets.Offsets()) > 0
	}, patience, 10*time.Millisecond, "%s has offsets", group)
}
