package testapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"minikafka/internal/lib/clock"
)

// invalidError is a request that is wrong in any state.
type invalidError string

func (e invalidError) Error() string { return string(e) }

// conflictError is a request that cannot succeed in the current state.
type conflictError string

func (e conflictError) Error() string { return string(e) }

// unavailableError is a state that can end without a further request, such as a missing leader.
type unavailableError string

func (e unavailableError) Error() string { return string(e) }

// timeoutError is the end of a wait. It says what was awaited, and what the state was.
type timeoutError string

func (e timeoutError) Error() string { return string(e) }

// httpStatus returns the status that reports err.
func httpStatus(err error) int {
	switch {
	case errors.As(err, new(invalidError)):
		return http.StatusBadRequest
	case errors.As(err, new(conflictError)):
		return http.StatusConflict
	case errors.As(err, new(unavailableError)):
		return http.StatusServiceUnavailable
	case errors.As(err, new(timeoutError)):
		return http.StatusGatewayTimeout
	}
	return http.StatusInternalServerError
}

// pollInterval is the pause between two checks of await.
const pollInterval = 2 * time.Millisecond

// await calls check until it returns anything but an unavailableError, and returns that result. If ctx
// ends first, it returns a timeoutError with goal, such as "3 records in orders", and the last state.
func await(ctx context.Context, goal string, check func() error) error {
	start := time.Now()
	var state unavailableError
	for {
		err := check()
		// A check that ctx has interrupted says nothing about the state.
		isInterrupted := err != nil && ctx.Err() != nil && state != ""
		if !isInterrupted && !errors.As(err, &state) {
			return err
		}
		if !clock.Sleep(ctx, clock.Real(), pollInterval) {
			waited := time.Since(start).Round(100 * time.Millisecond)
			return timeoutError(fmt.Sprintf("timed out after %v waiting for %s: %s", waited, goal, state))
		}
	}
}
