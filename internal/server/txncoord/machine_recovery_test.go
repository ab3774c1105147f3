package txncoord

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/server/coordinator"
)

var (
	partitionA = TopicPartition{"a", 0}
	partitionB = TopicPartition{"b", 0}
)

// stateAt returns a record of producer 7 whose transaction started 5 ms before atMs.
func stateAt(state State, epoch, version int16, atMs int64, partitions ...TopicPartition) transaction {
	return transaction{
		id: "t", producerID: 7, nextProducerID: noProducerID, state: state, epoch: epoch, version: version,
		startedMs: atMs - 5, updatedMs: atMs, partitions: partitions,
	}
}

func historyOf(records ...transaction) *idHistory {
	if len(records) == 0 {
		return nil
	}
	h := &idHistory{first: &records[0]}
	for i := range records {
		h.add(&records[i])
	}
	return h
}

func TestDecideCommitsOnlyWithProof(t *testing.T) {
	a, b := partitionA, partitionB
	initialized := stateAt(Empty, 3, 0, 10)
	ongoing := stateAt(Ongoing, 3, 0, 100, a, b)
	commit := stateAt(PrepareCommit, 3, 0, 100, a, b)
	abort := stateAt(PrepareAbort, 3, 0, 50, a)
	marker := func(epoch int16, lastMs, lastAbortMs int64, committedEpoch int16) *ProducerState {
		return &ProducerState{
			Epoch: epoch, LastMarkerMs: lastMs, LastAbortMs: lastAbortMs, CommittedEpoch: committedEpoch,
		}
	}
	// In each case, partition a has open records of epoch 3.
	for name, c := range map[string]struct {
		log          []transaction
		lastMarkerMs int64 // In partition a.
		other        *ProducerState
		followsHole  bool
		want         verdict
	}{
		"unknown producer": {want: abortUndecided},
		"idle ID":          {log: []transaction{initialized}, want: abortUndecided},
		"ongoing":          {log: []transaction{initialized, ongoing}, want: abortUndecided},

		"v2 commit": {log: []transaction{stateAt(PrepareCommit, 4, 2, 100, a)}, want: commitByCoordinator},
		"v2 commit before the next transaction": {
			log:  []transaction{stateAt(PrepareCommit, 4, 2, 100, a), stateAt(Ongoing, 4, 2, 110, a)},
			want: commitByCoordinator,
		},
		"v2 commit of an earlier transaction": {
			log: []transaction{stateAt(PrepareCommit, 3, 2, 100, a)}, want: abortUndecided,
		},
		"v2 commit of a later transaction": {
			log: []transaction{stateAt(PrepareCommit, 5, 2, 100, a)}, want: abortUndecided,
		},
		"v2 commit after a hole": {
			log: []transaction{stateAt(PrepareCommit, 4, 2, 100, a)}, followsHole: true, want: abortAfterHole,
		},
		"v2 marker without a coordinator":     {other: marker(4, 100, NoMarker, 3), want: commitByMarker},
		"v2 marker of an earlier transaction": {other: marker(3, 100, NoMarker, 2), want: abortUndecided},

		"v1 commit": {log: []transaction{initialized, commit}, lastMarkerMs: 90, want: commitByCoordinator},
		"v1 first commit": {
			log: []transaction{initialized, commit}, lastMarkerMs: NoMarker, want: commitByCoordinator,
		},
		"v1 commit whose marker may be forgotten": {
			log:          []transaction{initialized, commit, stateAt(CompleteCommit, 3, 0, 101)},
			lastMarkerMs: NoMarker,
			want:         abortUndecided,
		},
		"v1 commit of an earlier transaction": {
			log: []transaction{initialized, commit}, lastMarkerMs: 100, want: abortUndecided,
		},
		"v1 commit with unknown markers": {
			log: []transaction{initialized, commit}, lastMarkerMs: UnknownMarker, want: abortUndecided,
		},
		"v1 commit of other partitions": {
			log: []transaction{initialized, stateAt(PrepareCommit, 3, 0, 100, b)}, want: abortUndecided,
		},
		"v1 commit of the next producer": {
			log: []transaction{initialized, stateAt(PrepareCommit, 4, 0, 100, a)}, want: abortUndecided,
		},
		"v1 commit after an abort with a lost marker": {
			log: []transaction{initialized, abort, commit}, lastMarkerMs: 45, want: abortUndecided,
		},
		"v1 commit after an abort with a marker": {
			log: []transaction{initialized, abort, commit}, lastMarkerMs: 50, want: commitByCoordinator,
		},
		"v1 commit after compaction": {
			log: []transaction{stateAt(CompleteCommit, 3, 0, 50), commit}, lastMarkerMs: 40, want: abortUndecided,
		},
		"v1 marker": {
			log: []transaction{initialized, ongoing}, other: marker(3, 110, 90, -1), want: commitByMarker,
		},
		"v1 marker of an earlier transaction": {
			log: []transaction{initialized, ongoing}, other: marker(3, 100, NoMarker, -1), want: abortUndecided,
		},
		"v1 marker after an abort": {
			log: []transaction{initialized, ongoing}, other: marker(3, 120, 110, -1), want: abortUndecided,
		},
		"v1 marker of a recovery": {
			log: []transaction{initialized, ongoing}, other: marker(fencingEpoch, 110, 90, -1), want: abortUndecided,
		},
		"v1 marker without the ongoing record": {
			log: []transaction{initialized}, other: marker(3, 110, NoMarker, -1), want: abortUndecided,
		},
	} {
		open := ProducerState{ProducerID: 7, Epoch: 3, LastMarkerMs: c.lastMarkerMs, CommittedEpoch: -1}
		e := txnEvidence{
			partition:   a,
			producers:   map[TopicPartition]ProducerState{a: open},
			followsHole: c.followsHole,
			history:     historyOf(c.log...),
		}
		if c.other != nil {
			e.producers[b] = *c.other
		}
		require.Equal(t, c.want, e.decide(), name)
	}
}

func TestPlanConfinesDamageToAffectedTransactions(t *testing.T) {
	a, b, remote := partitionA, partitionB, TopicPartition{"remote", 0}
	coordinatorLog := TopicPartition{Topic, 0}
	for name, c := range map[string]struct {
		latest      transaction
		lost        TopicPartition
		isCluster   bool
		wantAborts  []int64 // The producers that get an abort marker in partition a.
		wantRecords []transaction
	}{
		"idle ID, damage elsewhere": {latest: stateAt(CompleteCommit, 3, 0, 100), lost: b, wantAborts: []int64{8}},
		"ongoing transaction, damage elsewhere": {
			latest: stateAt(Ongoing, 3, 0, 100, a), lost: b, isCluster: true,
		},
		"ongoing transaction, damage in another of its partitions": {
			latest: stateAt(Ongoing, 3, 2, 100, a, b), lost: b, isCluster: true,
			wantRecords: []transaction{stateAt(PrepareAbort, fencingEpoch, 0, 100, a, b)},
		},
		"idle ID with open records in the damaged partition": {
			latest: stateAt(CompleteAbort, 3, 0, 100), lost: a, wantAborts: []int64{7, 8},
			wantRecords: []transaction{stateAt(Empty, fencingEpoch, 0, 100)},
		},
		"commit that includes another broker": {
			latest: stateAt(PrepareCommit, 3, 2, 100, a, remote), lost: coordinatorLog, isCluster: true,
			wantAborts:  []int64{7},
			wantRecords: []transaction{stateAt(PrepareCommit, 3, 2, 100, remote)},
		},
	} {
		open := func(id int64) ProducerState { return ProducerState{ProducerID: id, Epoch: 3, CommittedEpoch: -1} }
		e := recoveryEvidence{
			histories:   map[int32]map[string]*idHistory{0: {"t": historyOf(c.latest)}},
			producers:   map[TopicPartition][]ProducerState{a: {open(7), open(8)}, b: nil},
			lost:        map[TopicPartition]int64{c.lost: unknownLossOffset},
			knowsAllIDs: !c.isCluster,
			exists:      func(TopicPartition) bool { return true },
		}
		plan := e.plan()
		var aborts []int64
		for _, m := range plan.aborts {
			aborts = append(aborts, m.producer.ProducerID)
		}
		require.Empty(t, plan.commits, name)
		require.Equal(t, c.wantAborts, aborts, name)
		require.Len(t, plan.records[0], len(c.wantRecords), name)
		for i, want := range c.wantRecords {
			got := plan.records[0][i]
			require.Equal(t, want.state, got.state, name)
			require.Equal(t, want.epoch, got.epoch, name)
			require.Equal(t, want.partitions, got.partitions, name)
		}
	}
}

// modelEntry is a batch or a marker in a partition of the model.
type modelEntry struct {
	isMarker, isCommitted bool // For a batch, isCommitted is the outcome that the application asked for.
	epoch                 int16
	atMs                  int64
}

// modelProducerState returns the producer's state after entries, and whether its open records were
// to be committed.
func modelProducerState(entries []modelEntry) (p ProducerState, isCommitted bool) {
	p = ProducerState{ProducerID: 7, TxnFirstOffset: -1, LastMarkerMs: NoMarker, LastAbortMs: NoMarker}
	p.CommittedEpoch = -1
	for offset, e := range entries {
		switch {
		case !e.isMarker:
			p.TxnFirstOffset = int64(offset)
			isCommitted = e.isCommitted
		case !e.isCommitted:
			p.LastAbortMs = e.atMs
		case p.hasOpenTxn() && e.epoch == p.Epoch+1:
			p.CommittedEpoch = p.Epoch
		}
		if e.isMarker {
			p.TxnFirstOffset = -1
			p.LastMarkerMs = e.atMs
		}
		p.Epoch = e.epoch
	}
	return p, isCommitted
}

// modelTransactions returns the logs that a producer writes in a few random transactions. Many
// consecutive events have the same timestamp.
func modelTransactions(rng *rand.Rand, version int16) (records []transaction, logs map[TopicPartition][]modelEntry) {
	nowMs := int64(100)
	tick := func() int64 {
		nowMs += rng.Int64N(2)
		return nowMs
	}
	logs = map[TopicPartition][]modelEntry{}
	current := stateAt(Empty, 0, version, tick())
	records = append(records, current)
	write := func(state State) {
		current.state = state
		current.updatedMs = tick()
		records = append(records, current)
	}
	for range 1 + rng.IntN(4) {
		isCommitted := rng.IntN(3) > 0
		current.startedMs = tick()
		for _, i := range rng.Perm(3)[:1+rng.IntN(3)] {
			tp := TopicPartition{"a", int32(i)}
			current.partitions = current.mergePartitions([]TopicPartition{tp})
			write(Ongoing)
			if rng.IntN(5) > 0 {
				logs[tp] = append(logs[tp], modelEntry{isCommitted: isCommitted, epoch: current.epoch})
			}
		}
		if version == transactionV2 {
			current.epoch++
		}
		prepare, complete := PrepareAbort, CompleteAbort
		if isCommitted {
			prepare, complete = PrepareCommit, CompleteCommit
		}
		write(prepare)
		for _, tp := range current.partitions {
			logs[tp] = append(logs[tp], modelEntry{true, isCommitted, current.epoch, tick()})
		}
		current.partitions = nil
		write(complete)
	}
	return records, logs
}

func TestPlanNeverCommitsAnAbortedTransactionAfterRandomLosses(t *testing.T) {
	verdicts := map[int16]map[verdict]int{0: {}, transactionV2: {}}
	for seed := range uint64(10_000) {
		rng := rand.New(rand.NewPCG(seed, 0))
		version := int16(seed%2) * transactionV2
		records, logs := modelTransactions(rng, version)
		records = records[:rng.IntN(len(records)+1)]
		if rng.IntN(4) == 0 {
			records = records[rng.IntN(len(records)+1):] // Compaction.
		}
		e := recoveryEvidence{
			histories:   map[int32]map[string]*idHistory{0: {}},
			producers:   map[TopicPartition][]ProducerState{},
			lost:        map[TopicPartition]int64{{Topic, 0}: unknownLossOffset},
			knowsAllIDs: true,
			exists:      func(TopicPartition) bool { return true },
		}
		if len(records) > 0 {
			e.histories[0]["t"] = historyOf(records...)
		}
		mayCommit := map[TopicPartition]bool{}
		open := 0
		for i := range int32(3) {
			tp := TopicPartition{"a", i}
			p, isCommitted := modelProducerState(logs[tp][:rng.IntN(len(logs[tp])+1)])
			e.producers[tp] = []ProducerState{p}
			mayCommit[tp] = isCommitted
			if p.hasOpenTxn() {
				open++
			}
		}
		plan := e.plan()
		markers := slices.Concat(plan.commits, plan.aborts)
		require.Len(t, markers, open, "seed %d", seed)
		for _, m := range markers {
			require.True(t, mayCommit[m.partition] || !m.verdict.isCommit(), "seed %d: %s", seed, m.verdict)
			verdicts[version][m.verdict]++
		}
		for _, record := range plan.records[0] {
			require.Equal(t, fencingEpoch, record.epoch, "seed %d", seed)
		}
	}
	for _, counts := range verdicts {
		require.Len(t, counts, 3, "test is vacuous: %v", verdicts)
	}
}

// newInterruptedHarness returns a machine whose producer 0 had reached epoch 2 when a recovery interrupted it.
func newInterruptedHarness(t *testing.T) *machineHarness {
	b := newMachineHarness(t)
	for range 3 {
		b.initProducerID(newProducerRequest)
	}
	interrupted := (&recoveryEvidence{}).interrupt(*b.m.byID["t"], true)
	b.m = NewMachine(b.settings())
	for i, r := range append(b.log, interrupted.toRecord(b.level)) {
		require.NoError(t, b.m.Replay(int64(i), -1, r))
	}
	b.applyResult(b.m.OnLoaded(b.now))
	return b
}

func TestInterruptedProducerCannotContinueItsTransaction(t *testing.T) {
	b := newInterruptedHarness(t)
	for _, epoch := range []int16{2, 9, exhaustedEpoch} {
		add := AddPartitionsRequest{TransactionalID: "t", Epoch: epoch, Partitions: testPartitions}
		require.Equal(t, AddPartitionsResult{Code: kerr.InvalidProducerIDMapping}, b.addPartitions(add))
		add.Version = transactionV2
		require.Equal(t, AddPartitionsResult{Code: kerr.ProducerFenced}, b.addPartitions(add))
		for _, isV2 := range []bool{false, true} {
			commit := EndTxnRequest{TransactionalID: "t", Epoch: epoch, Commit: true, TransactionV2: isV2}
			require.Equal(t, errorResult(kerr.ProducerFenced), b.endTxn(commit))
		}
	}
}

func TestInterruptedProducerContinuesAfterAbort(t *testing.T) {
	b := newInterruptedHarness(t)
	require.Equal(t, ProducerIDAndEpoch{Epoch: 9}, b.endTxn(EndTxnRequest{TransactionalID: "t", Epoch: 9}))
	resume := InitProducerIDRequest{TransactionalID: "t", TimeoutMs: 1000, Epoch: 9}
	require.Equal(t, ProducerIDAndEpoch{ProducerID: 1}, b.initProducerID(resume))
	require.Equal(t, errorResult(kerr.ProducerFenced), b.initProducerID(resume), "only one instance may continue")
	add := AddPartitionsRequest{TransactionalID: "t", ProducerID: 1, Partitions: testPartitions}
	require.Equal(t, AddPartitionsResult{}, b.addPartitions(add))

	b = newInterruptedHarness(t)
	abort := EndTxnRequest{TransactionalID: "t", Epoch: 9, TransactionV2: true}
	require.Equal(t, ProducerIDAndEpoch{ProducerID: 1}, b.endTxn(abort))
}

func TestProducerThatWasFencedBeforeTheInterruptionStaysFenced(t *testing.T) {
	b := newInterruptedHarness(t)
	resume := InitProducerIDRequest{TransactionalID: "t", TimeoutMs: 1000, Epoch: 1}
	require.Equal(t, errorResult(kerr.ProducerFenced), b.initProducerID(resume))
	abort := EndTxnRequest{TransactionalID: "t", Epoch: 1, TransactionV2: true}
	require.Equal(t, errorResult(kerr.ProducerFenced), b.endTxn(abort))
}

func TestIncompleteTransactionIsAbortedBeforeItsCommit(t *testing.T) {
	for _, waitsForTimer := range []bool{false, true} {
		b := newMachineHarness(t)
		b.initProducerID(newProducerRequest)
		b.addPartitions(AddPartitionsRequest{TransactionalID: "t", Partitions: testPartitions})
		b.m.settings.MayHaveLostRecords = func(int64, []TopicPartition) bool { return true }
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
