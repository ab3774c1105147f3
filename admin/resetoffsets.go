package admin

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/spec/topics"
)

// OffsetReset is a request to reset a group's committed offsets.
type OffsetReset struct {
	Topics     []string // If empty, all topics with committed offsets are reset.
	Partitions []int32  // If empty, all partitions of each topic are reset.
	// To is the position to reset to, such as "oldest" or a timestamp; see SeekOffsets.
	To string
	// ShiftBy, instead of To, moves the committed offsets by this many offsets. Partitions without
	// a committed offset are skipped.
	ShiftBy int64
	DryRun  bool // Compute the new offsets without committing them.
	// Previewed, if not nil, holds the new offsets of a dry run by topic and partition. They replace the
	// position, which may have moved since, as far as they are still within the log.
	Previewed map[string]map[int32]int64
	// Create allows a group that does not exist, which then starts at the new offsets. It requires Topics.
	Create bool
}

// OffsetChange holds a partition's committed offset or log start offset before and after a change.
type OffsetChange struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      int64  `json:"from"` // From is -1 if there was no committed offset.
	To        int64  `json:"to"`   // To is -1 if the committed offset is deleted.
}

// ResetGroupOffsets commits new offsets in one request and returns the changes. It returns
// ErrRejected if the group has consumers or the offset is a lock's fencing token, ErrNotFound if the group,
// a topic or a partition does not exist, and ErrUnavailable if a partition's target offset cannot be resolved.
func (c *Cluster) ResetGroupOffsets(ctx context.Context, group string, reset OffsetReset) ([]OffsetChange, error) {
	if reset.To != "" && reset.ShiftBy != 0 {
		return nil, Errorf(ErrInvalidArgument, "an offset reset takes either a position or a shift, not both")
	}
	g, err := c.findGroupToReset(ctx, group, reset)
	if err != nil {
		return nil, err
	}
	committed := map[string]map[int32]int64{}
	for _, o := range g.Offsets {
		if committed[o.Topic] == nil {
			committed[o.Topic] = map[int32]int64{}
		}
		if o.Committed >= 0 {
			committed[o.Topic][o.Partition] = o.Committed
		}
	}
	if len(reset.Topics) == 0 {
		reset.Topics = slices.Sorted(maps.Keys(committed))
	}
	changes := []OffsetChange{}
	offsets := kadm.Offsets{}
	for _, topic := range reset.Topics {
		if err := g.checkResettable(topic, reset); err != nil {
			return nil, err
		}
		planned, err := c.planOffsetReset(ctx, topic, committed[topic], reset)
		if err != nil {
			return nil, err
		}
		for _, change := range planned {
			offsets.AddOffset(topic, change.Partition, change.To, -1)
		}
		changes = append(changes, planned...)
	}
	if err := c.checkNoStandaloneConsumer(ctx, g, changes); err != nil {
		return nil, err
	}
	if reset.DryRun || len(changes) == 0 {
		return changes, nil
	}
	if g.Type == ShareGroupType {
		return changes, c.alterShareOffsets(ctx, g.Name, offsets)
	}
	return changes, MutationError(c.CommitAllOffsets(ctx, g.Name, offsets), "")
}

// checkResettable returns an error if reset must not change the group's offsets for a topic.
func (v *GroupDetail) checkResettable(topic string, reset OffsetReset) error {
	if topics.IsLockToken(v.Name, topic) {
		return Errorf(ErrRejected, "this offset is a lock's fencing token; only acquiring the lock may change it")
	}
	for _, o := range v.Offsets {
		isSelectedPartition := len(reset.Partitions) == 0 || slices.Contains(reset.Partitions, o.Partition)
		isSelected := o.Topic == topic && isSelectedPartition
		if isSelected && reset.ShiftBy != 0 && o.IsUnavailable() {
			return Errorf(ErrUnavailable, "the group's offset in %s-%d is unavailable; no offsets were changed",
				topic, o.Partition)
		}
	}
	return nil
}

// findGroupToReset returns the inactive group that reset applies to, which may be a new one.
func (c *Cluster) findGroupToReset(ctx context.Context, name string, reset OffsetReset) (*GroupDetail, error) {
	needsExistingOffsets := len(reset.Topics) == 0 || reset.ShiftBy != 0
	if reset.Create && needsExistingOffsets {
		return nil, Errorf(ErrInvalidArgument, "a new group needs topics and a position")
	}
	g, err := c.Group(ctx, name)
	switch {
	case reset.Create && errors.Is(err, ErrNotFound):
		return &GroupDetail{Group: Group{Name: name}}, nil
	case err != nil:
		return nil, err
	case len(g.Disconnected) > 0 && IsApplicationGroup(name):
		return nil, DisconnectedMembersError(g)
	case len(g.Members) > 0 && g.Disconnected == nil:
		return nil, Errorf(ErrRejected, "group %s has %d active member(s); stop them before resetting offsets. "+
			"A killed consumer is a member until its session.timeout.ms expires, or until: "+
			"minikafka group remove-member %s MEMBER",
			humanize.Name(g.Name), len(g.Members), humanize.Arg(g.Name, "GROUP"))
	case len(g.Members) > 0:
		return nil, Errorf(ErrRejected, "group %s has %d active member(s); stop them before resetting offsets",
			humanize.Name(g.Name), len(g.Members))
	}
	return g, nil
}

// DeleteGroupOffsets deletes a group's committed offsets for a topic, or for some of its partitions, and
// returns them with To set to -1. With dryRun, it only returns them. It returns ErrNotFound if there are
// none, and ErrRejected if the group consumes the topic (KIP-496). The offsets of a share group can be
// deleted only for a whole topic, and only while it has no members.
func (c *Cluster) DeleteGroupOffsets(
	ctx context.Context, group, topic string, partitions []int32, dryRun bool,
) ([]OffsetChange, error) {
	g, err := c.Group(ctx, group)
	if err != nil {
		return nil, err
	}
	changes, err := g.planOffsetDeletion(topic, partitions)
	if err == nil {
		err = c.checkNoStandaloneConsumer(ctx, g, changes)
	}
	if err != nil || dryRun {
		return changes, err
	}
	if g.Type == ShareGroupType {
		return changes, MutationError(c.deleteShareOffsets(ctx, group, topic), "")
	}
	set := kadm.TopicsSet{}
	for _, change := range changes {
		set.Add(topic, change.Partition)
	}
	results, err := c.DeleteOffsets(ctx, group, set)
	return changes, MutationError(cmp.Or(err, results.Error()), "")
}

func (v *GroupDetail) planOffsetDeletion(topic string, partitions []int32) (changes []OffsetChange, _ error) {
	switch {
	case v.Type == ShareGroupType && len(partitions) > 0:
		return nil, Errorf(ErrInvalidArgument, "the offsets of a share group can be deleted only for a whole topic")
	case topics.IsLockToken(v.Name, topic):
		return nil, Errorf(ErrRejected, "this offset is a lock's fencing token; deleting it can make tokens repeat")
	}
	for _, o := range v.Offsets {
		blocksDeletion := o.Topic == topic || v.Type == ShareGroupType
		if o.Member != "" && blocksDeletion {
			return nil, Errorf(ErrRejected, "group %s is consuming topic %s; stop its consumers first",
				humanize.Name(v.Name), o.Topic)
		}
		if o.Topic == topic && o.IsUnavailable() && v.Type != ShareGroupType {
			return nil, Errorf(ErrUnavailable, "the group's offset in %s-%d is unavailable", topic, o.Partition)
		}
		hasOffset := o.Committed >= 0 || v.Type == ShareGroupType
		isSelectedPartition := len(partitions) == 0 || slices.Contains(partitions, o.Partition)
		if o.Topic == topic && hasOffset && isSelectedPartition {
			changes = append(changes, OffsetChange{topic, o.Partition, o.Committed, -1})
		}
	}
	for _, p := range partitions {
		if !slices.ContainsFunc(changes, func(change OffsetChange) bool { return change.Partition == p }) {
			return nil, Errorf(ErrNotFound, "group %s has no committed offset for %s-%d",
				humanize.Name(v.Name), topic, p)
		}
	}
	if len(changes) == 0 {
		return nil, Errorf(ErrNotFound, "group %s has no committed offsets for topic %s", humanize.Name(v.Name), topic)
	}
	return changes, nil
}

// planOffsetReset computes the new offsets of one topic. It never returns a partial plan.
func (c *Cluster) planOffsetReset(
	ctx context.Context, topic string, committed map[int32]int64, reset OffsetReset,
) ([]OffsetChange, error) {
	t, err := c.findPartitions(ctx, topic, reset.Partitions)
	if err != nil {
		return nil, err
	}
	targets := map[int32]int64{}
	if reset.ShiftBy != 0 {
		maps.DeleteFunc(t.Partitions, func(p int32, _ kadm.PartitionDetail) bool { _, ok := committed[p]; return !ok })
	}
	if reset.ShiftBy == 0 && reset.Previewed == nil {
		targets, err = c.ResolveOffsets(ctx, t, reset.To)
	} else {
		for p := range t.Partitions {
			target, ok := reset.Previewed[topic][p]
			if reset.Previewed == nil {
				target = committed[p] + min(reset.ShiftBy, maxShift)
			} else if !ok {
				return nil, Errorf(ErrRejected, "the preview has no offset for %s-%d; preview the reset again",
					topic, p)
			}
			targets[p] = max(target, 0)
		}
		var ranges map[int32]OffsetRange
		ranges, err = c.ClampOffsets(ctx, t, targets)
		maps.DeleteFunc(targets, func(p int32, _ int64) bool { _, ok := ranges[p]; return !ok })
	}
	if err != nil {
		return nil, err
	}
	return offsetChanges(t, committed, targets)
}

// maxShift keeps a shifted offset from overflowing.
const maxShift = 1 << 62

// offsetChanges pairs the old and new offset of every partition of t. It returns ErrUnavailable if
// a new offset is missing.
func offsetChanges(t kadm.TopicDetail, from, to map[int32]int64) ([]OffsetChange, error) {
	changes := []OffsetChange{}
	for _, p := range t.Partitions.Sorted() {
		target, ok := to[p.Partition]
		if !ok {
			return nil, Errorf(ErrUnavailable, "the leader of %s-%d is unavailable; no offsets were changed",
				t.Topic, p.Partition)
		}
		change := OffsetChange{t.Topic, p.Partition, -1, target}
		if offset, ok := from[p.Partition]; ok {
			change.From = offset
		}
		changes = append(changes, change)
	}
	return changes, nil
}

// findPartitions returns a topic's metadata with only the given partitions, or with all of them if
// none are given. It returns ErrNotFound if the topic or a partition does not exist.
func (c *Cluster) findPartitions(ctx context.Context, topic string, partitions []int32) (kadm.TopicDetail, error) {
	t, err := c.FindTopic(ctx, topic)
	if err != nil || len(partitions) == 0 {
		return t, err
	}
	selected := kadm.PartitionDetails{}
	for _, p := range partitions {
		detail, ok := t.Partitions[p]
		if !ok {
			return t, Errorf(ErrNotFound, "topic %s has no partition %d", topic, p)
		}
		selected[p] = detail
	}
	t.Partitions = selected
	return t, nil
}
