package replication

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/server/metadata"
)

func TestDecideResignation(t *testing.T) {
	const healthy, slow, corrupt = conditionHealthy, conditionDegraded, conditionCorrupt
	const full, blocked, failed = conditionReadOnly, conditionBlocked, conditionFailed
	directories := map[rune]metadata.UUID{
		'-': {1}, 'R': metadata.ResignedDirectory, 'D': metadata.DegradedDirectory, 'L': metadata.LostDirectory,
	}
	ids := func(digits string) (list []int32) {
		for _, digit := range digits {
			list = append(list, digit-'0')
		}
		return list
	}
	// Replica 1 of replicas 1, 2 and 3 decides, and min.insync.replicas is 2.
	for name, c := range map[string]struct {
		condition      replicaCondition
		dirs, isr, elr string // The first ISR member leads.
		recalled       bool
		want           resignAction
	}{
		"healthy leader":            {healthy, "---", "123", "", false, resignNone},
		"unfit leader":              {full, "---", "12", "", false, resignLeave},
		"unfit follower":            {blocked, "---", "21", "", false, resignLeave},
		"unfit with a slow peer":    {full, "-D-", "12", "", false, resignLeave},
		"last in-sync replica":      {full, "-RR", "1", "", false, resignNone},
		"kept by the controller":    {blocked, "DRR", "1", "", false, resignNone},
		"kept until a peer is back": {full, "D-R", "12", "", false, resignLeave},
		"still unfit":               {full, "R--", "2", "1", false, resignNone},
		"added to the ISR again":    {full, "R--", "21", "", false, resignLeave},
		"recovered":                 {healthy, "R--", "2", "", false, resignReturn},
		"leaderless and eligible":   {full, "R--", "", "1", false, resignReturn},
		"leaderless but stalled":    {blocked, "R--", "", "1", false, resignNone},
		"leaderless but ineligible": {full, "R--", "", "2", false, resignNone},
		"lost log":                  {full, "L--", "21", "", false, resignNone},

		"slow leader":                 {slow, "---", "123", "", false, resignDegrade},
		"slow and spared":             {slow, "D--", "23", "", false, resignNone},
		"slow and needed":             {slow, "D--", "21", "", false, resignNone},
		"slow and recalled":           {slow, "D--", "2", "", false, resignReturn},
		"slow after a recall":         {slow, "---", "123", "", true, resignNone},
		"all slow":                    {slow, "DDD", "123", "", false, resignNone},
		"all slow, about to rejoin":   {slow, "DDD", "3", "", false, resignNone},
		"all slow and leaderless":     {slow, "DDD", "", "12", false, resignReturn},
		"slow, the peers are down":    {slow, "---", "1", "", false, resignNone},
		"slow, the peers have left":   {slow, "-DD", "1", "", false, resignDegrade},
		"slow, one peer recovered":    {slow, "D-D", "123", "", false, resignDegrade},
		"slow, both peers recovered":  {slow, "D--", "213", "", false, resignDegrade},
		"slow, but no longer full":    {slow, "R--", "23", "", false, resignDegrade},
		"no longer slow":              {healthy, "DDD", "123", "", false, resignReturn},
		"corrupt":                     {corrupt, "---", "123", "", false, resignLeave},
		"corrupt, the peers are down": {corrupt, "---", "1", "", false, resignNone},
		"all corrupt":                 {corrupt, "-RR", "1", "", false, resignDegrade},
		"all corrupt, reported":       {corrupt, "DRR", "1", "", false, resignNone},
		"failed and out of the ISR":   {failed, "---", "23", "", false, resignNone},
		"failed but added to the ISR": {failed, "---", "231", "", false, resignReturn},
		"failed behind a marker":      {failed, "DDD", "1", "", false, resignReturn},
	} {
		state := &metadata.Partition{Replicas: ids("123"), Leader: metadata.NoLeader, ISR: ids(c.isr), ELR: ids(c.elr)}
		if len(state.ISR) > 0 {
			state.Leader = state.ISR[0]
		}
		for _, d := range c.dirs {
			state.Directories = append(state.Directories, directories[d])
		}
		in := resignInput{state: state, self: 1, condition: c.condition, minISR: 2}
		in.recalled = c.recalled
		assert.Equal(t, c.want, decideResignation(in), name)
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
		TopicID:     topic,
		Leader:      new(metadata.NoLeader),
		ISR:         []int32{1},
		Directories: []metadata.UUID{metadata.ResignedDirectory, {2}},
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
	s.findFollower(2).recordContact(testTime(66))
	require.True(t, fetch(66, 3))
	require.True(t, fetch(70), "follower 2 has polled")
	s.commitISR([]int32{1}, 1, testTime(70))
	require.False(t, fetch(70), "a replica outside the ISR may have been elected")
}
