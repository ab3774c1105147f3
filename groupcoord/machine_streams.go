package groupcoord

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/groupcoord/streams"
	"minikafka/internal/server/coordinator"
)

// StreamsHeartbeatResult is the reply to a streams group heartbeat.
type StreamsHeartbeatResult struct {
	Response *kmsg.StreamsGroupHeartbeatResponse
	// MissingTopics lists the internal topics that the caller should create with the client's
	// permissions. It is read-only.
	MissingTopics []kmsg.TopicInfo
}

// StreamsHeartbeatError returns a StreamsGroupHeartbeat error response. An empty text gives a null
// error message.
func StreamsHeartbeatError(e *kerr.Error, text string) *kmsg.StreamsGroupHeartbeatResponse {
	resp := kmsg.NewPtrStreamsGroupHeartbeatResponse()
	resp.ErrorCode = errorCode(e)
	resp.ErrorMessage = (&apiError{Text: TruncateStreamsMessage(text)}).Message()
	resp.Status = []streams.Status{} // The Java client fails on a null list (KAFKA-19945).
	return resp
}

// TruncateStreamsMessage shortens an error message or status detail, which can quote many names of
// a request. The Java client cannot decode a response with a string above 32767 bytes.
func TruncateStreamsMessage(text string) string {
	const maxBytes = 4096
	if len(text) <= maxBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxBytes], "") + "..."
}

// StreamsGroupHeartbeat replies with a StreamsHeartbeatResult. The request must have passed
// CheckStreamsHeartbeat.
func (m *Machine) StreamsGroupHeartbeat(
	now time.Time, from coordinator.Token, c Client, req *kmsg.StreamsGroupHeartbeatRequest,
) coordinator.Result {
	return m.runEvent(now, func() {
		result := StreamsHeartbeatResult{Response: StreamsHeartbeatError(nil, "")}
		var apiErr *apiError
		var hb *streamsHeartbeat
		if req.MemberEpoch < joinGroupEpoch {
			result.Response.MemberID = req.MemberID
			result.Response.MemberEpoch = req.MemberEpoch
			apiErr = m.handleStreamsLeave(req)
		} else if hb, apiErr = m.validateStreamsHeartbeat(c, req); apiErr == nil {
			m.handleStreamsHeartbeat(hb, result.Response)
			result.MissingTopics = hb.resolved.MissingTopics
		}
		if apiErr != nil {
			result.Response = StreamsHeartbeatError(apiErr.Code, apiErr.Text)
		}
		m.trackConnection(c, req.Group, req.MemberID)
		m.reply(from, result)
	})
}

// handleStreamsLeave removes a leaving member. A static member that leaves temporarily keeps its
// tasks for its next incarnation.
func (m *Machine) handleStreamsLeave(req *kmsg.StreamsGroupHeartbeatRequest) *apiError {
	g := m.findStreamsGroup(req.Group)
	if g == nil {
		return &apiError{Code: kerr.GroupIDNotFound, Text: m.groupNotFoundMessage(streamsGroupType, req.Group)}
	}
	member, apiErr := g.findMember(req.MemberID, req.InstanceID)
	if apiErr != nil {
		return apiErr
	}

	m.maybeRequestShutdown(g, req)
	if req.MemberEpoch == staticLeaveEpoch {
		m.saveStreamsCurrent(g, member, streams.Current{
			Epoch:         staticLeaveEpoch,
			PreviousEpoch: member.current.PreviousEpoch,
			State:         streams.Stable,
			Assigned:      member.current.Assigned,
		})
		member.rebalance.Clear()
		m.logEvent(g, "static member left the group temporarily", "member", member.id)
		return nil
	}

	m.logEvent(g, "member left the group", "member", member.id)
	m.removeStreamsMember(g, member)
	return nil
}

func (m *Machine) maybeRequestShutdown(g *streamsGroup, req *kmsg.StreamsGroupHeartbeatRequest) {
	if req.ShutdownApplication && g.shutdownRequester == "" {
		g.shutdownRequester = req.MemberID
		m.logEvent(g, "member requested the shutdown of the application", "member", req.MemberID)
	}
}

// handleStreamsHeartbeat applies a validated heartbeat of a joining or existing member. It updates
// the member, the group epoch and the target assignment, and reconciles the member.
func (m *Machine) handleStreamsHeartbeat(hb *streamsHeartbeat, resp *kmsg.StreamsGroupHeartbeatResponse) {
	g := hb.group
	isNew := m.groups[g.id] != group(g)
	if isNew && m.groups[g.id] != nil {
		m.dropGroup(g.id)
	}

	m.groups[g.id] = g
	if g.isEmpty() && hb.config.InitialRebalanceDelay > 0 {
		m.timers.Set(&g.initialDelay, m.now.Add(hb.config.InitialRebalanceDelay), timerKey{joinTimer, g.id, ""})
	}

	member, affectsAssignment := m.applyStreamsMember(hb)
	m.updateStreamsGroup(hb, affectsAssignment)
	delayed := m.streamsAssignmentDelay(g, &hb.config)
	if delayed == "" && g.assignmentEpoch < g.metadata.Epoch {
		m.updateStreamsTarget(g, &hb.config)
	}

	previous := member.current
	next := streams.Reconcile(previous, g.target[member.id], g.assignmentEpoch, hb.owned,
		func(role streams.Role, task streams.Task) bool {
			return g.isTaskFree(member, role, task)
		})
	if !next.Equal(&previous) {
		m.saveStreamsCurrent(g, member, next)
		m.updateStreamsRebalanceTimer(g, member)
	}

	m.timers.Set(&member.session, m.now.Add(hb.config.SessionTimeout), timerKey{sessionTimer, g.id, member.id})
	m.maybeRequestShutdown(g, hb.StreamsGroupHeartbeatRequest)

	resp.MemberID = member.id
	resp.MemberEpoch = next.Epoch
	resp.Status = hb.statuses(delayed)
	resp.HeartbeatIntervalMillis = int32(m.streamsHeartbeatInterval(g, &hb.config).Milliseconds())
	resp.TaskOffsetIntervalMillis = int32(hb.config.TaskOffsetInterval.Milliseconds())
	resp.AcceptableRecoveryLag = hb.config.AcceptableRecoveryLag
	changed := hb.MemberEpoch == joinGroupEpoch || !next.Assigned.Equal(previous.Assigned)
	// Unlike Kafka, repeat the tasks if the member reports others, since a response may have been lost.
	if changed || hb.owned != nil && !hb.owned.Equal(next.Assigned) {
		resp.ActiveTasks = next.Assigned[streams.Active].IDs()
		resp.StandbyTasks = next.Assigned[streams.Standby].IDs()
		resp.WarmupTasks = next.Assigned[streams.Warmup].IDs()
	}
	if changed && !isNew && member.metadata.UserEndpoint != nil {
		g.endpointEpoch++
	}

	resp.EndpointInformationEpoch = g.endpointEpoch
	if hb.EndpointInformationEpoch != g.endpointEpoch || member.needsEndpoints {
		resp.PartitionsByUserEndpoint = g.partitionsByEndpoint(m.topics)
		member.needsEndpoints = false
	}
}

// applyStreamsMember stores the sender's metadata, and reports whether the change requires a new
// target assignment.
func (m *Machine) applyStreamsMember(hb *streamsHeartbeat) (member *streamsMember, affectsAssignment bool) {
	g := hb.group
	next := &hb.next.metadata
	if old := hb.existing; old != nil && old.id != hb.MemberID {
		metadata := old.metadata
		target := g.target[old.id]
		current := old.current
		m.dropStreamsMember(g, old.id)
		member = g.getOrCreateMember(hb.MemberID)
		g.setMetadata(member, metadata)
		m.saveStreamsTarget(g, member.id, target)
		m.saveStreamsCurrent(g, member, streams.Current{State: streams.Stable, Assigned: current.Assigned})
		m.logEvent(g, "static member rejoined the group", "member", member.id, "previousMember", old.id)
	}

	member = g.getOrCreateMember(hb.MemberID)
	member.offsets = hb.next.offsets
	member.endOffsets = hb.next.endOffsets
	old := member.metadata
	sameEndpoint := old.UserEndpoint == next.UserEndpoint ||
		old.UserEndpoint != nil && next.UserEndpoint != nil && *old.UserEndpoint == *next.UserEndpoint
	samePlacement := old.TopologyEpoch == next.TopologyEpoch && old.ProcessID == next.ProcessID &&
		equalStringPtr(old.RackID, next.RackID) && slices.Equal(old.ClientTags, next.ClientTags)
	same := samePlacement && sameEndpoint && equalStringPtr(old.InstanceID, next.InstanceID) &&
		old.ClientID == next.ClientID &&
		old.ClientHost == next.ClientHost &&
		old.RebalanceTimeoutMs == next.RebalanceTimeoutMs
	if member != hb.existing || !same {
		m.saveStreamsMember(g, member, *next)
	}
	if hb.existing == nil {
		m.logEvent(g, "member joined the group", "member", member.id, "process", next.ProcessID)
		return member, true
	}
	if !sameEndpoint {
		g.endpointEpoch++
	}
	return member, !samePlacement || !same && hb.InstanceID == nil
}

// updateStreamsGroup stores the topology and starts a new group epoch if the members, the topics or
// the assignment configs changed.
func (m *Machine) updateStreamsGroup(hb *streamsHeartbeat, membersChanged bool) {
	g := hb.group
	if g.topology == nil {
		g.topology = hb.topology
		m.appendRecord(g.topology.record(g.id))
	}

	status := hb.resolved.Status
	if status != nil && (g.resolved == nil || g.resolved.Configured != hb.resolved.Configured) {
		m.logEvent(g, "topology is not ready", "reason", TruncateStreamsMessage(status.StatusDetail))
	}

	g.resolved = hb.resolved
	g.reservedTasks = hb.reservedTasks
	next := g.metadata
	validated := int32(-1)
	if g.resolved.Ready() {
		validated = g.topology.Epoch
	}

	next.MetadataHash = g.resolved.hash
	next.ValidatedTopologyEpoch = &validated
	next.LastAssignmentConfigs = []keyValue{{"num.standby.replicas", strconv.Itoa(hb.config.StandbyReplicas)}}
	if membersChanged || next.MetadataHash != g.metadata.MetadataHash || validated != g.validatedTopologyEpoch() ||
		!slices.Contains(g.metadata.LastAssignmentConfigs, next.LastAssignmentConfigs[0]) {
		m.bumpStreamsGroupEpoch(g, next)
	}
}

// streamsAssignmentDelay returns the name of the setting that delays an outdated target assignment,
// or "".
func (m *Machine) streamsAssignmentDelay(g *streamsGroup, c *config.StreamsGroupConfig) string {
	switch {
	case g.assignmentEpoch >= g.metadata.Epoch:
	case !g.initialDelay.At().IsZero():
		return "initial rebalance delay"
	case len(g.target) > 0 && m.timeSince(g.assignedAt) < c.AssignmentInterval:
		return "assignment interval"
	}
	return ""
}

// updateStreamsTarget computes the target assignment, which is empty unless the topology is ready.
func (m *Machine) updateStreamsTarget(g *streamsGroup, c *config.StreamsGroupConfig) {
	ids := g.memberIDs()
	members := convertAll(ids, func(id string) streams.Member {
		member := g.members[id]
		offsets := make(map[streams.Task]int64, len(member.offsets))
		for _, o := range member.offsets {
			offsets[streams.Task{Subtopology: o.SubtopologyID, Partition: o.Partition}] = o.Offset
		}
		return streams.Member{Process: member.metadata.ProcessID, Previous: g.target[id], Offsets: offsets}
	})
	for i, a := range streams.Assign(g.topology.Topology, g.resolved.Configured, members, c.StandbyReplicas) {
		if old, known := g.target[ids[i]]; !known || !old.Equal(a) {
			m.saveStreamsTarget(g, ids[i], a)
		}
	}
	m.saveStreamsAssignmentEpoch(g)
	m.logEvent(g, "computed new target assignment", "assignor", streams.AssignorName)
}

func (m *Machine) updateStreamsRebalanceTimer(g *streamsGroup, member *streamsMember) {
	if member.current.State != streams.UnrevokedTasks {
		member.rebalance.Clear()
		return
	}
	m.timers.Set(
		&member.rebalance,
		m.now.Add(millisToDuration(member.metadata.RebalanceTimeoutMs)),
		timerKey{rebalanceTimer, g.id, member.id},
	)
}

// streamsHeartbeatInterval shortens the interval during a rebalance, unless it is configured. It is
// never shortened while source topics are missing, because Kafka Streams waits only two intervals
// for them.
func (m *Machine) streamsHeartbeatInterval(g *streamsGroup, c *config.StreamsGroupConfig) time.Duration {
	status := g.resolved.Status
	if c.HeartbeatIntervalSet ||
		status != nil && status.StatusCode != streams.MissingInternalTopics ||
		g.stateName() == ConsumerStable.String() {
		return c.HeartbeatInterval
	}
	return min(c.HeartbeatInterval,
		max(
			minRebalanceInterval,
			scaleDuration(rebalanceIntervalPerMember, len(g.members)),
			m.now.Sub(g.lastProgress)/rebalanceBackoffDivisor,
		))
}

// statuses returns the response's status list in Kafka's order.
func (hb *streamsHeartbeat) statuses(delayed string) []streams.Status {
	g := hb.group
	list := []streams.Status{}
	add := func(code int8, format string, args ...any) {
		list = append(list, streams.Status{StatusCode: code, StatusDetail: fmt.Sprintf(format, args...)})
	}
	if epoch := hb.next.metadata.TopologyEpoch; epoch < g.topology.Epoch {
		add(
			streams.StaleTopology,
			"The member's topology epoch %d is behind the group's topology epoch %d.",
			epoch,
			g.topology.Epoch,
		)
	}

	if delayed != "" {
		add(streams.AssignmentDelayed, "Assignment delayed due to the configured %s.", delayed)
	}
	if status := g.resolved.Status; status != nil {
		list = append(list, *status)
	}
	if g.shutdownRequester != "" {
		add(
			streams.ShutdownApplication,
			"Streams group member %s encountered a fatal error and requested a shutdown for the entire application.",
			g.shutdownRequester,
		)
	}

	missing := slices.DeleteFunc(slices.Clone(hb.config.RackTags), func(key string) bool {
		return slices.ContainsFunc(hb.next.metadata.ClientTags, func(tag keyValue) bool { return tag.Key == key })
	})
	if len(missing) > 0 && hb.Version >= 1 { // Clients that send v0 fail on this status (KAFKA-20744).
		add(streams.MissingClientTags, "Missing required client tags for rack-aware standby assignment: [%s]. "+
			"Configure them via 'client.tag.<tagKey>' in your Streams config.", strings.Join(missing, ", "))
	}
	return list
}
