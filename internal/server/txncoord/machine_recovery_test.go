package txncoord

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/server/coordinator"
)

func TestTransactionTracksOnlyWhatItsMarkersWillEnd(t *testing.T) {
	for _, c := range []struct {
		state     State
		version   int16
		partition TopicPartition
		openEpoch int16 // The coordinator has epoch 5.
		want      bool
	}{
		{Ongoing, 0, testPartitions[0], 5, true},
		{Ongoing, 0, TopicPartition{"c", 0}, 5, false},
		{Ongoing, transactionV2, testPartitions[0], 4, false}, // Its commit would publish an earlier transaction.
		{Ongoing, transactionV2, testPartitions[0], 6, false},
		{PrepareCommit, 0, testPartitions[0], 5, true},
		{PrepareAbort, 0, testPartitions[0], 4, true}, // A timeout has raised the epoch.
		{PrepareAbort, 0, testPartitions[0], 6, false},
		{PrepareCommit, transactionV2, testPartitions[0], 4, true},
		{PrepareCommit, transactionV2, testPartitions[0], 5, false},
	} {
		txn := transaction{state: c.state, version: c.version, epoch: 5, partitions: testPartitions}
		require.Equal(t, c.want, txn.tracks(ProducerState{Partition: c.partition, Epoch: c.openEpoch}), "%+v", c)
	}
}

func TestIncompleteTransactionIsAbortedBeforeItsCommit(t *testing.T) {
	for _, waitsForTimer := range []bool{false, true} {
		b := newMachineHarness(t)
		b.initProducerID(newProducerRequest)
		b.addPartitions(AddPartitionsRequest{TransactionalID: "t", Partitions: testPartitions})
		b.m.settings.IncludesDamagedLog = func(int64, []TopicPartition) bool { return true }
		b.applyResult(b.m.OnLostWrites(b.now, coordinator.Token(100)))
		if waitsForTimer {
			b.applyResult(b.m.Tick(b.now))
			require.Len(t, b.actions, 1)
		}
		require.Equal(t, errorResult(kerr.ProducerFenced), b.endTxn(EndTxnRequest{TransactionalID: "t", Commit: true}))
		require.Len(t, b.actions, 1)
		require.False(t, b.actions[0].commit)
	}
}

func TestPreparedCommitIsAbortedOnlyIfItsMarkersCouldEndLaterTransaction(t *testing.T) {
	const prepareOffset = 2
	for _, c := range []struct {
		isV2       bool
		lostOffset int64
		wantCommit bool
	}{
		{isV2: false, lostOffset: prepareOffset + 1, wantCommit: false},
		{isV2: false, lostOffset: prepareOffset - 1, wantCommit: true},
		{isV2: true, lostOffset: prepareOffset + 1, wantCommit: true},
	} {
		b := newMachineHarness(t)
		b.initProducerID(newProducerRequest)
		b.addPartitions(AddPartitionsRequest{TransactionalID: "t", Partitions: testPartitions})
		b.endTxn(EndTxnRequest{TransactionalID: "t", Commit: true, TransactionV2: c.isV2})
		require.Len(t, b.log, prepareOffset+1)

		settings := b.settings()
		settings.LostOffset = func() int64 { return c.lostOffset }
		b.m, b.actions = NewMachine(settings), nil
		for i, r := range b.log {
			require.NoError(t, b.m.Replay(int64(i), -1, r))
		}
		b.applyResult(b.m.OnLoaded(b.now))
		b.applyResult(b.m.Tick(b.now))
		require.Len(t, b.actions, 1)
		require.Equal(t, c.wantCommit, b.actions[0].commit, "%+v", c)
	}
}

func TestExpiredOwnerCannotCommitAndContinuesWithNewProducerID(t *testing.T) {
	b := newMachineHarness(t)
	b.initProducerID(newProducerRequest)
	b.addPartitions(AddPartitionsRequest{TransactionalID: "t", Partitions: testPartitions})
	b.applyResult(b.m.expireOwner(b.now, coordinator.Token(100), "t", 7))
	require.Contains(t, b.m.byID, "t", "the ID has another producer ID")

	b.applyResult(b.m.expireOwner(b.now, coordinator.Token(101), "t", 0))
	b.crash()
	commit := EndTxnRequest{TransactionalID: "t", Commit: true}
	require.Equal(t, errorResult(kerr.InvalidProducerIDMapping), b.endTxn(commit))
	resume := InitProducerIDRequest{TransactionalID: "t", TimeoutMs: 1000} // KIP-360.
	require.Equal(t, ProducerIDAndEpoch{ProducerID: 1}, b.initProducerID(resume))
}
