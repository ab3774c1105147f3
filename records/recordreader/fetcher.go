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
	// The first response is small, so that a caller that stops early wastes little. A broker returns the first batch
	// in full even if it is larger.
	firstFetchBytes = 1 << 20
	maxFetchBytes   = 4 << 20
	// minPartitionBytes is the smallest size limit for one partition of a request.
	minPartitionBytes = 64 << 10
	// maxAheadFetches limits the batches that are held or requested for the ranges after the current one, in units of
	// the largest response.
	maxAheadFetches = 4
	// maxBrokerRequests limits the requests in flight to one broker. They overlap the round trips of different ranges.
	maxBrokerRequests = 1 + maxAheadFetches
	// maxAheadRanges limits how many ranges, from the current one on, are fetched.
	maxAheadRanges = 2048
)

// segment is the part of a fetch response that belongs to one range.
type segment struct {
	index    int
	from, to int64  // The offsets that the segment covers.
	batches  []byte // Only complete batches.
	aborted  []kmsg.FetchResponseTopicPartitionAbortedTransaction
	isLast   bool // The range has no further segment.
	// isDeleted is true if the log start offset has passed the offsets of the segment.
	isDeleted bool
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
	totalBytes  int // The size of all batches so far.
	// readableEnd is the offset up to which the last response could have had records.
	readableEnd int64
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

	requests          map[int32]int // The number in flight to each broker.
	maxRequests       int           // It is 1 until a response has shown the sizes of the ranges.
	responses         chan *exchange
	fetchBytes        int // The size limit of the next request.
	maxBytes          int // The limit of fetchBytes.
	minPartitionBytes float64
	// aheadBytes is the size of all cursors' segments, and the limits of the requests that lack the current range.
	aheadBytes int
	// The sizes in the last response predict how many ranges fill the next one.
	bytesPerOffset float64
	batchBytes     int
	fillsCache     bool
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
		Reader: r, cursors: make([]cursor, len(ranges)), requests: map[int32]int{}, maxRequests: 1,
		responses: make(chan *exchange), maxBytes: cmp.Or(r.Limits.FetchBytes, maxFetchBytes),
		minPartitionBytes: minPartitionBytes, bytesPerOffset: 100,
	}
	f.fetchBytes = min(firstFetchBytes, f.maxBytes)
	for i, span := range ranges {
		topic := r.Topics[span.Topic]
		f.cursors[i] = cursor{Range: span, topicID: topic.ID, leader: topic.Partitions[span.Partition].Leader}
		if s, ok := r.Cache.remove(span, r.ReadCommitted); ok {
			s.index = i
			f.advance(&f.cursors[i], s)
		}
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
				if f.fillsCache {
					f.Cache.add(c.Range, f.ReadCommitted, s)
				}
			}
			c.fetched = nil
		case c.Start >= c.End:
			f.current++
		case c.err != nil && c.isErrStale:
			c.err = nil
		case c.err != nil:
			if err := f.handleFailure(ctx, c); err != nil {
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

// sendRequests requests the next ranges from each broker that can take another request.
func (f *fetcher) sendRequests(ctx context.Context) {
	var exchanges []*exchange
	lastByBroker := map[int32]*exchange{}
	for i := f.current; i < min(len(f.cursors), f.current+maxAheadRanges); i++ {
		c := &f.cursors[i]
		if c.Start >= c.End || c.isRequested || c.err != nil {
			continue
		}
		e := lastByBroker[c.leader]
		isWithinBudget := i == f.current || f.aheadBytes < maxAheadFetches*f.maxBytes
		isFull := e == nil || e.expectedBytes+f.expectedBytes(c) > float64(e.req.MaxBytes)
		if isFull && isWithinBudget && f.requests[c.leader] < f.maxRequests {
			e = f.newExchange(c, i == f.current)
			exchanges, lastByBroker[c.leader] = append(exchanges, e), e
		}
		if e == nil || !isWithinBudget && e.reservedBytes == 0 {
			continue
		}
		// The estimate can be too high, so a broker's last request takes more ranges than should fit.
		if e.isUnstable == c.isUnstable && e.expectedBytes < 2*float64(e.req.MaxBytes) {
			f.addRange(e, i)
		}
	}
	for _, e := range exchanges {
		go func() {
			e.resp, e.err = kclient.Send(ctx, f.broker(e.broker), e.req)
			send(ctx, f.responses, e)
		}()
	}
}

func (f *fetcher) broker(id int32) kmsg.Requestor {
	if f.RequestTimeout > 0 {
		return kclient.WithTimeout(kclient.Broker(f.Client, id), f.RequestTimeout)
	}
	// A quota can delay a request for longer than any fixed timeout.
	return kclient.WithTimeout(kclient.RetryingBroker(f.Client, id), kclient.NoTimeout)
}

func (f *fetcher) readsCommitted(c *cursor) bool { return f.ReadCommitted && !c.isUnstable }

// newRequest returns a request with the isolation level of c.
func (f *fetcher) newRequest(c *cursor, maxBytes int) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes = int32(maxBytes)
	if f.readsCommitted(c) {
		req.IsolationLevel = 1
	}
	return req
}

// addPartition adds the partition of c to req.
func addPartition(req *kmsg.FetchRequest, c *cursor, offset int64, maxBytes int32) {
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.Partition = c.Partition
	partition.FetchOffset = offset
	partition.PartitionMaxBytes = maxBytes
	if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != c.Topic {
		req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: c.Topic, TopicID: c.topicID})
	}
	topic := &req.Topics[len(req.Topics)-1]
	topic.Partitions = append(topic.Partitions, partition)
}

func (f *fetcher) newExchange(first *cursor, hasCurrent bool) *exchange {
	e := &exchange{broker: first.leader, isUnstable: first.isUnstable, req: f.newRequest(first, f.fetchBytes)}
	if !hasCurrent {
		e.reservedBytes = f.fetchBytes
		f.aheadBytes += e.reservedBytes
	}
	f.requests[e.broker]++
	return e
}

// expectedBytes estimates the size of the batches that c has yet to fetch.
func (f *fetcher) expectedBytes(c *cursor) float64 {
	return float64(c.End-c.Start)*f.bytesPerOffset + float64(f.batchBytes)
}

func (f *fetcher) addRange(e *exchange, index int) {
	c := &f.cursors[index]
	c.isRequested = true
	expectedBytes := f.expectedBytes(c)
	e.expectedBytes += expectedBytes
	e.indexes = append(e.indexes, index)

	// The broker does not know End, so the records after a short range could fill the response.
	maxBytes := int32(min(max(2*expectedBytes, f.minPartitionBytes), float64(e.req.MaxBytes)))
	if f.Limits.RangeBytes > 0 {
		maxBytes = min(maxBytes, int32(f.Limits.RangeBytes))
	}
	addPartition(e.req, c, c.Start, maxBytes)
}

// partitionKey names a partition of a response, which has either the names or the IDs of topics.
type partitionKey struct {
	topic     string
	topicID   [16]byte
	partition int32
}

// receive adds the result of an exchange to its cursors.
func (f *fetcher) receive(e *exchange) {
	f.requests[e.broker]--
	f.aheadBytes -= e.reservedBytes
	f.fetchBytes = f.maxBytes
	if f.Limits == (Limits{}) { // A broker's memory budget allows for one response per leader.
		f.maxRequests = maxBrokerRequests
	}
	responseBytes := 0
	partitions := map[partitionKey]*kmsg.FetchResponseTopicPartition{}
	if e.err == nil {
		e.err = kclient.ResponseError(e.resp.ErrorCode, nil)
		for _, t := range e.resp.Topics {
			for i := range t.Partitions {
				partitions[partitionKey{t.Topic, t.TopicID, t.Partitions[i].Partition}] = &t.Partitions[i]
				responseBytes += len(t.Partitions[i].RecordBatches)
			}
		}
	}
	for position, index := range e.indexes {
		c := &f.cursors[index]
		c.isRequested = false
		c.isErrStale = index != f.current
		p := cmp.Or(partitions[partitionKey{topicID: c.topicID, partition: c.Partition}],
			partitions[partitionKey{topic: c.Topic, partition: c.Partition}])
		switch {
		case e.err != nil:
			c.err = e.err
		case p != nil:
			c.err = f.addSegment(index, p, position == 0 && e.resp.ThrottleMillis == 0, responseBytes)
		case position == 0 && e.resp.ThrottleMillis == 0: // The client waits out a throttle time before the retry.
			c.err = fmt.Errorf("fetch response is missing partition %s-%d", c.Topic, c.Partition)
		}
	}
}

// addSegment advances a cursor. isFirst is true for the first partition of a request, which no size limit can
// leave without a batch, unless a quota has.
func (f *fetcher) addSegment(index int, p *kmsg.FetchResponseTopicPartition, isFirst bool, responseBytes int) error {
	if err := kclient.ResponseError(p.ErrorCode, nil); err != nil {
		return err
	}
	c := &f.cursors[index]
	s := segment{index: index, from: c.Start, aborted: p.AbortedTransactions, lastStableOffset: p.LastStableOffset}
	found, err := measureBatches(p.RecordBatches, c.Start, c.End)
	s.batches = p.RecordBatches[:found.bytes]
	s.to = min(found.next, c.End)
	s.isUnstable = c.isUnstable
	s.isBlocked = f.readsCommitted(c) && p.LastStableOffset <= s.to && s.to < min(c.End, p.HighWatermark)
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
	default:
		c.readableEnd = min(c.End, p.HighWatermark)
		if f.readsCommitted(c) {
			c.readableEnd = min(c.readableEnd, p.LastStableOffset)
		}
		return errEmptyResponse
	}
	if s.isBlocked && f.Inspect {
		s.isBlocked, c.isUnstable = false, true
	}
	// A segment that waits must not retain a much larger response.
	if index != f.current && len(s.batches) < responseBytes/2 {
		s.batches = bytes.Clone(s.batches)
	}
	f.advance(c, s)
	return nil
}

func (f *fetcher) advance(c *cursor, s segment) {
	f.aheadBytes += len(s.batches)
	c.totalBytes += len(s.batches)
	c.Start = s.to
	c.err, c.failingSince = nil, time.Time{}
	isAtLimit := f.Limits.RangeBytes > 0 && c.totalBytes >= f.Limits.RangeBytes
	if s.isBlocked || isAtLimit {
		c.End = s.to
	}
	s.isLast = c.Start >= c.End
	c.fetched = append(c.fetched, s)
}
