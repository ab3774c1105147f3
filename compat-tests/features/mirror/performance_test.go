package mirror

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

// backlogMB is the megabytes of record values that a throughput test copies.
const backlogMB = 3000

const (
	recordBytes = 1000
	mib         = 1 << 20
)

// fillTopic creates a topic with backlogMB megabytes of values that compress to about half.
func fillTopic(s *site, topic string, partitions int32, codec kgo.CompressionCodec) (records int64) {
	s.createTopic(topic, partitions)
	var text []byte
	for len(text) < 16*mib {
		text = fmt.Appendf(text, `{"order":%d,"customer":"%x","status":"paid"}`, rand.Int32(), rand.Uint32())
	}
	client := s.Client(
		kgo.ProducerBatchCompression(codec),
		kgo.ProducerLinger(50*time.Millisecond),
		kgo.ProducerBatchMaxBytes(256<<10),
	)
	defer client.Close()
	records = int64(backlogMB) * 1e6 / recordBytes
	promise := kgo.AbortingFirstErrPromise(client)
	for i := range records {
		value := text[rand.IntN(len(text)-recordBytes):][:recordBytes]
		client.Produce(s.t.Context(), &kgo.Record{
			Topic:     topic,
			Partition: int32(i % int64(partitions)),
			Value:     value,
		}, promise.Promise())
	}
	require.NoError(s.t, promise.Err())
	return records
}

// copyResult describes a copy. Bytes are those of the uncompressed values.
type copyResult struct {
	megabytesPerSecond float64
	cpuSecondsPerGB    float64
}

func (r copyResult) String() string {
	return fmt.Sprintf("%.0f MB/s, %.2f CPU-s/GB", r.megabytesPerSecond, r.cpuSecondsPerGB)
}

// prefaultMemory fills the page cache with a file as large as the backlog, and returns a function
// that frees it ahead of a copy. A virtual machine returns free memory to the hypervisor, and
// faulting it back in would cost more than the copy.
func prefaultMemory(t *testing.T) (release func(copiedBytes int64)) {
	f, err := os.Create(filepath.Join(t.TempDir(), "prefault"))
	require.NoError(t, err)
	t.Cleanup(func() { _ = f.Close() })
	chunk := make([]byte, 1e6)
	for range backlogMB {
		_, err := f.Write(chunk)
		require.NoError(t, err)
	}
	return func(copiedBytes int64) {
		require.NoError(t, f.Truncate(max(0, int64(backlogMB)*1e6-copiedBytes-128*mib)))
	}
}

// measureCopy calls start and waits until the destination has all records of a topic. It
// measures the throughput, and the CPU time of the destination and of the processes whose IDs start
// returns. It excludes the first third of the records, which covers startup, JIT compilation and
// TCP slow start.
func measureCopy(destination *site, topic string, records int64, start func() (pids []int)) copyResult {
	t := destination.t
	release := prefaultMemory(t)
	pids := append(start(), destination.Nodes[0].Pid())
	sample := func(atLeast int64) (copied int64, at time.Time, cpu time.Duration) {
		for deadline := time.Now().Add(10 * time.Minute); copied < atLeast; time.Sleep(20 * time.Millisecond) {
			ends, err := destination.endOffsets(t.Context(), topic)
			copied, at = 0, time.Now()
			for _, end := range ends {
				copied += end
			}
			release(copied * recordBytes)
			require.True(t, at.Before(deadline), "copied %d of %d records: %v", copied, records, err)
		}
		for _, pid := range pids {
			used, err := brokerproc.ProcessCPUTime(strconv.Itoa(pid))
			require.NoError(t, err)
			cpu += used
		}
		return copied, at, cpu
	}
	first, startTime, startCPU := sample(records / 3)
	last, endTime, endCPU := sample(records)
	require.Equal(t, records, last)
	require.Less(t, first, last, "the copy was too short to measure; raise backlogMB")
	bytes := float64(last-first) * recordBytes
	return copyResult{bytes / 1e6 / endTime.Sub(startTime).Seconds(), (endCPU - startCPU).Seconds() / (bytes / 1e9)}
}

// measureMirror creates a mirror, and measures and logs its copy of the topic "backlog".
func measureMirror(source, destination *site, records int64) copyResult {
	t := destination.t
	idle, _ := memoryMiB(t, destination.Nodes[0])
	create := destination.CLI("mirror", "create", mirrorName, "--from", source.Addr())
	result := measureCopy(destination, "backlog", records, func() []int {
		require.NoError(t, create.Start())
		return nil
	})
	require.NoError(t, create.Wait())
	_, peak := memoryMiB(t, destination.Nodes[0])
	t.Logf("%v, peak memory %d MiB above idle, load average %s", result, peak-idle, loadAverage())
	return result
}

// memoryMiB returns the current and the peak resident memory of a process.
func memoryMiB(t *testing.T, node *brokerproc.Broker) (current, peak int64) {
	current, peak, err := node.RSS()
	require.NoError(t, err)
	return current / mib, peak / mib
}

func loadAverage() string {
	text, _ := os.ReadFile("/proc/loadavg")
	average, _, _ := strings.Cut(string(text), " ")
	return cmp.Or(average, "unknown")
}

// Both tools copy the same backlog into an empty Mini Kafka node. CPU time is that of the
// destination broker plus, for MirrorMaker 2, its process.
func TestMirrorMakerComparisonPerformance(t *testing.T) {
	testtier.OnlyByName(t)
	prereq.Need(t, prereq.Product("mirrormaker"))
	for name, codec := range map[string]kgo.CompressionCodec{"none": kgo.NoCompression(), "lz4": kgo.Lz4Compression()} {
		t.Run(name, func(t *testing.T) {
			source := startSource(t, 1)
			records := fillTopic(source, "backlog", 6, codec)
			var native, mirrorMaker copyResult
			t.Run("mirror", func(t *testing.T) {
				destination := startSite(t, 1)
				native = measureMirror(source, destination, records)
			})
			t.Run("MirrorMaker", func(t *testing.T) {
				destination := startSite(t, 1)
				mirrorMaker = measureCopy(destination, "east.backlog", records, func() []int {
					return []int{startMirrorMaker(t, source, destination, name)}
				})
				t.Logf("%v, load average %s", mirrorMaker, loadAverage())
			})
			t.Logf("the mirror has %.1f times the throughput of MirrorMaker 2 and uses 1/%.1f of its CPU time per GB",
				native.megabytesPerSecond/mirrorMaker.megabytesPerSecond,
				mirrorMaker.cpuSecondsPerGB/native.cpuSecondsPerGB)
		})
	}
}

// startMirrorMaker starts MirrorMaker 2, tuned for throughput, and returns its process ID.
func startMirrorMaker(t *testing.T, source, destination *site, compression string) int {
	properties := []string{
		"clusters=east,west", "east.bootstrap.servers=" + source.Addr(), "west.bootstrap.servers=" + destination.Addr(),
		"east->west.enabled=true", "east->west.topics=backlog", "tasks.max=2", "emit.heartbeats.enabled=false",
		"sync.topic.acls.enabled=false",
		"east->west.offset-syncs.topic.location=target", "replication.factor=1",
		"west.producer.batch.size=524288", "west.producer.linger.ms=20", "west.producer.send.buffer.bytes=-1",
		"west.producer.compression.type=" + compression,
		"east.consumer.receive.buffer.bytes=-1", "east.consumer.max.partition.fetch.bytes=4194304",
		"east.consumer.max.poll.records=2000",
	}
	for _, topic := range []string{
		"checkpoints.topic", "heartbeats.topic", "offset-syncs.topic", "offset.storage", "status.storage",
		"config.storage",
	} {
		properties = append(properties, topic+".replication.factor=1")
	}
	path := filepath.Join(t.TempDir(), "mm2.properties")
	require.NoError(t, os.WriteFile(path, []byte(strings.Join(properties, "\n")), 0o600))
	t.Setenv("KAFKA_TIER", "4")
	cmd := brokerproc.KafkaJava("ecosystem/connect", "1g", "org.apache.kafka.connect.mirror.MirrorMaker", path,
		"--clusters", "west")
	var log syncBuffer
	cmd.Stdout, cmd.Stderr = &log, &log
	require.NoError(t, brokerproc.StartChild(cmd))
	t.Cleanup(func() {
		_, _ = cmd.Process.Kill(), cmd.Wait()
		if t.Failed() {
			t.Log(log.String())
		}
	})
	return cmd.Process.Pid
}

func TestWANSinglePartitionPerformance(t *testing.T) {
	testtier.OnlyByName(t)
	if !isolate(t) {
		return
	}
	link := newWAN(t)
	source := startSiteOn(t, link.east, 1, sourceImplementation(), "socket.send.buffer.bytes=-1")
	destination := startSiteOn(t, link.west, 1, brokerproc.MiniKafka)
	link.requireDelay(t)
	records := fillTopic(source, "backlog", 1, kgo.NoCompression())
	measureMirror(source, destination, records)
}

func TestWANRecoveryPointPerformance(t *testing.T) {
	testtier.OnlyByName(t)
	if !isolate(t) {
		return
	}
	link := newWAN(t)
	source := startSiteOn(t, link.east, 3, sourceImplementation())
	destination := startSiteOn(t, link.west, 3, brokerproc.MiniKafka)
	load := &transactionalLoad{topic: "orders", partitions: 6}
	source.createTopic(load.topic, load.partitions)
	source.createTopic("bulk", 6)
	source.commitOffset("billing", load.topic, 0)
	destination.mirror("create", mirrorName, "--from", source.Addr())
	load.start(source)
	bulk := source.CLI("perf", "produce", "bulk", "--rate", "5000", "--linger", "10ms", "--duration", "10m")
	require.NoError(t, bulk.Start())
	defer func() { _, _ = bulk.Process.Kill(), bulk.Wait() }()
	destination.awaitRPO(10 * time.Second)
	var samples []float64
	for start := time.Now(); time.Since(start) < 30*time.Second; time.Sleep(170 * time.Millisecond) {
		samples = append(samples, *destination.describe().RPOSeconds)
	}
	slices.Sort(samples)
	t.Logf("RPO with transactions and 5 MB/s: median %.2f s, max %.2f s in %d samples, load average %s",
		samples[len(samples)/2], slices.Max(samples), len(samples), loadAverage())
}

func TestThousandPartitionFailoverPerformance(t *testing.T) {
	testtier.OnlyByName(t)
	const topics, partitions = 10, 100
	source, destination := startSource(t, 1), startSite(t, 3)
	produceToAll := func(s *site, opts ...kgo.Opt) {
		var records []*kgo.Record
		for i := range topics * partitions {
			records = append(records, &kgo.Record{
				Topic:     fmt.Sprint("topic", i/partitions),
				Partition: int32(i % partitions),
				Value:     []byte("value"),
			})
		}
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		client := s.Client(opts...)
		if len(opts) > 0 {
			require.NoError(t, client.BeginTransaction())
		}
		require.NoError(t, client.ProduceSync(ctx, records...).FirstErr())
	}
	for i := range topics {
		source.createTopic(fmt.Sprint("topic", i), partitions)
	}
	produceToAll(source)
	idle, _ := memoryMiB(t, destination.Nodes[0])
	destination.mirror("create", mirrorName, "--from", source.Addr())
	destination.awaitRPO(time.Minute)
	produceToAll(source, kgo.TransactionalID("open"), kgo.TransactionTimeout(10*time.Minute))
	for i := range topics {
		awaitCopy(source, destination, fmt.Sprint("topic", i))
	}
	for _, node := range destination.Nodes {
		_, peak := memoryMiB(t, node)
		t.Logf("peak memory with 1,000 mirrored replicas: %d MiB above an empty node", peak-idle)
	}
	source.kill()

	start := time.Now()
	destination.mirror("failover", mirrorName)
	elapsed := time.Since(start)
	produceToAll(destination)
	t.Logf("failover with an open transaction in each partition took %v; all partitions had acknowledged a write after %v; load average %s",
		elapsed.Round(time.Millisecond), time.Since(start).Round(time.Millisecond), loadAverage())
	require.Len(t, valuesOf(destination.read("topic0", readCommitted)), 2*partitions)
}

// TestIdleTrafficPerformance counts the IP packets in both directions between two sites.
func TestIdleTrafficPerformance(t *testing.T) {
	testtier.OnlyByName(t)
	if !isolate(t) {
		return
	}
	const topics, partitions, groups = 100, 10, 2000
	const maxBytesPerSecond, window = 30_000, 60 * time.Second
	link := newWAN(t)
	source := startSiteOn(t, link.east, 1, sourceImplementation())
	destination := startSiteOn(t, link.west, 1, brokerproc.MiniKafka)
	for i := range topics {
		source.createTopic(fmt.Sprint("idle-topic-", i), partitions)
	}
	for i := range groups {
		source.commitOffset(fmt.Sprint("idle-consumer-group-", i), fmt.Sprint("idle-topic-", i%topics), 0)
	}
	destination.mirror("create", mirrorName, "--from", source.Addr())
	destination.awaitRPO(5 * time.Second)
	time.Sleep(5 * time.Second)
	before, start := link.bytes.Load(), time.Now()
	var samples []float64
	for ; time.Since(start) < window; time.Sleep(2170 * time.Millisecond) {
		samples = append(samples, *destination.describe().RPOSeconds)
	}
	rate := float64(link.bytes.Load()-before) / time.Since(start).Seconds()
	slices.Sort(samples)
	t.Logf("idle traffic: %.1f kB/s; RPO: median %.2f s, max %.2f s; load average %s",
		rate/1000, samples[len(samples)/2], slices.Max(samples), loadAverage())
	require.Less(t, rate, float64(maxBytesPerSecond))
}
