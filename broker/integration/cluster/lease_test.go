package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
)

// A leader is partitioned from the cluster, which elects a new leader. A consumer that has read
// past the old leader's log end must not get OFFSET_OUT_OF_RANGE from it, or it would reset its
// position and reread everything.
func TestPartitionedLeaderDoesNotReturnOffsetOutOfRange(t *testing.T) {
	nodes := starter().StartWithDedicatedController(
		t, 3, "broker.session.timeout.ms=1000", "broker.heartbeat.interval.ms=100",
	)
	c := testclient.ForCluster(t, nodes)
	createTopicOnReplicas(t, c, "t", 1, 2, 3)
	testclient.ProduceRange(t, c, "t", 0, 1)
	for _, other := range []int{2, 3, testcluster.ControllerID} {
		nodes.PartitionNetwork(1, other)
	}
	others := testclient.ForCluster(t, nodes, kgo.SeedBrokers(nodes.Node(2).Addr, nodes.Node(3).Addr))
	fetchMetadata := func(topic string) *kmsg.MetadataResponse {
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
		resp, err := others.Broker(2).Request(t.Context(), req)
		require.NoError(t, err)
		return resp.(*kmsg.MetadataResponse)
	}
	describeTopic := func(topic string) kmsg.MetadataResponseTopic { return fetchMetadata(topic).Topics[0] }
	require.Eventually(t, func() bool { return describeTopic("t").Partitions[0].Leader > 1 }, 20*time.Second,
		20*time.Millisecond)

	fetch := kmsg.NewPtrFetchRequest()
	fetch.MaxBytes, fetch.SessionEpoch = 1000, -1
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.FetchOffset, partition.PartitionMaxBytes = 100, 1000
	fetch.Topics = []kmsg.FetchRequestTopic{{
		Topic:      "t",
		TopicID:    describeTopic("t").TopicID,
		Partitions: []kmsg.FetchRequestTopicPartition{partition},
	}}
	epochReq := kmsg.NewPtrOffsetForLeaderEpochRequest()
	newer := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
	newer.LeaderEpoch = 7
	epochReq.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{
		Topic:      "t",
		Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{newer},
	}}
	sendRequest := func() (fetchCode, epochCode int16) {
		resp, err := c.Broker(1).Request(t.Context(), fetch)
		require.NoError(t, err)
		fetchCode = resp.(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode
		resp, err = c.Broker(1).Request(t.Context(), epochReq)
		require.NoError(t, err)
		return fetchCode, resp.(*kmsg.OffsetForLeaderEpochResponse).Topics[0].Partitions[0].ErrorCode
	}
	fetchCode, epochCode := sendRequest()
	require.Equal(t, kerr.NotLeaderForPartition.Code, fetchCode)
	require.Equal(t, kerr.NotLeaderForPartition.Code, epochCode)

	nodes.HealNetwork()
	require.Eventually(t, func() bool { return len(fetchMetadata("t").Brokers) == 3 }, 20*time.Second,
		20*time.Millisecond)
	createTopicOnReplicas(t, c, "t2", 1)
	fetch.Topics[0].Topic, fetch.Topics[0].TopicID, epochReq.Topics[0].Topic = "t2", describeTopic("t2").TopicID, "t2"
	require.Eventually(t, func() bool {
		fetchCode, epochCode = sendRequest()
		return fetchCode == kerr.OffsetOutOfRange.Code && epochCode == 0
	}, 20*time.Second, 20*time.Millisecond)
}

// After a controller restart, the last metadata record is a raft control record. Subscribers are
// not notified of it, but it must still count toward the broker's applied offset.
func TestLeaseIsRenewedWhileMetadataLogIsIdle(t *testing.T) {
	const session = time.Second
	nodes := starter().StartWithDedicatedController(
		t, 1, "broker.session.timeout.ms=1000", "broker.heartbeat.interval.ms=100",
	)
	c := testclient.ForCluster(t, nodes)
	createTopicOnReplicas(t, c, "t", 1)
	nodes.StopNode(testcluster.ControllerID)
	nodes.StartNode(testcluster.ControllerID)
	time.Sleep(session) // Let the lease from before the restart expire.
	epochReq := kmsg.NewPtrOffsetForLeaderEpochRequest()
	newer := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
	newer.LeaderEpoch = 7
	epochReq.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{
		Topic:      "t",
		Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{newer},
	}}
	require.Eventually(t, func() bool {
		resp, err := epochReq.RequestWith(t.Context(), c.Broker(1))
		return err == nil && resp.Topics[0].Partitions[0].ErrorCode == 0
	}, 20*time.Second, 20*time.Millisecond)
}
