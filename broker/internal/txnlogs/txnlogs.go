// Package txnlogs gives the transaction coordinator access to this broker's logs, so that it can
// recover transactions after lost writes (ADR 0060).
package txnlogs

import (
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/txncoord"
	"minikafka/logstore"
	"minikafka/replication"
)

// Logs implements txncoord.LocalLogs.
type Logs struct {
	Store      *logstore.Store
	Partitions *replication.Manager
	Image      func() *metadata.Image
}

// AreLoaded implements txncoord.LocalLogs.
func (l *Logs) AreLoaded() bool {
	total, opened := l.Partitions.LoadProgress()
	return opened == total
}

// OpenTxns implements txncoord.LocalLogs.
func (l *Logs) OpenTxns(tp txncoord.TopicPartition) map[int64]int64 {
	p, _ := l.Partitions.Lookup(tp.Topic, tp.Partition)
	if p == nil || p.NeedsLogOpen() || p.Log() == nil || !p.Log().HasOpenTxn() {
		return nil
	}
	if mirror, _ := replication.MirrorState(l.Image(), tp.Topic); mirror != nil {
		return nil
	}
	firstOffsets := map[int64]int64{}
	for _, producer := range p.Log().ActiveProducers() {
		if producer.CurrentTxnStartOffset >= 0 {
			firstOffsets[producer.ProducerID] = producer.CurrentTxnStartOffset
		}
	}
	return firstOffsets
}

// Inspect implements txncoord.LocalLogs.
func (l *Logs) Inspect(tp txncoord.TopicPartition) (txncoord.LogState, bool) {
	if mirror, _ := replication.MirrorState(l.Image(), tp.Topic); mirror != nil {
		// A copy has no writes of this cluster's producers to lose.
		return txncoord.LogState{IsDurable: mirror.State.IsCopy()}, false
	}
	p := l.Partitions.Partition(tp.Topic, tp.Partition)
	if p == nil || p.Log() == nil {
		return txncoord.LogState{}, false
	}
	state := txncoord.LogState{IsDurable: p.Log().IsDurable()}
	if p.CheckEpoch(-1) != nil || p.CheckOnline() != nil {
		return state, false
	}
	for _, producer := range p.Log().TxnProducers() {
		state.Producers = append(state.Producers, txncoord.ProducerState{
			ProducerID:       producer.ProducerID,
			Epoch:            producer.Epoch,
			CoordinatorEpoch: producer.CoordinatorEpoch,
			TxnFirstOffset:   producer.TxnFirstOffset,
			LastDataOffset:   producer.LastDataOffset,
			LastMarkerMs:     producer.Markers.LastMs,
			LastAbortMs:      producer.Markers.LastAbortMs,
			CommittedEpoch:   producer.Markers.CommittedEpoch,
		})
	}
	return state, true
}

// Flush implements txncoord.LocalLogs. A partition that was deleted needs no flush.
func (l *Logs) Flush(tp txncoord.TopicPartition) error {
	p := l.Partitions.Partition(tp.Topic, tp.Partition)
	if p == nil || p.Log() == nil {
		return nil
	}
	return p.Log().Flush()
}

// ReleaseLossEvidence implements txncoord.LocalLogs.
func (l *Logs) ReleaseLossEvidence() { l.Store.ReleaseLossEvidence() }
