package faults

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/spec/health"
	"minikafka/internal/testutil/storagematrix"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
)

// lostEpochTest is a static quorum of combined nodes, each of which has a replica of the topic t.
type lostEpochTest struct {
	*storageTest
	ids     []int
	written int
}

func startLostEpochTest(t *testing.T, nodes int) *lostEpochTest {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	c := testcluster.WithoutTasksOrFsync().StartStaticQuorum(t, nodes, "offsets.topic.replication.factor=1")
	s := &lostEpochTest{storageTest: &storageTest{Cluster: c, t: t}, ids: []int{1, 2, 3}[:nodes]}
	s.connect()
	_, err := s.admin.CreateTopic(t.Context(), 1, int16(nodes), nil, "t")
	require.NoError(t, err)
	return s
}

// connect replaces the client, which may remember a leader epoch that the cluster has lost.
func (s *lostEpochTest) connect() {
	client, err := kgo.NewClient(kgo.SeedBrokers(s.Addrs()...), kgo.MetadataMinAge(50*time.Millisecond),
		kgo.UnknownTopicRetries(-1), kgo.DisableIdempotentWrite(), kgo.RecordDeliveryTimeout(2*time.Minute))
	require.NoError(s.t, err)
	s.t.Cleanup(client.Close)
	s.client, s.admin = client, kadm.NewClient(client)
}

// writeToAll appends a record once all replicas are in sync, and returns the leader epoch.
func (s *lostEpochTest) writeToAll() (epoch int32) {
	s.connect()
	s.await(func(ctx context.Context, c *assert.CollectT) {
		topics, err := s.admin.ListTopics(ctx, "t")
		require.NoError(c, err)
		require.Len(c, topics["t"].Partitions[0].ISR, len(s.ids))
	})
	record := &kgo.Record{Topic: "t", Value: []byte(fmt.Sprint(s.written))}
	require.NoError(s.t, s.client.ProduceSync(s.t.Context(), record).FirstErr())
	require.GreaterOrEqual(s.t, record.Offset, int64(s.written))
	s.written = int(record.Offset) + 1 // A retry may have duplicated the record.
	s.await(func(ctx context.Context, c *assert.CollectT) {
		offsets, err := s.admin.ListEndOffsets(ctx, "t")
		require.NoError(c, err)
		require.NoError(c, offsets.Error())
		epoch = offsets["t"][0].LeaderEpoch
	})
	return epoch
}

func (s *lostEpochTest) electIfLeaderless() {
	s.connect()
	s.await(func(ctx context.Context, c *assert.CollectT) {
		results, err := s.admin.ElectLeaders(ctx, kadm.ElectLiveReplica, kadm.TopicsSet{"t": {0: {}}})
		require.NoError(c, err)
		if err := results["t"][0].Err; err != nil {
			require.ErrorIs(c, err, kerr.ElectionNotNeeded)
		}
	})
}

// stopAndCopyMetadata stops the nodes, node 1 last, and returns a function that restores their metadata logs.
func (s *lostEpochTest) stopAndCopyMetadata() (rollBack func()) {
	dirs, copies := map[int]string{}, map[int]string{}
	for _, id := range slices.Backward(s.ids) {
		dirs[id], copies[id] = filepath.Join(s.Node(id).Dir, "__cluster_metadata-0"), s.t.TempDir()
		s.StopNode(id)
		require.NoError(s.t, os.CopyFS(copies[id], os.DirFS(dirs[id])))
	}
	return func() {
		for id, dir := range dirs {
			require.NoError(s.t, os.RemoveAll(dir))
			require.NoError(s.t, os.CopyFS(dir, os.DirFS(copies[id])))
		}
	}
}

// After the rollback, node 1 is the only eligible replica, although it has missed committed records.
func TestLossIsReportedIfLaggingReplicaLeadsAfterLostLeaderChanges(t *testing.T) {
	s := startLostEpochTest(t, 3)
	s.writeToAll()
	written := s.written
	rollBack := s.stopAndCopyMetadata()
	s.ids = []int{2, 3}
	for range 4 {
		s.StartNodes(s.ids...)
		s.electIfLeaderless()
		s.writeToAll()
		s.StopAll()
	}
	rollBack()

	s.ids, s.written = []int{1, 2, 3}, written
	s.StartNodes(s.ids...)
	s.writeToAll()
	s.awaitProblem(2, health.RecordsSetAside, true)
}

// A reused producer ID would make the first batch of the last producer a duplicate of the previous producer's.
func TestProducerIDsAreNotReusedAfterControllersLoseAllocations(t *testing.T) {
	s := startLostEpochTest(t, 1)
	produce := func() int64 {
		client, err := kgo.NewClient(kgo.SeedBrokers(s.Addrs()...), kgo.MetadataMinAge(50*time.Millisecond))
		require.NoError(t, err)
		defer client.Close()
		record := &kgo.Record{Topic: "t"}
		require.NoError(t, client.ProduceSync(t.Context(), record).FirstErr())
		return record.Offset
	}
	rollBack := s.stopAndCopyMetadata()
	for offset := range int64(3) {
		s.StartNodes(1)
		s.electIfLeaderless()
		require.Equal(t, offset, produce())
		s.StopAll()
		rollBack()
	}
}

func TestPartitionContinuesAfterAllControllersLoseLeaderChanges(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			s := startLostEpochTest(t, nodes)
			s.writeToAll()
			rollBack := s.stopAndCopyMetadata()

			// The restart after the rollback changes the leader less often than these restarts do.
			var lostEpoch int32
			for range 4 {
				s.StartNodes(s.ids...)
				lostEpoch = s.writeToAll()
				s.StopAll()
			}
			rollBack()

			s.StartNodes(s.ids...)
			s.electIfLeaderless() // The controller knows none of the brokers' previous epochs, so none is eligible.
			require.Greater(t, s.writeToAll(), lostEpoch)
			s.StopAll()
			s.StartNodes(s.ids...)
			s.writeToAll()
			s.requireIntact()
		})
	}
}

// requireIntact requires a healthy cluster that delivers every record, in leader epochs that do not decrease.
func (s *lostEpochTest) requireIntact() {
	s.await(func(ctx context.Context, c *assert.CollectT) {
		report, err := storagematrix.Health(ctx, s.Node(1).Addr)
		require.NoError(c, err)
		require.Equal(c, health.Healthy, report.Status, "%+v", report.Problems)
	})
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Minute)
	defer cancel()
	s.client.AddConsumeTopics("t")
	var epoch int32
	for read := 0; read < s.written; {
		fetches := s.client.PollFetches(ctx)
		require.NoError(s.t, fetches.Err())
		for _, r := range fetches.Records() {
			require.EqualValues(s.t, read, r.Offset)
			require.GreaterOrEqual(s.t, r.LeaderEpoch, epoch)
			read, epoch = read+1, r.LeaderEpoch
		}
	}
}
