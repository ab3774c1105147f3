package interop

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// Apache Kafka compacts, runs groups and transactions, deletes records and a topic, finds a stray
// directory, and is killed with two open transactions. minikafka must serve the same data at both
// isolation levels, also after a kill. Kafka then ends the transactions, and minikafka must serve
// the result. minikafka must not take anything that Kafka left, after a kill or a clean stop, for damage.
func TestServesDataDirOfKilledApacheKafka(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	t.Parallel()
	n := newNode(t, dynamicQuorum, 2, "log.cleaner.backoff.ms=300", "log.segment.delete.delay.ms=600000",
		"log.retention.check.interval.ms=1000", brokerproc.FrequentScrubs,
		"log.initial.task.delay.ms=500", "log.flush.start.offset.checkpoint.interval.ms=300")
	n.formatStorage()
	n.start(apacheKafka)
	open := n.runKafkaWorkload()
	n.stop()
	n.createStrayDir("plain-0", "ghost-0")
	n.start(apacheKafka)
	n.createPendingDeletions()
	open = append(open, n.runTransaction("txn", "left open", nil))
	abort := kgo.TryAbort
	n.runTransaction("txn", "between", &abort).Close()
	n.produce(&ackedRecords{}, "txn", 2, 1000)
	open = append(open, n.runTransaction("txn", "open too", nil))
	before := n.captureClusterView()
	n.kill()
	for _, cl := range open {
		cl.Close()
	}
	n.requireKafkaArtifacts()
	txn := before.topics["txn"].partitions[0]
	require.Less(t, txn.lastStable, txn.highWatermark, "expected an open transaction")

	n.start(miniKafka)
	after := n.captureClusterView()
	requireStatePreserved(t, before, after)
	n.AwaitScrubbedAndHealthy(t)
	var l ackedRecords
	n.produce(&l, "txn", 2, 2000)
	n.produce(&l, "plain", 2, 2000)
	served := n.captureClusterView()
	l.requirePresentIn(n, served)
	require.Equal(t, txn.lastStable, served.topics["txn"].partitions[0].lastStable,
		"minikafka must leave the transaction open")
	n.kill()
	n.start(miniKafka)
	requireStatePreserved(t, served, n.captureClusterView())
	n.stop()

	n.start(apacheKafka)
	back := n.captureClusterView()
	requireStatePreserved(t, served, back)
	require.Equal(t, int64(7), n.committedOffset("g", "plain"))
	commit := kgo.TryCommit
	for _, id := range []string{"left open", "open too"} {
		// InitProducerId aborts the previous producer's transaction.
		n.runTransaction("txn", id, &commit).Close()
	}
	n.awaitMarkers("txn")
	ended := n.captureClusterView()
	require.Equal(t, ended.topics["txn"].partitions[0].highWatermark, ended.topics["txn"].partitions[0].lastStable)
	require.Greater(t, len(ended.topics["txn"].partitions[0].committed),
		len(before.topics["txn"].partitions[0].committed))
	n.stop()

	n.start(miniKafka)
	requireStatePreserved(t, ended, n.captureClusterView())
	n.AwaitScrubbedAndHealthy(t)
	n.stop()
	require.NotEmpty(t, n.globLogDirs("ghost-0.*-stray"), "stray directories must not be deleted")

	// Real damage shows that the check in stop can fail.
	require.NoError(t, os.Remove(n.globLogDirs("plain-0/00000000000000000000.log")[0]))
	n.start(miniKafka)
	n.waitFor("a report of the deleted segment", func() bool { return len(n.StorageRepairs()) > 0 })
}

// runKafkaWorkload fills topics and waits until the log cleaner has compacted a partition.
func (n *node) runKafkaWorkload() []*kgo.Client {
	n.t.Helper()
	commit, abort := kgo.TryCommit, kgo.TryAbort
	n.createTopic("plain", 2, "segment.bytes", "1048576")
	n.createTopic("txn", 2)
	n.createTopic("compacted", 2, "cleanup.policy", "compact", "segment.bytes", "1048576", "min.cleanable.dirty.ratio",
		"0.01",
		"delete.retention.ms", "0")
	n.produce(&ackedRecords{}, "plain", 2, 3_000_000)
	n.runTransaction("compacted", "c", &commit).Close()
	n.runTransaction("compacted", "c", &abort).Close()
	for range 2 {
		n.produce(&ackedRecords{}, "compacted", 2, 4_000_000)
	}
	for range 2 {
		n.runTransaction("txn", "t", &commit).Close()
		n.runTransaction("txn", "t", &abort).Close()
	}
	n.commitOffsets("g", "plain", 7)
	n.joinGroup("members", "plain")
	n.createTopic("retained", 1, "segment.bytes", "1048576", "retention.bytes", "1000000")
	n.produce(&ackedRecords{}, "retained", 1, 2_500_000)
	n.waitFor("retention", func() bool { return len(n.globLogDirs("retained-0/*.log.deleted")) > 0 })
	require.Eventually(n.t, func() bool {
		for _, offset := range n.checkpointOffsets("cleaner-offset-checkpoint", "compacted") {
			if offset > 0 {
				return true
			}
		}
		return false
	}, waitTimeout, 200*time.Millisecond, "Kafka's cleaner compacted no partition")
	// Prevent further compaction.
	n.alterTopicConfig("compacted", "min.cleanable.dirty.ratio", "1.0")
	return nil
}

// joinGroup consumes a few records as a group member, which writes to __consumer_offsets.
func (n *node) joinGroup(group, topic string) {
	n.t.Helper()
	ctx, cancel := n.timeoutContext()
	defer cancel()
	cl := n.newClient(
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
	)
	defer cl.Close()
	var err error
	for {
		// The poll also returns errors from a loading coordinator. A member that was evicted after
		// a timeout rejoins during the poll.
		fetches := cl.PollRecords(ctx, 10)
		if ctx.Err() != nil {
			n.t.Fatalf("group %s timed out on topic %s: fetch error: %v, commit error: %v",
				group, topic, fetches.Err(), err)
		}
		if fetches.NumRecords() == 0 {
			continue
		}
		if err = cl.CommitUncommittedOffsets(ctx); err == nil {
			break
		}
		if !kerr.IsRetriable(err) &&
			!slices.ContainsFunc(rejoinErrors, func(e *kerr.Error) bool { return errors.Is(err, e) }) {
			require.NoError(n.t, err)
		}
		n.t.Logf("%s: commit in group %s: %v", n.Implementation, group, err)
		// Rewind to consume and commit again.
		cl.SetOffsets(map[string]map[int32]kgo.EpochOffset{topic: {0: {}, 1: {}, 2: {}}})
	}
	require.NoError(n.t, cl.LeaveGroupContext(ctx))
}

// rejoinErrors are the offset commit errors that make a client rejoin its group.
var rejoinErrors = []*kerr.Error{kerr.RebalanceInProgress, kerr.UnknownMemberID, kerr.IllegalGeneration}

// createPendingDeletions deletes records and a topic, whose files remain until
// log.segment.delete.delay.ms expires.
func (n *node) createPendingDeletions() {
	n.t.Helper()
	n.createTopic("gone", 2)
	n.produce(&ackedRecords{}, "gone", 2, 1000)
	n.deleteTopic("gone")
	ctx, cancel := context.WithTimeout(n.t.Context(), 30*time.Second)
	defer cancel()
	adm := kadm.NewClient(n.newClient())
	ends, err := adm.ListEndOffsets(ctx, "plain")
	require.NoError(n.t, err)
	end, _ := ends.Lookup("plain", 1)
	deleteBefore := kadm.Offsets{}
	deleteBefore.AddOffset("plain", 1, end.Offset-20, -1)
	_, err = adm.DeleteRecords(ctx, deleteBefore)
	require.NoError(n.t, err)
	require.Eventually(n.t, func() bool {
		return len(n.globLogDirs("plain-1/*.log.deleted")) > 0 &&
			len(n.checkpointOffsets("log-start-offset-checkpoint", "plain")) > 0
	}, waitTimeout, 100*time.Millisecond,
		"segments were not marked deleted, or the log start offset was not checkpointed")
}

func (n *node) globLogDirs(pattern string) (paths []string) {
	for _, dir := range n.logDirs {
		matches, err := filepath.Glob(filepath.Join(dir, pattern))
		require.NoError(n.t, err)
		paths = append(paths, matches...)
	}
	return paths
}

// checkpointOffsets returns the offsets of a topic's partitions in a checkpoint file.
func (n *node) checkpointOffsets(file, topic string) (offsets []int64) {
	for _, path := range n.globLogDirs(file) {
		data, err := os.ReadFile(path)
		require.NoError(n.t, err)
		for line := range strings.Lines(string(data)) {
			if f := strings.Fields(line); len(f) == 3 && f[0] == topic {
				offset, err := strconv.ParseInt(f[2], 10, 64)
				require.NoError(n.t, err)
				offsets = append(offsets, offset)
			}
		}
	}
	return offsets
}

// createStrayDir copies a partition directory to a name and topic ID that are not in the metadata.
func (n *node) createStrayDir(from, to string) {
	n.t.Helper()
	source := n.globLogDirs(from)[0]
	target := filepath.Join(filepath.Dir(source), to)
	require.NoError(n.t, os.CopyFS(target, os.DirFS(source)))
	require.NoError(n.t, os.WriteFile(
		filepath.Join(target, "partition.metadata"), []byte("version: 0\ntopic_id: AAAAAAAAQACEBBBBBBBBBA"), 0o600,
	))
}

// requireKafkaArtifacts checks that Kafka left every kind of file that the test is meant to cover.
func (n *node) requireKafkaArtifacts() {
	n.t.Helper()
	for _, pattern := range []string{
		"gone-*-delete", "ghost-0.*-stray", "plain-1/*.log.deleted", "txn-*/*.txnindex", "__consumer_offsets-*",
		"__transaction_state-*",
	} {
		require.NotEmpty(n.t, n.globLogDirs(pattern), pattern)
	}
	for _, dir := range n.logDirs {
		entries, err := os.ReadDir(dir)
		require.NoError(n.t, err)
		require.True(n.t, len(entries) > 6, "partitions in %s", dir)
	}
	preallocated := 0
	for _, path := range append(n.globLogDirs("*/*.index"), n.globLogDirs("*/*.timeindex")...) {
		if data, err := os.ReadFile(path); err == nil && len(data) > 10<<20-12 &&
			bytes.Count(data, []byte{0}) > len(data)/2 {
			preallocated++
		}
	}
	require.NotZero(n.t, preallocated, "Kafka preallocates the indexes of active segments")
}
