package handlers

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/devtools/memlog"
	"minikafka/groupcoord"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/sharecoord"
	"minikafka/internal/server/txncoord"
	"minikafka/protocol"
)

// A new API must be added to one of these lists, after a check of how large its response can be.
func TestEveryAPIBoundsItsResponseMemory(t *testing.T) {
	reservedBySize := []kmsg.Key{
		kmsg.Metadata, kmsg.OffsetFetch, kmsg.JoinGroup, kmsg.SyncGroup, kmsg.DescribeGroups, kmsg.ListGroups,
		kmsg.DescribeACLs, kmsg.DescribeConfigs, kmsg.DescribeLogDirs, kmsg.DescribeDelegationToken,
		kmsg.DescribeClientQuotas, kmsg.DescribeUserSCRAMCredentials, kmsg.DescribeProducers,
		kmsg.DescribeTransactions, kmsg.ListTransactions, kmsg.ConsumerGroupDescribe, kmsg.ListConfigResources,
		kmsg.ShareGroupDescribe, kmsg.StreamsGroupHeartbeat, kmsg.StreamsGroupDescribe,
		kmsg.DescribeShareGroupOffsets,
	}
	limitedByHandler := []kmsg.Key{
		kmsg.Fetch, kmsg.ShareFetch, kmsg.DescribeTopicPartitions, kmsg.CreateTopics, kmsg.DeleteACLs,
		kmsg.ReadShareGroupState,
	}
	// These have a few bytes for each broker, partition or telemetry subscription, without repetition.
	proportionalToCluster := []kmsg.Key{
		kmsg.ApiVersions, kmsg.DescribeQuorum, kmsg.DescribeCluster, kmsg.ElectLeaders,
		kmsg.ListPartitionReassignments, kmsg.ConsumerGroupHeartbeat, kmsg.ShareGroupHeartbeat,
		kmsg.GetTelemetrySubscriptions,
	}
	// The network layer reserves memory for each element of these requests.
	proportionalToRequest := []kmsg.Key{
		kmsg.Produce, kmsg.ListOffsets, kmsg.OffsetCommit, kmsg.FindCoordinator, kmsg.Heartbeat, kmsg.LeaveGroup,
		kmsg.SASLHandshake, kmsg.DeleteTopics, kmsg.DeleteRecords, kmsg.InitProducerID, kmsg.OffsetForLeaderEpoch,
		kmsg.AddPartitionsToTxn, kmsg.AddOffsetsToTxn, kmsg.EndTxn, kmsg.WriteTxnMarkers, kmsg.TxnOffsetCommit,
		kmsg.CreateACLs, kmsg.AlterConfigs, kmsg.AlterReplicaLogDirs, kmsg.SASLAuthenticate, kmsg.CreatePartitions,
		kmsg.CreateDelegationToken, kmsg.RenewDelegationToken, kmsg.ExpireDelegationToken, kmsg.DeleteGroups,
		kmsg.IncrementalAlterConfigs, kmsg.AlterPartitionAssignments, kmsg.OffsetDelete, kmsg.AlterClientQuotas,
		kmsg.AlterUserSCRAMCredentials, kmsg.UpdateFeatures, kmsg.UnregisterBroker, kmsg.PushTelemetry,
		kmsg.ShareAcknowledge, kmsg.AddRaftVoter, kmsg.RemoveRaftVoter, kmsg.InitializeShareGroupState,
		kmsg.WriteShareGroupState, kmsg.DeleteShareGroupState, kmsg.ReadShareGroupStateSummary,
		kmsg.AlterShareGroupOffsets, kmsg.DeleteShareGroupOffsets, kmsg.StreamsGroupTopologyDescriptionUpdate,
		kmsg.UnregisterController,
	}
	var served []kmsg.Key
	for _, api := range Table {
		served = append(served, kmsg.Key(api.Key))
	}
	require.ElementsMatch(t, served,
		slices.Concat(reservedBySize, limitedByHandler, proportionalToCluster, proportionalToRequest))
}

func TestLargeJoinGroupResponseReservesItsSize(t *testing.T) {
	joined := &kmsg.JoinGroupResponse{
		Members: slices.Repeat([]kmsg.JoinGroupResponseMember{{ProtocolMetadata: make([]byte, 1<<20)}}, 3),
	}
	for _, growErr := range []error{nil, context.DeadlineExceeded} {
		reserved := 0
		ctx := WithResponseReservation(t.Context(), ResponseReservation{Grow: func(_ context.Context, n int) error {
			reserved = n
			return growErr
		}})
		result := groupCallResult(coordinator.CompletedCall(joined, nil), func(e *kerr.Error) *kmsg.JoinGroupResponse {
			return groupcoord.JoinError("", e)
		})
		require.Nil(t, result.Response, "an immediate response cannot wait for memory")
		resp := result.Async(ctx).(*kmsg.JoinGroupResponse)
		require.InEpsilon(t, len(joined.AppendTo(nil)), reserved, 0.01)
		require.Equal(t, growErr != nil, resp.ErrorCode == kerr.CoordinatorNotAvailable.Code)
	}
}

func TestEntryReserverAlwaysAdmitsFirstEntry(t *testing.T) {
	ctx := WithResponseReservation(t.Context(), ResponseReservation{
		MaxBytes: 100,
		Grow:     func(context.Context, int) error { return nil },
	})
	var large, small entryReserver
	require.True(t, large.reserve(ctx, 1000))
	require.False(t, large.reserve(ctx, 1))
	require.True(t, small.reserve(ctx, 60))
	require.False(t, small.reserve(ctx, 60))
}

func TestDescribeProducersReservesMemoryForEachProducer(t *testing.T) {
	const producers = 50
	n := newTestBroker(t)
	for id := range int64(producers) {
		var b protocol.Builder
		b.Reset(protocol.BuilderOptions{ProducerID: id})
		b.Append(time.Now().UnixMilli(), nil, nil, nil)
		batch, err := b.AppendTo(nil)
		require.NoError(t, err)
		require.Zero(t, n.produceOne(produceRequest(9, 1, "t", 0, batch)).ErrorCode)
	}
	req := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{
		{Topic: "t", Partitions: []int32{0, 1}},
		{Topic: "unknown", Partitions: []int32{0}},
	}}
	reserved := n.EstimateResponseBytes(req)
	require.Equal(t, producers*describedProducerBytes, reserved)
	resp := n.handleDescribeProducers(t.Context(), &Request{}, req).Response.(*kmsg.DescribeProducersResponse)
	require.Len(t, resp.Topics[0].Partitions[0].ActiveProducers, producers)
	require.Less(t, len(resp.AppendTo(nil)), reserved)
}

// runWithReservation runs an asynchronous handler, and returns its response and the bytes that it reserved.
func runWithReservation(t *testing.T, result Result, maxBytes int) (resp kmsg.Response, reserved int) {
	t.Helper()
	resp = result.Async(WithResponseReservation(t.Context(), ResponseReservation{
		MaxBytes: maxBytes,
		Grow: func(_ context.Context, bytes int) error {
			reserved = bytes
			return nil
		},
	}))
	return resp, reserved
}

func TestDescribeTransactionsRejectsEntriesAboveReservation(t *testing.T) {
	const idBytes = 1000
	n := newTestBroker(t)
	n.Transactions = txncoord.NewService(txncoord.ServiceOptions{
		NodeID: 1, Clock: n.Clock, Logger: n.Logger, Config: n.Config(),
		TransactionVersion: func() int16 { return 2 },
		OpenLog:            func(int32, int32) coordinator.Log { return &memlog.Log[coordinator.ProducerRules]{} },
	})
	t.Cleanup(n.Transactions.Close)
	n.Transactions.Apply(n.Image(), &metadata.Delta{Topics: map[metadata.UUID]*metadata.Topic{
		{1}: {Name: txncoord.Topic, Partitions: []metadata.Partition{{Leader: 1}}},
	}})
	req := &kmsg.DescribeTransactionsRequest{}
	for _, letter := range []string{"a", "b", "c"} {
		req.TransactionalIDs = append(req.TransactionalIDs, strings.Repeat(letter, idBytes))
	}
	require.Positive(t, n.EstimateResponseBytes(req))
	describe := func(maxBytes int) (codes []int16, reserved int) {
		resp, reserved := runWithReservation(t, n.handleDescribeTransactions(t.Context(), &Request{}, req), maxBytes)
		for _, state := range resp.(*kmsg.DescribeTransactionsResponse).TransactionStates {
			codes = append(codes, state.ErrorCode)
		}
		return codes, reserved
	}
	notFound := kerr.TransactionalIDNotFound.Code
	require.Eventually(t, func() bool { // Waits for the shard to load.
		codes, _ := describe(1 << 20)
		return slices.Equal(codes, []int16{notFound, notFound, notFound})
	}, time.Minute, time.Millisecond)
	codes, reserved := describe(3 * idBytes)
	require.Equal(t, []int16{notFound, notFound, kerr.CoordinatorLoadInProgress.Code}, codes)
	require.Greater(t, reserved, 2*idBytes)
}

// Under a small memory limit, the maximum reservation is the whole pool of the coordinators' responses. One
// listing that waited for a slow coordinator would block every other listing, description and OffsetFetch.
func TestListingReservesNoMoreThanListedState(t *testing.T) {
	for use, req := range map[membudget.Use]kmsg.Request{
		membudget.Groups:       &kmsg.ListGroupsRequest{},
		membudget.Transactions: &kmsg.ListTransactionsRequest{},
	} {
		n := newTestBroker(t)
		require.Equal(t, coordinatorListingBytes, n.EstimateResponseBytes(req), "without a memory limit")
		pool := membudget.NewPool(256<<20, n.Logger)
		n.SetMemory(pool)
		require.Equal(t, measuredResponseBytes, n.EstimateResponseBytes(req))
		pool.Account(use).Add(1 << 20)
		require.Equal(t, 1<<20, n.EstimateResponseBytes(req))
		pool.Account(use).Add(50 << 20)
		require.Equal(t, coordinatorListingBytes, n.EstimateResponseBytes(req))
	}
}

// emptyShareState is a sharecoord.Client and ShareOffsetLister whose results are all zero.
type emptyShareState struct{}

func (emptyShareState) Do(_ context.Context, requests []sharecoord.Request) []sharecoord.Response {
	return make([]sharecoord.Response, len(requests))
}

func (emptyShareState) ListShareOffsets(_ context.Context, keys []sharecoord.Key, _ int64) ([]int64, []*kerr.Error) {
	return make([]int64, len(keys)), make([]*kerr.Error, len(keys))
}

func TestDescribeShareGroupOffsetsRejectsGroupsAboveReservation(t *testing.T) {
	n := newTestBroker(t)
	n.apply(&metadata.FeatureLevelRecord{Name: "share.version", FeatureLevel: 1})
	n.ShareState = emptyShareState{}
	n.ShareOffsets = emptyShareState{}
	req := &kmsg.DescribeShareGroupOffsetsRequest{}
	for _, id := range []string{"a", "b", "c"} {
		req.Groups = append(req.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{
			GroupID: id,
			Topics:  []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: "t", Partitions: []int32{0, 1, 2}}},
		})
	}
	require.Positive(t, n.EstimateResponseBytes(req))
	const groupBytes = len("t") + 4*responseEntryBytes
	resp, reserved := runWithReservation(
		t, n.handleDescribeShareGroupOffsets(t.Context(), &Request{}, req), 3*groupBytes-1)
	require.Equal(t, 2*groupBytes, reserved)
	groups := resp.(*kmsg.DescribeShareGroupOffsetsResponse).Groups
	for _, g := range groups[:2] {
		require.Zero(t, g.ErrorCode)
		require.Len(t, g.Topics[0].Partitions, 3)
	}
	require.Equal(t, kerr.CoordinatorLoadInProgress.Code, groups[2].ErrorCode)
	require.Empty(t, groups[2].Topics)
}
