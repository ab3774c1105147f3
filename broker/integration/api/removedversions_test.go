package api

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
)

func commitV1(group string, generation int32, member string, metadataBytes int) *kmsg.OffsetCommitRequest {
	partition := kmsg.OffsetCommitRequestTopicPartition{
		Offset:    42,
		Timestamp: 1, // If this timestamp counted, the offset would have expired.
		Metadata:  new(string(make([]byte, metadataBytes))),
	}
	return &kmsg.OffsetCommitRequest{
		Version:    1,
		Group:      group,
		Generation: generation,
		MemberID:   member,
		Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: sampleTopic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{partition}},
		},
	}
}

func TestOffsetCommitV1HasTheChecksOfLaterVersions(t *testing.T) {
	t.Parallel()
	m, admin := startPrepared(t)
	commit := func(req *kmsg.OffsetCommitRequest) error {
		return kerr.ErrorForCode(
			mustRequest(t, admin, req).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode,
		)
	}
	const group = "legacy"
	require.NoError(t, commit(commitV1(group, -1, "", 0)))
	fetched := mustRequest(t, admin, &kmsg.OffsetFetchRequest{Version: 5, Group: group}).(*kmsg.OffsetFetchResponse)
	require.EqualValues(t, 42, fetched.Topics[0].Partitions[0].Offset)
	require.EqualValues(t, -1, fetched.Topics[0].Partitions[0].LeaderEpoch)
	require.ErrorIs(t, commit(commitV1(group, -1, "", 4097)), kerr.OffsetMetadataTooLarge)

	joined := mustRequest(t, admin, &kmsg.JoinGroupRequest{
		Group:                group,
		SessionTimeoutMillis: 600_000,
		ProtocolType:         "test",
		Protocols:            []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
	}).(*kmsg.JoinGroupResponse)
	require.Zero(t, joined.ErrorCode)
	mustRequest(t, admin, &kmsg.SyncGroupRequest{
		Group:      group,
		Generation: joined.Generation,
		MemberID:   joined.MemberID,
	})
	require.NoError(t, commit(commitV1(group, joined.Generation, joined.MemberID, 0)))
	require.ErrorIs(t, commit(commitV1(group, joined.Generation+1, joined.MemberID, 0)), kerr.IllegalGeneration)
	require.ErrorIs(t, commit(commitV1(group, joined.Generation, "other", 0)), kerr.UnknownMemberID)

	// An ACL for the administrator denies the resource to everyone else.
	other := m.client("10.0.0.1")
	defer other.Close()
	for _, step := range []struct {
		resource kmsg.ACLResourceType
		want     *kerr.Error
	}{
		{kmsg.ACLResourceTypeTopic, kerr.TopicAuthorizationFailed},
		{kmsg.ACLResourceTypeGroup, kerr.GroupAuthorizationFailed},
	} {
		all := handlers.RequiredACL{Operation: kmsg.ACLOperationAll, ResourceType: step.resource}
		mustRequest(t, admin, &kmsg.CreateACLsRequest{
			Version:   3,
			Creations: []kmsg.CreateACLsRequestCreation{allowACL(all, administrator, wildcardResource)},
		})
		resp := mustRequest(t, other, commitV1(group, -1, "", 0)).(*kmsg.OffsetCommitResponse)
		require.Equal(t, step.want.Code, resp.Topics[0].Partitions[0].ErrorCode)
	}
}

func TestDescribeConfigsV0ReportsDefaultsAndChecksACLs(t *testing.T) {
	t.Parallel()
	m, admin := startPrepared(t)
	create := createTopic("legacy", false)
	create.Topics[0].Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "retention.ms", Value: new("1000")}}
	mustRequest(t, admin, create)
	all := handlers.RequiredACL{Operation: kmsg.ACLOperationAll, ResourceType: kmsg.ACLResourceTypeTopic}
	mustRequest(t, admin, &kmsg.CreateACLsRequest{
		Version:   3,
		Creations: []kmsg.CreateACLsRequestCreation{allowACL(all, administrator, wildcardResource)},
	})
	describe := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic,
		ResourceName: "legacy",
		ConfigNames:  []string{"retention.ms", "cleanup.policy"},
	}}}
	isDefault := map[string]bool{}
	for _, c := range mustRequest(t, admin, describe).(*kmsg.DescribeConfigsResponse).Resources[0].Configs {
		isDefault[c.Name] = c.IsDefault
	}
	require.Equal(t, map[string]bool{"retention.ms": false, "cleanup.policy": true}, isDefault)

	other := m.client("10.0.0.1")
	defer other.Close()
	denied := mustRequest(t, other, describe).(*kmsg.DescribeConfigsResponse).Resources[0]
	require.Equal(t, kerr.TopicAuthorizationFailed.Code, denied.ErrorCode)
	require.Empty(t, denied.Configs)
}
