package brokertest_test

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker"
	"minikafka/brokertest"
	"minikafka/config"
)

// The first controller of a cluster is still told --standalone when it has lost its disk, and so it begins an empty cluster with the same id.
func TestVotersDoNotFollowOneOfThemThatBeganAnew(t *testing.T) {
	t.Run("its old disk votes", func(t *testing.T) { beginAnew(t, false) })
	t.Run("its old disk was removed", func(t *testing.T) { beginAnew(t, true) })
}

func beginAnew(t *testing.T, removed bool) {
	c := brokertest.Growing(t, 3)
	for id := 2; id <= 3; id++ {
		c.StartNode(id)
		addVoter(t, c, 1, id)
	}
	create(t, clientOf(t, c), "a", nil, []int32{2, 3})
	dir := c.Node(1).Dir
	if removed {
		removeVoter(t, c, 2, 1, directoryOf(t, dir))
	}
	c.StopNodes()
	meta, err := os.ReadFile(filepath.Join(dir, "meta.properties"))
	require.NoError(t, err)
	require.NoError(t, os.RemoveAll(dir))
	cluster := regexp.MustCompile(`cluster.id=(\S+)`).FindStringSubmatch(string(meta))[1]
	require.NoError(t, broker.Format(t.Context(), broker.Options{Config: config.New(config.Dev(dir)), ClusterID: cluster, Standalone: true}))
	c.StartNode(1)

	c.Partition(2, 3) // they find the first before they find each other
	defer time.AfterFunc(3*time.Second, c.Heal).Stop()
	c.StartNodes(2, 3)
	for id := 2; id <= 3; id++ {
		awaitPartition(t, c, id, "a", "there", func(p kmsg.MetadataResponseTopicPartition) bool { return len(p.Replicas) == 2 })
	}
}

// The log of a cluster that has grown begins with one voter. When that node fetches it onto a new disk, and stops half way, it reads that it is alone.
func TestFirstControllerWithANewDiskIsNotAloneWhereItsCopyOfTheLogEnds(t *testing.T) {
	const log = "__cluster_metadata-0"
	c := brokertest.Growing(t, 3)
	dir, fetched := c.Node(1).Dir, t.TempDir()
	c.StopNode(1)
	require.NoError(t, os.CopyFS(filepath.Join(fetched, log), os.DirFS(filepath.Join(dir, log))))
	replace := func(name, pattern, with string) {
		text, err := os.ReadFile(filepath.Join(dir, name))
		require.NoError(t, err)
		require.Regexp(t, pattern, string(text))
		require.NoError(t, os.WriteFile(filepath.Join(fetched, name), regexp.MustCompile(pattern).ReplaceAll(text, []byte(with)), 0o600))
	}
	replace("meta.properties", `directory.id=\S+`, "directory.id=vhM0yFdtRl2T34Oie8FhQw")
	replace(log+"/quorum-state", `"leaderId":1`, `"leaderId":2`)
	c.StartNode(1)
	for id := 2; id <= 3; id++ {
		c.StartNode(id)
		addVoter(t, c, 1, id)
	}
	create(t, clientOf(t, c), "a", nil, []int32{2, 3})
	c.KillNode(1)
	require.NoError(t, os.RemoveAll(dir))
	require.NoError(t, os.CopyFS(dir, os.DirFS(fetched)))
	c.StartNode(1)
	voters, _ := votersAt(t, c, 1)
	require.Equal(t, []int32{1, 2, 3}, voters)
	awaitPartition(t, c, 1, "a", "there", func(p kmsg.MetadataResponseTopicPartition) bool { return len(p.Replicas) == 2 })
}
