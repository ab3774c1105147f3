package groupcoord

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/coordinator"
)

// This file handles classic protocol requests sent to a consumer group. The coordinator computes
// the assignment, so there is no group leader and no join barrier. The generation ID is the member
// epoch.

// joinConsumerGroup handles a JoinGroup sent to a non-empty consumer group.
func (m *Machine) joinConsumerGroup(g *consumerGroup, j joinContext) {
	if e := m.checkClassicJoinAllowed(g, &j); e != nil {
		m.reply(j.from, JoinError("", e))
		return
	}

	// As in Kafka, the subscription is parsed only once the member has an ID.
	if j.req.MemberID == "" && j.req.InstanceID == nil && j.req.Version >= memberIDRequiredVersion {
		m.reply(j.from, JoinError(m.settings.NewMemberID(), kerr.MemberIDRequired))
		return
	}

	hb, e := m.joinToHeartbeat(g, &j)
	if e != nil {
		m.reply(j.from, JoinError("", e))
		return
	}

	downgrades := m.replacesLastConsumerProtocolMember(g, hb)
	s := m.updateSubscription(g, hb)
	if !downgrades && !m.maybeUpdateTargetAssignment(g) && s.isNew {
		m.removeConsumers(g, []*consumerMember{s.next})
		m.reply(j.from, JoinError("", kerr.UnknownServerError))
		return
	}

	c := s.next
	if !downgrades || g.assignmentEpoch >= g.epoch {
		c = m.reconcile(g, c, s.subscriptionChanged, hb)
	}

	m.trackConnection(j.client, g.id, c.id)
	c.timers.join.Clear()
	protocol := &c.classic.SupportedProtocols[0].Name
	if downgrades {
		protocol = m.downgradeGroup(g, nil, g.state() != ConsumerStable).protocol
	} else {
		m.scheduleConsumerSessionTimeout(g, c, millisToDuration(j.req.SessionTimeoutMillis))
		m.timers.Set(&c.timers.sync, m.now.Add(j.rebalanceTimeout()), timerKey{syncTimer, g.id, c.id})
	}

	resp := kmsg.NewPtrJoinGroupResponse()
	protocolType := consumerProtocolType
	resp.MemberID = c.id
	resp.Generation = c.epoch
	resp.ProtocolType = &protocolType
	resp.Protocol = protocol
	m.reply(j.from, resp)
}

// checkClassicJoinAllowed returns an error if the group cannot accept a classic member with j's protocols.
func (m *Machine) checkClassicJoinAllowed(g *consumerGroup, j *joinContext) *kerr.Error {
	if m.settings.Consumer.Migration == MigrationDisabled {
		return kerr.InconsistentGroupProtocol
	}
	if apiErr := m.checkGroupMaxSize(g, j.req.MemberID, j.req.InstanceID); apiErr != nil {
		return apiErr.Code
	}
	if !g.supportsClassicProtocols(j.req.ProtocolType, j.protocols) {
		return kerr.InconsistentGroupProtocol
	}
	return nil
}

// joinToHeartbeat validates a JoinGroup's member and subscription, and converts it to a heartbeatRequest.
// It does not change the group.
func (m *Machine) joinToHeartbeat(g *consumerGroup, j *joinContext) (*heartbeatRequest, *kerr.Error) {
	empty := ""
	hb := &heartbeatRequest{
		group:       g.id,
		member:      j.req.MemberID,
		joining:     j.req.InstanceID == nil || j.req.MemberID == "",
		instanceID:  j.req.InstanceID,
		client:      j.client,
		regex:       &empty,
		rebalanceMs: int32(j.rebalanceTimeout().Milliseconds()),
		classic:     &classicMemberValue{SessionTimeoutMs: j.req.SessionTimeoutMillis},
	}
	known := g.members[hb.member]
	if hb.instanceID != nil {
		var apiErr *apiError
		known, apiErr = g.validateStaticMember(hb)
		if apiErr != nil {
			return nil, apiErr.Code
		}
	}

	// Metadata above the batch size limit could not be persisted, so reject it without parsing it.
	if protocolMetadataBytes(j.protocols) > m.settings.MaxBatchBytes() {
		return nil, kerr.UnknownServerError
	}
	s, ok := parseSubscription(j.protocols[0].metadata)
	if !ok {
		return nil, kerr.InconsistentGroupProtocol
	}

	hb.topics = s.topics
	hb.rack = s.rack
	hb.owned = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	for _, t := range s.owned {
		if info, known := m.topics.ByName(t.topic); known {
			hb.owned = append(hb.owned, kmsg.ConsumerGroupHeartbeatRequestTopic{
				TopicID:    info.ID,
				Partitions: t.partitions,
			})
		}
	}

	for _, p := range j.protocols {
		hb.classic.SupportedProtocols = append(hb.classic.SupportedProtocols, classicProtocolValue{
			Name:     p.name,
			Metadata: p.metadata,
		})
	}

	if hb.member == "" {
		hb.member = m.settings.NewMemberID()
	}
	if apiErr := m.checkMemberSize(g, known, hb); apiErr != nil {
		return nil, apiErr.Code
	}
	return hb, nil
}

// supportsClassicProtocols reports whether these protocols are compatible with the group's classic
// members.
func (g *consumerGroup) supportsClassicProtocols(protocolType string, protocols []supportedProtocol) bool {
	return protocolType == consumerProtocolType && slices.ContainsFunc(protocols, func(p supportedProtocol) bool {
		return g.supported[p.name] == g.classicCount
	})
}

// validateClassicMember returns the sender of a classic protocol request after checking its
// generation.
func (g *consumerGroup) validateClassicMember(
	member string, instance *string, generation int32,
) (*consumerMember, *kerr.Error) {
	c, apiErr := g.findMember(member, instance)
	switch {
	case apiErr != nil:
		return nil, apiErr.Code
	case c.classic == nil:
		return nil, kerr.UnknownMemberID
	case c.epoch != generation:
		return nil, kerr.IllegalGeneration
	}
	return c, nil
}

// syncConsumerGroup handles a SyncGroup sent to a consumer group. It responds immediately with the
// member's current assignment.
func (m *Machine) syncConsumerGroup(g *consumerGroup, from coordinator.Token, req *kmsg.SyncGroupRequest) {
	c, e := g.validateClassicMember(req.MemberID, req.InstanceID, req.Generation)
	protocolType := consumerProtocolType
	switch {
	case e != nil:
	case protocolMismatch(req.ProtocolType, &protocolType) ||
		protocolMismatch(req.Protocol, &c.classic.SupportedProtocols[0].Name):
		e = kerr.InconsistentGroupProtocol
	case g.assignmentEpoch > c.epoch && c.state != memberUnrevoked:
		m.scheduleRejoinTimeout(g, c)
		e = kerr.RebalanceInProgress
	}

	if e != nil {
		m.reply(from, SyncError(e))
		return
	}

	c.timers.sync.Clear()
	m.scheduleConsumerSessionTimeout(g, c, m.sessionTimeout(g, c))
	resp := kmsg.NewPtrSyncGroupResponse()
	resp.ProtocolType = req.ProtocolType
	resp.Protocol = req.Protocol
	resp.MemberAssignment = encodeClassicAssignment(
		c.classic.SupportedProtocols[0].Metadata, c.assigned.toAssignment(), m.topics,
	)
	m.reply(from, resp)
}

// scheduleRejoinTimeout requires a classic member to rejoin within its rebalance timeout.
func (m *Machine) scheduleRejoinTimeout(g *consumerGroup, c *consumerMember) {
	if c.timers.join.At().IsZero() {
		m.timers.Set(&c.timers.join, m.now.Add(millisToDuration(c.rebalanceTimeoutMs)), timerKey{joinTimer, g.id, c.id})
	}
}

// heartbeatConsumerGroup handles a classic Heartbeat sent to a consumer group. It returns
// REBALANCE_IN_PROGRESS if a newer target assignment exists or is due, if the member must revoke
// partitions, or if the partitions it was waiting for have been released.
func (m *Machine) heartbeatConsumerGroup(g *consumerGroup, req *kmsg.HeartbeatRequest) *kerr.Error {
	c, e := g.validateClassicMember(req.MemberID, req.InstanceID, req.Generation)
	if e != nil {
		return e
	}
	m.scheduleConsumerSessionTimeout(g, c, m.sessionTimeout(g, c))
	if c.epoch < g.assignmentEpoch ||
		m.assignmentIsDue(g) ||
		c.state == memberUnrevoked ||
		c.state == memberUnreleased && !g.hasUnreleasedPartitions(c) {
		m.scheduleRejoinTimeout(g, c)
		return kerr.RebalanceInProgress
	}
	return nil
}

// hasUnreleasedPartitions reports whether another member still owns a partition of c's target
// assignment.
func (g *consumerGroup) hasUnreleasedPartitions(c *consumerMember) bool {
	for topic, list := range g.target[c.id] {
		for _, p := range list {
			if owner := g.owners[topic][p]; owner != "" && owner != c.id {
				return true
			}
		}
	}
	return false
}

// leaveConsumerGroup handles a LeaveGroup sent to a consumer group. Admin tools also use it to
// remove consumer protocol members.
func (m *Machine) leaveConsumerGroup(g *consumerGroup, req *kmsg.LeaveGroupRequest, resp *kmsg.LeaveGroupResponse) {
	var removed []*consumerMember
	leaving := map[string]bool{}
	for i := range req.Members {
		requested := &req.Members[i]
		r := kmsg.NewLeaveGroupResponseMember()
		r.MemberID = requested.MemberID
		r.InstanceID = requested.InstanceID
		id := requested.MemberID
		if requested.InstanceID != nil && id == "" {
			id = g.staticMembers[*requested.InstanceID]
		}
		c, apiErr := g.findMember(id, requested.InstanceID)
		if apiErr != nil {
			r.ErrorCode = apiErr.Code.Code
		} else if !leaving[c.id] {
			leaving[c.id] = true
			removed = append(removed, c)
			m.logEvent(g, "member left the group", "member", c.id)
		}
		resp.Members = append(resp.Members, r)
	}
	m.removeConsumers(g, removed)
}
