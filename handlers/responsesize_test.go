package handlers

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/coordinator"
	"minikafka/groupcoord"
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
