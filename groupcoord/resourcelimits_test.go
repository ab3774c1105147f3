package groupcoord

import (
	"encoding/binary"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/coordinator"
	"minikafka/internal/testutil/testtier"
)

// These tests cover small, valid requests that could use enough CPU or memory to block the shard's
// other groups.

// allocatedBytes returns the total bytes that fn allocates, including garbage.
func allocatedBytes(fn func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	fn()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// Quadratic deduplication of the protocols would make this test take minutes.
func TestJoinGroupDeduplicatesManyProtocols(t *testing.T) {
	testtier.Require(t, testtier.CI)
	const protocols = 400_000
	req := &kmsg.JoinGroupRequest{
		Group:                  "g",
		ProtocolType:           "consumer",
		SessionTimeoutMillis:   10_000,
		RebalanceTimeoutMillis: 10_000,
	}
	for i := range protocols {
		req.Protocols = append(req.Protocols, kmsg.JoinGroupRequestProtocol{Name: fmt.Sprint(i % (protocols - 1))})
	}
	s := newMachineHarness()
	o := s.m.JoinGroup(s.now, 1, Client{}, req)
	require.Zero(t, o.Replies[0].Response.(*kmsg.JoinGroupResponse).ErrorCode)
	require.Len(t, s.m.findClassicGroup("g").members[0].protocols, protocols-1)
}

// An untrusted array length must not cause an allocation out of proportion to the input.
func TestConsumerProtocolParsingBoundsAllocations(t *testing.T) {
	const size = 4 << 20
	b := binary.BigEndian.AppendUint32([]byte{0, 1}, 1<<20) // topic count
	b = append(b, make([]byte, size)...)
	binary.BigEndian.PutUint32(b[6+2<<20+4:], size-2<<20-8) // owned partitions count
	require.Less(t, allocatedBytes(func() {
		_, ok := parseSubscription(b)
		require.False(t, ok)
	}), uint64(32<<20))
	a := binary.BigEndian.AppendUint32([]byte{0, 1}, size)
	require.Less(t, allocatedBytes(func() {
		_, _, ok := parseAssignment(append(a, make([]byte, size)...))
		require.False(t, ok)
	}), uint64(16<<20))
}

// Each partition's record repeats the group ID, so encoding the entire commit would allocate 1.6
// GB.
func TestOversizedOffsetCommitIsRejectedEarly(t *testing.T) {
	const partitions = 50_000
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Generation = strings.Repeat("g", 32_000), -1
	req.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic:      "t",
		Partitions: make([]kmsg.OffsetCommitRequestTopicPartition, partitions),
	}}
	s := newMachineHarness()
	require.Less(t, allocatedBytes(func() {
		o := s.m.OffsetCommit(s.now, 1, NewCommit(req))
		require.Empty(t, o.Records)
		resp := o.Replies[0].Response.(*kmsg.OffsetCommitResponse).Topics[0].Partitions
		require.Len(t, resp, partitions)
		require.Equal(t, kerr.InvalidCommitOffsetSize.Code, resp[partitions-1].ErrorCode)
	}), uint64(32<<20))
}

// A member's record, including the generated member ID, must fit in a batch, or the request is
// rejected.
func TestMemberRecordsStayWithinBatchLimit(t *testing.T) {
	for size := range 300 {
		s := newMachineHarness()
		s.settings.MaxBatchBytes = func() int { return 400 }
		s.settings.NewMemberID = func() string { s.ids++; return fmt.Sprintf("%036d", s.ids) }
		s.restart()
		heartbeat := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		heartbeat.Group, heartbeat.RebalanceTimeoutMillis, heartbeat.SubscribedTopicNames = "g", 1000, []string{}
		s.appendRecords(s.m.ConsumerGroupHeartbeat(s.now, 1, Client{}, heartbeat, RegexMatch{}))
		topic := strings.Repeat("t", size)
		s.appendRecords(s.m.JoinGroup(s.now, 2, Client{}, &kmsg.JoinGroupRequest{
			Version: 3, Group: "g", ProtocolType: consumerProtocolType,
			Protocols: []kmsg.JoinGroupRequestProtocol{{
				Metadata: append([]byte{0, 0, 0, 0, 0, 1, byte(size >> 8), byte(size)}, topic+"\x00\x00\x00\x00"...),
			}},
		}))
		heartbeat.SubscribedTopicNames = []string{topic}
		s.appendRecords(s.m.ConsumerGroupHeartbeat(s.now, 3, Client{}, heartbeat, RegexMatch{}))
		for _, r := range s.log {
			require.LessOrEqual(t, coordinator.RecordSize(r), 400, formatRecord(r))
		}
	}
}

func TestOffsetDeleteDeduplicatesPartitions(t *testing.T) {
	s := newMachineHarness()
	s.appendRecords(s.m.OffsetCommit(s.now, 1, NewCommit(fourPartitionCommit("g"))))
	req := kmsg.NewPtrOffsetDeleteRequest()
	req.Group = "g"
	req.Topics = make([]kmsg.OffsetDeleteRequestTopic, 3)
	for i := range req.Topics {
		req.Topics[i] = kmsg.OffsetDeleteRequestTopic{
			Topic:      "topic",
			Partitions: make([]kmsg.OffsetDeleteRequestTopicPartition, 1000),
		}
	}
	require.Len(t, s.m.OffsetDelete(s.now, 1, req).Records, 1)
}

// Many sessions expire together when a process that runs many consumers is killed.
func TestMassSessionExpiryBoundsTopicLookups(t *testing.T) {
	const topics = 5000
	members := testtier.Size{Quick: 20, CI: 300}.Get(t)
	s := newMachineHarness()
	partitions := map[string]int32{}
	for i := range topics {
		partitions[fmt.Sprint(i)] = 1
	}
	s.topics = newFakeTopics(1, partitions)
	s.assignmentInterval = time.Hour
	for i := range members {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		pattern := ".*"
		req.Group = "g"
		req.MemberID = fmt.Sprint("m", i)
		req.SubscribedTopicRegex = &pattern
		req.RebalanceTimeoutMillis = 1000
		s.appendRecords(s.m.ConsumerGroupHeartbeat(s.now, 1, Client{}, req, resolveRequestRegex(req, s.topics)))
	}
	require.Len(t, s.m.findConsumerGroup("g").members, members)
	s.topics.lookups = 0
	s.advanceClock(time.Minute, func(o coordinator.Result) {})
	require.Empty(t, s.m.findConsumerGroup("g").members)
	require.LessOrEqual(t, s.topics.lookups, 2*topics)
}

// Recounting a member's subscription on each update would make the next heartbeat look up every
// topic.
func TestReconciliationDoesNotInvalidateMetadataHash(t *testing.T) {
	const topics = 5000
	s, partitions := newMachineHarness(), map[string]int32{}
	for i := range topics {
		partitions[fmt.Sprint(i)] = 1
	}
	s.topics = newFakeTopics(1, partitions)
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group = "g"
	req.MemberID = "m"
	req.SubscribedTopicNames = slices.Collect(maps.Keys(partitions))
	req.RebalanceTimeoutMillis = 1000
	o := s.m.ConsumerGroupHeartbeat(s.now, 1, Client{}, req, RegexMatch{})
	s.appendRecords(o)
	require.Len(t, s.m.findConsumerGroup("g").members["m"].assigned, topics)
	s.topics.lookups = 0
	req.MemberEpoch = o.Replies[0].Response.(*kmsg.ConsumerGroupHeartbeatResponse).MemberEpoch
	req.SubscribedTopicNames = nil
	s.appendRecords(s.m.ConsumerGroupHeartbeat(s.now, 2, Client{}, req, RegexMatch{}))
	require.Zero(t, s.topics.lookups)
}

// Each Tick must do bounded work, because it blocks the shard's other requests.
func TestOffsetExpiryScanIsIncremental(t *testing.T) {
	testtier.Require(t, testtier.CI)
	const groups, topics = 100, 1000
	s := newMachineHarness()
	for i := range groups {
		req := kmsg.NewPtrOffsetCommitRequest()
		req.Group, req.Generation = fmt.Sprint("g", i), -1
		for topic := range topics {
			req.Topics = append(req.Topics, kmsg.OffsetCommitRequestTopic{
				Topic: fmt.Sprint(topic), Partitions: make([]kmsg.OffsetCommitRequestTopicPartition, 1),
			})
		}
		s.appendRecords(s.m.OffsetCommit(s.now, 1, NewCommit(req)))
	}
	s.m.TopicsDeleted(s.now, 1, map[string]UUID{"7": {7}, "unconsumed": {8}})
	o := s.m.Tick(s.now)
	s.appendRecords(o)
	require.Len(t, o.Records, groups)
	require.Empty(t, s.m.scan.groups, "a scan for two deleted topics must finish in one tick")

	s.now = s.m.NextDeadline()
	ticks := 0
	for ; !s.m.NextDeadline().After(s.now); ticks++ {
		require.Empty(t, s.m.Tick(s.now).Records)
	}
	require.Greater(t, ticks, 10, "a full expiry scan must be spread over many ticks")

	deleted, records := map[string]UUID{}, 0
	for topic := topics - 1; topic < 3*topics; topic++ {
		deleted[fmt.Sprint(topic)] = UUID{}
	}
	s.m.TopicsDeleted(s.now, 1, deleted)
	s.advanceClock(0, func(o coordinator.Result) { records += len(o.Records) })
	require.Equal(t, groups, records, "offsets must also be removed if more topics were deleted than the group has")
}

// An oversized record would force the shard to reload all groups. appendRecords checks each
// record's size.
func TestGroupMigrationRecordsStayWithinBatchLimit(t *testing.T) {
	const limit = 1000
	upgraded, rejected := 0, 0
	for userData := range limit {
		s := newMachineHarness()
		s.settings.MaxBatchBytes = func() int { return limit }
		s.topics = newFakeTopics(1, map[string]int32{"t": 1})
		s.restart()
		join := largeJoinRequest("g", "", 1)
		join.ProtocolType = consumerProtocolType
		join.Protocols[0].Metadata = binary.BigEndian.AppendUint32(
			append([]byte{0, 0, 0, 0, 0, 1, 0, 1}, 't'), uint32(userData),
		)
		join.Protocols[0].Metadata = append(join.Protocols[0].Metadata, make([]byte, userData)...)
		s.appendRecords(s.m.JoinGroup(s.now, 1, Client{ID: strings.Repeat("i", 100)}, join))

		heartbeat := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		heartbeat.Group = "g"
		heartbeat.MemberID = "m"
		heartbeat.RebalanceTimeoutMillis = 1000
		heartbeat.SubscribedTopicNames = []string{"t"}
		s.appendRecords(s.m.ConsumerGroupHeartbeat(s.now, 2, Client{}, heartbeat, RegexMatch{}))
		if s.m.findConsumerGroup("g") == nil {
			rejected++
			continue
		}
		upgraded++
		heartbeat.MemberEpoch = leaveGroupEpoch
		s.appendRecords(s.m.ConsumerGroupHeartbeat(s.now, 3, Client{}, heartbeat, RegexMatch{}))
	}
	require.Positive(t, upgraded)
	require.Positive(t, rejected)
}
