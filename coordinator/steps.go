package coordinator

import "time"

// Steps do, one at a time and when they want, what the goroutines of shards do. So many brokers run on one goroutine, in an
// order that one seed decides (devtools/sim).
type Steps interface {
	// Started is given the loop of a new shard.
	Started(Loop)
	// Beside calls what ends an old shard, now or later.
	Beside(stop func())
}

// Loop is a shard's loop without its goroutine.
type Loop interface {
	// Log is what the shard stands on.
	Log() Log
	// Loaded says that the shard has its machine, and takes requests.
	Loaded() bool
	// Due says that Step has something to do. If not, next is when it will have without any news; zero: never.
	Due() (now bool, next time.Time)
	// Step loads the log, or has one round. It is false when the shard has ended. A panic is not caught: it is a bug to be seen.
	Step() bool
}

// loop keeps between two steps what Shard.run keeps in its variables.
type loop[M Machine] struct {
	s       *Shard[M]
	unwatch func()
	loaded  bool
	failed  bool      // it sleeps until next, whatever the news
	next    time.Time // of its timer; zero: it has none
}

func newLoop[M Machine](s *Shard[M], loaded bool) *loop[M] {
	return &loop[M]{s: s, unwatch: s.o.Log.Watch(s.wake), loaded: loaded, next: s.o.Clock.Now()}
}

func (l *loop[M]) Log() Log     { return l.s.o.Log }
func (l *loop[M]) Loaded() bool { return l.loaded }

func (l *loop[M]) Due() (now bool, next time.Time) {
	return l.s.stopped() || !l.failed && len(l.s.wake) > 0 || due(l.next, l.s.o.Clock.Now()), l.next
}

func (l *loop[M]) Step() bool {
	s := l.s
	if s.stopped() {
		s.refuse(ErrNotCoordinator)
		l.unwatch()
		l.loaded = false
		return false
	}
	var err error
	switch {
	case l.failed:
		l.failed = false
		s.setState(ErrLoading)
	case !l.loaded:
		err = s.load()
		l.loaded = err == nil
	default:
		err = l.turn()
	}
	if err != nil {
		s.fail(err)
		l.loaded, l.failed, l.next = false, true, s.o.Clock.Now().Add(retryDelay)
	}
	return true
}

// turn is the end of Shard.idle, a round, and the beginning of the next idle.
func (l *loop[M]) turn() error {
	s := l.s
	select {
	case <-s.wake:
	default:
	}
	if !l.next.IsZero() {
		s.notice(l.next)
	}
	retry, err := s.turn()
	if err != nil {
		return err
	}
	l.next = time.Time{}
	if wait, timed := s.untilDue(retry); timed {
		l.next = s.o.Clock.Now().Add(wait)
	}
	return nil
}

// Ready says that Each would not wait.
func (a *Asked[T, A]) Ready() bool {
	for i := range a.parts {
		if _, _, ready := a.parts[i].call.Ready(); !ready {
			return false
		}
	}
	return true
}
