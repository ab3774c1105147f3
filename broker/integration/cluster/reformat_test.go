package cluster

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker"
	"minikafka/config"
	"minikafka/internal/testutil/testclient"
)

// A cluster's first controller still has --standalone after losing its disk, so it bootstraps an
// empty cluster with the same cluster ID.
func TestVotersIgnoreReformattedStandaloneController(t *testing.T) {
	t.Parallel()
	t.Run("old directory is still a voter", func(t *testing.T) { testReformattedController(t, false) })
	t.Run("old directory was removed as a voter", func(t *testing.T) { testReformattedController(t, true) })
}

func testReformattedController(t *testing.T, removed bool) {
	t.Parallel()
	c := starter().StartDynamicQuorum(t, 3)
	for id := 2; id <= 3; id++ {
		c.StartNode(id)
		addVoter(t, c, 1, id)
	}
	testclient.CreateAssignedTopic(t, testclient.ManualPartitioning(t, c), "a", nil, []int32{2, 3})
	dir := c.Node(1).Dir
	if removed {
		removeVoter(t, c, 2, 1, directoryID(t, dir))
	}
	c.StopAll()
	meta, err := os.ReadFile(filepath.Join(dir, "meta.properties"))
	require.NoError(t, err)
	require.NoError(t, os.RemoveAll(dir))
	cluster := regexp.MustCompile(`cluster.id=(\S+)`).FindStringSubmatch(string(meta))[1]
	require.NoError(t, broker.Format(t.Context(), broker.Options{
		Config:     config.New(config.DevDefaults(dir)),
		ClusterID:  cluster,
		Standalone: true,
	}))
	c.StartNode(1)

	c.PartitionNetwork(2, 3) // Make nodes 2 and 3 reach node 1 before they reach each other.
	defer time.AfterFunc(3*time.Second, c.HealNetwork).Stop()
	c.StartNodes(2, 3)
	for id := 2; id <= 3; id++ {
		testclient.AwaitPartition(t, c, id, "a", "topic exists", func(p kmsg.MetadataResponseTopicPartition) bool {
			return len(p.Replicas) == 2
		})
	}
	// Node 1 exits with an error once its periodic check finds the other quorum, so a clean stop
	// could fail.
	c.KillNode(1)
}

// The metadata log of an expanded quorum starts with a single voter. If that node refetches only a
// prefix of the log onto a new disk, the prefix names it as the only voter.
func TestControllerWithPartialLogDoesNotBecomeSoleVoter(t *testing.T) {
	t.Parallel()
	const log = "__cluster_metadata-0"
	c := starter().StartDynamicQuorum(t, 3)
	dir, fetched := c.Node(1).Dir, t.TempDir()
	c.StopNode(1)
	require.NoError(t, os.CopyFS(filepath.Join(fetched, log), os.DirFS(filepath.Join(dir, log))))
	replace := func(name, pattern, with string) {
		text, err := os.ReadFile(filepath.Join(dir, name))
		require.NoError(t, err)
		require.Regexp(t, pattern, string(text))
		require.NoError(t, os.WriteFile(
			filepath.Join(fetched, name), regexp.MustCompile(pattern).ReplaceAll(text, []byte(with)), 0o600,
		))
	}
	replace("meta.properties", `directory.id=\S+`, "directory.id=vhM0yFdtRl2T34Oie8FhQw")
	replace(log+"/quorum-state", `"leaderId":1(.*),"crc32":"\w+"`, `"leaderId":2$1`)
	c.StartNode(1)
	for id := 2; id <= 3; id++ {
		c.StartNode(id)
		addVoter(t, c, 1, id)
	}
	testclient.CreateAssignedTopic(t, testclient.ManualPartitioning(t, c), "a", nil, []int32{2, 3})
	c.StopNode(1)
	require.NoError(t, os.RemoveAll(dir))
	require.NoError(t, os.CopyFS(dir, os.DirFS(fetched)))
	c.StartNode(1)
	voters, _ := quorumMembers(t, c, 1)
	require.Equal(t, []int32{1, 2, 3}, voters)
	testclient.AwaitPartition(t, c, 1, "a", "topic exists", func(p kmsg.MetadataResponseTopicPartition) bool {
		return len(p.Replicas) == 2
	})
}
