package groupcoord

import (
	"encoding/binary"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/coordinator"
)

const mebibyte = 1 << 20

// largeJoinRequest returns a dynamic member's JoinGroup with the given total protocol size.
func largeJoinRequest(group, member string, bytes int) *kmsg.JoinGroupRequest {
	return &kmsg.JoinGroupRequest{
		Version:                3,
		Group:                  group,
		MemberID:               member,
		ProtocolType:           "other",
		SessionTimeoutMillis:   10_000,
		RebalanceTimeoutMillis: 60_000,
		Protocols:              []kmsg.JoinGroupRequestProtocol{{Name: "p", Metadata: make([]byte, bytes-1)}},
	}
}

func TestMemberMemoryLimitIsSharedAcrossShards(t *testing.T) {
	fx := newServiceFixture(t, nil)
	for _, l := range fx.logs {
		l.SetMaxBatchBytes(8 * mebibyte)
	}
	fx.leadPartitions(0, 1, 2, 3)
	join := func(group, member string, bytes int) (string, *kerr.Error) {
		resp, e := Wait[*kmsg.JoinGroupResponse](
			t.Context(), fx.s.JoinGroup(Client{}, largeJoinRequest(group, member, bytes)),
		)
		require.Nil(t, e)
		return resp.MemberID, kerr.TypedErrorForCode(resp.ErrorCode)
	}
	first, second := fx.groupForPartition(0), fx.groupForPartition(1)
	member, e := join(first, "", 20*mebibyte)
	require.Nil(t, e)
	_, e = join(second, "", 13*mebibyte)
	require.Equal(t, kerr.CoordinatorLoadInProgress, e, "the memory limit must be shared by all shards")
	_, e = join("small", "", largeMemberThreshold-1)
	require.Nil(t, e, "small members must be exempt from the limit")
	_, e = join(first, member, 30*mebibyte)
	require.Nil(t, e, "a rejoining member must be charged only for its growth")
	_, e = join(first, member, mebibyte)
	require.Nil(t, e)
	_, e = join(fx.groupForPartition(1), "", 30*mebibyte)
	require.Nil(t, e)
	require.EqualValues(t, 31*mebibyte, fx.s.memory.used.Load())
	fx.leadPartitions()
	require.Eventually(t, func() bool { return fx.s.memory.used.Load() == 0 }, time.Minute, time.Millisecond,
		"losing leadership must release the memory")
}

// A member that is too large to persist must be rejected without reserving memory.
func TestJoinGroupRejectsOversizedMetadata(t *testing.T) {
	fx := newServiceFixture(t, nil)
	fx.leadPartitions(0)
	for bytes, want := range map[int]*kerr.Error{3 * mebibyte: nil, 5 * mebibyte: kerr.UnknownServerError} {
		resp, e := Wait[*kmsg.JoinGroupResponse](
			t.Context(), fx.s.JoinGroup(Client{}, largeJoinRequest(fx.groupForPartition(0), "", bytes)),
		)
		require.Nil(t, e)
		require.Equal(t, want, kerr.TypedErrorForCode(resp.ErrorCode))
	}
	require.EqualValues(t, 3*mebibyte, fx.s.memory.used.Load())
}

// The memory charge must cover protocol names and the group's set of subscribed topics.
func TestMemberMemoryIncludesProtocolNamesAndTopics(t *testing.T) {
	const topics = 100_000
	names := largeJoinRequest("g", "", 1)
	names.Protocols[0].Name = strings.Repeat("p", mebibyte)
	subscription := largeJoinRequest("g", "", 1)
	subscription.ProtocolType = consumerProtocolType
	b := binary.BigEndian.AppendUint32([]byte{0, 0}, topics)
	for i := range uint32(topics) {
		b = binary.BigEndian.AppendUint32(append(b, 0, 4), i)
	}
	subscription.Protocols[0].Metadata = binary.BigEndian.AppendUint32(b, 0) // no user data
	for _, req := range []*kmsg.JoinGroupRequest{names, subscription} {
		s, all := newMachineHarness(), memberMemory{}
		s.settings.memory = &shardMemory{total: &all}
		s.restart()
		var before, after runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&before)
		s.appendRecords(s.m.JoinGroup(s.now, 1, Client{}, req))
		s.advanceClock(time.Second, func(coordinator.Result) {})
		runtime.GC()
		runtime.ReadMemStats(&after)
		require.NotNil(t, s.m.findClassicGroup("g").protocol, "the join phase must have completed")
		actualBytes := int64(after.HeapAlloc-before.HeapAlloc) +
			int64(protocolMetadataBytes(s.m.findClassicGroup("g").members[0].protocols))
		require.GreaterOrEqual(t, all.used.Load(), max(actualBytes*3/4, mebibyte))
	}
}

// The memory charge must stay accurate across joins, rejections, reloads and session expiry.
func TestMemberMemoryTracksMembershipChanges(t *testing.T) {
	s, all := newMachineHarness(), memberMemory{}
	s.settings.memory = &shardMemory{total: &all}
	s.restart()
	s.appendRecords(s.m.JoinGroup(s.now, 1, Client{}, largeJoinRequest("g", "", mebibyte/2)))
	require.EqualValues(t, mebibyte/2, all.used.Load())

	s.appendRecords(s.m.JoinGroup(s.now, 2, Client{}, largeJoinRequest("g", "unknown", mebibyte)))
	require.EqualValues(t, mebibyte/2, all.used.Load(), "a rejected member must not be charged")

	heartbeat := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	heartbeat.Group, heartbeat.MemberID, heartbeat.RebalanceTimeoutMillis = "c", "m", 1000
	for i := range 10_000 {
		heartbeat.SubscribedTopicNames = append(heartbeat.SubscribedTopicNames, fmt.Sprint(i))
	}
	s.appendRecords(s.m.ConsumerGroupHeartbeat(s.now, 3, Client{}, heartbeat, RegexMatch{}))
	consumer := all.used.Load() - mebibyte/2
	require.Greater(t, consumer, int64(300_000))

	s.m = nil
	s.settings.memory.setUsed(0)
	s.restart()
	require.Equal(t, consumer, all.used.Load(),
		"the classic member was never persisted and must not be charged after a reload")
	s.advanceClock(time.Hour, func(coordinator.Result) {})
	require.Zero(t, all.used.Load(), "expired members must release their memory")
}
