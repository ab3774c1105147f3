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
	c := brokertest.Growing(t, 3)
	for id := 2; id <= 3; id++ {
		c.StartNode(id)
		addVoter(t, c, 1, id)
	}
	create(t, clientOf(t, c), "a", nil, []int32{2, 3})
	dir := c.Node(1).Dir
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
