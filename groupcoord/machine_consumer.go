package groupcoord

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/coordinator"
	"minikafka/protocol"
)

// clientMemberIDVersion is the first ConsumerGroupHeartbeat version in which clients generate their
// member IDs (KIP-1082).
const clientMemberIDVersion = 1

type apiError = protocol.APIError

// heartbeatRequest is the internal form of a ConsumerGroupHeartbeat, or of a classic JoinGroup sent
// to a consumer group.
type heartbeatRequest struct {
	group, member string
	epoch         int32
	joining       bool // joining is true if the request may add a new member to the group.
	instanceID    *string
	rack          *string
	client        Client
	// topics lists the subscribed topic names, or is nil if they are unchanged.
	topics []string
	regex  *string // regex is the subscription regex, or nil if it is unchanged.
	// assignor names the requested server-side assignor, or is nil if it is unchanged.
	assignor    *string
	rebalanceMs int32 // rebalanceMs is the rebalance timeout, or -1 if it is unchanged.
	owned       []kmsg.ConsumerGroupHeartbeatRequestTopic
	// classic holds the protocols and session timeout of a JoinGroup. It is nil for a heartbeat.
	classic *classicMemberValue
	match   RegexMatch // match holds the topics that match the subscription regex.
}

// ConsumerGroupHeartbeat replies with a *kmsg.ConsumerGroupHeartbeatResponse. match is the
// resolution of the request's SubscribedTopicRegex.
func (m *Machine) ConsumerGroupHeartbeat(
	now time.Time, from coordinator.Token, c Client, req *kmsg.ConsumerGroupHeartbeatRequest, match RegexMatch,
) coordinator.Result {
	return m.runEvent(now, func() {
		hb := &heartbeatRequest{
			group:       req.Group,
			member:      req.MemberID,
			epoch:       req.MemberEpoch,
			joining:     req.MemberEpoch == joinGroupEpoch,
			instanceID:  req.InstanceID,
			rack:        req.RackID,
			client:      c,
			topics:      req.SubscribedTopicNames,
			regex:       req.SubscribedTopicRegex,
			assignor:    req.ServerAssignor,
			rebalanceMs: req.RebalanceTimeoutMillis,
			owned:       req.Topics,
			match:       match,
		}
		var resp *kmsg.ConsumerGroupHeartbeatResponse
		var apiErr *apiError
		if hb.epoch < joinGroupEpoch {
			resp, apiErr = m.handleConsumerLeave(hb)
		} else {
			resp, apiErr = m.handleConsumerHeartbeat(hb)
		}

		if apiErr != nil {
			resp = ConsumerHeartbeatError(apiErr.Code, apiErr.Text)
		}

		m.trackConnection(c, hb.group, hb.member)
		m.reply(from, resp)
	})
}

// ConsumerHeartbeatError returns a ConsumerGroupHeartbeat error response. An empty text gives a
// null error message.
func ConsumerHeartbeatError(e *kerr.Error, text string) *kmsg.ConsumerGroupHeartbeatResponse {
	resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	resp.ErrorCode = errorCode(e)
	if text != "" {
		resp.ErrorMessage = &text
	}
	return resp
}

// CheckConsumerHeartbeat validates the fields that do not depend on group state. It returns an
// error response, or nil if the request is valid.
func (s *Settings) CheckConsumerHeartbeat(
	req *kmsg.ConsumerGroupHeartbeatRequest,
) *kmsg.ConsumerGroupHeartbeatResponse {
	e, text := s.checkConsumerHeartbeat(req)
	if e == nil {
		return nil
	}
	return ConsumerHeartbeatError(e, text)
}

func (s *Settings) checkConsumerHeartbeat(req *kmsg.ConsumerGroupHeartbeatRequest) (*kerr.Error, string) {
	blank := func(v *string) bool { return v != nil && strings.TrimSpace(*v) == "" }
	long := func(v *string) bool { return v != nil && len(*v) > math.MaxInt16 }
	needsID := req.Version >= clientMemberIDVersion || req.MemberEpoch > 0 || req.MemberEpoch == leaveGroupEpoch
	message := ""
	switch {
	case needsID && blank(&req.MemberID):
		message = "MemberId can't be empty."
	case blank(&req.Group):
		message = "GroupId can't be empty."
	case blank(req.InstanceID):
		message = "InstanceId can't be empty."
	case blank(req.RackID):
		message = "RackId can't be empty."
	case req.MemberEpoch == joinGroupEpoch && req.RebalanceTimeoutMillis == -1:
		message = "RebalanceTimeoutMs must be provided in first request."
	case req.MemberEpoch == joinGroupEpoch && (req.Topics == nil || len(req.Topics) > 0):
		message = "TopicPartitions must be empty when (re-)joining."
	case req.MemberEpoch == joinGroupEpoch && req.SubscribedTopicNames == nil && req.SubscribedTopicRegex == nil:
		message = "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining."
	case req.MemberEpoch == staticLeaveEpoch && req.InstanceID == nil:
		message = "InstanceId can't be null."
	case req.MemberEpoch < staticLeaveEpoch:
		message = "MemberEpoch is invalid."
	case long(&req.Group) || long(&req.MemberID) || long(req.SubscribedTopicRegex):
		message = "GroupId, MemberId and SubscribedTopicRegex can't be longer than 32767 bytes."
	}

	if message != "" {
		return kerr.InvalidRequest, message
	}
	if a := req.ServerAssignor; a != nil && s.Consumer.assignor(*a) == nil {
		return kerr.UnsupportedAssignor, fmt.Sprintf("ServerAssignor %s is not supported. Supported assignors: %s.",
			*a, strings.Join(s.Consumer.assignorNames(), ", "))
	}
	return nil, ""
}

func (s *ConsumerSettings) assignor(name string) Assignor {
	for _, a := range s.Assignors {
		if a.Name() == name {
			return a
		}
	}
	return nil
}

func (s *ConsumerSettings) assignorNames() []string {
	names := make([]string, 0, len(s.Assignors))
	for _, a := range s.Assignors {
		names = append(names, a.Name())
	}
	return names
}

// handleConsumerHeartbeat handles a joining or existing member. It updates the subscription,
// recomputes the target assignment if needed, and reconciles the member.
func (m *Machine) handleConsumerHeartbeat(hb *heartbeatRequest) (*kmsg.ConsumerGroupHeartbeatResponse, *apiError) {
	if hb.member == "" {
		hb.member = m.settings.NewMemberID()
	}

	g, apiErr := m.getOrCreateConsumerGroup(hb)
	if apiErr != nil {
		return nil, apiErr
	}

	update := m.updateSubscription(g, hb)
	if !m.maybeUpdateTargetAssignment(g) && update.isNew {
		m.removeConsumers(g, []*consumerMember{update.next})
		return nil, recordTooLargeError("an assignment", g.id)
	}

	m.maybeRefreshRegexes(g, hb.client)
	c := m.reconcile(g, update.next, update.subscriptionChanged, hb)
	config := m.settings.Consumer.Config(g.id)
	m.scheduleConsumerSessionTimeout(g, c, config.SessionTimeout)
	// Cancel any JoinGroup and SyncGroup deadlines from the member's earlier use of the classic
	// protocol.
	c.timers.join.Clear()
	c.timers.sync.Clear()

	resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	resp.MemberID = &c.id
	resp.MemberEpoch = c.epoch
	resp.HeartbeatIntervalMillis = int32(m.heartbeatInterval(g, &config).Milliseconds())
	full := hb.epoch == joinGroupEpoch ||
		hb.rebalanceMs != -1 && (hb.topics != nil || hb.regex != nil) && hb.owned != nil
	if full || !c.assigned.samePartitions(update.old.assigned) {
		resp.Assignment = &kmsg.ConsumerGroupHeartbeatResponseAssignment{
			Topics: []kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{},
		}
		for _, topic := range sortedTopics(c.assigned) {
			resp.Assignment.Topics = append(resp.Assignment.Topics,
				kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{
					TopicID:    topic,
					Partitions: c.assigned.partitions(topic),
				})
		}
	}
	return resp, nil
}

// getOrCreateConsumerGroup validates a heartbeat and returns its group, creating or upgrading the
// group if needed. It changes nothing if it returns an error.
func (m *Machine) getOrCreateConsumerGroup(hb *heartbeatRequest) (*consumerGroup, *apiError) {
	g := m.findConsumerGroup(hb.group)
	existing := m.groups[hb.group]
	classic := m.findClassicGroup(hb.group)
	var upgrade *consumerGroup
	switch {
	case g != nil:
	case existing == nil && hb.epoch != joinGroupEpoch:
		return nil, protocol.NewAPIError(kerr.GroupIDNotFound, "Consumer group %s not found.", hb.group)
	case hb.epoch != joinGroupEpoch, existing != nil && !isConvertible(existing):
		return nil, protocol.NewAPIError(kerr.GroupIDNotFound, "%s", m.groupNotFoundMessage("consumer", hb.group))
	case existing == nil || existing.isEmpty():
		g = newConsumerGroup(hb.group)
	default:
		var apiErr *apiError
		upgrade, apiErr = m.planUpgrade(classic)
		if apiErr != nil {
			return nil, apiErr
		}
		g = upgrade
	}

	if apiErr := m.validateHeartbeat(g, hb); apiErr != nil {
		return nil, apiErr
	}
	if upgrade != nil {
		m.upgradeGroup(classic, upgrade)
	} else if existing != nil && existing != group(g) {
		m.dropGroup(g.id)
	}

	m.groups[g.id] = g
	return g, nil
}

// validateHeartbeat checks a heartbeat against the group's state and limits.
func (m *Machine) validateHeartbeat(g *consumerGroup, hb *heartbeatRequest) *apiError {
	if apiErr := m.checkGroupMaxSize(g, hb.member, hb.instanceID); apiErr != nil {
		return apiErr
	}

	var existing *consumerMember
	if hb.instanceID == nil {
		existing = g.members[hb.member]
		if existing == nil && !hb.joining {
			return unknownMemberError(g.id, hb.member)
		}
	} else {
		var apiErr *apiError
		existing, apiErr = g.validateStaticMember(hb)
		if apiErr != nil {
			return apiErr
		}
	}

	if existing != nil && !hb.joining {
		if apiErr := existing.validateEpoch(hb.epoch, hb.owned); apiErr != nil {
			return apiErr
		}
	}
	if apiErr := m.checkMemberSize(g, existing, hb); apiErr != nil {
		return apiErr
	}
	return m.validateRegex(g, existing, hb)
}

func unknownMemberError(group, member string) *apiError {
	return protocol.NewAPIError(kerr.UnknownMemberID, "Member %s is not a member of group %s.", member, group)
}

func (m *Machine) checkGroupMaxSize(g *consumerGroup, member string, instance *string) *apiError {
	if instance != nil && g.staticMembers[*instance] != "" ||
		g.members[member] != nil ||
		len(g.members) < m.settings.Consumer.MaxSize {
		return nil
	}
	return protocol.NewAPIError(kerr.GroupMaxSizeReached,
		"The consumer group has reached its maximum capacity of %d members.",
		m.settings.Consumer.MaxSize)
}

// validateStaticMember returns the member that has the request's instance ID, or nil for a new
// instance ID. It fails if the sender may not use that instance ID.
func (g *consumerGroup) validateStaticMember(hb *heartbeatRequest) (*consumerMember, *apiError) {
	existing := g.members[g.staticMembers[*hb.instanceID]]
	switch {
	case existing == nil && hb.joining:
		return nil, nil
	case existing == nil:
		return nil, protocol.NewAPIError(kerr.UnknownMemberID, "Instance id %s is unknown.", *hb.instanceID)
	case hb.joining && hb.classic == nil && existing.classic == nil && existing.epoch != staticLeaveEpoch:
		return nil, protocol.NewAPIError(kerr.UnreleasedInstanceID,
			"Static member %s with instance id %s cannot join the group because the instance id is owned by %s member.",
			hb.member, *hb.instanceID, existing.id)
	case !hb.joining && existing.id != hb.member:
		return nil, fencedInstanceError(hb.member, *hb.instanceID, existing.id)
	}
	return existing, nil
}

func fencedInstanceError(member, instance, by string) *apiError {
	return protocol.NewAPIError(
		kerr.FencedInstanceID, "Static member %s with instance id %s was fenced by member %s.", member, instance, by,
	)
}

// validateEpoch checks a heartbeat's member epoch. The previous epoch is accepted, since a response
// may have been lost, if the member owns only partitions assigned to it.
func (c *consumerMember) validateEpoch(epoch int32, owned []kmsg.ConsumerGroupHeartbeatRequestTopic) *apiError {
	var comparison string
	switch {
	case epoch > c.epoch:
		comparison = "greater"
	case epoch < c.epoch && (epoch != c.previousEpoch || !c.isAssignedAllPartitions(owned)):
		comparison = "smaller"
	default:
		return nil
	}
	return protocol.NewAPIError(kerr.FencedMemberEpoch,
		"The consumer group member has a %s member epoch (%d) than the one known by the "+
			"group coordinator (%d). The member must abandon all its partitions and rejoin.", comparison, epoch,
		c.epoch)
}

// isAssignedAllPartitions reports whether every partition in owned is assigned to the member. It
// returns false if owned is null.
func (c *consumerMember) isAssignedAllPartitions(owned []kmsg.ConsumerGroupHeartbeatRequestTopic) bool {
	if owned == nil {
		return false
	}
	for _, t := range owned {
		for _, p := range t.Partitions {
			if _, ok := c.assigned.assignmentEpoch(t.TopicID, p); !ok {
				return false
			}
		}
	}
	return true
}

// handleConsumerLeave removes a leaving member. A static member that leaves temporarily keeps its
// assignment for its next incarnation.
func (m *Machine) handleConsumerLeave(hb *heartbeatRequest) (*kmsg.ConsumerGroupHeartbeatResponse, *apiError) {
	g := m.findConsumerGroup(hb.group)
	if g == nil {
		return nil, protocol.NewAPIError(kerr.GroupIDNotFound, "%s", m.groupNotFoundMessage("consumer", hb.group))
	}
	c, apiErr := g.findMember(hb.member, hb.instanceID)
	if apiErr != nil {
		return nil, apiErr
	}

	resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	resp.MemberID = &hb.member
	resp.MemberEpoch = hb.epoch
	if hb.instanceID != nil && hb.epoch == staticLeaveEpoch {
		next := *c
		next.epoch = staticLeaveEpoch
		next.state = memberStable
		next.revoking = nil
		next.assigned = c.assigned.withEpoch(0)
		m.saveCurrentAssignment(g, &next)
		m.logEvent(g, "static member left the group temporarily", "member", c.id)
		return resp, nil
	}

	m.logEvent(g, "member left the group", "member", c.id)
	m.removeConsumers(g, []*consumerMember{c})
	return resp, nil
}

// withEpoch returns a copy of h with every assignment epoch set to epoch.
func (h assignedPartitions) withEpoch(epoch int32) assignedPartitions {
	next := make(assignedPartitions, len(h))
	for topic, list := range h {
		list = slices.Clone(list)
		for i := range list {
			list[i].epoch = epoch
		}
		next[topic] = list
	}
	return next
}

// findMember looks up a member by instance ID, if given, or by member ID. It fails with
// UNKNOWN_MEMBER_ID or FENCED_INSTANCE_ID.
func (g *consumerGroup) findMember(member string, instance *string) (*consumerMember, *apiError) {
	if instance == nil {
		if c := g.members[member]; c != nil {
			return c, nil
		}
		return nil, unknownMemberError(g.id, member)
	}
	c := g.members[g.staticMembers[*instance]]
	switch {
	case c == nil:
		return nil, protocol.NewAPIError(kerr.UnknownMemberID, "Instance id %s is unknown.", *instance)
	case c.id != member:
		return nil, fencedInstanceError(member, *instance, c.id)
	}
	return c, nil
}

// removeConsumers removes members and bumps the group epoch, or downgrades the group. The next
// heartbeat recomputes the target assignment.
func (m *Machine) removeConsumers(g *consumerGroup, removed []*consumerMember) {
	if len(removed) == 0 || m.maybeDowngradeGroup(g, removed) {
		return
	}

	for _, c := range removed {
		m.dropMember(g, c.id)
	}

	for _, c := range removed {
		if p := c.subscribedRegex(); p != "" && g.byRegex[p] == 0 {
			if _, resolved := g.regexes[p]; resolved {
				m.dropRegex(g, p)
			}
		}
	}

	m.saveGroupEpoch(g, g.epoch+1, m.refreshMetadataHash(g))
	if len(g.members) == 0 {
		m.saveAssignmentEpoch(g, g.epoch, m.nowMs())
		m.logEvent(g, "group is empty")
	}
}
