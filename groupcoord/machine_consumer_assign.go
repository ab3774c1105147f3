package groupcoord

import (
	"encoding/binary"
	"hash/fnv"
	"hash/maphash"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// memberUpdate describes how a heartbeat changed its member.
type memberUpdate struct {
	old, next           *consumerMember // the member before and after the request
	subscriptionChanged bool
	isNew               bool
}

// updateSubscription applies a heartbeat to its member. It bumps the group epoch if the
// subscription, the preferred assignor or the topic metadata changed.
func (m *Machine) updateSubscription(g *consumerGroup, hb *heartbeatRequest) memberUpdate {
	old := m.getOrCreateMember(g, hb)
	next := *old
	next.applyHeartbeat(hb)
	preferred := m.preferredAssignor(g).Name()
	isNew := g.members[old.id] == nil
	if isNew {
		m.logEvent(g, "member joined the group", "member", old.id)
	}
	if isNew || !next.sameMetadata(old) {
		m.saveMember(g, &next)
	}

	namesChanged := !slices.Equal(old.topics, next.topics)
	regexChanged := !equalStringPtr(old.regex, next.regex)
	resolved := m.updateMemberRegex(g, old, &next, hb.match)
	bump := namesChanged || resolved || preferred != m.preferredAssignor(g).Name()
	if hash := m.refreshMetadataHash(g); bump || hash != g.hash {
		m.saveGroupEpoch(g, g.epoch+1, hash)
	}
	return memberUpdate{old, &next, namesChanged || regexChanged, isNew}
}

// getOrCreateMember returns the member's state before the heartbeat. A rejoining static member
// replaces its previous incarnation and inherits its assignment.
func (m *Machine) getOrCreateMember(g *consumerGroup, hb *heartbeatRequest) *consumerMember {
	if hb.instanceID == nil || !hb.joining {
		return g.cloneMember(hb.member)
	}

	old := g.members[g.staticMembers[*hb.instanceID]]
	if old == nil {
		return g.cloneMember(hb.member)
	}

	next := *old
	next.id = hb.member
	next.epoch = joinGroupEpoch
	next.previousEpoch = joinGroupEpoch
	next.timers = &memberTimers{}
	target := g.target[old.id]
	m.dropMember(g, old.id)
	m.saveMember(g, &next)
	m.saveTargetAssignment(g, next.id, target)
	m.saveCurrentAssignment(g, &next)
	m.logEvent(g, "static member replaced", "member", next.id, "replaced", old.id)
	return &next
}

// applyHeartbeat copies the fields that the heartbeat sets into the member.
func (c *consumerMember) applyHeartbeat(hb *heartbeatRequest) {
	if hb.instanceID != nil {
		c.instanceID = hb.instanceID
	}
	if hb.rack != nil {
		c.rack = hb.rack
	}
	if hb.rebalanceMs != -1 {
		c.rebalanceTimeoutMs = hb.rebalanceMs
	}
	if hb.assignor != nil {
		c.assignor = hb.assignor
	}
	if hb.topics != nil {
		c.topics = sortedUnique(hb.topics)
	}
	if hb.regex != nil {
		c.regex = hb.regex
	}

	c.clientID = hb.client.ID
	c.clientHost = hb.client.Host
	c.classic = hb.classic
}

// preferredAssignor returns the assignor that the most members requested. Ties are broken by the
// order of group.consumer.assignors.
func (m *Machine) preferredAssignor(g *consumerGroup) Assignor {
	list := m.settings.Consumer.Assignors
	best := list[0]
	votes := 0
	for _, a := range list {
		if n := g.byAssignor[a.Name()]; n > votes {
			best = a
			votes = n
		}
	}
	return best
}

// refreshMetadataHash returns the current metadata hash of the subscribed topics. The caller must
// persist it if it changed.
func (m *Machine) refreshMetadataHash(g *consumerGroup) int64 {
	if version := m.topics.Version(); g.hashVersion != version {
		g.hashVersion = version
		return metadataHash(g.subscribedTopics(), m.topics)
	}
	return g.hash
}

// metadataHash returns a hash that changes when a named topic is created, deleted or given more
// partitions. It returns 0 if none of the topics exist.
func metadataHash(names map[string]bool, topics Topics) int64 {
	h := fnv.New64a()
	var b [8]byte
	found := false
	for _, name := range slices.Sorted(maps.Keys(names)) {
		t, ok := topics.ByName(name)
		if !ok {
			continue
		}
		found = true
		binary.BigEndian.PutUint32(b[:], uint32(len(name)))
		binary.BigEndian.PutUint32(b[4:], uint32(t.Partitions))
		_, _ = h.Write(b[:])
		_, _ = h.Write([]byte(name))
		_, _ = h.Write(t.ID[:])
	}

	if !found {
		return 0
	}
	return int64(h.Sum64())
}

// maybeUpdateTargetAssignment recomputes an outdated target assignment, at most once per assignment
// interval. It returns false if a member's assignment is too large to persist; the old target then
// remains until the next group epoch.
func (m *Machine) maybeUpdateTargetAssignment(g *consumerGroup) bool {
	if !m.assignmentIsDue(g) {
		return true
	}

	assignor := m.preferredAssignor(g)
	spec := g.buildAssignSpec(m.topics)
	assignments := assignor.Assign(spec)
	for i, a := range assignments {
		if !m.assignmentFitsInBatch(g, spec.Members[i].ID, a) {
			g.oversizedEpoch = g.epoch
			m.logEvent(
				g, "target assignment exceeds max.message.bytes; keeping the previous assignment", "member",
				spec.Members[i].ID, "topics", len(a),
			)
			return false
		}
	}

	for i, a := range assignments {
		id := spec.Members[i].ID
		if old, known := g.target[id]; !known || !old.equal(a) {
			m.saveTargetAssignment(g, id, a)
		}
	}

	m.saveAssignmentEpoch(g, g.epoch, m.nowMs())
	m.logEvent(g, "computed new target assignment", "assignor", assignor.Name())
	return true
}

func (m *Machine) assignmentIsDue(g *consumerGroup) bool {
	if g.assignmentEpoch >= g.epoch || g.oversizedEpoch == g.epoch {
		return false
	}
	interval := m.settings.Consumer.Config(g.id).AssignmentInterval
	return g.assignedAt == 0 || len(g.target) == 0 || m.timeSince(g.assignedAt) >= interval
}

// buildAssignSpec returns the assignor's input for the group.
func (g *consumerGroup) buildAssignSpec(topics Topics) *AssignSpec {
	spec := &AssignSpec{Topics: topics, Homogeneous: true}
	type subscription struct {
		member *consumerMember
		topics []UUID
	}
	// Members with equal subscriptions share one topic ID slice.
	known := map[uint64]subscription{}
	seed := maphash.MakeSeed()
	var s subscription
	for _, id := range g.memberIDs() {
		c := g.members[id]
		// Fast path: usually the same subscription as the previous member.
		if s.member == nil || !s.member.sameSubscription(c) {
			key := c.subscriptionHash(seed)
			s = known[key]
			if s.member == nil || !s.member.sameSubscription(c) {
				s = subscription{c, g.subscribedTopicIDs(c, topics)}
				known[key] = s
			}
		}
		member := AssignMember{ID: id, Subscribed: s.topics, Target: g.target[id]}
		if c.instanceID != nil {
			member.InstanceID = *c.instanceID
		}
		spec.Members = append(spec.Members, member)
	}

	for i := range spec.Members {
		spec.Homogeneous = spec.Homogeneous && sameTopics(spec.Members[i].Subscribed, spec.Members[0].Subscribed)
	}
	return spec
}

func (c *consumerMember) sameSubscription(other *consumerMember) bool {
	return c.subscribedRegex() == other.subscribedRegex() && slices.Equal(c.topics, other.topics)
}

// sameTopics reports whether two topic lists are equal, in constant time if they alias.
func sameTopics(a, b []UUID) bool {
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0] || slices.Equal(a, b))
}

func (c *consumerMember) subscriptionHash(seed maphash.Seed) uint64 {
	var h maphash.Hash
	h.SetSeed(seed)
	for _, topic := range c.topics {
		_, _ = h.WriteString(topic)
		_ = h.WriteByte(0)
	}
	_, _ = h.WriteString(c.subscribedRegex())
	return h.Sum64()
}

// subscribedTopicIDs returns the sorted IDs of the existing topics that a member subscribes to.
func (g *consumerGroup) subscribedTopicIDs(c *consumerMember, topics Topics) []UUID {
	return topicIDs(append(slices.Clip(c.topics), g.regexes[c.subscribedRegex()].topics...), topics)
}

// reconcile advances a member toward its target assignment and persists any change.
func (m *Machine) reconcile(
	g *consumerGroup, c *consumerMember, subscriptionChanged bool, hb *heartbeatRequest,
) *consumerMember {
	if !subscriptionChanged && c.isReconciledTo(g.assignmentEpoch) {
		return c
	}

	next := g.nextMemberState(c, subscriptionChanged, g.subscribedTopicIDs(c, m.topics), hb.owned)
	if next.sameCurrentAssignment(c) {
		return c
	}

	m.saveCurrentAssignment(g, next)
	if next.classic != nil {
		// Classic members have JoinGroup and SyncGroup deadlines instead of a revocation deadline.
		return next
	}
	if next.state == memberUnrevoked {
		m.scheduleRebalanceTimeout(g, next)
	} else {
		next.timers.rebalance.Clear()
	}
	return next
}

// nextMemberState computes one reconciliation step, like Kafka's CurrentAssignmentBuilder. A member
// stays at its epoch until it acknowledges revocations, and receives only partitions that no other
// member owns.
func (g *consumerGroup) nextMemberState(
	c *consumerMember, subscriptionChanged bool, subscribed []UUID, owned []kmsg.ConsumerGroupHeartbeatRequestTopic,
) *consumerMember {
	cannotAdvance := c.state == memberStable && c.epoch == g.assignmentEpoch ||
		c.state == memberUnrevoked && ownsAnyPartition(owned, c.revoking)
	switch {
	case !cannotAdvance:
		return g.computeNextAssignment(c, subscribed, owned)
	case subscriptionChanged:
		return c.revokeUnsubscribed(subscribed, owned)
	}
	return c
}

// ownsAnyPartition reports whether a heartbeat's owned partitions include any partition in h. A
// null list means unchanged and yields true.
func ownsAnyPartition(owned []kmsg.ConsumerGroupHeartbeatRequestTopic, h assignedPartitions) bool {
	if owned == nil {
		return true
	}
	for _, t := range owned {
		for _, p := range t.Partitions {
			if _, ok := h.assignmentEpoch(t.TopicID, p); ok {
				return true
			}
		}
	}
	return false
}

func isSubscribed(subscribed []UUID, topic UUID) bool {
	_, ok := slices.BinarySearchFunc(subscribed, topic, func(a, b UUID) int { return slices.Compare(a[:], b[:]) })
	return ok
}

// revokeUnsubscribed revokes the partitions of topics that the member no longer subscribes to,
// without waiting for a new target assignment.
func (c *consumerMember) revokeUnsubscribed(
	subscribed []UUID, owned []kmsg.ConsumerGroupHeartbeatRequestTopic,
) *consumerMember {
	next := *c
	next.assigned = assignedPartitions{}
	next.revoking = maps.Clone(c.revoking)
	if next.revoking == nil {
		next.revoking = assignedPartitions{}
	}

	for topic, list := range c.assigned {
		if isSubscribed(subscribed, topic) {
			next.assigned[topic] = list
			continue
		}
		next.revoking[topic] = mergePartitions(next.revoking[topic], list)
	}

	if len(next.assigned) == len(c.assigned) {
		return c
	}

	next.previousEpoch = c.epoch
	if ownsAnyPartition(owned, next.revoking) {
		next.state = memberUnrevoked
	} else {
		next.revoking = c.revoking
	}
	return &next
}

func mergePartitions(a, b []assignedPartition) []assignedPartition {
	all := append(slices.Clone(a), b...)
	slices.SortFunc(all, func(x, y assignedPartition) int { return int(x.partition) - int(y.partition) })
	return slices.CompactFunc(all, func(x, y assignedPartition) bool { return x.partition == y.partition })
}

// computeNextAssignment first revokes the partitions outside the member's target. Once there are
// none, it assigns the target partitions that other members have released.
func (g *consumerGroup) computeNextAssignment(
	c *consumerMember, subscribed []UUID, owned []kmsg.ConsumerGroupHeartbeatRequestTopic,
) *consumerMember {
	target := g.target[c.id]
	keep := assignedPartitions{}
	revoke := assignedPartitions{}
	unreleased := false
	for topic, list := range c.assigned {
		for _, p := range list {
			if _, wanted := slices.BinarySearch(target[topic], p.partition); wanted && isSubscribed(subscribed, topic) {
				keep[topic] = append(keep[topic], p)
			} else {
				revoke[topic] = append(revoke[topic], p)
			}
		}
	}

	next := *c
	next.previousEpoch = c.epoch
	if len(revoke) > 0 && ownsAnyPartition(owned, revoke) {
		next.state = memberUnrevoked
		next.assigned = keep
		next.revoking = revoke
		return &next
	}

	for topic, list := range target {
		if !isSubscribed(subscribed, topic) {
			continue
		}
		var free []assignedPartition
		for _, p := range list {
			if _, existing := keep.assignmentEpoch(topic, p); existing {
				continue
			}
			if owner := g.owners[topic][p]; owner != "" && owner != c.id {
				unreleased = true
				continue
			}
			free = append(free, assignedPartition{p, g.assignmentEpoch})
		}
		if len(free) > 0 {
			keep[topic] = mergePartitions(keep[topic], free)
		}
	}

	next.state = memberStable
	next.epoch = g.assignmentEpoch
	next.assigned = keep
	next.revoking = nil
	if unreleased {
		next.state = memberUnreleased
	}
	return &next
}
