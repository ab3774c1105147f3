package txncoord

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/server/coordinator"
)

// This file holds the Machine's part of the recovery from lost writes; see recovery.go.

// ProducerState is the state of a transactional producer in one partition.
type ProducerState struct {
	Partition        TopicPartition
	ProducerID       int64
	Epoch            int16
	CoordinatorEpoch int32 // The coordinator epoch of the latest marker, or -1.
	TxnFirstOffset   int64 // The first offset of the open transaction, or -1.
}

func (p ProducerState) hasOpenTxn() bool { return p.TxnFirstOffset >= 0 }

// tracks reports whether t's markers will end the open transaction of its producer p.
func (t *transaction) tracks(p ProducerState) bool {
	switch {
	case !t.hasPartition(p.Partition):
		return false
	case t.state == Ongoing:
		return p.Epoch == t.epoch
	case t.version >= transactionV2:
		return p.Epoch < t.epoch // A partition rejects a marker that does not raise the epoch.
	default:
		return p.Epoch <= t.epoch
	}
}

// markOutdated notes that the coordinator's log has lost records after t, which may have superseded it.
// An ongoing transaction may then lack partitions. In transaction version 1, the markers of a commit could
// end a later transaction, which has the same epoch. Both are aborted wherever they are still open.
func (t *transaction) markOutdated() {
	mayCommitLaterTxn := t.state == PrepareCommit && t.version < transactionV2
	if t.state == Ongoing || mayCommitLaterTxn {
		t.state = Ongoing
		t.isIncomplete = true
	}
}

// OnLostWrites expires the ongoing transactions for which Settings.IncludesDamagedLog is true. The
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
	includesDamagedLog := m.settings.IncludesDamagedLog
	isIncomplete := func(t *transaction) bool {
		if t.state != Ongoing || includesDamagedLog == nil {
			return t.isIncomplete
		}
		return t.isIncomplete || includesDamagedLog(t.startedMs, t.partitions)
	}
	for _, id := range m.sortedIDs(isIncomplete) {
		t := m.byID[id]
		t.isIncomplete = true
		t.deadline = m.now
		m.armTimer(t, t.deadline)
	}
}

// findOwners responds with a []transaction: a copy of each transactional ID that has one of producerIDs.
func (m *Machine) findOwners(now time.Time, from coordinator.Token, producerIDs map[int64]bool) coordinator.Result {
	return m.runStep(now, func() {
		var owners []transaction
		for _, t := range m.byID {
			if producerIDs[t.producerID] {
				owners = append(owners, *t)
			}
		}
		m.reply(from, owners)
	})
}

// expireOwner deletes a transactional ID as if it had expired, unless it no longer has producerID. No request
// can use that producer ID afterward, and the next InitProducerID assigns a new one. The response is nil.
func (m *Machine) expireOwner(now time.Time, from coordinator.Token, id string, producerID int64) coordinator.Result {
	return m.runStep(now, func() {
		m.reply(from, nil)
		t, e := m.lookupTransaction(id, producerID)
		if e != nil {
			return
		}
		for _, w := range t.waiting {
			w.onTimeout()
		}
		m.deleteID(id)
		m.out.Events = append(m.out.Events, coordinator.LogEvent{
			Message: "expired a transactional ID because its state contradicts a partition after lost writes; " +
				"its producer gets " + kerr.InvalidProducerIDMapping.Message,
			Args:    []any{"transactionalId", id, "producerId", producerID, "epoch", t.epoch},
			Warning: true,
		})
	})
}
