package groupcoord

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord/streams"
	"minikafka/internal/server/coordinator"
)

// inputPartitions returns the existing input partitions of the tasks, sorted. It skips the tasks of
// unknown subtopologies.
func (g *streamsGroup) inputPartitions(topics Topics, tasks ...streams.Tasks) (list []namedPartitions) {
	byTopic := map[string][]int32{}
	for _, set := range tasks {
		for _, ids := range set.IDs() {
			if g.topology == nil || g.topology.byID[ids.SubtopologyID] == nil {
				continue
			}
			for _, name := range streams.InputTopics(g.topology.byID[ids.SubtopologyID]) {
				// A topic with fewer partitions has none for the higher tasks (KAFKA-20885).
				info, _ := topics.ByName(name)
				existing, _ := slices.BinarySearch(ids.Partitions, info.Partitions)
				if existing > 0 {
					byTopic[name] = append(byTopic[name], ids.Partitions[:existing]...)
				}
			}
		}
	}

	for _, name := range slices.Sorted(maps.Keys(byTopic)) {
		slices.Sort(byTopic[name])
		list = append(list, namedPartitions{name, slices.Compact(byTopic[name])})
	}
	return list
}

// partitionsByEndpoint returns the routing table for interactive queries. Unlike in Kafka, missing
// topics are not an error.
func (g *streamsGroup) partitionsByEndpoint(
	topics Topics,
) []kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint {
	list := []kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint{}
	for _, id := range g.memberIDs() {
		endpoint := g.members[id].metadata.UserEndpoint
		assigned := g.members[id].current.Assigned
		if endpoint == nil {
			continue
		}

		entry := kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint{UserEndpoint: kmsg.Endpoint{
			Host: endpoint.Host,
			Port: endpoint.Port,
		}}
		for _, t := range g.inputPartitions(topics, assigned[streams.Active]) {
			entry.ActivePartitions = append(entry.ActivePartitions,
				kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointActivePartition{
					Topic:      t.topic,
					Partitions: t.partitions,
				})
		}

		for _, t := range g.inputPartitions(topics, assigned[streams.Standby], assigned[streams.Warmup]) {
			entry.StandbyPartitions = append(entry.StandbyPartitions,
				kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointStandbyPartition{
					Topic:      t.topic,
					Partitions: t.partitions,
				})
		}
		list = append(list, entry)
	}
	return list
}

// StreamsDescribeError returns a StreamsGroupDescribe response entry with the given error.
func StreamsDescribeError(group string, e *kerr.Error) kmsg.StreamsGroupDescribeResponseGroup {
	g := kmsg.NewStreamsGroupDescribeResponseGroup()
	g.Group = group
	g.ErrorCode = errorCode(e)
	return g
}

// StreamsDescribe replies with a []kmsg.StreamsGroupDescribeResponseGroup in the order of ids. The
// entries share read-only slices with the groups.
func (m *Machine) StreamsDescribe(now time.Time, from coordinator.Token, ids []string) coordinator.Result {
	return m.runEvent(now, func() { m.reply(from, convertAll(ids, m.describeStreamsGroup)) })
}

// describeStreamsGroup returns a group's StreamsGroupDescribe entry, or GROUP_ID_NOT_FOUND.
func (m *Machine) describeStreamsGroup(id string) kmsg.StreamsGroupDescribeResponseGroup {
	g := m.findStreamsGroup(id)
	if g == nil {
		resp := StreamsDescribeError(id, kerr.GroupIDNotFound)
		resp.ErrorMessage = new(m.groupNotFoundMessage(streamsGroupType, id))
		return resp
	}

	resp := StreamsDescribeError(id, nil)
	resp.State = g.stateName()
	resp.Epoch = g.metadata.Epoch
	resp.AssignmentEpoch = g.assignmentEpoch
	resp.AssignorName = new(streams.AssignorName)
	resp.Members = convertAll(g.memberIDs(), g.describeMember)
	if g.topology != nil {
		var counts map[string]int32
		if r, apiErr := m.resolveTopology(g, g.topology); apiErr == nil {
			counts = r.Partitions
		}
		resp.Topology = describeTopology(g.topology.Topology, counts)
	}
	return resp
}

// describeTopology returns the topology with the given partition counts, which may be nil.
func describeTopology(t *streams.Topology, counts map[string]int32) *kmsg.StreamsGroupDescribeResponseGroupTopology {
	internal := func(topics []kmsg.TopicInfo) []kmsg.TopicInfo {
		topics = convertAll(topics, func(t kmsg.TopicInfo) kmsg.TopicInfo {
			t.NumPartitions = cmp.Or(counts[t.Topic], t.NumPartitions)
			return t
		})
		slices.SortFunc(topics, func(a, b kmsg.TopicInfo) int { return cmp.Compare(a.Topic, b.Topic) })
		return topics
	}
	type subtopology = kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology
	return &kmsg.StreamsGroupDescribeResponseGroupTopology{
		Epoch: t.Epoch,
		Subtopologies: convertAll(t.Subtopologies, func(s streams.Subtopology) subtopology {
			return subtopology{
				SubtopologyID:           s.SubtopologyID,
				SourceTopics:            sortedUnique(s.SourceTopics),
				RepartitionSinkTopics:   sortedUnique(s.RepartitionSinkTopics),
				StateChangelogTopics:    internal(s.StateChangelogTopics),
				RepartitionSourceTopics: internal(s.RepartitionSourceTopics),
			}
		}),
	}
}

// describeMember returns the StreamsGroupDescribe entry of an existing member.
func (g *streamsGroup) describeMember(id string) kmsg.StreamsGroupDescribeResponseGroupMember {
	describe := func(a streams.Assignment) kmsg.StreamsAssignment {
		return kmsg.StreamsAssignment{
			ActiveTasks:  a[streams.Active].IDs(),
			StandbyTasks: a[streams.Standby].IDs(),
			WarmupTasks:  a[streams.Warmup].IDs(),
		}
	}
	member := g.members[id]
	v := &member.metadata
	entry := kmsg.StreamsGroupDescribeResponseGroupMember{
		MemberID:         id,
		MemberEpoch:      member.current.Epoch,
		InstanceID:       v.InstanceID,
		RackID:           v.RackID,
		ClientID:         v.ClientID,
		ClientHost:       v.ClientHost,
		TopologyEpoch:    v.TopologyEpoch,
		ProcessID:        v.ProcessID,
		TaskOffsets:      member.offsets,
		TaskEndOffsets:   member.endOffsets,
		Assignment:       describe(member.current.Assigned),
		TargetAssignment: describe(g.target[id]),
	}
	if e := v.UserEndpoint; e != nil {
		entry.UserEndpoint = &kmsg.StreamsGroupDescribeResponseGroupMemberUserEndpoint{Host: e.Host, Port: e.Port}
	}

	for _, tag := range v.ClientTags {
		entry.ClientTags = append(entry.ClientTags, kmsg.StreamsGroupDescribeResponseGroupMemberClientTag{
			Key:   tag.Key,
			Value: tag.Value,
		})
	}
	return entry
}
