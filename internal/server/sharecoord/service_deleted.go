package sharecoord

import (
	"context"
	"time"

	"minikafka/internal/server/coordinator"
	"minikafka/internal/spec/deletedtopic"
)

// DeletedTopicOffsets returns the start offsets that each shard has for a deleted topic. It omits
// the shards that do not respond before ctx is done.
func (s *Service) DeletedTopicOffsets(
	ctx context.Context, query deletedtopic.OffsetQuery,
) map[int32]deletedtopic.ShardOffsets {
	calls := map[int32]*coordinator.Call{}
	for p, sh := range s.shards.All() {
		calls[p] = sh.Read(func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
			offsets := m.deletedTopicOffsets(now, query)
			return coordinator.Result{Replies: []coordinator.Reply{{Token: t, Response: offsets}}}
		})
	}
	return coordinator.WaitEach[deletedtopic.ShardOffsets](ctx, calls)
}

// HoldDeletedTopic keeps a deleted topic's state for at least deletedtopic.HoldPeriod. It does not wait.
func (s *Service) HoldDeletedTopic(query deletedtopic.OffsetQuery) {
	for _, sh := range s.shards.All() {
		sh.Read(func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
			m.holdDeletedTopic(now, query)
			return coordinator.Result{Replies: []coordinator.Reply{{Token: t}}}
		})
	}
}
