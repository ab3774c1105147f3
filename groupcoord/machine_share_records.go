package groupcoord

import (
	"minikafka/internal/server/coordinator"
)

// Each save method updates a share group and writes the matching record. These records are
// therefore already applied when Replay receives them.

// isShareGroupRecordType reports whether a record type belongs to share groups.
func isShareGroupRecordType(key int16) bool {
	return key >= keyShareGroupMemberMetadata && key <= keyShareGroupStatePartitionMetadata
}

func shareMemberRecord(group string, s *shareMember) coordinator.Record {
	return consumerGroupRecord(&shareMemberValue{
		RackID: s.rack, ClientID: s.clientID, ClientHost: s.clientHost, SubscribedTopicNames: s.topics,
	}, keyShareGroupMemberMetadata, group, s.id)
}

func shareAssignmentRecord(group string, s *shareMember) coordinator.Record {
	return consumerGroupRecord(&shareCurrentValue{
		MemberEpoch: s.epoch, PreviousMemberEpoch: s.previousEpoch, AssignedPartitions: s.assigned.toRecordValue(),
	}, keyShareGroupCurrentMemberAssignment, group, s.id)
}

// bumpShareGroupEpoch starts a new group epoch. An empty group needs no new target assignment
// (KAFKA-20442).
func (m *Machine) bumpShareGroupEpoch(g *shareGroup) {
	g.epoch = g.epoch + 1
	g.hash = g.metadataHash(m.topics)
	m.appendRecord(consumerGroupRecord(
		&shareGroupValue{Epoch: g.epoch, MetadataHash: g.hash}, keyShareGroupMetadata, g.id,
	))
	if g.isEmpty() {
		m.saveShareAssignmentEpoch(g, 0)
	}
}

func (m *Machine) saveShareAssignmentEpoch(g *shareGroup, atMs int64) {
	g.assignmentEpoch = g.epoch
	g.assignedAt = atMs
	m.appendRecord(consumerGroupRecord(&targetEpochValue{AssignmentEpoch: g.epoch, AssignmentTimestamp: atMs},
		keyShareGroupTargetAssignmentMetadata, g.id))
}

func (m *Machine) saveShareTarget(g *shareGroup, member string, a Assignment) {
	g.target[member] = a
	m.appendRecord(consumerGroupRecord(&targetMemberValue{TopicPartitions: a.toRecordValue()},
		keyShareGroupTargetAssignmentMember, g.id, member))
}

// shareRecordSlackBytes is the margin by which a group's partitions record must fit in a batch. The
// group's assignment records list a subset of those partitions, plus a member ID and epochs.
const shareRecordSlackBytes = 256

// saveSharePartitions replaces the group's partitions. It changes nothing and returns false if the
// record is too large.
func (m *Machine) saveSharePartitions(g *shareGroup, p sharePartitions) bool {
	r := consumerGroupRecord(p.toRecordValue(), keyShareGroupStatePartitionMetadata, g.id)
	if coordinator.RecordSize(r)+shareRecordSlackBytes > m.settings.MaxBatchBytes() {
		return false
	}
	g.partitions = p
	g.checkedVersion = unchecked
	m.appendRecord(r)
	return true
}

// removeShareMember removes a member. The next heartbeat recomputes the target assignment.
func (m *Machine) removeShareMember(g *shareGroup, id string) {
	g.removeMember(id)
	delete(g.target, id)
	m.appendRecord(consumerTombstone(keyShareGroupCurrentMemberAssignment, g.id, id))
	m.appendRecord(consumerTombstone(keyShareGroupTargetAssignmentMember, g.id, id))
	m.appendRecord(consumerTombstone(keyShareGroupMemberMetadata, g.id, id))
	m.bumpShareGroupEpoch(g)
}

// tombstones returns the tombstones of an empty group, in Kafka's order.
func (g *shareGroup) tombstones() []coordinator.Record {
	return []coordinator.Record{
		consumerTombstone(keyShareGroupTargetAssignmentMetadata, g.id),
		consumerTombstone(keyShareGroupStatePartitionMetadata, g.id),
		consumerTombstone(keyShareGroupMetadata, g.id),
	}
}

func (g *shareGroup) replayTombstone(m *Machine, p recordKey) {
	switch p.recordType {
	case keyShareGroupMetadata:
		delete(m.groups, g.id)
	case keyShareGroupMemberMetadata:
		g.removeMember(p.member)
	case keyShareGroupTargetAssignmentMetadata:
		g.assignmentEpoch = -1
		g.assignedAt = 0
	case keyShareGroupTargetAssignmentMember:
		delete(g.target, p.member)
	case keyShareGroupCurrentMemberAssignment:
		if s := g.members[p.member]; s != nil {
			s.epoch = leaveGroupEpoch
			s.previousEpoch = leaveGroupEpoch
			s.assigned = nil
		}
	case keyShareGroupStatePartitionMetadata:
		g.partitions = nil
	}
}

// replayValue decodes a record value and, if it is valid, passes it to apply.
func replayValue[V any, P interface {
	*V
	consumerRecordValue
}](value []byte, apply func(P)) error {
	v := P(new(V))
	err := parseConsumerGroupValue(value, v)
	if err == nil {
		apply(v)
	}
	return err
}

// replay applies a non-tombstone record to the group.
func (g *shareGroup) replay(p recordKey, value []byte) error {
	switch p.recordType {
	case keyShareGroupMetadata:
		return replayValue(value, func(v *shareGroupValue) {
			g.epoch = v.Epoch
			g.hash = v.MetadataHash
		})
	case keyShareGroupMemberMetadata:
		return replayValue(value, func(v *shareMemberValue) {
			s := g.getOrCreateMember(p.member)
			s.rack = v.RackID
			s.clientID = v.ClientID
			s.clientHost = v.ClientHost
			g.setSubscription(s, sortedUnique(v.SubscribedTopicNames))
		})
	case keyShareGroupTargetAssignmentMetadata:
		return replayValue(value, func(v *targetEpochValue) {
			g.assignmentEpoch = v.AssignmentEpoch
			g.assignedAt = v.AssignmentTimestamp
		})
	case keyShareGroupTargetAssignmentMember:
		return replayValue(value, func(v *targetMemberValue) {
			g.target[p.member] = loadAssignment(v.TopicPartitions)
		})
	case keyShareGroupCurrentMemberAssignment:
		return replayValue(value, func(v *shareCurrentValue) {
			s := g.getOrCreateMember(p.member)
			s.epoch = v.MemberEpoch
			s.previousEpoch = v.PreviousMemberEpoch
			s.assigned = loadAssignment(v.AssignedPartitions)
		})
	}
	return replayValue(value, func(v *sharePartitionsValue) { g.partitions = loadSharePartitions(v) })
}
