package groupcoord

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/membudget"
)

// reloadHarness runs a coordinator that gets a new memory pool at each restart, as a process does.
type reloadHarness struct {
	*machineHarness
	account *membudget.Account
	groups  int // The number of group IDs that flood has used.
}

const reloadBudget = 8 << 20

func (s *reloadHarness) restartWith(budget membudget.Budget) {
	s.account = membudget.NewPool(budget, slog.New(slog.DiscardHandler)).Account(membudget.Groups)
	s.settings.budget = s.account.NewPart()
	s.restart()
}

// commit reports whether a client may commit offsets for the given number of partitions.
func (s *reloadHarness) commit(client, group string, partitions int32) bool {
	topic := kmsg.OffsetCommitRequestTopic{Topic: "t"}
	for p := range partitions {
		topic.Partitions = append(topic.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: p})
	}
	result := s.m.OffsetCommit(s.now, 1, &Commit{
		Group: group, Generation: -1, RetentionMs: -1, Client: Client{ID: client},
		Topics: []kmsg.OffsetCommitRequestTopic{topic},
	})
	s.appendRecords(result)
	return result.Replies[0].Response.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode == 0
}

// join reports whether a client may join a group. It then lets the coordinator measure its state.
func (s *reloadHarness) join(client, group string, metadataBytes int) bool {
	rejected := s.account.Usage().Rejected
	req := largeJoinRequest(group, "", metadataBytes)
	req.SessionTimeoutMillis = 1_000_000
	req.RebalanceTimeoutMillis = 1_000_000
	s.token++
	s.appendRecords(s.m.JoinGroup(s.now, s.token, Client{ID: client}, req))
	s.now = s.now.Add(time.Second)
	s.appendRecords(s.m.Tick(s.now))
	return s.account.Usage().Rejected == rejected
}

// flood calls create with new group IDs until it fails, and returns the number of successes.
func (s *reloadHarness) flood(create func(group string) bool) (count int) {
	for s.groups++; count < 1000 && create(fmt.Sprint("flood-", s.groups)); s.groups++ {
		count++
	}
	return count
}

// newFloodedHarness returns a coordinator with the empty group billing, and all the groups that one client can create.
func newFloodedHarness(t *testing.T) *reloadHarness {
	s := &reloadHarness{machineHarness: newMachineHarness()}
	s.restartWith(reloadBudget)
	require.True(t, s.commit("billing", "billing", 3))
	require.Greater(t, s.flood(func(g string) bool { return s.commit("flood", g, 100) }), 50)
	return s
}

func TestRestartsGiveFloodNoNewShareOfBudget(t *testing.T) {
	s := newFloodedHarness(t)
	require.Contains(t, s.account.Usage().Holder, `client "flood"`)
	for range 9 {
		s.restartWith(reloadBudget)
		require.LessOrEqual(t, s.flood(func(g string) bool { return s.commit("flood", g, 100) }), 1)
		require.False(t, s.commit("flood", "flood-1", 1000), "loaded groups must not grow either")
		require.Equal(t, membudget.LoadedState, s.account.Usage().Holder)
	}
	require.True(t, s.commit("small", "new", 3))
}

func TestMembersJoinExistingGroupsAboveLimit(t *testing.T) {
	s := newFloodedHarness(t)
	const lowered = reloadBudget / 2
	s.restartWith(lowered)
	loaded := s.account.Used()
	require.Greater(t, loaded, s.account.Limit())
	require.False(t, s.join("billing", "new", 10))
	require.Equal(t, membudget.LoadedState, s.account.Usage().Holder)
	for range 3 {
		require.True(t, s.join("billing", "billing", 10))
	}
	require.Equal(t, 3, s.m.groups["billing"].memberCount())

	// A flood of members is bounded, and stays so if they are loaded.
	for round := range 5 {
		for i := range 10 {
			group := fmt.Sprint("flood-", 1+10*round+i)
			if !s.join("flood", group, 20_000) {
				continue
			}
			g := s.m.findClassicGroup(group)
			s.appendRecords(s.m.SyncGroup(s.now, 1, Client{}, &kmsg.SyncGroupRequest{
				Group: group, Generation: g.generation, MemberID: g.leader,
			}))
		}
		s.restartWith(lowered)
		require.Greater(t, s.account.Used(), loaded+20_000)
		require.Less(t, s.account.Used(), loaded+lowered*25/1000)
	}
}

func TestNewGroupsCannotTakeMemoryOfExistingGroupsMembers(t *testing.T) {
	s := newFloodedHarness(t)
	for _, size := range []int{20_000, 10} {
		s.flood(func(g string) bool { return s.join(g, g, size) })
	}
	require.False(t, s.join("billing", "new", 10))
	for range 10 {
		require.True(t, s.join("billing", "billing", 10))
	}
}

func TestTaskLocksHaveBoundedMemoryAboveLimit(t *testing.T) {
	const prefix = "minikafka.lock.minikafka."
	s := newFloodedHarness(t)
	const lowered = reloadBudget / 2
	s.restartWith(lowered)
	require.False(t, s.commit("user", "minikafka.lock.user", 1))
	require.True(t, s.join("task", prefix+"balance", 10))
	require.True(t, s.commit("task", prefix+"apply", 1))
	count := 0
	for range 5 {
		count += s.flood(func(g string) bool { return s.commit("flood", prefix+g, 1) })
		s.restartWith(lowered)
	}
	require.Positive(t, count)
	require.Less(t, count, 6)
}
