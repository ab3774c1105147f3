package mixed

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/prereq"
)

const streamsGroup = "app"

// The coordinator moves to the other implementation after every heartbeat, including those in the
// middle of a revocation. Both must describe the same group, and neither may fence a member.
func TestStreamsGroupMovesBetweenImplementations(t *testing.T) {
	prereq.Need(t, prereq.Kafka, prereq.Langs)
	c := startCluster(t, miniKafka)
	c.createTopic(c.nodes[0], "in", "1", []int32{1, 2}, []int32{1, 2}, []int32{1, 2}, []int32{1, 2})
	c.configureStreamsGroup()
	require.Eventually(t, func() bool { return c.admin.FindGroupCoordinators(t.Context(), streamsGroup).Ok() },
		waitTimeout, 100*time.Millisecond)
	for first := range c.nodes { // Each implementation creates the group once.
		turn := first
		c.moveLeaders(offsetsTopic, c.nodes[turn])
		step := func(member *kmsg.StreamsGroupHeartbeatRequest) *kmsg.StreamsGroupDescribeResponseGroup {
			c.sendStreamsHeartbeat(c.nodes[turn%2], member)
			before := c.describeStreamsGroup(c.nodes[turn%2])
			turn++
			c.moveLeaders(offsetsTopic, c.nodes[turn%2])
			// After loading, Apache Kafka may describe an earlier state until the next write to the
			// partition. The group "a" shares the partition of "app".
			require.EventuallyWithT(t, func(t *assert.CollectT) {
				offsets := kadm.Offsets{}
				offsets.AddOffset("in", 0, 0, -1)
				assert.NoError(t, c.admin.CommitAllOffsets(c.t.Context(), "a", offsets))
				assert.Equal(t, before, c.describeStreamsGroup(c.nodes[turn%2]))
			}, waitTimeout, 20*time.Millisecond, "after the move to %s", c.nodes[turn%2].Implementation)
			return before
		}
		var members []*kmsg.StreamsGroupHeartbeatRequest
		for len(members) < 3 {
			members = append(members, newStreamsMember(fmt.Sprint("member-", len(members))))
			g := step(members[len(members)-1])
			for i := 0; !hasConverged(g); i++ {
				require.Less(t, i, 60, "the group did not converge: %+v", g)
				g = step(members[i%len(members)])
			}
			var active, standby int
			for _, m := range g.Members {
				active = active + countTasks(m.Assignment.ActiveTasks)
				standby = standby + countTasks(m.Assignment.StandbyTasks)
			}
			require.Equal(t, [2]int{8, 4 * min(1, len(members)-1)}, [2]int{active, standby})
		}
		for _, member := range members {
			member.MemberEpoch = -1
			step(member)
		}
		deleted, err := c.admin.DeleteGroup(t.Context(), streamsGroup)
		require.NoError(t, err)
		require.NoError(t, deleted.Err)
		t.Logf("created by %s: %d coordinator moves", c.nodes[first].Implementation, turn-first)
	}
}

// hasConverged reports whether every member has its target assignment. The group never becomes
// Stable, because the two implementations hash topic metadata differently, so that each move starts
// a new group epoch.
func hasConverged(g *kmsg.StreamsGroupDescribeResponseGroup) bool {
	return g.State != "NotReady" && g.Epoch == g.AssignmentEpoch &&
		!slices.ContainsFunc(g.Members, func(m kmsg.StreamsGroupDescribeResponseGroupMember) bool {
			return !assert.ObjectsAreEqual(m.Assignment, m.TargetAssignment)
		})
}

func countTasks(tasks []kmsg.TaskIDs) (n int) {
	for _, t := range tasks {
		n += len(t.Partitions)
	}
	return n
}

func (c *cluster) configureStreamsGroup() {
	c.t.Helper()
	resource := kmsg.IncrementalAlterConfigsRequestResource{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: streamsGroup,
	}
	for key, value := range map[string]string{
		"streams.num.standby.replicas": "1", "streams.initial.rebalance.delay.ms": "0", "streams.assignment.interval.ms": "0",
	} {
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{
			Name:  key,
			Value: &value,
		})
	}
	resp := c.sendRequest(c.nodes[0],
		&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{
			resource,
		}})
	require.Zero(c.t, resp.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode)
}

// newStreamsMember returns the first heartbeat of a member that is alone in its process.
func newStreamsMember(id string) *kmsg.StreamsGroupHeartbeatRequest {
	none := []kmsg.TaskIDs{}
	return &kmsg.StreamsGroupHeartbeatRequest{
		Group:                  streamsGroup,
		MemberID:               id,
		InstanceID:             &id,
		RackID:                 new("rack"),
		ProcessID:              &id,
		RebalanceTimeoutMillis: 300_000,
		ClientTags:             []kmsg.StreamsGroupHeartbeatRequestClientTag{{Key: "zone", Value: "a"}},
		ActiveTasks:            none,
		StandbyTasks:           none,
		WarmupTasks:            none,
		UserEndpoint:           &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: id, Port: 40_000},
		Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{
			Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
				{SubtopologyID: "0", SourceTopics: []string{"in"}, RepartitionSinkTopics: []string{"app-repartition"}},
				{
					SubtopologyID: "1", RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: "app-repartition"}},
					StateChangelogTopics: []kmsg.TopicInfo{{
						Topic:   "app-changelog",
						Configs: []kmsg.TopicInfoConfig{{Key: "cleanup.policy", Value: "compact"}},
					}},
					CopartitionGroups: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup{{
						RepartitionSourceTopics: []int16{
							0,
						},
					}},
				},
			},
		},
	}
}

// sendStreamsHeartbeat sends req, and updates it to the member's next heartbeat.
func (c *cluster) sendStreamsHeartbeat(n *node, req *kmsg.StreamsGroupHeartbeatRequest) {
	c.t.Helper()
	var resp *kmsg.StreamsGroupHeartbeatResponse
	require.Eventually(c.t, func() bool {
		resp = c.sendRequest(n, req).(*kmsg.StreamsGroupHeartbeatResponse)
		return !kerr.IsRetriable(kerr.ErrorForCode(resp.ErrorCode))
	}, waitTimeout, 20*time.Millisecond)
	require.NoError(c.t, kerr.ErrorForCode(resp.ErrorCode), "heartbeat of %s to %s", req.MemberID, n.Implementation)
	if req.MemberEpoch, req.Topology = resp.MemberEpoch, nil; resp.ActiveTasks != nil {
		req.ActiveTasks, req.StandbyTasks = resp.ActiveTasks, resp.StandbyTasks
	}
}

// describeStreamsGroup returns the group's persistent state in a canonical order. It omits the
// partition counts of internal topics, which depend on when a broker learns of the topics.
func (c *cluster) describeStreamsGroup(n *node) (g *kmsg.StreamsGroupDescribeResponseGroup) {
	c.t.Helper()
	require.EventuallyWithT(c.t, func(t *assert.CollectT) {
		g = &c.sendRequest(n, &kmsg.StreamsGroupDescribeRequest{Groups: []string{
			streamsGroup,
		}}).(*kmsg.StreamsGroupDescribeResponse).Groups[0]
		assert.NoError(t, kerr.ErrorForCode(g.ErrorCode))
	}, waitTimeout, 20*time.Millisecond)
	sortByText(g.Members)
	for i := range g.Members {
		for _, a := range []kmsg.StreamsAssignment{g.Members[i].Assignment, g.Members[i].TargetAssignment} {
			sortByText(a.ActiveTasks)
			sortByText(a.StandbyTasks)
		}
	}
	sortByText(g.Topology.Subtopologies)
	for _, s := range g.Topology.Subtopologies {
		for _, topics := range [][]kmsg.TopicInfo{s.RepartitionSourceTopics, s.StateChangelogTopics} {
			for i := range topics {
				topics[i].NumPartitions = 0
			}
		}
	}
	return g
}

// sortByText sorts structs whose first field is a unique ID.
func sortByText[T any](list []T) {
	slices.SortFunc(list, func(a, b T) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
}
