package replication

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/metadata"
)

func TestDecideResignation(t *testing.T) {
	online, resigned, lost := metadata.UUID{1}, metadata.ResignedDirectory, metadata.LostDirectory
	for name, c := range map[string]struct {
		directory       metadata.UUID
		leader          int32
		isr, elr        []int32
		unfit, readable bool
		want            resignAction
	}{
		"healthy leader":            {online, 1, []int32{1, 2}, nil, false, true, resignNone},
		"unfit leader":              {online, 1, []int32{1, 2}, nil, true, true, resignLeave},
		"unfit follower":            {online, 2, []int32{1, 2}, nil, true, false, resignLeave},
		"last in-sync replica":      {online, 1, []int32{1}, nil, true, true, resignNone},
		"still unfit":               {resigned, 2, []int32{2}, []int32{1}, true, true, resignNone},
		"added to the ISR again":    {resigned, 2, []int32{2, 1}, nil, true, true, resignLeave},
		"recovered":                 {resigned, 2, []int32{2}, nil, false, true, resignReturn},
		"leaderless and eligible":   {resigned, -1, nil, []int32{1}, true, true, resignReturn},
		"leaderless but stalled":    {resigned, -1, nil, []int32{1}, true, false, resignNone},
		"leaderless but ineligible": {resigned, -1, nil, []int32{2}, true, true, resignNone},
		"lost log":                  {lost, 2, []int32{2, 1}, nil, true, true, resignNone},
	} {
		state := &metadata.Partition{Replicas: []int32{1, 2}, Directories: []metadata.UUID{c.directory, {2}}, Leader: c.leader, ISR: c.isr, ELR: c.elr}
		require.Equal(t, c.want, decideResignation(state, 1, c.unfit, c.readable), name)
	}
}

// Apache Kafka's controller records a returning replica's directory without electing the replica.
func TestReturnedReplicaRepeatsAssignmentUntilElected(t *testing.T) {
	n := newTestNode(t)
	n.simulated = true
	n.apply(replicatedTopic(1, 1, 2)...)
	topic, directory := metadata.UUID{1}, metadata.UUID(n.Partition("t", 0).Log().DirID())
	want := []DirAssignment{{Topic: topic, Directory: directory}}
	n.apply(&metadata.PartitionChangeRecord{
		TopicID: topic, Leader: new(metadata.NoLeader), ISR: []int32{1}, Directories: []metadata.UUID{metadata.ResignedDirectory, {2}},
	})
	require.Equal(t, want, n.ReconcileResignations(n.replay.Image()))
	n.apply(&metadata.PartitionChangeRecord{TopicID: topic, Directories: []metadata.UUID{directory, {2}}})
	for range 2 {
		require.Equal(t, want, n.ReconcileResignations(n.replay.Image()))
	}
	n.apply(&metadata.PartitionChangeRecord{TopicID: topic, Leader: new(int32(1))})
	require.Empty(t, n.ReconcileResignations(n.replay.Image()))
}

func TestLeaderIsConfirmedOnlyByOngoingFetchesOfAllInSyncFollowers(t *testing.T) {
	s := newISRTracker(isrTrackerOptions{self: 1, replicas: []int32{1, 2, 3, 4}, isr: []int32{1, 2, 3}, minInsync: 1, eligible: anyReplica, now: testTime(0)})
	fetch := func(second int, ids ...int32) bool {
		for _, id := range ids {
			s.onFetch(followerFetch{replica: id, brokerEpoch: 1, eligible: true, now: testTime(second)})
		}
		return s.confirmedByFollowers(testTime(second))
	}
	require.False(t, fetch(0, 2, 3))
	require.False(t, fetch(1, 2), "follower 3 has fetched only once")
	require.True(t, fetch(2, 3))
	require.False(t, fetch(8), "follower 2 has stopped fetching")
	require.False(t, fetch(60, 2, 3, 2, 3), "these fetches may have been queued during a pause")
	require.True(t, fetch(61, 2, 3))
	s.commitISR([]int32{1}, 1, testTime(61))
	require.False(t, fetch(61), "a replica outside the ISR may have been elected")
}
