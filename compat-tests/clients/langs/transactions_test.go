package langs

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

// runTransactionalCopyScenario runs workers that copy one topic to another in transactions. The
// workers and the broker are killed and restarted, and the workers reuse their transactional IDs. A
// read_committed consumer must see each input record in the output exactly once and in order.
func runTransactionalCopyScenario(t *testing.T, c clientProgram, copiers int, extra ...string) {
	s := startClusterParallel(t)
	cl := newFranzClient(t, s.addr)
	in, out := createUniqueTopic(t, cl, 3), createUniqueTopic(t, cl, 3)
	l := startProducer(t, s.addr, in, 20*time.Millisecond, 6)
	startTime := time.Now()
	incarnation := 0
	run := func(n int) *worker {
		incarnation++
		return c.startWorker(t, fmt.Sprintf("copier %d, incarnation %d", n, incarnation), "copy", append(extra,
			"bootstrap="+s.addr, "topic="+in, "out="+out, "group="+in, fmt.Sprintf("txid=%s-%d", in, n))...)
	}
	running := make([]*worker, copiers)
	for n := range running {
		running[n] = run(n)
	}
	progress := func(phase string) {
		t.Helper()
		before := map[*worker]int{}
		for _, p := range running {
			before[p] = len(p.events("committed"))
		}
		require.Eventually(t, func() bool {
			for p, n := range before {
				if len(p.events("committed")) < n+3 {
					return false
				}
			}
			return true
		}, testTimeout, 10*time.Millisecond, phase)
		t.Logf("%6.2f s: %s", time.Since(startTime).Seconds(), phase)
	}
	progress("all copiers running")
	for n := range running {
		running[n].kill()
		running[n] = run(n)
		progress(fmt.Sprintf("copier %d was killed", n))
	}
	s.killAndRestartCoordinator(t, in)
	progress("the broker was killed")
	running[0].kill()
	s.killAndRestartCoordinator(t, in)
	running[0] = run(0)
	progress("copier and broker killed")
	total := l.stop(t)
	requireCopied(t, cl, s.addr, in, out, total)
	for _, p := range running {
		require.Empty(t, p.events("error"), "%s saw an error", p.name)
		p.stop()
	}
	t.Logf("%6.2f s: %d records", time.Since(startTime).Seconds(), total)
}

// requireCopied compares the committed records of the input and output topics.
func requireCopied(t *testing.T, cl *kgo.Client, addr, in, out string, total int) {
	t.Helper()
	want, got := readCommittedValues(t, addr, in, total), readCommittedValues(t, addr, out, total)
	for p, values := range want {
		for i := range values {
			values[i] += "+"
		}
		require.Equal(t, values, got[p], "partition %d", p)
	}
	requireCommitted(t, cl, in)
}

// readCommittedValues returns the committed record values of a topic by partition.
func readCommittedValues(t *testing.T, addr, topic string, total int) map[int32][]string {
	t.Helper()
	values := map[int32][]string{}
	for p, records := range readCommittedRecords(t, addr, topic, total) {
		for _, r := range records {
			values[p] = append(values[p], string(r.Value))
		}
	}
	return values
}

// readCommittedRecords consumes a topic with read_committed and requires exactly total records. It
// polls for one more second to detect extra records.
func readCommittedRecords(t *testing.T, addr, topic string, total int) map[int32][]*kgo.Record {
	t.Helper()
	cl := newFranzClient(t, addr, kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond))
	list, n := map[int32][]*kgo.Record{}, 0
	timeout := testTimeout
	for {
		if n >= total {
			timeout = time.Second
		}
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		fetches := cl.PollFetches(ctx)
		timedOut := ctx.Err() != nil
		cancel()
		if timedOut {
			require.Equal(t, total, n, "record count of topic %s", topic)
			return list
		}
		require.NoError(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			n++
			list[r.Partition] = append(list[r.Partition], r)
		})
	}
}
