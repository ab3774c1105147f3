package eventlog

import (
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"minikafka/controller/fsm"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/loggers"
	"minikafka/internal/server/metadata"
)

// partitionEvent is a change without the partition's identity, so that equal changes of many
// partitions share one line.
type partitionEvent struct {
	level    slog.Level
	message  string
	from, to string
}

// partitionGroup lists the partitions that have the same partitionEvent.
type partitionGroup struct {
	partitionEvent
	count    int
	examples []string
	// The first partition, which is logged in detail if it is the only one.
	topic     string
	partition int
	state     *metadata.Partition
}

// partitionChanges collects the partition events of one metadata batch.
type partitionChanges struct {
	previous, image *metadata.Image
	ungrouped       bool // Log each partition separately.
	groups          []*partitionGroup
	byEvent         map[partitionEvent]*partitionGroup
}

func (c *partitionChanges) compare(old, t *metadata.Topic) {
	for i := range min(len(old.Partitions), len(t.Partitions)) {
		before := &old.Partitions[i]
		after := &t.Partitions[i]
		if before.PartitionEpoch == after.PartitionEpoch || c.stopsWithCluster(before, after) {
			continue
		}
		for _, event := range [...]partitionEvent{
			reassignmentEvent(before, after), c.leaderEvent(before, after), isrEvent(before, after),
		} {
			if event.message != "" {
				c.add(event, t, i)
			}
		}
	}
}

// stopsWithCluster reports whether a partition lost its leader to the controlled shutdown of the last broker.
// That is no outage of a running cluster.
func (c *partitionChanges) stopsWithCluster(before, after *metadata.Partition) bool {
	if after.Leader != metadata.NoLeader || !c.isShuttingDown(before.Leader) {
		return false
	}
	for b := range c.image.Brokers() {
		if !b.Fenced && !b.InControlledShutdown {
			return false
		}
	}
	return true
}

func (c *partitionChanges) add(event partitionEvent, t *metadata.Topic, partition int) {
	g := c.byEvent[event]
	if g == nil || c.ungrouped {
		if c.byEvent == nil {
			c.byEvent = map[partitionEvent]*partitionGroup{}
		}
		g = &partitionGroup{partitionEvent: event, topic: t.Name, partition: partition, state: &t.Partitions[partition]}
		c.byEvent[event] = g
		c.groups = append(c.groups, g)
	}
	g.count++
	if g.count <= loggers.MaxExamples {
		g.examples = append(g.examples, t.Name+"-"+strconv.Itoa(partition))
	}
}

func (c *partitionChanges) log(l *Log) {
	for _, g := range c.groups {
		attrs := []any{"partitions", g.count, "examples", strings.Join(g.examples, ",")}
		if g.count == 1 {
			attrs = []any{"topic", g.topic, "partition", g.partition, "leaderEpoch", g.state.LeaderEpoch}
		}
		l.events.Log(g.level, g.message, g.examples[0], append(attrs, "from", g.from, "to", g.to)...)
		l.record(g.level, g.message, g.from+" → "+g.to, g.count, g.examples...)
	}
}

func (c *partitionChanges) leaderEvent(before, after *metadata.Partition) partitionEvent {
	event := partitionEvent{level: slog.LevelInfo, message: "partition leader changed"}
	switch {
	// A sole replica is also marked as recovering after a crash, but no other copy is discarded.
	case after.LeaderRecoveryState == fsm.LeaderRecovering &&
		after.Leader != metadata.NoLeader &&
		len(after.Replicas) > 1 &&
		(before.LeaderRecoveryState != fsm.LeaderRecovering || before.Leader != after.Leader):
		event.level = slog.LevelWarn
		event.message = "unclean leader election; if the new leader lacks acknowledged records, they are lost"
	case before.Leader == after.Leader:
		return partitionEvent{}
	case after.Leader == metadata.NoLeader:
		event.message = "partition is offline: no replica is eligible to lead"
		if !c.isShuttingDown(before.Leader) && !c.isOnlyBrokerRestarting(before.Leader) {
			event.level = slog.LevelWarn
		}
	}
	event.from = formatLeader(before.Leader)
	event.to = formatLeader(after.Leader)
	return event
}

func (c *partitionChanges) isShuttingDown(id int32) bool {
	before := c.previous.Broker(id)
	after := c.image.Broker(id)
	wasShuttingDown := before != nil && before.InControlledShutdown
	isShuttingDown := after != nil && after.InControlledShutdown
	return wasShuttingDown || isShuttingDown
}

// isOnlyBrokerRestarting reports whether the cluster's only broker has registered again, which after a crash ends
// its previous leaderships.
func (c *partitionChanges) isOnlyBrokerRestarting(id int32) bool {
	before := c.previous.Broker(id)
	after := c.image.Broker(id)
	return c.image.BrokerCount() == 1 && before != nil && after != nil && before.Epoch != after.Epoch
}

func formatLeader(id int32) string {
	if id == metadata.NoLeader {
		return "none"
	}
	return strconv.Itoa(int(id))
}

// isrEvent ignores the order of the ISR, which differs between partitions and has no meaning.
func isrEvent(before, after *metadata.Partition) partitionEvent {
	message := "ISR changed"
	switch shrank, expanded := !isSubset(before.ISR, after.ISR), !isSubset(after.ISR, before.ISR); {
	case !shrank && !expanded:
		return partitionEvent{}
	case !expanded:
		message = "ISR shrank"
	case !shrank:
		message = "ISR expanded"
	}
	return partitionEvent{
		slog.LevelInfo,
		message,
		formatReplicas(slices.Sorted(slices.Values(before.ISR))),
		formatReplicas(slices.Sorted(slices.Values(after.ISR))),
	}
}

func reassignmentEvent(before, after *metadata.Partition) partitionEvent {
	if slices.Equal(before.Replicas, after.Replicas) &&
		slices.Equal(before.Adding, after.Adding) &&
		slices.Equal(before.Removing, after.Removing) {
		return partitionEvent{}
	}
	from := without(before.Replicas, before.Adding)
	to := without(after.Replicas, after.Removing)
	message := "reassignment completed"
	switch {
	case len(after.Adding)+len(after.Removing) > 0:
		message = "reassignment started"
	case len(before.Adding)+len(before.Removing) > 0 && slices.Equal(from, to):
		message = "reassignment canceled"
		from = before.Replicas
	}
	return partitionEvent{slog.LevelInfo, message, formatReplicas(from), formatReplicas(to)}
}

func isSubset(ids, of []int32) bool {
	return !slices.ContainsFunc(ids, func(id int32) bool { return !slices.Contains(of, id) })
}

func without(ids, excluded []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return slices.Contains(excluded, id) })
}

// formatReplicas returns text such as "[1,2,3]".
func formatReplicas(ids []int32) string { return "[" + humanize.IDs(ids, ",") + "]" }
