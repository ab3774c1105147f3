package broker

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// The controller acknowledges a broker's heartbeats but the broker's metadata is stale, as happens
// briefly after a network partition heals. Another broker may lead its partitions by now, so it
// must not return OFFSET_OUT_OF_RANGE.
func TestLeaderWithStaleMetadataDoesNotReturnOffsetOutOfRange(t *testing.T) {
	const session = "broker.session.timeout.ms=1000"
	first := startCombinedNode(t, session)
	second := startBrokerOnlyNode(
		t, first, session, "broker.heartbeat.interval.ms=50", "listeners=PLAINTEXT://127.0.0.1:0",
	)
	create := func(topic string, brokerID int32) {
		req := kmsg.NewPtrCreateTopicsRequest()
		req.Topics = []kmsg.CreateTopicsRequestTopic{{
			Topic:             topic,
			NumPartitions:     -1,
			ReplicationFactor: -1,
			ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{brokerID}}},
		}}
		resp, err := first.cluster.Request(t.Context(), req)
		require.NoError(t, err)
		require.Zero(t, resp.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode)
	}
	client := protocol.Client{Address: second.Endpoints()[0].Address()}
	defer client.Close()
	requireFetchPastEndFails := func(want *kerr.Error) {
		t.Helper()
		fetch, partition := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
		partition.FetchOffset, partition.PartitionMaxBytes = 100, 1000
		fetch.Version, fetch.MaxBytes, fetch.SessionEpoch = 12, 1000, -1
		fetch.Topics = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
		require.Eventually(t, func() bool {
			resp, err := client.Do(t.Context(), fetch)
			return err == nil && resp.(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode == want.Code
		}, 20*time.Second, 20*time.Millisecond, want.Message)
	}
	create("t", 2)
	requireFetchPastEndFails(kerr.OffsetOutOfRange)

	blocked, unblock := context.WithCancel(t.Context())
	defer unblock()
	second.cluster.Subscribe("test", func(image *metadata.Image, _ *metadata.Delta) {
		if image.TopicByName("seen") != nil {
			<-blocked.Done()
		}
	})
	create("seen", 1)
	create("unseen", 1)
	requireFetchPastEndFails(kerr.NotLeaderForPartition)
	unblock()
	requireFetchPastEndFails(kerr.OffsetOutOfRange)
}
