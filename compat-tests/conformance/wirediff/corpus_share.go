package wirediff

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareHeartbeat returns a ShareGroupHeartbeat request. Without topics, the subscription is null,
// which means unchanged.
func shareHeartbeat(group, member string, epoch int32, topics ...string) *kmsg.ShareGroupHeartbeatRequest {
	return &kmsg.ShareGroupHeartbeatRequest{
		GroupID:              group,
		MemberID:             member,
		MemberEpoch:          epoch,
		SubscribedTopicNames: topics,
	}
}

// sendShareHeartbeat sends and records a heartbeat and returns the member epoch from the response.
func (s *script) sendShareHeartbeat(step string, req *kmsg.ShareGroupHeartbeatRequest) int32 {
	return s.send(step, 1, req).(*kmsg.ShareGroupHeartbeatResponse).MemberEpoch
}

func describeShareGroups(groups ...string) *kmsg.ShareGroupDescribeRequest {
	return &kmsg.ShareGroupDescribeRequest{GroupIDs: groups}
}

// describeShareOffsets returns a request for the given partitions, or for all initialized
// partitions if topic is empty.
func describeShareOffsets(group, topic string, partitions ...int32) *kmsg.DescribeShareGroupOffsetsRequest {
	g := kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: group}
	if topic != "" {
		g.Topics = []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: topic, Partitions: partitions}}
	}
	return &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{g}}
}

func alterShareOffsets(group, topic string, offset int64, partitions ...int32) *kmsg.AlterShareGroupOffsetsRequest {
	t := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: topic}
	for _, p := range partitions {
		t.Partitions = append(t.Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{
			Partition:   p,
			StartOffset: offset,
		})
	}
	return &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{t}}
}

func deleteShareOffsets(group string, topics ...string) *kmsg.DeleteShareGroupOffsetsRequest {
	req := &kmsg.DeleteShareGroupOffsetsRequest{GroupID: group}
	for _, t := range topics {
		req.Topics = append(req.Topics, kmsg.DeleteShareGroupOffsetsRequestTopic{Topic: t})
	}
	return req
}

// prepareShareGroup returns the ID of a group that does not exist yet and whose coordinators know
// the topics. The group has no assignment interval, and the given configs, which alternate keys and
// values.
func (s *script) prepareShareGroup(name string, topics []string, configs ...string) string {
	group := s.scopedName(name)
	configs = append([]string{"share.assignment.interval.ms", "0"}, configs...)
	resp := s.sendUnrecorded(
		2, alterConfigs(kmsg.ConfigResourceTypeGroupConfig, group, configs...),
	).(*kmsg.AlterConfigsResponse)
	if code := resp.Resources[0].ErrorCode; code != 0 {
		panic(setupFailure{fmt.Errorf("failed to configure group %s: error code %d", group, code)})
	}
	// The broker applies metadata in order, so it knows the configs once it knows a later topic.
	marker := s.createTopic(name+"-configured", 1)
	s.awaitCoordinator()
	s.awaitCoordinatorTopics(group, append(topics, marker)...)
	s.awaitShareCoordinator(marker)
	return group
}

// awaitSharePartitions waits until the group has the given number of initialized partitions.
func (s *script) awaitSharePartitions(group string, want int) {
	s.await("the share partitions of "+group, func() bool {
		n := 0
		for _, t := range s.sendUnrecorded(
			0, describeShareOffsets(group, ""),
		).(*kmsg.DescribeShareGroupOffsetsResponse).Groups[0].Topics {
			n += len(t.Partitions)
		}
		return n == want
	})
}

// shareValidationScenario covers ShareGroupHeartbeat validation, and requests that name a group of
// another type.
func shareValidationScenario(s *script) {
	t := s.createTopic("t", 1)
	g := s.prepareShareGroup("g", []string{t})
	emptyRack := shareHeartbeat(g, "m", 0, t)
	emptyRack.RackID = kmsg.StringPtr("")
	s.send("no group id", 1, shareHeartbeat("", "m", 0, t))
	s.send("no member id", 1, shareHeartbeat(g, "", 0, t))
	s.send("blank member id", 1, shareHeartbeat(g, " ", 0, t))
	s.send("long member id", 1, shareHeartbeat(g, strings.Repeat("m", 37), 0, t))
	s.send("no rack id", 1, emptyRack)
	s.send("null subscription", 1, shareHeartbeat(g, "m", 0))
	s.send("empty subscription", 1, shareHeartbeat(g, "m", 0, []string{}...))
	s.send("epoch -2", 1, shareHeartbeat(g, "m", -2))
	s.send("unknown group", 1, shareHeartbeat(g, "m", 1))
	s.send("leave an unknown group", 1, shareHeartbeat(g, "m", -1))
	s.send("describe unknown groups", 1, describeShareGroups(g, ""))
	s.send("describe nothing", 1, describeShareGroups())

	classic := s.scopedName("classic")
	s.sendUnrecorded(9, offsetCommit(s, 9, classic, "", -1, t, 0, 5))
	s.send("join a classic group", 1, shareHeartbeat(classic, "m", 0, t))
	s.send("leave a classic group", 1, shareHeartbeat(classic, "m", -1))
	s.send("describe a classic group", 1, describeShareGroups(classic))
	s.send("describe offsets of a classic group", 1, describeShareOffsets(classic, ""))
	s.send("alter offsets of a classic group", 0, alterShareOffsets(classic, t, 0, 0))
	s.send("delete offsets of a classic group", 0, deleteShareOffsets(classic, t))

	s.sendUnrecorded(0, alterShareOffsets(g, t, 0, 0))
	s.send("classic join", 9, joinGroup(g, ""))
	s.send("classic heartbeat", 4, heartbeat(g, "m", 1))
	s.send("classic sync", 4, syncGroup(g, "m", 1))
	s.send("classic leave", 4, leaveGroup(g, "m"))
	s.sendVersions("classic describe", 5, 6, func(int16) kmsg.Request { return describeGroups(g) })
	s.send("consumer join", 1, consumerJoin(g, "m", []string{t}))
	s.send("consumer describe", 1, describeConsumers(g))
	s.sendVersions("offset commit", 8, 9, func(v int16) kmsg.Request { return offsetCommit(s, v, g, "", -1, t, 0, 5) })
	s.send("offset fetch", 9, offsetFetch(s, 9, g, t))
	s.send("offset fetch of all topics", 9, offsetFetchAll(g))
	s.send("offset delete", 0, offsetDelete(g, t, 0))
}

// shareLifecycleScenario covers joining, assignment, fencing, topic changes, leaving and deletion.
func shareLifecycleScenario(s *script) {
	t := s.createTopic("t", 1)
	other := s.createTopic("u", 2)
	g := s.prepareShareGroup("g", []string{t, other})
	join := shareHeartbeat(g, "a", 0, t)
	join.RackID = kmsg.StringPtr("rack")
	a := s.sendShareHeartbeat("initializing: first member joins", join)
	s.awaitSharePartitions(g, 1)
	a = s.sendShareHeartbeat("first assignment", shareHeartbeat(g, "a", a, t))
	s.send("steady heartbeat", 1, shareHeartbeat(g, "a", a))
	s.send("same subscription again", 1, shareHeartbeat(g, "a", a, t))
	s.send("previous epoch", 1, shareHeartbeat(g, "a", a-1))
	s.send("older epoch", 1, shareHeartbeat(g, "a", a-2))
	s.send("future epoch", 1, shareHeartbeat(g, "a", a+1))
	s.send("unknown member", 1, shareHeartbeat(g, "b", a))
	s.send("unknown member leaves", 1, shareHeartbeat(g, "b", -1))
	s.send("second member joins", 1, shareHeartbeat(g, "b", 0, t))
	s.send("first member follows", 1, shareHeartbeat(g, "a", a))
	a = s.sendShareHeartbeat("first member rejoins", shareHeartbeat(g, "a", 0, t))
	describe := describeShareGroups(g)
	describe.IncludeAuthorizedOperations = true
	s.send("describe", 1, describe)
	s.sendVersions("list", 0, 5, func(int16) kmsg.Request { return listGroups() })
	s.send("list share groups", 5, &kmsg.ListGroupsRequest{
		TypesFilter:  []string{"Share"},
		StatesFilter: []string{"stable"},
	})
	s.send("list consumer groups", 5, &kmsg.ListGroupsRequest{TypesFilter: []string{"consumer"}})
	s.send("alter offsets with members", 0, alterShareOffsets(g, t, 0, 0))
	s.send("delete offsets with members", 0, deleteShareOffsets(g, t))
	s.sendVersions("delete with members", 2, 3, func(int16) kmsg.Request { return deleteGroups(g) })
	s.send("second member leaves", 1, shareHeartbeat(g, "b", -1))

	a = s.sendShareHeartbeat("initializing: another topic",
		shareHeartbeat(g, "a", a, t, other, s.scopedName("missing")))
	s.awaitSharePartitions(g, 3)
	a = s.sendShareHeartbeat("both topics assigned", shareHeartbeat(g, "a", a))
	s.sendVersions("offsets before the first fetch", 0, 1, func(int16) kmsg.Request {
		return describeShareOffsets(g, "")
	})
	s.sendUnrecorded(3, createPartitions(newPartitions(t, 2)))
	s.await("the added partition", func() bool {
		resp := s.sendUnrecorded(1, shareHeartbeat(g, "a", a)).(*kmsg.ShareGroupHeartbeatResponse)
		previous := a
		a = resp.MemberEpoch
		return a != previous
	})
	s.awaitSharePartitions(g, 4)
	s.send("added partition assigned", 1, shareHeartbeat(g, "a", a))
	s.send("added partition starts at 0", 0, describeShareOffsets(g, t, 1))
	s.send("last member leaves", 1, shareHeartbeat(g, "a", -1))
	s.send("describe the empty group", 1, describeShareGroups(g))
	s.send("join an initialized group", 1, shareHeartbeat(g, "c", 0, other))
	s.send("leave again", 1, shareHeartbeat(g, "c", -1))
	s.send("delete", 2, deleteGroups(g))
	s.send("describe the deleted group", 1, describeShareGroups(g))
	s.send("offsets of the deleted group", 1, describeShareOffsets(g, t, 1))
}

// shareOffsetsScenario covers describing, altering and deleting the offsets of an empty group.
func shareOffsetsScenario(s *script) {
	t := s.createTopic("t", 2)
	unused := s.createTopic("unused", 1)
	missing := s.scopedName("missing")
	g := s.prepareShareGroup("g", []string{t, unused})
	s.appendBatches(t, newBatch("a", "b", "c", "d", "e"))
	s.sendVersions("unknown group", 0, 1, func(int16) kmsg.Request { return describeShareOffsets(g, t, 0) })
	s.send("unknown group, all topics", 1, describeShareOffsets(g, ""))
	s.send("no group id", 1, describeShareOffsets("", ""))
	s.send("no groups", 1, kmsg.NewPtrDescribeShareGroupOffsetsRequest())
	s.send("delete in an unknown group", 0, deleteShareOffsets(g, t))
	s.send("delete without a group id", 0, deleteShareOffsets("", t))
	s.send("alter without a group id", 0, alterShareOffsets("", t, 0, 0))
	s.send("alter creates the group", 0, alterShareOffsets(g, t, 2, 0))
	s.send("describe share groups", 1, describeShareGroups(g))
	s.sendVersions("all topics", 0, 1, func(int16) kmsg.Request { return describeShareOffsets(g, "") })
	s.send("uninitialized partition", 1, describeShareOffsets(g, t, 0, 1))
	s.send("unknown topic", 1, describeShareOffsets(g, missing, 0))
	s.send("alter beyond the log end", 0, alterShareOffsets(g, t, 7, 0, 1))
	s.send("offsets beyond the log end", 1, describeShareOffsets(g, t, 0, 1))
	s.send("alter an unknown partition", 0, alterShareOffsets(g, t, 1, 0, 9))
	s.send("alter an unknown topic", 0, alterShareOffsets(g, missing, 1, 0))
	s.send("offsets after partial failures", 1, describeShareOffsets(g, t, 0, 1))
	s.send("delete nothing", 0, deleteShareOffsets(g))
	s.send("delete", 0, deleteShareOffsets(g, t))
	s.send("delete again", 0, deleteShareOffsets(g, t, unused, missing))
	s.send("offsets after deletion", 1, describeShareOffsets(g, t, 0, 1))
	s.send("all topics after deletion", 1, describeShareOffsets(g, ""))
}
