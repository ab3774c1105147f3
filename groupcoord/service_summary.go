package groupcoord

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/server/coordinator"
)

// Summary returns statistics for the groups that this broker coordinates, sorted by group ID.
// Shards are queried sequentially so that maxEntries bounds the total. Shards that are loading or
// do not respond before ctx is done are skipped.
func (s *Service) Summary(ctx context.Context, maxEntries int) *Summary {
	all := &Summary{
		States:        map[string]int{},
		Types:         map[string]int{},
		StreamsStates: map[string]int{},
		remaining:     maxEntries,
	}
	shards := s.shards.All()
	for _, p := range slices.Sorted(maps.Keys(shards)) {
		remaining := all.remaining
		call := shards[p].Read(func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
			return m.Summarize(now, t, remaining)
		})
		part, apiErr := Wait[*Summary](ctx, call)
		if apiErr != nil {
			continue
		}

		for state, n := range part.States {
			all.States[state] += n
		}
		for state, n := range part.StreamsStates {
			all.StreamsStates[state] += n
		}
		for name, n := range part.Types {
			all.Types[name] += n
		}
		all.Partitions = append(all.Partitions, p)
		all.remaining = part.remaining
		all.Groups = append(all.Groups, part.Groups...)
	}

	if all.LimitExceeded() {
		all.Groups = nil
	}

	slices.SortFunc(all.Groups, func(a, b GroupSummary) int { return cmp.Compare(a.Group, b.Group) })
	return all
}

// DescribeActivity returns the result of [Machine.DescribeActivity] for all shards. isComplete is false if a
// shard is loading or does not respond before ctx is done, or if the groups exceed maxEntries.
func (s *Service) DescribeActivity(ctx context.Context, maxEntries int) (groups []activity.Group, isComplete bool) {
	isComplete = true
	for _, sh := range s.shards.All() {
		remaining := maxEntries
		call := sh.Read(func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
			return m.DescribeActivity(now, t, remaining)
		})
		part, apiErr := Wait[activityGroups](ctx, call)
		if apiErr != nil {
			isComplete = false
			continue
		}
		groups = append(groups, part.groups...)
		maxEntries = part.remaining
	}
	return groups, isComplete && maxEntries >= 0
}
