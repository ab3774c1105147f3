package controller

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
)

// Any client that can reach the controller listener can send these requests.
func TestMetadataFetchBoundsMemoryForUnregisteredClients(t *testing.T) {
	o := testOptions(t, newDataDir(t))
	o.Config = config.New(map[string]string{"metadata.log.max.record.bytes.between.snapshots": "2000"})
	c := openController(t, o)
	defer func() { require.NoError(t, c.Close()) }()
	startBroker1(t, c)
	_, err := createTopic(c, "t", 100)
	require.NoError(t, err)
	require.Eventually(t, func() bool { return c.replica.snapshots.latest.Load().EndOffset > 0 }, time.Minute,
		time.Millisecond)

	req := kmsg.NewPtrFetchSnapshotRequest()
	req.MaxBytes = 1 << 30
	require.Equal(t, kerr.InvalidRequest.Code, c.FetchSnapshot(req, "").ErrorCode, "request without partitions")
	id := c.replica.snapshots.latest.Load()
	partition := kmsg.NewFetchSnapshotRequestTopicPartition()
	partition.CurrentLeaderEpoch = c.fetchServer.leader.Load().epoch
	partition.SnapshotID.EndOffset = id.EndOffset
	partition.SnapshotID.Epoch = id.Epoch
	topic := kmsg.FetchSnapshotRequestTopic{
		Topic:      metadataTopicName,
		Partitions: []kmsg.FetchSnapshotRequestTopicPartition{partition},
	}
	req.Topics = []kmsg.FetchSnapshotRequestTopic{topic}
	require.NotEmpty(t, c.FetchSnapshot(req, "").Topics[0].Partitions[0].Bytes)
	req.Topics[0].Partitions = append(req.Topics[0].Partitions, partition)
	require.Equal(t, kerr.InvalidRequest.Code, c.FetchSnapshot(req, "").ErrorCode, "request with duplicate partitions")

	for id := range int32(100) {
		fetch := kmsg.NewPtrFetchRequest()
		fetch.Version, fetch.ReplicaState.ID = 18, 1000+id
		p := kmsg.NewFetchRequestTopicPartition()
		p.CurrentLeaderEpoch, p.LastFetchedEpoch = c.fetchServer.leader.Load().epoch, 0
		fetch.Topics = []kmsg.FetchRequestTopic{{
			TopicID:    metadataTopicID,
			Partitions: []kmsg.FetchRequestTopicPartition{p},
		}}
		require.Zero(t, c.Fetch(t.Context(), fetch, "").Topics[0].Partitions[0].ErrorCode)
		conn, closeConn := context.WithCancel(t.Context())
		defer closeConn()
		c.WatchHeartbeatConn(conn, 1000+id, 1)
	}
	require.Empty(t, c.fetchServer.replicas.nodes, "unregistered brokers must not be tracked")
	require.Empty(t, c.exitDetector.conns)
}

// An Apache Kafka broker exits if a response names a newer leader without an endpoint. A newly
// joined controller may follow a leader that is not yet in its voter set.
func TestMetadataFetchOmitsLeaderWithUnknownEndpoint(t *testing.T) {
	store, _ := newPopulatedStore(t, newDataDir(t))
	var leader atomic.Pointer[leaderAndEpoch]
	var members atomic.Pointer[voterSet]
	leader.Store(&leaderAndEpoch{id: 1, epoch: 7})
	members.Store(&voterSet{})
	f := &metadataFetchServer{
		config:  testOptions(t, nil).Config,
		stalled: func() bool { return false },
		nodeID:  3,
		leader:  &leader,
		members: &members,
		log:     store.log,
	}
	req := kmsg.NewPtrFetchRequest()
	req.Version = 18
	req.Topics = []kmsg.FetchRequestTopic{{
		TopicID:    metadataTopicID,
		Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()},
	}}
	req.Topics[0].Partitions[0].CurrentLeaderEpoch, req.Topics[0].Partitions[0].LastFetchedEpoch = 5, 5
	resp := f.fetch(t.Context(), req, "CONTROLLER")
	require.Empty(t, resp.Brokers)
	require.Equal(t, kmsg.FetchResponseTopicPartitionCurrentLeader{
		LeaderID:    -1,
		LeaderEpoch: 7,
	}, resp.Topics[0].Partitions[0].CurrentLeader)

	members.Store(&voterSet{
		newVoter(1, metadata.UUID{1}, []metadata.Endpoint{{Name: "CONTROLLER", Host: "one", Port: 9093}}),
	})
	resp = f.fetch(t.Context(), req, "CONTROLLER")
	require.Equal(t, []kmsg.FetchResponseBroker{{NodeID: 1, Host: "one", Port: 9093}}, resp.Brokers)
	require.EqualValues(t, 1, resp.Topics[0].Partitions[0].CurrentLeader.LeaderID)
}
