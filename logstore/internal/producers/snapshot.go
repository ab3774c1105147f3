package producers

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"time"
)

// The package comment describes the format of a snapshot. Sizes are in bytes.
const (
	snapshotHeaderSize = 10
	snapshotEntrySize  = 46
	snapshotBatchSize  = 24
	snapshotVersion    = 1
	evictionProducerID = -1 // No batch is looked up under this ID, not even by Apache Kafka.
)

// ErrCorruptSnapshot means that a producer snapshot is invalid. Callers delete it and use the
// previous one.
var ErrCorruptSnapshot = errors.New("corrupt producer snapshot")

var castagnoli = crc32.MakeTable(crc32.Castagnoli) //nolint:gochecknoglobals // a constant table

// EncodeSnapshot returns the content of a snapshot of the state. The package comment describes the
// format.
func (s *State) EncodeSnapshot() []byte {
	entries := slices.AppendSeq(make([]*producerEntry, 0, len(s.byID)+1), maps.Values(s.byID))
	if s.hasRecentEviction() {
		// This entry stores s.eviction instead of a producer, with a timestamp in LastOffset.
		p := &producerEntry{
			ProducerID: evictionProducerID, Epoch: -1, CoordinatorEpoch: -1, TxnFirstOffset: -1,
			LastTimestamp: s.eviction.at.UnixMilli(),
		}
		p.addBatch(BatchMetadata{LastOffset: s.eviction.maxTimestamp, Timestamp: p.LastTimestamp})
		entries = append(entries, p)
	}
	slices.SortFunc(entries, func(a, b *producerEntry) int { return cmp.Compare(a.ProducerID, b.ProducerID) })
	b := make([]byte, snapshotHeaderSize, snapshotHeaderSize+len(entries)*snapshotEntrySize)
	binary.BigEndian.PutUint16(b, snapshotVersion)
	binary.BigEndian.PutUint32(b[6:], uint32(len(entries)))
	older := false
	for _, p := range entries {
		last := p.lastBatch()
		b = binary.BigEndian.AppendUint64(b, uint64(p.ProducerID))
		b = binary.BigEndian.AppendUint16(b, uint16(p.Epoch))
		b = binary.BigEndian.AppendUint32(b, uint32(last.LastSequence))
		b = binary.BigEndian.AppendUint64(b, uint64(last.LastOffset))
		b = binary.BigEndian.AppendUint32(b, uint32(last.OffsetDelta))
		b = binary.BigEndian.AppendUint64(b, uint64(p.LastTimestamp))
		b = binary.BigEndian.AppendUint32(b, uint32(p.CoordinatorEpoch))
		b = binary.BigEndian.AppendUint64(b, uint64(p.TxnFirstOffset))
		older = older || p.count > 1
	}
	if older {
		for _, p := range entries {
			b = p.appendOlderBatches(b)
		}
	}
	binary.BigEndian.PutUint32(b[2:], crc32.Checksum(b[6:], castagnoli))
	return b
}

// appendOlderBatches encodes the producer's retained batches except the last.
func (p *producerEntry) appendOlderBatches(b []byte) []byte {
	older := p.batches[:max(p.count-1, 0)]
	b = append(b, byte(len(older)))
	for _, o := range older {
		b = binary.BigEndian.AppendUint32(b, uint32(o.LastSequence))
		b = binary.BigEndian.AppendUint64(b, uint64(o.LastOffset))
		b = binary.BigEndian.AppendUint32(b, uint32(o.OffsetDelta))
		b = binary.BigEndian.AppendUint64(b, uint64(o.Timestamp))
	}
	return b
}

// parseSnapshot decodes a producer snapshot. It returns ErrCorruptSnapshot for an invalid version,
// length or checksum, or a duplicate producer ID.
func parseSnapshot(data []byte) ([]producerEntry, error) {
	if len(data) < snapshotHeaderSize {
		return nil, fmt.Errorf("%w: file of %d bytes is shorter than the header", ErrCorruptSnapshot, len(data))
	}
	if v := binary.BigEndian.Uint16(data); v != snapshotVersion {
		return nil, fmt.Errorf("%w: unknown file version %d", ErrCorruptSnapshot, v)
	}
	stored := binary.BigEndian.Uint32(data[2:])
	computed := crc32.Checksum(data[6:], castagnoli)
	if stored != computed {
		return nil, fmt.Errorf("%w: checksum mismatch: stored crc %d, computed %d",
			ErrCorruptSnapshot, stored, computed)
	}
	count := int64(int32(binary.BigEndian.Uint32(data[6:])))
	rest := data[snapshotHeaderSize:]
	if count < 0 || count*snapshotEntrySize > int64(len(rest)) {
		return nil, fmt.Errorf("%w: entry count %d is invalid for the %d remaining bytes",
			ErrCorruptSnapshot, count, len(rest))
	}
	entries := make([]producerEntry, 0, count)
	older := rest[count*snapshotEntrySize:]
	for rest = rest[:count*snapshotEntrySize]; len(rest) > 0; rest = rest[snapshotEntrySize:] {
		entries = append(entries, parseSnapshotEntry(rest))
	}
	if len(older) > 0 {
		if err := parseOlderBatches(entries, older); err != nil {
			return nil, err
		}
	}
	sorted := slices.SortedFunc(slices.Values(entries), func(a, b producerEntry) int {
		return cmp.Compare(a.ProducerID, b.ProducerID)
	})
	for i := 1; i < len(sorted); i++ {
		if sorted[i].ProducerID == sorted[i-1].ProducerID {
			return nil, fmt.Errorf("%w: duplicate producer ID %d", ErrCorruptSnapshot, sorted[i].ProducerID)
		}
	}
	return entries, nil
}

func parseSnapshotEntry(b []byte) producerEntry {
	u64 := func(pos int) int64 { return int64(binary.BigEndian.Uint64(b[pos:])) }
	u32 := func(pos int) int32 { return int32(binary.BigEndian.Uint32(b[pos:])) }
	p := producerEntry{
		ProducerID:       u64(0),
		Epoch:            int16(binary.BigEndian.Uint16(b[8:])),
		LastTimestamp:    u64(26),
		CoordinatorEpoch: u32(34),
		TxnFirstOffset:   max(u64(38), -1),
		lastMarkerSeq:    -1,
	}
	last := BatchMetadata{LastSequence: u32(10), LastOffset: u64(14), OffsetDelta: u32(22), Timestamp: u64(26)}
	if last.LastOffset >= 0 {
		p.addBatch(last)
	}
	return p
}

// parseOlderBatches decodes the snapshot's trailing section and adds the older batches to each
// entry.
func parseOlderBatches(entries []producerEntry, data []byte) error {
	hasOlder := false
	for i := range entries {
		p := &entries[i]
		if !p.acceptsOlderBatches(data) {
			return fmt.Errorf("%w: invalid older batches for producer %d", ErrCorruptSnapshot, p.ProducerID)
		}
		last := p.lastBatch()
		n := int(data[0])
		data = data[1:]
		hasOlder = hasOlder || n > 0
		p.count = 0
		for range n {
			p.addBatch(BatchMetadata{
				LastSequence: int32(binary.BigEndian.Uint32(data)),
				LastOffset:   int64(binary.BigEndian.Uint64(data[4:])),
				OffsetDelta:  int32(binary.BigEndian.Uint32(data[12:])),
				Timestamp:    int64(binary.BigEndian.Uint64(data[16:])),
			})
			data = data[snapshotBatchSize:]
		}
		if last.LastOffset >= 0 {
			p.addBatch(last)
		}
	}
	// EncodeSnapshot omits the section unless a producer has older batches.
	if len(data) > 0 || !hasOlder {
		return fmt.Errorf("%w: invalid trailing section (%d unparsed bytes)", ErrCorruptSnapshot, len(data))
	}
	return nil
}

// acceptsOlderBatches reports whether data starts with a count that is valid for p, followed by that
// many batches.
func (p *producerEntry) acceptsOlderBatches(data []byte) bool {
	if len(data) == 0 {
		return false
	}
	n := int(data[0])
	if n > 0 && p.count == 0 {
		return false // Older batches need a last batch.
	}
	return n < maxRetainedBatches && len(data) >= 1+n*snapshotBatchSize
}

// Restore replaces the state with a snapshot, skipping the producers that have expired at nowMs.
// If it returns ErrCorruptSnapshot, the state is unchanged.
func (s *State) Restore(data []byte, nowMs int64) error {
	entries, err := parseSnapshot(data)
	if err != nil {
		return err
	}
	s.Reset()
	for i := range entries {
		p := &entries[i]
		if p.ProducerID == evictionProducerID {
			// This entry stores s.eviction, with a timestamp in the LastOffset field. Reset keeps
			// s.eviction, so the later values win.
			if at := time.UnixMilli(p.LastTimestamp); at.After(s.eviction.at) {
				s.eviction.at = at
			}
			s.eviction.maxTimestamp = max(s.eviction.maxTimestamp, p.lastBatch().LastOffset)
			continue
		}
		p.lastWriteMs = s.restoredWriteMs(p)
		if s.isExpired(p, nowMs) {
			continue
		}
		s.byID[p.ProducerID] = new(*p) // A pointer into entries would keep all of them in memory.
		if p.TxnFirstOffset >= 0 {
			s.open = append(s.open, Txn{p.ProducerID, p.TxnFirstOffset, -1 /* MarkerOffset */, false /* Aborted */})
		}
	}
	s.setAccounted(len(s.byID))
	slices.SortFunc(s.open, func(a, b Txn) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	return nil
}

// ValidateSnapshot returns ErrCorruptSnapshot unless Restore would accept data.
func ValidateSnapshot(data []byte) error {
	_, err := parseSnapshot(data)
	return err
}

// SnapshotEntry is an entry of a producer snapshot. If HasBatch is false, the sequence numbers
// are -1.
type SnapshotEntry struct {
	ActiveProducer
	HasBatch                 bool
	FirstSequence            int32
	LastOffset               int64
	OffsetDelta              int32
	LastTimestamp, Timestamp int64
}

// DecodeSnapshot returns the entries of a snapshot for display, or ErrCorruptSnapshot.
func DecodeSnapshot(data []byte) ([]SnapshotEntry, error) {
	entries, err := parseSnapshot(data)
	if err != nil {
		return nil, err
	}
	list := make([]SnapshotEntry, 0, len(entries))
	for i := range entries {
		p := &entries[i]
		last := p.lastBatch()
		list = append(list, SnapshotEntry{
			ActiveProducer: ActiveProducer{
				ProducerID: p.ProducerID, Epoch: p.Epoch, LastSequence: last.LastSequence,
				CoordinatorEpoch: p.CoordinatorEpoch, CurrentTxnStartOffset: p.TxnFirstOffset,
			},
			HasBatch:      p.count > 0,
			FirstSequence: last.firstSequence(),
			LastOffset:    last.LastOffset,
			OffsetDelta:   last.OffsetDelta,
			LastTimestamp: p.LastTimestamp,
			Timestamp:     last.Timestamp,
		})
	}
	return list, nil
}
