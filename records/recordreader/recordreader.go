// Package recordreader reads offset ranges of many partitions in order, with the Kafka protocol.
//
// One goroutine fetches ahead across partitions, with a few requests per broker at a time. A second decompresses and
// parses the batches, while the caller works on earlier records. Memory use depends on the largest batch and the
// largest record, but not on the size of the ranges or on the compression ratio.
package recordreader

import (
	"context"
	"iter"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Range is the offsets [Start, End) of a partition. End must not exceed the high watermark.
type Range struct {
	Topic      string
	Partition  int32
	Start, End int64
}

// Chunk holds consecutive records of one range, or none. It has transaction markers only with Reader.Inspect.
type Chunk struct {
	Index int // The position of the range in the argument of Read.
	// Records and their bytes are valid until the next chunk.
	Records []*kgo.Record
	// Transactions holds the state of each record's transaction with Reader.Inspect, and is otherwise empty.
	Transactions []TransactionState
	// Next is the offset at which a later read continues after Records.
	Next int64
	// IsLast is true for the last chunk of a range. An empty range has no chunks.
	IsLast bool
	// IsBlocked is true if an open transaction, which starts at LastStableOffset, withholds the rest of the range.
	IsBlocked        bool
	LastStableOffset int64
}

// TransactionState is the outcome of a record's transaction. It is empty for a record outside of transactions.
type TransactionState string

// The states of a transaction. Open applies to all transactional records from the last stable offset on.
const (
	Committed TransactionState = "committed"
	Aborted   TransactionState = "aborted"
	Open      TransactionState = "open"
)

// Limits lowers the memory use of a Reader that runs within a broker. The zero value has no effect.
type Limits struct {
	// FetchBytes replaces the size limit of a response, and scales the batches that are fetched ahead.
	FetchBytes int
	// BatchBytes limits a batch after decompression, and the memory for a record's headers. Beyond it, Read fails
	// with a BatchError that wraps protocol.ErrTooLarge.
	BatchBytes int
	// DecompressLock, if not nil, is held while a batch is decompressed within BatchBytes. A decoder's window can be
	// much larger than its output.
	DecompressLock sync.Locker
	// RangeBytes ends a range early, after the batches that reach this stored size.
	RangeBytes int
	// OneResponse ends Read after the first response that advances a range. The caller continues at Chunk.Next.
	OneResponse bool
}

// BatchError is the cause of a failed Read if a batch is corrupt or too large. The batches after it may be readable.
type BatchError struct {
	First, Next  int64 // The first offset of the batch, and the one that follows it.
	MaxTimestamp int64
	Err          error
}

func (e *BatchError) Error() string { return e.Err.Error() }
func (e *BatchError) Unwrap() error { return e.Err }

// Reader reads the records of Topics.
type Reader struct {
	Client *kgo.Client
	Topics kadm.TopicDetails
	// FindTopic returns the current metadata of a topic after a leader has changed. Another goroutine calls it.
	// If it is nil, the first failed request ends the read.
	FindTopic func(ctx context.Context, name string) (kadm.TopicDetail, error)
	// ReadCommitted omits aborted transactions, and ends a range at the first open one.
	ReadCommitted bool
	// Inspect yields all that the log holds: markers, and the records of aborted and open transactions. It needs
	// ReadCommitted, without which a broker does not list the aborted transactions.
	Inspect bool
	// OnDeleted, if not nil, lets a read continue if retention or DeleteRecords has overtaken it. It receives the
	// skipped offsets, in order with the chunks. Otherwise, the read fails with kerr.OffsetOutOfRange.
	OnDeleted func(Range)
	// RequestTimeout, if positive, bounds each request, which then does not wait for a broker that is down.
	RequestTimeout time.Duration
	Limits         Limits
	// Cache, if not nil, saves Read from fetching again what FindLast or Prefetch has fetched.
	Cache *Cache
}

// Read yields the records of ranges, one range after another. A partition may have only one range. An error ends
// the sequence, and follows all records that precede the failed offset.
func (r *Reader) Read(ctx context.Context, ranges []Range) iter.Seq2[*Chunk, error] {
	return r.parse(ctx, ranges, func(ctx context.Context, out chan<- segment) { newFetcher(r, ranges).run(ctx, out) })
}

// parse yields the records of the segments that fetch sends.
func (r *Reader) parse(
	ctx context.Context, ranges []Range, fetch func(context.Context, chan<- segment),
) iter.Seq2[*Chunk, error] {
	return func(yield func(*Chunk, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()

		segments := make(chan segment, 1)
		wg.Go(func() {
			defer close(segments)
			fetch(ctx, segments)
		})
		p := newParser(r, ranges)
		var err error
		wg.Go(func() {
			defer close(p.full)
			err = p.run(ctx, segments)
		})

		for buffer := range p.full {
			if ctx.Err() != nil {
				continue
			}
			if buffer.deleted.Start < buffer.deleted.End {
				r.OnDeleted(buffer.deleted)
			}
			if !yield(&buffer.Chunk, nil) {
				return
			}
			p.free <- buffer
		}
		if ctx.Err() != nil {
			err = ctx.Err()
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// send reports whether it has sent value before ctx was done.
func send[T any](ctx context.Context, to chan<- T, value T) bool {
	select {
	case to <- value:
		return true
	case <-ctx.Done():
		return false
	}
}
