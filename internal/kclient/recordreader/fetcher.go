package recordreader

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
)

const (
	// The size limit of a response doubles from firstFetchBytes, so that a caller that stops early wastes little.
	// A broker returns the first batch in full even if it is larger.
	firstFetchBytes = 1 << 20
	maxFetchBytes   = 4 << 20
	// minPartitionBytes is the smallest size limit for one partition of a request.
	minPartitionBytes = 64 << 10
	// maxAheadFetches limits the batches that are held or requested for the ranges after the current one, in units of
	// the largest response.
	maxAheadFetches = 4
	// maxAheadRanges limits how many ranges, from the current one on, are fetched.
	maxAheadRanges = 2048

	// leaderTimeout limits the retries of a range that makes no progress.
	leaderTimeout = 15 * time.Second
	retryInterval = 100 * time.Millisecond
)

// segment is the part of a fetch response that belongs to one range.
type segment struct {
	index    int
	from, to int64  // The offsets that the segment covers.
	batches  []byte // Only complete batches.
	aborted  []kmsg.FetchResponseTopicPartitionAbortedTransaction
	// isBlocked is true if an open transaction withholds the offsets after the segment.
	isBlocked        bool
	lastStableOffset int64
	isUnstable       bool // See cursor.
	err              error
}

// cursor is the progress of one range. Start is the next offset to fetch.
type cursor struct {
	Range
	topicID     [16]byte
	leader      int32
	isRequested bool
	isUnstable  bool // Inspect has reached the last stable offset, and continues with read_uncommitted.
	fetched     []segment
	// err is the failure of the last fetch. It is handled once the range is the current one.
	err          error
	isErrStale   bool // The range was not the current one at that time, so the cause may be gone.
	failingSince time.Time
}

// fetcher fetches the segments of ranges. A broker fills a response in the order of the request, so a response
// holds the batches that are needed next, whether they are in one partition or in thousands.
type fetcher struct {
	*Reader
	cursors []cursor
	current int // The first range that has not been passed on in full.

	busy       map[int32]bool // The brokers that have a request.
	responses  chan *exchange
	fetchBytes int
	maxBytes   int // The limit of fetchBytes.
	aheadBytes int // The size of all cursors' segments, and the limits of the requests that lack the current range.
	// The sizes in the last response predict how many ranges fill the next one.
	bytesPerOffset float64
	batchBytes     int
}

// exchange is a request to one broker, and its result.
type exchange struct {
	broker        int32
	indexes       []int
	isUnstable    bool // That of its cursors, because a request has one isolation level.
	reservedBytes int  // Its part of aheadBytes.
	expectedBytes float64
	req           *kmsg.FetchRequest
	resp          *kmsg.FetchResponse
	err           error
}

func newFetcher(r *Reader, ranges []Range) *fetcher {
	f := &fetcher{
		Reader: r, cursors: make([]cursor, len(ranges)), busy: map[int32]bool{}, responses: make(chan *exchange),
		maxBytes: cmp.Or(r.Limits.FetchBytes, maxFetchBytes), bytesPerOffset: 100,
	}
	f.fetchBytes = min(firstFetchBytes, f.maxBytes)
	for i, span := range ranges {
		topic := r.Topics[span.Topic]
		f.cursors[i] = cursor{Range: span, topicID: topic.ID, leader: topic.Partitions[span.Partition].Leader}
	}
	return f
}

// run sends the segments to out in order, until the last one, one with an error, or the end of ctx.
func (f *fetcher) run(ctx context.Context, out chan<- segment) {
	for f.current < len(f.cursors) {
		c := &f.cursors[f.current]
		switch {
		case len(c.fetched) > 0:
			for _, s := range c.fetched {
				if !send(ctx, out, s) || f.Limits.OneResponse && s.to > s.from {
					return
				}
				f.aheadBytes -= len(s.batches)
			}
			c.fetched = nil
		case c.Start >= c.End:
			f.current++
		case c.err != nil && c.isErrStale:
			c.err = nil
		case c.err != nil:
			if err := f.prepareRetry(ctx, c); err != nil {
				send(ctx, out, segment{err: err})
				return
			}
		default:
			f.sendRequests(ctx)
			select {
			case e := <-f.responses:
				f.receive(e)
			case <-ctx.Done():
				return
			}
		}
	}
}

// sendRequests asks each idle broker for its next ranges.
func (f *fetcher) sendRequests(ctx context.Context) {
	exchanges := map[int32]*exchange{}
	for i := f.current; i < min(len(f.cursors), f.current+maxAheadRanges); i++ {
		c := &f.cursors[i]
		if c.Start >= c.End || c.isRequested || c.err != nil || f.busy[c.leader] {
			continue
		}
		if i > f.current && f.aheadBytes >= maxAheadFetches*f.maxBytes {
			break
		}
		e := exchanges[c.leader]
		if e == nil {
			e = f.newExchange(c, i == f.current)
			exchanges[c.leader] = e
		}
		if e.isUnstable == c.isUnstable && e.expectedBytes < 2*float64(e.req.MaxBytes) {
			f.addRange(e, i)
		}
	}
	for broker, e := range exchanges {
		f.busy[broker] = true
		go func() {
			// A quota can delay the request for longer than any fixed timeout.
			leader := kclient.WithTimeout(kclient.RetryingBroker(f.Client, broker), kclient.NoTimeout)
			e.resp, e.err = kclient.Send(ctx, leader, e.req)
			send(ctx, f.responses, e)
		}()
	}
}

func (f *fetcher) newExchange(first *cursor, hasCurrent bool) *exchange {
	e := &exchange{broker: first.leader, isUnstable: first.isUnstable, req: kmsg.NewPtrFetchRequest()}
	e.req.MaxBytes = int32(f.fetchBytes)
	if !hasCurrent {
		e.reservedBytes = min(firstFetchBytes, f.maxBytes)
		e.req.MaxBytes = int32(e.reservedBytes)
		f.aheadBytes += e.reservedBytes
	}
	if f.ReadCommitted && !e.isUnstable {
		e.req.IsolationLevel = 1
	}
	return e
}

func (f *fetcher) addRange(e *exchange, index int) {
	c := &f.cursors[index]
	c.isRequested = true
	expectedBytes := float64(c.End-c.Start)*f.bytesPerOffset + float64(f.batchBytes)
	e.expectedBytes += expectedBytes
	e.indexes = append(e.indexes, index)

	partition := kmsg.NewFetchRequestTopicPartition()
	partition.Partition = c.Partition
	partition.FetchOffset = c.Start
	// The broker does not know End, so the records after a short range could fill the response.
	partition.PartitionMaxBytes = int32(min(max(2*expectedBytes, minPartitionBytes), float64(e.req.MaxBytes)))
	if n := len(e.req.Topics); n == 0 || e.req.Topics[n-1].Topic != c.Topic {
		e.req.Topics = append(e.req.Topics, kmsg.FetchRequestTopic{Topic: c.Topic, TopicID: c.topicID})
	}
	topic := &e.req.Topics[len(e.req.Topics)-1]
	topic.Partitions = append(topic.Partitions, partition)
}

// partitionKey names a partition of a response, which has either the names or the IDs of topics.
type partitionKey struct {
	topic     string
	topicID   [16]byte
	partition int32
}

// receive adds the result of an exchange to its cursors.
func (f *fetcher) receive(e *exchange) {
	delete(f.busy, e.broker)
	f.aheadBytes -= e.reservedBytes
	f.fetchBytes = min(2*f.fetchBytes, f.maxBytes)
	partitions := map[partitionKey]*kmsg.FetchResponseTopicPartition{}
	if e.err == nil {
		e.err = kclient.ResponseError(e.resp.ErrorCode, nil)
		for _, t := range e.resp.Topics {
			for i := range t.Partitions {
				partitions[partitionKey{t.Topic, t.TopicID, t.Partitions[i].Partition}] = &t.Partitions[i]
			}
		}
	}
	for position, index := range e.indexes {
		c := &f.cursors[index]
		c.isRequested = false
		c.isErrStale = index != f.current
		isFirst := position == 0
		p := cmp.Or(partitions[partitionKey{topicID: c.topicID, partition: c.Partition}],
			partitions[partitionKey{topic: c.Topic, partition: c.Partition}])
		switch {
		case e.err != nil:
			c.err = e.err
		case p != nil:
			c.err = f.addSegment(index, p, isFirst)
		case isFirst && e.resp.ThrottleMillis == 0: // The client waits out a throttle time before the retry.
			c.err = fmt.Errorf("fetch response is missing partition %s-%d", c.Topic, c.Partition)
		}
	}
}

// addSegment advances a cursor. isFirst is true for the first partition of a request, which no size limit can
// leave without a batch.
func (f *fetcher) addSegment(index int, p *kmsg.FetchResponseTopicPartition, isFirst bool) error {
	if err := kclient.ResponseError(p.ErrorCode, nil); err != nil {
		return err
	}
	c := &f.cursors[index]
	s := segment{index: index, from: c.Start, aborted: p.AbortedTransactions, lastStableOffset: p.LastStableOffset}
	found, err := measureBatches(p.RecordBatches, c.Start, c.End)
	s.batches = p.RecordBatches[:found.bytes]
	s.to = min(found.next, c.End)
	s.isUnstable = c.isUnstable
	s.isBlocked = f.ReadCommitted && !c.isUnstable && p.LastStableOffset <= s.to && s.to < min(c.End, p.HighWatermark)
	switch {
	case s.to > s.from:
		f.bytesPerOffset = float64(found.bytes) / float64(found.next-found.first)
		f.batchBytes = found.bytes / found.count
	case err != nil:
		return readError(c.Range, c.Start, err)
	case s.isBlocked:
	case !isFirst:
		return nil
	case p.HighWatermark <= c.Start: // A newly elected leader's high watermark can lag.
		return kerr.OffsetNotAvailable
	case found.count == 0 && len(p.RecordBatches) > 0:
		return readError(c.Range, c.Start, errors.New("the broker has returned only a part of the batch"))
	default: // Compaction has removed the remaining records.
		s.to = c.End
	}
	if s.isBlocked && f.Inspect {
		s.isBlocked, c.isUnstable = false, true
	}
	if index != f.current { // A segment that waits must not retain the entire response.
		s.batches = bytes.Clone(s.batches)
	}
	f.aheadBytes += len(s.batches)
	c.fetched = append(c.fetched, s)
	c.Start = s.to
	c.failingSince = time.Time{}
	if s.isBlocked {
		c.End = s.to
	}
	return nil
}

// prepareRetry updates the leaders after a failure of the current range, or returns the error that ends the read.
func (f *fetcher) prepareRetry(ctx context.Context, failed *cursor) error {
	if kclient.IsRejection(failed.err) {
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
