package wirediff

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// joinGroup returns a JoinGroup request for the range assignor. An empty member ID joins as a new
// member.
func joinGroup(group, member string, modify ...func(*kmsg.JoinGroupRequest)) *kmsg.JoinGroupRequest {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Group = group
	req.MemberID = member
	req.ProtocolType = "consumer"
	req.SessionTimeoutMillis = 30_000
	req.RebalanceTimeoutMillis = 10_000
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{
		Name:     "range",
		Metadata: encodeSubscription(strings.SplitN(group, ".", 2)[0] + ".t"),
	}}
	for _, c := range modify {
		c(req)
	}
	return req
}

func withGroupInstanceID(id string) func(*kmsg.JoinGroupRequest) {
	return func(req *kmsg.JoinGroupRequest) { req.InstanceID = &id }
}

func withProtocols(names ...string) func(*kmsg.JoinGroupRequest) {
	return func(req *kmsg.JoinGroupRequest) {
		metadata := req.Protocols[0].Metadata
		req.Protocols = nil
		for _, name := range names {
			req.Protocols = append(req.Protocols, kmsg.JoinGroupRequestProtocol{Name: name, Metadata: metadata})
		}
	}
}

// encodeSubscription returns a serialized ConsumerProtocolSubscription v0.
func encodeSubscription(topic string) []byte {
	m := kmsg.NewConsumerMemberMetadata()
	m.Topics = []string{topic}
	return m.AppendTo(nil)
}

// syncGroup returns a SyncGroup request. assign alternates member IDs and assignments.
func syncGroup(group, member string, generation int32, assign ...string) *kmsg.SyncGroupRequest {
	req := kmsg.NewPtrSyncGroupRequest()
	req.Group = group
	req.MemberID = member
	req.Generation = generation
	req.ProtocolType = kmsg.StringPtr("consumer")
	req.Protocol = kmsg.StringPtr("range")
	for i := 0; i+1 < len(assign); i += 2 {
		req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{
			MemberID:         assign[i],
			MemberAssignment: []byte(assign[i+1]),
		})
	}
	return req
}

func heartbeat(group, member string, generation int32, instanceID ...string) *kmsg.HeartbeatRequest {
	req := kmsg.NewPtrHeartbeatRequest()
	req.Group = group
	req.MemberID = member
	req.Generation = generation
	if len(instanceID) > 0 {
		req.InstanceID = &instanceID[0]
	}
	return req
}

// leaveGroup returns a LeaveGroup request with both the single-member and the batched fields set.
func leaveGroup(group string, members ...string) *kmsg.LeaveGroupRequest {
	req := kmsg.NewPtrLeaveGroupRequest()
	req.Group = group
	for _, m := range members {
		req.MemberID = m
		req.Members = append(req.Members, kmsg.LeaveGroupRequestMember{MemberID: m})
	}
	return req
}

func describeGroups(groups ...string) *kmsg.DescribeGroupsRequest {
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.Groups = groups
	return req
}

// awaitCoordinator waits until the group coordinator has loaded.
func (s *script) awaitCoordinator() {
	s.await("the group coordinator", func() bool {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.CoordinatorKey = s.scopedName("none")
		if s.sendUnrecorded(2, req).(*kmsg.FindCoordinatorResponse).ErrorCode != 0 {
			return false
		}
		return s.sendUnrecorded(3, kmsg.NewPtrListGroupsRequest()).(*kmsg.ListGroupsResponse).ErrorCode == 0 &&
			s.sendUnrecorded(3, heartbeat(s.scopedName("none"), "m", 1)).(*kmsg.HeartbeatResponse).ErrorCode == 25
	})
}

// fork returns a script with a separate connection to the same broker. Call merge to collect its
// exchanges.
func (s *script) fork() *script {
	return &script{name: s.name, client: rawClient{addr: s.client.addr}, normalizer: s.normalizer}
}

func (s *script) merge(peer *script) {
	peer.client.close()
	s.exchanges = append(s.exchanges, peer.exchanges...)
}

// sendAsync sends a request without waiting. The returned function reads and records the response.
func (s *script) sendAsync(version int16, req kmsg.Request) func(step string) kmsg.Response {
	bytes := s.client.encode(req, version)
	if err := s.client.write(bytes); err != nil {
		panic(setupFailure{err})
	}
	correlationID := s.client.correlationID
	return func(step string) kmsg.Response {
		s.requireUniqueStep(step)
		x := Exchange{Step: step, Key: req.Key(), Version: version, Outcome: outcomeResponded}
		var resp kmsg.Response
		payload, err := s.client.read(responseTimeout)
		if err == nil {
			var exact bool
			if resp, exact, err = decodeResponse(payload, req.Key(), version, correlationID); err == nil {
				x.NonCanonical, x.Response = !exact, s.normalizer.normalize(resp)
			}
		}
		if err != nil {
			x.Outcome = err.Error()
		}
		s.exchanges = append(s.exchanges, x)
		return resp
	}
}

// joinAndSync joins a classic group as its only member and completes the rebalance, without
// recording.
func (s *script) joinAndSync(group string, modify ...func(*kmsg.JoinGroupRequest)) (id string, generation int32) {
	resp := s.sendUnrecorded(5, joinGroup(group, "", modify...)).(*kmsg.JoinGroupResponse)
	if resp.ErrorCode == 79 {
		resp = s.sendUnrecorded(5, joinGroup(group, resp.MemberID, modify...)).(*kmsg.JoinGroupResponse)
	}
	if resp.ErrorCode != 0 {
		panic(setupFailure{fmt.Errorf("JoinGroup for %s failed with error code %d", group, resp.ErrorCode)})
	}
	req := syncGroup(group, resp.MemberID, resp.Generation, resp.MemberID, "assignment")
	if code := s.sendUnrecorded(3, req).(*kmsg.SyncGroupResponse).ErrorCode; code != 0 {
		panic(setupFailure{fmt.Errorf("SyncGroup for %s failed with error code %d", group, code)})
	}
	return resp.MemberID, resp.Generation
}

// groupLifecycleScenario covers the lifecycle of a single-member classic group at every API
// version.
func groupLifecycleScenario(s *script) {
	s.awaitCoordinator()
	s.createTopic("t", 2)
	for v := range int16(10) {
		group := s.scopedName(fmt.Sprintf("g%d", v))
		capVersion := func(hi int16) int16 { return min(v, hi) }
		step := func(label string) string { return fmt.Sprintf("%s, life %d", label, v) }
		resp := s.send(step("join"), v, joinGroup(group, "")).(*kmsg.JoinGroupResponse)
		// Kafka returns MEMBER_ID_REQUIRED before the group record is committed.
		s.await("group "+group, func() bool {
			return s.sendUnrecorded(5, describeGroups(group)).(*kmsg.DescribeGroupsResponse).Groups[0].State != "Dead"
		})
		s.send(step("describe before"), capVersion(6), describeGroups(group))
		if resp.ErrorCode != 0 {
			resp = s.send(step("join with id"), v, joinGroup(group, resp.MemberID)).(*kmsg.JoinGroupResponse)
		}
		id, generation := resp.MemberID, resp.Generation
		s.send(step("join while completing"), v, joinGroup(group, id))
		s.send(step("describe while completing"), capVersion(6), describeGroups(group))
		s.send(step("heartbeat while completing"), capVersion(4), heartbeat(group, id, generation))
		s.send(
			step("commit while completing"),
			max(2, v),
			offsetCommit(s, max(2, v), group, id, generation, s.scopedName("t"), 0, 5),
		)
		s.send(step("sync"), capVersion(5), syncGroup(group, id, generation, id, "assignment"))
		s.send(step("sync again"), capVersion(5), syncGroup(group, id, generation))
		s.send(step("heartbeat"), capVersion(4), heartbeat(group, id, generation))
		s.send(step("commit"), max(2, v), offsetCommit(s, max(2, v), group, id, generation, s.scopedName("t"), 1, 6))
		s.send(step("describe"), capVersion(6), describeGroups(group))
		s.send(step("join again"), v, joinGroup(group, id))
		s.send(step("sync of the old generation"), capVersion(5), syncGroup(group, id, generation, id, "x"))
		s.send(step("sync without assignment"), capVersion(5), syncGroup(group, id, generation+1))
		s.send(step("delete"), capVersion(3), deleteGroups(group))
		s.send(step("leave"), capVersion(5), leaveGroup(group, id))
		s.send(step("describe empty"), capVersion(6), describeGroups(group))
		s.send(step("heartbeat of one that left"), capVersion(4), heartbeat(group, id, generation+1))
		s.send(step("delete empty"), capVersion(3), deleteGroups(group))
		s.send(step("describe deleted"), capVersion(6), describeGroups(group))
	}
	group := s.scopedName("v10")
	id, generation := s.joinAndSync(group)
	s.send("commit by id", 10, offsetCommit(s, 10, group, id, generation, s.scopedName("t"), 0, 5))
}

// twoMembersScenario covers a two-member rebalance. Each member has its own connection because
// JoinGroup and SyncGroup block.
func twoMembersScenario(s *script) {
	s.awaitCoordinator()
	s.createTopic("t", 2)
	group := s.scopedName("g")
	b := s.fork()
	defer s.merge(b)
	first, generation := s.joinAndSync(group, withProtocols("range", "roundrobin"))
	second := b.send("second asks for an id", 9,
		joinGroup(group, "", withProtocols("roundrobin", "range"))).(*kmsg.JoinGroupResponse).MemberID
	s.send("heartbeat with a pending member", 4, heartbeat(group, first, generation))
	awaitJoin := b.sendAsync(9, joinGroup(group, second, withProtocols("roundrobin", "range")))
	s.await("rebalance", func() bool {
		return s.sendUnrecorded(4, heartbeat(group, first, generation)).(*kmsg.HeartbeatResponse).ErrorCode == 27
	})
	s.send("describe while preparing", 6, describeGroups(group))
	s.send("sync while preparing", 5, syncGroup(group, first, generation, first, "x"))
	s.send("commit while preparing", 9, offsetCommit(s, 9, group, first, generation, s.scopedName("t"), 0, 7))
	s.send("commit of nobody while preparing", 9, offsetCommit(s, 9, group, "", -1, s.scopedName("t"), 0, 8))
	s.send("list while preparing", 5, listGroups("PreparingRebalance"))
	generation++
	s.send("first joins again", 9, joinGroup(group, first, withProtocols("range", "roundrobin")))
	awaitJoin("second has joined")
	awaitSync := b.sendAsync(5, syncGroup(group, second, generation))
	s.send("follower's assignment is ignored", 6, describeGroups(group))
	s.send("leader assigns", 5, syncGroup(group, first, generation, first, "one", second, "two"))
	awaitSync("second is assigned")
	s.send("stable", 6, describeGroups(group))
	b.send("follower joins again", 9, joinGroup(group, second, withProtocols("roundrobin", "range")))
	awaitRejoin := b.sendAsync(9, joinGroup(group, second, withProtocols("roundrobin")))
	s.await("rebalance", func() bool {
		return s.sendUnrecorded(4, heartbeat(group, first, generation)).(*kmsg.HeartbeatResponse).ErrorCode == 27
	})
	s.send("follower has left", 5, leaveGroup(group, second, "nobody"))
	awaitRejoin("join of one that left")
	s.send("leader alone", 9, joinGroup(group, first))
	s.send("other protocols", 9, joinGroup(group, "", withProtocols("cooperative")))
	s.send("other type", 9, joinGroup(group, "", func(req *kmsg.JoinGroupRequest) { req.ProtocolType = "connect" }))
	s.send("other protocols of a known member", 9, joinGroup(group, first, withProtocols("cooperative")))
}

func staticMembersScenario(s *script) {
	s.awaitCoordinator()
	s.createTopic("t", 2)
	for v := int16(5); v <= 9; v++ {
		group := s.scopedName(fmt.Sprintf("g%d", v))
		step := func(label string) string { return fmt.Sprintf("%s v%d", label, v) }
		capVersion := func(hi int16) int16 { return min(v, hi) }
		s.send(step("join"), v, joinGroup(group, "", withGroupInstanceID("i")))
		s.send(step("join while completing"), v, joinGroup(group, "", withGroupInstanceID("i")))
		resp := s.send(step("join again"), v, joinGroup(group, "", withGroupInstanceID("i"))).(*kmsg.JoinGroupResponse)
		old := resp.MemberID
		generation := resp.Generation
		sync := syncGroup(group, old, generation, old, "one")
		sync.InstanceID = kmsg.StringPtr("i")
		s.send(step("sync"), capVersion(5), sync)
		resp = s.send(step("replacement"), v, joinGroup(group, "", withGroupInstanceID("i"))).(*kmsg.JoinGroupResponse)
		s.send(step("describe"), capVersion(6), describeGroups(group))
		s.send(step("heartbeat of the old"), capVersion(4), heartbeat(group, old, generation, "i"))
		s.send(step("heartbeat of the new"), capVersion(4), heartbeat(group, resp.MemberID, generation, "i"))
		s.send(step("heartbeat of another instance"), capVersion(4), heartbeat(group, resp.MemberID, generation, "j"))
		s.send(step("join of the old"), v, joinGroup(group, old, withGroupInstanceID("i")))
		s.send(step("join of an unknown instance"), v, joinGroup(group, resp.MemberID, withGroupInstanceID("k")))
		fenced := offsetCommit(s, max(7, v), group, old, generation, s.scopedName("t"), 0, 1)
		fenced.InstanceID = kmsg.StringPtr("i")
		s.send(step("commit of the old"), max(7, v), fenced)
		s.send(step("protocol changes"), v, joinGroup(group, "", withGroupInstanceID("i"), withProtocols("other")))
		leave := leaveGroup(group, "")
		leave.Members[0].InstanceID = kmsg.StringPtr("i")
		leave.Members = append(leave.Members,
			kmsg.LeaveGroupRequestMember{MemberID: old, InstanceID: kmsg.StringPtr("i")},
			kmsg.LeaveGroupRequestMember{InstanceID: kmsg.StringPtr("none")})
		s.send(step("removal by instance"), capVersion(5), leave)
		s.send(step("describe empty"), capVersion(6), describeGroups(group))
	}
}

// groupValidationScenario covers invalid classic group requests and unknown groups and members.
func groupValidationScenario(s *script) {
	s.awaitCoordinator()
	s.createTopic("t", 1)
	none := s.scopedName("none")
	s.sendVersions("join: no group id", 0, 9, func(int16) kmsg.Request { return joinGroup("", "m") })
	s.sendVersions("join: unknown member", 0, 9, func(int16) kmsg.Request { return joinGroup(none, "m") })
	for _, timeout := range []int32{0, 5999, 1_800_001, -1} {
		s.send(fmt.Sprintf("join: session of %d", timeout), 9, joinGroup(none, "", func(req *kmsg.JoinGroupRequest) {
			req.SessionTimeoutMillis = timeout
		}))
	}
	s.sendVersions("join: no protocols", 0, 9, func(v int16) kmsg.Request {
		return joinGroup(s.scopedName(fmt.Sprintf("p%d", v)), "", withProtocols())
	})
	s.send("join: no protocol type", 9, joinGroup(s.scopedName("type"), "", func(req *kmsg.JoinGroupRequest) {
		req.ProtocolType = ""
	}))
	s.await("group "+s.scopedName("type"), func() bool {
		return s.sendUnrecorded(
			5, describeGroups(s.scopedName("type")),
		).(*kmsg.DescribeGroupsResponse).Groups[0].State != "Dead"
	})
	s.send("a refused join makes a group", 6, describeGroups(s.scopedName("type")))
	s.sendVersions("sync: no group id", 0, 5, func(int16) kmsg.Request { return syncGroup("", "m", 1) })
	s.sendVersions("sync: no group", 0, 5, func(int16) kmsg.Request { return syncGroup(none, "m", 1) })
	s.send("sync: no protocol", 5, func() kmsg.Request {
		req := syncGroup(none, "m", 1)
		req.Protocol = nil
		return req
	}())
	s.sendVersions("heartbeat: no group id", 0, 4, func(int16) kmsg.Request { return heartbeat("", "m", 1) })
	s.sendVersions("heartbeat: no group", 0, 4, func(int16) kmsg.Request { return heartbeat(none, "m", 1) })
	s.sendVersions("leave: no group id", 0, 5, func(int16) kmsg.Request { return leaveGroup("", "m") })
	s.sendVersions("leave: no group", 0, 5, func(int16) kmsg.Request { return leaveGroup(none, "m") })
	s.send("leave: nobody", 5, leaveGroup(none))
	group := s.scopedName("g")
	id, generation := s.joinAndSync(group)
	s.sendVersions("heartbeat: unknown member", 0, 4, func(int16) kmsg.Request {
		return heartbeat(group, "m", generation)
	})
	s.sendVersions("heartbeat: other generation", 0, 4, func(int16) kmsg.Request {
		return heartbeat(group, id, generation+1)
	})
	s.sendVersions("sync: unknown member", 0, 5, func(int16) kmsg.Request { return syncGroup(group, "m", generation) })
	s.sendVersions("sync: other generation", 0, 5, func(int16) kmsg.Request {
		return syncGroup(group, id, generation+1)
	})
	s.send("sync: other protocol", 5, func() kmsg.Request {
		req := syncGroup(group, id, generation)
		req.Protocol = kmsg.StringPtr("roundrobin")
		return req
	}())
	s.send("sync: other type", 5, func() kmsg.Request {
		req := syncGroup(group, id, generation)
		req.ProtocolType = kmsg.StringPtr("connect")
		return req
	}())
	s.send("join: known member with an instance", 9, joinGroup(group, id, withGroupInstanceID("i")))
	s.sendVersions("leave: unknown member", 0, 5, func(int16) kmsg.Request { return leaveGroup(group, "m") })
}
