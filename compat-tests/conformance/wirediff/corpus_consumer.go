package wirediff

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// consumerHeartbeat returns a ConsumerGroupHeartbeat request whose optional fields default to
// "unchanged".
func consumerHeartbeat(
	group, member string, epoch int32, modify ...func(*kmsg.ConsumerGroupHeartbeatRequest),
) *kmsg.ConsumerGroupHeartbeatRequest {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group = group
	req.MemberID = member
	req.MemberEpoch = epoch
	req.RebalanceTimeoutMillis = -1
	req.SubscribedTopicNames, req.Topics = nil, nil
	for _, c := range modify {
		c(req)
	}
	return req
}

// consumerJoin returns a ConsumerGroupHeartbeat request that joins the group and subscribes to
// topics.
func consumerJoin(
	group, member string, topics []string, modify ...func(*kmsg.ConsumerGroupHeartbeatRequest),
) *kmsg.ConsumerGroupHeartbeatRequest {
	return consumerHeartbeat(group, member, 0, append([]func(*kmsg.ConsumerGroupHeartbeatRequest){
		withTopics(topics...), withRebalanceTimeout(300_000), withOwnedPartitions(nil),
	}, modify...)...)
}

func withTopics(topics ...string) func(*kmsg.ConsumerGroupHeartbeatRequest) {
	return func(req *kmsg.ConsumerGroupHeartbeatRequest) {
		req.SubscribedTopicNames = append([]string{}, topics...)
	}
}

func withRebalanceTimeout(ms int32) func(*kmsg.ConsumerGroupHeartbeatRequest) {
	return func(req *kmsg.ConsumerGroupHeartbeatRequest) { req.RebalanceTimeoutMillis = ms }
}

// withOwnedPartitions sets the member's owned partitions by topic ID. A nil map reports an empty
// assignment.
func withOwnedPartitions(owned map[[16]byte][]int32) func(*kmsg.ConsumerGroupHeartbeatRequest) {
	return func(req *kmsg.ConsumerGroupHeartbeatRequest) {
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for id, partitions := range owned {
			req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{
				TopicID:    id,
				Partitions: partitions,
			})
		}
	}
}

// withPartitions sets the member's owned partitions for a single topic.
func (s *script) withPartitions(topic string, partitions ...int32) func(*kmsg.ConsumerGroupHeartbeatRequest) {
	return withOwnedPartitions(map[[16]byte][]int32{s.topicID(topic): partitions})
}

func withInstanceID(id string) func(*kmsg.ConsumerGroupHeartbeatRequest) {
	return func(req *kmsg.ConsumerGroupHeartbeatRequest) { req.InstanceID = &id }
}

func withRack(id string) func(*kmsg.ConsumerGroupHeartbeatRequest) {
	return func(req *kmsg.ConsumerGroupHeartbeatRequest) { req.RackID = &id }
}

func withAssignor(name string) func(*kmsg.ConsumerGroupHeartbeatRequest) {
	return func(req *kmsg.ConsumerGroupHeartbeatRequest) { req.ServerAssignor = &name }
}

func withRegex(regex string) func(*kmsg.ConsumerGroupHeartbeatRequest) {
	return func(req *kmsg.ConsumerGroupHeartbeatRequest) { req.SubscribedTopicRegex = &regex }
}

// omitSubscribedTopics sets the subscribed topic names to null.
func omitSubscribedTopics(req *kmsg.ConsumerGroupHeartbeatRequest) { req.SubscribedTopicNames = nil }

// omitOwnedPartitions sets the owned partitions to null.
func omitOwnedPartitions(req *kmsg.ConsumerGroupHeartbeatRequest) { req.Topics = nil }

func describeConsumers(groups ...string) *kmsg.ConsumerGroupDescribeRequest {
	req := kmsg.NewPtrConsumerGroupDescribeRequest()
	req.Groups = groups
	return req
}

// sendHeartbeat sends and records a heartbeat and returns the member epoch from the response.
func (s *script) sendHeartbeat(step string, version int16, req *kmsg.ConsumerGroupHeartbeatRequest) int32 {
	return s.send(step, version, req).(*kmsg.ConsumerGroupHeartbeatResponse).MemberEpoch
}

// awaitCoordinatorTopics waits until the group's coordinator knows the topics, because Kafka's
// coordinator lags behind the broker's metadata. It creates and deletes the group, which must not
// exist yet.
func (s *script) awaitCoordinatorTopics(group string, topics ...string) {
	s.await("the coordinator of "+group+" to see its topics", func() bool {
		seen := s.sendUnrecorded(1, consumerJoin(group, "probe", topics)).(*kmsg.ConsumerGroupHeartbeatResponse)
		s.sendUnrecorded(1, consumerHeartbeat(group, "probe", -1))
		s.sendUnrecorded(2, deleteGroups(group))
		return seen.Assignment != nil && len(seen.Assignment.Topics) == len(topics)
	})
}

// consumerValidationScenario covers ConsumerGroupHeartbeat request validation and the order of the
// checks.
func consumerValidationScenario(s *script) {
	s.awaitCoordinator()
	t := []string{s.createTopic("t", 1)}
	g := s.scopedName("g")
	unknownGroup := s.scopedName("none")
	invalid := []struct {
		label string
		req   *kmsg.ConsumerGroupHeartbeatRequest
	}{
		{"no group id", consumerJoin("", "m", t)},
		{"no member id", consumerJoin(g, "", t)},
		{"no member id with an epoch", consumerHeartbeat(g, "", 1)},
		{"no member id and leaving", consumerHeartbeat(g, "", -1)},
		{"blank member id", consumerHeartbeat(g, " ", 1)},
		{"no instance id", consumerJoin(g, "m", t, withInstanceID(""))},
		{"no rack id", consumerJoin(g, "m", t, withRack(""))},
		{"joining without a rebalance timeout", consumerJoin(g, "m", t, withRebalanceTimeout(-1))},
		{"rebalance timeout 0", consumerHeartbeat(g, "m", 5, withRebalanceTimeout(0))},
		{"joining without partitions", consumerJoin(g, "m", t, omitOwnedPartitions)},
		{"joining with partitions", consumerJoin(g, "m", t, s.withPartitions(t[0], 0))},
		{"joining without a subscription", consumerJoin(g, "m", t, omitSubscribedTopics)},
		{"static leave without an instance", consumerHeartbeat(g, "m", -2)},
		{"epoch -3", consumerHeartbeat(g, "m", -3)},
		{"unknown assignor", consumerJoin(g, "m", t, withAssignor("sticky"))},
		{"unknown assignor without joining", consumerHeartbeat(g, "m", 3, withAssignor("sticky"))},
		{"no assignor", consumerJoin(g, "m", t, withAssignor(""))},
		{"no group", consumerHeartbeat(unknownGroup, "m", 1)},
		{"no group to leave", consumerHeartbeat(unknownGroup, "m", -1)},
		{"no group to leave for a while", consumerHeartbeat(unknownGroup, "m", -2, withInstanceID("i"))},
		{"topic that cannot be", consumerJoin(s.scopedName("odd"), "m", []string{"a b", ""})},
		// Requests with two errors reveal which check runs first.
		{"group id and member id", consumerHeartbeat("", "", 1)},
		{"member id and instance", consumerJoin(g, "", t, withInstanceID(""))},
		{"instance and rack", consumerJoin(g, "m", t, withInstanceID(""), withRack(""))},
		{"rack and timeout", consumerJoin(g, "m", t, withRack(""), withRebalanceTimeout(-1))},
		{"timeout and partitions", consumerJoin(g, "m", t, withRebalanceTimeout(-1), omitOwnedPartitions)},
		{"partitions and subscription", consumerJoin(g, "m", t, omitOwnedPartitions, omitSubscribedTopics)},
		{"subscription and assignor", consumerJoin(g, "m", t, omitSubscribedTopics, withAssignor("sticky"))},
		{"assignor and no group", consumerHeartbeat(unknownGroup, "m", 1, withAssignor("sticky"))},
		{"static leave and rack", consumerHeartbeat(g, "m", -2, withRack(""))},
		{"epoch and rack", consumerHeartbeat(g, "m", -3, withRack(""))},
		{"epoch and assignor", consumerHeartbeat(g, "m", -3, withAssignor("sticky"))},
		{"leaving with an unknown assignor", consumerHeartbeat(unknownGroup, "m", -1, withAssignor("sticky"))},
	}
	for _, w := range invalid {
		s.sendVersions(w.label, 0, 1, func(v int16) kmsg.Request {
			// In v0 the broker generates the member ID; see consumerLifecycleScenario.
			if w.label == "no member id" && v == 0 {
				return consumerHeartbeat(g, "", 7)
			}
			return w.req
		})
	}
	for _, regex := range []string{"[", "(?=x)", "a**", `\`, "(?P<n", "x{1001}"} {
		s.send(
			fmt.Sprintf("regex %q", regex),
			1,
			consumerJoin(s.scopedName("r"), "m", nil, omitSubscribedTopics, withRegex(regex)),
		)
	}
	s.send("bad regex and unknown assignor", 1, consumerJoin(g, "m", nil, withRegex("["), withAssignor("sticky")))
	s.send("bad regex without a group", 1, consumerHeartbeat(unknownGroup, "m", 1, withRegex("[")))
	s.sendVersions("describe what is not there", 0, 1, func(int16) kmsg.Request {
		return describeConsumers(unknownGroup, "", unknownGroup)
	})
	s.sendVersions("describe nothing", 0, 1, func(int16) kmsg.Request { return describeConsumers() })
	s.sendVersions("describe with operations", 0, 1, func(int16) kmsg.Request {
		req := describeConsumers(unknownGroup)
		req.IncludeAuthorizedOperations = true
		return req
	})
}

// consumerLifecycleScenario covers two members joining a KIP-848 group, each reconciliation step,
// leaving and group deletion.
func consumerLifecycleScenario(s *script) {
	s.awaitCoordinator()
	t := s.createTopic("t", 3)
	for v := range int16(2) {
		g := s.scopedName(fmt.Sprintf("g%d", v))
		s.awaitCoordinatorTopics(g, t)
		step := func(label string) string { return fmt.Sprintf("%s v%d", label, v) }
		describe := func(when string) { s.send(step("describe "+when), v, describeConsumers(g)) }
		e := s.sendHeartbeat(step("first joins"), v, consumerJoin(g, "a", []string{t}, withRack("r")))
		describe("one")
		s.sendHeartbeat(step("first says nothing new"), v, consumerHeartbeat(g, "a", e))
		s.sendHeartbeat(step("first says what it has"), v, consumerHeartbeat(g, "a", e, s.withPartitions(t, 0, 1, 2)))
		s.sendHeartbeat(step("first says all"), v, consumerHeartbeat(
			g, "a", e, s.withPartitions(t, 0, 1, 2), withTopics(t), withRebalanceTimeout(300_000),
		))
		s.sendHeartbeat(
			step("first says all and has less"),
			v,
			consumerHeartbeat(g, "a", e, s.withPartitions(t, 1), withTopics(t), withRebalanceTimeout(300_000)),
		)
		s.sendHeartbeat(step("first joins again"), v, consumerJoin(g, "a", []string{t}, withRack("r")))
		s.sendHeartbeat(step("first with an epoch ahead"), v, consumerHeartbeat(g, "a", e+1))
		s.sendHeartbeat(step("first with the epoch before"), v, consumerHeartbeat(g, "a", e-1))
		s.sendHeartbeat(
			step("first with the epoch before and what it has"),
			v,
			consumerHeartbeat(g, "a", e-1, s.withPartitions(t, 0, 1, 2)),
		)
		s.sendHeartbeat(
			step("first with the epoch before and something else"),
			v,
			consumerHeartbeat(g, "a", e-1, s.withPartitions(t, 7)),
		)
		s.sendHeartbeat(step("nobody with an epoch"), v, consumerHeartbeat(g, "x", e))
		s.sendHeartbeat(step("nobody leaves"), v, consumerHeartbeat(g, "x", -1))
		second := s.sendHeartbeat(step("second joins"), v, consumerJoin(g, "b", []string{t}))
		describe("two, nothing is given up")
		s.sendHeartbeat(step("second waits"), v, consumerHeartbeat(g, "b", second))
		s.sendHeartbeat(
			step("first is asked to give up"), v, consumerHeartbeat(g, "a", e, s.withPartitions(t, 0, 1, 2)),
		)
		describe("first is to give up")
		s.sendHeartbeat(step("first has not given up"), v, consumerHeartbeat(g, "a", e, s.withPartitions(t, 0, 1, 2)))
		s.sendHeartbeat(step("first says nothing of it"), v, consumerHeartbeat(g, "a", e))
		s.sendHeartbeat(step("second waits still"), v, consumerHeartbeat(g, "b", second))
		e = s.sendHeartbeat(step("first has given up"), v, consumerHeartbeat(g, "a", e, s.withPartitions(t, 0, 1)))
		describe("first has given up")
		s.sendHeartbeat(step("second gets its share"), v, consumerHeartbeat(g, "b", second))
		describe("all agree")
		s.sendHeartbeat(step("second has its share"), v, consumerHeartbeat(g, "b", second, s.withPartitions(t, 2)))
		s.sendHeartbeat(
			step("first with the epoch before giving up"), v, consumerHeartbeat(g, "a", e-1, s.withPartitions(t, 0, 1)),
		)
		s.sendHeartbeat(step("first changes nothing"), v, consumerHeartbeat(g, "a", e, withTopics(t)))
		s.sendHeartbeat(step("first changes its rack"), v, consumerHeartbeat(g, "a", e, withRack("q")))
		s.sendHeartbeat(step("first after its rack"), v, consumerHeartbeat(g, "a", e))
		describe("another rack")
		s.sendHeartbeat(step("second leaves"), v, consumerHeartbeat(g, "b", -1))
		describe("second has left")
		s.sendHeartbeat(step("second after it left"), v, consumerHeartbeat(g, "b", second))
		e = s.sendHeartbeat(step("first gets all"), v, consumerHeartbeat(g, "a", e))
		s.sendHeartbeat(step("first has all"), v, consumerHeartbeat(g, "a", e, s.withPartitions(t, 0, 1, 2)))
		e = s.sendHeartbeat(
			step("first subscribes to nothing"),
			v,
			consumerHeartbeat(g, "a", e, withTopics(), s.withPartitions(t, 0, 1, 2)),
		)
		e = s.sendHeartbeat(step("first gives up all"), v, consumerHeartbeat(g, "a", e, s.withPartitions(t)))
		describe("subscribed to nothing")
		e = s.sendHeartbeat(
			step("first subscribes to what is not there"),
			v,
			consumerHeartbeat(g, "a", e, withTopics(s.scopedName("none"))),
		)
		describe("subscribed to what is not there")
		s.sendHeartbeat(step("first says nothing"), v, consumerHeartbeat(g, "a", e))
		s.sendHeartbeat(step("first leaves"), v, consumerHeartbeat(g, "a", -1))
		describe("empty")
		s.sendHeartbeat(step("first leaves again"), v, consumerHeartbeat(g, "a", -1))
		s.sendHeartbeat(step("first joins the empty group"), v, consumerJoin(g, "a", []string{t}))
		s.sendHeartbeat(step("and leaves it"), v, consumerHeartbeat(g, "a", -1))
		s.send(step("delete"), min(v+2, 3), deleteGroups(g))
		describe("deleted")
	}
	s.awaitCoordinatorTopics(s.scopedName("given"), t)
	joinResp := s.send("a member id is given", 0,
		consumerJoin(s.scopedName("given"), "", []string{t})).(*kmsg.ConsumerGroupHeartbeatResponse)
	if joinResp.MemberID != nil {
		s.sendHeartbeat("member with the id given", 0,
			consumerHeartbeat(s.scopedName("given"), *joinResp.MemberID, joinResp.MemberEpoch))
	}
	s.send("describe with operations", 1, func() kmsg.Request {
		req := describeConsumers(s.scopedName("given"), s.scopedName("given"))
		req.IncludeAuthorizedOperations = true
		return req
	}())
}

// consumerStaticScenario covers static members that leave temporarily, rejoin, and are replaced or
// fenced.
func consumerStaticScenario(s *script) {
	s.awaitCoordinator()
	t := s.createTopic("t", 2)
	for v := range int16(2) {
		g := s.scopedName(fmt.Sprintf("g%d", v))
		s.awaitCoordinatorTopics(g, t)
		step := func(label string) string { return fmt.Sprintf("%s v%d", label, v) }
		i := withInstanceID("i")
		e := s.sendHeartbeat(step("join"), v, consumerJoin(g, "a", []string{t}, i))
		s.sendHeartbeat(step("other member while it is there"), v, consumerJoin(g, "b", []string{t}, i))
		s.sendHeartbeat(step("heartbeat of another member"), v, consumerHeartbeat(g, "b", e, i))
		s.sendHeartbeat(step("heartbeat of an unknown instance"), v, consumerHeartbeat(g, "a", e, withInstanceID("j")))
		s.sendHeartbeat(step("heartbeat without its instance"), v, consumerHeartbeat(g, "a", e))
		s.sendHeartbeat(
			step("unknown instance leaves for a while"), v, consumerHeartbeat(g, "a", -2, withInstanceID("j")),
		)
		s.sendHeartbeat(step("other member leaves for a while"), v, consumerHeartbeat(g, "b", -2, i))
		s.sendHeartbeat(step("leaves for a while"), v, consumerHeartbeat(g, "a", -2, i))
		s.send(step("describe away"), v, describeConsumers(g))
		s.sendHeartbeat(step("heartbeat while away"), v, consumerHeartbeat(g, "a", e, i))
		s.sendHeartbeat(step("leaves again"), v, consumerHeartbeat(g, "a", -2, i))
		e = s.sendHeartbeat(step("comes back as another"), v, consumerJoin(g, "b", []string{t}, i))
		s.send(step("describe back"), v, describeConsumers(g))
		s.sendHeartbeat(step("heartbeat of the old"), v, consumerHeartbeat(g, "a", e, i))
		s.sendHeartbeat(step("heartbeat of the new"), v, consumerHeartbeat(g, "b", e, i))
		s.sendHeartbeat(step("leaves for a while again"), v, consumerHeartbeat(g, "b", -2, i))
		s.sendHeartbeat(step("comes back as itself"), v, consumerJoin(g, "b", []string{t}, i))
		s.sendHeartbeat(step("leaves for the third time"), v, consumerHeartbeat(g, "b", -2, i))
		s.sendHeartbeat(step("another instance joins"), v, consumerJoin(g, "c", []string{t}, withInstanceID("k")))
		s.sendHeartbeat(
			step("comes back with another subscription"), v, consumerJoin(g, "d", []string{s.scopedName("none")}, i),
		)
		s.send(step("describe both"), v, describeConsumers(g))
		s.sendHeartbeat(step("leaves for good by another"), v, consumerHeartbeat(g, "c", -1, i))
		s.sendHeartbeat(step("leaves for good"), v, consumerHeartbeat(g, "d", -1, i))
		s.sendHeartbeat(
			step("leaves for good, unknown instance"), v, consumerHeartbeat(g, "c", -1, withInstanceID("z")),
		)
		s.sendHeartbeat(step("leaves for good without its instance"), v, consumerHeartbeat(g, "c", -1))
		s.send(step("describe after all left"), v, describeConsumers(g))
	}
}

// consumerAssignorsScenario covers server-side assignor selection and the resulting assignments.
func consumerAssignorsScenario(s *script) {
	s.awaitCoordinator()
	t := s.createTopic("t", 5)
	u := s.createTopic("u", 2)
	g := s.scopedName("range")
	s.awaitCoordinatorTopics(g, t, u)
	s.sendHeartbeat("first", 1, consumerJoin(g, "m2", []string{t, u}, withAssignor("range")))
	e := s.sendHeartbeat("second", 1, consumerJoin(g, "m1", []string{t, u}, withAssignor("range")))
	third := s.sendHeartbeat("third is static", 1,
		consumerJoin(g, "m3", []string{t}, withAssignor("range"), withInstanceID("a")))
	s.send("describe range", 1, describeConsumers(g))
	s.sendHeartbeat("second has nothing yet", 1, consumerHeartbeat(g, "m1", e, withOwnedPartitions(nil)))
	s.sendHeartbeat("second by its epoch before", 1, consumerHeartbeat(g, "m1", e))
	s.sendHeartbeat("third has nothing yet", 1, consumerHeartbeat(g, "m3", third, withOwnedPartitions(nil)))
	s.sendHeartbeat("third asks for uniform", 1, consumerHeartbeat(g, "m3", third, withAssignor("uniform")))
	s.send("describe two against one", 1, describeConsumers(g))
	e = s.sendHeartbeat("second says what it has", 1, consumerHeartbeat(g, "m1", e+1, withOwnedPartitions(nil)))
	s.sendHeartbeat("second asks for uniform", 1, consumerHeartbeat(g, "m1", e, withAssignor("uniform")))
	s.send("describe one against two", 1, describeConsumers(g))
	g = s.scopedName("copartitioned")
	a := s.createTopic("a", 4)
	b := s.createTopic("b", 4)
	s.awaitCoordinatorTopics(g, a, b)
	for _, m := range []string{"m3", "m1", "m2"} {
		s.sendHeartbeat("copartitioned "+m, 1, consumerJoin(g, m, []string{a, b}, withAssignor("range")))
	}
	s.send("describe copartitioned", 1, describeConsumers(g))
	g = s.scopedName("one")
	s.awaitCoordinatorTopics(g, a, b)
	s.sendHeartbeat("uniform of two topics", 1, consumerJoin(g, "m1", []string{a, b}))
	s.send("describe uniform", 1, describeConsumers(g))
}

// consumerRegexScenario covers regex subscriptions, which the coordinator resolves asynchronously.
func consumerRegexScenario(s *script) {
	s.awaitCoordinator()
	t := s.createTopic("t", 2)
	s.createTopic("tt", 1)
	u := s.createTopic("u", 1)
	g := s.scopedName("g")
	s.awaitCoordinatorTopics(g, t, u)
	s.sendUnrecorded(12, metadata("__consumer_offsets"))
	s.sendHeartbeat("no names and no pattern", 1,
		consumerJoin(s.scopedName("nothing"), "m", nil, omitSubscribedTopics, withRegex("")))
	s.sendHeartbeat("empty names", 1, consumerJoin(s.scopedName("names"), "m", nil))
	e := s.heartbeatUntilAssigned(consumerJoin(g, "m", nil, omitSubscribedTopics, withRegex(s.name+`\.t`)))
	s.send("describe a pattern", 1, describeConsumers(g))
	s.send("describe a pattern, older", 0, describeConsumers(g))
	s.sendHeartbeat("the same pattern", 1, consumerHeartbeat(g, "m", e, withRegex(s.name+`\.t`)))
	s.sendHeartbeat("names beside it", 1, consumerHeartbeat(g, "m", e, withTopics(u)))
	e = s.heartbeatUntilAssigned(consumerHeartbeat(g, "m", e+1))
	s.send("describe names and a pattern", 1, describeConsumers(g))
	s.sendHeartbeat("older version", 0, consumerHeartbeat(g, "m", e))
	e = s.sendHeartbeat("no pattern any more", 1, consumerHeartbeat(g, "m", e, withRegex("")))
	s.send("describe names alone", 1, describeConsumers(g))
	s.sendHeartbeat("bad pattern of a member", 1, consumerHeartbeat(g, "m", e, withRegex("(")))
	g = s.scopedName("internal")
	s.awaitCoordinatorTopics(g, t)
	s.heartbeatUntilAssigned(consumerJoin(g, "m", nil, omitSubscribedTopics, withRegex(`__consumer_offsets|`+t)))
	s.send("describe internal topics", 1, describeConsumers(g))
	g = s.scopedName("named")
	s.awaitCoordinatorTopics(g, t)
	s.sendHeartbeat("internal topic by name", 1, consumerJoin(g, "m", []string{"__consumer_offsets_x", t}))
}

// heartbeatUntilAssigned sends req and further unrecorded heartbeats until the member has an
// assignment. It returns the member epoch.
func (s *script) heartbeatUntilAssigned(req *kmsg.ConsumerGroupHeartbeatRequest) int32 {
	resp := s.sendUnrecorded(1, req).(*kmsg.ConsumerGroupHeartbeatResponse)
	if resp.ErrorCode != 0 {
		panic(setupFailure{fmt.Errorf("heartbeat of %s: error %d", req.Group, resp.ErrorCode)})
	}
	epoch := resp.MemberEpoch
	s.await("regex resolution in group "+req.Group, func() bool {
		resp = s.sendUnrecorded(
			1, consumerHeartbeat(req.Group, req.MemberID, epoch),
		).(*kmsg.ConsumerGroupHeartbeatResponse)
		epoch = resp.MemberEpoch
		g := s.sendUnrecorded(1, describeConsumers(req.Group)).(*kmsg.ConsumerGroupDescribeResponse).Groups[0]
		return g.State == "Stable" && len(g.Members) > 0 && len(g.Members[0].TargetAssignment.TopicPartitions) > 0
	})
	return epoch
}

// consumerTopicsScenario covers assignment updates when subscribed topics are created, expanded and
// deleted.
func consumerTopicsScenario(s *script) {
	s.awaitCoordinator()
	t := s.createTopic("t", 1)
	g := s.scopedName("g")
	late := s.scopedName("late")
	s.awaitCoordinatorTopics(g, t)
	e := s.sendHeartbeat("join", 1, consumerJoin(g, "m", []string{t, late}))
	awaitAssignment := func(partitions int) {
		s.await("the assignment", func() bool {
			resp := s.sendUnrecorded(1, consumerHeartbeat(g, "m", e)).(*kmsg.ConsumerGroupHeartbeatResponse)
			e = resp.MemberEpoch
			n := 0
			for _, t := range s.sendUnrecorded(
				1, describeConsumers(g),
			).(*kmsg.ConsumerGroupDescribeResponse).Groups[0].Members[0].Assignment.TopicPartitions {
				n += len(t.Partitions)
			}
			return n == partitions
		})
	}
	s.createTopic("late", 2)
	awaitAssignment(3)
	s.send("describe with the late topic", 1, describeConsumers(g))
	s.sendUnrecorded(3, createPartitions(newPartitions(t, 3)))
	s.awaitTopic(t, 3)
	awaitAssignment(5)
	s.send("describe grown", 1, describeConsumers(g))
	s.sendHeartbeat("heartbeat grown", 1, consumerHeartbeat(g, "m", e, withOwnedPartitions(map[[16]byte][]int32{
		s.topicID(t):    {0, 1, 2},
		s.topicID(late): {0, 1},
	})))
	s.sendUnrecorded(6, deleteTopics(late))
	s.awaitTopicDeleted(late)
	s.await("the deleted topic to be unassigned", func() bool {
		resp := s.sendUnrecorded(
			1, consumerHeartbeat(g, "m", e, s.withPartitions(t, 0, 1, 2)),
		).(*kmsg.ConsumerGroupHeartbeatResponse)
		e = resp.MemberEpoch
		return len(
			s.sendUnrecorded(
				1, describeConsumers(g),
			).(*kmsg.ConsumerGroupDescribeResponse).Groups[0].Members[0].TargetAssignment.TopicPartitions,
		) == 1
	})
	s.sendUnrecorded(1, consumerHeartbeat(g, "m", e, s.withPartitions(t, 0, 1, 2)))
	s.send("describe without it", 1, describeConsumers(g))
}

// consumerTimeoutScenario covers fencing a member that does not revoke its partitions within the
// rebalance timeout.
func consumerTimeoutScenario(s *script) {
	s.awaitCoordinator()
	t := s.createTopic("t", 2)
	g := s.scopedName("g")
	s.awaitCoordinatorTopics(g, t)
	e := s.sendHeartbeat("first joins", 1, consumerJoin(g, "a", []string{t}, withRebalanceTimeout(400)))
	second := s.sendHeartbeat("second joins", 1, consumerJoin(g, "b", []string{t}))
	s.sendHeartbeat("first is asked to give up", 1, consumerHeartbeat(g, "a", e, s.withPartitions(t, 0, 1)))
	s.await("the first member to be fenced", func() bool {
		return len(
			s.sendUnrecorded(1, describeConsumers(g)).(*kmsg.ConsumerGroupDescribeResponse).Groups[0].Members,
		) == 1
	})
	s.sendHeartbeat("first is out", 1, consumerHeartbeat(g, "a", e, s.withPartitions(t, 0, 1)))
	s.send("describe without the first", 1, describeConsumers(g))
	s.sendHeartbeat("second gets all", 1, consumerHeartbeat(g, "b", second))
}
