// Package recordwriter writes records to Kafka for every tool that takes them from a user.
//
// A Source reads Records from an input, often with the Parser of their one JSON form. An Encoding turns them into
// Kafka records, and a Pipeline does so on all cores. A Writer delivers those in order, and knows the outcome of each.
package recordwriter

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/protocol"
)

const (
	// DefaultBatchBytes is Kafka's default of max.message.bytes.
	DefaultBatchBytes = 1<<20 + protocol.LogOverhead
	// MaxBatchBytes keeps a request below the default socket.request.max.bytes.
	MaxBatchBytes = 99 << 20
	// maxSharedBatchBytes limits a batch of several records. A batch must fit into the smallest segment.
	maxSharedBatchBytes = 1 << 20

	stallCheckInterval = 100 * time.Millisecond
)

// Options configures a Writer. The zero value is valid.
type Options struct {
	// BatchBytes limits a batch before compression, and thus a record. Zero is DefaultBatchBytes.
	BatchBytes int32
	Codec      protocol.Codec
	// Partitioner, unless nil, replaces the partitions of the records.
	Partitioner kgo.Partitioner
	// Rate limits the records per second. Zero is no limit.
	Rate float64
	// OnStored, unless nil, is called for each acknowledged record, with its number. Calls do not overlap. The offset
	// is -1 if the broker has not returned it.
	OnStored func(number int, offset int64)
	// OnRetry, unless nil, is that of a kclient.Policy.
	OnRetry func(error)
	// OnStall, unless nil, is called repeatedly while records wait and none is stored. An error abandons them. The
	// Writer itself retries until its context ends.
	OnStall func(ctx context.Context, stalled time.Duration) error
}

// Writer sends records until the first failure, and keeps the outcome of each. Records have numbers, which count
// from 1. One goroutine calls Write, Flush and Close. It fills a round while another one delivers earlier ones.
type Writer struct {
	target      *Target
	options     Options
	batchBytes  int
	partitioner kgo.TopicPartitioner
	pacer       pacer

	// sending ends with the first failure, which is its cause.
	sending context.Context //nolint:containedctx // It is the state of the delivery.
	fail    context.CancelCauseFunc

	newest  *round // It is nil before the first record.
	rounds  chan *round
	pool    batchPool
	headers []protocol.RecordHeader // It is reused for each record.

	sent, stored atomic.Int64
	oldestMs     int64 // The lowest timestamp that Write has seen.
	// ledger and gaps belong to the delivering goroutine until Close returns.
	ledger Ledger
	gaps   []Gap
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

// New returns a Writer, which the caller must close. The end of ctx abandons the records in flight.
func New(ctx context.Context, target *Target, options Options) *Writer {
	w := &Writer{target: target, options: options, pacer: newPacer(options.Rate), rounds: make(chan *round)}
	w.batchBytes = int(min(cmp.Or(options.BatchBytes, DefaultBatchBytes), MaxBatchBytes))
	w.oldestMs = math.MaxInt64
	w.sending, w.fail = context.WithCancelCause(ctx)
	if options.Partitioner != nil {
		w.partitioner = options.Partitioner.ForTopic(target.topic)
	}
	go w.deliverRounds()
	go w.refreshLayout()
	if options.OnStall != nil {
		go w.watchForStall()
	}
	return w
}

// Write copies r for delivery, unless a record has failed. It ignores r.Topic. The end of ctx rejects r, but does not
// affect earlier records.
func (w *Writer) Write(ctx context.Context, r *kgo.Record) error {
	if delay := w.pacer.reserve(time.Now); delay > 0 {
		select {
		case <-time.After(delay):
		case <-ctx.Done():
		case <-w.sending.Done():
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if w.sending.Err() != nil {
		return context.Cause(w.sending)
	}
	e := entry{number: int(w.sent.Add(1)), size: Size(r)}
	if err := w.add(e, r); err != nil {
		w.Flush() // The earlier records leave no gap.
		w.fail(&RecordError{e.number, e.size, w.target.topic, err})
		return context.Cause(w.sending)
	}
	return nil
}

func (w *Writer) add(e entry, r *kgo.Record) error {
	if w.target.layout.Load() == nil {
		if err := retry(w.sending, w.options.OnRetry, w.target.refresh); err != nil {
			return err
		}
	}
	timestamp := r.Timestamp
	if timestamp.IsZero() {
		timestamp = time.Now()
	}
	w.oldestMs = min(w.oldestMs, timestamp.UnixMilli())
	w.headers = w.headers[:0]
	for _, h := range r.Headers {
		w.headers = append(w.headers, protocol.RecordHeader(h))
	}
	c := content{entry: e, timestampMs: timestamp.UnixMilli(), key: r.Key, value: r.Value, headers: w.headers}
	l := w.target.layout.Load()
	if w.newest.extend(l.choose(w.partitioner, r), &c, min(w.batchBytes, maxSharedBatchBytes)) {
		return nil
	}

	if sticky, ok := w.partitioner.(kgo.TopicPartitionerOnNewBatch); ok {
		sticky.OnNewBatch()
	}
	b := w.pool.get(l.choose(w.partitioner, r))
	if !l.has(b.partition) {
		return fmt.Errorf("it belongs to partition %d, but the topic has %s",
			b.partition, humanize.Count(len(l.leaders), "partition"))
	}
	if !c.appendTo(b, w.batchBytes) {
		return fmt.Errorf("%w (the limit is %d bytes, with about 70 of overhead)", kerr.MessageTooLarge, w.batchBytes)
	}
	if !w.newest.add(b) {
		w.newest = newRound(b)
		w.rounds <- w.newest // It waits until the sender has taken the previous round, which bounds the memory.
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

// closeRounds passes on each round once it is closed, until Close. A round that is not full grows while an earlier one
// is undelivered, and for at least the linger time.
func (w *Writer) closeRounds(closed chan<- *round) {
	defer close(closed)
	linger := w.target.client.OptValue(kgo.ProducerLinger).(time.Duration)
	var previous *round
	for r := range w.rounds {
		if previous != nil {
			select {
			case <-r.closed:
			case <-previous.done:
			}
		}
		select {
		case <-r.closed:
		case <-time.After(linger - time.Since(r.createdAt)):
			r.close()
		}
		closed <- r
		previous = r
	}
}

// deliverRounds runs until Close.
func (w *Writer) deliverRounds() {
	closed := make(chan *round)
	go w.closeRounds(closed)
	s := &sender{
		target: w.target, codec: w.options.Codec, onRetry: w.options.OnRetry, onStored: w.recordStored,
		incoming: closed, queues: map[int32]*partitionQueue{}, ended: make(chan *request),
	}
	for r := range closed {
		for s.add(r); len(s.rounds) > 0; {
			w.deliverOldest(s)
		}
	}
}

// refreshLayout lets the Writer use partitions that are added. A failure concerns no record.
func (w *Writer) refreshLayout() {
	for kclient.Sleep(w.sending, w.target.client.OptValue(kgo.MetadataMaxAge).(time.Duration)) {
		_, _ = w.target.requestLayout(w.sending, false /* creates */)
	}
}

// deliverOldest gives each record of the sender's oldest round its outcome. The ledger's default is NotStored.
func (w *Writer) deliverOldest(s *sender) {
	r := s.rounds[0]
	defer close(r.done)
	if w.sending.Err() != nil {
		s.drain(w.sending)
	} else if err := s.deliver(w.sending, r); err != nil {
		w.fail(err)
	}
	s.rounds, w.gaps = slices.Delete(s.rounds, 0, 1), s.gaps
	for _, b := range r.batches {
		if b.isStored {
			w.pool.put(b)
		} else if b.mayBeStored {
			for _, e := range b.entries {
				w.ledger.Set(e.number, Unknown)
			}
		}
	}
}

func (w *Writer) recordStored(b *batch, baseOffset int64) {
	for i, e := range b.entries {
		w.ledger.Set(e.number, Stored)
		if onStored := w.options.OnStored; onStored != nil && baseOffset < 0 {
			onStored(e.number, -1)
		} else if onStored != nil {
			onStored(e.number, baseOffset+int64(i))
		}
	}
	w.stored.Add(int64(len(b.entries)))
}

func (w *Writer) watchForStall() {
	count, since := int64(0), time.Now()
	for kclient.Sleep(w.sending, stallCheckInterval) {
		if n := w.stored.Load(); n != count || n == w.sent.Load() {
			count, since = n, time.Now()
		} else if err := w.options.OnStall(w.sending, time.Since(since)); err != nil {
			w.fail(err)
		}
	}
}

// Sending returns a context that ends, with the error as its cause, once Write rejects all records.
func (w *Writer) Sending() context.Context { return w.sending }

// InputLimit returns the InputLimit for the Writer's batches.
func (w *Writer) InputLimit() int { return InputLimit(w.batchBytes) }

// Sent returns the number of records that Write has accepted.
func (w *Writer) Sent() int { return int(w.sent.Load()) }

// Stored returns the number of acknowledged records. Any goroutine may call it.
func (w *Writer) Stored() int64 { return w.stored.Load() }

// Ledger returns the outcome of each record. Call it after Close.
func (w *Writer) Ledger() *Ledger { return &w.ledger }

// Gaps returns the only offsets at which the Writer can have stored records twice. Call it after Close.
func (w *Writer) Gaps() []Gap { return w.gaps }

// HasRecordBefore reports whether Write has accepted a record whose timestamp precedes t.
func (w *Writer) HasRecordBefore(t time.Time) bool { return w.oldestMs < t.UnixMilli() }

// Flush waits until each record has an outcome.
func (w *Writer) Flush() {
	if w.newest != nil {
		w.newest.close()
		<-w.newest.done
	}
}

// Close waits for the remaining records. It returns nil if all that Write has accepted are stored, and otherwise the
// first failure.
func (w *Writer) Close() error {
	defer w.fail(nil)
	w.Flush()
	close(w.rounds)
	if w.stored.Load() == w.sent.Load() {
		return nil
	}
	return context.Cause(w.sending)
}
