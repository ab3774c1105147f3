package cli

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/records/recordreader"
	"minikafka/records/recordscan"
)

// This file waits for new records with franz-go's consumer, which has long polls, fetch sessions and group
// membership. Its records take the same path through printRecords as those of a range.

const (
	// topicDiscoveryInterval is how often --follow looks for new topics and partitions.
	topicDiscoveryInterval = 2 * time.Second
	// followMaxWait limits a long poll. The one after a response that has expanded too much omits its partitions.
	followMaxWait = 500 * time.Millisecond
	// largeBatchRun is about the number of batches that are read with a large one, since each costs a long poll.
	largeBatchRun = 16
)

// followPartitions prints new records from the current offsets, without joining a group.
func (c *consumeCmd) followPartitions() error {
	from := map[string]map[int32]kgo.Offset{}
	for topic, partitions := range c.offsets {
		from[topic] = map[int32]kgo.Offset{}
		for p, offset := range partitions {
			from[topic][p] = kgo.NewOffset().At(offset)
		}
	}
	return c.pollAndPrint(kgo.ConsumePartitions(from))
}

// discoverPartitions periodically adds new partitions and matching topics to client, from their
// start, until ctx is done. franz-go cannot combine a subscription with explicit offsets.
func (c *consumeCmd) discoverPartitions(ctx context.Context, client *kgo.Client, known kadm.TopicsSet) {
	names := c.names
	if c.regex {
		names = nil
	}
	for kclient.Sleep(ctx, topicDiscoveryInterval) {
		topics, _ := c.ListTopics(ctx, names...) // The session reports outages.
		topics.EachPartition(func(p kadm.PartitionDetail) {
			if known.Lookup(p.Topic, p.Partition) {
				return
			}
			if !c.regex || c.matchesPattern(p.Topic) {
				known.Add(p.Topic, p.Partition)
				client.AddConsumePartitions(map[string]map[int32]kgo.Offset{p.Topic: {
					p.Partition: kgo.NewOffset().AtStart(),
				}})
			}
		})
	}
}

// consumeAsGroupMember joins the group and prints the records of the assigned partitions.
func (c *consumeCmd) consumeAsGroupMember() error {
	resetOffset := kgo.NewOffset().AtStart()
	switch c.from {
	case recordscan.Earliest:
	case recordscan.Latest:
		resetOffset = kgo.NewOffset().AtEnd()
	default:
		return usageError("--offset must be earliest or latest with --group and --follow; " +
			"use minikafka group reset for other positions")
	}
	opts := []kgo.Opt{
		kgo.ConsumerGroup(c.group), kgo.ConsumeTopics(c.names...), kgo.ConsumeResetOffset(resetOffset),
		kgo.AutoCommitMarks(),
		// All members need a common assignor. By default, Java offers the first two, and librdkafka the last two.
		kgo.Balancers(kgo.CooperativeStickyBalancer(), kgo.RangeBalancer(), kgo.RoundRobinBalancer()),
		kgo.SessionTimeout(c.props.Millis("session.timeout.ms", 45*time.Second)),
		kgo.MetadataMaxAge(topicDiscoveryInterval),
	}
	if c.regex {
		opts = append(opts, kgo.ConsumeRegex())
	}
	c.offsets = admin.PartitionOffsets{}
	return c.pollAndPrint(opts...)
}

func (c *consumeCmd) pollAndPrint(opts ...kgo.Opt) error {
	if !c.source.ReadUncommitted {
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	opts = append(opts, kclient.LimitMemory()...)
	client, err := c.newClient(append(opts, kclient.RetryClosedConnections(), kgo.FetchMaxWait(followMaxWait))...)
	if err != nil {
		return err
	}
	defer client.Close()
	c.reportOutages.Store(true)
	if c.group == "" && len(c.source.Partitions) == 0 {
		ctx, cancel := context.WithCancel(c.ctx)
		defer cancel()
		go c.discoverPartitions(ctx, client, c.source.Topics.TopicsSet())
	}
	err = c.printPolledRecords(client)
	if c.group == "" {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.ctx), requestTimeout)
	defer cancel()
	return cmp.Or(c.explainGroupResult(err, client.CommitMarkedOffsets(ctx)), client.LeaveGroupContext(ctx))
}

// printPolledRecords prints the records of client and marks them for a commit, until --count or a signal.
func (c *consumeCmd) printPolledRecords(client *kgo.Client) error {
	for c.remaining != 0 {
		fetches := client.PollFetches(c.ctx)
		if c.ctx.Err() != nil {
			return c.signalResult()
		}
		if err := c.checkPollErrors(fetches); err != nil {
			return err
		}
		records := fetches.Records()
		handled, err := c.printRecords(records)
		client.MarkCommitRecords(records[:handled]...)
		if err == nil {
			err = c.printLargeBatches(client, c.findLargeBatches(client, fetches))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkPollErrors returns the first error after which the command cannot continue.
func (c *consumeCmd) checkPollErrors(fetches kgo.Fetches) error {
	for _, e := range fetches.Errors() {
		// The client joins again after an eviction, such as that of a host that has slept.
		joinsAgain := errors.Is(e.Err, kerr.UnknownMemberID) || isCoordinatorChange(e.Err)
		switch {
		case errors.Is(e.Err, kclient.ErrExpansionLimit), errors.Is(e.Err, kgo.ErrMaxDecompress):
		case joinsAgain, kclient.IsLogTruncation(e.Err):
			c.printNotice("warning: %v", e.Err)
		case errors.Is(e.Err, kerr.UnknownTopicID):
			return admin.Errorf(admin.ErrNotFound,
				"topic %s was deleted; if it has been created again, repeat the command", humanize.Name(e.Topic))
		default:
			return e.Err
		}
	}
	return nil
}

// findLargeBatches advances c.offsets past the records of fetches. It returns a range for each partition in which
// client has stopped at a batch that expands too much.
func (c *consumeCmd) findLargeBatches(client *kgo.Client, fetches kgo.Fetches) (ranges []recordreader.Range) {
	committed := sync.OnceValue(client.CommittedOffsets)
	fetches.EachPartition(func(p kgo.FetchTopicPartition) {
		if c.offsets[p.Topic] == nil {
			c.offsets[p.Topic] = map[int32]int64{}
		}
		offsets := c.offsets[p.Topic]
		if len(p.Records) > 0 {
			offsets[p.Partition] = p.Records[len(p.Records)-1].Offset + 1
		}
		batch, ok := errors.AsType[*kgo.ErrDecompressTooLarge](p.Err)
		if !ok {
			return
		}
		start := batch.Offset
		if batch.Epoch < 0 && batch.NextOffset == start+1 { // A format from before Kafka 0.11 has only the last offset.
			start = 0
		}
		// The position can be within the batch. After a truncation of the log, it can be outdated.
		positions := []int64{p.LogStartOffset, offsets[p.Partition], committed()[p.Topic][p.Partition].Offset}
		for _, position := range positions {
			if position < batch.NextOffset {
				start = max(start, position)
			}
		}
		offsets[p.Partition] = start
		end := min(start+largeBatchRun*(batch.NextOffset-start), max(p.HighWatermark, batch.NextOffset))
		ranges = append(ranges, recordreader.Range{Topic: p.Topic, Partition: p.Partition, Start: start, End: end})
	})
	return ranges
}

// printLargeBatches reads ranges with a recordreader.Reader, which holds only a part of a batch at a time. It moves
// client past the printed records, which also marks them for a commit.
func (c *consumeCmd) printLargeBatches(client *kgo.Client, ranges []recordreader.Range) (err error) {
	if len(ranges) == 0 {
		return nil
	}
	next := map[string]map[int32]kgo.EpochOffset{}
	for _, r := range ranges {
		if next[r.Topic] == nil && err == nil { // The topic, the partition or its leader can be new.
			c.source.Topics[r.Topic], err = c.FindTopic(c.ctx, r.Topic)
		}
		next[r.Topic] = map[int32]kgo.EpochOffset{}
	}
	if err == nil {
		err = c.printRanges(ranges)
	}
	for _, r := range ranges {
		next[r.Topic][r.Partition] = kgo.EpochOffset{Epoch: -1, Offset: c.offsets[r.Topic][r.Partition]}
	}
	client.SetOffsets(next)
	if errors.Is(err, context.Canceled) {
		return c.signalResult()
	}
	return err
}
