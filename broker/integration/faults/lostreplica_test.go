package faults

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/health"
	"minikafka/internal/spec/topics"
	"minikafka/internal/testutil/storagematrix"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
)

// lostReplicaTest is a cluster with the brokers 1, 2 and 3, whose metadata logs can be rolled back.
type lostReplicaTest struct {
	*storageTest
	ids  []int // All nodes. A dedicated controller is last.
	dirs map[int]string
}

// runWithBothRoles runs test with brokers that are voters, and with brokers that only observe the metadata log.
func runWithBothRoles(t *testing.T, test func(*lostReplicaTest), properties ...string) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	for _, role := range []string{"voters", "observers"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			s := &lostReplicaTest{storageTest: &storageTest{t: t}, ids: []int{1, 2, 3}, dirs: map[int]string{}}
			if starter := testcluster.WithoutTasksOrFsync(); role == "voters" {
				s.Cluster = starter.StartStaticQuorum(t, 3, properties...)
			} else {
				s.Cluster = starter.StartWithDedicatedController(t, 3, properties...)
				s.ids = append(s.ids, testcluster.ControllerID)
			}
			for _, id := range s.ids {
				s.dirs[id] = s.Node(id).Dir
			}
			s.connect()
			test(s)
		})
	}
}

// connect replaces the client, which may remember a topic ID or a leader epoch that no longer exists.
func (s *lostReplicaTest) connect() {
	client, err := kgo.NewClient(kgo.SeedBrokers(s.Addrs()...), kgo.MetadataMinAge(50*time.Millisecond),
		kgo.UnknownTopicRetries(-1), kgo.DisableIdempotentWrite(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(s.t, err)
	s.t.Cleanup(client.Close)
	s.client, s.admin = client, kadm.NewClient(client)
}

func (s *lostReplicaTest) stopCluster() {
	if slices.Contains(s.ids, testcluster.ControllerID) {
		for _, id := range s.ids {
			s.StopNode(id)
		}
	}
	s.StopAll()
}

func (s *lostReplicaTest) startCluster() {
	s.StartNodes(s.ids...)
	s.connect()
}

// copyMetadata copies the metadata logs of stopped nodes, and returns a function that restores the copies.
func (s *lostReplicaTest) copyMetadata(ids ...int) (restore func()) {
	copies := map[string]string{}
	for _, id := range ids {
		dir := filepath.Join(s.dirs[id], topics.ClusterMetadataDir)
		copies[dir] = s.t.TempDir()
		require.NoError(s.t, os.CopyFS(copies[dir], os.DirFS(dir)))
	}
	return func() {
		for dir, saved := range copies {
			require.NoError(s.t, os.RemoveAll(dir))
			require.NoError(s.t, os.CopyFS(dir, os.DirFS(saved)))
		}
	}
}

// createOn creates a topic with one partition, and appends a record to it.
func (s *lostReplicaTest) createOn(topic string, replicas ...int32) {
	s.createEmptyOn(topic, replicas...)
	s.awaitReplicas(topic, 0, replicas...)
	s.produce(topic)
}

func (s *lostReplicaTest) createEmptyOn(topic string, replicas ...int32) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: topic, NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: replicas}},
	}}
	resp, err := req.RequestWith(s.t.Context(), s.client)
	require.NoError(s.t, err)
	require.Zero(s.t, resp.Topics[0].ErrorCode)
}

// addPartitionOn adds partition 1 to a topic, and appends a record to it.
func (s *lostReplicaTest) addPartitionOn(topic string, replicas ...int32) {
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.Topics = []kmsg.CreatePartitionsRequestTopic{{
		Topic: topic, Count: 2, Assignment: []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: replicas}},
	}}
	resp, err := req.RequestWith(s.t.Context(), s.client)
	require.NoError(s.t, err)
	require.Zero(s.t, resp.Topics[0].ErrorCode)
	s.awaitReplicas(topic, 1, replicas...)
	require.NoError(s.t, s.client.ProduceSync(s.t.Context(), &kgo.Record{Topic: topic, Partition: 1}).FirstErr())
}

func (s *lostReplicaTest) deleteTopic(topic string) {
	_, err := s.admin.DeleteTopic(s.t.Context(), topic)
	require.NoError(s.t, err)
}

func (s *lostReplicaTest) reassign(topic string, replicas ...int32) {
	results, err := s.admin.AlterPartitionAssignments(s.t.Context(),
		kadm.AlterPartitionAssignmentsReq{topic: {0: replicas}})
	require.NoError(s.t, err)
	require.NoError(s.t, results.Error())
	s.awaitReplicas(topic, 0, replicas...)
}

// awaitReplicas waits until each of the replicas reports that exactly these replicas exist and are in sync.
func (s *lostReplicaTest) awaitReplicas(topic string, partition int, replicas ...int32) {
	s.connect()
	s.await(func(ctx context.Context, c *assert.CollectT) {
		for _, id := range replicas {
			req := kmsg.NewPtrMetadataRequest()
			req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
			resp, err := req.RequestWith(ctx, s.client.Broker(int(id)))
			require.NoError(c, err)
			require.Greater(c, len(resp.Topics[0].Partitions), partition)
			require.Equal(c, replicas, resp.Topics[0].Partitions[partition].Replicas)
			require.ElementsMatch(c, replicas, resp.Topics[0].Partitions[partition].ISR)
		}
	})
}

// lostLogs returns the partitions whose logs broker 3 has set aside as evidence of lost metadata.
func (s *lostReplicaTest) lostLogs() (partitions []string) {
	paths, err := filepath.Glob(filepath.Join(s.dirs[3], "*10570000-stray"))
	require.NoError(s.t, err)
	for _, path := range paths {
		partition, _, _ := strings.Cut(filepath.Base(path), ".")
		partitions = append(partitions, partition)
	}
	return partitions
}

func TestLogsOfLostMetadataAreKeptAndDegradeHealth(t *testing.T) {
	runWithBothRoles(t, func(s *lostReplicaTest) {
		s.createOn("reassigned", 2)
		s.createOn("increased", 3)
		s.createOn("recreated", 3)
		s.createOn("recreated_elsewhere", 2)
		s.createOn("unchanged", 3)
		s.stopCluster()
		restore := s.copyMetadata(s.ids...)
		s.startCluster()
		s.reassign("reassigned", 3)
		s.produce("reassigned")
		s.addPartitionOn("increased", 3)
		for _, topic := range []string{"recreated", "recreated_elsewhere"} {
			s.deleteTopic(topic)
			s.createOn(topic, 3)
		}
		s.createOn("created", 3)
		s.stopCluster()
		restore()
		s.startCluster()

		want := []string{"created-0", "increased-1", "reassigned-0", "recreated-0", "recreated_elsewhere-0"}
		s.await(func(_ context.Context, c *assert.CollectT) { require.Equal(c, want, s.lostLogs()) })
		s.awaitProblem(3, health.StrayLogsFound, true)
		s.StopNode(3)
		s.StartNode(3)
		s.awaitProblem(3, health.StrayLogsFound, true)

		for _, partition := range want {
			segments, err := filepath.Glob(filepath.Join(s.dirs[3], partition+".*-stray", "*.log"))
			require.NoError(s.t, err)
			require.Len(s.t, segments, 1, partition)
			records, err := os.ReadFile(segments[0])
			require.NoError(s.t, err)
			require.NotEmpty(s.t, records, partition)
			require.NoError(s.t, os.RemoveAll(filepath.Dir(segments[0])))
		}
		s.awaitProblem(3, health.StrayLogsFound, false)
	})
}

// changeTopicsWhileBroker3IsDown creates logs on broker 3, stops it, and removes or replaces all but one of them.
func (s *lostReplicaTest) changeTopicsWhileBroker3IsDown() {
	for _, topic := range []string{"reassigned", "deleted", "recreated", "recreated_elsewhere", "increased"} {
		s.createOn(topic, 1, 3)
	}
	s.addPartitionOn("recreated", 1, 3)
	s.addPartitionOn("increased", 1, 3)
	s.StopNode(3)
	s.connect()
	s.reassign("reassigned", 1, 2)
	for _, topic := range []string{"deleted", "recreated", "recreated_elsewhere"} {
		s.deleteTopic(topic)
	}
	s.createOn("recreated_elsewhere", 1, 2)
	s.createEmptyOn("recreated", 1, 3)
}

// requireOnlyOrdinaryStrays starts broker 3 after changeTopicsWhileBroker3IsDown, and requires a healthy cluster.
func (s *lostReplicaTest) requireOnlyOrdinaryStrays() {
	s.StartNode(3)
	s.awaitReplicas("recreated", 0, 1, 3)
	s.awaitReplicas("increased", 1, 1, 3)
	require.Empty(s.t, s.lostLogs())
	strays, err := filepath.Glob(filepath.Join(s.dirs[3], "re*-stray"))
	require.NoError(s.t, err)
	require.Len(s.t, strays, 4)
	s.await(func(ctx context.Context, c *assert.CollectT) {
		report, err := storagematrix.Health(ctx, s.Node(3).Addr)
		require.NoError(c, err)
		require.Equal(c, health.Healthy, report.Status, "%+v", report.Problems)
	})
}

func TestChangesWhileBrokerIsDownAreNotReportedAsLostMetadata(t *testing.T) {
	runWithBothRoles(t, func(s *lostReplicaTest) {
		s.changeTopicsWhileBroker3IsDown()
		s.requireOnlyOrdinaryStrays()
	})
}

func TestLocalMetadataThatLagsLogsIsNotReportedAsLostMetadata(t *testing.T) {
	runWithBothRoles(t, func(s *lostReplicaTest) {
		s.StopNode(3)
		restore := s.copyMetadata(3)
		s.StartNode(3)
		s.changeTopicsWhileBroker3IsDown()
		restore()
		s.requireOnlyOrdinaryStrays()
	})
}

func TestSnapshotThatHidesChangesIsNotReportedAsLostMetadata(t *testing.T) {
	runWithBothRoles(t, func(s *lostReplicaTest) {
		s.changeTopicsWhileBroker3IsDown()
		require.NoError(s.t, os.RemoveAll(filepath.Join(s.dirs[3], topics.ClusterMetadataDir)))
		s.requireOnlyOrdinaryStrays()
	}, "metadata.log.max.record.bytes.between.snapshots=1")
}
