package groupcoord

import (
	"context"
	"time"

	"minikafka/internal/server/coordinator"
	"minikafka/internal/spec/deletedtopic"
)

const (
	// A broker's saved offsets are limited to maxSavedBytes, and to 1/savedBudgetDivisor of the groups' budget.
	maxSavedBytes, savedBudgetDivisor = 32 << 20, 8
)

func (s *Service) deletedTopicRetention(topic string, configs map[string]string) time.Duration {
	period, _ := s.config().DeletedTopicRetention(topic, configs)
	return period
}

func (s *Service) missedDeletionRetention(topic string) time.Duration {
	return deletedtopic.PeriodOfMissedDeletion(s.deletedTopicRetention(topic, nil))
}

func (s *Service) maxSavedBytes() int {
	if s.opts.Budget == nil {
		return maxSavedBytes
	}
	return int(min(maxSavedBytes, s.opts.Budget.Limit()/savedBudgetDivisor))
}

// DeletedTopicOffsets returns [Machine.DeletedTopicOffsets] for each shard that responds before ctx is done.
func (s *Service) DeletedTopicOffsets(
	ctx context.Context, query deletedtopic.OffsetQuery,
) map[int32]deletedtopic.ShardOffsets {
	calls := map[int32]*Call{}
	for p, sh := range s.shards.All() {
		calls[p] = sh.Read(func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
			return m.DeletedTopicOffsets(now, t, query)
		})
	}
	return coordinator.WaitEach[deletedtopic.ShardOffsets](ctx, calls)
}

// HoldSavedOffsets submits [Machine.HoldSavedOffsets] to every shard, without waiting for the results. A shard
// that is not writable rejects it, and later reports MayHaveExpired.
func (s *Service) HoldSavedOffsets(query deletedtopic.OffsetQuery) {
	for _, sh := range s.shards.All() {
		sh.Write(func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
			return m.HoldSavedOffsets(now, t, query)
		})
	}
}
