package admin

import (
	"context"

	"github.com/twmb/franz-go/pkg/kadm"
)

// Reset says where a group is to go on.
type Reset struct {
	Topic  string `json:"topic"`
	To     string `json:"to"`     // oldest, newest, an offset or a time, as with messages
	DryRun bool   `json:"dryRun"` // only say what would be
}

// Move is what a reset does to a partition.
type Move struct {
	Partition int32 `json:"partition"`
	From      int64 `json:"from"` // -1: no offset was committed
	To        int64 `json:"to"`
}

// ResetGroup commits other offsets for a topic, in the name of a group that nobody is in.
func (c *Cluster) ResetGroup(ctx context.Context, group string, reset Reset) ([]Move, error) {
	g, err := c.Group(ctx, group)
	if err != nil {
		return nil, err
	}
	if len(g.Members) > 0 {
		return nil, errorf(ErrRejected, "group %s has %d members, which would go on from their own offsets: stop them first", g.Name, len(g.Members))
	}
	moves, err := c.planReset(ctx, g, reset)
	if err != nil || reset.DryRun {
		return moves, err
	}
	offsets := kadm.Offsets{}
	for _, m := range moves {
		offsets.AddOffset(reset.Topic, m.Partition, m.To, -1)
	}
	return moves, MutationError(c.CommitAllOffsets(ctx, g.Name, offsets), "")
}

// planReset is what a reset does: all partitions of the topic, or an error.
func (c *Cluster) planReset(ctx context.Context, g *GroupDetail, reset Reset) ([]Move, error) {
	t, err := c.FindTopic(ctx, reset.Topic)
	if err != nil {
		return nil, err
	}
	at, err := c.ResolveOffsets(ctx, t, reset.To)
	if err != nil {
		return nil, err
	}
	committed := map[partitionKey]int64{}
	for _, o := range g.Offsets {
		committed[partitionKey{o.Topic, o.Partition}] = o.Committed
	}
	var moves []Move
	for _, p := range t.Partitions.Sorted() {
		to, ok := at[p.Partition]
		if !ok {
			return nil, errorf(ErrUnavailable, "the leader of %s-%d does not answer: nothing is changed", t.Topic, p.Partition)
		}
		m := Move{p.Partition, -1, to}
		if from, ok := committed[partitionKey{t.Topic, p.Partition}]; ok {
			m.From = from
		}
		moves = append(moves, m)
	}
	return moves, nil
}
