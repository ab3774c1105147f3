package group

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/client"
	"minikafka/course/queue"
)

// Membership identifies a member in one generation.
//
// Membership 是成员在某个 Generation 中的身份。
type Membership struct {
	MemberID   string
	Generation int32
}

// NoMembership commits offsets for a group that has no members.
//
// NoMembership 用来给没有成员的组提交 offset。
var NoMembership = Membership{Generation: -1}

// NeedsRejoin reports whether err means that the member must join its group again.
//
// NeedsRejoin 判断 err 是否意味着需要重新加入组。
func NeedsRejoin(err error) bool {
	return errors.Is(err, queue.ErrRebalanceInProgress) || errors.Is(err, queue.ErrIllegalGeneration) ||
		errors.Is(err, queue.ErrUnknownMemberID)
}

// Session sends the group requests of one member. All members subscribe to the same single topic.
//
// Session 负责发送一个成员的各种组请求。组内所有成员都订阅同一个 Topic。
type Session struct {
	Client     *client.Client
	Group      string
	Topic      string
	Membership Membership // set by Join; 由 Join 填写
	Assignor   *Assignor  // nil for AssignRange; 为 nil 时使用 AssignRange

	owned []int32
}

// Assignor is an assignment strategy. Assign gets each member's previous partitions, by member ID.
//
// Assignor 是一种分配策略。Assign 的 owned 参数以成员 ID 为 key，值是该成员原有的分区。
type Assignor struct {
	Name   string
	Assign func(owned map[string][]int32, partitions int32) map[string][]int32
}

func (s *Session) assignor() Assignor {
	if s.Assignor != nil {
		return *s.Assignor
	}
	return Assignor{Name: "range", Assign: func(owned map[string][]int32, partitions int32) map[string][]int32 {
		return AssignRange(slices.Collect(maps.Keys(owned)), partitions)
	}}
}

// Join sends JoinGroup and SyncGroup until both succeed, and returns the assigned partitions.
//
// Join 反复发送 JoinGroup 和 SyncGroup 直到成功，返回分到的分区。
func (s *Session) Join(ctx context.Context) ([]int32, error) {
	for {
		partitions, err := s.joinOnce(ctx)
		if errors.Is(err, queue.ErrUnknownMemberID) {
			s.Membership = Membership{}
		}
		if !NeedsRejoin(err) {
			s.owned = partitions
			return partitions, err
		}
	}
}

func (s *Session) joinOnce(ctx context.Context) ([]int32, error) {
	subscription := kmsg.ConsumerMemberMetadata{
		Version: 1, Topics: []string{s.Topic},
		OwnedPartitions: []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: s.Topic, Partitions: s.owned}},
	}
	resp, err := s.Client.RoundTrip(ctx, &kmsg.JoinGroupRequest{
		Version: 1, Group: s.Group, MemberID: s.Membership.MemberID, ProtocolType: "consumer",
		SessionTimeoutMillis: 30_000, RebalanceTimeoutMillis: 30_000,
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: s.assignor().Name, Metadata: subscription.AppendTo(nil)}},
	})
	if err != nil {
		return nil, err
	}
	joined := resp.(*kmsg.JoinGroupResponse)
	if joined.ErrorCode != 0 {
		return nil, queue.ErrorFor(joined.ErrorCode)
	}
	s.Membership = Membership{MemberID: joined.MemberID, Generation: joined.Generation}

	sync := &kmsg.SyncGroupRequest{Group: s.Group, MemberID: joined.MemberID, Generation: joined.Generation}
	if joined.LeaderID == joined.MemberID {
		if sync.GroupAssignment, err = s.assign(ctx, joined.Members); err != nil {
			return nil, err
		}
	}
	if resp, err = s.Client.RoundTrip(ctx, sync); err != nil {
		return nil, err
	}
	synced := resp.(*kmsg.SyncGroupResponse)
	if synced.ErrorCode != 0 {
		return nil, queue.ErrorFor(synced.ErrorCode)
	}
	var assignment kmsg.ConsumerMemberAssignment
	if err := assignment.ReadFrom(synced.MemberAssignment); err != nil || len(assignment.Topics) == 0 {
		return nil, err
	}
	return assignment.Topics[0].Partitions, nil
}

func (s *Session) assign(
	ctx context.Context, members []kmsg.JoinGroupResponseMember,
) (all []kmsg.SyncGroupRequestGroupAssignment, err error) {
	count, err := s.Client.Partitions(ctx, s.Topic)
	if err != nil {
		return nil, err
	}
	owned := map[string][]int32{}
	for _, m := range members {
		var subscription kmsg.ConsumerMemberMetadata
		owned[m.MemberID] = nil
		if subscription.ReadFrom(m.ProtocolMetadata) == nil && len(subscription.OwnedPartitions) > 0 {
			owned[m.MemberID] = subscription.OwnedPartitions[0].Partitions
		}
	}
	partitions := s.assignor().Assign(owned, count)
	for id := range owned {
		a := kmsg.ConsumerMemberAssignment{
			Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: s.Topic, Partitions: partitions[id]}},
		}
		all = append(all, kmsg.SyncGroupRequestGroupAssignment{MemberID: id, MemberAssignment: a.AppendTo(nil)})
	}
	return all, nil
}

// Heartbeat sends one heartbeat. Before the first Join, it returns ErrUnknownMemberID.
//
// Heartbeat 发送一次心跳。还没 Join 过时返回 ErrUnknownMemberID。
func (s *Session) Heartbeat(ctx context.Context) error {
	resp, err := s.Client.RoundTrip(ctx, &kmsg.HeartbeatRequest{
		Group: s.Group, MemberID: s.Membership.MemberID, Generation: s.Membership.Generation,
	})
	if err != nil {
		return err
	}
	return queue.ErrorFor(resp.(*kmsg.HeartbeatResponse).ErrorCode)
}

// Leave leaves the group, so that the others need not wait for the session timeout.
//
// Leave 主动离开组，其他成员就不必等到会话超时。
func (s *Session) Leave(ctx context.Context) error {
	resp, err := s.Client.RoundTrip(ctx, &kmsg.LeaveGroupRequest{Group: s.Group, MemberID: s.Membership.MemberID})
	if err != nil {
		return err
	}
	return queue.ErrorFor(resp.(*kmsg.LeaveGroupResponse).ErrorCode)
}

// Commit commits offsets, by partition of the topic, on behalf of a membership.
//
// Commit 以 as 的身份提交 offset，map 的 key 是分区号。
func (s *Session) Commit(ctx context.Context, as Membership, offsets map[int32]int64) error {
	topic := kmsg.OffsetCommitRequestTopic{Topic: s.Topic}
	for _, p := range slices.Sorted(maps.Keys(offsets)) {
		entry := kmsg.OffsetCommitRequestTopicPartition{Partition: p, Offset: offsets[p]}
		topic.Partitions = append(topic.Partitions, entry)
	}
	resp, err := s.Client.RoundTrip(ctx, &kmsg.OffsetCommitRequest{
		Version: 5, Group: s.Group, MemberID: as.MemberID, Generation: as.Generation,
		Topics: []kmsg.OffsetCommitRequestTopic{topic},
	})
	if err != nil {
		return err
	}
	for _, t := range resp.(*kmsg.OffsetCommitResponse).Topics {
		for _, p := range t.Partitions {
			err = errors.Join(err, queue.ErrorFor(p.ErrorCode))
		}
	}
	return err
}

// Committed returns the group's offsets by partition of the topic. It omits partitions without one.
//
// Committed 返回本组在该 Topic 各分区上已提交的 offset；从未提交过的分区不在其中。
func (s *Session) Committed(ctx context.Context) (map[int32]int64, error) {
	resp, err := s.Client.RoundTrip(ctx, &kmsg.OffsetFetchRequest{Version: 2, Group: s.Group})
	if err != nil {
		return nil, err
	}
	fetched := resp.(*kmsg.OffsetFetchResponse)
	offsets := map[int32]int64{}
	for _, t := range fetched.Topics {
		for _, p := range t.Partitions {
			if t.Topic == s.Topic {
				offsets[p.Partition] = p.Offset
			}
		}
	}
	return offsets, queue.ErrorFor(fetched.ErrorCode)
}
