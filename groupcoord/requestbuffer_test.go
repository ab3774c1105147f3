package groupcoord

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testbuffer"
)

func TestClassicGroupDoesNotRetainRequestBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newServiceFixture(t, nil)
		fx.leadPartitions(0, 1, 2, 3)
		synctest.Wait()
		join := kmsg.NewPtrJoinGroupRequest()
		join.Group = "g"
		join.ProtocolType = "test"
		join.SessionTimeoutMillis = 30_000
		join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "p", Metadata: []byte("metadata")}}
		var joined *kmsg.JoinGroupResponse
		testbuffer.RequireRequestReleased(t, join, func(req *kmsg.JoinGroupRequest) {
			joined, _ = Wait[*kmsg.JoinGroupResponse](t.Context(), fx.s.JoinGroup(Client{}, req))
			synctest.Wait()
		})
		require.Equal(t, []byte("metadata"), joined.Members[0].ProtocolMetadata)

		sync := kmsg.NewPtrSyncGroupRequest()
		sync.Group = "g"
		sync.MemberID = joined.MemberID
		sync.Generation = joined.Generation
		sync.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{
			{MemberID: joined.MemberID, MemberAssignment: []byte("assignment")},
		}
		var synced *kmsg.SyncGroupResponse
		testbuffer.RequireRequestReleased(t, sync, func(req *kmsg.SyncGroupRequest) {
			synced, _ = Wait[*kmsg.SyncGroupResponse](t.Context(), fx.s.SyncGroup(Client{}, req))
			synctest.Wait()
		})
		require.Equal(t, []byte("assignment"), synced.MemberAssignment)
	})
}

// A connection encodes a response while the shard handles the next request.
func TestClassicResponsesDoNotChangeWithGroup(t *testing.T) {
	t.Parallel()
	h := newActivityHarness(t)
	h.join("a", "t")
	g := h.m.findClassicGroup("g")
	joined, synced := g.joinResponse(g.members[0], false), g.syncResponse(g.members[0])

	h.leave("a", h.classicID("a"), "")
	h.join("b", "t", func(req *kmsg.JoinGroupRequest) { req.ProtocolType = "connect" })

	require.Equal(t, "connect", g.protocolType)
	require.Equal(t, consumerProtocolType, *joined.ProtocolType)
	require.Equal(t, consumerProtocolType, *synced.ProtocolType)
}
