package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker"
	"minikafka/config"
	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
)

// Node 1 generates the cluster ID of a static quorum and is the standalone node of a dynamic one.
func TestRollingDiskReplacementKeepsQuorumAndRecords(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) *testcluster.Cluster{
		"static": func(t *testing.T) *testcluster.Cluster { return starter().StartStaticQuorum(t, 3) },
		"standalone": func(t *testing.T) *testcluster.Cluster {
			c := starter().StartDynamicQuorum(t, 3)
			for id := 2; id <= 3; id++ {
				c.StartNode(id)
				addVoter(t, c, 1, id)
			}
			return c
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := start(t)
			client := testclient.ManualPartitioning(t, c)
			testclient.CreateAssignedTopic(t, client, "a", nil, []int32{1, 2, 3})
			testclient.ProduceValues(t, client, "a", "x", "y")
			for id := 1; id <= 3; id++ {
				dir := c.Node(id).Dir
				c.KillNode(id)
				testclient.AwaitPartition(t, c, id%3+1, "a", "the killed broker leaves the ISR",
					testclient.Excludes(int32(id)))
				require.NoError(t, os.RemoveAll(dir))
				c.StartNode(id)
				testclient.AwaitPartition(t, c, id, "a", "all replicas are in sync", testclient.FullyReplicated)
			}
			require.Equal(t, []string{"x", "y"}, testclient.ConsumeValues(t, c, "a", 2))
		})
	}
}

func TestControllerRefetchesLostMetadataLog(t *testing.T) {
	t.Parallel()
	c := starter().StartStaticQuorum(t, 3)
	client := testclient.ManualPartitioning(t, c)
	testclient.CreateAssignedTopic(t, client, "a", nil, []int32{2})
	testclient.ProduceValues(t, client, "a", "x")
	dir := c.Node(2).Dir
	c.StopNode(2)
	require.NoError(t, os.RemoveAll(filepath.Join(dir, "__cluster_metadata-0")))
	c.StartNode(2)
	require.Equal(t, []string{"x"}, testclient.ConsumeValues(t, c, "a", 1))
}

// Node 2 has found no peer by the time that the others start.
func TestControllerWithoutMetadataLogWaitsForPeers(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	c := starter().StartStaticQuorum(t, 3)
	client := testclient.ManualPartitioning(t, c)
	testclient.CreateAssignedTopic(t, client, "a", nil, []int32{2})
	testclient.ProduceValues(t, client, "a", "x")
	dir := c.Node(2).Dir
	c.StopAll()
	require.NoError(t, os.RemoveAll(filepath.Join(dir, "__cluster_metadata-0")))
	unblock := c.BlockOutbound(2)
	time.AfterFunc(3*time.Second, unblock) // A probe times out after 2 s.
	c.StartNodes(1, 2, 3)
	require.Equal(t, []string{"x"}, testclient.ConsumeValues(t, c, "a", 1))
}

func TestRecoverQuorumKeepsSurvivorsRecords(t *testing.T) {
	t.Parallel()
	c := starter().StartStaticQuorum(t, 3)
	client := testclient.ManualPartitioning(t, c)
	testclient.CreateAssignedTopic(t, client, "a", nil, []int32{1, 2, 3})
	testclient.CreateAssignedTopic(t, client, "gone", nil, []int32{1, 2})
	testclient.ProduceValues(t, client, "a", "x", "y")
	testclient.AwaitPartition(t, c, 3, "gone", "topic exists",
		func(kmsg.MetadataResponseTopicPartition) bool { return true })
	dirs, properties := []string{c.Node(1).Dir, c.Node(2).Dir}, config.DevDefaults(c.Node(3).Dir)
	properties["node.id"] = "3"
	options := broker.Options{Config: config.New(properties)}
	_, err := broker.RecoverQuorum(t.Context(), options, true)
	require.ErrorContains(t, err, "still running")
	c.PartitionNetwork(3, 1) // The survivor must not learn that the others fail.
	c.PartitionNetwork(3, 2)
	for id := 1; id <= 3; id++ {
		c.KillNode(id)
	}
	c.HealNetwork()
	for _, dir := range dirs {
		require.NoError(t, os.RemoveAll(dir))
	}

	plan, err := broker.RecoverQuorum(t.Context(), options, true)
	require.NoError(t, err)
	require.Equal(t, []int32{1, 2}, plan.RemovedVoters)
	require.Equal(t, []string{"gone-0"}, plan.Unreplicated)
	c.StartNode(3)
	c.StartNodes(1, 2)
	testclient.AwaitPartition(t, c, 3, "a", "all replicas are in sync", testclient.FullyReplicated)
	testclient.AwaitPartition(t, c, 3, "a", "no lost leader epoch is reused",
		func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.LeaderEpoch >= 1000
		})
	require.Equal(t, []string{"x", "y"}, testclient.ConsumeValues(t, c, "a", 2))
	voters, _ := quorumMembers(t, c, 3)
	require.Equal(t, []int32{1, 2, 3}, voters)
}

// The restored copy has a clean shutdown marker, and its broker is the partition's last leader.
func TestRolledBackLastLeaderIsNotElected(t *testing.T) {
	t.Parallel()
	c := starter().StartWithDedicatedController(t, 3)
	testclient.CreateAssignedTopic(t, testclient.ManualPartitioning(t, c), "a", nil, []int32{1, 2})
	testclient.ProduceValues(t, testclient.ManualPartitioning(t, c), "a", "x")
	dir, backup := c.Node(1).Dir, t.TempDir()
	c.StopNode(1)
	require.NoError(t, os.CopyFS(backup, os.DirFS(dir)))
	c.StartNode(1)
	testclient.AwaitPartition(t, c, 1, "a", "both replicas are in sync",
		func(p kmsg.MetadataResponseTopicPartition) bool {
			return len(p.ISR) == 2
		})
	testclient.ProduceValues(t, testclient.ManualPartitioning(t, c), "a", "y")
	c.StopNode(2)
	c.StopNode(1)
	require.NoError(t, os.RemoveAll(dir))
	require.NoError(t, os.CopyFS(dir, os.DirFS(backup)))
	c.StartNode(1)
	c.StartNode(2)
	testclient.AwaitPartition(t, c, 2, "a", "the longer log is elected",
		func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader == 2 })
	require.Equal(t, []string{"x", "y"}, testclient.ConsumeValues(t, c, "a", 2))
}

// `rm -r dir/*` keeps the dot files, which then describe a later run than the restored metadata.
func TestClusterContinuesAfterRestoreWithoutDotFiles(t *testing.T) {
	t.Parallel()
	c := starter().StartStaticQuorum(t, 3)
	testclient.CreateAssignedTopic(t, testclient.ManualPartitioning(t, c), "a", nil, []int32{1, 2, 3})
	testclient.ProduceValues(t, testclient.ManualPartitioning(t, c), "a", "x")
	backups := map[string]string{c.Node(1).Dir: t.TempDir(), c.Node(2).Dir: t.TempDir(), c.Node(3).Dir: t.TempDir()}
	c.StopAll()
	for dir, backup := range backups {
		require.NoError(t, os.CopyFS(backup, os.DirFS(dir)))
	}
	for range 2 { // The incarnation record covers two runs.
		c.StartNodes(1, 2, 3)
		c.StopAll()
	}
	for dir, backup := range backups {
		current, _ := filepath.Glob(filepath.Join(dir, "[^.]*"))
		dotFiles, _ := filepath.Glob(filepath.Join(backup, ".*"))
		for _, path := range append(current, dotFiles...) {
			require.NoError(t, os.RemoveAll(path))
		}
		require.NoError(t, os.CopyFS(dir, os.DirFS(backup)))
	}
	c.StartNodes(1, 2, 3)
	testclient.AwaitPartition(t, c, 1, "a", "all replicas are in sync", testclient.FullyReplicated)
	require.Equal(t, []string{"x"}, testclient.ConsumeValues(t, c, "a", 1))
}

// Node 1 alternates between its volume and the directory at the volume's mount point.
func TestNodeRejoinsAfterVolumeIsMountedLate(t *testing.T) {
	t.Parallel()
	for name, layout := range map[string]struct{ volume, properties string }{
		"only directory":        {"a", "log.dirs={dir}/a"},
		"first of several":      {"a", "log.dirs={dir}/a,{dir}/b"},
		"second of several":     {"b", "log.dirs={dir}/a,{dir}/b"},
		"metadata directory":    {"m", "log.dirs={dir}/a metadata.log.dir={dir}/m"},
		"only a data directory": {"a", "log.dirs={dir}/a metadata.log.dir={dir}/m"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if name != "only directory" {
				testtier.Require(t, testtier.Release)
			}
			c := starter().StartStaticQuorum(t, 3, strings.Fields(layout.properties)...)
			client := testclient.ManualPartitioning(t, c)
			topics := []string{"t1", "t2"} // Each log directory gets a partition.
			for _, topic := range topics {
				testclient.CreateAssignedTopic(t, client, topic, nil, []int32{1, 2, 3})
				testclient.ProduceValues(t, client, topic, "first")
			}
			path := filepath.Join(c.Node(1).Dir, layout.volume)
			hidden := t.TempDir()
			want := []string{"first"}
			for round, stop := range []func(int){c.StopNode, c.KillNode, c.KillNode, c.StopNode} {
				stop(1)
				swapDirs(t, path, hidden)
				c.StartNode(1)
				want = append(want, strconv.Itoa(round))
				for _, topic := range topics {
					testclient.AwaitPartition(t, c, 1, topic, "all replicas are in sync", testclient.FullyReplicated)
					testclient.ProduceValues(t, testclient.ManualPartitioning(t, c), topic, want[len(want)-1])
				}
			}
			c.StopNode(2) // The quorum needs the vote of node 1, which also becomes the leader of the partitions.
			for _, topic := range topics {
				testclient.AwaitPartition(t, c, 1, topic, "node 2 leaves the ISR", testclient.Excludes(2))
				require.Equal(t, want, testclient.ConsumeValues(t, c, topic, len(want)))
			}
		})
	}
}

func swapDirs(t *testing.T, a, b string) {
	t.Helper()
	spare := filepath.Join(t.TempDir(), "spare")
	require.NoError(t, errors.Join(os.Rename(a, spare), os.Rename(b, a), os.Rename(spare, b)))
}

// With --initial-controllers, the directory at the mount point gets the ID of the volume.
func TestPartitionWaitsForUnmountedVolumeWithSameDirectoryID(t *testing.T) {
	t.Parallel()
	c := starter().StartWithDedicatedController(t, 2)
	configs := map[string]string{"min.insync.replicas": "1"}
	testclient.CreateAssignedTopic(t, testclient.ManualPartitioning(t, c), "a", configs, []int32{1, 2})
	testclient.ProduceValues(t, testclient.ManualPartitioning(t, c), "a", "x")
	c.StopNode(2)
	testclient.ProduceValues(t, testclient.ManualPartitioning(t, c), "a", "y")
	dir, hidden := c.Node(1).Dir, t.TempDir()
	c.StopNode(1)
	require.NoError(t, os.Link(filepath.Join(dir, "meta.properties"), filepath.Join(hidden, "meta.properties")))
	swapDirs(t, dir, hidden)
	c.StartNodes(1, 2)
	testclient.AwaitPartition(t, c, 2, "a", "the replica is offline, and no other leads",
		func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.Leader == -1 && slices.Equal(p.OfflineReplicas, []int32{1})
		})

	c.StopNode(1)
	swapDirs(t, dir, hidden)
	c.StartNode(1)
	testclient.AwaitPartition(t, c, 2, "a", "both replicas are in sync",
		func(p kmsg.MetadataResponseTopicPartition) bool { return len(p.ISR) == 2 })
	require.Equal(t, []string{"x", "y"}, testclient.ConsumeValues(t, c, "a", 2))
}
