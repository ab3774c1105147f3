package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testtier"
)

// Each record is a segment. The test stops all nodes, and deletes the listed records of each.
func TestReplicasCollectTheSegmentsThatAnyOfThemHas(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	topics := map[string]struct {
		deleted [3][]int
		lost    []int
	}{
		"one-copy-each": {deleted: [3][]int{{0, 1}, {0, 2}, {1, 2}}},
		"same":          {deleted: [3][]int{{0, 2}, {0, 2}, {0, 2}}, lost: []int{0, 2}},
		"nested":        {deleted: [3][]int{{0, 1, 2}, {0}, {0, 1, 2}}, lost: []int{0}},
	}
	c := starter().StartWithDedicatedController(t, 3, "log.dir.failure.timeout.ms=5000", "min.insync.replicas=2")
	client := testclient.ManualPartitioning(t, c, kgo.ProducerBatchCompression(kgo.NoCompression()))
	value := func(i int) string { return fmt.Sprint(i, strings.Repeat(" ", 600<<10)) }
	for name := range topics {
		testclient.CreateAssignedTopic(t, client, name, map[string]string{"segment.bytes": "1048576"}, []int32{1, 2, 3})
		testclient.ProduceValues(t, client, name, value(0), value(1), value(2), value(3))
		testclient.AwaitPartition(t, c, 1, name, "all replicas are in sync", testclient.FullyReplicated)
	}
	dirs := []string{c.Node(1).Dir, c.Node(2).Dir, c.Node(3).Dir}
	for _, id := range []int{1, 2, 3} {
		c.StopNode(id)
		for name, topic := range topics {
			for _, offset := range topic.deleted[id-1] {
				require.NoError(t, os.Remove(filepath.Join(dirs[id-1], name+"-0", fmt.Sprintf("%020d.log", offset))))
			}
		}
	}
	c.StartNodes(1, 2, 3)

	glob := func(pattern string) (paths []string) {
		for _, dir := range dirs {
			matches, _ := filepath.Glob(filepath.Join(dir, pattern)) // The pattern is valid.
			paths = append(paths, matches...)
		}
		return paths
	}
	client = testclient.ManualPartitioning(t, c)
	for name, topic := range topics {
		testclient.ProduceValues(t, client, name, "4")
		want := slices.DeleteFunc([]int{0, 1, 2, 3, 4}, func(i int) bool { return slices.Contains(topic.lost, i) })
		for i, got := range testclient.ConsumeValues(t, c, name, len(want)) {
			require.Equal(t, fmt.Sprint(want[i]), strings.TrimSpace(got), name)
		}
		testclient.AwaitPartition(t, c, 1, name, "all replicas are in sync", testclient.FullyReplicated)
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			assert.Empty(t, glob(name+"-0/corruption-checkpoint"))
		}, testclient.Timeout, 20*time.Millisecond)
		require.Len(t, glob("*."+name+"-0.*.lost"), len(topic.lost), name)
	}
	require.Empty(t, glob("*-stray"))
}
