package groupcoord

import (
	"encoding/binary"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/coordinator"
	"minikafka/protocol"
)

// Record types in __consumer_offsets. A key starts with its int16 record type, and a value with its
// int16 version. kmsg implements all Kafka 4.4 versions of the offset and classic group records.
const (
	keyLegacyOffsetCommit int16 = 0 // written by Kafka before 0.11; read-only
	keyOffsetCommit       int16 = 1
	keyGroupMetadata      int16 = 2
)

// Record value versions. Kafka 4.4 writes offsets as v4 (v1 if they have a retention time) and
// groups as v3.
const (
	offsetCommitVersion          int16 = 4
	offsetCommitEpochVersion     int16 = 3
	offsetCommitExpireVersion    int16 = 1 // used if the client specifies a retention time
	groupMetadataVersion         int16 = 3
	groupMetadataFlexibleVersion int16 = 4
)

// offsetAndMetadata is a committed offset with its metadata.
type offsetAndMetadata struct {
	offset int64
	// leaderEpoch is the leader epoch committed with the offset, or -1 if unknown.
	leaderEpoch int32
	// isTransactional is true if the record was part of a transaction. It is not in the record's value.
	isTransactional bool
	metadata        string
	committedAt     int64 // committedAt is the commit time in Unix milliseconds.
	// expiresAt is the expiry time in Unix milliseconds, or -1 to use offsets.retention.minutes.
	expiresAt    int64
	topicID      [16]byte
	recordOffset int64 // offset of the commit record in __consumer_offsets
}

func offsetKey(group, topic string, partition int32) []byte {
	k := kmsg.OffsetCommitKey{Version: keyOffsetCommit, Group: group, Topic: topic, Partition: partition}
	return k.AppendTo(make([]byte, 0, 10+len(group)+len(topic)))
}

func offsetRecord(group, topic string, partition int32, o *offsetAndMetadata) coordinator.Record {
	v := kmsg.OffsetCommitValue{
		Version: offsetCommitVersion, Offset: o.offset, LeaderEpoch: o.leaderEpoch, Metadata: o.metadata,
		CommitTimestamp: o.committedAt, ExpireTimestamp: o.expiresAt, TopicID: o.topicID,
	}
	if o.expiresAt >= 0 {
		v.Version = offsetCommitExpireVersion
	}
	return coordinator.Record{
		Key: offsetKey(group, topic, partition), Value: v.AppendTo(make([]byte, 0, 48+len(o.metadata))),
	}
}

func offsetTombstone(group, topic string, partition int32) coordinator.Record {
	return coordinator.Record{Key: offsetKey(group, topic, partition)}
}

func groupKey(group string) []byte {
	k := kmsg.GroupMetadataKey{Version: keyGroupMetadata, Group: group}
	return k.AppendTo(nil)
}

func groupTombstone(group string) coordinator.Record { return coordinator.Record{Key: groupKey(group)} }

// recordKey is a decoded __consumer_offsets record key.
type recordKey struct {
	recordType int16
	group      string
	topic      string // topic is set only for offset commit records.
	partition  int32  // partition is set only for offset commit records.
	member     string // member ID or regex, for consumer, share and streams group records
}

// parseKey decodes a record key. It returns coordinator.ErrUnknownRecordType for an unknown record type.
func parseKey(key []byte) (recordKey, error) {
	if len(key) < 2 {
		return recordKey{}, fmt.Errorf("%w: key too short (%d bytes)", protocol.ErrMalformedRecord, len(key))
	}

	parsed := recordKey{recordType: int16(binary.BigEndian.Uint16(key))}
	switch parsed.recordType {
	case keyLegacyOffsetCommit, keyOffsetCommit:
		var k kmsg.OffsetCommitKey
		if err := k.ReadFrom(key); err != nil {
			return parsed, fmt.Errorf("%w: failed to decode offset commit key: %w", protocol.ErrMalformedRecord, err)
		}
		parsed.group = k.Group
		parsed.topic = k.Topic
		parsed.partition = k.Partition
		return parsed, nil
	case keyGroupMetadata:
		var k kmsg.GroupMetadataKey
		if err := k.ReadFrom(key); err != nil {
			return parsed, fmt.Errorf("%w: failed to decode group metadata key: %w", protocol.ErrMalformedRecord, err)
		}
		parsed.group = k.Group
		return parsed, nil
	}

	if isConsumerGroupRecordType(parsed.recordType) ||
		isShareGroupRecordType(parsed.recordType) ||
		isStreamsGroupRecordType(parsed.recordType) {
		var err error
		parsed.group, parsed.member, err = parseConsumerGroupKey(parsed.recordType, key[2:])
		return parsed, err
	}
	return parsed, fmt.Errorf("%w: %d", coordinator.ErrUnknownRecordType, parsed.recordType)
}

// parseOffsetCommitValue decodes any version of an OffsetCommit value. The leader epoch and the
// expiry time are -1 if the version does not have them.
func parseOffsetCommitValue(value []byte) (offsetAndMetadata, error) {
	version, err := parseValueVersion(value, offsetCommitVersion)
	if err != nil {
		return offsetAndMetadata{}, err
	}
	if version == offsetCommitVersion {
		// kmsg does not bound the number of tagged fields by the remaining input.
		if err := validateOffsetTaggedFields(value); err != nil {
			return offsetAndMetadata{}, err
		}
	}

	v := kmsg.NewOffsetCommitValue()
	if err := v.ReadFrom(value); err != nil {
		return offsetAndMetadata{}, fmt.Errorf("%w: failed to decode offset commit value v%d: %w",
			protocol.ErrMalformedRecord, version, err)
	}

	o := offsetAndMetadata{
		offset:      v.Offset,
		leaderEpoch: -1,
		metadata:    v.Metadata,
		committedAt: v.CommitTimestamp,
		expiresAt:   -1,
		topicID:     v.TopicID,
	}
	if version >= offsetCommitEpochVersion {
		o.leaderEpoch = v.LeaderEpoch
	}
	if version == offsetCommitExpireVersion {
		o.expiresAt = v.ExpireTimestamp
	}
	return o, nil
}

func parseGroupMetadataValue(value []byte) (*kmsg.GroupMetadataValue, error) {
	version, err := parseValueVersion(value, groupMetadataFlexibleVersion)
	if err != nil {
		return nil, err
	}
	if version == groupMetadataFlexibleVersion {
		if err := validateGroupTaggedFields(value); err != nil {
			return nil, err
		}
	}
	v := kmsg.NewGroupMetadataValue()
	// Copy, because the decoded byte fields alias the input.
	if err := v.ReadFrom(append([]byte(nil), value...)); err != nil {
		return nil, fmt.Errorf("%w: failed to decode group metadata value v%d: %w",
			protocol.ErrMalformedRecord, version, err)
	}
	return &v, nil
}

func parseValueVersion(value []byte, maxVersion int16) (int16, error) {
	if len(value) < 2 {
		return 0, fmt.Errorf("%w: value too short (%d bytes)", protocol.ErrMalformedRecord, len(value))
	}
	version := int16(binary.BigEndian.Uint16(value))
	if version < 0 || version > maxVersion {
		return 0, fmt.Errorf("%w: unsupported value version %d", protocol.ErrMalformedRecord, version)
	}
	return version, nil
}
