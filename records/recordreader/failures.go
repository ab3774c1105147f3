package recordreader

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/kclient"
)

const (
	// leaderTimeout limits the retries of a range that makes no progress.
	leaderTimeout = 15 * time.Second
	retryInterval = 100 * time.Millisecond
	// earliestTimestamp makes ListOffsets return the log start offset.
	earliestTimestamp = -2
)

var errEmptyResponse = fmt.Errorf("the broker returns no records below the high watermark: %w", kerr.OffsetNotAvailable)

// handleFailure lets the current range continue after a failed fetch, or returns the error that ends the read.
func (f *fetcher) handleFailure(ctx context.Context, c *cursor) error {
	switch {
	case errors.Is(c.err, errEmptyResponse):
		c.err = f.skipGap(ctx, c)
	case errors.Is(c.err, kerr.OffsetOutOfRange):
		c.err = f.skipDeleted(ctx, c)
	}
	if c.err == nil {
		return nil
	}
	return f.prepareRetry(ctx, c)
}

// skipGap advances c if compaction has removed its readable records. An empty response does not prove that: Apache
// Kafka also sends one if a read from remote storage is late (KIP-405). The last readable offset then has a batch.
func (f *fetcher) skipGap(ctx context.Context, c *cursor) error {
	req := f.newRequest(c, 1)
	addPartition(req, c, c.readableEnd-1, 1)
	resp, err := kclient.Send(ctx, f.broker(c.leader), req)
	if err != nil {
		return err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 || resp.ThrottleMillis > 0 {
		return errEmptyResponse
	}
	if p := &resp.Topics[0].Partitions[0]; p.ErrorCode != 0 || len(p.RecordBatches) > 0 {
		return errEmptyResponse
	}
	f.advance(c, segment{index: f.current, from: c.Start, to: c.readableEnd})
	return nil
}

// skipDeleted advances c to the log start offset, if Reader.OnDeleted allows that.
func (f *fetcher) skipDeleted(ctx context.Context, c *cursor) error {
	start, err := kclient.ListOffset(ctx, f.broker(c.leader), c.Topic, c.Partition, earliestTimestamp)
	switch {
	case err != nil:
		return err
	case start <= c.Start:
		return readError(c.Range, c.Start, fmt.Errorf("the log was truncated during the read: %w", c.err))
	case f.OnDeleted == nil:
		return readError(c.Range, c.Start,
			fmt.Errorf("the records before offset %d were deleted during the read: %w", start, c.err))
	}
	f.advance(c, segment{index: f.current, from: c.Start, to: min(start, c.End), isDeleted: true})
	return nil
}

// prepareRetry updates the leaders after a failure of the current range, or returns the error that ends the read.
func (f *fetcher) prepareRetry(ctx context.Context, failed *cursor) error {
	if kclient.IsRejection(failed.err) || f.FindTopic == nil {
		return failed.err
	}
	if failed.failingSince.IsZero() {
		failed.failingSince = time.Now()
	}
	ctx, cancel := context.WithDeadline(ctx, failed.failingSince.Add(leaderTimeout))
	defer cancel()
	for kclient.Sleep(ctx, retryInterval) {
		topic, err := f.FindTopic(ctx, failed.Topic)
		leader := topic.Partitions[failed.Partition].Leader
		hasMoved := err == nil && leader >= 0 && leader != failed.leader
		switch {
		case !kclient.IsRetriable(failed.err) && !hasMoved: // The client has already waited for this broker.
			return failed.err
		case err != nil && ctx.Err() == nil:
			return err
		case err != nil || leader < 0:
			continue
		case topic.ID != failed.topicID:
			return readError(failed.Range, failed.Start, errors.New("the topic was deleted and created again"))
		}
		for i := f.current; i < len(f.cursors) && f.cursors[i].Topic == failed.Topic; i++ {
			c := &f.cursors[i]
			if p, ok := topic.Partitions[c.Partition]; ok && p.Leader >= 0 {
				c.leader, c.err = p.Leader, nil
			}
		}
		return nil
	}
	return readError(failed.Range, failed.Start, fmt.Errorf("%w: %w", failed.err, ctx.Err()))
}

func readError(r Range, offset int64, err error) error {
	return fmt.Errorf("failed to read %s-%d at offset %d: %w", r.Topic, r.Partition, offset, err)
}
