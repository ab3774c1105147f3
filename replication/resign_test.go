package replication

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/server/metadata"
)

// Apache Kafka's controller records a returning replica's directory without electing the replica.
func TestReturnedReplicaRepeatsAssignmentUntilElected(t *testing.T) {
	n := newTestNode(t)
	n.simulated = true
	n.apply(replicatedTopic(1, 1, 2)...)
	topic, directory := metadata.UUID{1}, metadata.UUID(n.Partition("t", 0).Log().DirID())
	want := []DirAssignment{{Topic: topic, Directory: directory}}
	n.apply(&metadata.PartitionChangeRecord{
		TopicID:     topic,
		Leader:      new(metadata.NoLeader),
		ISR:         []int32{1},
		Directories: []metadata.UUID{metadata.ResignedDirectory, {2}},
	})
	require.Equal(t, want, n.checkReplicas())
	n.apply(&metadata.PartitionChangeRecord{TopicID: topic, Directories: []metadata.UUID{directory, {2}}})
	for range 2 {
		require.Equal(t, want, n.checkReplicas())
	}
	n.apply(&metadata.PartitionChangeRecord{TopicID: topic, Leader: new(int32(1))})
	require.Empty(t, n.checkReplicas())
}

func TestLeaderIsConfirmedOnlyByOngoingFetchesOfAllInSyncFollowers(t *testing.T) {
	s := newISRTracker(isrTrackerOptions{
		self:      1,
		replicas:  []int32{1, 2, 3, 4},
		isr:       []int32{1, 2, 3},
		minInsync: 1,
		eligible:  anyReplica,
		now:       testTime(0),
	})
	fetch := func(second int, ids ...int32) bool {
		for _, id := range ids {
			s.onFetch(followerProgress{replica: id, brokerEpoch: 1, eligible: true, now: testTime(second)})
		}
		return s.confirmedByFollowers(testTime(second))
	}
	require.False(t, fetch(0, 2, 3))
	require.False(t, fetch(1, 2), "follower 3 has fetched only once")
	require.True(t, fetch(2, 3))
	require.False(t, fetch(8), "follower 2 has stopped fetching")
	require.False(t, fetch(60, 2, 3, 2, 3), "these fetches may have been queued during a pause")
	require.True(t, fetch(61, 2, 3))
	s.findFollower(2).recordContact(testTime(66))
	require.True(t, fetch(66, 3))
	require.True(t, fetch(70), "follower 2 has polled")
	s.commitISR([]int32{1}, 1, testTime(70))
	require.False(t, fetch(70), "a replica outside the ISR may have been elected")
}
