package langs

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// clientSetPartitions is large enough for each of three brokers to lead partitions, and gives each
// authentication method its own partition.
const clientSetPartitions = 8

// clientSet is a producer and a consumer group that use one client library with its default
// configuration.
type clientSet struct {
	name      string
	topic     string
	producer  *worker
	consumers []*worker
	// A non-idempotent producer may duplicate or reorder records when the leader changes.
	nonIdempotent bool

	committed partitionOffsets // Committed offsets from the latest OffsetFetch.
}

// partitionOffsets holds one offset per partition.
type partitionOffsets [clientSetPartitions]int64

// next returns a copy with every offset incremented.
func (o partitionOffsets) next() partitionOffsets {
	for p := range o {
		o[p]++
	}
	return o
}

// A rolling restart must not cause application errors or lose committed offsets.
func TestRollingRestart(t *testing.T) {
	prereq.Need(t, prereq.Langs)
	t.Parallel()
	nodes := brokerproc.StartCluster(t, brokerproc.SingleController(brokerproc.MiniKafka, 3)).Nodes
	addrs := []string{nodes[0].Addr, nodes[1].Addr, nodes[2].Addr}
	cl := newFranzClient(t, strings.Join(addrs, ","))
	admin := kadm.NewClient(cl)
	startRole := func(c clientProgram, w *clientSet, role string) *worker {
		if c.command == nil {
			return startFranzWorker(t, w.topic, role, []kgo.Opt{kgo.SeedBrokers(addrs...)})
		}
		return c.startWorker(t, c.name+" "+role, role, "topic="+w.topic, "group="+w.topic,
			"bootstrap="+strings.Join(addrs, ","),
			"partitions="+strconv.Itoa(clientSetPartitions))
	}
	clients := []clientProgram{{name: "franz-go"}, java, confluent}
	clientSets := make([]*clientSet, len(clients))
	for i, c := range clients {
		w := &clientSet{name: c.name, topic: "rolling-" + c.name, nonIdempotent: c.name == confluent.name}
		_, err := admin.CreateTopic(t.Context(), clientSetPartitions, 3, nil, w.topic)
		require.NoError(t, err)
		w.consumers = []*worker{startRole(c, w, "read"), startRole(c, w, "read")}
		clientSets[i] = w
	}
	for i, w := range clientSets {
		w.awaitMembers(t, admin, len(w.consumers))
		w.producer = startRole(clients[i], w, "write")
	}
	// roll stops and restarts each broker sequentially.
	roll := func(action string, stop func(*brokerproc.Broker) error, active []*clientSet) {
		for i, b := range nodes {
			phase, startTime := fmt.Sprintf("node %d was %s", i+1, action), time.Now()
			require.NoError(t, stop(b))
			require.NoError(t, b.Run())
			awaitRecovery(t, admin, active, startTime, phase)
			for _, w := range clientSets {
				w.requireMonotonicCommits(t, admin, phase)
			}
		}
	}
	first := make([]partitionOffsets, len(clientSets))
	for i, w := range clientSets {
		w.awaitCommits(t, admin, partitionOffsets{}.next(), "before the restarts")
		first[i] = w.committed
	}
	for round := range 3 {
		roll(fmt.Sprintf("restarted in round %d", round), (*brokerproc.Broker).Stop, clientSets)
	}
	for i, w := range clientSets {
		w.requireNoRedelivery(t)
		w.requireOrder(t, w.readLog(t, addrs), "after the clean restarts")
		w.awaitCommits(t, admin, first[i].next(), "after the clean restarts")
	}
	roll("killed", (*brokerproc.Broker).Kill, clientSets)
	ends := make([]partitionOffsets, len(clientSets))
	for i, w := range clientSets {
		ends[i] = w.drain(t, addrs)
	}
	for i, w := range clientSets {
		w.awaitCommits(t, admin, ends[i], "at the end")
		require.Equal(t, ends[i], w.committed, "%s committed beyond the end offsets", w.name)
		w.verifyAndStopConsumers(t)
	}

	// A running consumer tracks its own position, so its next commit would hide a lost commit.
	// Restart once more without consumers to check the offsets that the brokers stored.
	for _, b := range nodes {
		// Skip the default three-second delay.
		require.NoError(t, b.Configure("group.initial.rebalance.delay.ms=0"))
	}
	roll("restarted without consumers", (*brokerproc.Broker).Stop, nil)
	for i, w := range clientSets {
		w.consumers = []*worker{startRole(clients[i], w, "read")}
	}
	for i, w := range clientSets {
		w.requireResumeFromCommit(t, addrs, ends[i])
	}
}

// awaitRecovery waits until all replicas are in the ISR and every group consumes from every
// partition again.
func awaitRecovery(t *testing.T, admin *kadm.Client, clientSets []*clientSet, startTime time.Time, phase string) {
	t.Helper()
	require.Eventually(t, func() bool {
		topics, err := admin.ListTopicsWithInternal(t.Context())
		if err != nil {
			return false
		}
		for _, topic := range topics {
			for _, p := range topic.Partitions {
				if len(p.ISR) != len(p.Replicas) {
					return false
				}
			}
		}
		return true
	}, testTimeout, 20*time.Millisecond, "%s: replicas are out of sync", phase)
	synced := time.Since(startTime)
	for _, w := range clientSets {
		w.awaitProgress(t, phase)
	}
	t.Logf("%s: ISR recovered after %v, consumers after %v",
		phase, synced.Round(time.Millisecond), time.Since(startTime).Round(time.Millisecond))
}

// awaitMembers waits until the group is stable with the given member count. Call it before
// producing: if a member joins during a leader change, the Java client does not commit all
// delivered records. See "Observed client behavior" in README.md.
func (w *clientSet) awaitMembers(t *testing.T, admin *kadm.Client, members int) {
	t.Helper()
	require.Eventually(t, func() bool {
		groups, err := admin.DescribeGroups(t.Context(), w.topic)
		return err == nil && groups[w.topic].State == "Stable" && len(groups[w.topic].Members) == members
	}, testTimeout, 100*time.Millisecond, "%s: group is not stable with all members", w.name)
}

// awaitProgress waits until the group has consumed new records from every partition.
func (w *clientSet) awaitProgress(t *testing.T, phase string) {
	t.Helper()
	from := make([]int, len(w.consumers))
	for i, r := range w.consumers {
		from[i] = len(r.events("got"))
	}
	require.Eventually(t, func() bool {
		have := map[string]bool{}
		for i, r := range w.consumers {
			for _, line := range r.events("got")[from[i]:] {
				have[strings.Fields(line)[1]] = true
			}
		}
		return len(have) == clientSetPartitions
	}, testTimeout, 20*time.Millisecond, "%s: %s is not consuming from all partitions", phase, w.name)
}

// requireNoRedelivery checks that no application saw an error and no record was delivered twice.
func (w *clientSet) requireNoRedelivery(t *testing.T) {
	t.Helper()
	for _, p := range append(w.consumers, w.producer) {
		require.Empty(t, p.events("error"), "%s: %s saw an error", w.name, p.name)
	}
	for r, times := range countRecords("got", w.consumers...) {
		if times == 1 {
			continue
		}
		// Log the offsets that each consumer read from the partition.
		for _, p := range w.consumers {
			events := slices.DeleteFunc(p.events("got"), func(line string) bool {
				return !strings.HasPrefix(line, fmt.Sprintf("got %d ", r.partition))
			})
			t.Logf("%s: %s", p.name, strings.Join(events[:min(len(events), 40)], ", "))
		}
		require.Equal(t, 1, times, "%s received record %v more than once", w.name, r)
	}
}

// requireMonotonicCommits fetches the group's offsets and checks that none was lost or decreased.
func (w *clientSet) requireMonotonicCommits(t *testing.T, admin *kadm.Client, phase string) {
	t.Helper()
	var resp kadm.OffsetResponses
	require.EventuallyWithT(t, func(c *assert.CollectT) { // The coordinator may still be loading.
		var err error
		resp, err = admin.FetchOffsets(t.Context(), w.topic)
		require.NoError(c, err)
		require.NoError(c, resp.Error())
	}, testTimeout, 20*time.Millisecond, "%s: failed to fetch the committed offsets of %s", phase, w.name)
	for p, before := range w.committed {
		now := max(0, resp[w.topic][int32(p)].At) // Treat a missing commit as offset 0.
		require.GreaterOrEqual(t, now, before, "%s: %s, partition %d: committed offset regressed", phase, w.name, p)
		w.committed[p] = now
	}
}

// awaitCommits waits until the group has committed at least minOffsets. All three libraries
// auto-commit every five seconds.
func (w *clientSet) awaitCommits(t *testing.T, admin *kadm.Client, minOffsets partitionOffsets, phase string) {
	t.Helper()
	startTime := time.Now()
	for p := range minOffsets {
		for w.committed[p] < minOffsets[p] {
			require.Less(t, time.Since(startTime), testTimeout, "%s: %s committed %v, want at least %v", phase, w.name,
				w.committed, minOffsets)
			time.Sleep(50 * time.Millisecond)
			w.requireMonotonicCommits(t, admin, phase)
		}
	}
}

// requireResumeFromCommit produces one more record per partition and checks that the group's new
// consumer receives exactly those records.
func (w *clientSet) requireResumeFromCommit(t *testing.T, addrs []string, ends partitionOffsets) {
	t.Helper()
	cl := newFranzClient(t, strings.Join(addrs, ","), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	want := map[recordID]int{}
	for p := range int32(clientSetPartitions) {
		require.NoError(t,
			cl.ProduceSync(t.Context(), &kgo.Record{Topic: w.topic, Partition: p, Value: []byte("last")}).FirstErr())
		want[recordID{p, ends[p]}] = 1
	}
	require.Eventually(t, func() bool { return len(countRecords("got", w.consumers...)) >= len(want) }, testTimeout,
		20*time.Millisecond,
		"%s: new consumer did not receive the new records", w.name)
	w.verifyAndStopConsumers(t)
	require.True(t, maps.Equal(want, countRecords("got", w.consumers...)),
		"%s committed %v, but its new consumer reported %v", w.name, ends, w.consumers[0].events("got"))
}

// requireOrder checks that the log contains each record once and in order. For a non-idempotent
// producer it only logs the number of violations.
func (w *clientSet) requireOrder(t *testing.T, log [clientSetPartitions][]int, phase string) {
	t.Helper()
	total, duplicates, reordered := 0, 0, 0
	for p, list := range log {
		found, last := map[int]bool{}, -1
		for _, n := range list {
			require.True(t, w.nonIdempotent || n == last+1, "%s: %s, partition %d: %d follows %d", phase, w.name, p, n,
				last)
			if found[n] {
				duplicates++
			} else if n < last {
				reordered++
			}
			found[n], last = true, max(last, n)
		}
		total += len(list)
	}
	t.Logf("%s: %s: %d records, %d duplicated, %d reordered", phase, w.name, total, duplicates, reordered)
}

// drain stops the producer, checks that the log contains every record and waits for the consumers
// to catch up. It returns the end offsets.
func (w *clientSet) drain(t *testing.T, addrs []string) (ends partitionOffsets) {
	t.Helper()
	w.producer.stop()
	var wrote int
	_, err := fmt.Sscanf(w.producer.events("wrote")[0], "wrote %d", &wrote)
	require.NoError(t, err)
	log, total := w.readLog(t, addrs), 0
	w.requireOrder(t, log, "at the end")
	for p, list := range log {
		for n := range wrote {
			require.True(t, slices.Contains(list, n), "%s, partition %d: record %d of %d is missing", w.name, p, n,
				wrote)
		}
		ends[p] = int64(len(list))
		total += len(list)
	}
	require.Eventually(t, func() bool { return len(countRecords("got", w.consumers...)) == total }, testTimeout,
		20*time.Millisecond,
		"%s did not consume all %d records", w.name, total)
	return ends
}

// verifyAndStopConsumers checks for errors and redeliveries, then stops the consumers.
func (w *clientSet) verifyAndStopConsumers(t *testing.T) {
	t.Helper()
	w.requireNoRedelivery(t)
	for _, r := range w.consumers {
		r.stop()
	}
}

// readLog returns the record values of each partition up to its current end offset. The producer
// may still be running.
func (w *clientSet) readLog(t *testing.T, addrs []string) (found [clientSetPartitions][]int) {
	t.Helper()
	cl := newFranzClient(
		t, strings.Join(addrs, ","), kgo.ConsumeTopics(w.topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
	)
	defer cl.Close()
	var ends kadm.ListedOffsets
	require.EventuallyWithT(t, func(c *assert.CollectT) { // Retry during leader changes.
		var err error
		ends, err = kadm.NewClient(cl).ListEndOffsets(t.Context(), w.topic)
		require.NoError(c, err)
		require.NoError(c, ends.Error())
	}, testTimeout, 20*time.Millisecond)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	missing := int64(0)
	ends.Each(func(o kadm.ListedOffset) { missing += o.Offset })
	for missing > 0 {
		fetches := cl.PollFetches(ctx)
		require.NoError(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			if r.Offset >= ends[w.topic][r.Partition].Offset {
				return
			}
			n, err := strconv.Atoi(string(r.Value))
			require.NoError(t, err)
			found[r.Partition] = append(found[r.Partition], n)
			missing--
		})
	}
	return found
}

// startFranzWorker runs the "write" or "read" role in-process, with one franz-go client per element
// of clientOpts.
func startFranzWorker(t *testing.T, topic, role string, clientOpts ...[]kgo.Opt) *worker {
	t.Helper()
	clients := make([]*kgo.Client, len(clientOpts))
	for i, opts := range clientOpts {
		if role == "read" {
			opts = append(opts, kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic),
				kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
		} else {
			opts = append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()))
		}
		cl, err := kgo.NewClient(opts...)
		require.NoError(t, err)
		clients[i] = cl
	}
	return startInProcessWorker(t, "franz-go "+role, func(ctx context.Context, emit func(fields ...any)) {
		var members sync.WaitGroup
		for _, cl := range clients {
			defer cl.Close()
			if role == "read" {
				members.Go(func() { runFranzConsumer(ctx, cl, emit) })
			}
		}
		if role == "write" {
			runFranzProducer(ctx, clients, topic, emit)
		}
		members.Wait()
	})
}

func runFranzProducer(ctx context.Context, clients []*kgo.Client, topic string, emit func(fields ...any)) {
	var inflight sync.WaitGroup
	n := 0
	for ; ctx.Err() == nil; n++ {
		for p := range int32(clientSetPartitions) {
			inflight.Add(1)
			clients[int(p)%len(clients)].Produce(context.Background(),
				&kgo.Record{Topic: topic, Partition: p, Value: strconv.AppendInt(nil, int64(n), 10)},
				func(_ *kgo.Record, err error) {
					defer inflight.Done()
					if err != nil {
						emit("error", err)
					}
				})
		}
		time.Sleep(10 * time.Millisecond)
	}
	inflight.Wait()
	emit("wrote", n)
}

func runFranzConsumer(ctx context.Context, cl *kgo.Client, emit func(fields ...any)) {
	for {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return
		}
		fetches.EachError(func(_ string, _ int32, err error) { emit("error", err) })
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			if n := len(p.Records); n > 0 {
				emit("got", p.Partition, p.Records[0].Offset, p.Records[n-1].Offset)
			}
		})
	}
}
