package admin

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/internal/lib/humanize"
)

// TopicRecordCounts returns an upper bound on the records of each topic, or -1 if that is unknown. It omits the topics
// that do not exist.
func (c *Cluster) TopicRecordCounts(ctx context.Context, names ...string) map[string]int64 {
	counts := map[string]int64{}
	if len(names) == 0 {
		return counts
	}
	details, err := c.probeTopics(ctx, names)
	starts := c.listOffsets(ctx, details, earliestTimestamp, false)
	ends := c.listOffsets(ctx, details, latestTimestamp, false)
	for _, name := range names {
		if t, ok := details[name]; err != nil || ok && !IsNotFound(t.Err) {
			counts[name] = countOffsets(t, starts, ends)
		}
	}
	return counts
}

// TopicDeletionLoss describes the loss of a topic with a count of TopicRecordCounts, or returns "" if it is empty.
func TopicDeletionLoss(topic string, records int64) string {
	if records == 0 {
		return ""
	}
	amount := "an unknown number of records"
	if records > 0 {
		amount = "up to " + humanize.Count(records, "record")
	}
	return "deleting topic " + humanize.Name(topic) + " deletes " + amount + ", which only a backup can restore"
}

// TopicDeletionEffects returns a Deletion for each of the topics that may have records.
func (c *Cluster) TopicDeletionEffects(ctx context.Context, names ...string) (effects Effects) {
	counts := c.TopicRecordCounts(ctx, names...)
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		if loss := TopicDeletionLoss(name, counts[name]); loss != "" {
			effects = append(effects, Effect{Deletion, loss})
		}
	}
	return effects
}

// RecordDeletionEffects returns a Deletion for each topic that loses records in a plan of PlanRecordDeletion.
func RecordDeletionEffects(plan []OffsetChange) (effects Effects) {
	counts := map[string]int64{}
	for _, change := range plan {
		if change.To > change.From {
			counts[change.Topic] += change.To - max(change.From, 0)
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(counts)) {
		if counts[topic] > 0 {
			effects = append(effects,
				Effectf(Deletion, "this deletes up to %s of topic %s, which only a backup can restore",
					humanize.Count(counts[topic], "record"), humanize.Name(topic))...)
		}
	}
	return effects
}

// OffsetChangeEffects returns a Deletion for each topic in which a group skips records or loses committed offsets.
// Moving an offset back, or committing the first one, loses nothing.
func (c *Cluster) OffsetChangeEffects(ctx context.Context, group string, changes []OffsetChange) (effects Effects) {
	byTopic := map[string][]OffsetChange{}
	for _, change := range changes {
		if change.From >= 0 && (change.To < 0 || change.To > change.From) {
			byTopic[change.Topic] = append(byTopic[change.Topic], change)
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
		t, _ := c.FindTopic(ctx, topic) // On error, records that have expired count as skipped.
		starts := c.LogStartOffsets(ctx, t)
		var skipped, deleted int64
		for _, change := range byTopic[topic] {
			if change.To < 0 {
				deleted++
			} else {
				skipped += max(change.To-max(change.From, starts[change.Partition]), 0)
			}
		}
		if skipped > 0 {
			effects = append(effects, Effectf(Deletion, "group %s skips up to %s of topic %s",
				humanize.Name(group), humanize.Count(skipped, "unread record"), humanize.Name(topic))...)
		}
		if deleted > 0 {
			effects = append(effects, Effectf(Deletion,
				"group %s loses its position in %s of topic %s, so it can skip or repeat records",
				humanize.Name(group), humanize.Count(deleted, "partition"), humanize.Name(topic))...)
		}
	}
	return effects
}

// GroupDeletionEffects returns a Deletion for each topic in which one of the groups has committed offsets.
func (c *Cluster) GroupDeletionEffects(ctx context.Context, groups ...string) (effects Effects) {
	for _, name := range groups {
		g, err := c.Group(ctx, name)
		if IsNotFound(err) {
			continue
		}
		isUnavailable := func(o GroupOffset) bool { return o.isUnavailable }
		if err != nil || g.describeErr != nil || slices.ContainsFunc(g.Offsets, isUnavailable) {
			effects = append(effects,
				Effectf(Deletion, "group %s loses its offsets, which cannot be read", humanize.Name(name))...)
			continue
		}
		var changes []OffsetChange
		for _, o := range g.Offsets {
			changes = append(changes, OffsetChange{o.Topic, o.Partition, o.Committed, -1})
		}
		effects = append(effects, c.OffsetChangeEffects(ctx, name, changes)...)
	}
	return effects
}

// ReplicationFactorEffects returns the DataLoss effect of changing the replication factor of a topic. The
// replicas of an empty topic hold nothing.
func (c *Cluster) ReplicationFactorEffects(ctx context.Context, topic string, factor int) Effects {
	effects := c.replicaDeletionEffects(ctx, topic, factor)
	if len(effects) > 0 && c.TopicRecordCounts(ctx, topic)[topic] == 0 {
		return nil
	}
	return effects
}

func (c *Cluster) replicaDeletionEffects(ctx context.Context, topic string, factor int) Effects {
	t, err := c.FindTopic(ctx, topic)
	if err != nil {
		return Effectf(DataLoss, "the change can delete replicas of topic %s, which cannot be described (%s)",
			humanize.Name(topic), ErrorMessage(err))
	}
	// Metadata lists both the old and the new replicas of a partition that is moving.
	moving, _ := c.ListPartitionReassignments(ctx, kadm.TopicDetails{topic: t}.TopicsSet())
	highest := 0
	for _, p := range t.Partitions {
		replicas := len(p.Replicas)
		if move, ok := moving[topic][p.Partition]; ok {
			replicas = len(move.Replicas) - len(move.AddingReplicas)
		}
		highest = max(highest, replicas)
	}
	if factor >= highest {
		return nil
	}
	return Effectf(DataLoss, "lowering the replication factor from %d to %d deletes replicas of topic %s",
		highest, factor, humanize.Name(topic))
}

// GrowthEffects returns the DataLoss effect of adding partitions to a topic. Compaction works within a partition, so
// neither a new value nor a tombstone replaces the value that a key has left behind.
func (c *Cluster) GrowthEffects(ctx context.Context, topic string) Effects {
	configs, err := c.topicConfigs(ctx, topic)
	mayCompact := err != nil || hasPolicy(normalizeValue(configValue(configs, cleanupPolicyKey)), "compact")
	if !mayCompact || c.TopicRecordCounts(ctx, topic)[topic] == 0 {
		return nil
	}
	if err != nil {
		return Effectf(DataLoss, "adding partitions moves keys of topic %s, which may be compacted, as its configs "+
			"cannot be read (%s)", humanize.Name(topic), ErrorMessage(err))
	}
	return Effectf(DataLoss, "adding partitions moves keys of compacted topic %s, so readers can miss their updates "+
		"and deletions", humanize.Name(topic))
}

// UncleanElectionEffects returns a Deletion if a topic, or any topic if it is empty, may have an offline partition.
func (c *Cluster) UncleanElectionEffects(ctx context.Context, topic string) Effects {
	all, err := c.TopicSummaries(ctx, topic, true)
	offline := 0
	for _, t := range all {
		if topic == "" || t.Name == topic {
			offline += t.Offline
		}
	}
	const loss = "an unclean election discards the acknowledged records that the new leaders of %s lack"
	switch {
	case err != nil:
		return Effectf(Deletion, loss, "an unknown number of partitions")
	case offline > 0:
		return Effectf(Deletion, loss, humanize.Count(offline, "offline partition"))
	}
	return nil
}
