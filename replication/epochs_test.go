package replication

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/metadata"
)

// replicatedTopic is a topic with a partition on brokers 1 and 2, of which 1 is this one.
func replicatedTopic(leader int32, isr ...int32) []metadata.Record {
	records := topicRecords("t", 1, 1, leader)
	p := records[1].(*metadata.PartitionRecord)
	p.Replicas, p.ISR, p.Directories = []int32{1, 2}, isr, make([]metadata.UUID, 2)
	return records
}

func elected(leader int32, isr ...int32) *metadata.PartitionChangeRecord {
	return &metadata.PartitionChangeRecord{TopicID: metadata.UUID{1}, Leader: &leader, ISR: isr}
}

// What was appended in one leader epoch says nothing in the next ones: its records may have made room for others.
func TestNothingOfOneLeaderEpochCountsInAnother(t *testing.T) {
	n := newNode(t)
	n.apply(replicatedTopic(1, 1, 2)...)
	p := n.Partition("t", 0)
	_, epoch, _ := p.Leader()
	result, err := p.Append(AppendRequest{Batch: testBatch(t, 5), Acks: 1})
	require.NoError(t, err)
	require.EqualValues(t, 4, result.LastOffset)
	require.Zero(t, p.HighWatermarkOf(epoch))

	n.apply(elected(2, 2)) // broker 2 leads, and never had these records, but others
	_, following, _ := p.Leader()
	require.NoError(t, p.truncate(p.position(following), 0, false))
	others := testBatch(t, 7)
	require.NoError(t, p.replicate(p.position(following), others, 7, 0))
	require.EqualValues(t, -1, p.HighWatermarkOf(epoch), "a coordinator would answer that its records are committed")
	require.NoError(t, p.truncate(p.position(following), 2, false))

	n.apply(elected(1, 1))
	p.appended(result.LastOffset+1, epoch, nil) // the first append's thread had to wait for a processor all the time
	_, highWatermark, _, logEnd := p.Offsets()
	require.LessOrEqual(t, highWatermark, logEnd, "records that are not there are committed")
	done, err := p.Committed(result.LastOffset, epoch)
	require.True(t, done)
	require.ErrorIs(t, err, ErrNotLeader)
}

// A reassignment raises the leader epoch though the leader stays, and so do its records. A producer that was told otherwise
// would send them again.
func TestARecordIsCommittedAlsoInTheNextEpochOfTheSameLeader(t *testing.T) {
	n := newNode(t)
	n.apply(replicatedTopic(1, 1, 2)...)
	p := n.Partition("t", 0)
	result, err := p.Append(AppendRequest{Batch: testBatch(t, 5), Acks: 1})
	require.NoError(t, err)
	n.apply(elected(1, 1, 2))
	done, err := p.Committed(result.LastOffset, result.LeaderEpoch)
	require.False(t, done, "%v", err)
	n.apply(elected(1, 1))
	require.NoError(t, p.begin())
	require.True(t, p.MayBeCommitted(result.LastOffset, result.LeaderEpoch))
	done, err = p.Committed(result.LastOffset, result.LeaderEpoch)
	require.True(t, done)
	require.NoError(t, err)

	n.apply(elected(-1, 1), elected(1, 1)) // both at once: another might have led
	done, err = p.Committed(result.LastOffset, result.LeaderEpoch)
	require.True(t, done)
	require.ErrorIs(t, err, ErrNotLeader)
}
