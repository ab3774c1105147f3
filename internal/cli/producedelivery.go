package cli

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/lib/humanize"
)

// delivery sends the records of the produce command until the first failure, and keeps the outcome of each.
type delivery struct {
	session *session
	client  *kgo.Client
	topic   string
	timeout time.Duration // The delivery timeout.
	// onFirstStored, unless nil, is called for the first acknowledgement.
	onFirstStored func()

	// waiting ends when the responses are no longer awaited. sending ends with it, or at the first failure, which
	// also drops the records that the client has not sent yet. Their causes are the errors.
	waiting, sending     context.Context //nolint:containedctx // They are the state of the delivery.
	abandon, stopSending context.CancelCauseFunc

	sent     int
	stored   atomic.Int64
	promises sync.WaitGroup
	// ledger belongs to the client's promises, which run one at a time, until finish returns.
	ledger produceLedger
}

// recordError is the failure of the record with a number, which counts from 1.
type recordError struct {
	number int
	size   int64
	topic  string
	cause  error
}

func (e *recordError) Error() string {
	return fmt.Sprintf("failed to produce record %d (%s) to topic %s: %v",
		e.number, humanize.Bytes(e.size), e.topic, e.cause)
}

func (e *recordError) Unwrap() error { return e.cause }

// newDelivery returns a delivery whose abandon the caller must call.
func newDelivery(s *session, client *kgo.Client, topic string) *delivery {
	d := &delivery{session: s, client: client, topic: topic}
	d.timeout = s.props.Millis("delivery.timeout.ms", defaultDeliveryTimeout)
	d.waiting, d.abandon = context.WithCancelCause(s.ctx)
	d.sending, d.stopSending = context.WithCancelCause(d.waiting)
	return d
}

// send passes r to the client, unless a record has failed. With isAlone, no other record is in flight meanwhile, so
// the failure of r leaves no gap.
func (d *delivery) send(r *kgo.Record, isAlone bool) error {
	if isAlone {
		d.flush()
	}
	if d.sending.Err() != nil {
		return context.Cause(d.sending)
	}
	d.sent++
	number := d.sent
	d.promises.Add(1)
	d.client.Produce(d.sending, r, func(r *kgo.Record, err error) {
		d.recordOutcome(number, r, err)
		d.promises.Done()
	})
	if isAlone {
		d.flush()
	}
	return nil
}

func (d *delivery) recordOutcome(number int, r *kgo.Record, err error) {
	if err == nil {
		d.ledger.set(number, recordStored)
		if d.stored.Add(1) == 1 && d.onFirstStored != nil {
			d.onFirstStored()
		}
		return
	}
	if d.sending.Err() == nil {
		d.stopSending(&recordError{number, recordSize(r), d.topic, err})
	}
	// An idempotent client cancels only a batch that is not in flight.
	isDropped := errors.Is(err, context.Canceled) && d.waiting.Err() == nil && isRefusal(context.Cause(d.sending)) &&
		d.client.OptValue(kgo.DisableIdempotentWrite) == false
	if isRefusal(err) || isDropped {
		d.ledger.set(number, recordNotStored)
	} else {
		d.ledger.set(number, recordUnknown)
	}
}

// isRefusal reports whether the error of a record rules out that it was stored. A timeout may follow a lost response.
func isRefusal(err error) bool {
	return errors.As(err, new(*kerr.Error)) && !errors.Is(err, kgo.ErrRecordTimeout) &&
		!errors.Is(err, kgo.ErrRecordRetries)
}

// flush waits until each record has an outcome, or the delivery is abandoned.
func (d *delivery) flush() {
	if d.client.Flush(d.waiting) == nil {
		d.promises.Wait() // Flush does not wait for a record that was too large to be buffered.
	}
}

// finish waits for the remaining records, closes the client, and returns the first failure.
func (d *delivery) finish() error {
	_ = d.session.withTimeout(math.MaxInt64, func() error { // It prints the notice. abandon ends the wait.
		d.flush()
		return nil
	})
	d.client.Close() // It fails the records that are still buffered.
	d.promises.Wait()
	if d.stored.Load() == int64(d.sent) {
		return nil
	}
	return context.Cause(d.sending)
}
