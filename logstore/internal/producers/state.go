package producers

import (
	"cmp"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"minikafka/internal/lib/invariant"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/segmentfile"
	"minikafka/protocol"
)

// maxRetainedBatches is the number of recent batches per producer kept for duplicate detection.
const maxRetainedBatches = 5

// BatchMetadata holds the sequence numbers and offsets of an appended batch (Kafka's
// BatchMetadata).
type BatchMetadata struct {
	LastSequence int32
	OffsetDelta  int32 // Last offset minus first offset. It follows LastSequence to avoid padding.
	LastOffset   int64
	Timestamp    int64 // Max timestamp of the batch in Unix ms.
}

// FirstOffset returns the base offset of the batch.
func (b BatchMetadata) FirstOffset() int64 { return b.LastOffset - int64(b.OffsetDelta) }

// firstSequence returns the first sequence number of the batch, accounting for wraparound.
func (b BatchMetadata) firstSequence() int32 {
	if b.LastSequence < 0 {
		return protocol.NoSequence
	}
	if first := int64(b.LastSequence) - int64(b.OffsetDelta); first < 0 {
		return int32(first + math.MaxInt32 + 1)
	}
	return b.LastSequence - b.OffsetDelta
}

// producerEntry is the state of one producer id on the partition.
type producerEntry struct {
	ProducerID   int64
	Epoch        int16 // Producer epoch, or -1 if unknown.
	isMarkerOnly bool  // A marker created the entry, without admission, and no batch has followed.
	// count is the number of valid entries in batches. They are ordered oldest first and belong to
	// the current producer epoch. It fills padding here.
	count            int8
	CoordinatorEpoch int32 // Coordinator epoch of the last marker, or -1.
	// LastTimestamp is the timestamp of the producer's last batch or marker, in Unix ms.
	LastTimestamp  int64
	TxnFirstOffset int64 // First offset of the open transaction, or -1.
	// lastWriteMs is the latest time at which the log can have written that batch or marker (writetimes.go).
	lastWriteMs int64
	// lastMarkerSeq is the value of State.markerCount at this producer's last transaction
	// marker, or -1 if it has had no marker since the state was restored.
	lastMarkerSeq int64
	// idleSince is the time of the first sweep after the last write, relative to Limit.start,
	// or 0 if there has been none.
	idleSince time.Duration

	batches [maxRetainedBatches]BatchMetadata
}

func (p *producerEntry) lastBatch() BatchMetadata {
	if p.count == 0 {
		return BatchMetadata{LastSequence: protocol.NoSequence, LastOffset: -1}
	}
	return p.batches[p.count-1]
}

func (p *producerEntry) setEpoch(epoch int16) {
	if p.Epoch != epoch {
		p.Epoch = epoch
		p.count = 0
	}
}

func (p *producerEntry) addBatch(b BatchMetadata) {
	if p.count == maxRetainedBatches {
		copy(p.batches[:], p.batches[1:])
		p.count--
	}
	p.isMarkerOnly = false
	p.batches[p.count] = b
	p.count++
}

// State tracks a partition's idempotent and transactional producers (Kafka's
// ProducerStateManager). CheckBatches validates an append, and Apply records a written or replayed
// batch. It is not safe for concurrent use: Log.appendMu guards it.
//
// Invariant: open has one element per producer with TxnFirstOffset >= 0, sorted by FirstOffset.
// The documentation of package txncoord explains how this state and the coordinator's fit together.
type State struct {
	expiration time.Duration // expiration is producer.id.expiration.ms.
	// toClockTime converts a record timestamp to the log's clock. Nil means no conversion.
	toClockTime func(ms int64) int64
	byID        map[int64]*producerEntry
	open        []Txn
	// unreplicated lists completed transactions whose marker is not below the high watermark, in
	// marker order. Readers share the backing array, so elements are never modified.
	unreplicated []completedTxn
	// markerCount counts applied transaction markers. Offsets cannot order markers, because
	// truncation reuses offsets.
	markerCount int64
	writeTimes  writeTimes

	limit       *Limit                // Nil if the number of producers is not limited.
	accounted   atomic.Int64          // The size of byID, which is counted in limit.
	partition   layout.TopicPartition // Identifies the log to limit.
	peakEntries int                   // The largest size of byID before a removal, since the map was allocated.
	shedAbove   int                   // The size of byID up to which shedEntries does not scan it again.
	isInSync    bool                  // The latest append was live, as opposed to replayed or copied while catching up.
	eviction    eviction
}

// NewState returns an empty state without a limit. expiration is producer.id.expiration.ms.
func NewState(expiration time.Duration) *State {
	return &State{expiration: expiration, byID: map[int64]*producerEntry{}}
}

// SetExpiration applies an updated producer.id.expiration.ms.
func (s *State) SetExpiration(expiration time.Duration) { s.expiration = expiration }

// SetTimeConversion sets the function that converts a record timestamp to the log's clock, in Unix ms.
func (s *State) SetTimeConversion(toClockTime func(ms int64) int64) {
	s.toClockTime = toClockTime
}

// SetLimit counts the state, which must be empty, against limit as the log of tp. limit may be nil.
func (s *State) SetLimit(limit *Limit, tp layout.TopicPartition) {
	s.limit = limit
	s.partition = tp
}

// Count returns the number of producers, or 0 after Release. It is safe for concurrent use.
func (s *State) Count() int { return int(s.accounted.Load()) }

// Release stops counting the producers against the limit, because the log is closed. It is safe for
// concurrent use.
func (s *State) Release() { s.setAccounted(0) }

// applyBatch records a batch whose offsets are assigned. If the batch is a marker that completes a
// transaction, it returns that transaction.
func (s *State) applyBatch(b protocol.Batch) *Txn {
	if !b.HasProducerID() {
		return nil
	}
	if b.IsControl() {
		return s.applyMarker(b)
	}
	p := s.getOrCreateEntry(b)
	p.setEpoch(b.ProducerEpoch())
	p.addBatch(BatchMetadata{b.LastSequence(), b.LastOffsetDelta(), b.LastOffset(), b.MaxTimestamp()})
	p.LastTimestamp = b.MaxTimestamp()
	if b.IsTransactional() && p.TxnFirstOffset < 0 {
		p.TxnFirstOffset = b.BaseOffset()
		t := Txn{b.ProducerID(), b.BaseOffset(), -1, false}
		s.open = slices.Insert(s.open, s.searchOpenTxn(t.FirstOffset), t)
	}
	return nil
}

// Apply records a batch whose offsets are assigned, without validating it. Of a data batch
// it reads only the header. If the batch aborts a transaction, it returns the transaction index entry.
func (s *State) Apply(b protocol.Batch) (entry segmentfile.TxnEntry, aborted bool) {
	completed := s.applyBatch(b)
	if completed == nil || !completed.Aborted {
		return entry, false
	}
	return segmentfile.TxnEntry{
		ProducerID:       completed.ProducerID,
		FirstOffset:      completed.FirstOffset,
		LastOffset:       completed.MarkerOffset,
		LastStableOffset: s.lastStableOffset(*completed),
	}, true
}

// getOrCreateEntry returns the entry of the producer that has just written b, a batch or marker.
func (s *State) getOrCreateEntry(b protocol.Batch) *producerEntry {
	id := b.ProducerID()
	p := s.byID[id]
	if p == nil {
		s.shedEntries()
		p = &producerEntry{
			ProducerID:       id,
			Epoch:            protocol.NoProducerEpoch,
			CoordinatorEpoch: -1,
			LastTimestamp:    protocol.NoTimestamp,
			TxnFirstOffset:   -1,
			lastMarkerSeq:    -1,
			isMarkerOnly:     true,
		}
		s.byID[id] = p
		s.setAccounted(len(s.byID))
	}
	p.idleSince = 0
	p.lastWriteMs = s.writeTimes.timeOf(b.LastOffset())
	return p
}

// applyMarker applies a transaction marker. It ignores markers emptied by compaction and other
// control records.
func (s *State) applyMarker(b protocol.Batch) *Txn {
	m, ok, err := protocol.ParseMarker(b)
	if err != nil || !ok {
		return nil
	}
	p := s.getOrCreateEntry(b)
	var completed *Txn
	if p.TxnFirstOffset >= 0 {
		i := s.searchOpenTxn(p.TxnFirstOffset)
		if invariant.Enabled && (i == len(s.open) || s.open[i].FirstOffset != p.TxnFirstOffset) {
			invariant.Check(false, "the transaction of producer %d at offset %d is not among the open ones, %v",
				p.ProducerID, p.TxnFirstOffset, s.open)
		}
		completed = &Txn{p.ProducerID, p.TxnFirstOffset, b.BaseOffset(), !m.Commit}
		// Until the high watermark passes the marker, the last stable offset stays at the earliest
		// transaction that was open before it.
		s.unreplicated = append(s.unreplicated, completedTxn{completed.MarkerOffset, s.open[0].FirstOffset})
		// Remove the transaction from s.open by shifting the shorter side of the slice.
		// Transactions usually complete in start order.
		if i < len(s.open)/2 {
			copy(s.open[1:], s.open[:i])
			s.open = s.open[1:]
		} else {
			s.open = slices.Delete(s.open, i, i+1)
		}
	}
	p.setEpoch(b.ProducerEpoch())
	p.CoordinatorEpoch = m.CoordinatorEpoch
	p.LastTimestamp = b.MaxTimestamp()
	p.TxnFirstOffset = -1
	p.lastMarkerSeq = s.markerCount // Appends that were verified before this marker now fail.
	s.markerCount++
	return completed
}

// RemoveExpired removes producers that have been idle for producer.id.expiration.ms and have no
// open transaction. If the clock was set back, the writes after nowMs count as made at nowMs.
func (s *State) RemoveExpired(nowMs int64) {
	s.writeTimes.limitTo(nowMs)
	s.removeEntries(func(p *producerEntry) bool {
		p.lastWriteMs = min(p.lastWriteMs, nowMs)
		return s.isExpired(p, nowMs)
	})
}

func (s *State) isExpired(p *producerEntry, nowMs int64) bool {
	return p.TxnFirstOffset < 0 && nowMs-p.lastWriteMs >= s.expiration.Milliseconds()
}

// ForgetSequences removes the producers without an open transaction, so that they can continue with
// any sequence number.
func (s *State) ForgetSequences() {
	s.removeEntries(func(p *producerEntry) bool { return p.TxnFirstOffset < 0 })
}

// lastTimestampMs returns p.LastTimestamp on the log's clock.
func (s *State) lastTimestampMs(p *producerEntry) int64 {
	if s.toClockTime == nil {
		return p.LastTimestamp
	}
	return s.toClockTime(p.LastTimestamp)
}

// HasMarkers reports whether any producer has completed a transaction.
func (s *State) HasMarkers() bool {
	for _, p := range s.byID {
		if p.CoordinatorEpoch >= 0 {
			return true
		}
	}
	return s.markerCount > 0
}

// Reset removes all producers and transactions. It keeps s.eviction and the write times.
func (s *State) Reset() {
	s.byID = map[int64]*producerEntry{}
	s.peakEntries = 0
	s.shedAbove = 0
	s.isInSync = false
	s.setAccounted(0)
	s.open = nil
	s.unreplicated = nil
}

// ActiveProducer is one producer's state (DescribeProducers).
type ActiveProducer struct {
	ProducerID            int64
	Epoch                 int16
	LastSequence          int32 // -1 if the producer has no batch in Epoch.
	LastTimestamp         int64 // Of the last batch or marker, in Unix ms.
	CoordinatorEpoch      int32 // Of the last marker, or -1.
	CurrentTxnStartOffset int64 // -1 if no transaction is open.
}

// ActiveProducers returns all producers, sorted by ID.
func (s *State) ActiveProducers() []ActiveProducer {
	list := make([]ActiveProducer, 0, len(s.byID))
	for _, p := range s.byID {
		list = append(list, ActiveProducer{
			ProducerID:            p.ProducerID,
			Epoch:                 p.Epoch,
			LastSequence:          p.lastBatch().LastSequence,
			LastTimestamp:         p.LastTimestamp,
			CoordinatorEpoch:      p.CoordinatorEpoch,
			CurrentTxnStartOffset: p.TxnFirstOffset,
		})
	}
	slices.SortFunc(list, func(a, b ActiveProducer) int { return cmp.Compare(a.ProducerID, b.ProducerID) })
	return list
}

// LastRecords returns each producer's epoch and last data offset, which is -1 if it has only a
// marker. Compaction must retain the headers of those batches.
func (s *State) LastRecords() map[int64]LastRecord {
	ends := make(map[int64]LastRecord, len(s.byID))
	for id, p := range s.byID {
		ends[id] = LastRecord{p.lastBatch().LastOffset, p.Epoch}
	}
	return ends
}

// LastRecord locates the last data batch of a producer.
type LastRecord struct {
	LastDataOffset int64 // -1 if the producer has only a marker in Epoch.
	Epoch          int16
}
