package groupcoord

import (
	"fmt"
	"log/slog"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/devtools/memlog"
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/metadata"
)

// serviceFixture is a Service on in-memory partitions whose leaders the test controls.
type serviceFixture struct {
	s     *Service
	logs  []*memlog.Log[coordinator.ProducerRules]
	ids   atomic.Int64
	epoch int32 // leader epoch of all partitions
}

func newServiceFixture(t *testing.T, properties map[string]string) *serviceFixture {
	t.Helper()
	fx := &serviceFixture{logs: []*memlog.Log[coordinator.ProducerRules]{{}, {}, {}, {}}}
	if properties == nil {
		properties = map[string]string{}
	}
	properties["group.initial.rebalance.delay.ms"] = "0"
	fx.s = NewService(ServiceOptions{
		NodeID: 1, Clock: clock.Real(), Logger: slog.New(slog.DiscardHandler), Config: config.New(properties),
		OpenLog:     func(p, _ int32) coordinator.Log { return fx.logs[p] },
		NewMemberID: func() string { return fmt.Sprint("id", fx.ids.Add(1)) },
	})
	t.Cleanup(fx.s.Close)
	return fx
}

// leadPartitions makes node 1 the leader of the given partitions and node 2 the leader of the rest.
func (fx *serviceFixture) leadPartitions(partitions ...int32) {
	topic := &metadata.Topic{ID: metadata.UUID{1}, Name: Topic, Partitions: make([]metadata.Partition, len(fx.logs))}
	for i := range topic.Partitions {
		topic.Partitions[i].Leader, topic.Partitions[i].LeaderEpoch = 2, fx.epoch
	}
	for _, p := range partitions {
		topic.Partitions[p].Leader = 1
	}
	fx.s.Apply(metadata.Empty(""), &metadata.Delta{Topics: map[metadata.UUID]*metadata.Topic{topic.ID: topic}})
}

func (fx *serviceFixture) commit(t *testing.T, group, topic string, committed int64) *kerr.Error {
	t.Helper()
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Generation = group, -1
	req.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic:      topic,
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: committed}},
	}}
	resp, e := Wait[*kmsg.OffsetCommitResponse](t.Context(), fx.s.OffsetCommit(NewCommit(req)))
	if e == nil {
		require.Zero(t, resp.Topics[0].Partitions[0].ErrorCode)
	}
	return e
}

func (fx *serviceFixture) fetch(t *testing.T, group, topic string) (int64, *kerr.Error) {
	t.Helper()
	f := &Fetch{Group: group, Topics: []FetchTopic{{Topic: topic, Partitions: []int32{0}}}}
	var resp kmsg.OffsetFetchResponseGroup
	fx.s.OffsetFetch([]*Fetch{f}).ForEach(t.Context(), func(_ int, g kmsg.OffsetFetchResponseGroup) { resp = g })
	if e := kerr.TypedErrorForCode(resp.ErrorCode); e != nil {
		return 0, e
	}
	return resp.Topics[0].Partitions[0].Offset, nil
}

// groupForPartition returns a group ID that maps to the given partition.
func (fx *serviceFixture) groupForPartition(partition int32) string {
	for i := 0; ; i++ {
		if name := "g" + strconv.Itoa(i); fx.s.PartitionFor(name) == partition {
			return name
		}
	}
}

func TestNonLeaderReturnsNotCoordinator(t *testing.T) {
	fx := newServiceFixture(t, nil)
	fx.leadPartitions(0, 2)
	require.Nil(t, fx.commit(t, fx.groupForPartition(0), "t", 5))
	require.Equal(t, kerr.NotCoordinator, fx.commit(t, fx.groupForPartition(1), "t", 5))
	_, e := fx.fetch(t, fx.groupForPartition(3), "t")
	require.Equal(t, kerr.NotCoordinator, e)
	require.Len(t, fx.s.List(nil, nil), 2)
}

func TestOffsetsReloadAfterRegainingLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newServiceFixture(t, nil)
		fx.leadPartitions(0, 1)
		group := fx.groupForPartition(0)
		require.Nil(t, fx.commit(t, group, "t", 5))
		fx.leadPartitions(1)
		require.Equal(t, kerr.NotCoordinator, fx.commit(t, group, "t", 6))
		fx.leadPartitions(0, 1)
		synctest.Wait()
		committed, e := fx.fetch(t, group, "t")
		require.Nil(t, e)
		require.EqualValues(t, 5, committed)
		fx.s.Close()
	})
}

// Leadership moves away and back between two metadata updates. The shard must load the other
// leader's writes.
func TestShardReloadsOnLeaderEpochChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx, other := newServiceFixture(t, nil), newServiceFixture(t, nil)
		other.logs = fx.logs
		fx.leadPartitions(0)
		group := fx.groupForPartition(0)
		require.Nil(t, fx.commit(t, group, "t", 5))
		other.leadPartitions(0)
		synctest.Wait()
		require.Nil(t, other.commit(t, group, "t", 6))
		fx.epoch = 2
		fx.leadPartitions(0)
		synctest.Wait()
		committed, e := fx.fetch(t, group, "t")
		require.Nil(t, e)
		require.EqualValues(t, 6, committed)
		fx.s.Close()
		other.s.Close()
	})
}

// Rejecting an oversized record must not reload the shard, which would lose other groups' in-memory
// state.
func TestOversizedSubscriptionDoesNotAffectOtherGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newServiceFixture(t, nil)
		fx.leadPartitions(0)
		fx.logs[0].SetMaxBatchBytes(1000)
		join := kmsg.NewPtrJoinGroupRequest()
		join.Version, join.Group, join.ProtocolType, join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = 4,
			fx.groupForPartition(0), "consumer", 6000, 60000
		join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range"}}
		resp, e := Wait[*kmsg.JoinGroupResponse](t.Context(), fx.s.JoinGroup(Client{}, join))
		require.Nil(t, e)
		require.Equal(t, kerr.MemberIDRequired.Code, resp.ErrorCode)

		heartbeat := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		heartbeat.Group, heartbeat.MemberID, heartbeat.RebalanceTimeoutMillis = "x"+join.Group, "m", 1000
		for fx.s.PartitionFor(heartbeat.Group) != 0 {
			heartbeat.Group += "x"
		}
		heartbeat.SubscribedTopicNames = make([]string, 1000)
		for i := range heartbeat.SubscribedTopicNames {
			heartbeat.SubscribedTopicNames[i] = strconv.Itoa(i)
		}
		rejected, e := Wait[*kmsg.ConsumerGroupHeartbeatResponse](
			t.Context(), fx.s.ConsumerGroupHeartbeat(t.Context(), Client{}, heartbeat),
		)
		require.Nil(t, e)
		require.Equal(t, kerr.UnknownServerError.Code, rejected.ErrorCode)

		join.MemberID = resp.MemberID // this pending member ID exists only in memory
		resp, e = Wait[*kmsg.JoinGroupResponse](t.Context(), fx.s.JoinGroup(Client{}, join))
		require.Nil(t, e)
		require.Zero(t, resp.ErrorCode)
		fx.s.Close()
	})
}

func TestPendingJoinFailsOnLeadershipLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newServiceFixture(t, map[string]string{})
		fx.leadPartitions(0)
		group := fx.groupForPartition(0)
		join := func(id string) *Call {
			req := kmsg.NewPtrJoinGroupRequest()
			req.Group = group
			req.MemberID = id
			req.ProtocolType = "consumer"
			req.SessionTimeoutMillis = 6000
			req.RebalanceTimeoutMillis = 60000
			req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range"}}
			return fx.s.JoinGroup(Client{}, req)
		}
		first, e := Wait[*kmsg.JoinGroupResponse](t.Context(), join(""))
		require.Nil(t, e)
		require.EqualValues(t, 1, first.Generation)
		second := join("")
		synctest.Wait()
		_, _, ready := second.Poll()
		require.False(t, ready, "the second join must wait for the first member to rejoin")
		fx.leadPartitions()
		_, e = Wait[*kmsg.JoinGroupResponse](t.Context(), second)
		require.Equal(t, kerr.NotCoordinator, e)
	})
}

func TestTopicDeletionRemovesOffsets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newServiceFixture(t, nil)
		fx.leadPartitions(0, 1, 2, 3)
		for p := range int32(4) {
			require.Nil(t, fx.commit(t, fx.groupForPartition(p), "t", 5))
			require.Nil(t, fx.commit(t, fx.groupForPartition(p), "u", 6))
		}
		deleted := &metadata.Topic{ID: metadata.UUID{9}, Name: "t"}
		fx.s.Apply(metadata.Empty(""), &metadata.Delta{DeletedTopics: map[metadata.UUID]*metadata.Topic{
			deleted.ID: deleted,
		}})
		synctest.Wait()
		for p := range int32(4) {
			committed, e := fx.fetch(t, fx.groupForPartition(p), "t")
			require.Nil(t, e)
			require.EqualValues(t, -1, committed)
			committed, e = fx.fetch(t, fx.groupForPartition(p), "u")
			require.Nil(t, e)
			require.EqualValues(t, 6, committed)
		}
		fx.s.Close()
	})
}

// Offsets from old clients have no topic ID, so they must be removed or they would apply to a
// recreated topic.
func TestTopicDeletionRemovesOffsetsAfterShardRecovers(t *testing.T) {
	for _, underMinISR := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			fx := newServiceFixture(t, nil)
			fx.leadPartitions(0)
			group := fx.groupForPartition(0)
			require.Nil(t, fx.commit(t, group, "t", 5))
			require.Nil(t, fx.commit(t, group, "again", 5))
			if underMinISR {
				fx.logs[0].RejectWrites(coordinator.ErrUnavailable)
			} else { // delete the topics while the shard is loading
				fx.leadPartitions()
				fx.leadPartitions(0)
			}
			fx.s.Apply(metadata.Empty(""), &metadata.Delta{DeletedTopics: map[metadata.UUID]*metadata.Topic{
				{9}: {ID: metadata.UUID{9}, Name: "t"}, {10}: {ID: metadata.UUID{10}, Name: "again"},
			}})
			synctest.Wait()
			fx.logs[0].RejectWrites(nil)
			require.Nil(t, fx.commit(t, group, "again", 7), "commit for the recreated topic")
			time.Sleep(time.Minute)
			for topic, want := range map[string]int64{"t": -1, "again": 7} {
				committed, e := fx.fetch(t, group, topic)
				require.Nil(t, e)
				require.Equal(t, want, committed, topic)
			}
			fx.s.Close()
		})
	}
}

// A group requests each regex refresh only once, so the result must be retried if the log rejects
// writes.
func TestRegexRefreshRetriesWhileUnderMinISR(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newServiceFixture(t, nil)
		fx.leadPartitions(0)
		topics := newFakeTopics(1, map[string]int32{"a1": 1})
		fx.s.settings.Topics = func() Topics { return topics }
		fx.leadPartitions()
		fx.leadPartitions(0)
		synctest.Wait()
		pattern := "a.*"
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group = fx.groupForPartition(0)
		req.MemberID = "m"
		req.RebalanceTimeoutMillis = 1000
		req.SubscribedTopicRegex = &pattern
		assignedTopics := 0
		heartbeat := func() {
			time.Sleep(2 * time.Second)
			resp, e := Wait[*kmsg.ConsumerGroupHeartbeatResponse](
				t.Context(), fx.s.ConsumerGroupHeartbeat(t.Context(), Client{}, req),
			)
			require.Nil(t, e)
			require.Zero(t, resp.ErrorCode)
			req.MemberEpoch, req.RebalanceTimeoutMillis, req.SubscribedTopicRegex = resp.MemberEpoch, -1, nil
			if resp.Assignment != nil {
				assignedTopics = len(resp.Assignment.Topics)
			}
		}
		heartbeat()
		require.Equal(t, 1, assignedTopics)
		topics = newFakeTopics(2, map[string]int32{"a1": 1, "a2": 1})
		fx.s.refreshMu.Lock() // simulate another group's refresh in progress
		heartbeat()
		fx.logs[0].RejectWrites(coordinator.ErrUnavailable)
		fx.s.refreshMu.Unlock()
		synctest.Wait()
		fx.logs[0].RejectWrites(nil)
		heartbeat()
		heartbeat()
		require.Equal(t, 2, assignedTopics)
		fx.s.Close()
	})
}

// As in Kafka, a regex has one result for the whole group, with the permissions of the member whose heartbeat
// has caused the last refresh.
func TestRegexRefreshUsesPermissionsOfRequestingMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newServiceFixture(t, nil)
		fx.leadPartitions(0)
		topics := newFakeTopics(1, map[string]int32{"a1": 2})
		fx.s.settings.Topics = func() Topics { return topics }
		fx.leadPartitions()
		fx.leadPartitions(0)
		synctest.Wait()
		// newMember returns a function that sends several heartbeats and returns the number of assigned partitions.
		newMember := func(id string, canDescribe bool) func() int {
			client := Client{CanDescribe: func(string) bool { return canDescribe }}
			req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
			req.Group, req.MemberID, req.RebalanceTimeoutMillis = fx.groupForPartition(0), id, 60_000
			req.SubscribedTopicRegex = new("a.*")
			return func() (assigned int) {
				for range 6 {
					time.Sleep(2 * time.Second)
					resp, e := Wait[*kmsg.ConsumerGroupHeartbeatResponse](
						t.Context(), fx.s.ConsumerGroupHeartbeat(t.Context(), client, req),
					)
					require.Nil(t, e)
					require.Zero(t, resp.ErrorCode)
					req.MemberEpoch, req.RebalanceTimeoutMillis, req.SubscribedTopicRegex = resp.MemberEpoch, -1, nil
					if resp.Assignment == nil {
						continue
					}
					req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
					for _, topic := range resp.Assignment.Topics {
						req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{
							TopicID: topic.TopicID, Partitions: topic.Partitions,
						})
					}
				}
				for _, topic := range req.Topics {
					assigned += len(topic.Partitions)
				}
				return assigned
			}
		}
		authorized, unauthorized := newMember("authorized", true), newMember("unauthorized", false)
		require.Equal(t, 2, authorized())
		require.Zero(t, unauthorized(), "the other member has not revoked a partition yet")
		require.Equal(t, 1, authorized())
		require.Equal(t, 1, unauthorized())

		topics = newFakeTopics(2, map[string]int32{"a1": 2, "a2": 2})
		require.Equal(t, 2, authorized())
		require.Equal(t, 2, unauthorized())

		topics = newFakeTopics(3, map[string]int32{"a1": 2, "a2": 2, "a3": 2})
		require.Zero(t, unauthorized())
		require.Zero(t, authorized())
		fx.s.Close()
	})
}

func TestUnavailableLogRejectsCommitsButServesFetches(t *testing.T) {
	fx := newServiceFixture(t, nil)
	fx.leadPartitions(0)
	group := fx.groupForPartition(0)
	require.Nil(t, fx.commit(t, group, "t", 5))
	fx.logs[0].RejectWrites(coordinator.ErrUnavailable)
	require.Equal(t, kerr.CoordinatorNotAvailable, fx.commit(t, group, "t", 6))
	committed, e := fx.fetch(t, group, "t")
	require.Nil(t, e)
	require.EqualValues(t, 5, committed)
}

// Consumer heartbeats may write, so they fail while the log is unavailable. That must not expire
// the members' sessions.
func TestSessionsDoNotExpireWhileUnderMinISR(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newServiceFixture(t, nil)
		fx.leadPartitions(0)
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group = fx.groupForPartition(0)
		req.MemberID = "m"
		req.RebalanceTimeoutMillis = 1000
		req.SubscribedTopicNames = []string{"t"}
		heartbeat := func() *kerr.Error {
			resp, e := Wait[*kmsg.ConsumerGroupHeartbeatResponse](
				t.Context(), fx.s.ConsumerGroupHeartbeat(t.Context(), Client{}, req),
			)
			if e == nil {
				require.Zero(t, resp.ErrorCode)
				req.MemberEpoch, req.RebalanceTimeoutMillis, req.SubscribedTopicNames = resp.MemberEpoch, -1, nil
			}
			return e
		}
		require.Nil(t, heartbeat())
		fx.logs[0].RejectWrites(coordinator.ErrUnavailable)
		for range 12 {
			time.Sleep(5 * time.Second)
			require.Equal(t, kerr.CoordinatorNotAvailable, heartbeat())
		}
		fx.logs[0].RejectWrites(nil)
		time.Sleep(time.Second)
		require.Nil(t, heartbeat())
		fx.s.Close()
	})
}

func TestClosedServiceIgnoresLeadershipChanges(t *testing.T) {
	fx := newServiceFixture(t, nil)
	fx.leadPartitions(0)
	fx.s.Close()
	fx.leadPartitions(0)
	require.Equal(t, kerr.NotCoordinator, fx.commit(t, fx.groupForPartition(0), "t", 5))
}
