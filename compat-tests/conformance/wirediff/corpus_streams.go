package wirediff

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type (
	streamsHeartbeat = kmsg.StreamsGroupHeartbeatRequest
	subtopology      = kmsg.StreamsGroupHeartbeatRequestTopologySubtopology
)

// streamsJoin returns the first heartbeat of a member that is alone in its process.
func streamsJoin(group, member string, subtopologies ...subtopology) *streamsHeartbeat {
	req := withTasks(nextStreamsHeartbeat(group, member, 0), nil, nil)
	req.RebalanceTimeoutMillis = 60_000
	req.ProcessID = new("process-" + member)
	req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: subtopologies}
	return req
}

func nextStreamsHeartbeat(group, member string, epoch int32) *streamsHeartbeat {
	return &streamsHeartbeat{Group: group, MemberID: member, MemberEpoch: epoch, RebalanceTimeoutMillis: -1}
}

// withTasks sets the owned tasks of subtopology 0.
func withTasks(req *streamsHeartbeat, active, standby []int32) *streamsHeartbeat {
	ids := func(partitions []int32) []kmsg.TaskIDs {
		if partitions == nil {
			return []kmsg.TaskIDs{}
		}
		return []kmsg.TaskIDs{{SubtopologyID: "0", Partitions: partitions}}
	}
	req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = ids(active), ids(standby), ids(nil)
	return req
}

func modified(req *streamsHeartbeat, modify func(*streamsHeartbeat)) *streamsHeartbeat {
	modify(req)
	return req
}

func reading(topics ...string) subtopology {
	return subtopology{SubtopologyID: "0", SourceTopics: topics}
}

func describeStreamsGroups(groups ...string) *kmsg.StreamsGroupDescribeRequest {
	return &kmsg.StreamsGroupDescribeRequest{Groups: groups}
}

// sendStreamsHeartbeat sends and records a heartbeat and returns the member epoch from the response.
func (s *script) sendStreamsHeartbeat(step string, req *streamsHeartbeat) int32 {
	return s.send(step, 1, req).(*kmsg.StreamsGroupHeartbeatResponse).MemberEpoch
}

// prepareStreamsGroup returns the ID of a group that does not exist yet and whose coordinator knows
// all existing topics. The group has no delays, and the given configs, which alternate keys and
// values and take precedence.
func (s *script) prepareStreamsGroup(name string, configs ...string) string {
	group := s.scopedName(name)
	values := map[string]string{
		"streams.assignment.interval.ms":     "0",
		"streams.initial.rebalance.delay.ms": "0",
		"streams.heartbeat.interval.ms":      "5000",
	}
	for i := 0; i < len(configs); i += 2 {
		values[configs[i]] = configs[i+1]
	}
	configs = nil
	for key, value := range values {
		configs = append(configs, key, value)
	}
	resp := s.sendUnrecorded(
		2, alterConfigs(kmsg.ConfigResourceTypeGroupConfig, group, configs...),
	).(*kmsg.AlterConfigsResponse)
	if code := resp.Resources[0].ErrorCode; code != 0 {
		panic(setupFailure{fmt.Errorf("failed to configure group %s: error code %d", group, code)})
	}
	s.syncCoordinator(group, name+"-configured")
	return group
}

// syncCoordinator waits until the coordinator of a group that does not exist has applied all earlier
// metadata changes. It creates the topic marker for that.
func (s *script) syncCoordinator(group, marker string) {
	s.awaitCoordinator()
	s.awaitCoordinatorTopics(group, s.createTopic(marker, 1))
}

// streamsValidationScenario covers StreamsGroupHeartbeat validation and invalid topologies.
func streamsValidationScenario(s *script) {
	t := s.createTopic("t", 1)
	g := s.prepareStreamsGroup("g")
	join := func(modify func(*streamsHeartbeat)) *streamsHeartbeat {
		return modified(streamsJoin(g, "m", reading(t)), modify)
	}
	internal := func(partitions int32) []kmsg.TopicInfo {
		return []kmsg.TopicInfo{{Topic: s.scopedName("r"), NumPartitions: partitions}}
	}
	for _, c := range []struct {
		step string
		req  *streamsHeartbeat
	}{
		{"no group id", streamsJoin("", "m", reading(t))},
		{"no member id", streamsJoin(g, "", reading(t))},
		{"no instance id", join(func(r *streamsHeartbeat) { r.InstanceID = new("") })},
		{"no rack id", join(func(r *streamsHeartbeat) { r.RackID = new("") })},
		{"no rebalance timeout", join(func(r *streamsHeartbeat) { r.RebalanceTimeoutMillis = -1 })},
		{"null active tasks", join(func(r *streamsHeartbeat) { r.ActiveTasks = nil })},
		{"standby tasks", withTasks(streamsJoin(g, "m", reading(t)), nil, []int32{0})},
		{"null warmup tasks", join(func(r *streamsHeartbeat) { r.WarmupTasks = nil })},
		{"no topology", join(func(r *streamsHeartbeat) { r.Topology = nil })},
		{"topology after joining", join(func(r *streamsHeartbeat) { r.MemberEpoch = 1 })},
		{
			"one null task list",
			modified(nextStreamsHeartbeat(g, "m", 1), func(r *streamsHeartbeat) { r.ActiveTasks = []kmsg.TaskIDs{} }),
		},
		{"epoch -2", nextStreamsHeartbeat(g, "m", -2)},
		{"epoch -3", nextStreamsHeartbeat(g, "m", -3)},
		{"unknown group", nextStreamsHeartbeat(g, "m", 1)},
		{"leave an unknown group", nextStreamsHeartbeat(g, "m", -1)},
		{"internal topic", streamsJoin(g, "m", reading("__consumer_offsets"))},
		{"invalid topic", streamsJoin(g, "m", reading("a b"))},
		{"regex", streamsJoin(g, "m", subtopology{SourceTopicRegex: []string{".*"}})},
		{
			"changelog with partitions",
			streamsJoin(g, "m", subtopology{SourceTopics: []string{t}, StateChangelogTopics: internal(1)}),
		},
		{"no source topics", streamsJoin(g, "m", reading())},
		{"repartition topic without a writer", streamsJoin(g, "m", subtopology{RepartitionSourceTopics: internal(0)})},
		{
			"loop",
			streamsJoin(g, "m", subtopology{
				RepartitionSourceTopics: internal(0),
				RepartitionSinkTopics:   []string{s.scopedName("r")},
			}),
		},
	} {
		s.send(c.step, 1, c.req)
	}
	s.sendVersions("describe unknown groups", 0, 1, func(int16) kmsg.Request { return describeStreamsGroups(g, "") })
	s.send("topology description", 0, &kmsg.StreamsGroupTopologyDescriptionUpdateRequest{Group: g, MemberID: "m"})
}

// streamsLifecycleScenario covers assignment, revocation, standby tasks, fencing, commits, leaving
// and deletion.
func streamsLifecycleScenario(s *script) {
	t := s.createTopic("t", 2)
	topology := reading(t)
	topology.StateChangelogTopics = []kmsg.TopicInfo{{Topic: s.createTopic("changelog", 2)}}
	g := s.prepareStreamsGroup("g", "streams.num.standby.replicas", "1")
	first := s.send("first member joins", 0,
		streamsJoin(g, "a", topology)).(*kmsg.StreamsGroupHeartbeatResponse).MemberEpoch
	s.send("steady heartbeat", 1, withTasks(nextStreamsHeartbeat(g, "a", first), []int32{0, 1}, nil))
	s.send("future epoch", 1, nextStreamsHeartbeat(g, "a", first+1))
	s.send("unknown member", 1, nextStreamsHeartbeat(g, "b", first))
	s.send("unknown task", 1, withTasks(nextStreamsHeartbeat(g, "a", first), []int32{2}, nil))
	s.send("unknown subtopology", 1, modified(withTasks(nextStreamsHeartbeat(g, "a", first), []int32{0}, nil),
		func(r *streamsHeartbeat) { r.ActiveTasks[0].SubtopologyID = "9" }))
	s.send("other topology", 1, streamsJoin(g, "b", reading(t)))
	b := s.sendStreamsHeartbeat("second member joins",
		modified(streamsJoin(g, "b", topology), func(r *streamsHeartbeat) {
			r.RackID = new("rack")
			r.ClientTags = []kmsg.StreamsGroupHeartbeatRequestClientTag{{Key: "zone", Value: "z"}}
			r.TaskOffsets = []kmsg.TaskOffset{{SubtopologyID: "0", Partition: 1, Offset: 7}}
		}))
	s.send("revocation", 1, nextStreamsHeartbeat(g, "a", first))
	s.send("tasks not reported", 1, nextStreamsHeartbeat(g, "a", first))
	s.send("lost response: tasks still owned", 1, withTasks(nextStreamsHeartbeat(g, "a", first), []int32{0, 1}, nil))
	s.send("second member waits", 1, nextStreamsHeartbeat(g, "b", b))
	s.send("describe while reconciling", 0, describeStreamsGroups(g))
	a := s.sendStreamsHeartbeat("tasks revoked", withTasks(nextStreamsHeartbeat(g, "a", first), []int32{0}, []int32{1}))
	s.send("lost response: previous epoch", 1, withTasks(nextStreamsHeartbeat(g, "a", first), []int32{0}, []int32{1}))
	s.send("previous epoch without tasks", 1, nextStreamsHeartbeat(g, "a", first))
	s.send("second member takes over", 1, nextStreamsHeartbeat(g, "b", b))
	s.send("describe", 1, &kmsg.StreamsGroupDescribeRequest{
		Groups:                      []string{g},
		IncludeAuthorizedOperations: true,
		IncludeTopologyDescription:  true,
	})
	s.send("list", 5, &kmsg.ListGroupsRequest{TypesFilter: []string{"streams"}})

	s.sendVersions("commit", 8, 9, func(v int16) kmsg.Request { return offsetCommit(s, v, g, "a", a, t, 0, 5) })
	s.send("commit a kept task with an old epoch", 9, offsetCommit(s, 9, g, "a", first, t, 0, 6))
	s.send("commit a revoked task with an old epoch", 9, offsetCommit(s, 9, g, "a", first, t, 1, 6))
	s.send("commit with a future epoch", 9, offsetCommit(s, 9, g, "a", a+1, t, 0, 7))
	s.send("commit without a member", 9, offsetCommit(s, 9, g, "", -1, t, 0, 7))
	s.send("offset fetch", 9, offsetFetch(s, 9, g, t))
	s.send("offset delete while subscribed", 0, offsetDelete(g, t, 0))
	s.send("delete with members", 2, &kmsg.DeleteGroupsRequest{Groups: []string{g}})

	s.send("leave and request shutdown", 1, modified(nextStreamsHeartbeat(g, "b", -1), func(r *streamsHeartbeat) {
		r.ShutdownApplication = true
	}))
	s.send("standby is promoted", 1, nextStreamsHeartbeat(g, "a", a))
	s.send("last member leaves", 1, nextStreamsHeartbeat(g, "a", -1))
	s.send("describe empty group", 1, describeStreamsGroups(g))
	s.send("offset delete", 0, offsetDelete(g, t, 0))
	s.send("delete", 2, &kmsg.DeleteGroupsRequest{Groups: []string{g}})
}

// streamsTopicsScenario covers the statuses and the creation of internal topics.
func streamsTopicsScenario(s *script) {
	two := s.createTopic("two", 2)
	three := s.createTopic("three", 3)
	leave := func(group string) { s.sendUnrecorded(1, nextStreamsHeartbeat(group, "m", -1)) }
	g := s.prepareStreamsGroup("missing", "streams.rack.aware.assignment.tags", "zone")
	epoch := s.sendStreamsHeartbeat("missing source topics",
		streamsJoin(g, "m", reading("m1", "m2", "m3", "m4", "m5", two)))
	s.send("no client tag status in v0", 0, nextStreamsHeartbeat(g, "m", epoch))
	s.send("describe while not ready", 1, describeStreamsGroups(g))
	s.send("list by state", 5, &kmsg.ListGroupsRequest{StatesFilter: []string{"not_ready"}})
	leave(g)

	g = s.prepareStreamsGroup("copartitioned", "streams.initial.rebalance.delay.ms", "60000")
	joined := reading(two, three)
	joined.CopartitionGroups = []kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup{{
		SourceTopics: []int16{
			0, 1,
		},
	}}
	s.send("delayed and not copartitioned", 1, streamsJoin(g, "m", joined))
	leave(g)

	g = s.prepareStreamsGroup("mismatch")
	stateful := reading(two)
	stateful.StateChangelogTopics = []kmsg.TopicInfo{{Topic: three}}
	s.send("changelog with other partition count", 1, streamsJoin(g, "m", stateful))
	leave(g)

	g, repartition, changelog := s.prepareStreamsGroup("internal"), s.scopedName("repartition"),
		s.scopedName("changelog")
	writer := subtopology{
		SubtopologyID:         "0",
		SourceTopics:          []string{three},
		RepartitionSinkTopics: []string{repartition},
	}
	reader := subtopology{
		SubtopologyID: "1", RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: repartition, ReplicationFactor: 1}},
		StateChangelogTopics: []kmsg.TopicInfo{{
			Topic:   changelog,
			Configs: []kmsg.TopicInfoConfig{{Key: "cleanup.policy", Value: "compact"}},
		}},
	}
	s.send("missing internal topics", 1, streamsJoin(g, "m", writer, reader))
	s.awaitTopic(repartition, 3)
	s.awaitTopic(changelog, 3)
	s.awaitConfig(changelog, "cleanup.policy", "compact")
	leave(g)

	g = s.prepareStreamsGroup("endpoint")
	epoch = s.sendStreamsHeartbeat("join with an endpoint",
		modified(streamsJoin(g, "m", writer, reader), func(r *streamsHeartbeat) {
			r.UserEndpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: "app", Port: 7}
			r.EndpointInformationEpoch = -1
		}))
	s.send("current endpoint epoch", 1, nextStreamsHeartbeat(g, "m", epoch))
	s.send("changed endpoint", 1, modified(nextStreamsHeartbeat(g, "m", epoch), func(r *streamsHeartbeat) {
		r.UserEndpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: "other", Port: 7}
	}))
	s.send("describe computed partition counts", 1, describeStreamsGroups(g))
	leave(g)
}

// streamsMigrationScenario covers static members and requests that name a group of another type.
func streamsMigrationScenario(s *script) {
	t := s.createTopic("t", 1)
	g := s.prepareStreamsGroup("g")
	static := func(req *streamsHeartbeat) *streamsHeartbeat {
		req.InstanceID = new("instance")
		if req.ProcessID != nil {
			req.ProcessID = new("process")
		}
		return req
	}
	s.sendUnrecorded(9, offsetCommit(s, 9, g, "", -1, t, 0, 5))
	s.send("describe a classic group", 1, describeStreamsGroups(g))
	s.send("heartbeat to a classic group", 1, nextStreamsHeartbeat(g, "a", 1))
	epoch := s.sendStreamsHeartbeat("replace an empty classic group", static(streamsJoin(g, "a", reading(t))))
	s.send("offsets are kept", 9, offsetFetch(s, 9, g, t))
	s.send("classic join with members", 9, joinGroup(g, ""))
	s.send("classic heartbeat", 4, heartbeat(g, "a", 1))
	s.send("consumer join", 1, consumerJoin(g, "m", []string{t}))
	s.send("instance id in use", 1, static(streamsJoin(g, "b", reading(t))))
	s.send("static leave", 1, static(nextStreamsHeartbeat(g, "a", -2)))
	s.send("static return", 1, static(streamsJoin(g, "b", reading(t))))
	s.send("replaced member", 1, static(nextStreamsHeartbeat(g, "a", epoch)))
	s.send("describe static member", 1, describeStreamsGroups(g))
	s.send("permanent leave", 1, static(nextStreamsHeartbeat(g, "b", -1)))
	s.send("unknown instance id", 1, static(nextStreamsHeartbeat(g, "b", epoch)))
	s.send("consumer join of an empty group", 1, consumerJoin(g, "m", []string{t}))
	s.send("classic join of an empty group", 9, joinGroup(g, ""))
}
