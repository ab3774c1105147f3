package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/brokerproc"
)

// fate is what a producer knows of its transaction.
type fate int

const (
	unknown fate = iota
	committed
	aborted
)

// transactor writes the transaction's name to every partition in each transaction.
type transactor struct {
	id     string
	addrs  []string
	client *kgo.Client
	fates  map[string]fate
	pause  time.Duration // the longest transaction
}

// soon is the pause of clients that measure the brokers, and not their own patience.
func soon(int) time.Duration { return 100 * time.Millisecond }

func (p *transactor) run(ctx context.Context, t *testing.T) {
	t.Helper()
	for n := 0; ctx.Err() == nil; n++ {
		if p.client == nil {
			p.client = newClient(t, p.addrs, kgo.TransactionalID(p.id), kgo.RetryBackoffFn(soon))
		}
		name, start := fmt.Sprint(p.id, "-", n), time.Now()
		var err error
		p.fates[name], err = p.transaction(context.WithoutCancel(ctx), name, n%4 != 0)
		p.pause = max(p.pause, time.Since(start))
		if p.fates[name] == unknown {
			t.Logf("%s: %v", name, err)
			p.client.Close()
			p.client = nil // the next one of this id ends what is open
		}
	}
}

func (p *transactor) transaction(ctx context.Context, name string, commit bool) (fate, error) {
	if err := p.client.BeginTransaction(); err != nil {
		return unknown, fmt.Errorf("beginning: %w", err)
	}
	var records []*kgo.Record
	for partition := range int32(partitions) {
		records = append(records, &kgo.Record{Topic: "t", Partition: partition, Value: []byte(name)})
	}
	written := p.client.ProduceSync(ctx, records...).FirstErr()
	commit = commit && written == nil
	switch err := p.client.EndTransaction(ctx, kgo.TransactionEndTry(commit)); {
	case err != nil:
		return unknown, fmt.Errorf("ending (commit: %v): %w", commit, errors.Join(written, err))
	case commit:
		return committed, nil
	}
	return aborted, nil
}

func TestTransactionsAreWholeWhileBrokersFail(t *testing.T) {
	random := randomFaults(t, 1)
	nodes := brokerproc.StartCluster(t, 3, "transaction.state.log.num.partitions=6")
	addrs := []string{nodes[0].Addr, nodes[1].Addr, nodes[2].Addr}
	admin := kadm.NewClient(newClient(t, addrs))
	minISR := "2"
	_, err := admin.CreateTopic(t.Context(), partitions, 3, map[string]*string{"min.insync.replicas": &minISR}, "t")
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var running sync.WaitGroup
	producers := make([]*transactor, 4)
	for i := range producers {
		producers[i] = &transactor{id: fmt.Sprint("producer-", i), addrs: addrs, fates: map[string]fate{}}
		running.Go(func() { producers[i].run(ctx, t) })
	}
	for i := range *faults {
		awaitISR(t, admin)
		start := time.Now()
		all[i%len(all)].do(t, nodes[1+random.IntN(2)], func() {}) // the first is the only controller
		t.Logf("%s: %v", all[i%len(all)].name, time.Since(start).Round(time.Millisecond))
	}
	awaitISR(t, admin)
	stop()
	running.Wait()
	// A last transaction of each ends what its producer left open.
	for _, p := range producers {
		p.client = newClient(t, addrs, kgo.TransactionalID(p.id))
		last := p.id + "-last"
		p.fates[last], err = p.transaction(t.Context(), last, true)
		require.Equal(t, committed, p.fates[last], "%s: %v", last, err)
	}
	var seen [partitions]map[string]int
	for partition := range seen {
		seen[partition] = readCommitted(t, addrs, admin, int32(partition))
	}
	counts := map[fate]int{}
	for _, p := range producers {
		for name, f := range p.fates {
			counts[f]++
			for partition := range seen {
				require.Equal(t, seen[0][name], seen[partition][name], "%s is whole, in partition %d", name, partition)
			}
			switch f {
			case committed:
				require.Equal(t, 1, seen[0][name], "%s was committed", name)
			case aborted:
				require.Zero(t, seen[0][name], "%s was aborted", name)
			case unknown:
				require.LessOrEqual(t, seen[0][name], 1, name)
			}
		}
		t.Logf("%s: the longest transaction took %v", p.id, p.pause.Round(time.Millisecond))
	}
	t.Logf("%d transactions committed, %d aborted, %d of which the producer does not know", counts[committed], counts[aborted], counts[unknown])
}

// readCommitted counts a partition's values up to its end: no transaction may be open for ever.
func readCommitted(t *testing.T, addrs []string, admin *kadm.Client, partition int32) map[string]int {
	t.Helper()
	end := int64(-1)
	require.Eventually(t, func() bool {
		ends, err := admin.ListEndOffsets(t.Context(), "t")
		stable, stableErr := admin.ListCommittedOffsets(t.Context(), "t")
		last, ok := ends.Lookup("t", partition)
		lastStable, stableOK := stable.Lookup("t", partition)
		end = last.Offset
		return err == nil && stableErr == nil && ok && stableOK && end > 0 && lastStable.Offset == end
	}, time.Minute, 50*time.Millisecond, "a transaction is open in partition %d", partition)
	c := newClient(t, addrs, kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {partition: kgo.NewOffset().AtStart()}}))
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	seen := map[string]int{}
	for next := int64(0); next < end; {
		fetches := c.PollFetches(ctx)
		require.NoError(t, ctx.Err(), "partition %d is read up to %d of %d", partition, next, end)
		fetches.EachRecord(func(r *kgo.Record) {
			next = r.Offset + 1
			if !r.Attrs.IsControl() {
				seen[string(r.Value)]++
			}
		})
	}
	return seen
}
