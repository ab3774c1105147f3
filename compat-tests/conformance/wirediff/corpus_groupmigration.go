package wirediff

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// classicSubscription returns a JoinGroup option that sets the subscription version, topics and
// owned partitions.
func classicSubscription(
	version int16, topics []string, topic string, partitions ...int32,
) func(*kmsg.JoinGroupRequest) {
	m := kmsg.NewConsumerMemberMetadata()
	m.Version, m.Topics = version, topics
	m.Generation = -1
	if len(partitions) > 0 {
		m.OwnedPartitions = []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: topic, Partitions: partitions}}
	}
	return func(req *kmsg.JoinGroupRequest) { req.Protocols[0].Metadata = m.AppendTo(nil) }
}

// classicAssignment returns a serialized ConsumerProtocolAssignment v1.
func classicAssignment(topic string, partitions ...int32) string {
	a := kmsg.NewConsumerMemberAssignment()
	a.Version = 1
	a.Topics = []kmsg.ConsumerMemberAssignmentTopic{{Topic: topic, Partitions: partitions}}
	return string(a.AppendTo(nil))
}

// joinClassicGroup joins a classic group and assigns the given partitions to the new member,
// without recording.
func (s *script) joinClassicGroup(group, topic string, partitions ...int32) (id string, generation int32) {
	join := classicSubscription(3, []string{topic}, topic)
	id = s.sendUnrecorded(9, joinGroup(group, "", join)).(*kmsg.JoinGroupResponse).MemberID
	resp := s.sendUnrecorded(9, joinGroup(group, id, join)).(*kmsg.JoinGroupResponse)
	if resp.ErrorCode != 0 {
		panic(setupFailure{fmt.Errorf("JoinGroup for %s failed with error code %d", group, resp.ErrorCode)})
	}
	s.sendUnrecorded(5, syncGroup(group, id, resp.Generation, id, classicAssignment(topic, partitions...)))
	return id, resp.Generation
}

// groupUpgradeScenario covers a KIP-848 member joining a classic group, after which the classic
// member rejoins and leaves.
func groupUpgradeScenario(s *script) {
	s.awaitCoordinator()
	t := s.createTopic("t", 3)
	g := s.scopedName("g")
	s.awaitCoordinatorTopics(g, t)
	id, generation := s.joinClassicGroup(g, t, 0, 1, 2)
	s.sendUnrecorded(9, offsetCommit(s, 9, g, id, generation, t, 0, 7))
	e := s.sendHeartbeat("a consumer joins a classic group", 1, consumerJoin(g, "new", []string{t}))
	s.send("describe both", 1, describeConsumers(g))
	s.send("describe both, older", 0, describeConsumers(g))
	s.send("describe as classic", 6, describeGroups(g))
	s.send("list", 5, listGroups())
	s.send("offsets stay", 9, offsetFetch(s, 9, g))
	s.send("classic heartbeat", 4, heartbeat(g, id, generation))
	s.send("classic heartbeat of a wrong generation", 4, heartbeat(g, id, generation+7))
	s.send("classic heartbeat of nobody", 4, heartbeat(g, "x", generation))
	s.send("classic commit", 9, offsetCommit(s, 9, g, id, generation, t, 1, 8))
	s.send("classic commit of a generation ahead", 9, offsetCommit(s, 9, g, id, generation+5, t, 1, 8))
	s.send("classic sync before it joins", 5, syncGroup(g, id, generation))
	join := s.send("classic joins again", 9,
		joinGroup(g, id, classicSubscription(3, []string{t}, t, 0, 1, 2))).(*kmsg.JoinGroupResponse)
	s.send("classic syncs", 5, syncGroup(g, id, join.Generation))
	s.send("describe while it gives up", 1, describeConsumers(g))
	s.sendHeartbeat("consumer waits", 1, consumerHeartbeat(g, "new", e))
	s.send("classic heartbeat after", 4, heartbeat(g, id, join.Generation))
	join = s.send("classic joins with less", 9,
		joinGroup(g, id, classicSubscription(3, []string{t}, t, 0, 1))).(*kmsg.JoinGroupResponse)
	s.send("classic syncs with less", 5, syncGroup(g, id, join.Generation))
	s.sendHeartbeat("consumer has its share", 1, consumerHeartbeat(g, "new", e))
	s.send("describe all agree", 1, describeConsumers(g))
	s.send("classic heartbeat in peace", 4, heartbeat(g, id, join.Generation))
	s.send("classic joins with an unknown protocol type", 9, joinGroup(g, "", func(req *kmsg.JoinGroupRequest) {
		req.ProtocolType = "connect"
	}))
	s.send("classic joins without protocols", 9, joinGroup(g, "", withProtocols()))
	s.send("classic joins with garbage", 9, joinGroup(g, id, func(req *kmsg.JoinGroupRequest) {
		req.Protocols[0].Metadata = []byte{0, 0, 0}
	}))
	s.send("classic unknown member joins", 9, joinGroup(g, "unknown", classicSubscription(3, []string{t}, t)))
	s.sendHeartbeat("heartbeat of the classic member's id", 1, consumerHeartbeat(g, id, join.Generation))
	s.send("classic leaves", 5, leaveGroup(g, id, "unknown"))
	s.send("describe after it left", 1, describeConsumers(g))
	s.sendHeartbeat("consumer gets all", 1, consumerHeartbeat(g, "new", e, s.withPartitions(t, 2)))
	s.send("delete", 3, deleteGroups(g))
}

// groupDowngradeScenario covers a classic member joining a KIP-848 group, after which the last
// KIP-848 member leaves.
func groupDowngradeScenario(s *script) {
	s.awaitCoordinator()
	t := s.createTopic("t", 2)
	g := s.scopedName("g")
	s.awaitCoordinatorTopics(g, t)
	e := s.sendHeartbeat("consumer joins", 1, consumerJoin(g, "new", []string{t}))
	initialJoin := s.send("classic asks for an id", 9,
		joinGroup(g, "", classicSubscription(3, []string{t}, t))).(*kmsg.JoinGroupResponse)
	id := initialJoin.MemberID
	join := s.send("classic joins", 9,
		joinGroup(g, id, classicSubscription(3, []string{t}, t))).(*kmsg.JoinGroupResponse)
	s.send("classic syncs", 5, syncGroup(g, id, join.Generation))
	s.send("describe both", 1, describeConsumers(g))
	s.sendHeartbeat("consumer is asked to give up", 1, consumerHeartbeat(g, "new", e, s.withPartitions(t, 0, 1)))
	e = s.sendHeartbeat("consumer has given up", 1, consumerHeartbeat(g, "new", e, s.withPartitions(t, 0)))
	s.send("classic heartbeat", 4, heartbeat(g, id, join.Generation))
	s.send("classic heartbeat again", 4, heartbeat(g, id, join.Generation))
	join = s.send("classic joins again", 9,
		joinGroup(g, id, classicSubscription(3, []string{t}, t))).(*kmsg.JoinGroupResponse)
	s.send("classic syncs again", 5, syncGroup(g, id, join.Generation))
	s.send("describe all agree", 1, describeConsumers(g))
	s.sendHeartbeat("consumer leaves", 1, consumerHeartbeat(g, "new", -1))
	s.send("describe as consumers", 1, describeConsumers(g))
	s.send("describe as classic", 6, describeGroups(g))
	s.send("list", 5, listGroups())
	s.send("classic heartbeat downgraded", 4, heartbeat(g, id, join.Generation))
	join = s.send("classic joins downgraded", 9,
		joinGroup(g, id, classicSubscription(3, []string{t}, t))).(*kmsg.JoinGroupResponse)
	s.send("classic syncs downgraded", 5, syncGroup(g, id, join.Generation, id, classicAssignment(t, 0, 1)))
	s.send("describe the end", 6, describeGroups(g))
	s.sendHeartbeat("consumer heartbeats of old", 1, consumerHeartbeat(g, "new", e))
}

// groupConversionScenario covers protocol conversion of empty groups, and groups that cannot be
// converted.
func groupConversionScenario(s *script) {
	s.awaitCoordinator()
	t := s.createTopic("t", 2)
	g := s.scopedName("emptyclassic")
	for _, name := range []string{"emptyclassic", "completing", "static"} {
		s.awaitCoordinatorTopics(s.scopedName(name), t)
	}
	id, _ := s.joinClassicGroup(g, t, 0)
	s.sendUnrecorded(9, offsetCommit(s, 9, g, id, 1, t, 0, 7))
	s.sendUnrecorded(5, leaveGroup(g, id))
	s.sendHeartbeat("consumer joins an empty classic group", 1, consumerJoin(g, "new", []string{t}))
	s.send("describe it", 1, describeConsumers(g))
	s.send("its offsets", 9, offsetFetch(s, 9, g))
	s.sendUnrecorded(1, consumerHeartbeat(g, "new", -1))
	s.send("classic asks an empty consumer group", 9, joinGroup(g, "", classicSubscription(3, []string{t}, t)))
	// Kafka returns MEMBER_ID_REQUIRED before the conversion is committed.
	s.await("conversion to a classic group", func() bool {
		return s.sendUnrecorded(1, describeConsumers(g)).(*kmsg.ConsumerGroupDescribeResponse).Groups[0].ErrorCode != 0
	})
	s.send("describe as consumers", 1, describeConsumers(g))
	s.send("describe as classic", 6, describeGroups(g))
	s.send("offsets again", 9, offsetFetch(s, 9, g))
	connect := s.scopedName("connect")
	s.joinAndSync(connect, func(req *kmsg.JoinGroupRequest) { req.ProtocolType = "connect" })
	s.sendHeartbeat("consumer joins a group of connect", 1, consumerJoin(connect, "new", []string{t}))
	garbage := s.scopedName("garbage")
	s.joinAndSync(garbage, func(req *kmsg.JoinGroupRequest) { req.Protocols[0].Metadata = []byte{0, 9} })
	s.sendHeartbeat("consumer joins a group with garbage", 1, consumerJoin(garbage, "new", []string{t}))
	custom := s.scopedName("custom")
	s.joinAndSync(custom, func(req *kmsg.JoinGroupRequest) {
		m := kmsg.NewConsumerMemberMetadata()
		m.Topics = []string{t}
		m.UserData = []byte("mine")
		req.Protocols[0].Metadata = m.AppendTo(nil)
	})
	s.sendHeartbeat("consumer joins a group with user data", 1, consumerJoin(custom, "new", []string{t}))
	s.send("describe the group with user data", 1, describeConsumers(custom))
	completing := s.scopedName("completing")
	initialJoin := s.sendUnrecorded(
		9, joinGroup(completing, "", classicSubscription(3, []string{t}, t)),
	).(*kmsg.JoinGroupResponse)
	s.sendUnrecorded(9, joinGroup(completing, initialJoin.MemberID, classicSubscription(3, []string{t}, t)))
	s.sendHeartbeat("consumer joins a group that completes", 1,
		consumerJoin(completing, "new", []string{s.scopedName("none")}))
	s.send("describe the group that completed", 1, describeConsumers(completing))
	static := s.scopedName("static")
	joined := s.sendUnrecorded(5, joinGroup(
		static, "", withGroupInstanceID("i"), classicSubscription(3, []string{t}, t),
	)).(*kmsg.JoinGroupResponse)
	assign := syncGroup(static, joined.MemberID, joined.Generation, joined.MemberID, classicAssignment(t, 0, 1))
	assign.InstanceID = kmsg.StringPtr("i")
	s.sendUnrecorded(3, assign)
	s.sendHeartbeat("a static consumer joins as the classic one", 1,
		consumerJoin(static, "new", []string{t}, withInstanceID("i")))
	s.send("describe the static one", 1, describeConsumers(static))
}
