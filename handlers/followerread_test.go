package handlers

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// An Apache Kafka leader with replica.selector.class may redirect consumers to this follower.
// Rejecting them would cause an endless redirect loop.
func TestFollowerServesConsumerWithRack(t *testing.T) {
	n := newTestBroker(t)
	n.produceOne(produceRequest(9, 1, "t", 0, newTestBatch(t, false)))
	n.apply(&metadata.PartitionChangeRecord{
		TopicID:     metadata.UUID{7},
		Replicas:    []int32{2, 1},
		ISR:         []int32{2, 1},
		Leader:      new(int32(2)),
		Directories: make([]metadata.UUID, 2),
	})
	send := func(rack string, epoch int32) *protocol.FetchResponse {
		req := fetchRequest(0, 0)
		req.Rack, req.Topics[0].Partitions[0].CurrentLeaderEpoch = rack, epoch
		return n.handleFetch(context.Background(), &Request{}, req).Response.(*protocol.FetchResponse)
	}
	got := send("here", 1)
	require.Zero(t, got.Topics[0].Partitions[0].ErrorCode)
	require.Equal(t, len(newTestBatch(t, false)), got.Sources[0].Size())
	got.Sources[0].Release()
	got = send("", 1)
	require.Zero(t, got.Topics[0].Partitions[0].ErrorCode, "as in Kafka, the consumer needs no rack")
	require.Equal(t, len(newTestBatch(t, false)), got.Sources[0].Size())
	got.Sources[0].Release()
	old := fetchRequest(0, 0)
	old.Version = 10
	got = n.handleFetch(context.Background(), &Request{}, old).Response.(*protocol.FetchResponse)
	require.Equal(t, kerr.NotLeaderForPartition.Code, got.Topics[0].Partitions[0].ErrorCode,
		"only the leader serves v10")
	for _, c := range []struct {
		rack  string
		epoch int32
		want  *kerr.Error
	}{
		{"", 0, kerr.FencedLeaderEpoch},
		{"here", 0, kerr.FencedLeaderEpoch},
		{"here", 2, kerr.UnknownLeaderEpoch},
	} {
		require.Equal(t, c.want.Code, send(c.rack, c.epoch).Topics[0].Partitions[0].ErrorCode)
	}
	n.apply(&metadata.PartitionChangeRecord{
		TopicID:     metadata.UUID{7},
		Replicas:    []int32{2},
		ISR:         []int32{2},
		Leader:      new(int32(2)),
		Directories: make([]metadata.UUID, 1),
	})
	require.Equal(t, kerr.NotLeaderForPartition.Code, send("here", 2).Topics[0].Partitions[0].ErrorCode,
		"the broker is no longer a replica")
}

// Some clients send no leader epoch, and a former leader may have truncated its log.
// OFFSET_OUT_OF_RANGE would make the consumer reset and skip or reread records.
func TestFollowerReturnsNotLeaderForOutOfRangeOffset(t *testing.T) {
	n := newTestBroker(t)
	n.apply(&metadata.PartitionChangeRecord{
		TopicID:     metadata.UUID{7},
		Replicas:    []int32{2, 1},
		ISR:         []int32{2, 1},
		Leader:      new(int32(2)),
		Directories: make([]metadata.UUID, 2),
	})
	req := fetchRequest(5, 0)
	req.Rack = "here"
	got := n.handleFetch(context.Background(), &Request{}, req).Response.(*protocol.FetchResponse)
	require.Equal(t, kerr.NotLeaderForPartition.Code, got.Topics[0].Partitions[0].ErrorCode)
}

// The choice matches Kafka's RackAwareReplicaSelector; compat-tests/faults/cluster checks both brokers.
func TestFetchReturnsPreferredReplicaInConsumerRack(t *testing.T) {
	n := newTestBroker(t)
	for id, rack := range []string{1: "a", 2: "b", 3: "c"} {
		if id > 0 {
			b := metadata.Broker{
				ID:          int32(id),
				Epoch:       5,
				Rack:        &rack,
				Endpoints:   []metadata.Endpoint{{Name: "L", Host: "h", Port: 1}},
				Directories: []metadata.UUID{{byte(id)}},
			}
			n.apply(b.Registration())
		}
	}
	n.apply(&metadata.PartitionChangeRecord{
		TopicID:     metadata.UUID{7},
		Replicas:    []int32{1, 2, 3},
		ISR:         []int32{1, 2, 3},
		Directories: make([]metadata.UUID, 3),
	})
	n.produceOne(produceRequest(9, 1, "t", 0, newTestBatch(t, false)))
	for _, replica := range []int32{2, 3} {
		req := fetchRequest(1, 0)
		req.ReplicaID = replica
		require.Zero(t,
			decodeFetchResponse(t, n.handleFetch(context.Background(), &Request{}, req).Response).
				Topics[0].Partitions[0].ErrorCode)
	}
	send := func(rack string, wait int32) kmsg.FetchResponseTopicPartition {
		req := fetchRequest(0, wait)
		req.Rack, req.IsolationLevel = rack, 1
		return decodeFetchResponse(t, n.handleFetch(context.Background(), &Request{Listener: "L"}, req).Response).
			Topics[0].Partitions[0]
	}
	require.EqualValues(t, -1, send("b", 0).PreferredReadReplica, "without replica.selector.class")

	n.enableRackAwareSelector()
	for rack, want := range map[string]int32{"": -1, "a": -1, "b": 2, "c": 3, "elsewhere": -1} {
		entry := send(rack, 0)
		require.Equal(t, want, entry.PreferredReadReplica, "rack %q", rack)
		require.Equal(t, want < 0, len(entry.RecordBatches) > 0,
			"rack %q: the leader must return records only if it does not redirect", rack)
		require.EqualValues(t, 1, entry.HighWatermark)
	}
	n.apply(&metadata.FenceBrokerRecord{ID: 3, Epoch: 5})
	require.EqualValues(t, -1, send("c", 0).PreferredReadReplica, "a fenced replica must not be selected")
	require.EqualValues(t, 2, send("b", 60000).PreferredReadReplica, "the redirect must not wait")
}

func (n *testBroker) enableRackAwareSelector() {
	n.t.Helper()
	properties := config.DevDefaults("/d")
	properties["replica.selector.class"] = config.RackAwareReplicaSelector
	values, err := config.FromProperties(properties)
	require.NoError(n.t, err)
	n.Config = func() *config.Values { return values }
}

// In Apache Kafka, consumers of a follower may see the last record 500 ms late, when the replica
// fetch times out.
func TestHighWatermarkChangeCompletesFollowerFetch(t *testing.T) {
	n := newTestBroker(t)
	n.enableRackAwareSelector()
	n.apply(&metadata.PartitionChangeRecord{
		TopicID:     metadata.UUID{7},
		Replicas:    []int32{1, 2, 3},
		ISR:         []int32{1, 2, 3},
		Directories: make([]metadata.UUID, 3),
	})
	n.produceOne(produceRequest(9, 1, "t", 0, newTestBatch(t, false)))
	follower := func(replica int32, wait int32) *kmsg.FetchRequest {
		req := fetchRequest(1, wait)
		req.ReplicaID, req.SessionEpoch = replica, 0
		return req
	}
	first := decodeFetchResponse(t, n.handleFetch(context.Background(), &Request{}, follower(2, 0)).Response)
	require.Zero(t, first.Topics[0].Partitions[0].HighWatermark, "replica 3 does not have the record")
	next := follower(2, 60000)
	next.SessionID, next.SessionEpoch, next.Topics = first.SessionID, 1, nil
	_, respCh := n.startDelayedFetch(next)
	require.Empty(t, respCh)
	require.Zero(t,
		decodeFetchResponse(t, n.handleFetch(context.Background(), &Request{}, follower(3, 0)).Response).
			Topics[0].Partitions[0].ErrorCode)
	require.EqualValues(t, 1, decodeFetchResponse(t, <-respCh).Topics[0].Partitions[0].HighWatermark)
}
