package groupcoord

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/groupcoord/streams"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/testutil/testtier"
)

// hostileModel sends valid requests that follow no protocol to group "g": clients reuse each other's member
// and instance IDs, and report any partitions. The other models have only correct clients.
type hostileModel struct {
	*activityHarness
	rng     *rand.Rand
	hasLoss bool // The log has lost records.
}

func pick[T any](h *hostileModel, choices ...T) T { return choices[h.rng.IntN(len(choices))] }

// sender returns an existing or a new member ID, and usually that member's epoch and instance ID.
func (h *hostileModel) sender() (id string, epoch int32, instanceID *string) {
	ids := []string{"", "a", "b", "c"}
	if g := h.m.groups["g"]; g != nil {
		ids = append(ids, g.memberIDs()...)
		epoch = groupEpoch(g)
	}
	id = pick(h, ids...)
	if g := h.m.findConsumerGroup("g"); g != nil && g.members[id] != nil {
		epoch = g.members[id].epoch
	}
	if g := h.m.findStreamsGroup("g"); g != nil && g.members[id] != nil {
		epoch = g.members[id].current.Epoch
	}
	if h.rng.IntN(9) >= 4 {
		epoch = pick(h, epoch-1, joinGroupEpoch, joinGroupEpoch, leaveGroupEpoch, staticLeaveEpoch)
	}
	return id, epoch, pick(h, nil, nil, nil, new("i"), new("j"))
}

func (h *hostileModel) subscription() []string {
	return pick(h, []string{"t"}, []string{"u"}, []string{"t", "u"}, []string{"missing"})
}

func (h *hostileModel) classicRequest(from coordinator.Token) coordinator.Result {
	id, epoch, instanceID := h.sender()
	client := clientNamed(pick(h, "a", "b"))
	switch h.rng.IntN(8) {
	case 0:
		members := []kmsg.LeaveGroupRequestMember{{MemberID: id, InstanceID: instanceID}}
		return h.m.LeaveGroup(h.now, from, client, &kmsg.LeaveGroupRequest{Group: "g", Members: members})
	case 1:
		req := &kmsg.HeartbeatRequest{Group: "g", MemberID: id, InstanceID: instanceID, Generation: epoch}
		return h.m.Heartbeat(h.now, from, client, req)
	case 2, 3, 4:
		assignment := kmsg.ConsumerMemberAssignment{
			Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "u", Partitions: []int32{0, 0, h.rng.Int32N(9)}}},
		}
		req := &kmsg.SyncGroupRequest{Group: "g", MemberID: id, InstanceID: instanceID, Generation: epoch}
		for range 3 {
			other, _, _ := h.sender()
			req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{
				MemberID: other, MemberAssignment: assignment.AppendTo(nil),
			})
		}
		return h.m.SyncGroup(h.now, from, client, req)
	}
	req := &kmsg.JoinGroupRequest{
		Version: pick[int16](h, 3, 9), Group: "g", MemberID: id, InstanceID: instanceID,
		ProtocolType: consumerProtocolType, SessionTimeoutMillis: 45_000,
		RebalanceTimeoutMillis: pick[int32](h, 20_000, 20_000, 600_000, 0, -1),
	}
	for _, name := range pick(h, []string{"range"}, []string{"sticky", "range"}, []string{"sticky"}) {
		metadata := encodeSubscription(strings.Join(h.subscription(), ","), pick(h, "", "u:0", "u:1"))
		req.Protocols = append(req.Protocols, kmsg.JoinGroupRequestProtocol{Name: name, Metadata: metadata})
	}
	return h.m.JoinGroup(h.now, from, client, req)
}

func (h *hostileModel) consumerRequest(from coordinator.Token) coordinator.Result {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group = "g"
	req.MemberID, req.MemberEpoch, req.InstanceID = h.sender()
	req.RebalanceTimeoutMillis = 20_000
	req.SubscribedTopicNames = pick(h, nil, h.subscription())
	req.SubscribedTopicRegex = pick(h, nil, nil, new(""), new("u.*"))
	req.ServerAssignor = pick(h, nil, nil, new("range"), new("uniform"))
	u, _ := h.topics.ByName("u")
	owned := []kmsg.ConsumerGroupHeartbeatRequestTopic{{TopicID: u.ID, Partitions: []int32{0, h.rng.Int32N(4)}}}
	req.Topics = pick(h, nil, owned, owned[:0], owned[:0])
	if h.settings.CheckConsumerHeartbeat(req) != nil {
		return coordinator.Result{}
	}
	result := h.m.ConsumerGroupHeartbeat(h.now, from, clientNamed("a"), req, resolveRequestRegex(req, h.topics))
	result.Actions = nil // The regexes are not refreshed.
	return result
}

func (h *hostileModel) shareRequest(from coordinator.Token) coordinator.Result {
	req := &kmsg.ShareGroupHeartbeatRequest{GroupID: "g", SubscribedTopicNames: pick(h, nil, h.subscription())}
	req.MemberID, req.MemberEpoch, _ = h.sender()
	if CheckShareHeartbeat(req) != nil {
		return coordinator.Result{}
	}
	return h.m.ShareGroupHeartbeat(h.now, from, clientNamed("a"), req)
}

func (h *hostileModel) streamsRequest(from coordinator.Token) coordinator.Result {
	req := newStreamsJoin(pick(h, "p", "q", "r"))
	req.MemberID, req.MemberEpoch, req.InstanceID = h.sender()
	req.Topology.Subtopologies = []streams.Subtopology{{
		SubtopologyID: "0", SourceTopics: []string{"u"}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: "changelog"}},
	}}
	if req.MemberEpoch != joinGroupEpoch {
		req.Topology = nil
		req.ActiveTasks = pick(h, req.ActiveTasks, []kmsg.TaskIDs{{SubtopologyID: "0", Partitions: []int32{0, 1}}})
	}
	if CheckStreamsHeartbeat(req) != nil {
		return coordinator.Result{}
	}
	return h.m.StreamsGroupHeartbeat(h.now, from, clientNamed("a"), req)
}

// reload loads the log as it is, after compaction, or after it has lost a record or its end.
func (h *hostileModel) reload(mayLose bool) {
	switch i := h.rng.IntN(len(h.log) + 1); {
	case mayLose && i < len(h.log) && h.rng.IntN(2) == 0:
		h.log = slices.Delete(h.log, i, pick(h, i+1, len(h.log)))
		h.hasLoss = true
	case h.rng.IntN(2) == 0:
		latest := map[string]int{}
		for i, r := range h.log {
			latest[string(r.Key)] = i
		}
		var compacted []coordinator.Record
		for i, r := range h.log {
			if latest[string(r.Key)] == i {
				compacted = append(compacted, r)
			}
		}
		h.log = compacted
	}
	h.appendRecords(h.restart())
	if !h.hasLoss {
		require.Empty(h.t, h.m.checker.exempt, "a complete log must load consistently")
	}
}

func (h *hostileModel) step(requests []func(coordinator.Token) coordinator.Result, mayLose bool) {
	switch n := h.rng.IntN(100); {
	case n < 85:
		h.run(pick(h, requests...))
		if h.pending != nil {
			h.complete()
		}
	case n < 91:
		h.wait(pick(h, time.Second, 5*time.Second, 21*time.Second, 6*time.Minute))
	case n < 93:
		h.reload(mayLose)
	case n < 95:
		partitions := 2 + h.rng.Int32N(4)
		h.topics = newFakeTopics(h.topics.version+1, map[string]int32{"t": 1, "u": partitions, "changelog": partitions})
	case n < 96:
		h.disconnect(pick(h, "a", "b"))
	case n < 98:
		h.run(func(from coordinator.Token) coordinator.Result { return h.m.Rebalance(h.now, from, "g") })
	default:
		id, _, _ := h.sender()
		h.run(func(from coordinator.Token) coordinator.Result { return h.m.Evict(h.now, from, "g", id) })
	}
	h.m.checkInvariants() // Also without the tag "invariants".
}

func TestGroupInvariantsHoldForHostileClientsAndDamagedLogs(t *testing.T) {
	for seed := range (testtier.Sized[uint64]{Quick: 60, CI: 200, Endurance: 3000}).Get(t) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := &hostileModel{activityHarness: newActivityHarness(t), rng: rand.New(rand.NewPCG(seed, 0))}
			h.assignmentInterval = pick(h, 0, time.Second)
			h.disconnectTimeout = pick(h, 0, time.Second)
			h.settings.InitialRebalanceDelay = pick(h, 0, 3*time.Second)
			h.settings.MaxSize = pick(h, 3, 100)
			streamsConfig := h.settings.StreamsConfig("g")
			streamsConfig.StandbyReplicas = pick(h, 0, 1)
			streamsConfig.InitialRebalanceDelay = h.settings.InitialRebalanceDelay
			h.settings.StreamsConfig = func(string) config.StreamsGroupConfig { return streamsConfig }
			h.restart()
			requests := pick(h, [][]func(coordinator.Token) coordinator.Result{
				{h.classicRequest}, {h.consumerRequest}, {h.shareRequest}, {h.streamsRequest},
				{h.classicRequest, h.consumerRequest}, {h.classicRequest, h.classicRequest, h.streamsRequest},
			}...)
			for range 500 {
				h.step(requests, seed%2 == 0)
			}
		})
	}
}

func TestInvariantViolationPanics(t *testing.T) {
	h := newActivityHarness(t)
	h.consume("a", "u")
	h.consume("b", "u")
	h.m.checkInvariants()
	g := h.m.findConsumerGroup("g")
	b := g.cloneMember("b")
	b.assigned = g.members["a"].assigned
	g.putMember(b)
	require.PanicsWithValue(t,
		`invariant: consumer group "g" in state Reconciling at epoch 3: expected that no partition has two owners`,
		h.m.checkInvariants)
}
