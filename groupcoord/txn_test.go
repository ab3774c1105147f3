package groupcoord

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/coordinator"
)

// txnFixture extends serviceFixture with transactional commits for one group and topic "t".
type txnFixture struct {
	*serviceFixture
	t     *testing.T
	group string
}

func newTxnFixture(t *testing.T) *txnFixture {
	t.Helper()
	fx := newServiceFixture(t, nil)
	fx.leadPartitions(0)
	return &txnFixture{fx, t, fx.groupForPartition(0)}
}

// commitInTxn commits an offset in a producer's transaction and returns the error code.
func (fx *txnFixture) commitInTxn(producer, committed int64, member string, generation int32) int16 {
	fx.t.Helper()
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.MemberID, req.Generation = fx.group, member, generation
	req.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic:      "t",
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: committed}},
	}}
	c := NewCommit(req)
	c.Transactional = true
	resp, e := Wait[*kmsg.OffsetCommitResponse](fx.t.Context(), fx.s.TxnOffsetCommit(Producer{ID: producer}, c))
	require.Nil(fx.t, e)
	return resp.Topics[0].Partitions[0].ErrorCode
}

func (fx *txnFixture) endTxn(producer int64, commit bool) {
	fx.t.Helper()
	marker := coordinator.Marker{ProducerID: producer, Commit: commit}
	_, err := fx.s.EndTransaction(0, marker, nil).Wait(fx.t.Context())
	require.NoError(fx.t, err)
}

func (fx *txnFixture) committedOffset() int64 {
	fx.t.Helper()
	committed, e := fx.fetch(fx.t, fx.group, "t")
	require.Nil(fx.t, e)
	return committed
}

func TestTxnOffsetsArePendingUntilMarker(t *testing.T) {
	fx := newTxnFixture(t)
	require.Nil(t, fx.commit(t, fx.group, "t", 5))
	require.Zero(t, fx.commitInTxn(7, 9, "", -1))
	require.EqualValues(t, 5, fx.committedOffset())
	fx.endTxn(7, false)
	require.EqualValues(t, 5, fx.committedOffset())
	require.Zero(t, fx.commitInTxn(8, 11, "", -1))
	fx.endTxn(7, true)
	require.EqualValues(t, 5, fx.committedOffset(), "another producer's marker must not commit the offset")
	fx.endTxn(8, true)
	require.EqualValues(t, 11, fx.committedOffset())
	_, err := fx.s.EndTransaction(1, coordinator.Marker{}, nil).Wait(t.Context())
	require.ErrorIs(t, err, coordinator.ErrNotCoordinator)
}

// A zombie member resumes its transaction after a rebalance has reassigned its partitions.
func TestTxnOffsetCommitRejectsStaleGeneration(t *testing.T) {
	fx := newTxnFixture(t)
	join := func(id string) *kmsg.JoinGroupResponse {
		req := kmsg.NewPtrJoinGroupRequest()
		req.Group = fx.group
		req.MemberID = id
		req.ProtocolType = "consumer"
		req.SessionTimeoutMillis = 6000
		req.RebalanceTimeoutMillis = 60000
		req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range"}}
		resp, e := Wait[*kmsg.JoinGroupResponse](t.Context(), fx.s.JoinGroup(Client{}, req))
		require.Nil(t, e)
		return resp
	}
	first := join("")
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Group, sync.MemberID, sync.Generation = fx.group, first.MemberID, first.Generation
	_, e := Wait[*kmsg.SyncGroupResponse](t.Context(), fx.s.SyncGroup(Client{}, sync))
	require.Nil(t, e)
	second := join(first.MemberID)
	require.Greater(t, second.Generation, first.Generation)
	require.Equal(t, kerr.UnknownMemberID.Code, fx.commitInTxn(7, 9, "unknown", second.Generation))
	require.Equal(t, kerr.IllegalGeneration.Code, fx.commitInTxn(7, 9, first.MemberID, first.Generation))
	require.Equal(t, kerr.IllegalGeneration.Code, fx.commitInTxn(7, 9, first.MemberID, second.Generation+1))
	fx.endTxn(7, true)
	require.EqualValues(t, -1, fx.committedOffset())
	require.Zero(t, fx.commitInTxn(7, 9, first.MemberID, second.Generation))
}

func TestTxnOffsetDoesNotOverwriteLaterCommit(t *testing.T) {
	fx := newTxnFixture(t)
	require.Zero(t, fx.commitInTxn(7, 9, "", -1))
	require.Nil(t, fx.commit(t, fx.group, "t", 12))
	fx.endTxn(7, true)
	require.EqualValues(t, 12, fx.committedOffset())
}

func TestPendingTxnOffsetsSurviveReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newTxnFixture(t)
		load := func() {
			fx.leadPartitions()
			fx.leadPartitions(0)
			synctest.Wait()
		}
		require.Nil(t, fx.commit(t, fx.group, "t", 5))
		require.Zero(t, fx.commitInTxn(7, 9, "", -1))
		load()
		require.EqualValues(t, 5, fx.committedOffset())
		fx.endTxn(7, true)
		require.EqualValues(t, 9, fx.committedOffset())
		require.Zero(t, fx.commitInTxn(8, 11, "", -1))
		fx.endTxn(8, false)
		load()
		require.EqualValues(t, 9, fx.committedOffset())
		fx.s.Close()
	})
}

func TestPendingTxnOffsetDoesNotUndoRewind(t *testing.T) {
	fx := newTxnFixture(t)
	require.Nil(t, fx.commit(t, fx.group, "t", 5))
	require.Zero(t, fx.commitInTxn(7, 9, "", -1))
	rewind := &Rewind{Topic: "t", LogStarts: []int64{0}, Offsets: []int64{8}}
	result, e := Wait[Disturbance](t.Context(), fx.s.Rewind(fx.group, rewind))
	require.Nil(t, e)
	require.NoError(t, result.Err)
	fx.endTxn(7, true)
	require.EqualValues(t, 5, fx.committedOffset())
}

func TestRewindRejectsOffsetsThatTransactionHasCommitted(t *testing.T) {
	fx := newTxnFixture(t)
	rewind := func() error {
		call := fx.s.Rewind(fx.group, &Rewind{Topic: "t", LogStarts: []int64{0}, Offsets: []int64{0}})
		result, e := Wait[Disturbance](t.Context(), call)
		require.Nil(t, e)
		return result.Err
	}
	require.Zero(t, fx.commitInTxn(7, 9, "", -1))
	fx.endTxn(7, true)
	require.ErrorIs(t, rewind(), ErrTransactional)
	require.EqualValues(t, 9, fx.committedOffset())

	require.Nil(t, fx.commit(t, fx.group, "t", 10))
	require.NoError(t, rewind())
}
