// Package recordwriter writes records to Kafka for every tool that takes them from a user.
//
// A Source reads Records from an input, often with the Parser of their one JSON form. An Encoding turns them into
// Kafka records, and a Pipeline does so on all cores. A Writer produces those with franz-go, and knows the outcome of
// each.
package recordwriter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/protocol"
)

// Options configures a Writer. The zero value is valid.
type Options struct {
	// BatchBytes, unless nil, returns the limit on a batch after compression, or 0 if that is unknown. It may block,
	// and is called once. If the broker rejects a batch of several records as too large, the Writer sends smaller ones.
	BatchBytes func() int32
	Codec      protocol.Codec
	// Partitioner, unless nil, replaces the partitions of the records.
	Partitioner kgo.Partitioner
	// CreatesTopic lets the first record create a missing topic. Otherwise the Writer waits for the topic.
	CreatesTopic bool
	Limiter      Limiter // It may be nil.
	// Timeout is how long records may wait without any progress. With zero, they wait until the context ends.
	Timeout time.Duration
	// OnStored, unless nil, is called for each acknowledged record, with its number. Calls do not overlap. The offset
	// is -1 if the broker has not returned it.
	OnStored func(number int, offset int64)
	// OnStall, unless nil, is called repeatedly while records wait without progress. An error abandons them.
	OnStall func(context.Context, Stall) error
	// ClientOpts are further options of the producer, such as its acks and its linger time.
	ClientOpts []kgo.Opt
}

// Limiter delays each record. It is an interface for *rate.Limiter, so that an embedded broker need not link that.
type Limiter interface{ Wait(context.Context) error }

// Writer sends records to one topic until the first failure, and keeps the outcome of each. Records have numbers,
// which count from 1. One goroutine calls Write and Close.
//
// The stored records of a partition are always the first ones that Write has accepted for it.
type Writer struct {
	client     *kgo.Client // The caller's. The producers copy its options.
	topic      string
	options    Options
	compressor compressor
	batchBytes func() int32
	// firstLookup waits for the request that New has started.
	firstLookup func() (*layout, error)

	// sending ends with the first failure, which is its cause.
	sending context.Context //nolint:containedctx // It is the state of the delivery.
	fail    context.CancelCauseFunc

	sent, stored atomic.Int64
	producer     atomic.Pointer[producer] // It is replaced under mu, and only once it has no records.
	layout       atomic.Pointer[layout]   // The topic at the first record. It is nil before.

	// mu serializes Write with the handling of a failure.
	mu     sync.Mutex
	window window
	oldest time.Time // The lowest timestamp that a record has brought along, or the start of the Writer.

	// The promises own these fields while the window has records. They run one at a time.
	ledger  Ledger
	offsets offsetTracker
}

// RecordError is the failure of a record that Write has accepted.
type RecordError struct {
	Number int
	Size   int64 // See Size.
	Topic  string
	Cause  error
}

func (e *RecordError) Error() string {
	return fmt.Sprintf("failed to produce record %d (%s) to topic %s: %v",
		e.Number, humanize.Bytes(e.Size), e.Topic, e.Cause)
}

func (e *RecordError) Unwrap() error { return e.Cause }

// New returns a Writer that connects in the background, with the options of client. The caller must close it. The end
// of ctx abandons the records in flight.
func New(ctx context.Context, client *kgo.Client, topic string, options Options) (*Writer, error) {
	w := &Writer{client: client, topic: topic, options: options, oldest: time.Now()}
	w.window = window{limit: segmentBytes, onOutcome: w.recordOutcome}
	w.batchBytes = func() int32 { return 0 }
	if options.BatchBytes != nil {
		w.batchBytes = sync.OnceValue(options.BatchBytes)
	}
	w.SetCodec(options.Codec)
	w.sending, w.fail = context.WithCancelCause(ctx)
	if err := w.startProducer(maxSharedBatchBytes); err != nil {
		w.fail(err)
		return nil, err
	}
	w.firstLookup = sync.OnceValues(w.connect)
	go w.firstLookup() //nolint:errcheck // The first record receives the error.
	go w.watchForStall()
	return w, nil
}

// SetCodec selects the compression of the batches that are not yet sent.
func (w *Writer) SetCodec(codec protocol.Codec) { w.compressor.set(codec) }

// Write copies r for delivery, unless a record has failed. It ignores r.Topic. The end of ctx rejects r, but does not
// affect earlier records.
func (w *Writer) Write(ctx context.Context, r *kgo.Record) error {
	if w.options.Limiter != nil {
		if err := w.awaitLimiter(ctx); err != nil {
			return err
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	p := w.producer.Load()
	if w.window.makeRoom(p); p.ctx.Err() != nil {
		w.settle()
	}
	if w.sending.Err() != nil {
		return context.Cause(w.sending)
	}

	number := int(w.sent.Add(1))
	if err := w.check(r); err != nil {
		w.settle() // The earlier records leave no gap.
		w.fail(&RecordError{number, Size(r), w.topic, err})
		return context.Cause(w.sending)
	}
	if !r.Timestamp.IsZero() && r.Timestamp.Before(w.oldest) {
		w.oldest = r.Timestamp
	}
	w.produce(w.window.add(number, r))
	return nil
}

func (w *Writer) awaitLimiter(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(w.sending, func() { cancel(context.Cause(w.sending)) })()
	err := w.options.Limiter.Wait(ctx)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// check returns an error if r cannot be stored. For the first record, it waits for the topic.
func (w *Writer) check(r *kgo.Record) error {
	limit := int64(w.batchBytes())
	if w.layout.Load() == nil {
		if err := w.awaitTopic(); err != nil {
			return err
		}
		if limit > 0 && limit < maxSharedBatchBytes {
			if err := w.startProducer(limit); err != nil {
				return err
			}
		}
	}
	if count := w.layout.Load().partitions; w.options.Partitioner == nil && (r.Partition < 0 || r.Partition >= count) {
		return fmt.Errorf("it belongs to partition %d, but the topic has %s",
			r.Partition, humanize.Count(count, "partition"))
	}
	// The broker judges a borderline record. It might close the connection on one that is far too large.
	if room := limit - protocol.BatchHeaderSize; limit > 0 && Size(r) > room && w.compressor.sizeOf(r) > room {
		return fmt.Errorf("%w (the limit is %d bytes, with about 70 of overhead)", kerr.MessageTooLarge, limit)
	}
	return nil
}

// Size returns the number of bytes in r's key, value and headers.
func Size(r *kgo.Record) int64 {
	size := len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += len(h.Key) + len(h.Value)
	}
	return int64(size)
}

// recordOutcome is the promise of each record.
func (w *Writer) recordOutcome(s *slot) {
	p := w.producer.Load()
	if s.err != nil {
		p.stop()
		return
	}
	w.ledger.Set(s.number, Stored)
	w.offsets.add(&s.Record, int64(s.number) <= p.observer.doubted.Load())
	if w.options.OnStored != nil {
		w.options.OnStored(s.number, s.Offset)
	}
	w.stored.Add(1)
}

// Flush waits until each record has an outcome.
func (w *Writer) Flush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.settle()
}

// settle implements Flush. It replaces a producer that has stopped, or else fails the Writer.
func (w *Writer) settle() {
	for {
		p := w.producer.Load()
		failed := w.window.drain(p)
		if p.ctx.Err() == nil {
			return
		}
		p.close()
		doubted := p.observer.findDoubted(&w.offsets)
		isInDoubt := len(failed) > 0 && failed[0].number <= doubted
		if err := w.replaceProducer(p, failed, isInDoubt); err != nil {
			for _, s := range failed {
				if s.number <= doubted {
					w.ledger.Set(s.number, Unknown)
				}
			}
			w.fail(err)
			return
		}
		for _, s := range failed {
			w.produce(w.window.add(s.number, &s.Record))
		}
	}
}

// replaceProducer starts a producer for the records that p has failed, or returns the reason why they cannot be sent
// again. The broker would not recognize a repetition from the new producer, so no record may be in doubt.
func (w *Writer) replaceProducer(p *producer, failed []*slot, isInDoubt bool) error {
	if w.sending.Err() != nil {
		return context.Cause(w.sending)
	}
	if len(failed) == 0 {
		return w.startProducer(p.batchBytes)
	}
	rejected := p.observer.firstRejection()
	culprit, cause := findCulprit(failed, rejected)
	isTooLarge := errors.Is(cause, kerr.MessageTooLarge) || errors.Is(cause, kerr.RecordListTooLarge)
	switch {
	case isTooLarge && rejected != nil && !isInDoubt && !p.sendsAlone(&culprit.Record):
		return w.startProducer(min(p.batchBytes, rejected.requestBytes) / 4)
	case isSequenceError(cause) && !isInDoubt:
		kclient.Sleep(w.sending, retryInterval)
		return w.startProducer(p.batchBytes)
	case isSequenceError(cause):
		cause = fmt.Errorf("a retry could duplicate or reorder records, because the leader has lost track of the "+
			"producer: %w", cause)
	case errors.Is(cause, kerr.UnknownTopicID): // franz-go has seen another topic of that name.
		cause = ErrTopicDeleted
	}
	return &RecordError{culprit.number, Size(&culprit.Record), w.topic, cause}
}

// findCulprit returns the record that has stopped a producer, and its error. The producer has canceled the others.
func findCulprit(failed []*slot, rejected *rejection) (*slot, error) {
	if rejected != nil {
		isElsewhere := func(s *slot) bool { return s.Partition != rejected.partition }
		if batch := slices.DeleteFunc(slices.Clone(failed), isElsewhere); len(batch) > 0 {
			return batch[min(rejected.index, len(batch)-1)], rejected.err
		}
	}
	i := slices.IndexFunc(failed, func(s *slot) bool { return !errors.Is(s.err, context.Canceled) })
	return failed[max(i, 0)], failed[max(i, 0)].err
}

// Sending returns a context that ends, with the error as its cause, once Write rejects all records.
func (w *Writer) Sending() context.Context { return w.sending }

// InputLimit returns the InputLimit for the Writer's batches.
func (w *Writer) InputLimit() int { return InputLimit(int(min(w.batchBytes(), maxBatchBytes))) }

// Sent returns the number of records that Write has accepted.
func (w *Writer) Sent() int { return int(w.sent.Load()) }

// Stored returns the number of acknowledged records. Any goroutine may call it.
func (w *Writer) Stored() int64 { return w.stored.Load() }

// Ledger returns the outcome of each record. Call it after Close.
func (w *Writer) Ledger() *Ledger { return &w.ledger }

// Close waits for the remaining records. It returns nil if all that Write has accepted are stored, and otherwise the
// first failure. It may be called again.
func (w *Writer) Close() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.settle()
	w.fail(nil)
	w.producer.Load().close()
	if w.stored.Load() == w.sent.Load() {
		return nil
	}
	return context.Cause(w.sending)
}
