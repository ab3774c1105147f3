package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testtier"
)

// Sets the same configs as kafka-reassign-partitions --throttle.
func TestReplicationThrottleLimitsReassignmentRate(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	const megabytes = 3 // Each record is 0.9 MB.
	// Test the leader-side and follower-side throttles separately.
	for side, replica := range map[string]string{"leader": "0:1", "follower": "0:2"} {
		t.Run(side, func(t *testing.T) {
			nodes := starter().StartWithSingleController(t, 2)
			c := testclient.ForCluster(t, nodes, kgo.ProducerBatchCompression(kgo.NoCompression()))
			createTopicOnReplicas(t, c, "t", 1)
			for range megabytes {
				require.NoError(t,
					c.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: make([]byte, 900_000)}).FirstErr())
			}
			testclient.SetConfig(t, c, kmsg.ConfigResourceTypeBroker, "", side+".replication.throttled.rate", "1000000")
			testclient.SetConfig(t, c, kmsg.ConfigResourceTypeTopic, "t", side+".replication.throttled.replicas",
				replica)
			startedAt := time.Now()
			reassign := kmsg.NewPtrAlterPartitionAssignmentsRequest()
			reassign.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
				Topic:      "t",
				Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{1, 2}}},
			}}
			reassigned, err := reassign.RequestWith(t.Context(), c)
			require.NoError(t, err)
			require.Zero(t, reassigned.Topics[0].Partitions[0].ErrorCode)
			require.Eventually(t, func() bool { return testclient.SmallestISR(t, c, "t") == 2 }, 60*time.Second,
				20*time.Millisecond)
			require.Greater(t, time.Since(startedAt), (megabytes-1)*900*time.Millisecond-100*time.Millisecond)
			t.Logf("%d MB after %v", megabytes, time.Since(startedAt))
		})
	}
}
