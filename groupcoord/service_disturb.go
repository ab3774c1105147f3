package groupcoord

import (
	"time"

	"minikafka/internal/server/coordinator"
)

// DescribeMembership submits [Machine.DescribeMembership] to the group's shard.
func (s *Service) DescribeMembership(group string) *Call {
	return s.shards.Read(group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.DescribeMembership(now, t, group)
	})
}

// Rebalance submits [Machine.Rebalance] to the group's shard.
func (s *Service) Rebalance(group string) *Call {
	return s.shards.Write(group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.Rebalance(now, t, group)
	})
}

// Evict submits [Machine.Evict] to the group's shard.
func (s *Service) Evict(group, selector string) *Call {
	return s.shards.Write(group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.Evict(now, t, group, selector)
	})
}

// Rewind submits [Machine.Rewind] to the group's shard.
func (s *Service) Rewind(group string, r *Rewind) *Call {
	return s.shards.Write(group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.Rewind(now, t, group, r)
	})
}

// FenceCommit submits [Machine.FenceCommit] to the group's shard.
func (s *Service) FenceCommit(group, member string) *Call {
	return s.shards.Write(group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.FenceCommit(now, t, group, member)
	})
}
