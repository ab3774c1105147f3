package txncoord

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/server/coordinator"
)

// This file holds the Machine's part of the recovery from lost writes (ADR 0060).
//
// Recovery interrupts a transactional ID by raising its epoch to fencingEpoch. Its producer has not
// been replaced, so it may continue with a new producer ID once it has aborted its transaction. Its
// commit fails with PRODUCER_FENCED: the request may be a retry of a commit that is partly visible,
// and an abortable error would claim that none of it is.

// interruption describes the producer that a recovery has fenced. The zero value means that there
// is none.
type interruption struct {
	isActive bool
	// minEpoch is the last epoch that the log has of the producer. Lower epochs were already fenced.
	minEpoch int16
}

// interruptionAfter returns the interruption of record t, which follows previous in the log. Only a
// recovery skips epochs. If compaction has removed the previous record, the producer stays fenced.
func (t *transaction) interruptionAfter(previous *transaction) interruption {
	switch {
	case previous == nil || t.epoch != fencingEpoch || t.producerID != previous.producerID:
		return interruption{}
	case previous.epoch < exhaustedEpoch:
		return interruption{isActive: true, minEpoch: previous.epoch}
	default:
		return previous.interruption
	}
}

// isInterruptedProducer reports whether a request is from the producer that a recovery has fenced. A
// higher producer ID was assigned by a record that is lost. t may be nil.
func (t *transaction) isInterruptedProducer(producerID int64, epoch int16) bool {
	if t == nil || !t.interruption.isActive {
		return false
	}
	return producerID > t.producerID || (producerID == t.producerID && epoch >= t.interruption.minEpoch)
}

// interruptedAddError returns the error with which an interrupted producer fails to add partitions.
// INVALID_PRODUCER_ID_MAPPING is Kafka's code for an expired transactional ID: a client either aborts
// and calls InitProducerId (KIP-360), or fails. A Produce response has the code of a transaction timeout.
func interruptedAddError(r AddPartitionsRequest) *kerr.Error {
	if r.VerifyOnly || r.Version >= transactionV2 {
		return kerr.ProducerFenced
	}
	return kerr.InvalidProducerIDMapping
}

// endInterruptedTxn handles the EndTxn of an interrupted producer. In version 2, an abort assigns the
// new producer ID.
func (m *Machine) endInterruptedTxn(from coordinator.Token, r EndTxnRequest, t *transaction, deadline time.Time) {
	switch {
	case r.Commit:
		m.reply(from, errorResult(kerr.ProducerFenced))
	case r.TransactionV2:
		m.initProducerID(from, InitProducerIDRequest{
			TransactionalID: t.id,
			TimeoutMs:       t.timeoutMs,
			ProducerID:      r.ProducerID,
			Epoch:           r.Epoch,
		}, deadline)
	default:
		m.reply(from, ProducerIDAndEpoch{ProducerID: r.ProducerID, Epoch: r.Epoch})
	}
}

// OnLostWrites expires the ongoing transactions for which Settings.MayHaveLostRecords is true. The
// response is nil.
func (m *Machine) OnLostWrites(now time.Time, from coordinator.Token) coordinator.Result {
	return m.runStep(now, func() {
		m.reply(from, nil)
		m.expireIncomplete()
	})
}

// expireIncomplete makes the transactions that may have lost records time out now. It writes nothing,
// because the log may not be writable yet.
func (m *Machine) expireIncomplete() {
	if m.settings.MayHaveLostRecords == nil {
		return
	}
	isIncomplete := func(t *transaction) bool {
		return t.state == Ongoing && m.settings.MayHaveLostRecords(t.startedMs, t.partitions)
	}
	for _, id := range m.sortedIDs(isIncomplete) {
		t := m.byID[id]
		t.isIncomplete = true
		t.deadline = m.now
		m.armTimer(t, t.deadline)
	}
}

// producerPartition identifies a producer's open transaction in a partition.
type producerPartition struct {
	producerID int64
	partition  TopicPartition
}

// listTracked responds with a []producerPartition of the partitions that will receive a marker.
func (m *Machine) listTracked(now time.Time, from coordinator.Token) coordinator.Result {
	return m.runStep(now, func() {
		var list []producerPartition
		for _, t := range m.byID {
			for _, tp := range t.partitions {
				list = append(list, producerPartition{t.producerID, tp})
			}
		}
		m.reply(from, list)
	})
}
