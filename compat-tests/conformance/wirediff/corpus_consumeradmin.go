package wirediff

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// consumerOffsetsScenario covers member epoch validation in every version of OffsetCommit and
// OffsetFetch.
func consumerOffsetsScenario(s *script) {
	s.awaitCoordinator()
	t := s.createTopic("t", 2)
	other := s.createTopic("other", 1)
	g := s.scopedName("g")
	s.awaitCoordinatorTopics(g, t)
	e := s.sendHeartbeat("join", 1, consumerJoin(g, "m", []string{t}))
	for v := int16(2); v <= 10; v++ {
		step := func(label string) string { return fmt.Sprintf("%s v%d", label, v) }
		s.send(step("commit"), v, offsetCommit(s, v, g, "m", e, t, 0, int64(v)))
		s.send(step("commit of an epoch ahead"), v, offsetCommit(s, v, g, "m", e+1, t, 0, 50))
		s.send(step("commit of an epoch behind"), v, offsetCommit(s, v, g, "m", e-1, t, 0, 51))
		s.send(step("commit of a partition it does not have"), v, offsetCommit(s, v, g, "m", e, other, 0, 52))
		s.send(step("commit of nobody"), v, offsetCommit(s, v, g, "x", e, t, 0, 53))
		s.send(step("commit without a member"), v, offsetCommit(s, v, g, "", -1, t, 0, 54))
		s.send(step("commit without an epoch"), v, offsetCommit(s, v, g, "m", -1, t, 0, 55))
		instanced := offsetCommit(s, v, g, "m", e, t, 1, int64(v))
		instanced.InstanceID = kmsg.StringPtr("i")
		s.send(step("commit with an instance"), v, instanced)
		s.send(
			step("commit without a group, with an epoch"), v, offsetCommit(s, v, s.scopedName("none"), "m", 1, t, 0, 1),
		)
	}
	for v := int16(1); v <= 10; v++ {
		step := func(label string) string { return fmt.Sprintf("%s v%d", label, v) }
		s.send(step("fetch"), v, offsetFetch(s, v, g, t))
		if v < 9 {
			continue
		}
		for _, caller := range []struct {
			label  string
			member *string
			epoch  int32
		}{
			{"its member", kmsg.StringPtr("m"), e},
			{"an epoch ahead", kmsg.StringPtr("m"), e + 1},
			{"an epoch behind", kmsg.StringPtr("m"), e - 1},
			{"nobody", kmsg.StringPtr("x"), e},
			{"no member", nil, e},
			{"no epoch", kmsg.StringPtr("m"), -1},
			{"an empty member", kmsg.StringPtr(""), -1},
		} {
			req := offsetFetch(s, v, g, t)
			req.Groups[0].MemberID = caller.member
			req.Groups[0].MemberEpoch = caller.epoch
			s.send(step("fetch of "+caller.label), v, req)
			all := offsetFetch(s, v, g)
			all.Groups[0].MemberID = caller.member
			all.Groups[0].MemberEpoch = caller.epoch
			s.send(step("fetch all of "+caller.label), v, all)
		}
	}
	s.send("delete offsets of a topic in use", 0, offsetDelete(g, t, 0, 1, 7))
	s.send("delete offsets of another topic", 0, offsetDelete(g, other, 0))
	s.send("delete a group with a member", 3, deleteGroups(g))
	s.sendUnrecorded(1, consumerHeartbeat(g, "m", -1))
	s.send("commit to an empty group", 9, offsetCommit(s, 9, g, "", -1, t, 0, 60))
	s.send("commit to an empty group with an epoch", 9, offsetCommit(s, 9, g, "m", e, t, 0, 61))
	s.send("fetch of a member that left", 9, func() kmsg.Request {
		req := offsetFetch(s, 9, g, t)
		req.Groups[0].MemberID = kmsg.StringPtr("m")
		req.Groups[0].MemberEpoch = e
		return req
	}())
	s.send("delete offsets of an empty group", 0, offsetDelete(g, t, 0))
	s.send("what is left", 9, offsetFetch(s, 9, g))
	s.send("delete an empty group", 3, deleteGroups(g))
	s.send("describe deleted", 1, describeConsumers(g))
}

// consumerAdminScenario covers the classic group APIs on KIP-848 groups, and the KIP-848 APIs on
// classic groups.
func consumerAdminScenario(s *script) {
	s.awaitCoordinator()
	t := s.createTopic("t", 2)
	stable := s.scopedName("stable")
	empty := s.scopedName("empty")
	classic := s.scopedName("classic")
	simple := s.scopedName("simple")
	reconciling := s.scopedName("reconciling")
	for _, g := range []string{stable, empty, reconciling} {
		s.awaitCoordinatorTopics(g, t)
	}
	s.sendUnrecorded(1, consumerJoin(stable, "m", []string{t}))
	s.sendUnrecorded(1, consumerJoin(empty, "m", []string{t}))
	s.sendUnrecorded(1, consumerHeartbeat(empty, "m", -1))
	s.sendUnrecorded(1, consumerJoin(reconciling, "m", []string{t}))
	s.sendUnrecorded(1, consumerJoin(reconciling, "n", []string{t}))
	s.joinAndSync(classic)
	s.awaitCoordinatorTopics(simple, t)
	s.sendUnrecorded(9, offsetCommit(s, 9, simple, "", -1, t, 0, 5))
	s.sendVersions("list", 0, 5, func(int16) kmsg.Request { return listGroups() })
	for _, states := range []string{"Stable", "empty", "Reconciling", "reconciling", "Assigning", "Stable,Empty"} {
		s.send(fmt.Sprintf("list %q", states), 5, listGroups(strings.Split(states, ",")...))
	}
	for _, types := range []string{"consumer", "Consumer", "classic", "share", "consumer,classic"} {
		req := listGroups()
		req.TypesFilter = strings.Split(types, ",")
		s.send(fmt.Sprintf("list of type %q", types), 5, req)
		req = listGroups("Empty")
		req.TypesFilter = strings.Split(types, ",")
		s.send(fmt.Sprintf("list empty of type %q", types), 5, req)
	}
	s.sendVersions("describe as classic", 0, 6, func(int16) kmsg.Request {
		return describeGroups(stable, empty, classic)
	})
	s.sendVersions("describe as consumers", 0, 1, func(int16) kmsg.Request {
		return describeConsumers(stable, empty, reconciling, classic, simple)
	})
	s.sendVersions("delete", 0, 3, func(int16) kmsg.Request { return deleteGroups(stable, reconciling) })
	s.send("delete the empty one", 3, deleteGroups(empty, empty))
	s.send("list what is left", 5, listGroups())
	s.sendVersions("leave as classic", 0, 5, func(int16) kmsg.Request { return leaveGroup(stable, "m") })
	s.sendVersions("sync as classic", 0, 5, func(int16) kmsg.Request { return syncGroup(stable, "m", 1) })
	s.sendVersions("heartbeat as classic", 0, 4, func(int16) kmsg.Request { return heartbeat(stable, "m", 1) })
	s.sendHeartbeat("heartbeat of a classic member", 1, consumerHeartbeat(classic, "m", 1))
	s.sendHeartbeat("leave of a classic group", 1, consumerHeartbeat(classic, "m", -1))
	s.sendHeartbeat("join of a group of commits", 1, consumerJoin(simple, "m", []string{t}))
	s.send("its offsets are there", 9, offsetFetch(s, 9, simple))
	s.send("describe the group of commits", 1, describeConsumers(simple))
}

func groupResource(name string, keys ...string) kmsg.DescribeConfigsRequestResource {
	return configResource(kmsg.ConfigResourceTypeGroupConfig, name, keys...)
}

// consumerConfigsScenario covers per-group configs and their effect on heartbeat responses.
func consumerConfigsScenario(s *script) {
	s.awaitCoordinator()
	t := s.createTopic("t", 1)
	g := s.scopedName("g")
	s.awaitCoordinatorTopics(g, t)
	e := s.sendHeartbeat("join", 1, consumerJoin(g, "m", []string{t}))
	set := func(step string, ops ...kmsg.IncrementalAlterConfigsRequestResourceConfig) {
		s.send(step, 1, incrementalAlterConfigs(kmsg.ConfigResourceTypeGroupConfig, g, ops...))
	}
	set("longer heartbeat interval", configOp(opSet, "consumer.heartbeat.interval.ms", "7000"))
	s.await("interval", func() bool {
		return s.sendUnrecorded(
			1, consumerHeartbeat(g, "m", e),
		).(*kmsg.ConsumerGroupHeartbeatResponse).HeartbeatIntervalMillis == 7000
	})
	s.send("described", 4, describeConfigs(true, false, groupResource(g)))
	s.send("described in part", 4, describeConfigs(
		true, false, groupResource(g, "consumer.heartbeat.interval.ms", "consumer.session.timeout.ms", "nonsense"),
	))
	s.send("described without synonyms", 1,
		describeConfigs(false, false, groupResource(g, "consumer.heartbeat.interval.ms")))
	s.send("described without a name", 4, describeConfigs(true, false, groupResource("")))
	set("longer session", configOp(opSet, "consumer.session.timeout.ms", "50000"))
	set("no assignment interval", configOp(opSet, "consumer.assignment.interval.ms", "0"))
	for _, bad := range [][2]string{
		{"consumer.heartbeat.interval.ms", "4999"}, {"consumer.heartbeat.interval.ms", "15001"},
		{"consumer.heartbeat.interval.ms", "x"},
		{"consumer.heartbeat.interval.ms", "0"}, {"consumer.session.timeout.ms", "44999"},
		{"consumer.session.timeout.ms", "60001"},
		{"consumer.session.timeout.ms", "-1"}, {"consumer.assignment.interval.ms", "15001"},
		{"consumer.assignment.interval.ms", "-1"},
		{"nonsense", "1"}, {"retention.ms", "1"}, {"group.consumer.session.timeout.ms", "50000"},
		{"share.heartbeat.interval.ms", "1"}, {"share.session.timeout.ms", "60001"},
		{"share.auto.offset.reset", "never"},
		{"streams.num.standby.replicas", "3"}, {"streams.session.timeout.ms", "1"},
	} {
		set("bad "+bad[0]+"="+bad[1], configOp(opSet, bad[0], bad[1]))
	}
	set("append", configOp(opAppend, "consumer.session.timeout.ms", "1"))
	set("null", configOp(opSet, "consumer.session.timeout.ms", nil))
	set("one good and one bad", configOp(opSet, "consumer.session.timeout.ms", "55000"),
		configOp(opSet, "consumer.heartbeat.interval.ms", "1"))
	set("delete", configOp(opDelete, "consumer.heartbeat.interval.ms", nil))
	set("delete what is not set", configOp(opDelete, "consumer.heartbeat.interval.ms", nil))
	s.send("no group name", 1, incrementalAlterConfigs(
		kmsg.ConfigResourceTypeGroupConfig, "", configOp(opSet, "consumer.session.timeout.ms", "50000"),
	))
	s.await("the default heartbeat interval", func() bool {
		return s.sendUnrecorded(
			1, consumerHeartbeat(g, "m", e),
		).(*kmsg.ConsumerGroupHeartbeatResponse).HeartbeatIntervalMillis == 5000
	})
	s.send("described after", 4, describeConfigs(
		true, false, groupResource(g, "consumer.heartbeat.interval.ms", "consumer.session.timeout.ms"),
	))
	s.send("altered whole", 2,
		alterConfigs(kmsg.ConfigResourceTypeGroupConfig, g, "consumer.session.timeout.ms", "46000"))
	s.send("altered whole, bad", 2,
		alterConfigs(kmsg.ConfigResourceTypeGroupConfig, g, "consumer.session.timeout.ms", "46"))
	validate := incrementalAlterConfigs(
		kmsg.ConfigResourceTypeGroupConfig,
		s.scopedName("other"),
		configOp(opSet, "consumer.session.timeout.ms", "50000"),
	)
	validate.ValidateOnly = true
	s.send("only validated", 1, validate)
	s.send("described, other", 4, describeConfigs(
		true, false, groupResource(s.scopedName("other"), "consumer.session.timeout.ms"),
	))
}
