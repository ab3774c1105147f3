package recordscan

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/admin"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/records/recordfilter"
	"minikafka/records/recordreader"
)

// The positions at both ends of a partition. See admin.Cluster.SeekOffsets for the others. In this package, -N counts
// the records that a read yields, rather than offsets.
const (
	Earliest = "oldest"
	Latest   = "newest"
)

// Select returns the offsets between two positions in each selected partition, sorted by topic and partition.
//
// Timestamps can be out of order. So a position that is a time also sets s.Times, and each record is tested against
// that, up to the end of its partition.
func (s *Source) Select(ctx context.Context, from, until string) ([]recordreader.Range, error) {
	s.Times = recordfilter.TimeRange{Since: recordfilter.ParseBound(from), Until: recordfilter.ParseBound(until)}
	if s.Times.Until != nil {
		until = Latest
	}
	return s.ListRanges(ctx, from, until)
}

// ListRanges is like Select, but a time only stands for the first record that reaches it. That suits a reader who
// commits offsets, and so must omit no record.
func (s *Source) ListRanges(ctx context.Context, from, until string) ([]recordreader.Range, error) {
	ranges, err := s.ListBounds(ctx)
	if err != nil {
		return nil, err
	}
	starts, err := s.resolvePosition(ctx, ranges, from)
	if err != nil {
		return nil, err
	}
	ends, err := s.resolvePosition(ctx, ranges, until)
	if err != nil {
		return nil, err
	}
	for i := range ranges {
		ranges[i].Start, ranges[i].End = starts[i], ends[i]
	}
	return ranges, nil
}

// ListBounds returns all readable offsets of each selected partition, sorted by topic and partition.
func (s *Source) ListBounds(ctx context.Context) (ranges []recordreader.Range, _ error) {
	for _, t := range s.Topics.Sorted() {
		selected := slices.Compact(slices.Sorted(slices.Values(s.Partitions)))
		if len(selected) == 0 {
			selected = slices.Sorted(maps.Keys(t.Partitions))
		}
		for _, p := range selected {
			if _, exists := t.Partitions[p]; !exists {
				return nil, NoPartitionError(t, p)
			}
			ranges = append(ranges, recordreader.Range{Topic: t.Topic, Partition: p})
		}
	}
	return ranges, s.awaitLeaders(ctx, func(ctx context.Context) (unlisted []recordreader.Range, _ error) {
		s.logStarts, s.highWatermarks = s.Cluster.ListBounds(ctx, s.Topics)
		for i, r := range ranges {
			_, hasStart := s.logStarts[r.Topic][r.Partition]
			_, hasEnd := s.highWatermarks[r.Topic][r.Partition]
			if !hasStart || !hasEnd {
				unlisted = append(unlisted, r)
			}
			ranges[i] = s.Bounds(r)
		}
		return unlisted, nil
	})
}

// Bounds returns all offsets that the partition of r had when the ranges were listed.
func (s *Source) Bounds(r recordreader.Range) recordreader.Range {
	r.Start = s.logStarts[r.Topic][r.Partition]
	r.End = max(r.Start, s.highWatermarks[r.Topic][r.Partition])
	return r
}

// NoPartitionError returns the error for a partition that a topic lacks. It wraps admin.ErrNotFound.
func NoPartitionError(t kadm.TopicDetail, partition int32) error {
	return admin.Errorf(admin.ErrNotFound, "topic %s has no partition %d: it has %s, numbered from 0",
		t.Topic, partition, humanize.Count(len(t.Partitions), "partition"))
}

// resolvePosition returns the offset of a position within each range.
func (s *Source) resolvePosition(ctx context.Context, ranges []recordreader.Range, position string) ([]int64, error) {
	number, _ := strconv.ParseInt(position, 10, 64) // It is 0 for other positions.
	if number < 0 {
		return s.NewReader().FindLast(ctx, ranges, -max(number, -math.MaxInt64))
	}
	offsets := make([]int64, len(ranges))
	var end int64
	err := s.awaitLeaders(ctx, func(ctx context.Context) (unlisted []recordreader.Range, _ error) {
		listed := admin.PartitionOffsets{}
		SetOffsets(listed, ranges)
		err := s.Cluster.SeekTopics(ctx, s.Topics, listed, position)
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

// SetOffsets stores the Start of each range in offsets.
func SetOffsets(offsets admin.PartitionOffsets, ranges []recordreader.Range) {
	for _, r := range ranges {
		if offsets[r.Topic] == nil {
			offsets[r.Topic] = map[int32]int64{}
		}
		offsets[r.Topic][r.Partition] = r.Start
	}
}

// awaitLeaders calls listOffsets until it returns no partition whose lookup has failed, for up to requestTimeout. It
// updates the leaders of s.Topics between the attempts.
func (s *Source) awaitLeaders(
	ctx context.Context, listOffsets func(context.Context) (unlisted []recordreader.Range, _ error),
) error {
	var unlisted []recordreader.Range
	isFinal := false
	attempt := func(ctx context.Context) (err error) {
		if err := s.reloadTopics(ctx, unlisted); err != nil {
			isFinal = admin.IsNotFound(err) || kclient.IsRejection(err)
			return err
		}
		unlisted, err = listOffsets(ctx)
		if isFinal = err != nil; isFinal || len(unlisted) == 0 {
			return err
		}
		r := unlisted[0]
		// A wrong advertised address is the usual cause, and no other replica can become the leader.
		isUnreachable := s.Cluster.HasUnreachableBroker != nil && s.Cluster.HasUnreachableBroker()
		isFinal = isUnreachable && len(s.Topics[r.Topic].Partitions[r.Partition].Replicas) == 1
		return cmp.Or(ctx.Err(), admin.Errorf(admin.ErrUnavailable, "partition %d of %s has no leader; "+
			"run minikafka topic show %s for diagnostics, or select another with --partition",
			r.Partition, r.Topic, humanize.Arg(r.Topic, "TOPIC")))
	}
	return s.Cluster.Request(ctx, func(ctx context.Context) error {
		return kclient.Retry(ctx, kclient.Policy{RetryIf: func(error) bool { return !isFinal }}, attempt)
	})
}

// reloadTopics updates the leaders of the topics of ranges, which are sorted by topic.
func (s *Source) reloadTopics(ctx context.Context, ranges []recordreader.Range) error {
	for i, r := range ranges {
		if i > 0 && ranges[i-1].Topic == r.Topic {
			continue
		}
		t, err := s.Cluster.FindTopic(ctx, r.Topic)
		if err != nil {
			return err
		}
		// A new partition has no range. A caller that follows the topic must still find it missing.
		maps.DeleteFunc(t.Partitions, func(p int32, _ kadm.PartitionDetail) bool {
			_, isKnown := s.Topics[r.Topic].Partitions[p]
			return !isKnown
		})
		s.Topics[r.Topic] = t
	}
	return nil
}
