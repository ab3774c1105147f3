package groupcoord

import (
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Member metadata and subscriptions stay in memory for as long as the member exists, and usually
// take a few hundred bytes. Large members are charged to a broker-wide limit so that they cannot
// exhaust memory.
const (
	// largeMemberThreshold is the size in bytes from which a member counts toward the memory limit.
	largeMemberThreshold = 16 << 10
	// maxLargeMemberBytes is the broker-wide memory limit for members of at least
	// largeMemberThreshold bytes. A large batch size limit raises it; see batchLimitMultiplier.
	maxLargeMemberBytes = 32 << 20
	// subscribedTopicOverhead is the estimated size in bytes of an entry in
	// classicGroup.subscribed.
	subscribedTopicOverhead = 40
	// batchLimitMultiplier ensures that this many groups with maximum-size records fit in the
	// memory limit. It allows for members that list two protocols while migrating between them.
	batchLimitMultiplier = 4
)

// memberMemory counts the bytes used, across all shards, by group members of at least
// largeMemberThreshold bytes.
type memberMemory struct{ used atomic.Int64 }

// shardMemory is one shard's part of memberMemory. A nil *shardMemory has no limit.
type shardMemory struct {
	total *memberMemory
	used  int64
}

// tryReserve reserves n bytes if the broker-wide total stays within limit, and reports whether it
// did.
func (s *shardMemory) tryReserve(n, limit int) bool {
	if s == nil || n <= 0 {
		return true
	}
	if s.total.used.Add(int64(n)) > int64(limit) {
		s.total.used.Add(int64(-n))
		return false
	}
	s.used += int64(n)
	return true
}

// setUsed sets the shard's reservation to its actual usage.
func (s *shardMemory) setUsed(used int) {
	if s != nil {
		s.total.used.Add(int64(used) - s.used)
		s.used = int64(used)
	}
}

// reserveMemberMemory reserves memory for a large member, or returns a retriable error. reserved is
// the number of bytes already charged for the member.
func (m *Machine) reserveMemberMemory(group string, bytes, reserved int) *kerr.Error {
	if bytes < largeMemberThreshold {
		return nil
	}
	limit := max(maxLargeMemberBytes, batchLimitMultiplier*m.settings.MaxBatchBytes())
	if !m.settings.memory.tryReserve(bytes-reserved, limit) {
		m.meter.Part.RecordRejection()
		// Clients retry after COORDINATOR_LOAD_IN_PROGRESS, by which time memory may be free.
		return kerr.CoordinatorLoadInProgress
	}
	m.largeGroups[group] = true
	return nil
}

// updateMemoryUsage recomputes the shard's reservation after an event, since members may have left
// or been rejected.
func (m *Machine) updateMemoryUsage() {
	if len(m.largeGroups) == 0 {
		return
	}
	sum := 0
	for id := range m.largeGroups {
		g := m.groups[id]
		if g == nil || g.largeMemberBytes() == 0 {
			delete(m.largeGroups, id)
			continue
		}
		sum += g.largeMemberBytes()
	}
	m.settings.memory.setUsed(sum)
}

// chargedMemberBytes returns the bytes that a member currently counts toward the broker's member
// memory limit.
func (m *Machine) chargedMemberBytes(group, id string) int {
	if g := m.findClassicGroup(group); g != nil && g.byID[id] != nil {
		return chargeableBytes(classicMemberBytes(g.protocolType, g.byID[id].protocols))
	}
	if g := m.findConsumerGroup(group); g != nil && g.members[id] != nil {
		return chargeableBytes(g.members[id].subscriptionBytes())
	}
	return 0
}

// chargeableBytes returns a member's size if it reaches largeMemberThreshold, and otherwise 0.
func chargeableBytes(bytes int) int {
	if bytes < largeMemberThreshold {
		return 0
	}
	return bytes
}

func protocolMetadataBytes(protocols []supportedProtocol) (n int) {
	for _, p := range protocols {
		n += len(p.name) + len(p.metadata)
	}
	return n
}

// classicMemberBytes estimates a classic member's memory usage. With many short topic names, the
// group's topic set is larger than the metadata itself.
func classicMemberBytes(protocolType string, protocols []supportedProtocol) int {
	n := protocolMetadataBytes(protocols)
	topics := 0
	if n >= largeMemberThreshold && protocolType == consumerProtocolType {
		for _, p := range protocols {
			topics = max(topics, countSubscribedTopics(p.metadata))
		}
	}
	return n + topics*subscribedTopicOverhead
}

// subscriptionBytes estimates the memory usage of a member's subscription.
func (c *consumerMember) subscriptionBytes() (n int) {
	const topicOverhead = 100 // string header plus an entry in consumerGroup.byName
	n = len(c.subscribedRegex())
	for _, name := range c.topics {
		n += topicOverhead + len(name)
	}
	if c.classic != nil {
		for _, p := range c.classic.SupportedProtocols {
			n += len(p.Name) + len(p.Metadata)
		}
	}
	return n
}
