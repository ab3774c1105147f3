package logstore

import (
	"math"

	"minikafka/protocol"
)

// UnknownMarkerTime stands for the timestamp of a marker that may exist but was not replayed. It is
// later than any real timestamp.
const UnknownMarkerTime int64 = math.MaxInt64

// MarkerHistory summarizes the transaction markers of one producer in a log. It is evidence for the
// recovery of transactions after lost writes (ADR 0060), and is not stored in producer snapshots.
type MarkerHistory struct {
	// LastMs is the timestamp of the latest marker in Unix ms, -1 if there is none, or
	// UnknownMarkerTime.
	LastMs int64
	// LastAbortMs is an upper bound of the timestamps of the abort markers, or -1 if there is none.
	LastAbortMs int64
	// CommittedEpoch is the epoch of the records that the latest commit marker of transaction
	// version 2 has committed, or -1.
	CommittedEpoch int16
}

// markerHistory returns the history of the producer's markers. A producer that was restored from a
// snapshot has only an upper bound until its next marker.
func (p *producerEntry) markerHistory() MarkerHistory {
	if p.markers != nil {
		return *p.markers
	}
	var lastMs int64
	switch {
	case p.CoordinatorEpoch < 0:
		lastMs = protocol.NoTimestamp
	case p.TxnFirstOffset < 0:
		lastMs = p.LastTimestamp
	default:
		lastMs = UnknownMarkerTime // The records of the open transaction have replaced LastTimestamp.
	}
	return MarkerHistory{LastMs: lastMs, LastAbortMs: lastMs, CommittedEpoch: protocol.NoProducerEpoch}
}

// pinMarkerHistory stores the history before a batch or marker changes the fields that it is
// derived from.
func (p *producerEntry) pinMarkerHistory() {
	if p.markers == nil {
		p.markers = new(p.markerHistory())
	}
}

// recordMarker adds marker b to the history. It must run before b changes the other fields.
func (p *producerEntry) recordMarker(b protocol.Batch, isCommit bool) {
	p.pinMarkerHistory()
	history := p.markers
	history.LastMs = b.MaxTimestamp()
	if !isCommit || history.LastAbortMs == UnknownMarkerTime {
		history.LastAbortMs = history.LastMs
	}
	bumpsEpoch := int(b.ProducerEpoch()) == int(p.Epoch)+1
	if isCommit && bumpsEpoch && p.TxnFirstOffset >= 0 {
		history.CommittedEpoch = p.Epoch
	}
}

// TxnProducer is the state of a producer that has an open transaction or a marker in a log.
type TxnProducer struct {
	ProducerID       int64
	Epoch            int16
	CoordinatorEpoch int32 // The coordinator epoch of the latest marker, or -1.
	TxnFirstOffset   int64 // The first offset of the open transaction, or -1.
	LastDataOffset   int64 // The last offset that the producer has written in Epoch, or -1.
	Markers          MarkerHistory
}

// TxnProducers returns the producers that have an open transaction or a marker, in no particular
// order.
func (l *Log) TxnProducers() []TxnProducer {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	var list []TxnProducer
	for _, p := range l.producers.byID {
		if p.TxnFirstOffset < 0 && p.CoordinatorEpoch < 0 {
			continue
		}
		markers := p.markerHistory()
		if markers.LastMs == protocol.NoTimestamp && l.logStart.Load() > 0 {
			// The producer state may have been rebuilt without the deleted markers.
			markers.LastMs = UnknownMarkerTime
		}
		list = append(list, TxnProducer{
			ProducerID:       p.ProducerID,
			Epoch:            p.Epoch,
			CoordinatorEpoch: p.CoordinatorEpoch,
			TxnFirstOffset:   p.TxnFirstOffset,
			LastDataOffset:   p.lastBatch().LastOffset,
			Markers:          markers,
		})
	}
	return list
}

// HasOpenTxn reports whether a transaction is open in the log. It does not block.
func (l *Log) HasOpenTxn() bool {
	u := l.unstable.Load()
	return u != nil && u.firstOpenOffset != noUnstableOffset
}
