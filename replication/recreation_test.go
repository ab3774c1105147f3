package replication

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/server/metadata"
	"minikafka/internal/testutil/testtier"
	"minikafka/internal/testutil/vfstest"
	"minikafka/logstore"
)

const deletedTopicID, recreatedTopicID = 7, 8

// ignoredFlush is the waiter of a flush whose result a test does not need.
type ignoredFlush struct{}

func (ignoredFlush) OnFlush(time.Duration, error) {}

// recreation is the disk of a node on which topic t gets three records, is deleted, is created again and gets one.
type recreation struct {
	t             *testing.T
	disk          *vfstest.Mem
	store         *logstore.Store
	flushMessages int64
	// durableEnd is the end of the second topic's records that must survive a power failure.
	durableEnd int64
}

// newRecreation calls beforeWrite before each change of the disk.
func newRecreation(t *testing.T, flushMessages int64, beforeWrite func(r *recreation, point string)) *recreation {
	r := &recreation{t: t, disk: vfstest.NewMem(), flushMessages: flushMessages}
	rule := func(op vfstest.Op, name string, _ int) error {
		if r.store != nil && op != vfstest.OpRead && op != vfstest.OpOpen {
			beforeWrite(r, fmt.Sprint("before ", op, " ", name))
		}
		return nil
	}
	store, err := logstore.Open(t.Context(), logstore.Options{
		FS: vfstest.Faulty(r.disk, rule), Dirs: []string{"/d"}, NodeID: 1,
		ManualScheduling: true, ManualFlushes: true, HighWatermarkInterval: time.Nanosecond,
	})
	require.NoError(t, err)
	r.store = store
	t.Cleanup(func() {
		r.store = nil
		require.NoError(t, store.Close(1))
	})
	return r
}

// fill creates the log of a topic, and commits records to it.
func (r *recreation) fill(topicID byte, records int) *logstore.Log {
	config := logstore.Config{FlushMessages: r.flushMessages, RetentionMs: -1, RetentionBytes: -1}
	log, err := r.store.Create(logstore.TopicPartition{Topic: "t"}, logstore.UUID{topicID}, config)
	require.NoError(r.t, err)
	_, err = log.Append(testBatch(r.t, records), 0, logstore.OriginClient, -1)
	require.NoError(r.t, err)
	if log.IsDurable() {
		log.RequestFlush(ignoredFlush{})
		for r.store.RunNextFlush() {
		}
	}
	log.SetHighWatermark(log.LogEndOffset())
	return log
}

// recreationRoles returns the partition of a node that restarts alone, or like all others after a power failure.
func recreationRoles() map[string]metadata.PartitionRecord {
	all := []int32{1, 2, 3}
	return map[string]metadata.PartitionRecord{
		"sole replica":         {Replicas: all[:1], ISR: all[:1], Leader: 1},
		"first to be elected":  {Replicas: all, ISR: all[:1], Leader: 1},
		"awaits the election":  {Replicas: all, ISR: []int32{}, LastKnownELR: all, Leader: metadata.NoLeader},
		"follows a new leader": {Replicas: all, ISR: all[1:2], Leader: 2},
	}
}

func topicWithPartition(id byte, p metadata.PartitionRecord) []metadata.Record {
	p.TopicID = metadata.UUID{id}
	p.Directories = slices.Repeat([]metadata.UUID{metadata.UnassignedDirectory}, len(p.Replicas))
	return []metadata.Record{&metadata.TopicRecord{Name: "t", TopicID: p.TopicID}, &p}
}

func recreationRecords(p metadata.PartitionRecord) []metadata.Record {
	deletion := []metadata.Record{&metadata.RemoveTopicRecord{TopicID: metadata.UUID{deletedTopicID}}}
	return slices.Concat(topicWithPartition(deletedTopicID, p), deletion, topicWithPartition(recreatedTopicID, p))
}

// startOnDisk starts a node with the config of template, and opens its logs.
func startOnDisk(template *testNode, disk *vfstest.Mem, m startupMetadata) *testNode {
	n := &testNode{t: template.t, fs: disk, values: template.values}
	n.startWith(disk, m)
	n.Partition("t", 0)
	return n
}

func (n *testNode) stop() {
	n.Close()
	require.NoError(n.t, n.store.Close(1))
}

func namesDeletedTopic(path string) bool {
	return strings.Contains(path, metadata.UUID{deletedTopicID}.String())
}

// The metadata has the second topic at every step, as it does if the disk is slow or the node is down.
func TestRecreatedTopicAdoptsNothingAfterPowerFailureAtAnyStep(t *testing.T) {
	testtier.Require(t, testtier.CI)
	testtier.NoRace(t)
	template := newTestNode(t)
	crashes := uint64(0)
	check := func(r *recreation, point string) {
		for role, p := range recreationRoles() {
			for _, kept := range []vfstest.Unsynced{vfstest.KeepNone, vfstest.KeepRandom, vfstest.KeepRandom} {
				crashes++
				disk := r.disk.CrashClone(vfstest.CrashOptions{Unsynced: kept, Seed: crashes})
				point := fmt.Sprintf("flush.messages=%d, %s, %s, seed %d", r.flushMessages, role, point, crashes)
				isFetched := crashes%2 == 0
				n := startOnDisk(template, disk, startupMetadata{replayed: recreationRecords(p), isFetched: isFetched})
				log := n.Partition("t", 0).Log()
				require.NotNil(t, log, point)
				require.Equal(t, logstore.UUID{recreatedTopicID}, log.TopicID(), point)
				require.Contains(t, []int64{r.durableEnd, 1}, log.LogEndOffset(), point)
				require.Zero(t, log.Condition().EndLoss, point)
				reports := n.store.SetAsideFiles()
				if isFetched && r.flushMessages > 1 {
					// The node learns only from the loaded log whose it is, and its unsynced records are really lost.
					reports = slices.DeleteFunc(slices.Clone(reports), namesDeletedTopic)
				}
				require.Empty(t, reports, point)
				n.stop()
			}
		}
	}
	for _, flushMessages := range []int64{1, math.MaxInt64} {
		r := newRecreation(t, flushMessages, check)
		log := r.fill(deletedTopicID, 3)
		r.store.RunDueTasks()
		checkpoint, err := r.disk.ReadFile("/d/replication-offset-checkpoint")
		require.NoError(t, err)
		require.Contains(t, string(checkpoint), "t 0 3")
		require.NoError(t, r.store.Delete(log.TopicPartition()))
		check(r, "after the deletion")
		if r.fill(recreatedTopicID, 1).IsDurable() {
			r.durableEnd = 1
		}
		check(r, "at the end")
	}
	require.Greater(t, crashes, uint64(200))
}

func TestLogWithoutTopicIDIsStrayOnlyIfItMayBeAnotherTopics(t *testing.T) {
	sole := recreationRoles()["sole replica"]
	first := startupMetadata{replayed: topicWithPartition(recreatedTopicID, sole)}
	reused := startupMetadata{replayed: recreationRecords(sole)}
	const recoveryPoints, cleanShutdown = "/d/recovery-point-offset-checkpoint", "/d/.kafka_cleanshutdown"
	for name, c := range map[string]struct {
		owner    byte
		metadata startupMetadata
		removed  []string
		isKept   bool
	}{
		"name not reused": {recreatedTopicID, first, []string{manifestPath, recoveryPoints, cleanShutdown}, true},
		"clean shutdown":  {recreatedTopicID, reused, []string{manifestPath, recoveryPoints}, true},
		"flushed":         {recreatedTopicID, reused, []string{manifestPath, cleanShutdown}, true},
		"own manifest":    {recreatedTopicID, reused, []string{recoveryPoints, cleanShutdown}, true},
		"other manifest":  {deletedTopicID, first, nil, false},
		"never synced":    {deletedTopicID, reused, []string{manifestPath, recoveryPoints, cleanShutdown}, false},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t)
			n.apply(topicWithPartition(c.owner, sole)...)
			mustAppend(t, n.Partition("t", 0), 3)
			n.stop()
			for _, path := range append(c.removed, "/d/t-0/partition.metadata", "/d/.running") {
				require.NoError(t, n.fs.RemoveAll(path))
			}
			n = startOnDisk(n, n.fs, c.metadata)
			defer n.stop()
			if end := n.Partition("t", 0).Log().LogEndOffset(); c.isKept {
				require.EqualValues(t, 3, end)
				require.Empty(t, strayDirs(t, n.fs))
			} else {
				require.Zero(t, end)
				require.Len(t, strayDirs(t, n.fs), 1)
			}
		})
	}
}
