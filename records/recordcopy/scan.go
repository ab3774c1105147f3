package recordcopy

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/records/recordreader"
	"minikafka/records/recordscan"
)

// The activities of Progress.
const (
	checking      = "checking"
	checkingMasks = "checking the masks"
	checkingKeys  = "checking the keys"
	comparing     = "comparing"
	copying       = "copying"
)

// Progress describes the current pass over the source. A copy can need several.
type Progress struct {
	Activity string // Such as "comparing" or "copying".
	Topic    string // The source's topic.
	Percent  int64  // The share of the pass's offsets that has been read.
	Stored   int64  // The copies of the topic's records that the destination has acknowledged in this pass.
}

// pass is a read of the source.
type pass struct {
	activity, topic string
	percent         func() int64
	// now is when the current chunk arrived. Reading the clock for each record would slow a copy.
	now time.Time
}

// Progress may be called only by Observer.OnProgress. Its cost grows with the number of partitions.
func (c *Copier) Progress() Progress {
	progress := Progress{Activity: c.pass.activity, Topic: c.pass.topic, Percent: c.pass.percent()}
	for _, t := range c.Topics {
		if t.Source == progress.Topic && t.writer != nil {
			progress.Stored = t.writer.Stored()
		}
	}
	return progress
}

// scanChunks is recordscan.Source.Scan with progress, so it advances ranges. visit may change the records, but not
// keep them.
func (c *Copier) scanChunks(
	ctx context.Context, activity string, ranges []recordreader.Range, visit func(*recordreader.Chunk) error,
) (visitErr error) {
	c.pass = pass{activity: activity, percent: recordscan.TrackProgress(ranges)}
	err := c.source.Scan(ctx, ranges, func(chunk *recordreader.Chunk) error {
		c.pass.topic, c.pass.now = ranges[chunk.Index].Topic, time.Now()
		c.options.Observer.OnProgress()
		visitErr = visit(chunk)
		return visitErr
	})
	if visitErr == nil {
		return SourceSide.blame(err)
	}
	return err
}

// eachSelected calls visit for each of records that passes the filters, until that returns an error.
func (c *Copier) eachSelected(ctx context.Context, records []*kgo.Record, visit func(*kgo.Record) error) error {
	for _, r := range records {
		matches, err := c.source.Match(ctx, r)
		if err = SourceSide.blame(err); matches {
			err = visit(r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// scanSelected calls visit for each selected record of ranges, with the index of its range. It leaves ranges as they
// are. visit can end it with recordscan.ErrStop.
func (c *Copier) scanSelected(
	ctx context.Context, activity string, ranges []recordreader.Range, visit func(int, *kgo.Record) error,
) error {
	return c.scanChunks(ctx, activity, slices.Clone(ranges), func(chunk *recordreader.Chunk) error {
		return c.eachSelected(ctx, chunk.Records, func(r *kgo.Record) error { return visit(chunk.Index, r) })
	})
}

// scanKeyed calls visit for each record of ranges that has a key and precedes Options.Until, whatever the filters
// select. It leaves ranges as they are.
func (c *Copier) scanKeyed(ctx context.Context, ranges []recordreader.Range, visit func(*kgo.Record) error) error {
	until := c.source.Times.Until
	return c.scanChunks(ctx, checkingKeys, slices.Clone(ranges), func(chunk *recordreader.Chunk) error {
		for _, r := range chunk.Records {
			if isAfterUntil := until != nil && r.Timestamp.UnixMilli() >= *until; r.Key == nil || isAfterUntil {
				continue
			}
			if err := visit(r); err != nil {
				return err
			}
		}
		return nil
	})
}

// readTarget returns the destination of t as a Source with the same filters. It reads uncommitted records too,
// because an open transaction would hide the copies that follow it.
func (c *Copier) readTarget(t *Topic) *recordscan.Source {
	target := &recordscan.Source{
		Filter: c.source.Filter, Times: c.source.Times, ReadUncommitted: true,
		Cluster: c.destination.Cluster, Topics: kadm.TopicDetails{t.Destination: t.target.Topic},
		OnDeleted: c.source.OnDeleted,
	}
	if c.schemas != nil {
		target.Decoder = c.schemas.To
	}
	return target
}
