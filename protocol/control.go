package protocol

import (
	"encoding/binary"
	"fmt"
)

// ControlType is the type in a control record's key (Kafka's ControlRecordType).
type ControlType int16

// Control record types.
const (
	ControlAbort          ControlType = 0
	ControlCommit         ControlType = 1
	ControlLeaderChange   ControlType = 2
	ControlSnapshotHeader ControlType = 3
	ControlSnapshotFooter ControlType = 4
	ControlKRaftVersion   ControlType = 5
	ControlKRaftVoters    ControlType = 6
)

const (
	controlKeySize = 4 // A control record's key is an int16 version (0) and an int16 type.
	// A transaction marker's value is an int16 version (0) and an int32 coordinator epoch.
	markerSize = 6
)

// Marker is a transaction commit or abort marker (Kafka's EndTxnMarker).
type Marker struct {
	Commit           bool
	CoordinatorEpoch int32
}

// ParseControlType decodes a control record's key, ignoring any extra bytes from newer versions. It
// returns ErrInvalidRecord if the key is too short or its version is negative.
func ParseControlType(key []byte) (ControlType, error) {
	if len(key) < controlKeySize || int16(binary.BigEndian.Uint16(key)) < 0 {
		return 0, fmt.Errorf("%w: control record key [% x] is truncated or has a negative version",
			ErrInvalidRecord, key)
	}
	return ControlType(binary.BigEndian.Uint16(key[2:])), nil
}

// ParseMarker decodes the transaction marker in a control batch. ok is false if compaction emptied
// the batch or it has another control type. A malformed marker returns ErrInvalidRecord.
func ParseMarker(b Batch) (m Marker, ok bool, err error) {
	if b.Count() == 0 {
		return Marker{}, false, nil
	}
	it := b.Iterate()
	defer it.Close()
	var r Record
	if !it.Next(&r) {
		return Marker{}, false, it.Err()
	}
	kind, err := ParseControlType(r.Key)
	if err != nil {
		return Marker{}, false, err
	}
	if kind != ControlAbort && kind != ControlCommit {
		return Marker{}, false, nil
	}
	if len(r.Value) < markerSize || int16(binary.BigEndian.Uint16(r.Value)) < 0 {
		return Marker{}, false, fmt.Errorf("%w: transaction marker [% x] is truncated or has a negative version",
			ErrInvalidRecord, r.Value)
	}
	return Marker{kind == ControlCommit, int32(binary.BigEndian.Uint32(r.Value[2:]))}, true, nil
}

// AppendMarker appends a 78-byte control batch that holds a transaction marker. The log assigns the
// base offset and leader epoch on append.
func AppendMarker(dst []byte, producerID int64, producerEpoch int16, m Marker, timestampMs int64) []byte {
	kind := ControlAbort
	if m.Commit {
		kind = ControlCommit
	}
	var value [markerSize]byte
	binary.BigEndian.PutUint32(value[2:], uint32(m.CoordinatorEpoch))
	var b Builder
	b.Reset(BuilderOptions{
		ProducerID:    producerID,
		ProducerEpoch: producerEpoch,
		BaseSequence:  NoSequence,
		Transactional: true,
		Control:       true,
	})
	b.Append(timestampMs, controlKey(kind), value[:], nil)
	return b.appendUncompressed(dst)
}

// ControlRecord is a non-transactional control record with an already encoded Value.
type ControlRecord struct {
	Type  ControlType
	Value []byte
}

// AppendControl appends a KRaft control batch, such as a leader change, a snapshot header or
// footer, or a voter set.
func AppendControl(
	dst []byte, baseOffset int64, leaderEpoch int32, timestampMs int64, records ...ControlRecord,
) []byte {
	var b Builder
	b.Reset(BuilderOptions{
		BaseOffset:    baseOffset,
		LeaderEpoch:   leaderEpoch,
		ProducerID:    NoProducerID,
		ProducerEpoch: NoProducerEpoch,
		BaseSequence:  NoSequence,
		Control:       true,
	})
	for _, r := range records {
		b.Append(timestampMs, controlKey(r.Type), r.Value, nil)
	}
	return b.appendUncompressed(dst)
}

func controlKey(kind ControlType) []byte {
	return []byte{0, 0, byte(kind >> 8), byte(kind)}
}
