package admin

import (
	"context"

	"github.com/twmb/franz-go/pkg/kadm"
)

// OffsetReset is a request to reset a group's committed offsets for one topic.
type OffsetReset struct {
	Topic string `json:"topic"`
	// To is the position to reset to, such as "oldest" or a timestamp; see SeekOffsets.
	To     string `json:"to"`
	DryRun bool   `json:"dryRun"` // Compute the new offsets without committing them.
}

// OffsetChange holds a partition's committed offset before and after a reset.
type OffsetChange struct {
	Partition int32 `json:"partition"`
	// From is the committed offset before the reset, or -1 if there was none.
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// ResetGroupOffsets commits new offsets for all partitions of a topic and returns the changes. It
// returns ErrRejected if the group has members, ErrNotFound if the group or topic does not exist,
// and ErrUnavailable if a partition's target offset cannot be resolved.
func (c *Cluster) ResetGroupOffsets(ctx context.Context, group string, reset OffsetReset) ([]OffsetChange, error) {
	g, err := c.Group(ctx, group)
	if err != nil {
		return nil, err
	}
	if len(g.Members) > 0 {
		return nil, errorf(ErrRejected, "group %s has %d active member(s); stop them before resetting offsets", g.Name, len(g.Members))
	}
	changes, err := c.planOffsetReset(ctx, g, reset)
	if err != nil || reset.DryRun {
		return changes, err
	}
	offsets := kadm.Offsets{}
	for _, change := range changes {
		offsets.AddOffset(reset.Topic, change.Partition, change.To, -1)
	}
	return changes, MutationError(c.CommitAllOffsets(ctx, g.Name, offsets), "")
}

// planOffsetReset computes the new offset of every partition of the topic. It never returns a
// partial plan.
func (c *Cluster) planOffsetReset(ctx context.Context, g *GroupDetail, reset OffsetReset) ([]OffsetChange, error) {
	t, err := c.FindTopic(ctx, reset.Topic)
	if err != nil {
		return nil, err
	}
	targets, err := c.ResolveOffsets(ctx, t, reset.To)
	if err != nil {
		return nil, err
	}
	committed := map[partitionKey]int64{}
	for _, o := range g.Offsets {
		committed[partitionKey{o.Topic, o.Partition}] = o.Committed
	}
	var changes []OffsetChange
	for _, p := range t.Partitions.Sorted() {
		to, ok := targets[p.Partition]
		if !ok {
			return nil, errorf(ErrUnavailable, "the leader of %s-%d is unavailable; no offsets were changed", t.Topic, p.Partition)
		}
		change := OffsetChange{p.Partition, -1, to}
		if from, ok := committed[partitionKey{t.Topic, p.Partition}]; ok {
			change.From = from
		}
		changes = append(changes, change)
	}
	return changes, nil
}
