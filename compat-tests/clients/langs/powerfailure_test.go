package langs

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/compat-tests/harness/loopdisk"
	"minikafka/internal/testutil/prereq"
)

var crashConfig = flag.String("crash-config", "",
	"key=value for the brokers of TestClientsSurvivePowerFailures, to check that the test can fail")

// Brokers with default settings lose power under exactly-once Kafka Streams, the idempotent producers of Java and
// franz-go, and a share group with a Java and a librdkafka member. With Apache Kafka's default, the test fails:
//
//	go test -run TestClientsSurvivePowerFailures -crash-config log.flush.interval.messages=9223372036854775807
func TestClientsSurvivePowerFailures(t *testing.T) {
	prereq.Need(t, prereq.Langs, prereq.Root)
	// Not parallel, like TestStreamsExactlyOnceUnderFailures. Only the two long subtests run side by side.
	t.Run("dev", func(t *testing.T) {
		t.Parallel()
		if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
			return
		}
		disks := loopdisk.NewSet(t, 1, powerDiskMiB)
		dataDir := filepath.Join(disks[0].Dir, "data")
		c := startCrashTest(t, dataDir, func(b *brokerproc.Broker) {
			runAsDev(b, dataDir, strings.Fields(*crashConfig)...)
		})
		startPowerWorkload(c, disks).survive(crashCount(t))
	})
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
			return
		}
		disks := loopdisk.NewSet(t, 3, powerDiskMiB)
		spec := brokerproc.CombinedNodes(brokerproc.MiniKafka, len(disks),
			"default.replication.factor=3", "min.insync.replicas=2", *crashConfig)
		var dataDirs []string
		for i, disk := range disks {
			dataDirs = append(dataDirs, filepath.Join(disk.Dir, "data"))
			spec.InitialNodes[i].LogDirs = []string{dataDirs[i]}
		}
		c := newCrashTest(t, brokerproc.StartCluster(t, spec), dataDirs...)
		startPowerWorkload(c, disks).survive(crashCount(t))
	})
	// A single server of that release was durable, so its successor must keep every acknowledged write.
	t.Run("upgraded server", func(t *testing.T) {
		released := brokerproc.BinaryOf(t, "fdf08c99")
		if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
			return
		}
		disks := loopdisk.NewSet(t, 1, powerDiskMiB)
		c := startCrashTest(t, filepath.Join(disks[0].Dir, "data"), func(b *brokerproc.Broker) {
			b.Binary = released
			require.NoError(t, b.Configure(*crashConfig))
		})
		w := startPowerWorkload(c, disks)
		c.broker.Binary = "" // The start after the first power failure uses the binary under test.
		w.survive(2)
	})
}

const (
	powerDiskMiB = 4096

	// The names of the Streams application, of the share group and its topic, and of the producers' topics.
	streamsApp, queueName, numbersTopic, wideTopic = "app", "queue", "numbers", "wide"
	// widePartitions is large enough that each Produce request has many small writes, which share one sync.
	widePartitions = 32
)

// powerWorkload is the set of clients that run across the power failures.
type powerWorkload struct {
	*crashTest
	disks        loopdisk.Set
	input, wide  *backgroundProducer
	writer       *worker
	shareMembers []*worker
	// sendsLargeRecords is set only just before a failure, so that a hundred failures fit on the disks.
	sendsLargeRecords atomic.Bool
}

func startPowerWorkload(c *crashTest, disks loopdisk.Set) *powerWorkload {
	t, addr := c.t, c.cluster.Addr()
	createStreamsTopics(t, c.client, streamsApp)
	createTopic(t, c.client, queueName, 3)
	createTopic(t, c.client, numbersTopic, 3)
	createTopic(t, c.client, wideTopic, widePartitions)
	setGroupConfigs(t, c.client, queueName, map[string]string{"share.auto.offset.reset": "earliest"})

	w := &powerWorkload{crashTest: c, disks: disks}
	w.input = startCustomProducer(t, addr, 50*time.Millisecond, 2, func(n int) []*kgo.Record {
		task := []byte(strconv.Itoa(n))
		return append(streamsInput(streamsApp, n), &kgo.Record{Topic: queueName, Key: task, Value: task})
	})
	w.wide = startCustomProducer(t, addr, 50*time.Millisecond, 1, w.wideRecords,
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	// An outage can outlast the default timeout of 10 s. As with Apache Kafka, the late commit would then get
	// INVALID_TXN_STATE, which ends a Streams thread.
	c.startWorker(streams, "streams", "prefix="+streamsApp, "state="+t.TempDir(), "transactionTimeoutMs=120000")
	w.writer = c.startWorker(java, "write", "topic="+numbersTopic, "partitions=3")
	for _, program := range []clientProgram{javaShare, confluent} {
		member := c.startWorker(program, "share", "topic="+queueName, "group="+queueName, "mode=implicit")
		w.shareMembers = append(w.shareMembers, member)
	}
	w.awaitProgress(acknowledgedPositions{})
	return w
}

// wideRecords returns the nth record of each partition of wideTopic. A broker syncs a large batch in its own segment,
// and small ones in the journal, so each partition gets both.
func (w *powerWorkload) wideRecords(n int) []*kgo.Record {
	records := make([]*kgo.Record, widePartitions)
	for i := range records {
		records[i] = &kgo.Record{Topic: wideTopic, Partition: int32(i), Value: []byte(strconv.Itoa(n))}
	}
	if w.sendsLargeRecords.Load() && n%2 == 0 {
		records[rand.N(widePartitions)].Key = make([]byte, rand.N(900_000))
	}
	return records
}

// survive cuts the power the given number of times, and then stops the clients and checks their results.
func (w *powerWorkload) survive(failures int) {
	start := time.Now()
	for failure := range failures {
		w.sendsLargeRecords.Store(true)
		sleepRandomly(500 * time.Millisecond)
		before := w.positions()
		require.NoError(w.t, w.cluster.CutPower(w.disks))
		w.sendsLargeRecords.Store(false)
		w.disks.Remount()
		require.NoError(w.t, w.cluster.Run())
		after := w.positions()
		require.NoError(w.t, after.checkNotBehind(before), "power failure %d", failure+1)
		w.awaitProgress(after)
		w.requireNoLossReport()
		w.t.Logf("%6.1f s: all clients continue after power failure %d", time.Since(start).Seconds(), failure+1)
	}
	w.verify()
}

func (w *powerWorkload) positions() (p acknowledgedPositions) {
	w.await("the offsets", func(ctx context.Context) (err error) {
		p, err = readPositions(ctx, w.admin)
		return err
	})
	return p
}

func (w *powerWorkload) awaitProgress(from acknowledgedPositions) {
	w.await("the progress of all clients", func(context.Context) error { return w.positions().checkAheadOf(from) })
}

// verify stops the clients, and checks that every record has had its effect exactly once.
func (w *powerWorkload) verify() {
	t, addr := w.t, w.cluster.Addr()
	w.stopWorkers(w.writer)
	written, err := strconv.Atoi(strings.TrimPrefix(w.writer.events("wrote")[0], "wrote "))
	require.NoError(t, err)
	wide := w.wide.stop(t) / widePartitions
	total := w.input.stop(t) / 4
	requireNumberedRecords(t, addr, numbersTopic, 3, written)
	requireNumberedRecords(t, addr, wideTopic, widePartitions, wide)
	verifyStreamsOutput(t, addr, streamsApp, total)
	readCommittedRecords(t, addr, queueName, total)
	w.await("the delivery of every task", func(context.Context) error {
		accepted := map[string]bool{}
		for _, member := range w.shareMembers {
			for _, event := range member.events("accept") {
				accepted[event] = true
			}
		}
		if len(accepted) != total {
			return fmt.Errorf("%d of %d tasks were delivered", len(accepted), total)
		}
		return nil
	})
	w.awaitHealthy()
	w.stopWorkers(w.workers...)
	t.Logf("%d lines, pairs and tasks each, %d records of the Java producer and %d of franz-go",
		total, 3*written, widePartitions*wide)
}

// acknowledgedPositions holds a sum of offsets for each kind of client. The broker returns only offsets that it has
// acknowledged or could acknowledge, so no sum may decrease.
type acknowledgedPositions struct{ streamsCommits, shareStarts, javaEnds, franzEnds int64 }

func readPositions(ctx context.Context, admin *kadm.Client) (p acknowledgedPositions, _ error) {
	commits, commitsErr := admin.FetchOffsets(ctx, streamsApp)
	commits.Each(func(o kadm.OffsetResponse) { p.streamsCommits += max(o.At, 0) })
	ends, endsErr := admin.ListEndOffsets(ctx, numbersTopic, wideTopic)
	for _, o := range ends[numbersTopic] {
		p.javaEnds += o.Offset
	}
	for _, o := range ends[wideTopic] {
		p.franzEnds += o.Offset
	}
	starts, startsErr := admin.DescribeShareGroupOffsets(ctx, queueName)
	for _, partitions := range starts[queueName].Offsets {
		for _, o := range partitions {
			p.shareStarts += max(o.StartOffset, 0)
			startsErr = errors.Join(startsErr, o.Err)
		}
	}
	return p, errors.Join(commitsErr, commits.Error(), endsErr, ends.Error(), startsErr, starts.Error())
}

// leastGain returns the smallest increase of a sum since before.
func (p acknowledgedPositions) leastGain(before acknowledgedPositions) int64 {
	return min(p.streamsCommits-before.streamsCommits, p.shareStarts-before.shareStarts,
		p.javaEnds-before.javaEnds, p.franzEnds-before.franzEnds)
}

func (p acknowledgedPositions) checkAheadOf(before acknowledgedPositions) error {
	if p.leastGain(before) <= 0 {
		return fmt.Errorf("a client has stalled: the offsets were %+v and are %+v", before, p)
	}
	return nil
}

func (p acknowledgedPositions) checkNotBehind(before acknowledgedPositions) error {
	if p.leastGain(before) < 0 {
		return fmt.Errorf("acknowledged writes are lost: the offsets were %+v and are %+v", before, p)
	}
	return nil
}

// requireNumberedRecords checks that each partition has the values 0 to count-1, once and in order.
func requireNumberedRecords(t *testing.T, addr, topic string, partitions, count int) {
	for partition, values := range readCommittedValues(t, addr, topic, partitions*count) {
		require.Equal(t, count, len(values), "records in %s-%d", topic, partition)
		for n, value := range values {
			require.Equal(t, strconv.Itoa(n), value, "%s-%d", topic, partition)
		}
	}
}
