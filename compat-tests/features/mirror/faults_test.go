package mirror

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/testutil/testtier"
)

func TestLeaderKillsCauseNoGapOrDuplicate(t *testing.T) {
	if !isolate(t) {
		return
	}
	// Short sessions let a killed Apache Kafka broker register again soon.
	source := startSource(t, 3, "broker.session.timeout.ms=3000", "broker.heartbeat.interval.ms=500")
	destination := startSite(t, 3)
	load := &transactionalLoad{topic: "orders", partitions: 3}
	source.createTopic(load.topic, load.partitions)
	destination.mirror("create", mirrorName, "--from", source.Addr())
	destination.awaitRPO(time.Minute)
	stop := load.start(source)
	kills := testtier.Size{CI: 4, Endurance: 50}.Get(t)
	for i := range kills {
		s := []*site{source, destination}[i%2]
		s.awaitFullISR()
		load.committed.awaitMore(t, 30)
		var leader int32
		eventually(t, func(ctx context.Context) error {
			described, err := s.describeTopic(ctx, load.topic)
			if err != nil {
				return err
			}
			if leader = described.Partitions[rand.IntN(int(load.partitions))].Leader; leader < 0 {
				return errors.New("no leader")
			}
			return nil
		})
		require.NoError(t, s.Nodes[leader-1].Kill())
		load.committed.awaitMore(t, 30)
		require.NoError(t, s.Nodes[leader-1].Run())
	}
	stop(true)
	awaitCopy(source, destination, load.topic)
	eventually(t, func(context.Context) error {
		return checkContains(valuesOf(destination.read(load.topic, readCommitted)), load.committed.values())
	})
	copied := valuesOf(destination.read(load.topic, readCommitted))
	require.NoError(t, checkContains(load.committing.values(), copied), "aborted records are visible")
	requireNoDuplicates(t, copied)
	destination.awaitRPO(10 * time.Second)
	t.Logf("%d kills, %d committed records", kills, len(copied))
}

// The source loses its last batch and then grows beyond its previous end, so offsets alone do not
// reveal the divergence.
func TestSourceTruncationIsReportedAndResynced(t *testing.T) {
	if !isolate(t) {
		return
	}
	source := startSource(t, 1)
	destination := startMirror(source)
	for _, scenario := range []string{"running", "down"} {
		t.Logf("the destination is %s during the truncation", scenario)
		kept, lost := numbered("kept", 5), numbered("lost", 3)
		source.createTopic(scenario, 1)
		source.produce(scenario, kept...)
		source.createTopic("healthy", 1)
		size := fileSize(t, source.firstSegment(scenario))
		source.produce(scenario, lost...)
		awaitCopy(source, destination, scenario)
		if scenario == "down" {
			destination.kill()
		}
		source.kill()
		require.NoError(t, os.Truncate(source.firstSegment(scenario), size))
		source.start()
		source.produce(scenario, numbered("replacement", 10)...)
		if scenario == "down" {
			destination.start()
		}
		checkDivergence(source, destination, scenario, kept, lost)
		source.produce("healthy", scenario)
		awaitCopy(source, destination, "healthy")
	}
}

// A restored source reuses leader epochs, so epochs do not reveal the divergence either.
func TestSourceRestoredFromBackupIsReportedAndResynced(t *testing.T) {
	if !isolate(t) {
		return
	}
	source := startSource(t, 1)
	kept, lost := numbered("kept", 5), numbered("lost", 3)
	source.createTopic("orders", 1)
	source.produce("orders", kept...)
	data, backup := filepath.Join(source.Nodes[0].Dir, "data"), filepath.Join(t.TempDir(), "data")
	require.NoError(t, source.Nodes[0].Stop())
	require.NoError(t, exec.Command("cp", "-a", data, backup).Run())
	source.start()
	source.produce("orders", lost...)
	destination := startMirror(source, "orders")

	// The destination keeps its state but does not observe the shorter log.
	resume := destination.suspend()
	source.kill()
	require.NoError(t, os.RemoveAll(data))
	require.NoError(t, os.Rename(backup, data))
	source.start()
	source.produce("orders", numbered("same-length", len(lost))...)
	source.produce("orders", numbered("more", 5)...)
	resume()
	checkDivergence(source, destination, "orders", kept, lost)
}

// checkDivergence checks that a diverged copy keeps its records until resync has saved them.
func checkDivergence(source, destination *site, topic string, kept, lost []string) {
	t := source.t
	t.Helper()
	destination.awaitDescription("diverged")
	destination.awaitMetric("minikafka_mirror_failed_partitions", 1, 1)
	_, status := destination.RunCLI("mirror", "resync", mirrorName, "--topic", topic)
	require.NotZero(t, status, "resync requires --save or --discard")
	destination.mirror("resync", mirrorName, "--topic", topic, "--dry-run")
	require.Equal(t, slices.Concat(kept, lost), valuesOf(destination.read(topic, readCommitted)))
	saveDir := t.TempDir()
	destination.mirror("resync", mirrorName, "--topic", topic, "--save", saveDir)
	require.Equal(t, lost, savedValues(t, saveDir))
	awaitCopy(source, destination, topic)
}

func fileSize(t *testing.T, path string) int64 {
	info, err := os.Stat(path)
	require.NoError(t, err)
	return info.Size()
}

func TestRecordsDeletedBeforeCopyAreCounted(t *testing.T) {
	if !isolate(t) {
		return
	}
	source := startSource(t, 1)
	source.createTopic("orders", 1)
	source.produce("orders", numbered("deleted-before-create", 10)...)
	require.NoError(t, source.deleteRecords("orders", 10))
	source.produce("orders", numbered("copied", 10)...)
	destination := startMirror(source, "orders")
	destination.awaitRPO(time.Minute)
	require.Zero(t, destination.metric("minikafka_mirror_skipped_offsets_total"))

	destination.mirror("pause", mirrorName)
	source.produce("orders", numbered("skipped", 30)...)
	source.produce("orders", numbered("kept", 5)...)
	require.NoError(t, source.deleteRecords("orders", 50))
	destination.mirror("resume", mirrorName)
	awaitCopy(source, destination, "orders")
	destination.awaitMetric("minikafka_mirror_skipped_offsets_total", 30, 30)
}

// The source compacts a tombstone away while the mirror is paused. Continuing would keep the
// deleted key on the destination forever.
func TestMissedTombstoneIsReportedAsStale(t *testing.T) {
	if !isolate(t) {
		return
	}
	source := startSource(t, 1)
	source.createTopic("users", 1, "cleanup.policy=compact", "segment.ms=50", "min.cleanable.dirty.ratio=0.01",
		"delete.retention.ms=5000")
	produce := func(key string, value []byte) {
		require.NoError(t,
			source.client.ProduceSync(t.Context(), &kgo.Record{Topic: "users", Key: []byte(key), Value: value}).
				FirstErr())
	}
	hasKey := func(s *site, key string) bool {
		return slices.ContainsFunc(s.read("users", readCommitted), func(r record) bool { return r.key == key })
	}
	produce("kept", []byte("value"))
	produce("deleted", []byte("value"))
	destination := startMirror(source, "users")
	destination.mirror("pause", mirrorName)
	produce("deleted", nil)
	eventually(t, func(context.Context) error {
		if produce("roll", []byte("rolls the active segment")); hasKey(source, "deleted") {
			return errors.New("the tombstone was not removed")
		}
		return nil
	})
	destination.mirror("resume", mirrorName)
	destination.awaitDescription("stale")
	require.True(t, hasKey(destination, "deleted"))

	destination.mirror("resync", mirrorName, "--topic", "users", "--discard")
	produce("last", []byte("value"))
	eventually(t, func(context.Context) error {
		if !hasKey(destination, "last") {
			return fmt.Errorf("the topic was not copied again:\n%s", destination.mirror("describe", mirrorName))
		}
		return nil
	})
	require.True(t, hasKey(destination, "kept"))
	require.False(t, hasKey(destination, "deleted"))
}

func TestReplacedSourceDestroysNoLocalData(t *testing.T) {
	if !isolate(t) {
		return
	}
	source := startSource(t, 1)
	original := numbered("original", 5)
	source.createTopic("orders", 1)
	source.produce("orders", original...)
	destination := startMirror(source, "orders")
	requireKept := func(reason string, want []string) {
		t.Helper()
		destination.awaitDescription(reason)
		require.Equal(t, want, valuesOf(destination.read("orders", readCommitted)))
	}

	_, err := source.admin.DeleteTopic(t.Context(), "orders")
	require.NoError(t, err)
	requireKept("source_deleted", original)

	recreated := numbered("recreated", 20)
	source.createTopic("orders", 1)
	source.produce("orders", recreated...)
	requireKept("source_recreated", original)
	saveDir := t.TempDir()
	destination.mirror("resync", mirrorName, "--topic", "orders", "--save", saveDir)
	require.Equal(t, original, savedValues(t, saveDir))
	awaitCopy(source, destination, "orders")

	source.replaceCluster()
	source.createTopic("orders", 1)
	source.produce("orders", numbered("another-cluster", 50)...)
	requireKept("cluster_changed", recreated)
	destination.mirror("failover", mirrorName)
	destination.produce("orders", "writable")
}

func TestRPOGrowsWhileSourceIsUnreachable(t *testing.T) {
	if !isolate(t) {
		return
	}
	const outage = 30 * time.Second
	source := startSource(t, 1)
	source.createTopic("orders", 1)
	source.produce("orders", "before")
	destination := startMirror(source, "orders")
	destination.awaitRPO(3 * time.Second)

	source.kill()
	killedAt := time.Now()
	destination.awaitDescription("unreachable|refused")
	// The RPO must survive a restart of the destination.
	destination.kill()
	destination.start()
	time.Sleep(time.Until(killedAt.Add(outage)))
	require.GreaterOrEqual(t, *destination.describe().RPOSeconds, outage.Seconds())
	destination.awaitMetric("minikafka_mirror_rpo_seconds", outage.Seconds(), (outage + testTimeout).Seconds())
	out, status := destination.RunCLI("mirror", "show", mirrorName, "--max-rpo", "20s")
	require.Equal(t, 5, status, out)
	require.Equal(t, []string{"before"}, valuesOf(destination.read("orders", readCommitted)))

	source.start()
	source.produce("orders", "after")
	awaitCopy(source, destination, "orders")
	destination.awaitRPO(3 * time.Second)
}

func TestLocalTopicIsNeverAdopted(t *testing.T) {
	if !isolate(t) {
		return
	}
	source, destination := startSource(t, 1), startSite(t, 1)
	for _, topic := range []string{"orders", "payments"} {
		source.createTopic(topic, 1)
		source.produce(topic, "remote")
	}
	for _, topic := range []string{"orders", "later"} {
		destination.createTopic(topic, 1)
		destination.produce(topic, "local")
	}
	out, status := destination.RunCLI("mirror", "create", mirrorName, "--from", source.Addr())
	require.NotZero(t, status, out)
	require.Contains(t, out, "orders")

	destination.mirror("create", mirrorName, "--from", source.Addr(), "--exclude", "orders")
	awaitCopy(source, destination, "payments")
	source.createTopic("later", 1)
	source.produce("later", "remote")
	destination.awaitDescription("later")
	for _, topic := range []string{"orders", "later"} {
		destination.produce(topic, "writable")
		require.Equal(t, []string{"local", "writable"}, valuesOf(destination.read(topic, readCommitted)))
	}
}
