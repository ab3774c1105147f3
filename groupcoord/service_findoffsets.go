package groupcoord

import (
	"context"
	"time"

	"minikafka/internal/server/coordinator"
	"minikafka/internal/spec/groupoffset"
)

// FindOffsets returns the committed offsets that q selects, of the groups that this broker coordinates. It
// skips the shards that are loading or do not respond before ctx is done.
func (s *Service) FindOffsets(ctx context.Context, q groupoffset.Query) (result groupoffset.Result) {
	calls := map[int32]*Call{}
	for partition, sh := range s.shards.All() {
		calls[partition] = sh.Read(func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
			return m.FindOffsets(now, t, q)
		})
	}
	for partition, call := range calls {
		if commits, apiErr := Wait[[]groupoffset.Commit](ctx, call); apiErr == nil {
			result.Commits = append(result.Commits, commits...)
			result.Partitions = append(result.Partitions, partition)
		}
	}
	return result
}
