//go:build powerloss

package chaos

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/txncheck"
	"minikafka/compat-tests/txncheck/history"
)

var (
	duration    = flag.Duration("duration", time.Minute, "of the faults")
	seed        = flag.Uint64("seed", 0, "of faults and clients' choices; 0: a new one")
	size        = flag.Int("nodes", 3, "of the cluster")
	controllers = flag.Int("controllers", 0, "nodes that are controllers, too; the others follow the metadata by Fetch; 0: all")
	replicas    = flag.Int("replicas", 3, "of each partition, at least 3: all but one have to acknowledge, and all but two lose their power at once")
	burst       = flag.Int("burst", 40, "records that a producer without transactions sends at once, at most: the checker keeps each, 2 GB for 5 million")
	only        = flag.String("only", "", "faults whose names have this in them")
	synced      = flag.Bool("synced", false, "what is acknowledged is on the disks (log.flush.interval.messages=1), so that all nodes may lose their power at once")
	apacheKafka = flag.Bool("kafka", false, "three nodes of Apache Kafka instead")
)

func TestNothingIsLostInChaos(t *testing.T) {
	if *seed == 0 {
		*seed = rand.Uint64()
	}
	t.Logf("seed %d", *seed)
	faults = slices.DeleteFunc(faults, func(f fault) bool {
		return !strings.Contains(f.name, *only) || f.name == clockAhead && *apacheKafka || f.name == powerOfAll && !*synced
	})
	flush := int64(math.MaxInt64)
	if *synced {
		flush = 1
	}
	c := prepare(t, *size, cmp.Or(*controllers, *size), *replicas, *apacheKafka, fmt.Sprint("log.flush.interval.messages=", flush), fmt.Sprint("broker.session.timeout.ms=", brokerSession.Milliseconds()),
		"broker.heartbeat.interval.ms=500", "replica.lag.time.max.ms=5000",
		"group.initial.rebalance.delay.ms=0", "group.min.session.timeout.ms=1000", "group.consumer.min.session.timeout.ms=1000",
		"group.consumer.session.timeout.ms=3000", "group.consumer.min.heartbeat.interval.ms=100", "group.consumer.heartbeat.interval.ms=300",
		"offsets.topic.num.partitions=5", "transaction.state.log.num.partitions=5", "auto.create.topics.enable=false",
		"log.segment.bytes=16777216", "log.segment.delete.delay.ms=5000")
	n := &nemesis{cluster: c, rng: rand.New(rand.NewPCG(*seed, 9)), seen: map[string]int{}}
	side := c.side(t)
	result, err := txncheck.Run(t.Context(), txncheck.Config{
		Broker: c, Replicas: int16(*replicas), Seed: *seed, Duration: *duration, Producers: 6, Copiers: 3, Plains: 6, Burst: *burst, Racks: []string{rackOf(1), rackOf(2), rackOf(3)},
		Disturb:    func(ctx context.Context) error { return side.run(ctx, n.run) },
		Restart:    func() error { return errors.Join(c.Kill(), c.Run(), c.whole(t.Context())) },
		TxnTimeout: 5 * time.Second, Slack: 40 * time.Second, // no leader, no end of a transaction
		Log: t.Logf,
	})
	total := 0
	for _, name := range slices.Sorted(maps.Keys(n.seen)) {
		t.Logf("%4d × %s", n.seen[name], name)
		total += n.seen[name]
	}
	t.Logf("%4d faults", total)
	require.NoError(t, err)
	report := history.Check(result.History)
	t.Log(result.Text(report))
	shown := map[history.Kind]int{}
	for _, a := range report.Anomalies { // the many of one kind may be the effect of the one of another
		if shown[a.Kind]++; shown[a.Kind] <= 10 {
			t.Errorf("%s: %s", a.Kind, a.Text)
		}
	}
	assert.Empty(t, shown, "anomalies of seed %d", *seed)
	require.Positive(t, report.Committed)
	require.Positive(t, report.Plain)
	side.check(t)
	require.EventuallyWithT(t, c.nothingIsLeft, 2*time.Minute, time.Second, "the clients are gone")
	for _, x := range c.nodes {
		resident, peak, _ := x.RSS()
		t.Logf("node %d has %d MiB, and had %d since its last start", x.id, resident>>20, peak>>20)
	}
	committed := n.highWatermarks(t)
	require.NoError(t, c.Stop())
	c.sameReplicas(t, committed)
}

// More than a node needs for itself, and for the others of a small cluster.
const mostSockets, mostGoroutines, mostBytes = 100, 300, 256 << 20

// nothingIsLeft looks for leaks. Each node has the logs that the metadata says it has, and no others.
func (c *cluster) nothingIsLeft(t *assert.CollectT) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	topics, err := c.admin.ListTopicsWithInternal(ctx)
	require.NoError(t, err)
	for _, x := range c.nodes {
		sockets, deleted := x.files()
		require.Less(t, sockets, mostSockets, "sockets of node %d", x.id)
		require.Zero(t, deleted, "deleted files that node %d has open", x.id)
		if !*apacheKafka {
			require.Less(t, x.goroutines(t), mostGoroutines, "goroutines of node %d", x.id)
			resident, _, err := x.RSS()
			require.NoError(t, err)
			require.Less(t, resident, int64(mostBytes), "memory of node %d", x.id)
		}
		want := []string{metadataLog}
		topics.EachPartition(func(p kadm.PartitionDetail) {
			if slices.Contains(p.Replicas, int32(x.id)) {
				want = append(want, fmt.Sprintf("%s-%d", p.Topic, p.Partition))
			}
		})
		entries, err := os.ReadDir(filepath.Join(x.disk.Dir, "data"))
		require.NoError(t, err)
		var has []string
		for _, e := range entries {
			if e.IsDir() && !strings.HasSuffix(e.Name(), "-stray") { // which waits for a human
				has = append(has, e.Name())
			}
		}
		require.ElementsMatch(t, want, has, "logs of node %d", x.id)
	}
}

func (x *node) goroutines(t *assert.CollectT) (n int) {
	resp, err := http.Get("http://" + x.ip + ":8080/metrics")
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	_, value, _ := strings.Cut(string(text), "\ngo_goroutines ")
	_, err = fmt.Sscan(value, &n)
	require.NoError(t, err)
	return n
}

// side has the clients beside those of txncheck.
type side struct {
	*cluster
	administrator
	keeper
	probe prober
}

func (c *cluster) side(t *testing.T) *side {
	client := func(options ...kgo.Opt) *kgo.Client {
		cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(c.seeds...))...)
		require.NoError(t, err)
		t.Cleanup(cl.Close)
		return cl
	}
	return &side{
		c,
		administrator{admin: kadm.NewClient(client(kgo.RequestRetries(0))), rng: rand.New(rand.NewPCG(*seed, 10)), topics: map[string]made{}, deleted: map[string]bool{}},
		keeper{client: client(), rng: rand.New(rand.NewPCG(*seed, 11)), last: map[string]int{}, doubt: map[string][]int{}},
		prober{seen: map[int32][]watermark{}},
	}
}

// run has the clients work while things go wrong.
func (s *side) run(ctx context.Context, goWrong func(context.Context) error) error {
	policy, ratio, roll, minISR := "compact", "0.01", "2000", strconv.Itoa(s.replicas-1)
	if _, err := s.cluster.admin.CreateTopic(ctx, 2, int16(s.replicas), map[string]*string{
		"cleanup.policy": &policy, "min.cleanable.dirty.ratio": &ratio, "segment.ms": &roll, "min.insync.replicas": &minISR,
	}, lastTopic); err != nil {
		return err
	}
	ctx, end := signal.NotifyContext(ctx, syscall.SIGUSR1)
	s.log("`kill -USR1 %d` ends the faults early; all is checked then", os.Getpid())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer end() // also when a node does not come back
	clients.Go(func() { s.administrator.run(ctx) })
	clients.Go(func() { s.keeper.run(ctx) })
	for _, x := range s.nodes {
		clients.Go(func() { s.probe.run(ctx, x) })
	}
	err := goWrong(ctx)
	if err != nil {
		s.keeper.client.Close() // a record in flight would wait for the cluster for ever
	}
	return err
}

// check compares what the nodes have with what they answered.
func (s *side) check(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	require.NoError(t, s.whole(ctx))
	for _, x := range s.nodes {
		client, err := kgo.NewClient(kgo.SeedBrokers(x.Addr))
		require.NoError(t, err)
		has, err := madeAt(ctx, kadm.NewClient(client))
		client.Close()
		require.NoError(t, err)
		assert.Empty(t, s.administrator.differences(has), "as node %d tells it", x.id)
	}
	has, err := lastValues(ctx, s.seeds)
	require.NoError(t, err)
	assert.Empty(t, s.keeper.differences(has))
	t.Logf("%d changes of topics, of which %d are there and %d were deleted; %d values of %d keys", s.changes, len(s.topics), len(s.deleted), s.sent, len(s.last))
	denials := s.probe.denials
	t.Logf("high watermarks of a session ago: %d served, %d called out of range", s.probe.served, len(denials))
	if !*apacheKafka { // which does not promise it
		assert.Empty(t, denials[:min(len(denials), 10)], "committed offsets are out of range")
	}
	require.Positive(t, s.probe.served)
	require.Positive(t, s.changes)
	require.Positive(t, s.sent)
}
