package txncoord

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"minikafka/internal/server/coordinator"
)

// This file decides how transactions end after unreplicated logs have lost writes. It is pure;
// recovery.go collects the evidence and applies the plan. docs/internals/transaction-recovery.md
// has the same rules as a table.
//
// Each log has lost its own tail, so the coordinator's log can be ahead of a partition or behind it,
// by any number of transactions. A producer that is still running can be ahead of both.

const (
	// fencingEpoch is above every epoch that a client receives. It fences a producer even if the
	// records with its latest epoch are lost.
	fencingEpoch int16 = math.MaxInt16
	// NoMarker is the timestamp in a ProducerState if the log has no such marker.
	NoMarker int64 = -1
	// UnknownMarker is the timestamp in a ProducerState if the log may have a marker of unknown time.
	UnknownMarker int64 = math.MaxInt64
)

// ProducerState is the state of a transactional producer in one partition.
type ProducerState struct {
	ProducerID       int64
	Epoch            int16
	CoordinatorEpoch int32 // The coordinator epoch of the latest marker, or -1.
	TxnFirstOffset   int64 // The first offset of the open transaction, or -1.
	LastDataOffset   int64 // The last offset that the producer has written in Epoch, or -1.
	// LastMarkerMs is the timestamp of the latest marker in Unix ms, NoMarker or UnknownMarker.
	LastMarkerMs int64
	// LastAbortMs is an upper bound of the timestamps of the abort markers, or NoMarker.
	LastAbortMs int64
	// CommittedEpoch is the epoch of the latest transaction of version 2 that was committed, or -1.
	CommittedEpoch int16
}

func (p *ProducerState) hasOpenTxn() bool { return p.TxnFirstOffset >= 0 }

// idHistory is the evidence that the coordinator's log has about a transactional ID.
type idHistory struct {
	first, latest *transaction // The oldest and the newest record.
	lastCommit    *transaction // The newest PrepareCommit record, or nil.
	// abortStartMs has the start time of the latest aborted transaction in each partition.
	abortStartMs map[TopicPartition]int64
}

// historyMachine reads a partition of Topic for recovery, in place of a Machine.
type historyMachine struct {
	byID   map[string]*idHistory
	loaded bool
}

func newHistoryMachine() *historyMachine { return &historyMachine{byID: map[string]*idHistory{}} }

// Replay implements coordinator.Machine.
func (m *historyMachine) Replay(_, _ int64, r coordinator.Record) error {
	if m.loaded {
		return nil
	}
	id, err := parseTransactionKey(r.Key)
	if err != nil {
		return err
	}
	if r.Value == nil {
		delete(m.byID, id)
		return nil
	}
	t, err := parseTransaction(id, r.Value)
	if err != nil {
		return err
	}
	if m.byID[id] == nil {
		m.byID[id] = &idHistory{first: t}
	}
	m.byID[id].add(t)
	return nil
}

func (h *idHistory) add(t *transaction) {
	h.latest = t
	if t.state == PrepareCommit {
		h.lastCommit = t
	}
	if t.state == PrepareAbort {
		if h.abortStartMs == nil {
			h.abortStartMs = map[TopicPartition]int64{}
		}
		for _, tp := range t.partitions {
			h.abortStartMs[tp] = t.startedMs
		}
	}
}

// OnLoaded implements coordinator.Machine.
func (m *historyMachine) OnLoaded(time.Time) coordinator.Result {
	m.loaded = true
	return coordinator.Result{}
}

// ReplayMarker implements coordinator.Machine.
func (m *historyMachine) ReplayMarker(int64, bool) {}

// Tick implements coordinator.Machine.
func (m *historyMachine) Tick(time.Time) coordinator.Result { return coordinator.Result{} }

// NextDeadline implements coordinator.Machine.
func (m *historyMachine) NextDeadline() time.Time { return time.Time{} }

// verdict is the outcome of a transaction that is open in a partition, with its reason.
type verdict string

const (
	commitByCoordinator verdict = "the coordinator has recorded its commit"
	commitByMarker      verdict = "another partition has its commit marker"
	abortUndecided      verdict = "no commit of it is recorded"
	abortAfterHole      verdict = "the log has lost records before its end"
)

func (v verdict) isCommit() bool { return v == commitByCoordinator || v == commitByMarker }

// txnEvidence holds the evidence about a transaction that is open in one partition.
type txnEvidence struct {
	partition TopicPartition
	// producers has the producer's state in partition, and in the other partitions whose logs have
	// lost nothing before its last record.
	producers map[TopicPartition]ProducerState
	// followsHole is true if the log has lost records before the transaction's last record.
	followsHole bool
	history     *idHistory // Nil if no coordinator knows the producer.
}

// decide returns the outcome of the transaction. It commits only with proof that the application
// asked to commit these very records. The cases, in order:
//
//  1. A lost range precedes the last record. It may have had markers, so nothing below is proof.
//  2. Version 2, in which an epoch identifies a transaction. The coordinator's latest commit has
//     that epoch, or a marker has committed that epoch in another partition.
//  3. Version 1, in which transactions share an epoch. The coordinator's latest commit is this
//     transaction; see belongsTo.
//  4. Version 1. The coordinator's ongoing transaction is this transaction, and another of its
//     partitions has had commit markers since, but no abort marker.
//  5. Anything else is aborted.
func (e *txnEvidence) decide() verdict {
	if e.followsHole {
		return abortAfterHole
	}
	open := e.producers[e.partition]
	var commit, latest *transaction
	if e.history != nil {
		commit = e.history.lastCommit
		latest = e.history.latest
	}
	if commit != nil && commit.version >= transactionV2 {
		if commit.producerID == open.ProducerID && commit.epoch-1 == open.Epoch {
			return commitByCoordinator
		}
	}
	for _, other := range e.producers {
		if other.CommittedEpoch == open.Epoch {
			return commitByMarker
		}
	}
	if commit != nil && commit.version < transactionV2 && e.belongsTo(commit) {
		return commitByCoordinator
	}
	if latest != nil && latest.state == Ongoing && e.belongsTo(latest) && e.hasCommitMarker(latest) {
		return commitByMarker
	}
	return abortUndecided
}

// belongsTo reports whether the open records belong to the transaction of record t, or to an earlier
// one that was committed.
//
// Every partition of a transaction receives its marker before the next transaction starts, and a log
// loses only its tail. The open records therefore precede t's marker if the log has no marker from
// the time of t onward, and they follow an aborted transaction if it has one from after the start of
// that transaction. Both timestamps are from this broker's clock. Equal timestamps prove nothing.
func (e *txnEvidence) belongsTo(t *transaction) bool {
	open := e.producers[e.partition]
	if t.producerID != open.ProducerID || t.epoch != open.Epoch || !t.hasPartition(e.partition) {
		return false
	}
	// A partition forgets markers if its topic is recreated or its producer state is removed. A missing
	// marker is therefore proof only if no record shows that t has completed.
	mayHaveForgottenMarker := open.LastMarkerMs == NoMarker && t != e.history.latest
	if mayHaveForgottenMarker || open.LastMarkerMs >= t.updatedMs {
		return false
	}
	if startMs, ok := e.history.abortStartMs[e.partition]; ok && open.LastMarkerMs <= startMs {
		return false
	}
	// An epoch starts with an Empty record. If compaction has removed that, it may have removed aborts.
	first := e.history.first
	isCompacted := first.state != Empty && first.producerID == t.producerID && first.epoch == t.epoch
	return !isCompacted || open.LastMarkerMs > first.startedMs
}

// hasCommitMarker reports whether a partition of the ongoing transaction t shows that it was committed.
func (e *txnEvidence) hasCommitMarker(t *transaction) bool {
	for _, tp := range t.partitions {
		p, ok := e.producers[tp]
		if !ok || p.Epoch != t.epoch || p.LastMarkerMs == UnknownMarker {
			continue
		}
		if p.LastMarkerMs > t.updatedMs && p.LastAbortMs < t.updatedMs {
			return true
		}
	}
	return false
}

// recoveryEvidence is the state of this broker's unreplicated logs while no transaction can change.
type recoveryEvidence struct {
	// histories has the transactional IDs of each partition of Topic that could be read.
	histories map[int32]map[string]*idHistory
	// producers has the transactional producers of each log that could be inspected.
	producers map[TopicPartition][]ProducerState
	// lost has the first lost offset of each log that may have lost writes, or unknownLossOffset.
	lost map[TopicPartition]int64
	// knowsAllIDs is true on a single node if histories is complete.
	knowsAllIDs bool
	exists      func(TopicPartition) bool
}

// recoveryPlan holds the writes of a recovery, in the order in which they must be made.
type recoveryPlan struct {
	// Commits precede aborts, because an abort marker can hide the evidence for a commit from a
	// recovery that is repeated.
	commits, aborts []plannedMarker
	// records has the new state of the interrupted transactional IDs, by partition of Topic.
	records map[int32][]transaction
}

// plannedMarker ends a transaction that is open in a partition.
type plannedMarker struct {
	partition       TopicPartition
	producer        ProducerState
	verdict         verdict
	transactionalID string // Empty if no coordinator knows the producer.
}

// producerOwner is the transactional ID of a producer.
type producerOwner struct {
	history *idHistory
	isLost  bool // The ID's partition of Topic may have lost writes.
}

func (e *recoveryEvidence) isLost(tp TopicPartition) bool {
	_, ok := e.lost[tp]
	return ok
}

// plan returns the markers and records that recover from the loss.
//
// It ends an open transaction if its partition or its coordinator has lost writes, or if it is known
// to have no coordinator. It interrupts a transactional ID if its coordinator has lost writes, if its
// current transaction includes a partition that has, or if one of the markers fences its producer.
func (e *recoveryEvidence) plan() recoveryPlan {
	plan := recoveryPlan{records: map[int32][]transaction{}}
	fenced := map[int64]bool{}
	owners := e.ownersByProducerID()
	intact := e.intactProducers()
	for _, tp := range slices.SortedFunc(maps.Keys(e.producers), comparePartitions) {
		for _, p := range e.producers[tp] {
			if p.Epoch == fencingEpoch { // An earlier attempt may have written only its markers.
				fenced[p.ProducerID] = true
			}
			owner, isKnown := owners[p.ProducerID]
			isOrphan := !isKnown && e.knowsAllIDs
			isAffected := isKnown && (owner.isLost || e.isLost(tp))
			if p.hasOpenTxn() && (isOrphan || isAffected) {
				plan.addMarker(e.planMarker(tp, p, owner.history, intact[p.ProducerID]))
				fenced[p.ProducerID] = true
			}
		}
	}
	for partition, byID := range e.histories {
		isLogLost := e.isLost(TopicPartition{Topic, partition})
		for _, id := range slices.Sorted(maps.Keys(byID)) {
			t := byID[id].latest
			isAffected := isLogLost || fenced[t.producerID] || slices.ContainsFunc(t.partitions, e.isLost)
			isInterrupted := t.epoch == fencingEpoch && t.state.isIdle()
			if isAffected && !isInterrupted {
				plan.records[partition] = append(plan.records[partition], e.interrupt(*t, isLogLost))
			}
		}
	}
	return plan
}

func (p *recoveryPlan) addMarker(m plannedMarker) {
	if m.verdict.isCommit() {
		p.commits = append(p.commits, m)
	} else {
		p.aborts = append(p.aborts, m)
	}
}

func (e *recoveryEvidence) ownersByProducerID() map[int64]producerOwner {
	owners := map[int64]producerOwner{}
	for partition, byID := range e.histories {
		isLost := e.isLost(TopicPartition{Topic, partition})
		for _, h := range byID {
			owners[h.latest.producerID] = producerOwner{h, isLost}
			// The commit that exhausts an epoch has the previous producer ID.
			owners[cmp.Or(h.lastCommit, h.latest).producerID] = producerOwner{h, isLost}
		}
	}
	return owners
}

// intactProducers returns the state of each producer in the partitions whose logs have lost nothing
// before its last record.
func (e *recoveryEvidence) intactProducers() map[int64]map[TopicPartition]ProducerState {
	intact := map[int64]map[TopicPartition]ProducerState{}
	for tp, producers := range e.producers {
		lostOffset, isLost := e.lost[tp]
		for _, p := range producers {
			if isLost && lostOffset <= p.LastDataOffset {
				continue
			}
			if intact[p.ProducerID] == nil {
				intact[p.ProducerID] = map[TopicPartition]ProducerState{}
			}
			intact[p.ProducerID][tp] = p
		}
	}
	return intact
}

func (e *recoveryEvidence) planMarker(
	tp TopicPartition, p ProducerState, history *idHistory, intact map[TopicPartition]ProducerState,
) plannedMarker {
	_, isIntact := intact[tp]
	evidence := txnEvidence{
		partition:   tp,
		producers:   intact,
		followsHole: !isIntact,
		history:     history,
	}
	marker := plannedMarker{partition: tp, producer: p, verdict: evidence.decide()}
	if history != nil {
		marker.transactionalID = history.latest.id
	}
	return marker
}

// interrupt returns the state that follows t once the planned markers are written. The cases:
//
//   - An idle ID becomes Empty with fencingEpoch. Its producer may be in a transaction of which no
//     log has a trace, and must not commit the rest of it.
//   - An ongoing or aborting transaction is aborted with fencingEpoch. The shard writes the markers,
//     also to the partitions of other brokers.
//   - A committing transaction keeps only the partitions that the plan has not decided, because its
//     markers would commit any later transaction. Without such partitions it is idle. Otherwise it
//     keeps its epoch, by which these partitions protect a later transaction of version 2.
func (e *recoveryEvidence) interrupt(t transaction, isLogLost bool) transaction {
	if t.state == PrepareCommit {
		isDecided := func(tp TopicPartition) bool {
			_, isInspected := e.producers[tp]
			return !e.exists(tp) || (isInspected && (isLogLost || e.isLost(tp)))
		}
		t.partitions = slices.DeleteFunc(slices.Clone(t.partitions), isDecided)
		if len(t.partitions) > 0 {
			return t
		}
	}
	if t.state == Ongoing || t.state == PrepareAbort {
		t.state = PrepareAbort
	} else {
		t.state = Empty
		t.startedMs = -1
	}
	t.epoch = fencingEpoch
	t.version = 0
	t.previousProducerID = t.producerID
	t.nextProducerID = noProducerID
	return t
}
