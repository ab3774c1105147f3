// Package txnlogs gives the transaction coordinator access to this broker's logs, so that it can
// recover transactions after lost writes (docs/design/recovery.md).
package txnlogs

import (
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/txncoord"
	"minikafka/logstore"
	"minikafka/replication"
)

// Logs implements txncoord.LocalLogs.
type Logs struct {
	Partitions *replication.Manager
	Image      func() *metadata.Image
}

// Producers implements txncoord.LocalLogs.
func (l *Logs) Producers(tp txncoord.TopicPartition) (producers []txncoord.ProducerState) {
	// A read-only topic accepts no marker, and the transactions in a copy belong to another cluster.
	if mirror, _ := replication.MirrorState(l.Image(), tp.Topic); mirror != nil {
		return nil
	}
	p, isNew := l.Partitions.Lookup(tp.Topic, tp.Partition)
	if p == nil || isNew {
		return nil
	}
	p = l.Partitions.Partition(tp.Topic, tp.Partition)
	if p == nil || p.Log() == nil || p.CheckOnline() != nil {
		return nil
	}
	log := p.Log()
	// An append that waits for a stalled disk would block ActiveProducers.
	if log.ProducerCount() == 0 || log.DirState() >= logstore.DirStalled {
		return nil
	}
	for _, producer := range log.ActiveProducers() {
		isTransactional := producer.CurrentTxnStartOffset >= 0 || producer.CoordinatorEpoch >= 0
		if isTransactional {
			producers = append(producers, txncoord.ProducerState{
				Partition:        tp,
				ProducerID:       producer.ProducerID,
				Epoch:            producer.Epoch,
				CoordinatorEpoch: producer.CoordinatorEpoch,
				TxnFirstOffset:   producer.CurrentTxnStartOffset,
			})
		}
	}
	return producers
}
