package replication

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/server/metadata"
)

// replicatedTopic returns the records for a partition on brokers 1 (the local broker) and 2.
func replicatedTopic(leader int32, isr ...int32) []metadata.Record {
	records := topicRecords("t", 1, 1, leader)
	p := records[1].(*metadata.PartitionRecord)
	p.Replicas, p.ISR, p.Directories = []int32{1, 2}, isr, make([]metadata.UUID, 2)
	return records
}

func electionRecord(leader int32, isr ...int32) *metadata.PartitionChangeRecord {
	return &metadata.PartitionChangeRecord{TopicID: metadata.UUID{1}, Leader: &leader, ISR: isr}
}

// After another broker has led, the offsets of an earlier append may hold different records.
func TestAppendFromLostLeadershipIsNotCommitted(t *testing.T) {
	n := newTestNode(t)
	n.apply(replicatedTopic(1, 1, 2)...)
	p := n.Partition("t", 0)
	_, epoch, _ := p.Leader()
	result, err := p.Append(AppendRequest{Batch: testBatch(t, 5), Acks: 1})
	require.NoError(t, err)
	require.EqualValues(t, 4, result.LastOffset)
	require.Zero(t, p.HighWatermarkInEpoch(epoch))

	// Broker 2 becomes leader with different records at these offsets.
	n.apply(electionRecord(2, 2))
	_, followerEpoch, _ := p.Leader()
	require.NoError(t, p.truncateAsFollower(p.currentFetchPosition(followerEpoch), 0, false))
	others := testBatch(t, 7)
	require.NoError(t, p.appendAsFollower(p.currentFetchPosition(followerEpoch), others, 7, 0))
	require.EqualValues(t, -1, p.HighWatermarkInEpoch(epoch),
		"a coordinator would treat its truncated records as committed")
	require.NoError(t, p.truncateAsFollower(p.currentFetchPosition(followerEpoch), 2, false))

	n.apply(electionRecord(1, 1))
	// Simulate the first append's goroutine resuming only now.
	p.onLeaderAppend(result.LastOffset+1, epoch, nil)
	_, highWatermark, _, logEnd := p.Offsets()
	require.LessOrEqual(t, highWatermark, logEnd, "high watermark exceeds the log end offset")
	done, err := p.CheckCommitted(result.LastOffset, epoch)
	require.True(t, done)
	require.ErrorIs(t, err, ErrNotLeader)
}

// A reassignment bumps the leader epoch without changing the leader or its records. Failing the
// pending produce request would cause a duplicate on retry.
func TestAppendCommitsAcrossEpochBumpWithSameLeader(t *testing.T) {
	n := newTestNode(t)
	n.apply(replicatedTopic(1, 1, 2)...)
	p := n.Partition("t", 0)
	result, err := p.Append(AppendRequest{Batch: testBatch(t, 5), Acks: 1})
	require.NoError(t, err)
	n.apply(electionRecord(1, 1, 2))
	done, err := p.CheckCommitted(result.LastOffset, result.LeaderEpoch)
	require.False(t, done, "%v", err)
	n.apply(electionRecord(1, 1))
	require.NoError(t, p.startLeaderEpoch())
	require.True(t, p.MayBeCommitted(result.LastOffset, result.LeaderEpoch))
	done, err = p.CheckCommitted(result.LastOffset, result.LeaderEpoch)
	require.True(t, done)
	require.NoError(t, err)

	// Two epochs in one delta: another broker could have led in between.
	n.apply(electionRecord(-1, 1), electionRecord(1, 1))
	done, err = p.CheckCommitted(result.LastOffset, result.LeaderEpoch)
	require.True(t, done)
	require.ErrorIs(t, err, ErrNotLeader)
}
