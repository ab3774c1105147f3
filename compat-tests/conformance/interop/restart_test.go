package interop

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

var (
	restartPartitions = flag.String("restart-partitions", "10", "comma-separated partition counts, one per topic")
	restartMiB        = flag.Int("restart-mib", 20, "total record data in MiB")
	restartRecordSize = flag.Int("restart-record", 1000, "record size in bytes")
	restartRepeats    = flag.Int("restart-repeats", 1, "restarts per server and shutdown mode; the median is reported")
)

// startupTimes holds the times from exec until the first response, until all partitions have
// leaders, until a few partitions have served a record, and until about 100 per topic have. It also
// holds the CPU time used at the last two points.
type startupTimes struct {
	firstResponse, metadata, fetchFew, fetchMany time.Duration
	cpuFew, cpuMany                              time.Duration
}

// TestRestartTimeVsKafka measures both servers on the same directory, after a clean shutdown and
// after kill -9, with unflushed records in every partition. `make bench NAME=restart-vs-kafka` runs
// it at full size.
func TestRestartTimeVsKafka(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	n := newNode(t, dynamicQuorum, 1, "log.retention.hours=-1")
	n.formatStorage()
	n.start(miniKafka)
	topics := n.fillForRestart()
	n.stop()
	rows := []string{fmt.Sprintf("%d partitions, %d MiB, load average %s", topics.count(), *restartMiB, loadAverage())}
	rows = append(rows, "server, shutdown: exec → first response, Metadata, fetch from 5 partitions (CPU), fetch from 100 per topic (CPU)")
	for _, shutdown := range []string{"clean stop", "kill -9"} {
		for _, s := range []brokerproc.Implementation{miniKafka, apacheKafka} {
			var times []startupTimes
			for range *restartRepeats {
				times = append(times, n.measureRestart(s, shutdown, topics))
			}
			slices.SortFunc(times, func(a, b startupTimes) int { return int(a.fetchFew - b.fetchFew) })
			m := times[len(times)/2]
			rows = append(rows, fmt.Sprintf("%-12s %-10s: %v, %v, %v (%v), %v (%v)",
				s, shutdown, roundMillis(m.firstResponse), roundMillis(m.metadata), roundMillis(m.fetchFew),
				roundMillis(m.cpuFew), roundMillis(m.fetchMany), roundMillis(m.cpuMany)))
		}
	}
	t.Log("\n" + strings.Join(rows, "\n"))
}

func roundMillis(d time.Duration) time.Duration { return d.Round(time.Millisecond) }

func loadAverage() string {
	data, _ := os.ReadFile("/proc/loadavg")
	return strings.Join(strings.Fields(string(data))[:3], " ")
}

// restartTopics maps topic names to partition counts.
type restartTopics map[string]int

func (r restartTopics) count() (n int) {
	for _, partitions := range r {
		n += partitions
	}
	return n
}

func (n *node) fillForRestart() restartTopics {
	n.t.Helper()
	topics := restartTopics{}
	adm := kadm.NewClient(n.newClient())
	adm.SetTimeoutMillis(60_000)
	for i, text := range strings.Split(*restartPartitions, ",") {
		partitions, err := strconv.Atoi(text)
		require.NoError(n.t, err)
		name := fmt.Sprint("topic-", i)
		topics[name] = partitions
		resp, err := adm.CreateTopic(n.t.Context(), int32(partitions), 1, nil, name)
		require.NoError(n.t, err)
		require.NoError(n.t, resp.Err)
	}
	n.produceEvenly(topics, *restartMiB<<20 / *restartRecordSize)
	return topics
}

// produceEvenly writes records round-robin to all partitions.
func (n *node) produceEvenly(topics restartTopics, records int) {
	n.t.Helper()
	cl := n.newClient(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(20*time.Millisecond),
		kgo.MaxBufferedRecords(100_000),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RetryTimeout(2*time.Minute))
	defer cl.Close()
	value := make([]byte, *restartRecordSize)
	for i := range value {
		value[i] = byte(rand.Uint32())
	}
	for produced := 0; produced < records; {
		for topic, partitions := range topics {
			for p := 0; p < partitions && produced < records; p++ {
				produced++
				cl.Produce(n.t.Context(), &kgo.Record{Topic: topic, Partition: int32(p), Value: value},
					func(_ *kgo.Record, err error) {
						if err != nil {
							n.t.Error(err)
						}
					})
			}
		}
	}
	require.NoError(n.t, cl.Flush(n.t.Context()))
}

// measureRestart writes to every partition, stops or kills the server and times its next startup.
// It leaves the server cleanly stopped.
func (n *node) measureRestart(s brokerproc.Implementation, shutdown string, topics restartTopics) (times startupTimes) {
	n.t.Helper()
	n.start(s)
	n.awaitLeaders(n.t.Context(), kadm.NewClient(n.newClient()))
	n.produceEvenly(topics, 2*topics.count())
	if shutdown == "kill -9" {
		n.kill()
	} else {
		n.stop()
	}
	start := time.Now()
	n.start(s)
	times.firstResponse = time.Since(start)
	n.awaitLeaders(n.t.Context(), kadm.NewClient(n.newClient()))
	times.metadata = time.Since(start)
	some, many := map[string]map[int32]kgo.Offset{}, map[string]map[int32]kgo.Offset{}
	for topic, partitions := range topics {
		some[topic], many[topic] = map[int32]kgo.Offset{}, map[int32]kgo.Offset{}
		for p := range partitions {
			// Fetching thousands of partitions takes the client minutes on either broker.
			if p%max(partitions/100, 1) == 0 {
				many[topic][int32(p)] = kgo.NewOffset().AtStart()
			}
			if p%(partitions/min(partitions, 3)) == 0 || p == partitions-1 {
				some[topic][int32(p)] = kgo.NewOffset().AtStart()
			}
		}
	}
	n.fetchFirstRecords(some)
	times.fetchFew, times.cpuFew = time.Since(start), n.cpuTime()
	n.fetchFirstRecords(many)
	times.fetchMany, times.cpuMany = time.Since(start), n.cpuTime()
	n.t.Logf("%s after %s: %+v", s, shutdown, times)
	n.stop()
	return times
}

// fetchFirstRecords waits until each partition in from has served a record.
func (n *node) fetchFirstRecords(from map[string]map[int32]kgo.Offset) {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), 5*time.Minute)
	defer cancel()
	open := map[string]bool{}
	for topic, partitions := range from {
		for p := range partitions {
			open[fmt.Sprint(topic, " ", p)] = true
		}
	}
	cl := n.newClient(
		kgo.ConsumePartitions(from),
		kgo.FetchMaxPartitionBytes(1),
		kgo.FetchMaxBytes(1<<20),
		kgo.MaxConcurrentFetches(1),
	)
	defer cl.Close()
	for len(open) > 0 {
		fetches := cl.PollRecords(ctx, 1000)
		require.NoError(n.t, ctx.Err(), "%d partitions did not serve a record", len(open))
		seen := map[string][]int32{}
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			if key := fmt.Sprint(p.Topic, " ", p.Partition); len(p.Records) > 0 && open[key] {
				delete(open, key)
				seen[p.Topic] = append(seen[p.Topic], p.Partition)
			}
		})
		cl.PauseFetchPartitions(seen)
	}
}

// cpuTime returns the user and system CPU time of the running server.
func (n *node) cpuTime() time.Duration {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.Pid()))
	require.NoError(n.t, err)
	f := strings.Fields(string(data[strings.LastIndexByte(string(data), ')')+1:]))
	ticks := int64(0)
	for _, i := range []int{11, 12} {
		v, err := strconv.ParseInt(f[i], 10, 64)
		require.NoError(n.t, err)
		ticks += v
	}
	return time.Duration(ticks) * (time.Second / 100) // USER_HZ
}
