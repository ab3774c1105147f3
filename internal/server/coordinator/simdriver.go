package coordinator

import "time"

// SimDriver schedules shard work in place of goroutines. It lets devtools/sim run many brokers
// deterministically on one goroutine.
type SimDriver interface {
	// AddLoop receives the event loop of a new shard.
	AddLoop(Loop)
	// StopAsync calls stop, immediately or later, to stop a replaced shard.
	StopAsync(stop func())
}

// Loop is a shard's event loop, driven step by step by a SimDriver.
type Loop interface {
	// Log returns the shard's log.
	Log() Log
	// Loaded reports whether the shard has replayed its log and accepts requests.
	Loaded() bool
	// HasWork reports whether Step has work now. If not, next is its next deadline, or zero if
	// none.
	HasWork() (now bool, next time.Time)
	// Step loads the log, or runs the queued requests and expired timers. It returns false once the
	// shard has stopped. It does not recover panics, so that simulations expose them.
	Step() bool
}

// simLoop implements Loop. It holds the state that Shard.run keeps in local variables.
type simLoop[M Machine] struct {
	s       *Shard[M]
	unwatch func()
	loaded  bool
	// failed is true during the backoff after a shard failure, when wake-ups are ignored.
	failed bool
	next   time.Time // next is when Step must run again, or zero if there is no deadline.
}

func newSimLoop[M Machine](s *Shard[M], loaded bool) *simLoop[M] {
	return &simLoop[M]{s: s, unwatch: s.o.Log.Watch(s.wake), loaded: loaded, next: s.o.Clock.Now()}
}

func (l *simLoop[M]) Log() Log     { return l.s.o.Log }
func (l *simLoop[M]) Loaded() bool { return l.loaded }

func (l *simLoop[M]) HasWork() (now bool, next time.Time) {
	isWoken := !l.failed && len(l.s.wake) > 0
	return l.s.stopped() || isWoken || deadlineReached(l.next, l.s.o.Clock.Now()), l.next
}

func (l *simLoop[M]) Step() bool {
	s := l.s
	if s.stopped() {
		s.rejectAll(ErrNotCoordinator)
		l.unwatch()
		l.loaded = false
		return false
	}
	var err error
	switch {
	case l.failed:
		l.failed = false
		s.setStateError(ErrLoading)
	case !l.loaded:
		err = s.load()
		l.loaded = err == nil
	default:
		err = l.runRound()
	}
	if err != nil {
		l.loaded = false
		l.failed = true
		l.next = s.o.Clock.Now().Add(s.handleFailure(err))
	}
	return true
}

// runRound consumes the wake-up, processes the queue and computes the next deadline.
func (l *simLoop[M]) runRound() error {
	s := l.s
	select {
	case <-s.wake:
	default:
	}
	if !l.next.IsZero() {
		s.detectStall(l.next)
	}
	retry, err := s.processQueue()
	if err != nil {
		return err
	}
	l.next = time.Time{}
	if wait, timed := s.nextTimeout(retry); timed {
		l.next = s.o.Clock.Now().Add(wait)
	}
	return nil
}

// Ready reports whether all calls have completed, so that ForEach would not block.
func (a *FanOutCalls[T, A]) Ready() bool {
	for i := range a.parts {
		if _, _, ready := a.parts[i].call.Poll(); !ready {
			return false
		}
	}
	return true
}
