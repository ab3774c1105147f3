// Package shutdown stops a node's components in the reverse of the order in which they started.
package shutdown

import (
	"context"
	"errors"
	"slices"
	"sync"
)

// Stack holds the stop functions of the components that have started. A component starts after its
// dependencies, so the reverse order stops it while they still work. After a failed startup, the
// stack holds exactly the components that need stopping.
//
// The zero value is ready to use. The methods are safe for concurrent use.
type Stack struct {
	mu      sync.Mutex
	stops   []func(context.Context) error
	stopped bool
}

// Push registers the stop functions of components that have started together. They run in the order
// given, before the functions that were pushed earlier.
func (s *Stack) Push(stops ...func()) {
	s.PushContext(func(context.Context) error {
		for _, stop := range stops {
			stop()
		}
		return nil
	})
}

// PushContext registers a stop function that takes a deadline or can fail. If Stop has been called,
// as after a fatal error during startup, the function runs immediately and its error is dropped.
func (s *Stack) PushContext(stop func(context.Context) error) {
	s.mu.Lock()
	stopped := s.stopped
	if !stopped {
		s.stops = append(s.stops, stop)
	}
	s.mu.Unlock()
	if stopped {
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		_ = stop(ctx)
	}
}

// Stop calls each registered function once, the latest first, and returns their joined errors. It
// continues after an error and after ctx is done.
func (s *Stack) Stop(ctx context.Context) error {
	s.mu.Lock()
	stops := s.stops
	s.stops = nil
	s.stopped = true
	s.mu.Unlock()
	var errs []error
	for _, stop := range slices.Backward(stops) {
		errs = append(errs, stop(ctx))
	}
	return errors.Join(errs...)
}
