package groupcoord

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/sharecoord"
	"minikafka/internal/testutil/testtier"
)

// shareHarness runs share group "g" and lets the test play the share coordinator.
type shareHarness struct {
	*machineHarness
	t       *testing.T
	pending *ShareStateAction
	replies map[coordinator.Token]any
	// warnings holds the messages of the logged warnings.
	warnings []string
}

func newShareHarness(t *testing.T, topics map[string]int32) *shareHarness {
	h := &shareHarness{machineHarness: newMachineHarness(), t: t, replies: map[coordinator.Token]any{}}
	h.topics = newFakeTopics(1, topics)
	h.settings.ShareConfig = func(string) config.ShareGroupConfig {
		c := config.New(nil).ShareGroup(nil)
		c.MaxSize = 3
		return c
	}
	h.restart()
	return h
}

// run applies one step and returns its token.
func (h *shareHarness) run(step func(coordinator.Token) coordinator.Result) coordinator.Token {
	h.token++
	result := step(h.token)
	h.appendRecords(result)
	for _, a := range result.Actions {
		h.pending = a.(*ShareStateAction)
	}
	for _, e := range result.Events {
		if e.Warning {
			h.warnings = append(h.warnings, e.Message)
		}
	}
	for _, r := range result.Replies {
		h.replies[r.Token] = r.Response
	}
	return h.token
}

func (h *shareHarness) heartbeat(member string, epoch int32, topics ...string) *kmsg.ShareGroupHeartbeatResponse {
	req := &kmsg.ShareGroupHeartbeatRequest{
		GroupID:              "g",
		MemberID:             member,
		MemberEpoch:          epoch,
		SubscribedTopicNames: topics,
	}
	return h.replies[h.run(func(t coordinator.Token) coordinator.Result {
		return h.m.ShareGroupHeartbeat(h.now, t, Client{}, req)
	})].(*kmsg.ShareGroupHeartbeatResponse)
}

// respond passes the responses to the pending action, and returns its requests.
func (h *shareHarness) respond(responses ...sharecoord.Response) []sharecoord.Request {
	a := h.pending
	require.NotNil(h.t, a)
	require.Len(h.t, a.Requests, len(responses))
	h.pending = nil
	h.run(func(t coordinator.Token) coordinator.Result { return h.m.CompleteShareState(h.now, t, a, responses) })
	return a.Requests
}

func noShareState() sharecoord.Response {
	return sharecoord.Response{State: sharecoord.Uninitialized()}
}

func shareStateAt(epoch int32, start int64) sharecoord.Response {
	return sharecoord.Response{State: sharecoord.State{StateEpoch: epoch, StartOffset: start}}
}

// complete responds to the pending operation, with the given errors for its first requests. A read
// that precedes the operation finds no state.
func (h *shareHarness) complete(errs ...*kerr.Error) []sharecoord.Request {
	require.NotNil(h.t, h.pending)
	if reads := h.pending.Requests; reads[0].Operation == sharecoord.ReadSummary {
		h.respond(slices.Repeat([]sharecoord.Response{noShareState()}, len(reads))...)
	}
	responses := make([]sharecoord.Response, len(h.pending.Requests))
	for i, e := range errs {
		responses[i] = sharecoord.ErrorResponse(e)
	}
	return h.respond(responses...)
}

func (h *shareHarness) deleteGroup() coordinator.Token {
	return h.run(func(t coordinator.Token) coordinator.Result { return h.m.Delete(h.now, t, []string{"g"}) })
}

// Kafka 4.4 retries at offset 0, which delivers old records to a group that starts at "latest".
func TestShareInitializationRetryKeepsOffsetReset(t *testing.T) {
	h := newShareHarness(t, map[string]int32{"t": 2})
	h.heartbeat("a", 0, "t")
	h.complete(kerr.CoordinatorNotAvailable)
	require.Empty(t, h.heartbeat("a", 0, "t").Assignment.TopicPartitions)
	require.Nil(t, h.pending, "the retry must wait for the backoff")
	h.now = h.now.Add(time.Second)
	h.heartbeat("a", 0, "t")
	h.restart() // Loses the second attempt.
	h.heartbeat("a", 0, "t")
	requests := h.complete()
	require.Len(t, requests, 2)
	for _, r := range requests {
		require.EqualValues(t, sharecoord.Unset, r.State.StartOffset)
	}
	require.Equal(t, []int32{0, 1}, h.heartbeat("a", 0, "t").Assignment.TopicPartitions[0].Partitions)

	h.topics = newFakeTopics(2, map[string]int32{"t": 3})
	h.heartbeat("a", 0, "t")
	added := h.complete()
	require.Len(t, added, 1)
	require.Zero(t, added[0].State.StartOffset)
}

// newVerifyingHarness returns a reloaded group with member "a" that is reading the state of its two partitions.
func newVerifyingHarness(t *testing.T) *shareHarness {
	h := newShareHarness(t, map[string]int32{"t": 2})
	h.heartbeat("a", 0, "t")
	h.complete()
	h.heartbeat("a", 0, "t")
	require.Nil(t, h.pending)
	h.restart()
	h.heartbeat("a", 0, "t")
	return h
}

func TestSharePartitionWithLostStateRestartsAtOffsetZero(t *testing.T) {
	h := newVerifyingHarness(t)
	h.respond(shareStateAt(2, 7), noShareState())
	require.Len(t, h.warnings, 1)
	requests := h.complete(kerr.CoordinatorNotAvailable)
	require.Len(t, requests, 1)
	require.Equal(t, h.m.findShareGroup("g").initializeRequest(topicIDFromName("t"), 1, 0), requests[0])

	h.now = h.now.Add(time.Second)
	h.heartbeat("a", 0, "t")
	h.respond(shareStateAt(2, 7), noShareState())
	require.Zero(t, h.complete()[0].State.StartOffset, "a retry must not apply share.auto.offset.reset")
	require.Equal(t, []int32{0, 1}, h.heartbeat("a", 0, "t").Assignment.TopicPartitions[0].Partitions)
}

func TestShareStateIsVerifiedOncePerLoad(t *testing.T) {
	h := newVerifyingHarness(t)
	for _, code := range []*kerr.Error{kerr.CoordinatorLoadInProgress, kerr.CoordinatorNotAvailable} {
		failed := sharecoord.ErrorResponse(code)
		failed.State = sharecoord.Uninitialized()
		h.respond(shareStateAt(2, 7), failed)
		require.Nil(t, h.pending, "an error must not be taken for a loss")
		h.heartbeat("a", 0, "t")
	}
	h.respond(shareStateAt(2, 7), shareStateAt(2, sharecoord.Unset))
	h.heartbeat("a", 0, "t")
	require.Nil(t, h.pending)
	require.Empty(t, h.warnings)

	h.topics.shareStateVersion++
	h.heartbeat("a", 0, "t")
	require.Len(t, h.complete(), 2)
}

func TestDeletedShareStateIsNotTakenForLost(t *testing.T) {
	for name, remove := range map[string]func(*shareHarness){
		"group": func(h *shareHarness) { h.deleteGroup() },
		"offsets": func(h *shareHarness) {
			h.run(func(t coordinator.Token) coordinator.Result {
				return h.m.DeleteShareOffsets(h.now, t, "g", []string{"t"})
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := newVerifyingHarness(t)
			read := h.pending
			h.heartbeat("a", -1)
			remove(h)
			require.Equal(t, sharecoord.Delete, h.complete()[0].Operation)
			h.pending = read
			h.respond(noShareState(), noShareState())
			require.Nil(t, h.pending)

			h.restart()
			h.heartbeat("a", 0, "t")
			require.EqualValues(t, sharecoord.Unset, h.complete()[0].State.StartOffset)
			require.Empty(t, h.warnings)
		})
	}
}

func TestShareGroupWithoutRecordOfItsStateSkipsNothing(t *testing.T) {
	for reset, want := range map[string]int64{"latest": 7, "earliest": 0, "by_duration:PT1H": 0} {
		h := newShareHarness(t, map[string]int32{"t": 2})
		h.settings.ShareConfig = func(string) config.ShareGroupConfig {
			return config.New(nil).ShareGroup(map[string]string{"share.auto.offset.reset": reset})
		}
		h.restart()
		h.heartbeat("a", 0, "t")
		h.respond(shareStateAt(9, 7), noShareState())
		requests := h.complete()
		require.Equal(t, want, requests[0].State.StartOffset, reset)
		require.Greater(t, requests[0].State.StateEpoch, int32(9), "a lower epoch would be fenced")
		require.EqualValues(t, sharecoord.Unset, requests[1].State.StartOffset)
		require.Len(t, h.warnings, 1)
		require.Equal(t, []int32{0, 1}, h.heartbeat("a", 0, "t").Assignment.TopicPartitions[0].Partitions)
	}
}

func TestShareGroupIgnoresStateOfFailedDeletion(t *testing.T) {
	h := newShareHarness(t, map[string]int32{"t": 1})
	h.heartbeat("a", 0, "t")
	h.complete()
	h.heartbeat("a", -1)
	h.deleteGroup()
	h.complete(kerr.CoordinatorNotAvailable)
	h.heartbeat("a", 0, "t")
	h.respond(shareStateAt(2, 7))
	require.EqualValues(t, sharecoord.Unset, h.complete()[0].State.StartOffset)
}

func TestShareJoinWaitsOnlyForRecentInitialization(t *testing.T) {
	h := newShareHarness(t, map[string]int32{"t": 1})
	await := func(t coordinator.Token) coordinator.Result { return h.m.AwaitShareInitialization(h.now, t, "g") }
	h.heartbeat("a", 0, "t")
	early := h.run(await)
	require.NotContains(t, h.replies, early)
	h.now = h.now.Add(maxShareJoinWait)
	require.Contains(t, h.replies, h.run(await))
	h.complete()
	require.Contains(t, h.replies, early)
}

func TestShareGroupEnforcesMaxSizeAndExpiresSessionsAfterRestart(t *testing.T) {
	h := newShareHarness(t, map[string]int32{"t": 2})
	h.heartbeat("a", 0, "t")
	h.complete()
	h.heartbeat("b", 0, "t")
	epoch := h.heartbeat("c", 0, "t").MemberEpoch
	require.Equal(t, kerr.GroupMaxSizeReached.Code, h.heartbeat("d", 0, "t").ErrorCode)
	before := h.m.describeShareGroup("g")
	h.restart()
	require.Equal(t, before, h.m.describeShareGroup("g"))
	h.advanceClock(30*time.Second, func(coordinator.Result) {})
	require.Zero(t, h.heartbeat("c", epoch).ErrorCode)
	h.advanceClock(30*time.Second, func(coordinator.Result) {})
	require.Equal(t, []int32{0, 1}, h.heartbeat("c", epoch).Assignment.TopicPartitions[0].Partitions)
	require.Len(t, h.m.describeShareGroup("g").Members, 1)
	h.advanceClock(3*h.settings.OffsetsRetention, func(coordinator.Result) {})
	require.Equal(t, "Empty", h.m.describeShareGroup("g").GroupState, "share groups do not expire")
}

func TestShareGroupIsDeletedOnlyAfterItsState(t *testing.T) {
	h := newShareHarness(t, map[string]int32{"t": 2})
	code := func(token coordinator.Token) int16 {
		return h.replies[token].([]kmsg.DeleteGroupsResponseGroup)[0].ErrorCode
	}
	h.heartbeat("a", 0, "t")
	h.heartbeat("a", -1)
	require.Equal(t, kerr.CoordinatorLoadInProgress.Code, code(h.deleteGroup()),
		"a deletion must not overtake the initialization")
	h.complete()
	failed := h.deleteGroup()
	h.complete(kerr.CoordinatorNotAvailable)
	require.Equal(t, kerr.CoordinatorNotAvailable.Code, code(failed))
	h.restart()

	raced := h.deleteGroup()
	require.Empty(t, h.heartbeat("b", 0, "t").Assignment.TopicPartitions)
	require.Len(t, h.complete(), 2)
	require.Equal(t, kerr.NonEmptyGroup.Code, code(raced))
	h.heartbeat("b", 0, "t")
	require.Equal(t, sharecoord.Initialize, h.complete()[0].Operation)
	h.heartbeat("b", -1)

	deleted := h.deleteGroup()
	h.complete()
	require.Zero(t, code(deleted))
	h.restart()
	require.Empty(t, h.m.groups)
}

func TestAlterShareOffsetsRaisesStateEpoch(t *testing.T) {
	h := newShareHarness(t, map[string]int32{"t": 1})
	epoch := int32(0)
	for range 3 {
		h.run(func(t coordinator.Token) coordinator.Result {
			return h.m.AlterShareOffsets(h.now, t, Client{}, "g", StartOffsets{topicIDFromName("t"): {0: 5}})
		})
		next := h.complete()[0].State.StateEpoch
		require.Greater(t, next, epoch)
		epoch = next
		h.restart()
	}
}

func TestShareAssignorIsCompleteBalancedAndSticky(t *testing.T) {
	seeds := testtier.Sized[uint64]{Quick: 30, CI: 300}.Get(t)
	for seed := range seeds {
		rng, assignable, total := rand.New(rand.NewPCG(seed, 0)), Assignment{}, 0
		for i := range 1 + rng.IntN(3) {
			assignable[topicID(i)] = allPartitions(TopicInfo{Partitions: 1 + rng.Int32N(7)})
			total += len(assignable[topicID(i)])
		}
		var members []AssignMember
		for step := range 30 {
			if len(members) > 1 && rng.IntN(3) == 0 {
				members = members[1:]
			} else {
				members = append(members, AssignMember{ID: fmt.Sprint(step), Subscribed: sortedTopics(assignable)})
			}
			result, covered, lowest, highest := assignShared(members, assignable), Assignment{}, total, 0
			for i, a := range result {
				count := 0
				for topic, partitions := range a {
					require.Equal(t, unionPartitions(partitions, nil), partitions, "seed %d", seed)
					covered[topic], count = unionPartitions(covered[topic], partitions), count+len(partitions)
				}
				members[i].Target, lowest, highest = a, min(lowest, count), max(highest, count)
			}
			require.Equal(t, assignable, covered, "seed %d", seed)
			require.Positive(t, lowest, "seed %d", seed)
			require.LessOrEqual(t, highest-lowest, 1, "seed %d", seed)
			require.Equal(t, result, assignShared(members, assignable),
				"seed %d: an unchanged group must keep its assignment", seed)
		}
	}
}

func TestShareAssignorRespectsDifferentSubscriptions(t *testing.T) {
	a, b := topicID(0), topicID(1)
	got := assignShared([]AssignMember{
		{Subscribed: []UUID{a}},
		{Subscribed: []UUID{a, b}},
		{},
	}, Assignment{a: {0, 1}, b: {0, 1}})
	require.Equal(t, []Assignment{{a: {0}}, {a: {1}, b: {0, 1}}, {}}, got)
}

func TestKafkaShareGroupRecordsRoundTripAndReplay(t *testing.T) {
	h := newShareHarness(t, nil)
	h.log = readRecordFixture(t, "share-records-4.4.0.txt")
	types := map[int16]bool{}
	for _, r := range h.log {
		key, err := parseKey(r.Key)
		require.NoError(t, err)
		if r.Value == nil {
			continue
		}
		v := map[int16]consumerRecordValue{
			keyShareGroupMemberMetadata:           &shareMemberValue{},
			keyShareGroupMetadata:                 &shareGroupValue{},
			keyShareGroupTargetAssignmentMetadata: &targetEpochValue{},
			keyShareGroupTargetAssignmentMember:   &targetMemberValue{},
			keyShareGroupCurrentMemberAssignment:  &shareCurrentValue{},
			keyShareGroupStatePartitionMetadata:   &sharePartitionsValue{},
		}[key.recordType]
		require.NoError(t, parseConsumerGroupValue(r.Value, v))
		fields := []string{key.group}
		if key.member != "" {
			fields = append(fields, key.member)
		}
		require.Equal(t, r, consumerGroupRecord(v, key.recordType, fields...))
		types[key.recordType] = true
	}
	require.Len(t, types, 6)
	h.restart()
	require.Empty(t, h.m.groups, "the log ends with the deletion of the group")
}
