package cli

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/records/recordfilter"
	"minikafka/records/recordreader"
)

// This file reads the records that exist when consume starts.

func (c *consumeCmd) newReader() *recordreader.Reader {
	return &recordreader.Reader{
		Client: c.client, Topics: c.topics, FindTopic: c.FindTopic, ReadCommitted: c.readCommitted, Cache: &c.cache,
		OnDeleted: c.reportDeleted,
	}
}

func (c *consumeCmd) reportDeleted(r recordreader.Range) {
	c.printNotice("warning: offsets %d to %d of %s-%d were deleted before they were read",
		r.Start, r.End-1, r.Topic, r.Partition)
}

// initRanges returns the offsets to read in each selected partition, in the order of the output.
func (c *consumeCmd) initRanges() ([]recordreader.Range, error) {
	ranges, err := c.listPartitions()
	if err != nil {
		return nil, err
	}
	// Timestamps can be out of order, so each record is tested, up to the end of the partition. A group would commit
	// the records that this omits, so for a group a time only stands for the first record that reaches it.
	until := c.until
	if c.group == "" {
		c.times = recordfilter.TimeRange{Since: recordfilter.ParseBound(c.from),
			Until: recordfilter.ParseBound(c.until)}
	}
	if c.times.Until != nil {
		until = "newest"
	}
	starts, err := c.resolvePosition(ranges, c.from)
	if err != nil {
		return nil, err
	}
	ends, err := c.resolvePosition(ranges, until)
	if err != nil {
		return nil, err
	}

	for i, r := range ranges {
		// All records of an awaited topic are new, even if they were written before the command has seen it.
		if !slices.Contains(c.awaitedTopics, r.Topic) || !c.startsFromEnd() {
			ranges[i].Start = starts[i]
		}
	}
	c.offsets = c.startOffsets(ranges)
	if c.group != "" {
		err = c.awaitCoordinator(func() error { return c.withTimeout(requestTimeout, c.seekToCommitted) })
		if err == nil {
			err = c.commitOffsets() // A group that cannot commit must fail before any record is printed.
		}
	}
	for i, r := range ranges {
		ranges[i].Start, ranges[i].End = c.offsets[r.Topic][r.Partition], ends[i]
	}
	return ranges, err
}

// startsFromEnd reports whether --offset is relative to the high watermark.
func (c *consumeCmd) startsFromEnd() bool {
	return c.from == "newest" || strings.HasPrefix(c.from, "-")
}

// listPartitions returns the readable offsets of each selected partition.
func (c *consumeCmd) listPartitions() (ranges []recordreader.Range, _ error) {
	for _, t := range c.topics.Sorted() {
		selected := slices.Compact(slices.Sorted(slices.Values(c.partitions)))
		if len(selected) == 0 {
			selected = slices.Sorted(maps.Keys(t.Partitions))
		}
		for _, p := range selected {
			if _, exists := t.Partitions[p]; !exists {
				return nil, errNoPartition(t, p)
			}
			ranges = append(ranges, recordreader.Range{Topic: t.Topic, Partition: p})
		}
	}
	return ranges, c.awaitLeaders(func() (unlisted []recordreader.Range, _ error) {
		starts, ends := c.ListBounds(c.ctx, c.topics)
		for i, r := range ranges {
			start, hasStart := starts[r.Topic][r.Partition]
			end, hasEnd := ends[r.Topic][r.Partition]
			if !hasStart || !hasEnd {
				unlisted = append(unlisted, r)
			}
			ranges[i].Start, ranges[i].End = start, max(start, end)
		}
		return unlisted, nil
	})
}

// resolvePosition returns the offset of a result of parsePosition within each range.
func (c *consumeCmd) resolvePosition(ranges []recordreader.Range, position string) ([]int64, error) {
	number, _ := strconv.ParseInt(position, 10, 64) // It is 0 for other positions.
	if number < 0 {
		return c.newReader().FindLast(c.ctx, ranges, -max(number, -math.MaxInt64))
	}
	offsets := make([]int64, len(ranges))
	var end int64
	err := c.awaitLeaders(func() (unlisted []recordreader.Range, _ error) {
		listed := c.startOffsets(ranges)
		err := c.SeekTopics(c.ctx, c.topics, listed, position)
		for i, r := range ranges {
			offset, ok := listed[r.Topic][r.Partition]
			if !ok {
				unlisted = append(unlisted, r)
			}
			offsets[i], end = min(max(offset, r.Start), r.End), max(end, r.End)
		}
		return unlisted, err
	})
	return offsets, cmp.Or(err, admin.RejectTimeAsOffset(number, end))
}

// startOffsets returns the first offset of each range.
func (c *consumeCmd) startOffsets(ranges []recordreader.Range) admin.PartitionOffsets {
	offsets := admin.PartitionOffsets{}
	for topic := range c.topics {
		offsets[topic] = map[int32]int64{}
	}
	for _, r := range ranges {
		offsets[r.Topic][r.Partition] = r.Start
	}
	return offsets
}

// awaitLeaders calls listOffsets until it returns no partition whose lookup has failed, for up to requestTimeout. It
// updates the leaders of c.topics between the attempts.
func (c *consumeCmd) awaitLeaders(listOffsets func() (unlisted []recordreader.Range, _ error)) error {
	return c.withTimeout(requestTimeout, func() error {
		var unlisted []recordreader.Range
		isFinal := false
		policy := kclient.Policy{RetryIf: func(error) bool { return !isFinal }}
		return kclient.Retry(c.ctx, policy, func(ctx context.Context) (err error) {
			if err := c.reloadTopics(unlisted); err != nil {
				isFinal = admin.IsNotFound(err) || kclient.IsRejection(err)
				return err
			}
			unlisted, err = listOffsets()
			if isFinal = err != nil; isFinal || len(unlisted) == 0 {
				return err
			}
			r := unlisted[0]
			// A wrong advertised address is the usual cause, and no other replica can become the leader.
			isFinal = c.unreachable.Load() != nil && len(c.topics[r.Topic].Partitions[r.Partition].Replicas) == 1
			return cmp.Or(ctx.Err(), errNoLeader(r.Topic, r.Partition))
		})
	})
}

// reloadTopics updates the leaders of the topics of ranges, which are sorted by topic.
func (c *consumeCmd) reloadTopics(ranges []recordreader.Range) error {
	for i, r := range ranges {
		if i > 0 && ranges[i-1].Topic == r.Topic {
			continue
		}
		t, err := c.FindTopic(c.ctx, r.Topic)
		if err != nil {
			return err
		}
		// With --follow, a partition that c.topics lacks is discovered later.
		maps.DeleteFunc(t.Partitions, func(p int32, _ kadm.PartitionDetail) bool {
			_, isKnown := c.topics[r.Topic].Partitions[p]
			return !isKnown
		})
		c.topics[r.Topic] = t
	}
	return nil
}

// errNoLeader returns an error whose message annotateError replaces if the leader's advertised address is unreachable.
func errNoLeader(topic string, p int32) error {
	return admin.Errorf(admin.ErrUnavailable,
		"partition %d of %s has no leader; run minikafka topic show %s for diagnostics, or select another with --partition",
		p, topic, humanize.Arg(topic, "TOPIC"))
}

// readRanges passes the records of ranges to handle until --count is reached, and advances c.offsets past those that
// it has handled.
func (c *consumeCmd) readRanges(ranges []recordreader.Range, handle func([]*kgo.Record) (int, error)) error {
	if c.remaining == 0 {
		return nil
	}
	for chunk, err := range c.newReader().Read(c.ctx, ranges) {
		if err != nil {
			return err
		}
		r := ranges[chunk.Index]
		handled, err := handle(chunk.Records)
		if handled > 0 {
			c.offsets[r.Topic][r.Partition] = chunk.Records[handled-1].Offset + 1
		}
		if err != nil || handled < len(chunk.Records) {
			return err
		}
		c.offsets[r.Topic][r.Partition] = chunk.Next
		c.progress.update()

		isFirstFetch := chunk.Index == 0 && chunk.Next == r.Start
		switch {
		case !chunk.IsBlocked || c.follow || c.remaining == 0:
		case isFirstFetch:
			c.reportOpenTransaction(r, chunk.LastStableOffset)
		default: // The transaction may have ended while earlier records were printed.
			r.Start = chunk.Next
			err = c.readRanges([]recordreader.Range{r}, handle)
		}
		if err != nil || c.remaining == 0 {
			return err
		}
	}
	return nil
}

// reportOpenTransaction warns that a range cannot be read, and sets isIncomplete.
// A group resumes at the blocked offset, so its output is never incomplete.
func (c *consumeCmd) reportOpenTransaction(withheld recordreader.Range, lastStableOffset int64) {
	_, _ = fmt.Fprintf(c.stderr,
		"warning: an open transaction blocks %s-%d at offset %d; to read past it, "+
			"use --isolation-level read_uncommitted\n", withheld.Topic, withheld.Partition, lastStableOffset)
	if c.group == "" && !c.isIncomplete {
		c.isIncomplete = !c.hasOnlyOpenRecords(withheld)
	}
}

// hasOnlyOpenRecords reports whether every selected record of a range belongs to an open transaction. It returns
// false if a request fails.
func (c *consumeCmd) hasOnlyOpenRecords(withheld recordreader.Range) bool {
	ctx, cancel := context.WithTimeout(c.ctx, requestTimeout)
	defer cancel()
	described, err := c.DescribeProducers(ctx, kadm.TopicsSet{withheld.Topic: {withheld.Partition: {}}})
	if err != nil {
		return false
	}
	producers := described[withheld.Topic].Partitions[withheld.Partition].ActiveProducers
	mayBeCommitted := func(r *kgo.Record) bool {
		producer, ok := producers[r.ProducerID]
		isOpen := ok && 0 <= producer.CurrentTxnStartOffset && producer.CurrentTxnStartOffset <= r.Offset
		return !isOpen && c.times.Contains(r.Timestamp)
	}
	reader := c.newReader()
	reader.ReadCommitted = false
	for chunk, err := range reader.Read(c.ctx, []recordreader.Range{withheld}) {
		if err != nil || slices.ContainsFunc(chunk.Records, mayBeCommitted) {
			return false
		}
	}
	return true
}
