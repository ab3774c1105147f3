package console

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/admin"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/membudget"
	"minikafka/protocol"
	"minikafka/records/recordreader"
)

const (
	// maxBatchBytes is the largest decompressed batch that the console reads. A small compressed batch
	// can expand a thousandfold.
	maxBatchBytes = 16 << 20
	// limitedFetchBytes is the size of a fetch under a memory budget.
	limitedFetchBytes = 512 << 10
)

var errBatchTooLarge = fmt.Errorf("decompressed batch exceeds %d MiB; read it with a Kafka consumer", maxBatchBytes>>20)

// visibility selects the records of a read.
type visibility bool

const (
	committedOnly visibility = false // What a read_committed consumer receives.
	entireLog     visibility = true  // Also markers, and the records of aborted and open transactions.
)

// unreadableError is a batch that a read has skipped.
type unreadableError struct {
	*recordreader.BatchError
	at recordreader.Range // Start is the first offset that was not read.
}

func (e *unreadableError) Error() string {
	return fmt.Sprintf("failed to read %s-%d at offset %d: %v", e.at.Topic, e.at.Partition, e.at.Start, e.Err)
}

// rangeRead is a recordreader's read within the console's memory limits.
type rangeRead struct {
	*clusterClient
	topic   kadm.TopicDetail
	visible visibility
	ranges  []recordreader.Range // Start is the next offset to read.
	yield   func(*recordreader.Chunk, error) bool
}

// errStopped means that the caller has ended the iteration.
var errStopped = errors.New("the read was stopped")

// readRanges is like recordreader.Reader.Read, but skips the records that retention deletes meanwhile. It also
// continues after an unreadableError, which comes with a chunk that has no records.
func (c *clusterClient) readRanges(
	ctx context.Context, topic kadm.TopicDetail, ranges []recordreader.Range, visible visibility,
) iter.Seq2[*recordreader.Chunk, error] {
	return func(yield func(*recordreader.Chunk, error) bool) {
		r := &rangeRead{c, topic, visible, slices.Clone(ranges), yield}
		if err := r.run(ctx); err != nil && !errors.Is(err, errStopped) {
			yield(nil, err)
		}
	}
}

func (r *rangeRead) run(ctx context.Context) (err error) {
	// A rejected response costs a new connection, so a read that has just had a large one expects another.
	isLarge := false
	for index := r.firstUnread(0); index < len(r.ranges); index = r.firstUnread(index) {
		wasLarge := isLarge || r.readLimiter == nil
		if isLarge {
			isLarge, err = r.readWithPermit(ctx, index)
		} else {
			err = r.readWithoutPermit(ctx, index)
		}
		index = r.firstUnread(index)
		switch {
		case err == nil:
		case errors.Is(err, errStopped) || ctx.Err() != nil || index == len(r.ranges):
			return err
		case !wasLarge && (kclient.IsResponseTooLarge(err) || errors.Is(err, protocol.ErrTooLarge)):
			isLarge = true
		default:
			if err := r.skipFailure(index, err); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *rangeRead) firstUnread(index int) int {
	for index < len(r.ranges) && r.ranges[index].Start >= r.ranges[index].End {
		index++
	}
	return index
}

// newReader returns a reader for batches of any permitted size. Under a memory budget, it needs a permit.
func (c *clusterClient) newReader(topic kadm.TopicDetail, visible visibility) *recordreader.Reader {
	reader := c.NewReader(kadm.TopicDetails{topic.Topic: topic})
	reader.ReadCommitted, reader.Inspect = true, visible == entireLog
	reader.Limits.BatchBytes = maxBatchBytes
	reader.OnDeleted = func(r recordreader.Range) { c.deletedOffsets += r.End - r.Start }
	if c.readLimiter != nil {
		reader.Limits.FetchBytes = limitedFetchBytes
		reader.Limits.DecompressLock = &c.readLimiter.decompressMu
	}
	return reader
}

// readWithoutPermit reads the ranges from index on. Under a memory budget, it fails at a large batch. A broker
// returns the first batch whatever its size, so only the client can reject such a response.
func (r *rangeRead) readWithoutPermit(ctx context.Context, index int) (err error) {
	reader := r.newReader(r.topic, r.visible)
	if r.readLimiter != nil {
		reader.Limits.BatchBytes = smallReadBytes
		if reader.Client, err = r.smallReadClient(); err != nil {
			return err
		}
		reader.FindTopic = func(ctx context.Context, name string) (kadm.TopicDetail, error) {
			reader.Client.ForceMetadataRefresh() // It sends only fetches, so it can have a broker's former address.
			return r.FindTopic(ctx, name)
		}
	}
	_, err = r.pass(ctx, reader, index, len(r.ranges))
	return err
}

// readWithPermit reads one response of a range, and reports whether it needed the permit.
func (r *rangeRead) readWithPermit(ctx context.Context, index int) (wasLarge bool, _ error) {
	release, err := r.readLimiter.acquire(ctx)
	if err != nil {
		return false, err
	}
	defer release()
	reader := r.newReader(r.topic, r.visible)
	reader.Limits.OneResponse = true
	size, err := r.pass(ctx, reader, index, index+1)
	return size > smallReadBytes, err
}

// pass yields the chunks of the ranges [from, to), and returns the size of their keys and values.
func (r *rangeRead) pass(ctx context.Context, reader *recordreader.Reader, from, to int) (size int, _ error) {
	for chunk, err := range reader.Read(ctx, slices.Clone(r.ranges[from:to])) {
		if err != nil {
			return size, err
		}
		chunk.Index += from
		span := &r.ranges[chunk.Index]
		span.Start = chunk.Next
		if chunk.IsBlocked {
			span.End = span.Start
		}
		for _, record := range chunk.Records {
			size += len(record.Key) + len(record.Value)
		}
		if !r.yield(chunk, nil) {
			return size, errStopped
		}
	}
	return size, nil
}

// skipFailure advances a range past the cause of err, or returns the error that ends the read.
func (r *rangeRead) skipFailure(index int, err error) error {
	span := &r.ranges[index]
	switch batch, isBatch := errors.AsType[*recordreader.BatchError](err); {
	case isBatch:
		if errors.Is(err, protocol.ErrTooLarge) {
			batch.Err = errBatchTooLarge
		}
		skipped := &unreadableError{batch, *span}
		span.Start = min(batch.Next, span.End)
		if !r.yield(&recordreader.Chunk{Index: index, Next: span.Start}, skipped) {
			return errStopped
		}
		return nil
	case kclient.IsResponseTooLarge(err):
		return fmt.Errorf("failed to read %s-%d at offset %d: the batch exceeds the console's limit of %d MiB; "+
			"read it with a Kafka consumer", span.Topic, span.Partition, span.Start,
			maxResponseBytes(membudget.Current())>>20)
	}
	return err
}

// readRecord calls use with the record at an offset, unless there is none that is readable and not a marker.
func (c *clusterClient) readRecord(
	ctx context.Context, topic kadm.TopicDetail, partition int32, offset int64, use func(*admin.Record),
) error {
	span := recordreader.Range{Topic: topic.Topic, Partition: partition, Start: offset, End: offset + 1}
	_, ends := c.ListBounds(ctx, kadm.TopicDetails{topic.Topic: topic})
	if end, ok := ends[topic.Topic][partition]; offset < 0 || ok && offset >= end {
		return nil
	}
	for chunk, err := range c.readRanges(ctx, topic, []recordreader.Range{span}, entireLog) {
		if chunk == nil {
			return err
		}
		if len(chunk.Records) > 0 && !chunk.Records[0].Attrs.IsControl() {
			record := new(admin.FetchedRecord).Reset(chunk.Records[0], true)
			if state := chunk.Transactions[0]; state != recordreader.Committed {
				record.Transaction = string(state)
			}
			use(record)
		}
	}
	return nil
}
