package interop

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// Each server must serve, append to and further compact a log with transactions and tombstones that
// the other server compacted. The latest value of every key must survive.
func TestCompactionContinuesAcrossServerSwitches(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	for _, servers := range [][]brokerproc.Implementation{
		{miniKafka, apacheKafka, miniKafka},
		{apacheKafka, miniKafka, apacheKafka},
	} {
		t.Run("first "+string(servers[0]), func(t *testing.T) {
			t.Parallel()
			n := newNode(t, dynamicQuorum, 1, "log.cleaner.backoff.ms=300")
			n.formatStorage()
			var seen *clusterView
			for i, s := range servers {
				n.start(s)
				if i == 0 {
					n.createTopic("compacted", 2, "cleanup.policy", "compact", "segment.bytes", "1048576",
						"delete.retention.ms", "1000",
						"min.cleanable.dirty.ratio", "1.0")
				} else {
					requireStatePreserved(t, seen, n.captureClusterView())
				}
				seen = n.compactOnce(i)
				if i%2 == 0 {
					n.kill()
				} else {
					n.stop()
				}
			}
			n.start(servers[1])
			requireStatePreserved(t, seen, n.captureClusterView())
			n.stop()
		})
	}
}

// compactOnce writes to the compacted topic, waits for compaction and returns the resulting view.
func (n *node) compactOnce(round int) *clusterView {
	n.t.Helper()
	commit, abort := kgo.TryCommit, kgo.TryAbort
	cleanedTo := n.checkpointOffsets("cleaner-offset-checkpoint", "compacted")
	n.runTransaction("compacted", "c", &commit).Close()
	n.runTransaction("compacted", "c", &abort).Close()
	n.runTransaction("compacted", fmt.Sprint("c", round), &commit).Close()
	n.produce(&ackedRecords{}, "compacted", 2, 5_000_000)
	before := n.captureClusterView()
	n.alterTopicConfig("compacted", "min.cleanable.dirty.ratio", "0.01")
	require.Eventually(n.t, func() bool {
		now := n.checkpointOffsets("cleaner-offset-checkpoint", "compacted")
		return len(now) == 2 && (len(cleanedTo) < 2 || now[0] > cleanedTo[0] && now[1] > cleanedTo[1])
	}, time.Minute, 100*time.Millisecond, "%s did not compact both partitions beyond offsets %v", n.Implementation,
		cleanedTo)
	n.alterTopicConfig("compacted", "min.cleanable.dirty.ratio", "1.0")
	var after *clusterView
	require.Eventually(n.t, func() bool { // A cleaner pass may still be in progress.
		last := after
		after = n.captureClusterView()
		return last != nil && countRecords(last) == countRecords(after)
	}, time.Minute, time.Second)
	removed := 0
	for i, p := range after.topics["compacted"].partitions {
		old := before.topics["compacted"].partitions[i]
		requireSubset(n.t, old.records, p.records)
		require.Equal(n.t, latestValues(old.committed), latestValues(p.committed), "values of partition %d", i)
		require.Equal(n.t, []int64{old.highWatermark, old.lastStable}, []int64{p.highWatermark, p.lastStable})
		removed += len(old.records) - len(p.records)
	}
	require.Greater(n.t, removed, 100)
	n.t.Logf("%s, round %d: compaction removed %d of %d records",
		n.Implementation, round, removed, countRecords(before))
	return after
}

// requireSubset checks that every record in after is unchanged from before.
func requireSubset(t *testing.T, before, after []record) {
	t.Helper()
	for _, r := range after {
		i, found := slices.BinarySearchFunc(before, r.offset, func(b record, offset int64) int {
			return int(b.offset - offset)
		})
		require.True(t, found, "offset %d", r.offset)
		require.Equal(t, before[i], r)
	}
}

// latestValues returns the latest value of each key, omitting deleted keys.
func latestValues(records []record) map[string]string {
	last := map[string]string{}
	for _, r := range records {
		switch {
		case r.isControl():
		case r.value == formatNullableBytes(nil):
			delete(last, r.key)
		default:
			last[r.key] = r.value
		}
	}
	return last
}
