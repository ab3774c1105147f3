package cluster

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testclient"
)

// No acknowledged record may be lost or duplicated by a reassignment.
func TestPartitionReassignmentUnderProduceLoad(t *testing.T) {
	t.Parallel()
	nodes := starter().StartWithSingleController(t, 4)
	c := testclient.ForCluster(t, nodes)
	create := kmsg.NewPtrCreateTopicsRequest()
	create.TimeoutMillis = 60_000
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "t", -1, -1
	topic.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1, 2}}}
	create.Topics = append(create.Topics, topic)
	created, err := create.RequestWith(t.Context(), c)
	require.NoError(t, err)
	require.Zero(t, created.Topics[0].ErrorCode, "%v", created.Topics[0].ErrorMessage)

	ctx, stop := context.WithCancel(t.Context())
	written := make(chan int)
	go func() {
		sent := 0
		for ; ctx.Err() == nil; sent++ {
			if err := c.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: fmt.Append(nil, sent)}).
				FirstErr(); err != nil {
				t.Errorf("record %d: %v", sent, err)
				break
			}
		}
		written <- sent
	}()
	for _, replicas := range [][]int32{{3, 4}, {2, 1, 3}, {4}} {
		reassign := kmsg.NewPtrAlterPartitionAssignmentsRequest()
		reassign.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
			Topic: "t", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: replicas}},
		}}
		reassigned, err := reassign.RequestWith(t.Context(), c)
		require.NoError(t, err)
		require.Zero(t, reassigned.Topics[0].Partitions[0].ErrorCode, "%v",
			reassigned.Topics[0].Partitions[0].ErrorMessage)
		require.Eventually(t, func() bool {
			p := firstPartitionMetadata(t, c, "t")
			return slices.Equal(p.Replicas, replicas) &&
				len(p.ISR) == len(replicas) &&
				slices.Contains(replicas, p.Leader)
		}, 30*time.Second, 20*time.Millisecond, "reassignment to %v must complete", replicas)
		running, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(t.Context(), c)
		require.NoError(t, err)
		require.Empty(t, running.Topics)
	}
	stop()
	sent := <-written
	reader := testclient.ForCluster(t, nodes, kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	for next := 0; next < sent; {
		fetches := reader.PollFetches(t.Context())
		require.NoError(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			require.Equal(t, fmt.Sprint(next), string(r.Value))
			next++
		})
	}
}

func firstPartitionMetadata(t *testing.T, c *kgo.Client, topic string) kmsg.MetadataResponseTopicPartition {
	t.Helper()
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	resp, err := req.RequestWith(t.Context(), c)
	require.NoError(t, err)
	return resp.Topics[0].Partitions[0]
}

// Broker-only nodes replicate the metadata log and are listed as observers.
func TestDescribeQuorumWorksOnEveryNode(t *testing.T) {
	t.Parallel()
	nodes := starter().StartWithSingleController(t, 3)
	c := testclient.ForCluster(t, nodes)
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{
		Topic:      "__cluster_metadata",
		Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}},
	}}
	for id := range 3 {
		// A node is listed as an observer after its first fetch following registration.
		require.Eventually(t, func() bool {
			resp, err := c.Broker(id+1).RetriableRequest(t.Context(), req)
			require.NoError(t, err)
			quorum := resp.(*kmsg.DescribeQuorumResponse)
			require.Zero(t, quorum.ErrorCode)
			p := quorum.Topics[0].Partitions[0]
			require.Len(t, p.CurrentVoters, 1)
			require.Equal(t, p.LeaderID, p.CurrentVoters[0].ReplicaID)
			require.Positive(t, p.HighWatermark)
			return len(p.Observers) == 2
		}, 20*time.Second, 10*time.Millisecond)
	}
}
