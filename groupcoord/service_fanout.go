package groupcoord

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/coordinator"
)

// GroupCalls is a multi-group request fanned out to the shards, with one response of type A per
// group.
type GroupCalls[A any] = coordinator.FanOutCalls[string, A]

// SizeCalls is a fanned-out request for the response size in bytes of each item.
type SizeCalls[T any] = coordinator.FanOutCalls[T, int]

// OffsetFetch fans [Machine.OffsetFetch] out to the groups' shards.
func (s *Service) OffsetFetch(fetches []*Fetch) *coordinator.FanOutCalls[*Fetch, kmsg.OffsetFetchResponseGroup] {
	fetch := func(m *Machine, now time.Time, t coordinator.Token, part []*Fetch) coordinator.Result {
		return m.OffsetFetch(now, t, part...)
	}
	return fanOutFetches(s, fetches, fetch, offsetFetchError)
}

// OffsetFetchBytes fans [Machine.OffsetFetchBytes] out to the groups' shards. The size is 0 if a shard
// is unavailable.
func (s *Service) OffsetFetchBytes(fetches []*Fetch) *SizeCalls[*Fetch] {
	return fanOutFetches(s, fetches, (*Machine).OffsetFetchBytes, func(*Fetch, *kerr.Error) int { return 0 })
}

func fanOutFetches[A any](
	s *Service, fetches []*Fetch,
	handle func(*Machine, time.Time, coordinator.Token, []*Fetch) coordinator.Result,
	failed func(*Fetch, *kerr.Error) A,
) *coordinator.FanOutCalls[*Fetch, A] {
	return coordinator.FanOut(s.shards, fetches, coordinator.FanOutSpec[*shard, *Fetch, A]{
		Key: func(f *Fetch) string { return f.Group },
		Call: func(sh *shard, part []*Fetch) *Call {
			entries := 0
			for _, f := range part {
				entries += f.entryCount()
			}
			return sh.ReadMany(entries, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
				return handle(m, now, t, part)
			})
		},
		Failed: failed,
	})
}

// DescribeBytes fans [Machine.DescribeBytes] out to the groups' shards. The size is 0 if a shard is
// unavailable.
func (s *Service) DescribeBytes(groups []string) *SizeCalls[string] {
	return fanOutByGroup(s, groups, (*shard).ReadMany, (*Machine).DescribeBytes,
		func(string, *kerr.Error) int { return 0 })
}

// Describe fans [Machine.Describe] out to the groups' shards.
func (s *Service) Describe(groups []string, version int16) *GroupCalls[kmsg.DescribeGroupsResponseGroup] {
	describe := func(m *Machine, now time.Time, t coordinator.Token, part []string) coordinator.Result {
		return m.Describe(now, t, part, version)
	}
	return fanOutByGroup(s, groups, (*shard).ReadMany, describe, DescribeError)
}

// HasClassicMembers reports whether a classic group has members. It fails unless this broker is its coordinator.
func (s *Service) HasClassicMembers(ctx context.Context, group string) (hasMembers bool, err error) {
	s.Describe([]string{group}, 0).ForEach(ctx, func(_ int, g kmsg.DescribeGroupsResponseGroup) {
		hasMembers = len(g.Members) > 0
		err = kerr.ErrorForCode(g.ErrorCode)
	})
	return hasMembers, err
}

// ConsumerDescribe fans [Machine.ConsumerDescribe] out to the groups' shards.
func (s *Service) ConsumerDescribe(groups []string) *GroupCalls[kmsg.ConsumerGroupDescribeResponseGroup] {
	return fanOutByGroup(s, groups, (*shard).ReadMany, (*Machine).ConsumerDescribe, ConsumerDescribeError)
}

// Delete fans [Machine.Delete] out to the groups' shards.
func (s *Service) Delete(groups []string) *GroupCalls[kmsg.DeleteGroupsResponseGroup] {
	return fanOutByGroup(s, groups, (*shard).WriteMany, (*Machine).Delete, DeleteError)
}

func fanOutByGroup[A any](
	s *Service, groups []string, submit func(*shard, int, shardOperation) *Call,
	handle func(*Machine, time.Time, coordinator.Token, []string) coordinator.Result,
	failed func(string, *kerr.Error) A,
) *GroupCalls[A] {
	return coordinator.FanOut(s.shards, groups, coordinator.FanOutSpec[*shard, string, A]{
		Key: func(group string) string { return group },
		Call: func(sh *shard, part []string) *Call {
			return submit(sh, len(part), func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
				return handle(m, now, t, part)
			})
		},
		Failed: failed,
	})
}

// DescribeError returns a DescribeGroups response entry with the given error.
func DescribeError(group string, e *kerr.Error) kmsg.DescribeGroupsResponseGroup {
	g := kmsg.NewDescribeGroupsResponseGroup()
	g.Group = group
	g.ErrorCode = e.Code
	return g
}

// ConsumerDescribeError returns a ConsumerGroupDescribe response entry with the given error.
func ConsumerDescribeError(group string, e *kerr.Error) kmsg.ConsumerGroupDescribeResponseGroup {
	g := kmsg.NewConsumerGroupDescribeResponseGroup()
	g.Group = group
	g.ErrorCode = e.Code
	g.Members = []kmsg.ConsumerGroupDescribeResponseGroupMember{}
	return g
}

// DeleteError returns a DeleteGroups response entry with the given error.
func DeleteError(group string, e *kerr.Error) kmsg.DeleteGroupsResponseGroup {
	return kmsg.DeleteGroupsResponseGroup{Group: group, ErrorCode: e.Code}
}

func offsetFetchError(f *Fetch, e *kerr.Error) kmsg.OffsetFetchResponseGroup {
	return kmsg.OffsetFetchResponseGroup{Group: f.Group, ErrorCode: e.Code}
}
