// Package groups tests consumer group rebalances with real clients. Members join, crash and leave,
// and every record must be processed. For clients that report commit results, each record must be
// committed exactly once.
package groups

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/clients/sample"
)

const (
	partitions  = 6
	testTimeout = 90 * time.Second
	// sessionTimeout equals the default group.min.session.timeout.ms.
	sessionTimeout = 6 * time.Second
)

// killableDialer simulates a client crash. After kill, its connections are closed and new dials
// fail, so the member cannot send LeaveGroup.
type killableDialer struct {
	mu     sync.Mutex
	conns  []net.Conn
	killed bool
}

func (l *killableDialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.killed {
		_ = conn.Close()
		return nil, net.ErrClosed
	}
	l.conns = append(l.conns, conn)
	return conn, nil
}

// Dial implements sarama's proxy dialer interface.
func (l *killableDialer) Dial(network, addr string) (net.Conn, error) {
	return l.DialContext(context.Background(), network, addr)
}

func (l *killableDialer) kill() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.killed = true
	for _, c := range l.conns {
		_ = c.Close()
	}
}

// recordTracker counts how often each record was processed.
type recordTracker struct {
	mu       sync.Mutex
	byRecord map[string]int
	byMember map[string]int // Processed record count per member.
}

func newRecordTracker() *recordTracker {
	return &recordTracker{byRecord: map[string]int{}, byMember: map[string]int{}}
}

func (l *recordTracker) markProcessed(member string, partition int32, offset int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.byRecord[fmt.Sprintf("%d/%d", partition, offset)]++
	l.byMember[member]++
}

func (l *recordTracker) distinctCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.byRecord)
}

func (l *recordTracker) countForMember(member string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byMember[member]
}

// duplicates returns the records that were processed more than once.
func (l *recordTracker) duplicates() (list []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for r, n := range l.byRecord {
		if n > 1 {
			list = append(list, fmt.Sprintf("%s %d times", r, n))
		}
	}
	return list
}

// member controls a group member. leave closes it gracefully, and kill simulates a crash.
type member struct{ leave, kill func() }

// createTopic creates a uniquely named topic and returns its name and a round-robin producer.
func createTopic(t *testing.T, addr string) (string, *kgo.Client) {
	t.Helper()
	topic := sample.Topic(t)
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	require.NoError(t, err)
	t.Cleanup(cl.Close)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	_, err = kadm.NewClient(cl).CreateTopic(ctx, partitions, -1, nil, topic)
	require.NoError(t, err)
	return topic, cl
}

// produce sends n records and waits for their acknowledgments.
func produce(t *testing.T, cl *kgo.Client, topic string, n int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	for i := range n {
		cl.Produce(ctx, &kgo.Record{Topic: topic, Value: fmt.Appendf(nil, "%d", i)}, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Errorf("failed to produce a record: %v", err)
			}
		})
	}
	require.NoError(t, cl.Flush(ctx))
}

// runRebalanceScenario produces records while three members join, one is killed and one leaves. Set
// exactlyOnce if the client reports which commits succeeded. Otherwise duplicates are allowed,
// because a killed member may not have committed the records it processed.
func runRebalanceScenario(
	t *testing.T,
	addr string,
	exactlyOnce bool,
	join func(t *testing.T, addr, topic, group, name string, l *recordTracker) member,
) {
	t.Helper()
	topic, cl := createTopic(t, addr)
	group, l := topic+"-group", newRecordTracker()
	total := 0
	phase := func(label string, n int, done func() bool) {
		t.Helper()
		start := time.Now()
		produce(t, cl, topic, n)
		total += n
		require.Eventually(t, func() bool { return l.distinctCount() == total && done() }, testTimeout,
			20*time.Millisecond, label)
		t.Logf("%s: %d records in %v %v", label, n, time.Since(start).Round(time.Millisecond), l.byMember)
	}
	a := join(t, addr, topic, group, "a", l)
	phase("one member", 600, func() bool { return true })
	b := join(t, addr, topic, group, "b", l)
	c := join(t, addr, topic, group, "c", l)
	allProgressed := func(names ...string) func() bool {
		have := map[string]int{}
		for _, n := range names {
			have[n] = l.countForMember(n)
		}
		return func() bool {
			for n, before := range have {
				if l.countForMember(n) == before {
					// This member has made no progress. Produce more, so that it has records to
					// consume once it is assigned partitions.
					produce(t, cl, topic, partitions*10)
					total += partitions * 10
					return false
				}
			}
			return true
		}
	}
	phase("three members", 3000, allProgressed("a", "b", "c"))
	b.kill()
	phase("member killed", 3000, allProgressed("a", "c"))
	a.leave()
	phase("member left", 1200, allProgressed("c"))
	duplicates := l.duplicates()
	if exactlyOnce {
		require.Empty(t, duplicates, "records processed more than once")
	}
	t.Logf("duplicates: %d of %d records", len(duplicates), total)
	requireCommitted(t, cl, topic, group)
	c.leave()
}

// requireCommitted waits until the group has committed the end offset of every partition.
func requireCommitted(t *testing.T, cl *kgo.Client, topic, group string) {
	t.Helper()
	adm := kadm.NewClient(cl)
	require.Eventually(t, func() bool {
		ends, err1 := adm.ListEndOffsets(t.Context(), topic)
		committed, err2 := adm.FetchOffsets(t.Context(), group)
		if err1 != nil || err2 != nil { // The connection may be stale after a broker restart.
			return false
		}
		for p := range int32(partitions) {
			end, ok := ends.Lookup(topic, p)
			offset, have := committed.Lookup(topic, p)
			if !ok || !have || offset.At != end.Offset {
				return false
			}
		}
		return true
	}, testTimeout, 50*time.Millisecond, "committed offsets did not reach the end offsets")
}
