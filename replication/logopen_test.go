package replication

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
)

// restart closes the store and reopens it with lazy log loading.
func (n *testNode) restart() {
	n.t.Helper()
	require.NoError(n.t, n.store.Close(1))
	n.startLazily(n.fs, "/d")
}

func (n *testNode) startLazily(fs vfs.FS, dirs ...string) {
	n.t.Helper()
	n.startWithStoreOptions(logstore.Options{FS: fs, Dirs: dirs})
}

// startWithStoreOptions is like startLazily for a store with further options.
func (n *testNode) startWithStoreOptions(o logstore.Options) {
	n.t.Helper()
	o.Clock = clock.Real()
	o.Logger = slog.New(slog.DiscardHandler)
	o.NodeID = 1
	o.Lazy = true
	store, err := logstore.Open(context.Background(), o)
	require.NoError(n.t, err)
	n.store = store
	n.Manager = NewManager(Options{
		Store: store, NodeID: 1, Clock: clock.Real(), Logger: slog.New(slog.DiscardHandler),
		Config:      n.values.Load,
		BrokerEpoch: func() int64 { return -1 },
	})
	n.t.Cleanup(n.Close)
}

// applyStartupImage applies the full metadata image, as a starting broker does.
func (n *testNode) applyStartupImage() {
	n.Apply(n.replay.Image(), metadata.FullDelta(n.replay.Image()))
}

func TestPartitionIsOpenedOnItsFirstUse(t *testing.T) {
	n := newTestNode(t)
	n.apply(topicRecords("t", 7, 3, 1)...)
	for p := range int32(3) {
		mustAppend(t, n.Partition("t", p), 2)
	}
	n.restart()
	n.applyStartupImage()
	require.Empty(t, n.store.Logs(), "startup must not load logs")
	// Broker registration bumps the leader epoch of each partition.
	leader := int32(1)
	n.apply(&metadata.PartitionChangeRecord{TopicID: metadata.UUID{7}, PartitionID: 1, Leader: &leader})
	require.Empty(t, n.store.Logs(), "a new leader epoch must not load logs")

	p := n.Partition("t", 1)
	require.Len(t, n.store.Logs(), 1)
	_, epoch, leads := p.Leader()
	require.True(t, leads)
	require.EqualValues(t, 1, epoch, "the latest leader epoch must apply")
	require.EqualValues(t, 2, p.Log().LogEndOffset())
	require.Same(t, p, n.Partition("t", 1))
	require.EqualValues(t, 2, mustAppend(t, p, 1).FirstOffset)

	n.OpenAll()
	n.background.Wait()
	require.Len(t, n.store.Logs(), 3)
	n.apply(&metadata.RemoveTopicRecord{TopicID: metadata.UUID{7}})
	n.background.Wait()
	require.Empty(t, n.store.Partitions())
}

func TestOpenMarksLogWithWrongTopicIDStray(t *testing.T) {
	n := newTestNode(t)
	n.apply(topicRecords("t", 7, 1, 1)...)
	mustAppend(t, n.Partition("t", 0), 2)
	require.NoError(t, n.store.Close(1))
	n.replay = metadata.NewReplayer(metadata.Empty("c"))
	n.startLazily(n.fs, "/d")
	_, _, err := n.replay.ApplyBatch(topicRecords("t", 8, 1, 1), metadata.Position{Offset: 10, Epoch: 1})
	require.NoError(t, err)
	n.applyStartupImage()
	p := n.Partition("t", 0)
	require.EqualValues(t, 0, p.Log().LogEndOffset())
	entries, err := n.fs.ReadDir("/d")
	require.NoError(t, err)
	stray := 0
	for _, e := range entries {
		if len(e.Name()) > 6 && e.Name()[len(e.Name())-6:] == "-stray" {
			stray++
		}
	}
	require.Equal(t, 1, stray, "the old topic's log must be marked stray")
}

// An empty log must not count as an in-sync replica, because it could be elected.
func TestLostLogIsRecreatedAfterLeavingISR(t *testing.T) {
	n := newTestNode(t)
	n.apply(replicatedTopic(2, 1, 2)...)
	require.NoError(t, n.Partition("t", 0).appendAsFollower(fetchPosition{lastEpoch: -1}, testBatch(t, 3), 3, 0))
	require.NoError(t, n.store.Close(1))
	require.NoError(t, n.fs.RemoveAll("/d/t-0"))
	n.startLazily(n.fs, "/d")
	n.applyStartupImage()
	lost := n.Partition("t", 0)
	require.Nil(t, lost.Log())
	require.ErrorIs(t, lost.CheckEpoch(-1), logstore.ErrStorage)
	n.apply(&metadata.PartitionChangeRecord{TopicID: metadata.UUID{1}, ISR: []int32{2}})
	recreated := n.Partition("t", 0)
	require.NotNil(t, recreated.Log())
	require.ErrorIs(t, recreated.CheckEpoch(-1), ErrNotLeader)
}

// The error tells the operator to discard the records, which is wrong while the broker recovers them by itself.
func TestMissingLogIsErrorOnlyWithoutCompletePeer(t *testing.T) {
	for level, isr := range map[string][]int32{"WARN": {1, 2}, "ERROR": {1}} {
		n := newTestNode(t)
		n.apply(replicatedTopic(2, 1, 2)...)
		require.NoError(t, n.Partition("t", 0).appendAsFollower(fetchPosition{lastEpoch: -1}, testBatch(t, 3), 3, 0))
		n.apply(&metadata.PartitionChangeRecord{TopicID: metadata.UUID{1}, ISR: isr, Leader: new(int32(1))})
		require.NoError(t, n.store.Close(1))
		require.NoError(t, n.fs.RemoveAll("/d/t-0"))
		n.startLazily(n.fs, "/d")
		var log strings.Builder
		n.o.Logger = slog.New(slog.NewTextHandler(&log, nil))
		n.applyStartupImage()
		require.Nil(t, n.Partition("t", 0).Log())
		n.Close()
		require.Contains(t, log.String(), "level="+level)
		require.Equal(t, level == "ERROR", strings.Contains(log.String(), "level=ERROR"), log.String())
	}
}

// A partition is reassigned back to a broker that still has a stray log of it. The leader may have
// compacted away deleted keys and their tombstones, which the old log would keep forever.
func TestFollowerDoesNotRestoreStrayLog(t *testing.T) {
	for _, leader := range []int32{1, 2} {
		n := newTestNode(t)
		n.apply(topicRecords("t", 7, 1, 1)...)
		mustAppend(t, n.Partition("t", 0), 3)
		require.NoError(t, n.store.Close(1))
		require.NoError(t, n.fs.Rename("/d/t-0", "/d/t-0.0123456789abcdef0123456789abcdef-stray"))
		n.startLazily(n.fs, "/d")
		n.apply(&metadata.PartitionChangeRecord{
			TopicID:  metadata.UUID{7},
			Replicas: []int32{1, 2},
			ISR:      []int32{leader},
			Leader:   &leader,
		})
		require.EqualValues(t, map[int32]int{1: 3, 2: 0}[leader], n.Partition("t", 0).Log().LogEndOffset())
		n.Close()
	}
}

func TestRecoveryThreadsGrowWithLogCountUnlessConfigured(t *testing.T) {
	defaults := config.New(nil)
	require.Equal(t, 2, recoveryThreads(defaults, 5000))
	require.Equal(t, 4, recoveryThreads(defaults, 10_000))
	require.Equal(t, 16, recoveryThreads(defaults, 100_000))
	configured := config.New(map[string]string{config.NumRecoveryThreadsPerDataDir.Name(): "2"})
	require.Equal(t, 2, recoveryThreads(configured, 100_000))
}
