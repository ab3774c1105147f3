package logstore

import (
	"math"
	"slices"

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

// recordTxnBatch prepares the history for transactional batch b. It must run before b changes the
// other fields.
func (p *producerEntry) recordTxnBatch(b protocol.Batch) {
	p.pinMarkerHistory()
	wasForgotten := p.Epoch == protocol.NoProducerEpoch && b.BaseSequence() > 0
	if wasForgotten {
		p.markers.LastMs = UnknownMarkerTime
		p.markers.LastAbortMs = UnknownMarkerTime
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

// inheritMarkerHistories takes the histories from salvaged, the state of the same log at the same offset.
// A salvaged log is reloaded from a producer snapshot, which lacks them.
func (s *producerState) inheritMarkerHistories(salvaged *producerState) {
	for id, p := range s.byID {
		if earlier := salvaged.byID[id]; earlier != nil {
			p.markers = earlier.markers
		}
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
// order. It may read the log from the start of the oldest open transaction's segment, and blocks
// appends meanwhile.
func (l *Log) TxnProducers() []TxnProducer {
	defer l.lockWrites()()
	replayed := l.replayOpenTxns()
	var list []TxnProducer
	for _, p := range l.producers.byID {
		if p.TxnFirstOffset < 0 && p.CoordinatorEpoch < 0 {
			continue
		}
		markers := p.markerHistory()
		if other := replayed[p.ProducerID]; other != nil && markers.LastMs == UnknownMarkerTime {
			markers = other.markerHistory()
		}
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

// replayOpenTxns rebuilds the producer state from before the open transactions that were restored from
// a snapshot, which lacks their marker history. It returns nil if there are none, or if their markers
// cannot be read. The caller must hold flushMu and appendMu.
func (l *Log) replayOpenTxns() map[int64]*producerEntry {
	oldest := slices.IndexFunc(l.producers.open, func(t txnMetadata) bool {
		return l.producers.byID[t.ProducerID].markerHistory().LastMs == UnknownMarkerTime
	})
	if oldest < 0 || l.checkOnline() != nil {
		return nil
	}
	snapshots, err := l.snapshots().list()
	if err != nil {
		return nil
	}
	firstOffset := l.producers.open[oldest].FirstOffset
	snapshots = slices.DeleteFunc(snapshots, func(offset int64) bool { return offset > firstOffset })
	state := newProducerState(l.producers.expiration)
	snapshot, err := l.rebuildProducerState(state, l.segments(), snapshots, l.leo.Load())
	mayLackMarkers := max(snapshot, 0) < l.cleanedTo.Load()
	if err != nil || mayLackMarkers {
		return nil
	}
	return state.byID
}

// HasOpenTxn reports whether a transaction is open in the log. It does not block.
func (l *Log) HasOpenTxn() bool {
	u := l.unstable.Load()
	return u != nil && u.firstOpenOffset != noUnstableOffset
}
