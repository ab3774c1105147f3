package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/internal/spec/explain"
	"minikafka/internal/spec/topics"
)

// This file reports the groups that have committed an offset beyond the end of a log.

// isBeyondLogEnd reports whether the lag of o, which belongs to v, is negative.
func (v *GroupDetail) isBeyondLogEnd(o *GroupOffset) bool {
	return o.HighWatermark >= 0 && o.Committed > o.HighWatermark && !topics.IsLockToken(v.Name, o.Topic)
}

// diagnoseLogEnds returns a finding for each partition in which the lag of g is negative.
func (c *Cluster) diagnoseLogEnds(ctx context.Context, g *GroupDetail, details kadm.TopicDetails) (all []Finding) {
	isCopy := c.findCopiesBehindGroup(ctx, g, details)
	for i := range g.Offsets {
		if o := &g.Offsets[i]; g.isBeyondLogEnd(o) && !isCopy[o.Topic] {
			all = append(all, diagnoseNegativeLag(g, o))
		}
	}
	return all
}

// findCopiesBehindGroup returns the topics in which g is beyond the log end only because a mirror or a restore has
// not copied the records yet.
func (c *Cluster) findCopiesBehindGroup(
	ctx context.Context, g *GroupDetail, details kadm.TopicDetails,
) map[string]bool {
	candidates := map[string]*Topic{}
	for i := range g.Offsets {
		if o := &g.Offsets[i]; g.isBeyondLogEnd(o) {
			candidates[o.Topic] = &Topic{Name: o.Topic, Partitions: len(details[o.Topic].Partitions)}
		}
	}
	if len(candidates) == 0 {
		return nil
	}
	states, _ := c.readOnlyTopics(ctx, slices.Collect(maps.Values(candidates)))
	isCopy := map[string]bool{}
	for name, spec := range states {
		isCopy[name] = spec.State.IsCopy()
	}
	return isCopy
}

func resetCommand(group, topic string, partition int32, offset int64) string {
	flags := fmt.Sprintf("--topic %s --partition %d --to %d", topic, partition, offset)
	return explain.Command("group reset", group, flags)
}

func diagnoseNegativeLag(g *GroupDetail, o *GroupOffset) Finding {
	problem := fmt.Sprintf("%s-%d: offset %d is beyond the log end offset %d",
		o.Topic, o.Partition, o.Committed, o.HighWatermark)
	reset := resetCommand(g.Name, o.Topic, o.Partition, o.HighWatermark)
	if g.Type == ShareGroupType {
		return Finding{
			Problem: problem,
			Cause:   "The log has lost records, or the group was set to a future offset.",
			Remedy: "After a loss, the group goes back by itself with its next fetch. Otherwise, to receive the next records, " +
				"stop the group's consumers and run: " + reset,
		}
	}
	return Finding{
		Problem: problem,
		Cause: fmt.Sprintf("The lag is %d: the log has lost records, or the group has committed a future offset. "+
			"Its consumers can skip the next records.", o.HighWatermark-o.Committed),
		Remedy: "To receive the records that were written since a loss, reset the group to its time, as in --to @2h. " +
			"To receive only the next records, stop the group's consumers and run: " + reset,
	}
}
