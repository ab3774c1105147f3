// Package restart measures the time from exec to the first responses for a broker with many
// partitions, after a clean shutdown and after SIGKILL. It also reports memory and file descriptor
// use.
package restart

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/testtier"
)

var (
	smallPartitions = flag.Int("small", 100, "partition count of the small topic")
	largePartitions = flag.Int("large", 500, "partition count of the large topic")
	recordCount     = flag.Int("records", 200_000, "total number of records")
	dir             = flag.String("dir", "", "persistent broker directory; data from a previous run is reused")
	recordSize      = flag.Int("size", 100, "record size in bytes")
	repeats         = flag.Int("repeats", 3, "restarts per shutdown type; the median is checked to tolerate host load")
)

// After each restart, sampled partitions of both topics must serve their first record right after
// the first Metadata response, and the total record count must be unchanged.
func TestRestartTimeWithManyPartitions(t *testing.T) {
	brokerDir := cmp.Or(*dir, t.TempDir())
	_, err := os.Stat(filepath.Join(brokerDir, "data"))
	b := newBroker(t, brokerDir)
	require.NoError(t, b.Run())
	if err != nil {
		populateTopics(t, b)
	}
	wantRecords = sumEndOffsets(t, b, "small") + sumEndOffsets(t, b, "large")
	logResourceUsage(t, b, "after producing")
	for _, kind := range []struct {
		name  string
		stop  func() error
		bound time.Duration // Limits the time from exec to the first Fetch responses.
	}{{"kill", b.Kill, time.Second}, {"clean", b.Stop, 300 * time.Millisecond}} {
		t.Run(kind.name, func(t *testing.T) {
			var wallTimes, used []time.Duration
			for range *repeats {
				elapsed, cpu := measureRestart(t, b, kind.stop)
				wallTimes, used = append(wallTimes, elapsed), append(used, cpu)
				if kind.name == "kill" {
					appendToAllPartitions(t, b)
				}
			}
			slices.Sort(wallTimes)
			slices.Sort(used)
			if testtier.JudgesSpeed() {
				require.Less(t, used[len(used)/2], kind.bound, "median CPU time")
				require.Less(t, wallTimes[len(wallTimes)/2], kind.bound, "median wall-clock time")
			}
			logResourceUsage(t, b, "after restart, shutdown type "+kind.name)
		})
	}
}

// The broker serves 1,000 partitions under ulimit -n 256.
func TestPartitionCountCanExceedOpenFileLimit(t *testing.T) {
	b := newBroker(t, t.TempDir())
	b.Wrapper = []string{"sh", "-c", `ulimit -n 256 && exec "$@"`, "sh"}
	require.NoError(t, b.Run())
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr))
	require.NoError(t, err)
	defer cl.Close()
	createTopic(t, cl, "many", 1000)
	produce(t, b, map[string]int{"many": 1000}, 20_000)
	logResourceUsage(t, b, "1,000 partitions, 256 descriptors")
	n, err := countOpenFiles(b)
	require.NoError(t, err)
	require.LessOrEqual(t, n, 256)
	for _, stop := range []func() error{b.Kill, b.Stop} {
		require.NoError(t, stop())
		require.NoError(t, b.Run())
		require.Equal(t, int64(20_000), sumEndOffsets(t, b, "many"))
		require.Equal(t, 20_000, consume(t, b, "many", 20_000))
	}
}

// hangTimeout only detects hangs. A clean shutdown syncs thousands of files, on a disk that other
// tests share.
const hangTimeout = 3 * time.Minute

// newBroker configures a broker whose output is logged if the test fails.
func newBroker(t *testing.T, dir string) *brokerproc.Broker {
	b, err := brokerproc.New(dir, brokerproc.NotDurable)
	require.NoError(t, err)
	b.Timeout = hangTimeout
	t.Cleanup(func() {
		_ = b.Kill()
		if t.Failed() {
			t.Log(b.Log())
		}
	})
	return b
}

// measureRestart stops and restarts the broker. It returns the wall-clock and CPU time from exec
// until five sampled partitions have been fetched.
func measureRestart(t *testing.T, b *brokerproc.Broker, stop func() error) (elapsed, cpu time.Duration) {
	t.Helper()
	start := time.Now()
	require.NoError(t, stop())
	stopped := time.Since(start)
	start = time.Now()
	require.NoError(t, b.Run())
	conn := dial(t, b.Addr)
	defer func() { _ = conn.Close() }()
	require.Equal(t, *smallPartitions+*largePartitions, conn.countOnlinePartitions())
	metadata := time.Since(start)
	for _, tp := range []struct {
		topic     string
		partition int
	}{
		{"large", *largePartitions - 1},
		{"small", 0},
		{"small", *smallPartitions / 2},
		{"large", 0},
		{"large", *largePartitions / 3},
	} {
		require.NotEmpty(t, conn.fetch(tp.topic, int32(tp.partition)), "%s-%d", tp.topic, tp.partition)
	}
	fetched := time.Since(start)
	used, err := b.CPU()
	require.NoError(t, err)
	require.Equal(t, wantRecords, sumEndOffsets(t, b, "small")+sumEndOffsets(t, b, "large"))
	t.Logf("shutdown %v; exec to Metadata %v; exec to Fetch of five partitions %v; CPU time %v",
		stopped.Round(time.Millisecond),
		metadata.Round(time.Millisecond), fetched.Round(time.Millisecond), used)
	return fetched, used
}

// wantRecords is the expected total record count of both topics.
var wantRecords int64

// appendToAllPartitions ensures that every partition has unflushed records at the next kill.
func appendToAllPartitions(t *testing.T, b *brokerproc.Broker) {
	produce(
		t, b, map[string]int{"small": *smallPartitions, "large": *largePartitions}, *smallPartitions+*largePartitions,
	)
	wantRecords += int64(*smallPartitions + *largePartitions)
}

func populateTopics(t *testing.T, b *brokerproc.Broker) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr))
	require.NoError(t, err)
	defer cl.Close()
	createTopic(t, cl, "small", *smallPartitions)
	createTopic(t, cl, "large", *largePartitions)
	produce(t, b, map[string]int{"small": *smallPartitions, "large": *largePartitions}, *recordCount)
}

func createTopic(t *testing.T, cl *kgo.Client, topic string, partitions int) {
	start := time.Now()
	admin := kadm.NewClient(cl)
	admin.SetTimeoutMillis(60_000)
	_, err := admin.CreateTopic(t.Context(), int32(partitions), 1, nil, topic)
	require.NoError(t, err)
	t.Logf("topic of %d partitions created in %v", partitions, time.Since(start).Round(time.Millisecond))
}

// produce distributes n records round-robin over the partitions of topics.
func produce(t *testing.T, b *brokerproc.Broker, topics map[string]int, n int) {
	start := time.Now()
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(100*time.Millisecond), kgo.MaxBufferedRecords(min(n+1, 2_100_000)),
		kgo.MaxBufferedBytes(1<<30), kgo.ProducerBatchCompression(kgo.NoCompression()))
	require.NoError(t, err)
	defer cl.Close()
	value := make([]byte, *recordSize)
	for produced := 0; produced < n; {
		for topic, partitions := range topics {
			for p := 0; p < partitions && produced < n; p++ {
				produced++
				cl.Produce(t.Context(), &kgo.Record{Topic: topic, Partition: int32(p), Value: value},
					func(_ *kgo.Record, err error) {
						if err != nil {
							t.Error(err)
						}
					})
			}
		}
	}
	require.NoError(t, cl.Flush(t.Context()))
	t.Logf("%d records produced in %v", n, time.Since(start).Round(time.Millisecond))
}

// sumEndOffsets returns the sum of a topic's end offsets.
func sumEndOffsets(t *testing.T, b *brokerproc.Broker, topic string) int64 {
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr))
	require.NoError(t, err)
	defer cl.Close()
	ends, err := kadm.NewClient(cl).ListEndOffsets(t.Context(), topic)
	require.NoError(t, err)
	require.NoError(t, ends.Error())
	sum := int64(0)
	ends.Each(func(o kadm.ListedOffset) { sum += o.Offset })
	return sum
}

func consume(t *testing.T, b *brokerproc.Broker, topic string, want int) int {
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	defer cancel()
	cl, err := kgo.NewClient(
		kgo.SeedBrokers(b.Addr), kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
	)
	require.NoError(t, err)
	defer cl.Close()
	n := 0
	for n < want {
		fetches := cl.PollFetches(ctx)
		require.NoError(t, fetches.Err())
		n += fetches.NumRecords()
	}
	return n
}

func logResourceUsage(t *testing.T, b *brokerproc.Broker, when string) {
	now, peak, err := b.RSS()
	require.NoError(t, err)
	n, err := countOpenFiles(b)
	require.NoError(t, err)
	t.Logf("%s: RSS %d MiB (peak %d), %d descriptors", when, now>>20, peak>>20, n)
}

func countOpenFiles(b *brokerproc.Broker) (int, error) {
	entries, err := os.ReadDir(filepath.Join("/proc", fmt.Sprint(b.Pid()), "fd"))
	return len(entries), err
}
