package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Errors that a Call can fail with. Wait maps them to Kafka error codes.
var (
	ErrNotCoordinator = errors.New("not the coordinator")
	ErrUnconfirmed    = errors.New("the coordinator may have been replaced")
	ErrLoading        = errors.New("the coordinator is loading")
	ErrUnavailable    = errors.New("too few in-sync replicas for a write")
	ErrTimedOut       = errors.New("timed out waiting for records to be committed")
	ErrBusy           = errors.New("coordinator has no capacity for the request")
	ErrFailed         = errors.New("coordinator failed and is reloading")
)

// ErrAwaitingPeer is the ErrUnconfirmed of a partition that is offline until another replica confirms the end
// of its log. In Apache Kafka, such a partition has no leader.
var ErrAwaitingPeer = fmt.Errorf("%w, or its log may be incomplete", ErrUnconfirmed)

// ErrNotEnoughReplicas is the ErrUnavailable of a partition that is under min ISR. Unlike a full disk,
// that often lasts only until a restarted follower has caught up.
var ErrNotEnoughReplicas = fmt.Errorf("%w", ErrUnavailable)

// IsRetriable reports whether err is a coordinator runtime error, after which the same request may
// succeed on this or the next coordinator.
func IsRetriable(err error) bool {
	for _, retriable := range []error{
		ErrNotCoordinator, ErrUnconfirmed, ErrLoading, ErrUnavailable, ErrTimedOut, ErrBusy, ErrFailed,
	} {
		if errors.Is(err, retriable) {
			return true
		}
	}
	return false
}

// Call is the future result of a request submitted to a shard.
type Call struct {
	done chan struct{}
	resp any
	err  error
	// onDone, if not nil, receives the result instead; see Shard.SubmitFunc.
	onDone func(resp any, err *kerr.Error)
}

func newCall() *Call { return &Call{done: make(chan struct{})} }

// CompletedCall returns a Call that has already completed with the given response or error.
func CompletedCall(resp any, err error) *Call {
	c := newCall()
	c.finish(resp, err)
	return c
}

func (c *Call) finish(resp any, err error) {
	if c.onDone != nil {
		c.onDone(resp, kafkaError(err))
		return
	}
	c.resp = resp
	c.err = err
	close(c.done)
}

// Wait blocks until the call completes or ctx is done. Cancellation does not withdraw the request.
func (c *Call) Wait(ctx context.Context) (any, error) {
	select {
	case <-c.done:
		return c.resp, c.err
	default:
	}
	select {
	case <-c.done:
		return c.resp, c.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Poll returns the result without blocking. ready is false if the call is still pending.
func (c *Call) Poll() (resp any, err error, ready bool) {
	select {
	case <-c.done:
		return c.resp, c.err, true
	default:
		return nil, nil, false
	}
}

// briefWaitTimeout is how long WaitBriefly waits. It is long enough for a shard to run one request
// and append its records to an unreplicated partition.
const briefWaitTimeout = time.Millisecond

// WaitBriefly is like Poll but waits up to 1 ms, which is cheaper than starting a goroutine to wait
// for a fast call.
func (c *Call) WaitBriefly() (resp any, err error, ready bool) {
	resp, err, ready = c.Poll()
	if ready {
		return resp, err, true
	}
	timer := time.NewTimer(briefWaitTimeout)
	defer timer.Stop()
	select {
	case <-c.done:
		return c.resp, c.err, true
	case <-timer.C:
		return nil, nil, false
	}
}

// WaitList concatenates the responses of one call per shard, each a []T. It omits the shards that have moved
// to another broker, which lists them, and those that fail with one of the omitted errors, which must map to
// NOT_COORDINATOR. Any other failure fails the whole list with a retriable error, because a client cannot tell an
// incomplete list from a complete one.
func WaitList[T any](ctx context.Context, calls []*Call, omitted ...error) ([]T, *kerr.Error) {
	parts := make([][]T, 0, len(calls))
	total := 0
	for _, c := range calls {
		entries, e := Wait[[]T](ctx, c)
		if e == kerr.NotCoordinator {
			_, err, _ := c.Poll()
			matches := func(target error) bool { return errors.Is(err, target) }
			if matches(ErrNotCoordinator) || slices.ContainsFunc(omitted, matches) {
				continue
			}
			e = kerr.CoordinatorNotAvailable
		}
		if e != nil {
			return []T{}, e
		}
		parts = append(parts, entries)
		total += len(entries)
	}

	list := make([]T, 0, total)
	for _, entries := range parts {
		list = append(list, entries...)
	}
	return list, nil
}

// Wait blocks until c completes and returns its response as a T, or the Kafka error for its
// failure.
func Wait[T any](ctx context.Context, c *Call) (T, *kerr.Error) {
	resp, err := c.Wait(ctx)
	if err == nil {
		return resp.(T), nil
	}
	var zero T
	if ctx.Err() != nil && !errors.Is(err, ErrLoading) && !errors.Is(err, ErrBusy) {
		return zero, kerr.CoordinatorNotAvailable
	}
	return zero, kafkaError(err)
}

// kafkaError returns the Kafka error for a call's error, or nil if err is nil.
func kafkaError(err error) *kerr.Error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrLoading), errors.Is(err, ErrBusy):
		return kerr.CoordinatorLoadInProgress
	case errors.Is(err, ErrTimedOut), errors.Is(err, ErrUnavailable):
		return kerr.CoordinatorNotAvailable
	}
	return kerr.NotCoordinator
}
