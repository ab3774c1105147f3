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

	"minikafka/compat-tests/harness/brokerproc"
)

// txnOutcome is the result of a transaction as observed by its producer.
type txnOutcome int

const (
	unknown txnOutcome = iota
	committed
	aborted
)

// txnProducer runs transactions that each write their name to every partition.
type txnProducer struct {
	id          string
	addrs       []string
	client      *kgo.Client
	outcomes    map[string]txnOutcome
	maxDuration time.Duration // duration of the slowest transaction
}

// shortBackoff keeps client retry backoff from dominating the measurements.
func shortBackoff(int) time.Duration { return 100 * time.Millisecond }

func (p *txnProducer) run(ctx context.Context, t *testing.T) {
	t.Helper()
	for n := 0; ctx.Err() == nil; n++ {
		if p.client == nil {
			p.client = newClient(t, p.addrs, kgo.TransactionalID(p.id), kgo.RetryBackoffFn(shortBackoff))
		}
		name, start := fmt.Sprint(p.id, "-", n), time.Now()
		var err error
		p.outcomes[name], err = p.runTransaction(context.WithoutCancel(ctx), name, n%4 != 0)
		p.maxDuration = max(p.maxDuration, time.Since(start))
		if p.outcomes[name] == unknown {
			t.Logf("%s: %v", name, err)
			p.client.Close()
			// The next client with this transactional ID resolves the open transaction.
			p.client = nil
		}
	}
}

func (p *txnProducer) runTransaction(ctx context.Context, name string, commit bool) (txnOutcome, error) {
	if err := p.client.BeginTransaction(); err != nil {
		return unknown, fmt.Errorf("beginning transaction: %w", err)
	}
	var records []*kgo.Record
	for partition := range int32(partitions) {
		records = append(records, &kgo.Record{Topic: "t", Partition: partition, Value: []byte(name)})
	}
	produceErr := p.client.ProduceSync(ctx, records...).FirstErr()
	commit = commit && produceErr == nil
	switch err := p.client.EndTransaction(ctx, kgo.TransactionEndTry(commit)); {
	case err != nil:
		return unknown, fmt.Errorf("ending transaction (commit: %v): %w", commit, errors.Join(produceErr, err))
	case commit:
		return committed, nil
	}
	return aborted, nil
}

func TestTransactionsAreAtomicWhileBrokersFail(t *testing.T) {
	rng := newSeededRand(t, 1)
	nodes := brokerproc.StartCluster(t, brokerproc.SingleController(
		brokerproc.MiniKafka, 3, "transaction.state.log.num.partitions=6",
	)).Nodes
	addrs := []string{nodes[0].Addr, nodes[1].Addr, nodes[2].Addr}
	admin := kadm.NewClient(newClient(t, addrs))
	minISR := "2"
	_, err := admin.CreateTopic(t.Context(), partitions, 3, map[string]*string{"min.insync.replicas": &minISR}, "t")
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var running sync.WaitGroup
	producers := make([]*txnProducer, 4)
	for i := range producers {
		producers[i] = &txnProducer{id: fmt.Sprint("producer-", i), addrs: addrs, outcomes: map[string]txnOutcome{}}
		running.Go(func() { producers[i].run(ctx, t) })
	}
	for i := range faultCount {
		awaitISR(t, admin)
		start := time.Now()
		// Spare node 1, the only controller.
		brokerFaults[i%len(brokerFaults)].inject(t, nodes[1+rng.IntN(2)], func() {})
		t.Logf("%s: %v", brokerFaults[i%len(brokerFaults)].name, time.Since(start).Round(time.Millisecond))
	}
	awaitISR(t, admin)
	stop()
	running.Wait()
	// A final transaction per ID resolves any transaction that is still open.
	for _, p := range producers {
		p.client = newClient(t, addrs, kgo.TransactionalID(p.id))
		last := p.id + "-last"
		p.outcomes[last], err = p.runTransaction(t.Context(), last, true)
		require.Equal(t, committed, p.outcomes[last], "%s: %v", last, err)
	}
	var seen [partitions]map[string]int
	for partition := range seen {
		seen[partition] = readCommitted(t, addrs, admin, int32(partition))
	}
	counts := map[txnOutcome]int{}
	for _, p := range producers {
		for name, f := range p.outcomes {
			counts[f]++
			for partition := range seen {
				require.Equal(t, seen[0][name], seen[partition][name],
					"transaction %s is not atomic: partition %d differs from partition 0", name, partition)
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
		t.Logf("%s: the longest transaction took %v", p.id, p.maxDuration.Round(time.Millisecond))
	}
	t.Logf("transactions: %d committed, %d aborted, %d with unknown outcome",
		counts[committed], counts[aborted], counts[unknown])
}

// readCommitted waits until no transaction is open in a partition, then counts each committed
// value.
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
		require.NoError(t, ctx.Err(), "partition %d: consumed to offset %d of %d", partition, next, end)
		fetches.EachRecord(func(r *kgo.Record) {
			next = r.Offset + 1
			if !r.Attrs.IsControl() {
				seen[string(r.Value)]++
			}
		})
	}
	return seen
}
