package balance

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/balance/planner"
)

// VisibleSnapshot observes the cluster once, without write rates. Unlike Balancer.Snapshot, it omits
// the topics that the principal may not describe, so it must not be used to find empty brokers.
func VisibleSnapshot(ctx context.Context, client *kgo.Client) (planner.Snapshot, error) {
	c := newCollector(client)
	c.allowHiddenTopics = true
	o, err := c.collect(ctx)
	if err != nil {
		return planner.Snapshot{}, err
	}
	return o.Snapshot, nil
}

// PlanReplicationFactor returns the moves that give each partition of a topic factor replicas. The
// change is an explicit request, so new replicas only have to fit on their disks.
func PlanReplicationFactor(snapshot planner.Snapshot, topic string, factor int) planner.Plan {
	return planner.ChangeReplicationFactor(snapshot, planner.Policy{MaxDiskPercent: 100}, topic, factor)
}

// ChangeReplicationFactor starts the reassignments that give each partition of a topic factor
// replicas, unless dryRun is set. It neither throttles them nor waits for them.
//
// It returns admin.ErrNotFound for an unknown topic and admin.ErrInvalidArgument for an impossible
// factor. If any partition cannot be changed, it changes none and returns admin.ErrRejected.
func ChangeReplicationFactor(ctx context.Context, client *kgo.Client, topic string, factor int, dryRun bool) (planner.Plan, error) {
	snapshot, err := snapshotWithTopic(ctx, client, topic)
	if err != nil {
		return planner.Plan{}, err
	}
	if factor < 1 || factor > len(snapshot.Brokers) {
		return planner.Plan{}, newError(admin.ErrInvalidArgument, "replication factor must be between 1 and the broker count (%d)", len(snapshot.Brokers))
	}
	plan := PlanReplicationFactor(snapshot, topic, factor)
	if len(plan.Blocked) > 0 {
		return plan, newError(admin.ErrRejected, "%v", &BlockedError{"no partition was changed, because some are blocked", plan.Blocked})
	}
	if dryRun {
		return plan, nil
	}
	targets := map[partitionKey][]int32{}
	for _, m := range plan.Moves {
		targets[partitionKey{m.Topic, m.Partition}] = m.To
	}
	rejected, err := reassign(ctx, client, targets, true)
	if err == nil && len(rejected) > 0 {
		first := slices.MinFunc(slices.Collect(maps.Keys(rejected)), compareKeys)
		err = fmt.Errorf("%d of %d partitions were not changed, such as %s: %w", len(rejected), len(targets), first, rejected[first])
	}
	return plan, err
}

// snapshotWithTopic returns a snapshot that has all known partitions of a topic. The broker that
// serves it may lag behind the one that reported the topic.
func snapshotWithTopic(ctx context.Context, client *kgo.Client, topic string) (planner.Snapshot, error) {
	t, err := admin.NewCluster(client).FindTopic(ctx, topic)
	if err != nil {
		return planner.Snapshot{}, err
	}
	const attempts, backoff = 20, 100 * time.Millisecond
	for range attempts {
		snapshot, err := VisibleSnapshot(ctx, client)
		if err != nil || slices.ContainsFunc(snapshot.Partitions, func(p planner.Partition) bool {
			return p.Topic == topic && int(p.Partition) >= len(t.Partitions)-1
		}) {
			return snapshot, err
		}
		if err := sleep(ctx, backoff); err != nil {
			return snapshot, err
		}
	}
	return planner.Snapshot{}, newError(admin.ErrNotFound, "topic %s was deleted or is not yet known to all brokers", topic)
}
