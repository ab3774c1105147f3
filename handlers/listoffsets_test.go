package handlers

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/security"
	"minikafka/internal/spec/privatetag"
)

// A follower that cannot fetch, for example because its disk is full, reports its offsets in
// ListOffsets requests. With an authorizer, the leader must accept them from brokers only.
func TestFollowerPollNeedsClusterAction(t *testing.T) {
	const followerEpoch = 5
	topicID := metadata.UUID{7}
	n := newTestBroker(t)
	follower := metadata.Broker{ID: 2, Epoch: followerEpoch, Directories: []metadata.UUID{{2}}}
	minISR := &metadata.ConfigRecord{
		ResourceType: metadata.ResourceTopic,
		ResourceName: "t",
		Name:         "min.insync.replicas",
		Value:        new("2"),
	}

	// A new leader below min.insync.replicas cannot commit the record of the previous epoch by itself.
	n.apply(follower.Registration(), minISR, &metadata.PartitionChangeRecord{
		TopicID:     topicID,
		Replicas:    []int32{1, 2},
		ISR:         []int32{1},
		Directories: make([]metadata.UUID, 2),
	})
	n.produceOne(produceRequest(9, 1, "t", 0, newTestBatch(t, false)))
	partition := n.Partitions.Partition("t", 0)
	_, recordEpoch, _ := partition.Leader()
	n.apply(&metadata.PartitionChangeRecord{TopicID: topicID, Leader: new(int32(1))})
	n.Partitions.Open(partition) // The leader epoch otherwise starts in the background.
	_, leaderEpoch, _ := partition.Leader()

	authorizer, err := security.NewAuthorizer(config.New(map[string]string{
		"authorizer.class.name": security.StandardAuthorizer,
	}))
	require.NoError(t, err)
	allow := func(id byte, principal string, acl RequiredACL, name string) metadata.Record {
		return &metadata.AccessControlEntryRecord{
			ID:             metadata.UUID{id},
			ResourceType:   int8(acl.ResourceType),
			ResourceName:   name,
			PatternType:    int8(kmsg.ACLResourcePatternTypeLiteral),
			Principal:      principal,
			Host:           "*",
			Operation:      int8(acl.Operation),
			PermissionType: int8(kmsg.ACLPermissionTypeAllow),
		}
	}
	image, delta, err := metadata.NewReplayer(metadata.Empty("c")).ApplyBatch([]metadata.Record{
		allow(1, "User:*", RequiredACL{opDescribe, resourceTopic}, "t"),
		allow(2, "User:broker", RequiredACL{opClusterAction, resourceCluster}, clusterResourceName),
	}, metadata.Position{Offset: 2, Epoch: 1})
	require.NoError(t, err)
	authorizer.OnMetadataUpdate(image, delta)
	n.Authorizer = authorizer
	n.Audit = security.NewAuditLogger(slog.New(slog.DiscardHandler), time.Now)

	// poll reports that the record is committed, and returns the leader's high watermark.
	poll := func(principal string) int64 {
		entry := kmsg.NewListOffsetsRequestTopicPartition()
		entry.CurrentLeaderEpoch = leaderEpoch
		entry.Timestamp = -2
		privatetag.ReplicaLogEnd.Set(&entry.UnknownTags,
			privatetag.LogEnd{BrokerEpoch: followerEpoch, Offset: 1, LastEpoch: recordEpoch})
		privatetag.ReplicaHighWatermark.Set(&entry.UnknownTags,
			privatetag.HighWatermark{TopicID: topicID, Offset: 1, LastEpoch: recordEpoch})
		req := &kmsg.ListOffsetsRequest{Version: 8, ReplicaID: follower.ID, Topics: []kmsg.ListOffsetsRequestTopic{{
			Topic:      "t",
			Partitions: []kmsg.ListOffsetsRequestTopicPartition{entry},
		}}}
		api, _ := Lookup(kmsg.ListOffsets.Int16())
		resp := n.Serve(t.Context(), api, &Request{Principal: principal}, req).Response.(*kmsg.ListOffsetsResponse)
		require.Zero(t, resp.Topics[0].Partitions[0].ErrorCode)
		_, highWatermark, _, _ := partition.Offsets()
		return highWatermark
	}
	require.EqualValues(t, 0, poll("User:consumer"))
	require.EqualValues(t, 1, poll("User:broker"))
}
