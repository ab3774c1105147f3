package cluster

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testclient"
)

// moveLog starts moving a node's replica of partition 0 to its other log directory.
func moveLog(t *testing.T, c *kgo.Client, node int32, topic string) {
	t.Helper()
	current, _ := logDirs(t, c, node, topic)
	to := filepath.Join(filepath.Dir(current), map[string]string{"a": "b", "b": "a"}[filepath.Base(current)])
	req := kmsg.NewPtrAlterReplicaLogDirsRequest()
	req.Dirs = []kmsg.AlterReplicaLogDirsRequestDir{{
		Dir: to, Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: topic, Partitions: []int32{0}}},
	}}
	resp, err := c.Broker(int(node)).Request(t.Context(), req)
	require.NoError(t, err)
	require.Zero(t, resp.(*kmsg.AlterReplicaLogDirsResponse).Topics[0].Partitions[0].ErrorCode, "node %d, to %s", node,
		to)
}

// logDirs returns the directories of the current and the future replica of partition 0 on a node.
func logDirs(t *testing.T, c *kgo.Client, node int32, topic string) (current, future string) {
	t.Helper()
	resp, err := c.Broker(int(node)).Request(t.Context(), kmsg.NewPtrDescribeLogDirsRequest())
	require.NoError(t, err)
	for _, dir := range resp.(*kmsg.DescribeLogDirsResponse).Dirs {
		for _, found := range dir.Topics {
			switch {
			case found.Topic != topic:
			case found.Partitions[0].IsFuture:
				future = dir.Dir
			default:
				current = dir.Dir
			}
		}
	}
	return current, future
}

// The leader and a follower move their replicas concurrently under load, and the leader is killed
// during the move.
func TestAlterReplicaLogDirsSurvivesLeaderKillUnderLoad(t *testing.T) {
	t.Parallel()
	nodes := starter().StartWithSingleController(t, 3, "log.dirs={dir}/a,{dir}/b")
	c := testclient.ManualPartitioning(t, nodes)
	testclient.CreateAssignedTopic(t, c, "t", map[string]string{"min.insync.replicas": "2"}, []int32{3, 2, 1})
	filler := strings.Repeat("x", 10_000)
	produced := 0
	writeSome := func(n int) {
		for range n {
			testclient.ProduceValues(t, c, "t", fmt.Sprint(produced, filler))
			produced++
		}
	}
	writeSome(300)
	before := map[int32]string{}
	for _, node := range []int32{2, 3} {
		before[node], _ = logDirs(t, c, node, "t")
		moveLog(t, c, node, "t")
	}
	writeSome(20)
	nodes.KillNode(3)
	writeSome(20)
	nodes.StartNode(3)
	writeSome(20)
	for node, dir := range before {
		require.Eventually(t, func() bool {
			current, future := logDirs(t, c, node, "t")
			return current != "" && current != dir && future == ""
		}, testclient.Timeout, 20*time.Millisecond, "node %d moves its log out of %s", node, dir)
	}
	testclient.AwaitPartition(t, nodes, 2, "t", "all replicas are in sync",
		func(p kmsg.MetadataResponseTopicPartition) bool {
			return len(p.ISR) == 3
		})
	nodes.StopNode(2) // Make the consumer read the replica that node 3 moved.
	for i, v := range testclient.ConsumeValues(t, nodes, "t", produced) {
		require.Equal(t, fmt.Sprint(i, filler), v)
	}
}
