package replication

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/config"
	"minikafka/internal/vfs"
	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/protocol"
)

// twoDirNode is a node with the log directories /a and /b, and the partition t-0.
func twoDirNode(t *testing.T, records ...metadata.Record) (*node, *Partition) {
	t.Helper()
	n := &node{t: t, fs: vfs.NewMem(), replay: metadata.NewReplay(metadata.Empty("c")), values: newNode(t).values}
	n.startLazily(n.fs, "/a", "/b")
	t.Cleanup(func() { _ = n.store.Close(1) })
	n.firstApply()
	n.apply(records...)
	return n, n.Partition("t", 0)
}

func otherDir(p *Partition) string {
	if p.Log().Dir() == "/a" {
		return "/b"
	}
	return "/a"
}

// batchesOf are the batches of a log, as text.
func batchesOf(t *testing.T, log *logstore.Log) (list []string) {
	t.Helper()
	require.NoError(t, log.Batches(log.LogStartOffset(), log.LogEndOffset(), func(b protocol.Batch) error {
		list = append(list, string(b))
		return nil
	}))
	return list
}

// TestProducersDoNotNoticeAMove appends from several goroutines while the log moves to and fro.
func TestProducersDoNotNoticeAMove(t *testing.T) {
	n, p := twoDirNode(t, topicRecords("t", 7, 1, 1)...)
	defer n.Close()
	stop := make(chan struct{})
	var wg sync.WaitGroup
	var mu sync.Mutex
	var offsets []int64
	for range 3 {
		wg.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				r, err := p.Append(AppendRequest{Batch: testBatch(t, 1), Acks: -1, ProduceVersion: 9})
				if err != nil {
					t.Errorf("append: %v", err)
					return
				}
				mu.Lock()
				offsets = append(offsets, r.FirstOffset)
				mu.Unlock()
			}
		})
	}
	for range 10 {
		to := otherDir(p)
		require.NoError(t, n.AlterLogDir(p, to))
		require.Eventually(t, func() bool { return p.Log().Dir() == to }, 20*time.Second, time.Millisecond)
	}
	close(stop)
	wg.Wait()
	slices.Sort(offsets)
	require.Len(t, batchesOf(t, p.Log()), len(offsets))
	for i, offset := range offsets {
		require.EqualValues(t, i, offset)
	}
}

// byHand has the test do what the mover's goroutine does.
func (n *node) byHand(p *Partition) *moving {
	n.stepped = true
	require.NoError(n.t, n.AlterLogDir(p, otherDir(p)))
	return n.mover.list()[0]
}

// TestACopyGoesBackWithItsLog: a follower's log is cut while it moves, and gets other records of the same offsets.
func TestACopyGoesBackWithItsLog(t *testing.T) {
	n, p := twoDirNode(t, replicatedTopic(2, 1, 2)...)
	replicate := func(epoch int32, count int) {
		end := p.log.LogEndOffset()
		for i := range count {
			b := protocol.Batch(testBatch(t, 1))
			b.SetBaseOffset(end + int64(i))
			b.SetLeaderEpoch(epoch)
			require.NoError(t, p.replicate(p.position(p.role.Load().leaderEpoch), b, 1, 0))
		}
	}
	epoch := p.role.Load().leaderEpoch
	replicate(epoch, 10)
	x := n.byHand(p)
	require.False(t, n.moveOn(&moving{p: p}))
	next := n.store.Future(p.tp)
	require.EqualValues(t, 10, next.LogEndOffset())

	require.NoError(t, p.truncate(p.position(epoch), 4, false))
	n.apply(elected(2, 1, 2))
	require.Greater(t, p.role.Load().leaderEpoch, epoch)
	replicate(p.role.Load().leaderEpoch, 9)
	want, from := batchesOf(t, p.log), p.log.Dir()
	require.Len(t, want, 13)
	for !n.moveOn(x) {
		require.NoError(t, next.Usable())
	}
	require.NotEqual(t, from, p.log.Dir())
	require.Equal(t, want, batchesOf(t, p.log))
}

func TestAMoveEndsWithItsTopicOrWhenTheLogIsToStay(t *testing.T) {
	n, p := twoDirNode(t, topicRecords("t", 7, 1, 1)...)
	mustAppend(t, p, 3)
	here, there := p.Log().Dir(), otherDir(p)
	x := n.byHand(p)
	require.Equal(t, there, n.store.FutureDir(p.tp))
	require.False(t, n.moveOn(x))
	require.NoError(t, n.AlterLogDir(p, here))
	require.Empty(t, n.store.FutureDir(p.tp))
	require.True(t, n.moveOn(x))
	require.Equal(t, here, p.Log().Dir())

	x = n.byHand(p)
	n.stepped = false
	n.apply(&metadata.RemoveTopicRecord{TopicID: metadata.UUID{7}})
	n.opening.Wait()
	require.Empty(t, n.store.FutureDir(p.tp))
	require.True(t, n.moveOn(x))
	n.Close()
}

func TestALimitHoldsForAllMovesTogether(t *testing.T) {
	n, _ := twoDirNode(t)
	n.mover.owed = 1000
	require.Zero(t, n.throttle())
	require.Zero(t, n.mover.owed, "without a limit nothing is owed")
	n.values = n.values.WithDynamic(map[string]string{config.ReplicaAlterLogDirsIOMaxBytesPerSecond.Name(): "400"}, nil)
	n.mover.owed = 1000
	require.Equal(t, []time.Duration{time.Second, time.Second, time.Second / 2, 0}, []time.Duration{n.throttle(), n.throttle(), n.throttle(), n.throttle()})
}

// While this broker was down the topic was deleted, and made again with the same name.
func TestACopyOfADeletedTopicIsNoLogOfTheNextOne(t *testing.T) {
	n, p := twoDirNode(t, topicRecords("t", 7, 1, 1)...)
	for range 5 { // the next topic's have other batches
		mustAppend(t, p, 1)
	}
	require.False(t, n.moveOn(n.byHand(p)))
	n.Close()
	require.NoError(t, n.store.Close(1))

	again := &node{t: t, fs: n.fs, replay: metadata.NewReplay(metadata.Empty("c")), values: n.values}
	again.startLazily(n.fs, "/a", "/b")
	defer func() { require.NoError(t, again.store.Close(1)) }()
	defer again.Close()
	again.stepped = true
	_, _, err := again.replay.Batch(topicRecords("t", 8, 1, 1), metadata.Position{Offset: 2, Epoch: 1})
	require.NoError(t, err)
	again.firstApply()
	p = again.Partition("t", 0)
	for range 2 {
		_, err := p.Append(AppendRequest{Batch: testBatch(t, 5), Acks: -1, ProduceVersion: 9})
		require.NoError(t, err)
	}
	want := batchesOf(t, p.Log())
	for _, x := range again.mover.list() {
		for !again.moveOn(x) {
			require.EqualValues(t, 8, p.Log().TopicID()[0])
		}
	}
	require.Equal(t, want, batchesOf(t, p.Log()))
	require.EqualValues(t, 8, p.Log().TopicID()[0])
}

func TestACopyFollowsTheTopicsConfiguration(t *testing.T) {
	n, p := twoDirNode(t, topicRecords("t", 7, 1, 1)...)
	mustAppend(t, p, 5)
	x := n.byHand(p)
	require.False(t, n.moveOn(x))
	before := n.store.Future(p.tp).Config()
	hours := "1234567"
	n.apply(&metadata.ConfigRecord{ResourceType: metadata.ResourceTopic, ResourceName: "t", Name: "retention.ms", Value: &hours})
	mustAppend(t, p, 1)
	next := n.store.Future(p.tp)
	for !n.moveOn(x) {
		require.NoError(t, next.Usable())
	}
	require.NotEqual(t, before, next.Config())
	require.Equal(t, p.Log().Config(), next.Config())
}
