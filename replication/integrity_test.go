package replication

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/protocol"
	"minikafka/replication/internal/recovery"
)

// flipBit corrupts one byte of the first segment of partition t-0.
func (n *testNode) flipBit(position int64) {
	n.t.Helper()
	f, err := n.fs.OpenFile("/d/t-0/00000000000000000000.log", os.O_RDWR, 0)
	require.NoError(n.t, err)
	b := make([]byte, 1)
	_, err = f.ReadAt(b, position)
	require.NoError(n.t, err)
	_, err = f.WriteAt([]byte{b[0] ^ 8}, position)
	require.NoError(n.t, err)
	require.NoError(n.t, f.Close())
}

// fetchedBatch returns a one-record batch with an old timestamp, as a follower receives it.
func fetchedBatch(t *testing.T, offset int64) []byte {
	t.Helper()
	var b protocol.Builder
	b.Reset(protocol.NoProducer())
	b.Append(1000, []byte("key"), []byte("value"), nil)
	out, err := b.AppendTo(nil)
	require.NoError(t, err)
	protocol.Batch(out).SetBaseOffset(offset)
	protocol.Batch(out).SetLeaderEpoch(0)
	return out
}

func TestLeaderVerifiesUncommittedRecordsAfterRepeatedFetch(t *testing.T) {
	n := newTestNode(t)
	n.simulated = true
	n.apply(replicatedTopic(1, 1, 2)...)
	p := n.Partition("t", 0)
	mustAppend(t, p, 1)
	n.flipBit(65)
	fetch := func() error {
		require.NoError(t, p.UpdateFollowerState(FollowerFetch{Replica: 2, LastEpoch: -1, Eligible: true}, 0))
		r, err := p.Read(ReadRequest{MaxBytes: 1 << 20, MinOneBatch: true, Isolation: ReadLogEnd, LastFetchedEpoch: -1})
		if err == nil {
			r.Records.Release()
		}
		return err
	}
	require.NoError(t, fetch(), "the first fetch must not read the records")
	require.ErrorIs(t, fetch(), logstore.ErrCorruptRecords)
	problems := n.IntegrityProblems()
	require.Len(t, problems, 1)
	require.Equal(t, ReplicaCorrupt, problems[0].State)
	require.False(t, problems[0].LastCopy)
	assignments := n.checkReplicas()
	require.Len(t, assignments, 1)
	require.Equal(t, metadata.ResignedDirectory, assignments[0].Directory)
}

func TestFollowerRejectsUnverifiedOffsetGapOnce(t *testing.T) {
	n := newTestNode(t)
	n.apply(replicatedTopic(2, 1, 2)...)
	p := n.Partition("t", 0)
	require.ErrorIs(t, p.appendAsFollower(p.currentFetchPosition(0), fetchedBatch(t, 8), 0, 0), protocol.ErrCorrupt)
	require.NoError(t, p.appendAsFollower(p.currentFetchPosition(0), fetchedBatch(t, 8), 0, 0))
}

func TestCorruptFollowerIsReplacedOnlyIfLeaderCannotRepairIt(t *testing.T) {
	n := newTestNode(t)
	n.apply(replicatedTopic(2, 1, 2)...)
	p := n.Partition("t", 0)
	for offset := range int64(2) {
		require.NoError(t, p.appendAsFollower(p.currentFetchPosition(0), fetchedBatch(t, offset), 2, 0))
	}
	respond := func(code int16, batches []byte) error {
		n.flipBit(65)
		_, err := p.log.Read(logstore.ReadOptions{
			UpTo: 2, MaxBytes: 1 << 20, MinOneBatch: true, Verify: logstore.VerifyAll,
		})
		require.ErrorIs(t, err, logstore.ErrCorruptRecords)
		require.True(t, p.mayFetch(), "a corrupt replica must keep fetching")
		position, resp := p.currentFetchPosition(0), kmsg.NewFetchResponseTopicPartition()
		require.Equal(t, fetchPosition{lastEpoch: -1, repair: true}, position)
		resp.ErrorCode, resp.RecordBatches, resp.HighWatermark = code, batches, 2
		return p.repairAsFollower(position, &resp)
	}
	require.ErrorIs(t, respond(kerr.KafkaStorageError.Code, nil), kerr.KafkaStorageError)
	require.ErrorIs(t, respond(0, nil), errRepairPending)
	require.NoError(t, respond(0, fetchedBatch(t, 0)))
	require.Empty(t, n.IntegrityProblems())
	require.Equal(t, recovery.Intact, p.recovery.Log)
	require.EqualValues(t, 2, p.currentFetchPosition(0).logEndOffset)

	require.ErrorIs(t, respond(kerr.OffsetOutOfRange.Code, nil), errRepairPending)
	require.NoError(t, p.log.CheckOnline(), "an ISR member may be elected")
	n.apply(&metadata.PartitionChangeRecord{TopicID: metadata.UUID{1}, ISR: []int32{2}})
	require.ErrorIs(t, respond(kerr.OffsetOutOfRange.Code, nil), logstore.ErrStorage)
	n.apply(&metadata.PartitionChangeRecord{TopicID: metadata.UUID{1}, ISR: []int32{2}})
	require.Zero(t, n.Partition("t", 0).Log().LogEndOffset())
	require.Equal(t, ReplicaRebuilding, n.IntegrityProblems()[0].State)
	n.apply(&metadata.PartitionChangeRecord{TopicID: metadata.UUID{1}, ISR: []int32{2, 1}})
	require.Empty(t, n.IntegrityProblems())
}

func TestCorruptFollowerKeepsReplicatingWhileNoPeerIsHealthy(t *testing.T) {
	for _, code := range []int16{kerr.KafkaStorageError.Code, kerr.OffsetOutOfRange.Code} {
		n := newTestNode(t)
		n.apply(replicatedTopic(2, 2)...)
		p := n.Partition("t", 0)
		require.NoError(t, p.appendAsFollower(p.currentFetchPosition(0), fetchedBatch(t, 0), 1, 0))
		n.flipBit(65)
		_, err := p.log.Read(logstore.ReadOptions{
			UpTo: 1, MaxBytes: 1 << 20, MinOneBatch: true, Verify: logstore.VerifyAll,
		})
		require.ErrorIs(t, err, logstore.ErrCorruptRecords)
		assign := func(dirs ...metadata.UUID) {
			n.apply(&metadata.PartitionChangeRecord{TopicID: metadata.UUID{1}, Directories: dirs})
		}

		assign(metadata.ResignedDirectory, metadata.DegradedDirectory)
		resp := kmsg.NewFetchResponseTopicPartition()
		resp.ErrorCode = code
		require.Error(t, p.repairAsFollower(p.currentFetchPosition(0), &resp))
		require.NoError(t, p.log.CheckOnline())
		want := []DirAssignment{{Topic: metadata.UUID{1}, Directory: metadata.DegradedDirectory}}
		require.Equal(t, want, n.checkReplicas())
		assign(metadata.DegradedDirectory, metadata.DegradedDirectory)
		require.True(t, p.mayFetch())
		require.Equal(t, fetchPosition{logEndOffset: 1}, p.currentFetchPosition(0))
		require.Len(t, n.IntegrityProblems(), 1)

		assign(metadata.DegradedDirectory, metadata.UUID{2})
		n.checkReplicas()
		require.True(t, p.currentFetchPosition(0).repair, "the leader has recovered")
	}
}

func TestRepairFetchDoesNotStartBelowLogStartOffset(t *testing.T) {
	n := newTestNode(t)
	n.apply(replicatedTopic(2, 2)...)
	p := n.Partition("t", 0)
	var b protocol.Builder
	b.Reset(protocol.NoProducer())
	b.Append(1000, nil, []byte("deleted"), nil)
	b.Append(1000, nil, []byte("retained"), nil)
	batch, err := b.AppendTo(nil)
	require.NoError(t, err)
	protocol.Batch(batch).SetLeaderEpoch(0)
	require.NoError(t, p.appendAsFollower(p.currentFetchPosition(0), batch, 2, 0))
	n.flipBit(65)
	_, err = p.log.Read(logstore.ReadOptions{UpTo: 2, MaxBytes: 1 << 20, MinOneBatch: true, Verify: logstore.VerifyAll})
	require.ErrorIs(t, err, logstore.ErrCorruptRecords)
	require.NoError(t, p.log.IncrementLogStartOffset(1))
	require.Zero(t, p.log.Condition().Corruption.Offset)
	require.Equal(t, fetchPosition{lastEpoch: -1, logEndOffset: 1, repair: true}, p.currentFetchPosition(0))
}

func TestTombstonesExpireOnlyWithCompleteISR(t *testing.T) {
	for _, leader := range []int32{1, 2} {
		n := newTestNode(t)
		n.apply(replicatedTopic(leader, 1, 2)...)
		log := n.Partition("t", 0).Log()
		require.True(t, n.isFullyReplicated(log))
		n.o.MayBeFenced = func() bool { return true }
		require.False(t, n.isFullyReplicated(log), "the metadata may be stale")
		n.o.MayBeFenced = nil
		n.apply(&metadata.PartitionChangeRecord{TopicID: metadata.UUID{1}, ISR: []int32{leader}})
		require.False(t, n.isFullyReplicated(log))
	}
}

// A restored backup can lack tombstones that the leader removed while the ISR was complete.
func TestOldCompactedFollowerRestartsIfLeaderRemovedRecords(t *testing.T) {
	n := newTestNode(t)
	n.apply(replicatedTopic(2, 2)...)
	p := n.Partition("t", 0)
	c := p.log.Config()
	c.CleanupCompact = true
	p.log.SetConfig(c)
	_, err := p.log.Append(fetchedBatch(t, 0), 0, logstore.OriginReplication, -1)
	require.NoError(t, err)
	for _, step := range []struct{ fetched, wantEnd int64 }{{1, 2}, {3, 0}, {1, 2}, {3, 4}} {
		require.NoError(t, p.appendAsFollower(p.currentFetchPosition(0), fetchedBatch(t, step.fetched), 10, 0))
		require.Equal(t, step.wantEnd, p.log.LogEndOffset())
	}
}
