package groupcoord

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord/streams"
	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/spec/topics"
)

// This file reports the changes of groups. Each is one event, from which recordEvent derives the log line and
// the entry for Settings.RecordActivity (ADR 0077). An event is reported when the Machine
// decides, so it precedes the client's reaction. No decision depends on this file.

// Parts of the reasons that clients send in LeaveGroup (KIP-800). librdkafka sends no reason, and a
// ConsumerGroupHeartbeat has none, so such a member seems to leave voluntarily.
const (
	pollTimeoutReason = "poll timeout has expired" // From Kafka's AbstractCoordinator.
	adminReason       = "removed by an admin"      // From KafkaAdminClient and Mini Kafka's tools.
)

// staticLeaveReason explains a Left event after which the group does not rebalance.
const staticLeaveReason = "the static member keeps its assignment until it returns or its session expires"

// memberIdentity names a member and its client.
type memberIdentity struct{ id, clientID, host string }

func (c *classicMember) identity() memberIdentity {
	// A static member keeps the client ID and host of its first incarnation.
	isComplete := c.connection.id != 0 && len(c.connection.clientID) < maxTrackedClientIDBytes
	if isComplete {
		return memberIdentity{c.id, c.connection.clientID, c.connection.host}
	}
	return memberIdentity{c.id, c.clientID, c.clientHost}
}

func (c *consumerMember) identity() memberIdentity {
	return memberIdentity{c.id, c.clientID, c.clientHost}
}

func (s *shareMember) identity() memberIdentity {
	return memberIdentity{s.id, s.clientID, s.clientHost}
}

func (s *streamsMember) identity() memberIdentity {
	return memberIdentity{s.id, s.metadata.ClientID, s.metadata.ClientHost}
}

// trigger says why a member leaves or a group rebalances.
type trigger struct {
	member  memberIdentity // The zero value if no member is the cause.
	cause   activity.Cause // Empty if only reason describes it.
	reason  string
	timeout time.Duration // The timeout that has expired, if any.
}

// asRebalance returns the trigger of the rebalance that follows the removal of a member.
func (t trigger) asRebalance() trigger {
	return trigger{member: t.member, cause: activity.CauseLeave, reason: t.reason}
}

// leaveTrigger classifies an entry of a LeaveGroup request from sender.
func leaveTrigger(member memberIdentity, sender Client, requested *kmsg.LeaveGroupRequestMember) trigger {
	t := trigger{member: member, cause: activity.CauseRequest, reason: optionalText(requested.Reason)}
	isFromOtherClient := requested.MemberID == "" || sender.ID != member.clientID
	switch {
	case strings.Contains(t.reason, pollTimeoutReason):
		t.cause = activity.CausePollTimeout
	case isFromOtherClient || strings.Contains(t.reason, adminReason):
		t.cause = activity.CauseAdmin
	}
	return t
}

// timeoutTrigger returns the trigger for an expired timeout. cause applies only if the member's
// connection is open: a client that has exited misses every deadline.
func (m *Machine) timeoutTrigger(
	member memberIdentity, connection *memberConnection, cause activity.Cause, timeout time.Duration,
) trigger {
	if connection.isClosed {
		cause = activity.CauseDisconnect
	}
	if connection.hasTimedOut {
		timeout = m.settings.DisconnectTimeout()
	}
	return trigger{member: member, cause: cause, timeout: timeout}
}

func optionalText(text *string) string {
	if text == nil {
		return ""
	}
	return *text
}

// recordsActivity reports whether a group's events are recorded.
func (m *Machine) recordsActivity(group string) bool {
	return m.settings.RecordActivity != nil && !strings.HasPrefix(group, topics.LockGroupPrefix)
}

// recordEvent completes e with the group and member, and records it. It logs a member's arrival and departure.
func (m *Machine) recordEvent(group string, member memberIdentity, e activity.Event) {
	if e.Kind == activity.Joined || e.Kind == activity.Left {
		args := []any{"group", group, "member", member.id}
		if e.Cause != "" {
			args = append(args, "cause", string(e.Cause))
		}
		if e.TimeoutMs > 0 {
			args = append(args, "timeoutMs", e.TimeoutMs)
		}
		if e.Reason != "" {
			args = append(args, "reason", activity.Truncate(e.Reason, activity.MaxReasonBytes))
		}
		message := "member joined the group"
		if e.Kind == activity.Left {
			message = "member left the group"
		}
		m.out.Events = append(m.out.Events, coordinator.LogEvent{Message: message, Args: args})
	}
	if !m.recordsActivity(group) {
		return
	}
	e.Group = group
	e.Member = member.id
	e.Client = activity.Client{ID: member.clientID, Host: member.host}
	m.settings.RecordActivity(e)
}

func (m *Machine) recordLeft(group string, t trigger) {
	e := activity.Event{Kind: activity.Left, Cause: t.cause, Reason: t.reason, TimeoutMs: t.timeout.Milliseconds()}
	m.recordEvent(group, t.member, e)
}

func (m *Machine) recordRebalanced(group string, generation int32, t trigger) {
	e := activity.Event{Kind: activity.Rebalanced, Cause: t.cause, Reason: t.reason, Generation: generation}
	m.recordEvent(group, t.member, e)
}

// recordEpochBump records the rebalance that the next epoch of a consumer, share or streams group
// starts. Epochs that share one target assignment are one rebalance. A new consumer group has
// assignment epoch 0.
func (m *Machine) recordEpochBump(group string, epoch, assignmentEpoch int32, t trigger) {
	isInProgress := assignmentEpoch > 0 && epoch > assignmentEpoch
	if !isInProgress {
		m.recordRebalanced(group, epoch, t)
	}
}

// subscribedEvent returns the Subscribed event for topic names.
func subscribedEvent(names []string) activity.Event {
	list := convertAll(names, func(name string) activity.TopicPartitions {
		return activity.TopicPartitions{Topic: name}
	})
	return activity.Event{Kind: activity.Subscribed, Topics: list}
}

// assignedEvent returns the Assigned event for partitions, without the topics that have none.
func assignedEvent(assigned []namedPartitions, generation int32) activity.Event {
	e := activity.Event{Kind: activity.Assigned, Generation: generation}
	for _, t := range assigned {
		if len(t.partitions) > 0 {
			e.Topics = append(e.Topics, activity.TopicPartitions{Topic: t.topic, Partitions: t.partitions})
		}
	}
	return e
}

// withTopicNames returns the partitions of a, without those of deleted topics.
func (m *Machine) withTopicNames(a Assignment) []namedPartitions {
	var list []namedPartitions
	for _, id := range sortedTopics(a) {
		if t, exists := m.topics.ByID(id); exists {
			list = append(list, namedPartitions{t.Name, a[id]})
		}
	}
	return list
}

// recordsPartitions reports whether the group's subscriptions and assignments are recorded. Those of
// other protocols than that of consumers are opaque.
func (m *Machine) recordsPartitions(g *classicGroup) bool {
	return m.recordsActivity(g.id) && g.protocolType == consumerProtocolType
}

// subscribedNames returns the sorted topics of a classic member's preferred protocol. ok is false if
// the subscription is malformed, or too large to be persisted.
func (m *Machine) subscribedNames(protocols []supportedProtocol) (names []string, ok bool) {
	if len(protocols) == 0 || len(protocols[0].metadata) > m.settings.MaxBatchBytes() {
		return nil, false
	}
	set := map[string]bool{}
	if !addSubscribedTopics(set, protocols[0].metadata) {
		return nil, false
	}
	return slices.Sorted(maps.Keys(set)), true
}

func (m *Machine) recordClassicSubscribed(g *classicGroup, member *classicMember) {
	if !m.recordsPartitions(g) {
		return
	}
	names, ok := m.subscribedNames(member.protocols)
	e := subscribedEvent(names)
	e.IsPartial = !ok
	m.recordEvent(g.id, member.identity(), e)
}

func (m *Machine) recordClassicAssigned(g *classicGroup, member *classicMember) {
	if !m.recordsPartitions(g) {
		return
	}
	assigned, _, ok := parseAssignment(member.assignment)
	if !ok {
		assigned = nil
	}
	e := assignedEvent(assigned, g.generation)
	e.IsPartial = !ok
	m.recordEvent(g.id, member.identity(), e)
}

// recordClassicJoin records a new member, and returns the trigger of its rebalance.
func (m *Machine) recordClassicJoin(g *classicGroup, member *classicMember, j joinContext) trigger {
	t := trigger{member: member.identity(), cause: activity.CauseJoin, reason: optionalText(j.req.Reason)}
	m.recordEvent(g.id, t.member, activity.Event{Kind: activity.Joined, Reason: t.reason})
	m.recordClassicSubscribed(g, member)
	return t
}

// recordClassicRejoin records the subscription of an existing member if it differs from that in its
// previous protocols. It returns the trigger of the rebalance, whose cause is the first that applies:
//   - The member has changed its subscription.
//   - The subscribed topics have changed since the last assignment.
//   - The member has asked for it, as in the second round of a cooperative rebalance.
func (m *Machine) recordClassicRejoin(
	g *classicGroup, member *classicMember, previous []supportedProtocol, j joinContext,
) trigger {
	t := trigger{member: member.identity(), cause: activity.CauseRequest, reason: optionalText(j.req.Reason)}
	if !m.recordsPartitions(g) {
		return t
	}
	before, _ := m.subscribedNames(previous)
	after, _ := m.subscribedNames(member.protocols)
	switch {
	case !slices.Equal(before, after):
		t.cause = activity.CauseSubscription
		m.recordClassicSubscribed(g, member)
	case g.state == Stable && g.assignedTopicsHash != metadataHash(g.subscribed, m.topics):
		t.cause = activity.CauseTopics
	}
	return t
}

// recordClassicAssignments records the assignment of each member of a group that has become Stable.
func (m *Machine) recordClassicAssignments(g *classicGroup) {
	if !m.recordsPartitions(g) {
		return
	}
	g.assignedTopicsHash = metadataHash(g.subscribed, m.topics)
	for _, member := range g.members {
		m.recordClassicAssigned(g, member)
	}
}

// recordRebalanceTimeouts records the removal of members that have missed the group's rebalance
// timeout. It returns the trigger of the last one.
func (m *Machine) recordRebalanceTimeouts(g *classicGroup, ids []string) (last trigger) {
	if len(ids) == 0 {
		return last
	}
	timeout := g.rebalanceTimeout()
	for _, id := range ids {
		member := g.byID[id]
		last = m.timeoutTrigger(member.identity(), &member.connection, activity.CausePollTimeout, timeout)
		m.recordLeft(g.id, last)
	}
	return last
}

func (m *Machine) recordConsumerSubscribed(g *consumerGroup, c *consumerMember) {
	if m.recordsActivity(g.id) {
		e := subscribedEvent(c.topics)
		e.Reason = c.subscribedRegex()
		m.recordEvent(g.id, c.identity(), e)
	}
}

func (m *Machine) recordConsumerAssigned(g *consumerGroup, c *consumerMember) {
	c.hasAssignedEvent = true
	m.recordEvent(g.id, c.identity(), assignedEvent(m.withTopicNames(c.assigned.toAssignment()), c.epoch))
}

// recordConsumerHeartbeat records the assignment of c, which was old before its heartbeat, if it has
// changed or is the first. An empty first assignment is recorded only once the member waits neither
// for a target assignment nor for the partitions of another member.
func (m *Machine) recordConsumerHeartbeat(g *consumerGroup, old, c *consumerMember) {
	if !m.recordsActivity(g.id) {
		return
	}
	isFirst := !c.hasAssignedEvent && (len(c.assigned) > 0 || c.isReconciledTo(g.epoch))
	if isFirst || !c.assigned.samePartitions(old.assigned) {
		m.recordConsumerAssigned(g, g.members[c.id])
	}
}

// recordConsumerLeft records the removal of a member, unless it has left temporarily before.
func (m *Machine) recordConsumerLeft(g *consumerGroup, c *consumerMember, t trigger) {
	if c.epoch != staticLeaveEpoch {
		m.recordLeft(g.id, t)
	}
}

func (m *Machine) recordShareSubscribed(g *shareGroup, member *shareMember) {
	if m.recordsActivity(g.id) {
		m.recordEvent(g.id, member.identity(), subscribedEvent(member.topics))
	}
}

func (m *Machine) recordShareAssigned(g *shareGroup, member *shareMember) {
	member.hasAssignedEvent = true
	m.recordEvent(g.id, member.identity(), assignedEvent(m.withTopicNames(member.assigned), member.epoch))
}

// recordShareEpochBump records the rebalance that a heartbeat starts. The epoch that assigns newly
// initialized partitions only completes an earlier rebalance.
func (m *Machine) recordShareEpochBump(g *shareGroup, member *shareMember, isNew, subscriptionChanged bool) {
	if !m.recordsActivity(g.id) {
		return
	}
	t := trigger{cause: activity.CauseTopics}
	switch {
	case isNew:
		t = trigger{member: member.identity(), cause: activity.CauseJoin}
	case subscriptionChanged:
		t = trigger{member: member.identity(), cause: activity.CauseSubscription}
	case g.hash == g.metadataHash(m.topics):
		return
	}
	m.recordEpochBump(g.id, g.epoch, g.assignmentEpoch, t)
}

// recordShareHeartbeat is like recordConsumerHeartbeat. A member also waits for the initialization of
// partitions.
func (m *Machine) recordShareHeartbeat(g *shareGroup, previous Assignment, member *shareMember) {
	if !m.recordsActivity(g.id) {
		return
	}
	isSettled := member.epoch == g.epoch && g.waitingSince.IsZero()
	isFirst := !member.hasAssignedEvent && isSettled
	if isFirst || !member.assigned.equal(previous) {
		m.recordShareAssigned(g, member)
	}
}

// recordStreamsSubscribed records the input topics of the group's topology as a member's subscription.
func (m *Machine) recordStreamsSubscribed(g *streamsGroup, member *streamsMember) {
	if m.recordsActivity(g.id) {
		m.recordEvent(g.id, member.identity(), subscribedEvent(slices.Sorted(maps.Keys(g.topology.readers))))
	}
}

// recordStreamsAssigned records the input partitions of a member's active tasks.
func (m *Machine) recordStreamsAssigned(g *streamsGroup, member *streamsMember) {
	member.hasAssignedEvent = true
	assigned := g.inputPartitions(m.topics, member.current.Assigned[streams.Active])
	m.recordEvent(g.id, member.identity(), assignedEvent(assigned, member.current.Epoch))
}

// recordStreamsHeartbeat is like recordConsumerHeartbeat. A member also waits for the creation of
// internal topics.
func (m *Machine) recordStreamsHeartbeat(g *streamsGroup, previous streams.Assignment, member *streamsMember) {
	if !m.recordsActivity(g.id) {
		return
	}
	current := &member.current
	awaitsTopics := g.resolved.Status != nil && g.resolved.Status.StatusCode == streams.MissingInternalTopics
	isSettled := current.State == streams.Stable && current.Epoch == g.metadata.Epoch && !awaitsTopics
	isFirst := !member.hasAssignedEvent && (len(current.Assigned[streams.Active]) > 0 || isSettled)
	if isFirst || !maps.Equal(current.Assigned[streams.Active], previous[streams.Active]) {
		m.recordStreamsAssigned(g, member)
	}
}

// recordStreamsEpochBump records the rebalance that a heartbeat starts.
func (m *Machine) recordStreamsEpochBump(hb *streamsHeartbeat, membersChanged, topicsChanged bool) {
	g := hb.group
	member := g.members[hb.MemberID].identity()
	var t trigger
	switch {
	case hb.existing == nil:
		t = trigger{member: member, cause: activity.CauseJoin}
	case membersChanged:
		t = trigger{member: member, cause: activity.CauseRequest, reason: "member metadata changed"}
	case topicsChanged:
		t = trigger{cause: activity.CauseTopics}
	default:
		t = trigger{cause: activity.CauseAdmin, reason: "num.standby.replicas changed"}
	}
	m.recordEpochBump(g.id, g.metadata.Epoch, g.assignmentEpoch, t)
}

// recordStreamsLeft records the removal of a member, unless it has left temporarily before.
func (m *Machine) recordStreamsLeft(g *streamsGroup, member *streamsMember, t trigger) {
	if member.current.Epoch != staticLeaveEpoch {
		m.recordLeft(g.id, t)
	}
}
