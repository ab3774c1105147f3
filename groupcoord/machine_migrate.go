package groupcoord

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/coordinator"
	"minikafka/protocol"
)

// A group with members changes its protocol: a classic one when a member of the consumer protocol joins, a
// consumer group when the last of those leaves and classic members stay.

// plain are the partitions without their epochs.
func (h holding) plain() Assignment {
	a := make(Assignment, len(h))
	for topic := range h {
		a[topic] = h.partitions(topic)
	}
	return a
}

const memberTooLarge = "the record of a member would be too large."

// planUpgrade is the consumer group that a classic one would become. Nothing is changed. Where a partition is nobody's, as a member has left
// or a topic has grown, it has no hash of its topics yet: then it is assigned anew whoever joins.
func (m *Machine) planUpgrade(classic *classicGroup) (*consumerGroup, *refusal) {
	why := ""
	switch {
	case m.settings.Consumer.Migration&MigrationUpgrade == 0:
		why = "online upgrade is disabled."
	case classic.protocolType != consumerProtocolType:
		why = "the group does not use the consumer embedded protocol."
	case len(classic.members) > m.settings.Consumer.MaxSize:
		why = "the group size exceeds the consumer group maximum size."
	}
	g := newConsumerGroup(classic.id)
	g.epoch = classic.generation
	owned := make([][]namedPartitions, len(classic.members))
	for i, member := range classic.members {
		switch {
		case why != "":
		case protocolBytes(member.protocols) > m.settings.MaxBatchBytes(): // what it says is not even read
			why = memberTooLarge
		default:
			owned[i], why = g.adopt(classic, member, m.topics)
		}
	}
	for i, member := range classic.members {
		if why != "" {
			break
		}
		g.claim(g.members[member.id], owned[i], m.topics) // a cooperative member may not have heard of its assignment yet
		if !m.fits(memberRecord(g.id, g.members[member.id])) || !m.assignmentFits(g, member.id, g.target[member.id]) {
			why = memberTooLarge
		}
	}
	if why != "" {
		return nil, protocol.Refuse(kerr.GroupIDNotFound, "Cannot upgrade classic group %s to consumer group because %s", classic.id, why)
	}
	g.setAssignmentEpoch(classic.generation, 0)
	if g.hasAll(m.topics) {
		g.hash = metadataHash(g.topicNames(), m.topics)
	}
	return g, nil
}

// hasAll says whether each partition that the group subscribes should be with some member.
func (g *consumerGroup) hasAll(view Topics) bool {
	left := 0
	for name := range g.topicNames() {
		t, _ := view.ByName(name)
		left += int(t.Partitions)
	}
	for _, topics := range g.target {
		for _, partitions := range topics {
			left -= len(partitions)
		}
	}
	return left <= 0
}

// adopt makes a member of the consumer group of one of the classic group, and says what that one had when it joined; the text is why
// that cannot be.
func (g *consumerGroup) adopt(classic *classicGroup, member *classicMember, view Topics) ([]namedPartitions, string) {
	const malformed = "the embedded consumer protocol is malformed."
	protocol := member.protocols[0]
	if classic.protocol != nil && member.metadata(*classic.protocol) != nil {
		protocol = supportedProtocol{*classic.protocol, member.metadata(*classic.protocol)}
	}
	has, custom, ok := parseAssignment(member.assignment)
	switch {
	case !ok:
		return nil, malformed
	case custom:
		return nil, "an unsupported custom assignor is in use. Please refer to the documentation or switch to a default " +
			"assignor before re-attempting the upgrade."
	}
	s, ok := parseSubscription(protocol.metadata)
	if !ok {
		return nil, malformed
	}
	c := newConsumerMember(member.id)
	c.instance, c.rack, c.clientID, c.clientHost = member.instance, s.rack, member.clientID, member.clientHost
	c.topics = sortedOnce(s.topics)
	c.rebalanceTimeoutMs = int32(member.rebalanceTimeout.Milliseconds())
	c.epoch, c.previousEpoch = classic.generation, classic.generation
	c.classic = &classicMemberValue{SessionTimeoutMs: int32(member.sessionTimeout.Milliseconds())}
	for _, p := range member.protocols {
		c.classic.SupportedProtocols = append(c.classic.SupportedProtocols, classicProtocolValue{Name: p.name, Metadata: p.metadata})
	}
	c.assigned = holding{}
	g.claim(c, has, view)
	return s.owned, ""
}

// claim gives a member partitions that no other has: the leader may have given one to two.
func (g *consumerGroup) claim(c *consumerMember, list []namedPartitions, view Topics) {
	for _, t := range list {
		info, known := view.ByName(t.topic)
		for _, p := range t.partitions {
			if known && p >= 0 && p < info.Partitions && g.owners[info.ID][p] == "" {
				c.assigned[info.ID] = append(c.assigned[info.ID], heldPartition{p, c.epoch})
			}
		}
	}
	for id, list := range c.assigned {
		c.assigned[id] = mergeHeld(list, nil)
	}
	g.put(c)
	g.target[c.id] = c.assigned.plain()
}

// upgrade replaces a classic group by what planUpgrade made of it. Members that wait are told to join again.
func (m *Machine) upgrade(classic *classicGroup, g *consumerGroup) {
	for _, member := range classic.members {
		if member.join != 0 {
			m.reply(member.join, JoinError(member.id, kerr.RebalanceInProgress))
		}
		m.answerSync(classic, member, kerr.RebalanceInProgress)
	}
	m.drop(g.id)
	m.groups[g.id] = g
	ids := g.memberIDs()
	for _, id := range ids {
		m.saveMember(g, g.members[id])
	}
	m.saveEpoch(g, g.epoch, g.hash)
	for _, id := range ids {
		m.saveTarget(g, id, g.target[id])
	}
	m.saveTargetEpoch(g, g.assignmentEpoch, 0)
	for _, id := range ids {
		c := g.members[id]
		m.saveCurrent(g, c)
		m.armConsumerSession(g, c, m.sessionTimeout(g, c))
	}
	m.event(g, "classic group is a consumer group now")
}

// downgraded makes a classic group of a consumer group of which only classic members would stay; false:
// there is no reason to, or it may not be.
func (m *Machine) downgraded(g *consumerGroup, gone []*consumerMember) bool {
	classic, stay := g.classic, len(g.members)-len(gone)
	for _, c := range gone {
		if c.classic != nil {
			classic--
		}
	}
	leaves := map[string]bool{}
	for _, c := range gone {
		leaves[c.id] = true
	}
	if classic != stay || stay == 0 || !m.mayDowngrade(stay, m.classicBytes(g, leaves)) {
		return false
	}
	m.downgrade(g, leaves, true)
	return true
}

func (m *Machine) mayDowngrade(members, recordBytes int) bool {
	return m.settings.Consumer.Migration&MigrationDowngrade != 0 && members <= m.settings.MaxSize &&
		recordBytes <= m.settings.MaxBatchBytes()
}

// replacesLastConsumer says whether a static member that joins by the classic protocol takes the place of
// the only member of the consumer protocol.
func (m *Machine) replacesLastConsumer(g *consumerGroup, b *beat) bool {
	if b.instance == nil {
		return false
	}
	old := g.members[g.static[*b.instance]]
	if old == nil || old.classic != nil || g.classic != len(g.members)-1 {
		return false
	}
	next := *old
	next.take(b)
	return m.mayDowngrade(len(g.members), m.classicBytes(g, nil)+coordinator.RecordSize(memberRecord(g.id, &next)))
}

// downgrade replaces a consumer group by a classic one with those members that are not gone. Where a
// rebalance follows they keep meanwhile what they have: Kafka writes down what they should have, and if the
// group is converted back before they heard of it, gives to others what they still use.
func (m *Machine) downgrade(g *consumerGroup, leaves map[string]bool, rebalance bool) *classicGroup {
	classic := newClassicGroup(g.id, m.nowMs())
	classic.state, classic.synced = Stable, true
	classic.generation, classic.protocolType = g.epoch, consumerProtocolType
	for _, id := range g.memberIDs() {
		c := g.members[id]
		if leaves[id] {
			continue
		}
		member := &classicMember{
			id: c.id, instance: c.instance, clientID: c.clientID, clientHost: c.clientHost,
			rebalanceTimeout: millis(c.rebalanceTimeoutMs), sessionTimeout: millis(c.classic.SessionTimeoutMs),
		}
		for _, p := range c.classic.SupportedProtocols {
			member.protocols = append(member.protocols, supportedProtocol{p.Name, p.Metadata})
		}
		classic.add(member)
	}
	name := classic.selectProtocol()
	classic.protocol = &name
	classic.subscribed = classic.computeSubscribed(m.settings.MaxBatchBytes())
	for _, member := range classic.members {
		has := g.target[member.id]
		if rebalance {
			has = g.members[member.id].has()
		}
		member.assignment = classicAssignment(member.metadata(name), has, m.topics)
	}
	m.drop(g.id)
	m.groups[g.id] = classic
	m.record(classic.record())
	for _, member := range classic.members {
		m.armSession(classic, member, member.sessionTimeout)
	}
	m.event(classic, "consumer group is a classic group now")
	if rebalance {
		m.prepareRebalance(classic, "the last member of the consumer protocol has left")
	}
	return classic
}
