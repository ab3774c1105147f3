package killtest

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/compat-tests/harness/loopdisk"
)

// startWithTwoLogDirs starts a broker with its metadata and first log directory on the host's disk
// and its second on d. It returns the partition on the host's disk as good and the partition on d
// as bad.
func startWithTwoLogDirs(t *testing.T, d *loopdisk.Disk) (b *brokerproc.Broker, good, bad int32) {
	first, second := filepath.Join(t.TempDir(), "first"), filepath.Join(d.Dir, "second")
	b, err := brokerproc.New(t.TempDir(), "log.dirs="+first+","+second, "metadata.log.dir="+first)
	require.NoError(t, err)
	t.Cleanup(func() { _ = b.Kill() })
	require.NoError(t, b.Run())
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr))
	require.NoError(t, err)
	defer cl.Close()
	_, err = kadm.NewClient(cl).CreateTopic(t.Context(), 2, 1, nil, topic)
	require.NoError(t, err)
	// DescribeLogDirs waits until the logs are created.
	_, err = kadm.NewClient(cl).DescribeAllLogDirs(t.Context(), nil)
	require.NoError(t, err)
	_, err = os.Stat(filepath.Join(second, topic+"-0"))
	if err == nil {
		return b, 1, 0
	}
	_, err = os.Stat(filepath.Join(second, topic+"-1"))
	require.NoError(t, err, "neither partition is in the second directory")
	return b, 0, 1
}

// produceUntilError sequentially produces up to maxRecords numbered records of size bytes. It
// returns the number acknowledged and the first error.
func produceUntilError(
	t *testing.T, b *brokerproc.Broker, partition int32, from int64, size, maxRecords int,
) (acked int64, err error) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.DefaultProduceTopic(topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.DisableIdempotentWrite(), kgo.RecordRetries(0), kgo.ProducerBatchMaxBytes(1<<20),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	require.NoError(t, err)
	defer cl.Close()
	for acked < int64(maxRecords) {
		value := binary.BigEndian.AppendUint64(make([]byte, 0, size), uint64(from+acked))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		err := cl.ProduceSync(ctx, &kgo.Record{Partition: partition, Value: value[:size]}).FirstErr()
		cancel()
		if err != nil {
			return acked, err
		}
		acked++
	}
	return acked, nil
}

// countSequentialRecords consumes a partition, requires its records to be numbered 0, 1, 2, ... and
// returns their count.
func countSequentialRecords(t *testing.T, b *brokerproc.Broker, partition int32) int64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.FetchMaxWait(50*time.Millisecond),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {partition: kgo.NewOffset().At(0)}}))
	require.NoError(t, err)
	defer cl.Close()
	ends, err := kadm.NewClient(cl).ListEndOffsets(ctx, topic) // err may concern another partition.
	end, ok := ends.Lookup(topic, partition)
	require.True(t, ok, "%v", err)
	require.NoError(t, end.Err)
	next := int64(0)
	for next < end.Offset {
		fetches := cl.PollFetches(ctx)
		require.NoError(t, fetches.Err())
		for _, rec := range fetches.Records() {
			require.Equal(t, next, rec.Offset)
			require.Equal(t, uint64(next), binary.BigEndian.Uint64(rec.Value))
			next++
		}
	}
	return next
}

// The test produces until the disk of the second log directory is full.
func TestDiskFullLeavesOtherLogDirWritable(t *testing.T) {
	if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
		return
	}
	d := loopdisk.New(t, 48)
	filler := filepath.Join(d.Dir, "filler")
	require.NoError(t, os.WriteFile(filler, make([]byte, 16<<20), 0o600))
	b, good, bad := startWithTwoLogDirs(t, d)
	acked, err := produceUntilError(t, b, bad, 0, 300_000, 1000)
	require.ErrorIs(t, err, kerr.KafkaStorageError)
	require.Greater(t, acked, int64(10))
	n, err := produceUntilError(t, b, good, 0, 1000, 100)
	require.NoError(t, err, "the healthy log directory must accept writes")
	require.EqualValues(t, 100, n)
	require.EqualValues(t, 100, countSequentialRecords(t, b, good))
	require.EqualValues(t, acked, countSequentialRecords(t, b, bad), "existing records must stay readable")

	require.NoError(t, os.Remove(filler))
	more, err := produceUntilError(t, b, bad, acked, 300_000, 10)
	require.NoError(t, err, "writes must resume without a restart once space is freed")
	require.NoError(t, b.Stop())
	require.NoError(t, b.Run())
	require.EqualValues(t, acked+more, countSequentialRecords(t, b, bad))
	t.Logf("%d records acknowledged before the disk was full, %d after", acked, more)
}

// The metadata log is on the full disk too. Creating and deleting topics must still work, and a
// deletion must free space.
func TestDiskFullRejectsProduceButAllowsTopicChanges(t *testing.T) {
	if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
		return
	}
	d := loopdisk.New(t, 48)
	b, err := brokerproc.New(t.TempDir(),
		"log.dirs="+filepath.Join(d.Dir, "data"), "log.segment.delete.delay.ms=0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = b.Kill() })
	require.NoError(t, b.Run())
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr))
	require.NoError(t, err)
	defer cl.Close()
	admin := kadm.NewClient(cl)
	for round := range 3 {
		_, err = admin.CreateTopic(t.Context(), 1, 1, nil, topic)
		require.NoError(t, err)
		acked, err := produceUntilError(t, b, 0, 0, 300_000, 1000)
		require.ErrorIs(t, err, kerr.KafkaStorageError)
		require.Greater(t, acked, int64(10))
		for i := range 20 {
			_, err = admin.CreateTopic(t.Context(), 1, 1, nil, fmt.Sprintf("on-a-full-disk-%d-%d", round, i))
			require.NoError(t, err)
		}
		require.NoError(t, b.Kill())
		require.NoError(t, b.Run(), "startup on a full disk")
		require.EqualValues(t, acked, countSequentialRecords(t, b, 0))
		_, err = produceUntilError(t, b, 0, acked, 300_000, 1)
		require.ErrorIs(t, err, kerr.KafkaStorageError)
		_, err = admin.DeleteTopic(t.Context(), topic)
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			remaining, err := filepath.Glob(filepath.Join(d.Dir, "data", topic+"-0*"))
			return err == nil && len(remaining) == 0
		}, time.Minute, 10*time.Millisecond, "the deleted topic's log was not removed")
		t.Logf("%d records acknowledged before the disk was full", acked)
	}
}

// requireOfflineError requires a storage error or, once the controller knows of the failed
// directory, a leadership error.
func requireOfflineError(t *testing.T, err error) {
	t.Helper()
	for _, want := range []error{kerr.KafkaStorageError, kerr.LeaderNotAvailable, kerr.NotLeaderForPartition} {
		if errors.Is(err, want) {
			return
		}
	}
	t.Fatalf("got %v, want an offline partition error", err)
}

// isTraced reports whether a tracer is attached to all threads of the broker.
func isTraced(b *brokerproc.Broker) bool {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", b.Pid()))
	return err == nil && len(threads) > 0 && !slices.ContainsFunc(threads, func(path string) bool {
		status, err := os.ReadFile(path)
		return err != nil || strings.Contains(string(status), "TracerPid:\t0\n")
	})
}

// The test uses strace to fail one fdatasync of the journal.
func TestFailedFsyncTakesLogDirOfflineImmediately(t *testing.T) {
	if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
		return
	}
	d := loopdisk.New(t, 256)
	b, good, bad := startWithTwoLogDirs(t, d)
	acked, err := produceUntilError(t, b, bad, 0, 1000, 20)
	require.NoError(t, err)
	journal := filepath.Join(d.Dir, "second", ".journal-0")
	trace := filepath.Join(t.TempDir(), "trace")
	strace := exec.Command("strace", "-f", "-p", strconv.Itoa(b.Pid()), "-o", trace, "-P", journal,
		"-e", "trace=fdatasync", "-e", "inject=fdatasync:error=EIO:when=1")
	require.NoError(t, brokerproc.StartChild(strace))
	t.Cleanup(func() { _ = strace.Process.Kill() })
	require.Eventually(t, func() bool { return isTraced(b) }, time.Minute, 5*time.Millisecond, "strace did not attach")
	more, err := produceUntilError(t, b, bad, acked, 1000, 50)
	requireOfflineError(t, err)
	acked += more
	_, err = produceUntilError(t, b, bad, acked, 1000, 1)
	requireOfflineError(t, err)
	n, err := produceUntilError(t, b, good, 0, 1000, 20)
	require.NoError(t, err, "the healthy log directory must accept writes")
	require.EqualValues(t, 20, n)
	require.True(t, b.Running())
	require.NoError(t, strace.Process.Signal(syscall.SIGINT))
	_ = strace.Wait()
	calls, err := os.ReadFile(trace)
	require.NoError(t, err)
	require.Equal(t, 1, strings.Count(string(calls), "fdatasync("), "a failed fdatasync must not be retried:\n%s",
		calls)
	require.NoError(t, b.Kill())
	d.Remount() // The runbook requires this before the restart.
	require.NoError(t, b.Run())
	require.GreaterOrEqual(t, countSequentialRecords(t, b, bad), acked)
	require.EqualValues(t, 20, countSequentialRecords(t, b, good))
	require.Contains(t, b.Log(), "log directory is offline")
	output, status := brokerproc.ClusterOf(t, b).RunCLI("cluster", "health", "--wait", "1m")
	require.Zero(t, status, output)
}

// As in Apache Kafka, the partitions of an unreadable directory have no leader and are not
// recreated empty in the other directory.
func TestUnreadableLogDirAtStartupLeavesOtherDirOnline(t *testing.T) {
	if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
		return
	}
	d := loopdisk.New(t, 64)
	b, good, bad := startWithTwoLogDirs(t, d)
	for _, p := range []int32{good, bad} {
		_, err := produceUntilError(t, b, p, 0, 1000, 20)
		require.NoError(t, err)
	}
	require.NoError(t, b.Stop())
	require.NoError(t, d.CutPower()) // Every access now fails with EIO.
	require.NoError(t, b.Run())
	require.EqualValues(t, 20, countSequentialRecords(t, b, good))
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr))
	require.NoError(t, err)
	defer cl.Close()
	topics, err := kadm.NewClient(cl).ListTopics(t.Context(), topic)
	require.NoError(t, err)
	require.ErrorIs(t, topics[topic].Partitions[bad].Err, kerr.LeaderNotAvailable)
	require.NoError(t, topics[topic].Partitions[good].Err)
	require.NoError(t, b.Stop())
	d.Remount()
	require.NoError(t, b.Run())
	require.EqualValues(t, 20, countSequentialRecords(t, b, good))
	require.EqualValues(t, 20, countSequentialRecords(t, b, bad))
}
