package replication

import (
	"context"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/config"
	"minikafka/internal/clock"
	"minikafka/internal/vfs"
	"minikafka/logstore"
	"minikafka/metadata"
)

// restarted is the node after a stop, with a store that loads its logs when they are used.
func (n *node) restarted() {
	n.t.Helper()
	require.NoError(n.t, n.store.Close(1))
	n.startLazily(n.fs, "/d")
}

func (n *node) startLazily(fs vfs.FS, dirs ...string) {
	n.t.Helper()
	store, err := logstore.Open(context.Background(), logstore.Options{
		FS: fs, Clock: clock.Real(), Logger: slog.New(slog.DiscardHandler), Dirs: dirs, NodeID: 1, Lazy: true,
	})
	require.NoError(n.t, err)
	n.store = store
	n.Manager = NewManager(Options{
		Store: store, NodeID: 1, Clock: clock.Real(), Logger: slog.New(slog.DiscardHandler),
		Config: func() *config.Values { return n.values },
	})
}

// firstApply shows the whole image, as a start does.
func (n *node) firstApply() {
	n.Apply(n.replay.Image(), metadata.Everything(n.replay.Image()))
}

func TestPartitionIsOpenedOnItsFirstUse(t *testing.T) {
	n := newNode(t)
	n.apply(topicRecords("t", 7, 3, 1)...)
	for p := range int32(3) {
		mustAppend(t, n.Partition("t", p), 2)
	}
	n.restarted()
	n.firstApply()
	require.Empty(t, n.store.Logs(), "the start loads nothing")
	// The broker's registration begins a new term of every partition.
	leader := int32(1)
	n.apply(&metadata.PartitionChangeRecord{TopicID: metadata.UUID{7}, PartitionID: 1, Leader: &leader})
	require.Empty(t, n.store.Logs(), "nor does a new term")

	p := n.Partition("t", 1)
	require.Len(t, n.store.Logs(), 1)
	_, epoch, leads := p.Leader()
	require.True(t, leads)
	require.EqualValues(t, 1, epoch, "the newest term, not the one of the start")
	require.EqualValues(t, 2, p.Log().LogEndOffset())
	require.Same(t, p, n.Partition("t", 1))
	require.EqualValues(t, 2, mustAppend(t, p, 1).FirstOffset)

	n.OpenAll()
	n.opening.Wait()
	require.Len(t, n.store.Logs(), 3)
	n.apply(&metadata.RemoveTopicRecord{TopicID: metadata.UUID{7}})
	n.opening.Wait()
	require.Empty(t, n.store.Partitions())
}

func TestTopicOfAnotherIDIsStrayWhenItIsOpened(t *testing.T) {
	n := newNode(t)
	n.apply(topicRecords("t", 7, 1, 1)...)
	mustAppend(t, n.Partition("t", 0), 2)
	require.NoError(t, n.store.Close(1))
	n.replay = metadata.NewReplay(metadata.Empty("c"))
	n.startLazily(n.fs, "/d")
	_, _, err := n.replay.Batch(topicRecords("t", 8, 1, 1), metadata.Position{Offset: 10, Epoch: 1})
	require.NoError(t, err)
	n.firstApply()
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
	require.Equal(t, 1, stray, "the records of the other topic are put aside")
}

// An empty log must not pass for one of the in-sync replicas: it could be elected.
func TestLostReplicaBeginsAnewOnceItIsOutOfTheISR(t *testing.T) {
	n := newNode(t)
	n.apply(replicatedTopic(2, 1, 2)...)
	require.NoError(t, n.Partition("t", 0).replicate(fetchPosition{lastEpoch: -1}, testBatch(t, 3), 3, 0))
	require.NoError(t, n.store.Close(1))
	require.NoError(t, n.fs.RemoveAll("/d/t-0"))
	n.startLazily(n.fs, "/d")
	n.firstApply()
	lost := n.Partition("t", 0)
	require.Nil(t, lost.Log())
	require.ErrorIs(t, lost.CheckEpoch(-1), logstore.ErrStorage)
	n.apply(&metadata.PartitionChangeRecord{TopicID: metadata.UUID{1}, ISR: []int32{2}})
	again := n.Partition("t", 0)
	require.NotNil(t, again.Log())
	require.ErrorIs(t, again.CheckEpoch(-1), ErrNotLeader)
}

// A partition comes back to a broker that was away when it left. Meanwhile the leader may have compacted deleted keys away with their
// tombstones: a log from before that would keep them for ever.
func TestAFollowerDoesNotGoOnWithAnOldStray(t *testing.T) {
	for _, leader := range []int32{1, 2} {
		n := newNode(t)
		n.apply(topicRecords("t", 7, 1, 1)...)
		mustAppend(t, n.Partition("t", 0), 3)
		require.NoError(t, n.store.Close(1))
		require.NoError(t, n.fs.Rename("/d/t-0", "/d/t-0.0123456789abcdef0123456789abcdef-stray"))
		n.startLazily(n.fs, "/d")
		n.apply(&metadata.PartitionChangeRecord{TopicID: metadata.UUID{7}, Replicas: []int32{1, 2}, ISR: []int32{leader}, Leader: &leader})
		require.EqualValues(t, map[int32]int{1: 3, 2: 0}[leader], n.Partition("t", 0).Log().LogEndOffset())
		n.Close()
	}
}
