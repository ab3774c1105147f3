package groupcoord

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/coordinator"
)

// GroupCalls is a multi-group request fanned out to the shards, with one response of type A per
// group.
type Groups[A any] = coordinator.Asked[string, A]

// OffsetFetch fans [Machine.OffsetFetch] out to the groups' shards.
func (s *Service) OffsetFetch(fetches []*Fetch) *coordinator.Asked[*Fetch, kmsg.OffsetFetchResponseGroup] {
	return coordinator.Ask(s.shards, fetches, coordinator.Asking[*shard, *Fetch, kmsg.OffsetFetchResponseGroup]{
		Key: func(f *Fetch) string { return f.Group },
		Call: func(sh *shard, part []*Fetch) *Call {
			entries := 0
			for _, f := range part {
				entries += f.entryCount()
			}
			return sh.ReadMany(entries, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Outcome {
				return m.OffsetFetch(now, t, part...)
			})
		},
		Failed: offsetFetchError,
	})
}

// Describe fans [Machine.Describe] out to the groups' shards.
func (s *Service) Describe(groups []string, version int16) *Groups[kmsg.DescribeGroupsResponseGroup] {
	describe := func(m *Machine, now time.Time, t coordinator.Token, part []string) coordinator.Outcome {
		return m.Describe(now, t, part, version)
	}
	return fanOutByGroup(s, groups, (*shard).ReadMany, describe, NotDescribed)
}

// ConsumerDescribe fans [Machine.ConsumerDescribe] out to the groups' shards.
func (s *Service) ConsumerDescribe(groups []string) *Groups[kmsg.ConsumerGroupDescribeResponseGroup] {
	return fanOutByGroup(s, groups, (*shard).ReadMany, (*Machine).ConsumerDescribe, ConsumersNotDescribed)
}

// Delete fans [Machine.Delete] out to the groups' shards.
func (s *Service) Delete(groups []string) *Groups[kmsg.DeleteGroupsResponseGroup] {
	return fanOutByGroup(s, groups, (*shard).WriteMany, (*Machine).Delete, NotDeleted)
}

func fanOutByGroup[A any](
	s *Service, groups []string, submit func(*shard, int, shardOperation) *Call,
	handle func(*Machine, time.Time, coordinator.Token, []string) coordinator.Outcome, failed func(string, *kerr.Error) A,
) *Groups[A] {
	return coordinator.Ask(s.shards, groups, coordinator.Asking[*shard, string, A]{
		Key: func(group string) string { return group },
		Call: func(sh *shard, part []string) *Call {
			return submit(sh, len(part), func(m *Machine, now time.Time, t coordinator.Token) coordinator.Outcome {
				return handle(m, now, t, part)
			})
		},
		Failed: failed,
	})
}

// DescribeError returns a DescribeGroups response entry with the given error.
func NotDescribed(group string, e *kerr.Error) kmsg.DescribeGroupsResponseGroup {
	g := kmsg.NewDescribeGroupsResponseGroup()
	g.Group, g.ErrorCode = group, e.Code
	return g
}

// ConsumerDescribeError returns a ConsumerGroupDescribe response entry with the given error.
func ConsumersNotDescribed(group string, e *kerr.Error) kmsg.ConsumerGroupDescribeResponseGroup {
	g := kmsg.NewConsumerGroupDescribeResponseGroup()
	g.Group, g.ErrorCode, g.Members = group, e.Code, []kmsg.ConsumerGroupDescribeResponseGroupMember{}
	return g
}

// DeleteError returns a DeleteGroups response entry with the given error.
func NotDeleted(group string, e *kerr.Error) kmsg.DeleteGroupsResponseGroup {
	return kmsg.DeleteGroupsResponseGroup{Group: group, ErrorCode: e.Code}
}

func offsetFetchError(f *Fetch, e *kerr.Error) kmsg.OffsetFetchResponseGroup {
	return kmsg.OffsetFetchResponseGroup{Group: f.Group, ErrorCode: e.Code}
}
