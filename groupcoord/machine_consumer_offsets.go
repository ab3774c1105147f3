package groupcoord

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// validateOffsetCommit checks a commit's member and epoch. A stale epoch is accepted for partitions
// that were already assigned to the member in that epoch.
func (g *consumerGroup) validateOffsetCommit(m *Machine, c *Commit) *kerr.Error {
	if c.skipsMemberValidation(g) {
		return nil
	}

	member := g.members[c.MemberID]
	switch {
	case member == nil:
		return kerr.UnknownMemberID
	case !c.Transactional && member.classic == nil && !c.SupportsMemberEpoch:
		return kerr.UnsupportedVersion
	case c.Generation == member.epoch:
		return nil
	case c.Generation < member.epoch && m.ownedSinceEpoch(member, c.Generation, c.Topics):
		return nil
	case !c.SupportsMemberEpoch:
		return kerr.IllegalGeneration
	}
	return member.staleEpochError()
}

// skipsMemberValidation reports whether a consumer or streams group accepts c from a non-member: if
// the group is empty, or if c is transactional and identifies no member.
func (c *Commit) skipsMemberValidation(g group) bool {
	if c.Generation < 0 && g.isEmpty() {
		return true
	}
	isAnonymous := c.Generation == -1 && c.MemberID == "" && c.InstanceID == nil
	return isAnonymous && c.Transactional
}

// staleEpochError returns the error for a wrong member epoch in the protocol that the member uses.
func (c *consumerMember) staleEpochError() *kerr.Error {
	if c.classic != nil {
		return kerr.IllegalGeneration
	}
	return kerr.StaleMemberEpoch
}

// ownedSinceEpoch reports whether the member has owned all given partitions since epoch. It skips
// partitions that will be rejected for oversized metadata.
func (m *Machine) ownedSinceEpoch(c *consumerMember, epoch int32, topics []kmsg.OffsetCommitRequestTopic) bool {
	for i := range topics {
		t := &topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			if p.Metadata != nil && m.isOffsetMetadataTooLarge(*p.Metadata) {
				continue
			}
			since, held := c.assigned.assignmentEpoch(t.TopicID, p.Partition)
			if !held {
				since, held = c.revoking.assignmentEpoch(t.TopicID, p.Partition)
			}
			if !held || epoch < since {
				return false
			}
		}
	}
	return true
}

// validateOffsetFetch checks the member ID and epoch of an OffsetFetch, if the request has them.
func (m *Machine) validateOffsetFetch(f *Fetch) *kerr.Error {
	if f.MemberID == nil && f.MemberEpoch < 0 {
		return nil
	}
	if g := m.findStreamsGroup(f.Group); g != nil {
		return g.validateOffsetFetch(f)
	}
	g := m.findConsumerGroup(f.Group)
	if g == nil {
		return nil
	}
	if f.MemberID == nil {
		// Kafka also returns UNKNOWN_SERVER_ERROR for a member epoch without a member ID.
		return kerr.UnknownServerError
	}

	member := g.members[*f.MemberID]
	switch {
	case member == nil:
		return kerr.UnknownMemberID
	case member.epoch != f.MemberEpoch:
		return member.staleEpochError()
	}
	return nil
}
