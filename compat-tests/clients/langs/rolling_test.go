//go:build langs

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

	"minikafka/compat-tests/brokerproc"
)

// crewPartitions is more than three, so that each broker leads some, and coordinates some groups. Each way to log in has one.
const crewPartitions = 8

// A crew is a writer and a group of two readers of one library, with the settings that the library has by itself.
type crew struct {
	name    string
	topic   string
	writer  *process
	readers []*process
	again   bool // the writer is not idempotent: when a leader changes, records may be written twice, and behind later ones

	committed offsets // what the group's coordinator said last
}

// offsets has one for each partition.
type offsets [crewPartitions]int64

// next is one more in every partition.
func (o offsets) next() offsets {
	for p := range o {
		o[p]++
	}
	return o
}

// TestRollingRestart: applications notice nothing when the brokers of a cluster are restarted one after the other, and what a group
// has committed stays so.
func TestRollingRestart(t *testing.T) {
	t.Parallel()
	nodes := brokerproc.StartCluster(t, 3)
	addrs := []string{nodes[0].Addr, nodes[1].Addr, nodes[2].Addr}
	cl := franz(t, strings.Join(addrs, ","))
	admin := kadm.NewClient(cl)
	play := func(c client, w *crew, role string) *process {
		if c.command == nil {
			return playFranz(t, w.topic, role, []kgo.Opt{kgo.SeedBrokers(addrs...)})
		}
		return c.play(t, c.name+" "+role, role, "topic="+w.topic, "group="+w.topic, "bootstrap="+strings.Join(addrs, ","),
			"partitions="+strconv.Itoa(crewPartitions))
	}
	clients := []client{{name: "franz-go"}, java, confluent}
	crews := make([]*crew, len(clients))
	for i, c := range clients {
		w := &crew{name: c.name, topic: "rolling-" + c.name, again: c.name == confluent.name}
		_, err := admin.CreateTopic(t.Context(), crewPartitions, 3, nil, w.topic)
		require.NoError(t, err)
		w.readers = []*process{play(c, w, "read"), play(c, w, "read")}
		crews[i] = w
	}
	for i, w := range crews {
		w.awaitMembers(t, admin, len(w.readers))
		w.writer = play(clients[i], w, "write")
	}
	// roll ends and starts each broker in turn.
	roll := func(how string, end func(*brokerproc.Broker) error, reading []*crew) {
		for i, b := range nodes {
			what, began := fmt.Sprintf("node %d was %s", i+1, how), time.Now()
			require.NoError(t, end(b))
			require.NoError(t, b.Run())
			settled(t, admin, reading, began, what)
			for _, w := range crews {
				w.requireCommitsKept(t, admin, what)
			}
		}
	}
	first := make([]offsets, len(crews))
	for i, w := range crews {
		w.awaitCommits(t, admin, offsets{}.next(), "before the restarts")
		first[i] = w.committed
	}
	for round := range 3 {
		roll(fmt.Sprintf("restarted in round %d", round), (*brokerproc.Broker).Stop, crews)
	}
	for i, w := range crews {
		w.requireOnce(t)
		w.requireOrder(t, w.log(t, addrs), "after the clean restarts")
		w.awaitCommits(t, admin, first[i].next(), "after the clean restarts")
	}
	roll("killed", (*brokerproc.Broker).Kill, crews)
	ends := make([]offsets, len(crews))
	for i, w := range crews {
		ends[i] = w.drain(t, addrs)
	}
	for i, w := range crews {
		w.awaitCommits(t, admin, ends[i], "at the end")
		require.Equal(t, ends[i], w.committed, "%s has committed more than there is", w.name)
		w.dismiss(t)
	}

	// A reader knows its position by itself, and its next commit mends one that was lost. Now there is none: only the brokers know.
	for _, b := range nodes {
		require.NoError(t, b.Configure("group.initial.rebalance.delay.ms=0")) // saves three seconds
	}
	roll("restarted without readers", (*brokerproc.Broker).Stop, nil)
	for i, w := range crews {
		w.readers = []*process{play(clients[i], w, "read")}
	}
	for i, w := range crews {
		w.requireResumes(t, addrs, ends[i])
	}
}

// settled waits until all replicas are in sync, and every group reads from every partition again.
func settled(t *testing.T, admin *kadm.Client, crews []*crew, began time.Time, what string) {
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
	}, within, 20*time.Millisecond, "%s: replicas are out of sync", what)
	synced := time.Since(began)
	for _, w := range crews {
		w.awaitAll(t, what)
	}
	t.Logf("%s: in sync after %v, all read after %v", what, synced.Round(time.Millisecond), time.Since(began).Round(time.Millisecond))
}

// awaitMembers waits until the group is complete: nothing is written before. Else a member that joins late may do so while a leader
// changes, and then the Java client commits less than it has given to its application: see README.md, "What was learnt of the clients".
func (w *crew) awaitMembers(t *testing.T, admin *kadm.Client, members int) {
	t.Helper()
	require.Eventually(t, func() bool {
		groups, err := admin.DescribeGroups(t.Context(), w.topic)
		return err == nil && groups[w.topic].State == "Stable" && len(groups[w.topic].Members) == members
	}, within, 100*time.Millisecond, "%s: the group is not complete", w.name)
}

// awaitAll waits until the group was given records of every partition that were not there before.
func (w *crew) awaitAll(t *testing.T, what string) {
	t.Helper()
	from := make([]int, len(w.readers))
	for i, r := range w.readers {
		from[i] = len(r.said("got"))
	}
	require.Eventually(t, func() bool {
		have := map[string]bool{}
		for i, r := range w.readers {
			for _, line := range r.said("got")[from[i]:] {
				have[strings.Fields(line)[1]] = true
			}
		}
		return len(have) == crewPartitions
	}, within, 20*time.Millisecond, "%s: %s does not read all partitions", what, w.name)
}

// requireOnce: no error reached an application, and nobody was given a record that the group had before.
func (w *crew) requireOnce(t *testing.T) {
	t.Helper()
	for _, p := range append(w.readers, w.writer) {
		require.Empty(t, p.said("error"), "%s: %s saw an error", w.name, p.name)
	}
	for r, times := range records("got", w.readers...) {
		if times == 1 {
			continue
		}
		for _, p := range w.readers { // who read what of that partition, in its order
			said := slices.DeleteFunc(p.said("got"), func(line string) bool { return !strings.HasPrefix(line, fmt.Sprintf("got %d ", r.partition)) })
			t.Logf("%s: %s", p.name, strings.Join(said[:min(len(said), 40)], ", "))
		}
		require.Equal(t, 1, times, "%s was given %v more than once", w.name, r)
	}
}

// requireCommitsKept reads the group's offsets: none is gone, or less than it was.
func (w *crew) requireCommitsKept(t *testing.T, admin *kadm.Client, what string) {
	t.Helper()
	var answer kadm.OffsetResponses
	require.EventuallyWithT(t, func(c *assert.CollectT) { // a coordinator may still load
		var err error
		answer, err = admin.FetchOffsets(t.Context(), w.topic)
		require.NoError(c, err)
		require.NoError(c, answer.Error())
	}, within, 20*time.Millisecond, "%s: the offsets of %s cannot be read", what, w.name)
	for p, before := range w.committed {
		now := max(0, answer[w.topic][int32(p)].At) // 0 if there is none
		require.GreaterOrEqual(t, now, before, "%s: %s, partition %d: the committed offset went back", what, w.name, p)
		w.committed[p] = now
	}
}

// awaitCommits waits until the group has committed at least these offsets. All three libraries commit every five seconds.
func (w *crew) awaitCommits(t *testing.T, admin *kadm.Client, least offsets, what string) {
	t.Helper()
	began := time.Now()
	for p := range least {
		for w.committed[p] < least[p] {
			require.Less(t, time.Since(began), within, "%s: %s has committed %v, not %v", what, w.name, w.committed, least)
			time.Sleep(50 * time.Millisecond)
			w.requireCommitsKept(t, admin, what)
		}
	}
}

// requireResumes writes one more record to each partition. The group's new reader is given those, and none that was committed.
func (w *crew) requireResumes(t *testing.T, addrs []string, ends offsets) {
	t.Helper()
	cl := franz(t, strings.Join(addrs, ","), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	want := map[record]int{}
	for p := range int32(crewPartitions) {
		require.NoError(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: w.topic, Partition: p, Value: []byte("last")}).FirstErr())
		want[record{p, ends[p]}] = 1
	}
	require.Eventually(t, func() bool { return len(records("got", w.readers...)) >= len(want) }, within, 20*time.Millisecond,
		"%s: the new reader is not given the new records", w.name)
	w.dismiss(t)
	require.True(t, maps.Equal(want, records("got", w.readers...)), "%s had committed %v, and its new reader %v", w.name, ends, w.readers[0].said("got"))
}

// requireOrder: the log has each record once and in its order, if that is promised. Else it tells how many are not.
func (w *crew) requireOrder(t *testing.T, log [crewPartitions][]int, what string) {
	t.Helper()
	total, twice, late := 0, 0, 0
	for p, list := range log {
		found, last := map[int]bool{}, -1
		for _, n := range list {
			require.True(t, w.again || n == last+1, "%s: %s, partition %d: %d follows %d", what, w.name, p, n, last)
			if found[n] {
				twice++
			} else if n < last {
				late++
			}
			found[n], last = true, max(last, n)
		}
		total += len(list)
	}
	t.Logf("%s: %s: %d records, %d written twice, %d behind later ones", what, w.name, total, twice, late)
}

// drain ends the writer, and waits until the readers have all. The log has what was written; its ends are returned.
func (w *crew) drain(t *testing.T, addrs []string) (ends offsets) {
	t.Helper()
	w.writer.leave()
	var wrote int
	_, err := fmt.Sscanf(w.writer.said("wrote")[0], "wrote %d", &wrote)
	require.NoError(t, err)
	log, total := w.log(t, addrs), 0
	w.requireOrder(t, log, "at the end")
	for p, list := range log {
		for n := range wrote {
			require.True(t, slices.Contains(list, n), "%s, partition %d: record %d of %d is missing", w.name, p, n, wrote)
		}
		ends[p] = int64(len(list))
		total += len(list)
	}
	require.Eventually(t, func() bool { return len(records("got", w.readers...)) == total }, within, 20*time.Millisecond,
		"%s has not read all of %d records", w.name, total)
	return ends
}

// dismiss judges the readers, and ends them.
func (w *crew) dismiss(t *testing.T) {
	t.Helper()
	w.requireOnce(t)
	for _, r := range w.readers {
		r.leave()
	}
}

// log is what is in each partition now. The writer may go on.
func (w *crew) log(t *testing.T, addrs []string) (found [crewPartitions][]int) {
	t.Helper()
	cl := franz(t, strings.Join(addrs, ","), kgo.ConsumeTopics(w.topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer cl.Close()
	var ends kadm.ListedOffsets
	require.EventuallyWithT(t, func(c *assert.CollectT) { // a leader may be new
		var err error
		ends, err = kadm.NewClient(cl).ListEndOffsets(t.Context(), w.topic)
		require.NoError(c, err)
		require.NoError(c, ends.Error())
	}, within, 20*time.Millisecond)
	ctx, cancel := context.WithTimeout(t.Context(), within)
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

// playFranz plays the roles write and read in this process, with a client for each of the logins.
func playFranz(t *testing.T, topic, role string, logins ...[]kgo.Opt) *process {
	t.Helper()
	clients := make([]*kgo.Client, len(logins))
	for i, opts := range logins {
		if role == "read" {
			opts = append(opts, kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
		} else {
			opts = append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()))
		}
		cl, err := kgo.NewClient(opts...)
		require.NoError(t, err)
		clients[i] = cl
	}
	return inside(t, "franz-go "+role, func(ctx context.Context, say func(words ...any)) {
		var members sync.WaitGroup
		for _, cl := range clients {
			defer cl.Close()
			if role == "read" {
				members.Go(func() { readFranz(ctx, cl, say) })
			}
		}
		if role == "write" {
			writeFranz(ctx, clients, topic, say)
		}
		members.Wait()
	})
}

func writeFranz(ctx context.Context, clients []*kgo.Client, topic string, say func(words ...any)) {
	var flying sync.WaitGroup
	n := 0
	for ; ctx.Err() == nil; n++ {
		for p := range int32(crewPartitions) {
			flying.Add(1)
			clients[int(p)%len(clients)].Produce(context.Background(), &kgo.Record{Topic: topic, Partition: p, Value: strconv.AppendInt(nil, int64(n), 10)}, func(_ *kgo.Record, err error) {
				defer flying.Done()
				if err != nil {
					say("error", err)
				}
			})
		}
		time.Sleep(10 * time.Millisecond)
	}
	flying.Wait()
	say("wrote", n)
}

func readFranz(ctx context.Context, cl *kgo.Client, say func(words ...any)) {
	for {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return
		}
		fetches.EachError(func(_ string, _ int32, err error) { say("error", err) })
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			if n := len(p.Records); n > 0 {
				say("got", p.Partition, p.Records[0].Offset, p.Records[n-1].Offset)
			}
		})
	}
}
