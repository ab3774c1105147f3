package faults

import (
	"context"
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
	testtier.Require(t, testtier.Release)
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

func TestAbortedRecordsStayHiddenAfterAllReplicasLoseTheMarker(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	c := starter().StartWithDedicatedController(t, 3, "min.insync.replicas=2")
	uncompressed := kgo.ProducerBatchCompression(kgo.NoCompression())
	client := testclient.ManualPartitioning(t, c, uncompressed)
	testclient.CreateAssignedTopic(t, client, "t", map[string]string{"segment.bytes": "1048576"}, []int32{1, 2, 3})
	padding := strings.Repeat(" ", 600<<10) // Each record starts a segment.
	producer := testclient.ManualPartitioning(t, c, uncompressed, kgo.TransactionalID("id"))
	for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		require.NoError(t, producer.BeginTransaction())
		testclient.ProduceValues(t, producer, "t", fmt.Sprint(end, padding), fmt.Sprint(end, padding))
		require.NoError(t, producer.EndTransaction(t.Context(), end))
	}
	requireOnlyCommitted := func() {
		readCommitted := kgo.FetchIsolationLevel(kgo.ReadCommitted())
		consumer := testclient.ManualPartitioning(t, c, kgo.ConsumeTopics("t"), readCommitted)
		ctx, cancel := context.WithTimeout(t.Context(), testclient.Timeout)
		defer cancel()
		var offsets []int64
		for len(offsets) < 2 && ctx.Err() == nil {
			consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { offsets = append(offsets, r.Offset) })
		}
		require.Equal(t, []int64{3, 4}, offsets)
	}
	requireOnlyCommitted()
	testclient.AwaitPartition(t, c, 1, "t", "all replicas are in sync", testclient.FullyReplicated)

	var dirs []string
	for id := 1; id <= 3; id++ {
		dirs = append(dirs, filepath.Join(c.Node(id).Dir, "t-0"))
		c.StopNode(id)
		for _, suffix := range []string{"log", "index", "timeindex", "txnindex"} {
			require.NoError(t, os.Remove(filepath.Join(dirs[id-1], fmt.Sprintf("%020d.%s", 1, suffix))))
		}
	}
	c.StartNodes(1, 2, 3)
	requireOnlyCommitted()
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		for _, dir := range dirs {
			assert.NoFileExists(t, filepath.Join(dir, "corruption-checkpoint"))
		}
	}, testclient.Timeout, 20*time.Millisecond)
	// The followers have copied the marker.
	for id := 1; id <= 2; id++ {
		testclient.AwaitPartition(t, c, 3, "t", "all replicas are in sync", testclient.FullyReplicated)
		c.StopNode(id)
		requireOnlyCommitted()
		c.StartNodes(id)
	}
}
