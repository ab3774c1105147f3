package groupcoord

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// UUID is a topic ID.
type UUID = metadata.UUID

// keyConsumerGroupPartitionMetadata is the record type in which Kafka 4.0 and earlier stored a
// group's topic metadata. Kafka 4.1 replaced it with a hash in the group record, so only tombstones
// are written.
const keyConsumerGroupPartitionMetadata int16 = 4

// encodeConsumerGroupKey encodes a record key: the record type, the group ID and optionally a
// member ID or regex.
func encodeConsumerGroupKey(key int16, parts ...string) []byte {
	size := 2
	for _, p := range parts {
		size += 2 + len(p)
	}
	b := binary.BigEndian.AppendUint16(make([]byte, 0, size), uint16(key))
	for _, p := range parts {
		b = binary.BigEndian.AppendUint16(b, uint16(len(p)))
		b = append(b, p...)
	}
	return b
}

// parseConsumerGroupKey decodes the part of a key after the record type: the group ID and, if the
// type has one, the member ID or regex.
func parseConsumerGroupKey(key int16, b []byte) (group, part string, err error) {
	group, b, ok := cutKeyString(b)
	if ok && hasSecondKeyPart(key) {
		part, _, ok = cutKeyString(b)
	}
	if !ok {
		return group, "", fmt.Errorf("%w: truncated key of type %d", protocol.ErrMalformedRecord, key)
	}
	return group, part, nil
}

// cutKeyString splits b into a leading string with an int16 length and the remaining bytes. ok is
// false if the string is truncated.
func cutKeyString(b []byte) (s string, rest []byte, ok bool) {
	if len(b) < 2 {
		return "", nil, false
	}
	end := 2 + int(binary.BigEndian.Uint16(b))
	if end > len(b) {
		return "", nil, false
	}
	return string(b[2:end]), b[end:], true
}

// hasSecondKeyPart reports whether the keys of a record type have a member ID or regex after the
// group ID.
func hasSecondKeyPart(recordType int16) bool {
	switch recordType {
	case keyConsumerGroupMetadata, keyConsumerGroupPartitionMetadata, keyConsumerGroupTargetAssignmentMetadata,
		keyShareGroupMetadata, keyShareGroupTargetAssignmentMetadata, keyShareGroupStatePartitionMetadata,
		keyStreamsGroupMetadata, keyStreamsGroupTargetAssignmentMetadata, keyStreamsGroupTopology:
		return false
	}
	return true
}

// isConsumerGroupRecordType reports whether a record type belongs to consumer groups.
func isConsumerGroupRecordType(key int16) bool {
	switch key {
	case keyConsumerGroupMetadata, keyConsumerGroupPartitionMetadata, keyConsumerGroupMemberMetadata,
		keyConsumerGroupTargetAssignmentMetadata, keyConsumerGroupTargetAssignmentMember,
		keyConsumerGroupCurrentMemberAssignment, keyConsumerGroupRegularExpression:
		return true
	}
	return false
}

// consumerRecordValue is the value of a consumer group record. All such values have only version 0.
type consumerRecordValue interface {
	encode(dst []byte, v int16) []byte
	decode(r *protocol.FieldReader, v int16)
}

func consumerGroupRecord(v consumerRecordValue, key int16, parts ...string) coordinator.Record {
	return coordinator.Record{Key: encodeConsumerGroupKey(key, parts...), Value: v.encode([]byte{0, 0}, 0)}
}

func consumerTombstone(key int16, parts ...string) coordinator.Record {
	return coordinator.Record{Key: encodeConsumerGroupKey(key, parts...)}
}

// parseConsumerGroupValue decodes a version-prefixed record value into v.
func parseConsumerGroupValue(value []byte, v consumerRecordValue) error {
	version, err := parseValueVersion(value, 0)
	if err != nil {
		return err
	}
	r := protocol.NewFieldReader(value[2:])
	v.decode(r, version)
	if r.Err() != nil {
		return fmt.Errorf("%w: %T: %w", protocol.ErrMalformedRecord, v, r.Err())
	}
	return nil
}

// assignedPartition is a partition and the member epoch at which it was assigned.
type assignedPartition struct{ partition, epoch int32 }

// assignedPartitions maps topic IDs to a member's sorted, non-empty partition lists. It is
// immutable once built.
type assignedPartitions map[UUID][]assignedPartition

func comparePartition(h assignedPartition, partition int32) int {
	return cmp.Compare(h.partition, partition)
}

// assignmentEpoch returns the member epoch at which a partition was assigned, and whether it is
// present.
func (h assignedPartitions) assignmentEpoch(topic UUID, partition int32) (epoch int32, held bool) {
	list := h[topic]
	i, ok := slices.BinarySearchFunc(list, partition, comparePartition)
	if !ok {
		return 0, false
	}
	return list[i].epoch, true
}

func (h assignedPartitions) equal(other assignedPartitions) bool {
	return maps.EqualFunc(h, other, slices.Equal[[]assignedPartition])
}

// samePartitions reports whether both sets have the same partitions, ignoring assignment epochs.
func (h assignedPartitions) samePartitions(other assignedPartitions) bool {
	return maps.EqualFunc(h, other, func(a, b []assignedPartition) bool {
		return slices.EqualFunc(a, b, func(x, y assignedPartition) bool { return x.partition == y.partition })
	})
}

// partitions returns the assigned partition numbers of a topic.
func (h assignedPartitions) partitions(topic UUID) []int32 {
	list := make([]int32, 0, len(h[topic]))
	for _, p := range h[topic] {
		list = append(list, p.partition)
	}
	return list
}

// sortedTopics returns the topic IDs in m in sorted order.
func sortedTopics[V any](m map[UUID]V) []UUID {
	return slices.SortedFunc(maps.Keys(m), func(a, b UUID) int { return slices.Compare(a[:], b[:]) })
}

func (h assignedPartitions) toRecordValue() []currentPartitions {
	list := make([]currentPartitions, 0, len(h))
	for _, topic := range sortedTopics(h) {
		r := currentPartitions{TopicID: topic, Partitions: h.partitions(topic)}
		for _, p := range h[topic] {
			r.AssignmentEpochs = append(r.AssignmentEpochs, p.epoch)
		}
		list = append(list, r)
	}
	return list
}

// loadAssignedPartitions converts the partitions of a current assignment record. Records from
// before Kafka 4.3 have no assignment epochs and default to the member epoch.
func loadAssignedPartitions(list []currentPartitions, memberEpoch int32) assignedPartitions {
	h := assignedPartitions{}
	for _, r := range list {
		for i, p := range r.Partitions {
			held := assignedPartition{p, memberEpoch}
			if i < len(r.AssignmentEpochs) {
				held.epoch = r.AssignmentEpochs[i]
			}
			h[r.TopicID] = append(h[r.TopicID], held)
		}
		slices.SortFunc(h[r.TopicID], func(a, b assignedPartition) int { return cmp.Compare(a.partition, b.partition) })
	}
	return h
}

func (a Assignment) toRecordValue() []targetPartitions {
	list := make([]targetPartitions, 0, len(a))
	for _, topic := range sortedTopics(a) {
		list = append(list, targetPartitions{TopicID: topic, Partitions: a[topic]})
	}
	return list
}

func loadAssignment(list []targetPartitions) Assignment {
	a := Assignment{}
	for _, r := range list {
		if len(r.Partitions) > 0 {
			a[r.TopicID] = slices.Sorted(slices.Values(r.Partitions))
		}
	}
	return a
}

func (a Assignment) equal(other Assignment) bool {
	return maps.EqualFunc(a, other, slices.Equal[[]int32])
}

// ownedPartitions returns all partitions that the member may be consuming: the assigned partitions,
// followed by those pending revocation.
func (c *consumerMember) ownedPartitions() Assignment {
	a := Assignment{}
	for _, h := range [...]assignedPartitions{c.assigned, c.revoking} {
		for topic := range h {
			a[topic] = append(a[topic], h.partitions(topic)...)
		}
	}
	return a
}
