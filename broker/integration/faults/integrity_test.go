package faults

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
)

func firstSegment(c *testcluster.Cluster, node int, partition string) string {
	return filepath.Join(c.Node(node).Dir, partition, "00000000000000000000.log")
}

// corruptText overwrites the first byte of text in a file.
func corruptText(t *testing.T, path, text string) {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte("X"), int64(bytes.Index(data, []byte(text))))
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

func TestCoordinatorDoesNotLoadCorruptOffsets(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	c := starter().StartWithDedicatedController(t, 3, "log.dir.failure.timeout.ms=5000",
		"offsets.topic.num.partitions=1", "offsets.topic.replication.factor=3")
	client := testclient.ManualPartitioning(t, c)
	testclient.CreateAssignedTopic(t, client, "t", nil, []int32{1, 2, 3})
	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Group = "g"
	commit.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic:      "t",
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Metadata: kmsg.StringPtr("intact")}},
	}}
	testclient.AwaitPartition(t, c, 1, "t", "the topic exists",
		func(kmsg.MetadataResponseTopicPartition) bool { return true })
	require.Eventually(t, func() bool {
		topics, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{
			Topic: kmsg.StringPtr("t"),
		}}}).RequestWith(t.Context(), client)
		if err != nil {
			return false
		}
		commit.Topics[0].TopicID = topics.Topics[0].TopicID
		resp, err := commit.RequestWith(t.Context(), client)
		return err == nil && resp.Topics[0].Partitions[0].ErrorCode == 0
	}, testclient.Timeout, 20*time.Millisecond)
	var replicas []int32
	testclient.AwaitPartition(t, c, 1, "__consumer_offsets", "all replicas are in sync",
		func(p kmsg.MetadataResponseTopicPartition) bool {
			replicas = p.Replicas
			return len(p.ISR) == 3 && p.Leader == replicas[0]
		})
	corruptText(t, firstSegment(c, int(replicas[1]), "__consumer_offsets-0"), "intact")
	c.StopNode(int(replicas[0]))

	client = testclient.ManualPartitioning(t, c) // The first client has cached the stopped coordinator.
	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.Groups = []kmsg.OffsetFetchRequestGroup{{Group: "g", MemberEpoch: -1}}
	var offsets []kmsg.OffsetFetchResponseGroupTopic
	require.Eventually(t, func() bool {
		resp, err := fetch.RequestWith(t.Context(), client)
		if err != nil || resp.Groups[0].ErrorCode != 0 {
			return false
		}
		offsets = resp.Groups[0].Topics
		return true
	}, testclient.Timeout, 20*time.Millisecond)
	require.Len(t, offsets, 1)
	require.Equal(t, "intact", *offsets[0].Partitions[0].Metadata)
}

// Neither replica is intact, so each must supply the records that are corrupt on the other.
func TestReplicasCorruptInDifferentPlacesRepairEachOther(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	c := starter().StartWithSingleController(t, 2, "log.dir.failure.timeout.ms=5000")
	client := testclient.ManualPartitioning(t, c)
	testclient.CreateAssignedTopic(t, client, "t", nil, []int32{1, 2})
	values := []string{"record-1", "record-2", "record-3"}
	testclient.ProduceValues(t, client, "t", values...)

	segments := []string{firstSegment(c, 1, "t-0"), firstSegment(c, 2, "t-0")}
	intact, err := os.ReadFile(segments[0])
	require.NoError(t, err)
	for i, path := range segments {
		corruptText(t, path, values[i])
	}
	c.Clock().Advance(time.Minute) // Start the first scrub pass.
	for _, path := range segments {
		require.Eventually(t, func() bool {
			data, err := os.ReadFile(path)
			return err == nil && bytes.Equal(data, intact)
		}, testclient.Timeout, 20*time.Millisecond, path)
	}
	testclient.AwaitPartition(t, c, 1, "t", "both replicas are in sync",
		func(p kmsg.MetadataResponseTopicPartition) bool {
			return len(p.ISR) == 2
		})
	require.Equal(t, values, testclient.ConsumeValues(t, c, "t", len(values)))
}

// The leader must not give up the record while a replica that may have it is down.
func TestReplicasContinueWithoutRecordThatIsCorruptOnAllOfThem(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	c := starter().StartWithDedicatedController(t, 3, "log.dir.failure.timeout.ms=5000")
	client := testclient.ManualPartitioning(t, c)
	values := []string{"record-1", "record-2", "record-3"}
	for topic, replicas := range map[string][]int32{"shared": {1, 2}, "copied": {1, 2, 3}} {
		testclient.CreateAssignedTopic(t, client, topic, nil, replicas)
		testclient.ProduceValues(t, client, topic, values...)
		testclient.AwaitPartition(t, c, 1, topic, "all replicas are in sync", testclient.FullyReplicated)
		corruptText(t, firstSegment(c, 1, topic+"-0"), values[1])
		corruptText(t, firstSegment(c, 2, topic+"-0"), values[1])
	}
	c.StopNode(3)
	c.Clock().Advance(time.Minute) // Start the first scrub pass.
	require.Equal(t, []string{values[0], values[2]}, testclient.ConsumeValues(t, c, "shared", 2))
	testclient.AwaitPartition(t, c, 1, "shared", "both replicas are in sync", testclient.FullyReplicated)

	c.StartNode(3)
	require.Equal(t, values, testclient.ConsumeValues(t, c, "copied", len(values)))
}
