package sharecoord

import (
	"encoding/binary"
	"fmt"

	"minikafka/internal/server/coordinator"
	"minikafka/internal/spec/privatetag"
	"minikafka/protocol"
)

// Record types in __share_group_state. A key starts with its int16 record type, and a value with
// its int16 version, which is always 0.
const (
	// keySnapshot records replace the state; their tombstones delete it.
	keySnapshot int16 = 0
	// keyUpdate records hold only the changed batches, so the topic must not be compacted.
	keyUpdate int16 = 1
)

// Encoded sizes in bytes.
const (
	stateBatchBytes = 8 + 8 + 1 + 2 + 1
	// maxValueHeaderBytes is an upper bound for a value without its batches.
	maxValueHeaderBytes = 64
)

// recordValue is a ShareSnapshotValue or ShareUpdateValue. An update has no StateEpoch and no
// timestamps.
type recordValue struct {
	State
	snapshotEpoch int32
	// createdAt and writtenAt are Unix milliseconds. They differ if the snapshot was written only
	// to allow pruning.
	createdAt, writtenAt int64
}

func encodeKey(recordType int16, k Key) []byte {
	b := binary.BigEndian.AppendUint16(make([]byte, 0, 24+len(k.Group)), uint16(recordType))
	b = append(binary.BigEndian.AppendUint16(b, uint16(len(k.Group))), k.Group...)
	return binary.BigEndian.AppendUint32(append(b, k.TopicID[:]...), uint32(k.Partition))
}

func decodeKey(b []byte) (recordType int16, k Key, err error) {
	r := protocol.NewFieldReader(b)
	recordType = r.Int16()
	k = Key{Group: r.NonNullString(), TopicID: r.UUID(), Partition: r.Int32()}
	switch {
	case r.Err() != nil:
		return 0, k, fmt.Errorf("%w: share state key: %w", protocol.ErrMalformedRecord, r.Err())
	case recordType != keySnapshot && recordType != keyUpdate:
		return 0, k, fmt.Errorf("%w: unknown share state record type %d", protocol.ErrMalformedRecord, recordType)
	}
	return recordType, k, nil
}

func encodeRecord(recordType int16, k Key, v *recordValue) coordinator.Record {
	b := make([]byte, 2, maxValueHeaderBytes+stateBatchBytes*len(v.Batches))
	b = binary.BigEndian.AppendUint32(b, uint32(v.snapshotEpoch))
	if recordType == keySnapshot {
		b = binary.BigEndian.AppendUint32(b, uint32(v.StateEpoch))
	}
	b = binary.BigEndian.AppendUint32(b, uint32(v.LeaderEpoch))
	b = binary.BigEndian.AppendUint64(b, uint64(v.StartOffset))
	if recordType == keySnapshot {
		b = binary.BigEndian.AppendUint64(b, uint64(v.createdAt))
		b = binary.BigEndian.AppendUint64(b, uint64(v.writtenAt))
	}
	b = protocol.AppendCompactCount(b, len(v.Batches), false)
	for _, batch := range v.Batches {
		b = binary.BigEndian.AppendUint64(b, uint64(batch.FirstOffset))
		b = binary.BigEndian.AppendUint64(b, uint64(batch.LastOffset))
		b = binary.BigEndian.AppendUint16(append(b, byte(batch.State)), uint16(batch.DeliveryCount))
		b = append(b, 0) // No tagged fields.
	}
	tagCountAt := len(b)
	b = append(b, 0)
	appendTag := func(tag uint64, value int32) {
		b[tagCountAt]++
		b = binary.BigEndian.AppendUint32(append(binary.AppendUvarint(b, tag), 4), uint32(value))
	}
	if v.DeliveryCompleteCount != Unset {
		appendTag(0, v.DeliveryCompleteCount)
	}
	if v.EpochLimit > 0 {
		appendTag(uint64(privatetag.ShareEpochLimit), v.EpochLimit)
	}
	return coordinator.Record{Key: encodeKey(recordType, k), Value: b}
}

func decodeValue(recordType int16, b []byte) (v recordValue, err error) {
	r := protocol.NewFieldReader(b)
	if version := r.Int16(); version != 0 {
		return v, fmt.Errorf("%w: unsupported share state value version %d", protocol.ErrMalformedRecord, version)
	}
	v.snapshotEpoch = r.Int32()
	v.DeliveryCompleteCount = Unset
	if recordType == keySnapshot {
		v.StateEpoch = r.Int32()
	}
	v.LeaderEpoch, v.StartOffset = r.Int32(), r.Int64()
	if recordType == keySnapshot {
		v.createdAt, v.writtenAt = r.Int64(), r.Int64()
	}
	n, _ := r.CompactCount(stateBatchBytes, false)
	v.Batches = make([]StateBatch, n)
	for i := range v.Batches {
		v.Batches[i] = StateBatch{r.Int64(), r.Int64(), DeliveryState(r.Int8()), r.Int16()}
		r.SkipTags()
	}
	for tag, field := range r.Tags() {
		switch tag {
		case 0:
			v.DeliveryCompleteCount = field.Int32()
		case uint64(privatetag.ShareEpochLimit):
			v.EpochLimit = max(field.Int32(), 0)
		}
	}
	if r.Err() != nil {
		return v, fmt.Errorf("%w: share state value: %w", protocol.ErrMalformedRecord, r.Err())
	}
	return v, nil
}
