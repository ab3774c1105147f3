package api

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"minikafka/internal/testutil/testclient"
)

func TestListGroupsIsSortedAcrossCoordinatorPartitions(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, "offsets.topic.num.partitions=2")
	// This version of OffsetCommit identifies topics by name.
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.MaxVersions(kversion.V3_8_0()),
		kgo.RetryTimeout(time.Minute))
	require.NoError(t, err)
	defer client.Close()
	testclient.CreateTopic(t, client, "t", 1)
	var want []string
	for i := range 10 { // Consecutive IDs alternate between the two partitions.
		commit := kmsg.NewPtrOffsetCommitRequest()
		commit.Group, commit.Generation = fmt.Sprint("g", i), -1
		commit.Topics = []kmsg.OffsetCommitRequestTopic{{
			Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{}},
		}}
		resp, err := commit.RequestWith(t.Context(), client)
		require.NoError(t, err)
		require.Zero(t, resp.Topics[0].Partitions[0].ErrorCode)
		want = append(want, commit.Group)
	}

	resp, err := kmsg.NewPtrListGroupsRequest().RequestWith(t.Context(), client.Broker(1))
	require.NoError(t, err)
	var listed []string
	for _, g := range resp.Groups {
		listed = append(listed, g.Group)
	}
	require.Equal(t, want, listed)
}
