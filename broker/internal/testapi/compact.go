package testapi

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
)

// Compact runs the log cleaner over all records that a topic has, on each running in-sync replica. It
// waits for open transactions, because the cleaner stops before them. A tombstone remains until a later
// compaction that is at least delete.retention.ms after the first.
func (k *Kit) Compact(ctx context.Context, req TopicRequest) error {
	if req.Topic == "" {
		return errNoTopic
	}
	goal := "the compaction of " + req.Topic
	var topic *metadata.Topic
	var ranges []committedRange
	err := await(ctx, goal, func() (err error) {
		topic, err = k.compactedTopic(req.Topic)
		if err == nil {
			ranges, err = k.committedRanges(ctx, topic)
		}
		return err
	})
	if err != nil {
		return err
	}

	for i, r := range ranges {
		for _, broker := range topic.Partitions[i].ISR {
			c := replicaCompaction{
				kit: k, topic: topic, partition: int32(i), broker: broker, end: r.highWatermark,
			}
			if err := await(ctx, goal, c.try); err != nil {
				return err
			}
		}
	}
	k.recordEvent(req.Topic, "the test compacted "+req.Topic)
	return nil
}

// compactedTopic is like latestTopic, but fails unless the topic's cleanup.policy includes compact.
func (k *Kit) compactedTopic(name string) (*metadata.Topic, error) {
	n, err := k.latestBroker()
	if err != nil {
		return nil, err
	}
	image := n.Cluster.Image()
	topic := image.TopicByName(name)
	if topic == nil {
		return nil, missingTopicError(name)
	}
	overrides := image.Configs(metadata.Resource{Type: metadata.ResourceTopic, Name: name})
	policy := config.Get(n.Handlers.Config().Topic(overrides), config.CleanupPolicy)
	if !slices.Contains(policy, "compact") {
		return nil, conflictError(fmt.Sprintf("topic %q has cleanup.policy=%s; create it with cleanup.policy=compact",
			name, strings.Join(policy, ",")))
	}
	return topic, nil
}

// replicaCompaction compacts the records of one replica below end.
type replicaCompaction struct {
	kit               *Kit
	topic             *metadata.Topic
	partition, broker int32
	end               int64
	isRolled          bool // end is the base offset of a segment.
}

// try continues the compaction. It returns an unavailableError while it must wait for:
//   - the records below end, and the end of their transactions;
//   - the same for records that a producer has added to the segment before the roll;
//   - a running compaction of the same log.
//
// A stopped replica needs no work: its own cleaner compacts it after the restart.
func (c *replicaCompaction) try() error {
	if _, err := c.kit.broker(c.broker); errors.As(err, new(unavailableError)) {
		return nil
	}
	r, err := c.kit.replicaOn(c.broker, c.topic, c.partition)
	if err != nil {
		return err
	}
	if err := r.checkStable(c.end); err != nil {
		return err
	}
	if !c.isRolled {
		c.end, err = r.Log().Roll()
		if err != nil {
			return fmt.Errorf("failed to roll %s on broker %d: %w", r.TopicPartition(), c.broker, err)
		}
		c.isRolled = true
		return c.try()
	}

	err = r.broker.Handlers.Store.Compact(r.Log())
	switch {
	case errors.Is(err, logstore.ErrCompactionPostponed):
		return unavailableError(fmt.Sprintf("%s on broker %d: %v", r.TopicPartition(), c.broker, err))
	case err != nil:
		return fmt.Errorf("failed to compact %s on broker %d: %w", r.TopicPartition(), c.broker, err)
	}
	return nil
}

// checkStable returns an unavailableError unless the last stable offset of r has reached end.
func (r replica) checkStable(end int64) error {
	_, highWatermark, lastStable, _ := r.Offsets()
	switch {
	case lastStable >= end:
		return nil
	case lastStable < highWatermark:
		return unavailableError(fmt.Sprintf("%s has an open transaction at offset %d; commit or abort it first",
			r.TopicPartition(), lastStable))
	}
	return unavailableError(fmt.Sprintf("the high watermark of %s on broker %d is %d instead of %d",
		r.TopicPartition(), r.broker.ID, highWatermark, end))
}
