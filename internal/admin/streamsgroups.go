package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
)

// StreamsGroupType is the Type of a streams group (KIP-1071).
const StreamsGroupType = "streams"

// StreamsMember holds the fields that only members of streams groups have. Tasks are named as in
// Kafka Streams: "1_0" processes partition 0 of subtopology 1.
type StreamsMember struct {
	ProcessID    string   `json:"processId"` // Shared by the threads of one application instance.
	Endpoint     string   `json:"endpoint"`  // The application.server config, or empty.
	ActiveTasks  []string `json:"activeTasks"`
	StandbyTasks []string `json:"standbyTasks"` // Includes warm-up tasks.
}

type subtopology = kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology

// streamsTopology is a streams group's topology with the current state of its topics.
type streamsTopology struct {
	subtopologies []subtopology
	partitions    map[string]int32 // Partition counts of the topics that exist.
	brokerCount   int
}

func inputTopics(s *subtopology) []string {
	names := slices.Clone(s.SourceTopics)
	for _, t := range s.RepartitionSourceTopics {
		names = append(names, t.Topic)
	}
	return names
}

// fillStreamsMembers describes streams groups with one request per coordinator.
func (c *Cluster) fillStreamsMembers(ctx context.Context, groups map[string]*GroupDetail) error {
	described, err := c.describeStreamsGroups(ctx, groups)
	topics := map[string]bool{}
	for _, g := range described {
		for i := range g.Topology.Subtopologies {
			s := &g.Topology.Subtopologies[i]
			for _, name := range inputTopics(s) {
				topics[name] = true
			}
			for _, t := range s.StateChangelogTopics {
				topics[t.Topic] = true
			}
		}
	}
	var m kadm.Metadata
	if len(topics) > 0 { // kadm would describe all topics.
		var metadataErr error
		m, metadataErr = c.Metadata(ctx, slices.Collect(maps.Keys(topics))...)
		if metadataErr != nil {
			return metadataErr
		}
	}
	partitions := map[string]int32{}
	for name, t := range m.Topics {
		partitions[name] = int32(len(t.Partitions))
	}
	for _, g := range described {
		v := groups[g.Group]
		v.State, v.Assignor, v.MemberCount = g.State, *cmp.Or(g.AssignorName, new("")), len(g.Members)
		v.topology = &streamsTopology{g.Topology.Subtopologies, partitions, len(m.Brokers)}
		for i := range g.Members {
			v.Members = append(v.Members, v.topology.newMember(&g.Members[i]))
		}
	}
	return err
}

// describeStreamsGroups returns the groups that could be described, each with a non-nil topology,
// and the first error. franz-go does not route StreamsGroupDescribe to coordinators.
func (c *Cluster) describeStreamsGroups(
	ctx context.Context, groups map[string]*GroupDetail,
) (all []*kmsg.StreamsGroupDescribeResponseGroup, err error) {
	byCoordinator := map[int32][]string{}
	for name, g := range groups {
		byCoordinator[g.Coordinator] = append(byCoordinator[g.Coordinator], name)
	}
	for id, names := range byCoordinator {
		req := &kmsg.StreamsGroupDescribeRequest{Groups: names}
		resp, requestErr := kclient.Send(ctx, kclient.RetryingBroker(c.raw, id), req)
		err = cmp.Or(err, requestErr)
		if requestErr != nil {
			continue
		}
		for i := range resp.Groups {
			g := &resp.Groups[i]
			err = cmp.Or(err, kclient.ResponseError(g.ErrorCode, g.ErrorMessage))
			if g.ErrorCode == 0 && groups[g.Group] != nil {
				g.Topology = cmp.Or(g.Topology, &kmsg.StreamsGroupDescribeResponseGroupTopology{})
				all = append(all, g)
			}
		}
	}
	return all, err
}

func (t *streamsTopology) newMember(m *kmsg.StreamsGroupDescribeResponseGroupMember) Member {
	member := Member{
		ID:              m.MemberID,
		GroupInstanceID: m.InstanceID,
		ClientID:        m.ClientID,
		Host:            m.ClientHost,
		Partitions:      t.inputPartitions(m.Assignment.ActiveTasks),
		Target:          t.inputPartitions(m.TargetAssignment.ActiveTasks),
		Streams: &StreamsMember{
			ProcessID: m.ProcessID, ActiveTasks: taskNames(m.Assignment.ActiveTasks),
			StandbyTasks: taskNames(slices.Concat(m.Assignment.StandbyTasks, m.Assignment.WarmupTasks)),
		},
	}
	if slices.EqualFunc(member.Partitions, member.Target, samePartitions) {
		member.Target = nil
	}
	if e := m.UserEndpoint; e != nil {
		member.Streams.Endpoint = fmt.Sprintf("%s:%d", e.Host, e.Port)
	}
	return member
}

func taskNames(tasks []kmsg.TaskIDs) []string {
	names := []string{}
	for _, t := range tasks {
		for _, p := range t.Partitions {
			names = append(names, fmt.Sprintf("%s_%d", t.SubtopologyID, p))
		}
	}
	return names
}

// inputPartitions returns the existing partitions that the tasks read.
func (t *streamsTopology) inputPartitions(tasks []kmsg.TaskIDs) []TopicPartitions {
	set := kadm.TopicsSet{}
	for _, ids := range tasks {
		i := slices.IndexFunc(t.subtopologies, func(s subtopology) bool { return s.SubtopologyID == ids.SubtopologyID })
		if i < 0 {
			continue
		}
		for _, topic := range inputTopics(&t.subtopologies[i]) {
			for _, p := range ids.Partitions {
				if p < t.partitions[topic] {
					set.Add(topic, p)
				}
			}
		}
	}
	return sortedTopicPartitions(set)
}

// diagnoseNotReady explains the state NotReady. StreamsGroupDescribe carries neither the status that
// members receive nor the copartition groups, so the cause is derived from the topics.
func (t *streamsTopology) diagnoseNotReady() Finding {
	const problem = "The group is NotReady and processes nothing: "
	var sources, internal, uneven []string
	var replicationFactor int16
	for i := range t.subtopologies {
		s := &t.subtopologies[i]
		sources = append(sources, slices.DeleteFunc(slices.Clone(s.SourceTopics), func(name string) bool {
			return t.partitions[name] > 0
		})...)
		for _, topic := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
			if t.partitions[topic.Topic] == 0 {
				internal = append(internal, topic.Topic)
				replicationFactor = max(replicationFactor, topic.ReplicationFactor)
			}
		}
		if counts := t.unevenPartitionCounts(s); counts != nil {
			uneven = append(uneven, "subtopology "+humanize.Name(s.SubtopologyID)+" has "+joinFirst(counts, maxListed))
		}
	}
	const partitionRemedy = "Give joined topics equal partition counts. After adding partitions to a source topic, stop the application and reset it."
	const createRemedy = "Grant the application CREATE on these topics. Its log has the broker's error."
	slices.Sort(uneven)
	missing := "Missing internal topics: " + joinFirstTen(internal) + "."
	counts := "Partition counts differ: " + joinFirst(uneven, maxListed) + "."
	switch {
	case len(sources) > 0:
		return Finding{
			Problem: problem + "source topics are missing",
			Cause:   "Missing source topics: " + joinFirstTen(sources) + ".",
			Remedy:  "Create the topics. Kafka Streams stops if they are still missing after two heartbeat intervals.",
		}
	case int(replicationFactor) > t.brokerCount:
		return Finding{
			Problem: problem + "internal topics cannot be created",
			Cause: fmt.Sprintf("%s Their replication factor is %d, but the number of live brokers is %d.",
				missing, replicationFactor, t.brokerCount),
			Remedy: "Start more brokers, or stop the application, delete the group and lower the application's replication.factor.",
		}
	case len(internal) > 0 && len(uneven) > 0: // Merged topics may differ, and joined topics may not.
		return Finding{
			Problem: problem + "topics are incorrectly partitioned or missing",
			Cause:   counts + " " + missing,
			Remedy:  partitionRemedy + " Otherwise: " + createRemedy,
		}
	case len(internal) > 0:
		return Finding{
			Problem: problem + "internal topics are missing",
			Cause:   missing,
			Remedy:  "The broker creates them within seconds. If this persists: " + createRemedy,
		}
	case len(uneven) > 0:
		return Finding{
			Problem: problem + "topics are incorrectly partitioned",
			Cause:   counts,
			Remedy:  partitionRemedy,
		}
	}
	return Finding{
		Problem: problem + "its topics do not match the topology",
		Cause:   "All topics exist. They have just been created, or a repartition topic has a different partition count than the topics that feed it.",
		Remedy:  "If this persists, the application's log names the topic. " + partitionRemedy,
	}
}

// unevenPartitionCounts lists the existing input and changelog topics of s with their partition
// counts. It returns nil if the counts are equal.
func (t *streamsTopology) unevenPartitionCounts(s *subtopology) (list []string) {
	counts := map[string]int32{}
	for _, name := range s.SourceTopics {
		counts[name] = t.partitions[name]
	}
	for _, topic := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
		counts[topic.Topic] = cmp.Or(t.partitions[topic.Topic], topic.NumPartitions)
	}
	distinct := map[int32]bool{}
	for name, n := range counts {
		if n > 0 {
			list = append(list, fmt.Sprintf("%s (%d)", humanize.Name(name), n))
			distinct[n] = true
		}
	}
	if len(distinct) < 2 {
		return nil
	}
	slices.Sort(list)
	return list
}

// maxListed is the number of topics or subtopologies that a finding names.
const maxListed = 10

func joinFirstTen(names []string) string {
	return ListNames(slices.Compact(slices.Sorted(slices.Values(names))), maxListed)
}
