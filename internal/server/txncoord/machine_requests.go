package txncoord

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/server/coordinator"
)

// ProducerIDAndEpoch is the result of InitProducerID and EndTxn: the ID and epoch for the
// producer's next writes.
type ProducerIDAndEpoch struct {
	Code       *kerr.Error // Code is the Kafka error, or nil on success.
	ProducerID int64
	Epoch      int16
	// needsID means that the step made no change and must be retried once a producer ID is
	// available.
	needsID bool
}

func errorResult(e *kerr.Error) ProducerIDAndEpoch {
	return ProducerIDAndEpoch{Code: e, ProducerID: noProducerID, Epoch: noEpoch}
}

// InitProducerIDRequest is an InitProducerId request with a transactional ID.
type InitProducerIDRequest struct {
	TransactionalID string
	TimeoutMs       int32
	// ProducerID and Epoch are the producer's current values (KIP-360), or -1 for a new producer.
	ProducerID int64
	Epoch      int16
	Client     membudget.Client // The sender, to which a new transactional ID is charged.
}

// InitProducerID fences earlier producers, aborts their open transaction and assigns a new epoch.
// The response is a ProducerIDAndEpoch.
func (m *Machine) InitProducerID(now time.Time, from coordinator.Token, r InitProducerIDRequest) coordinator.Result {
	return m.runStep(now, func() { m.initProducerID(from, r, now.Add(maxMarkerWait)) })
}

func (m *Machine) initProducerID(from coordinator.Token, r InitProducerIDRequest, deadline time.Time) {
	t := m.byID[r.TransactionalID]
	retry := func() { m.initProducerID(from, r, deadline) }
	onTimeout := func() { m.reply(from, errorResult(kerr.ConcurrentTransactions)) }
	switch {
	case t == nil && !m.meter.ReserveAs(coordinator.Creation, r.Client, r.TransactionalID, idBytes(r.TransactionalID)):
		m.reply(from, errorResult(kerr.CoordinatorLoadInProgress))
	case t == nil:
		id, ok := m.settings.NextProducerID()
		if !ok {
			m.reply(from, ProducerIDAndEpoch{needsID: true})
			return
		}
		m.assignEpoch(from, r, transaction{
			id: r.TransactionalID, producerID: id, previousProducerID: id, nextProducerID: noProducerID,
			epoch: noEpoch, lastEpoch: noEpoch, startedMs: -1,
		})
	case !t.isValidInitProducerID(r):
		m.reply(from, errorResult(kerr.ProducerFenced))
	case t.state == Ongoing && !m.fenceAndAbort(t, r.abortEvent()):
		m.reply(from, ProducerIDAndEpoch{needsID: true})
	case t.state.isPreparing():
		// Wait for the markers, including those of an abort that fenceAndAbort just started.
		m.awaitMarkers(t, markerWaiter{deadline: deadline, retry: retry, onTimeout: onTimeout})
	default:
		m.assignEpoch(from, r, *t)
	}
}

// abortEvent returns the sender and the cause of the abort that r forces. A producer that sends its
// ID aborts its own transaction (KIP-360).
func (r *InitProducerIDRequest) abortEvent() activity.Event {
	e := activity.Event{Client: activity.Client{ID: r.Client.ID, Host: r.Client.Host}, Cause: activity.CauseRequest}
	if r.ProducerID == noProducerID {
		e.Cause = activity.CauseReplaced
	}
	return e
}

func (t *transaction) isValidInitProducerID(r InitProducerIDRequest) bool {
	hasExhaustedPreviousID := r.ProducerID == t.previousProducerID && r.Epoch >= exhaustedEpoch
	return r.ProducerID == noProducerID || t.epoch == noEpoch || r.ProducerID == t.producerID || hasExhaustedPreviousID
}

// assignEpoch bumps the epoch of an idle transactional ID and replies.
func (m *Machine) assignEpoch(from coordinator.Token, r InitProducerIDRequest, next transaction) {
	known := r.Epoch != noEpoch
	switch {
	case next.epoch >= exhaustedEpoch && (!known || r.Epoch == next.epoch):
		id, ok := m.settings.NextProducerID()
		if !ok {
			m.reply(from, ProducerIDAndEpoch{needsID: true})
			return
		}
		last := noEpoch
		if known {
			last = next.epoch
		}
		next.producerID = id
		next.epoch = 0
		next.lastEpoch = last
	case !known:
		next.epoch = next.epoch + 1
		next.lastEpoch = noEpoch
	case next.epoch == noEpoch || r.Epoch == next.epoch:
		next.epoch, next.lastEpoch = next.epoch+1, next.epoch
	case r.Epoch == next.lastEpoch:
		// The client is retrying an epoch bump that succeeded, so keep the current epoch.
	default:
		m.reply(from, errorResult(kerr.ProducerFenced))
		return
	}
	next.state = next.state.transitionTo(Empty)
	next.timeoutMs = r.TimeoutMs
	next.startedMs = -1
	next.partitions = nil
	t := m.persist(next)
	m.reply(from, ProducerIDAndEpoch{ProducerID: t.producerID, Epoch: t.epoch})
}

// AddPartitionsRequest adds partitions to a transaction or, with VerifyOnly, checks that it
// contains them.
type AddPartitionsRequest struct {
	TransactionalID string
	ProducerID      int64
	Epoch           int16
	VerifyOnly      bool
	Version         int16 // The client's transaction version.
	// NoWait fails the request with CONCURRENT_TRANSACTIONS instead of waiting for the previous
	// transaction's markers. It is set for batched requests, where waiting would delay the other
	// transactions.
	NoWait     bool
	Partitions []TopicPartition
}

// AddPartitionsResult is the result of AddPartitions. Code applies to all partitions. With
// VerifyOnly, Missing holds the partitions that are not in the transaction.
type AddPartitionsResult struct {
	Code    *kerr.Error
	Missing map[TopicPartition]bool
}

// AddPartitions implements AddPartitionsToTxn. The response is an AddPartitionsResult.
func (m *Machine) AddPartitions(now time.Time, from coordinator.Token, r AddPartitionsRequest) coordinator.Result {
	return m.runStep(now, func() {
		if r.VerifyOnly {
			m.reply(from, m.verifyPartitions(r))
			return
		}
		deadline := now
		if !r.NoWait {
			deadline = now.Add(maxMarkerWait)
		}
		m.addPartitions(from, r, deadline)
	})
}

func (m *Machine) addPartitions(from coordinator.Token, r AddPartitionsRequest, deadline time.Time) {
	t, e := m.lookupTransaction(r.TransactionalID, r.ProducerID)
	switch {
	case e != nil && (t == nil || !t.isNextProducerID(r.ProducerID, r.Epoch)):
		m.reply(from, AddPartitionsResult{Code: e})
		return
	case e == nil && t.epoch != r.Epoch:
		m.reply(from, AddPartitionsResult{Code: kerr.ProducerFenced})
		return
	case t.state.isPreparing():
		m.awaitMarkers(t, markerWaiter{
			deadline:  deadline,
			retry:     func() { m.addPartitions(from, r, deadline) },
			onTimeout: func() { m.reply(from, AddPartitionsResult{Code: kerr.ConcurrentTransactions}) },
		})
		return
	}
	next := *t
	next.partitions = t.mergePartitions(r.Partitions)
	if t.state == Ongoing && len(next.partitions) == len(t.partitions) {
		m.reply(from, AddPartitionsResult{})
		return
	}
	if t.state != Ongoing {
		next.startedMs = m.nowMs()
	}
	next.state = next.state.transitionTo(Ongoing)
	next.version = r.Version
	if coordinator.RecordSize(next.toRecord(m.settings.TransactionVersion())) > m.settings.MaxBatchBytes() {
		m.reply(from, AddPartitionsResult{Code: kerr.UnknownServerError})
		return
	}
	// Small transactions always proceed; their number is limited by that of transactional IDs.
	const freePartitions = 32
	added := len(next.partitions) - max(len(t.partitions), freePartitions)
	if !m.meter.Reserve(membudget.Client{ID: t.id}, t.id, added*partitionBytes) {
		m.reply(from, AddPartitionsResult{Code: kerr.CoordinatorLoadInProgress})
		return
	}
	isNew := t.state != Ongoing
	t = m.persist(next)
	if isNew {
		m.startTimeout(t)
	}
	m.reply(from, AddPartitionsResult{})
}

// isNextProducerID reports whether the client already uses its rotated producer ID while the
// previous transaction's markers are in flight.
func (t *transaction) isNextProducerID(producerID int64, epoch int16) bool {
	return t.state.isPreparing() && t.nextProducerID != noProducerID && producerID == t.nextProducerID && epoch == 0
}

func (m *Machine) verifyPartitions(r AddPartitionsRequest) AddPartitionsResult {
	t, e := m.lookupTransaction(r.TransactionalID, r.ProducerID)
	switch {
	case e != nil:
		return AddPartitionsResult{Code: e}
	case t.epoch != r.Epoch:
		return AddPartitionsResult{Code: kerr.ProducerFenced}
	case t.state.isPreparing():
		return AddPartitionsResult{Code: kerr.ConcurrentTransactions}
	}
	missing := map[TopicPartition]bool{}
	for _, p := range r.Partitions {
		if !t.hasPartition(p) {
			missing[p] = true
		}
	}
	return AddPartitionsResult{Missing: missing}
}

// EndTxnRequest is an EndTxn request. TransactionV2 is set for request version 5 and later.
type EndTxnRequest struct {
	TransactionalID string
	ProducerID      int64
	Epoch           int16
	Commit          bool
	TransactionV2   bool
}

// EndTxn commits or aborts a transaction. The response is a ProducerIDAndEpoch, which in
// transaction version 2 applies to the next transaction.
func (m *Machine) EndTxn(now time.Time, from coordinator.Token, r EndTxnRequest) coordinator.Result {
	return m.runStep(now, func() { m.endTxn(from, r, now.Add(maxMarkerWait)) })
}

func (m *Machine) endTxn(from coordinator.Token, r EndTxnRequest, deadline time.Time) {
	t := m.byID[r.TransactionalID]
	if t != nil && t.isIncomplete && r.Commit {
		m.abortTimedOut(t) // The shard may have postponed the timer.
	}
	outcome, e := m.validateEndTxn(r)
	switch {
	case e != nil:
		m.reply(from, errorResult(e))
	case t.isIncomplete && r.Commit: // The abort needs a producer ID.
		m.reply(from, ProducerIDAndEpoch{needsID: true})
	case outcome == endCompleted:
		m.reply(from, ProducerIDAndEpoch{ProducerID: t.producerID, Epoch: t.epoch})
	case outcome == endInProgress, outcome == endPremature:
		m.awaitMarkers(t, markerWaiter{
			deadline: deadline, isEndRetry: outcome == endInProgress,
			retry:     func() { m.endTxn(from, r, deadline) },
			onTimeout: func() { m.reply(from, errorResult(kerr.ConcurrentTransactions)) },
		})
	default:
		m.applyEndTxn(from, r, t)
	}
}

func (m *Machine) applyEndTxn(from coordinator.Token, r EndTxnRequest, t *transaction) {
	next := *t
	next.version = 0
	if r.TransactionV2 && !m.bumpEpochV2(&next) {
		m.reply(from, ProducerIDAndEpoch{needsID: true})
		return
	}
	if t.state != Ongoing { // Version 2 allows aborting an empty transaction.
		next.startedMs = m.nowMs()
		next.partitions = nil
	}
	t = m.prepareCommitOrAbort(next, r.Commit)
	if t.nextProducerID != noProducerID {
		m.reply(from, ProducerIDAndEpoch{ProducerID: t.nextProducerID})
		return
	}
	m.reply(from, ProducerIDAndEpoch{ProducerID: t.producerID, Epoch: t.epoch})
}

// endTxnOutcome classifies an EndTxn request against the transaction state.
type endTxnOutcome int8

const (
	// endInvalidState means that the transaction's state does not allow the request.
	endInvalidState endTxnOutcome = iota
	endFenced                     // endFenced means that the producer epoch is stale.
	// endAccepted means that the request commits or aborts the transaction.
	endAccepted
	// endInProgress means that the request is a retry and the markers are still being written.
	endInProgress
	// endPremature means that the request ends the next transaction while the previous
	// transaction's markers are still being written.
	endPremature
	// endCompleted means that the request is a retry and the transaction has completed.
	endCompleted
)

// endTxnTransitions holds the outcomes of a commit request and an abort request.
type endTxnTransitions struct{ commit, abort endTxnOutcome }

// endTxnTable holds Kafka's EndTxn rules by state, for version 1, version 2, and version 2 with the
// previous epoch. Version 2 bumps the epoch per transaction, so the previous epoch identifies a
// retry, and it allows an empty abort. Kafka fences the producer in the endPremature case, which is
// fatal; here the request waits.
//
//nolint:gochecknoglobals // immutable lookup table
var endTxnTable = [Dead]struct{ v1, v2, v2PreviousEpoch endTxnTransitions }{
	Empty: {
		v1:              endTxnTransitions{endInvalidState, endInvalidState},
		v2:              endTxnTransitions{endInvalidState, endAccepted},
		v2PreviousEpoch: endTxnTransitions{endFenced, endFenced},
	},
	Ongoing: {
		v1:              endTxnTransitions{endAccepted, endAccepted},
		v2:              endTxnTransitions{endAccepted, endAccepted},
		v2PreviousEpoch: endTxnTransitions{endFenced, endFenced},
	},
	PrepareCommit: {
		v1:              endTxnTransitions{endInProgress, endInvalidState},
		v2:              endTxnTransitions{endPremature, endPremature},
		v2PreviousEpoch: endTxnTransitions{endInProgress, endInvalidState},
	},
	PrepareAbort: {
		v1:              endTxnTransitions{endInvalidState, endInProgress},
		v2:              endTxnTransitions{endPremature, endPremature},
		v2PreviousEpoch: endTxnTransitions{endInvalidState, endInProgress},
	},
	CompleteCommit: {
		v1:              endTxnTransitions{endCompleted, endInvalidState},
		v2:              endTxnTransitions{endInvalidState, endAccepted},
		v2PreviousEpoch: endTxnTransitions{endCompleted, endInvalidState},
	},
	CompleteAbort: {
		v1:              endTxnTransitions{endInvalidState, endCompleted},
		v2:              endTxnTransitions{endInvalidState, endAccepted},
		v2PreviousEpoch: endTxnTransitions{endInvalidState, endCompleted},
	},
}

// validateEndTxn classifies r and returns the error to respond with, if any.
func (m *Machine) validateEndTxn(r EndTxnRequest) (endTxnOutcome, *kerr.Error) {
	t, e := m.lookupTransaction(r.TransactionalID, r.ProducerID)
	newID := t != nil && r.TransactionV2 && t.previousProducerID == r.ProducerID && r.Epoch == exhaustedEpoch &&
		t.epoch == 0
	if e != nil && !newID {
		return endInvalidState, e
	}
	transitions := endTxnTransitions{endFenced, endFenced}
	switch entry := &endTxnTable[t.state]; {
	case t.epoch == r.Epoch && !r.TransactionV2:
		transitions = entry.v1
	case t.epoch == r.Epoch:
		transitions = entry.v2
	case r.TransactionV2 && int32(t.epoch) == int32(r.Epoch)+1, newID && !t.state.isPreparing():
		transitions = entry.v2PreviousEpoch
	}
	outcome := transitions.abort
	if r.Commit {
		outcome = transitions.commit
	}
	switch outcome {
	case endAccepted, endInProgress, endCompleted, endPremature:
	case endFenced:
		return outcome, kerr.ProducerFenced
	case endInvalidState:
		return outcome, kerr.InvalidTxnState
	}
	return outcome, nil
}
