package clockcheck

import (
	"fmt"
	"slices"
	"time"
)

const (
	// tolerance is the largest jump, and the largest difference to the other brokers, that is ignored.
	tolerance = time.Minute
	// gracePeriod is how long deletion stays suspended after a jump, and how long a broker waits for its
	// first comparison. It gives NTP or an operator time to undo a step that all brokers have made.
	gracePeriod = 5 * time.Minute
	// minPause is the time between two readings from which the process counts as having been paused.
	minPause = checkInterval + tolerance
	// catchUpPeriod is the time that the node's overdue timers get to run after a pause.
	catchUpPeriod = time.Minute
)

// reading is one sample of the local clocks.
type reading struct {
	elapsed time.Duration // Monotonic time since the monitor was created.
	// origin is the system clock minus elapsed. It changes only if the system clock jumps, or if the
	// monotonic clock stops while the host is suspended.
	origin time.Time
	// advance is the amount by which a test has advanced the broker's clock on purpose.
	advance time.Duration
}

// comparison is the result of asking other brokers for their time. The zero value holds no evidence.
type comparison struct {
	// offsets holds, for each broker that sent its time, the amount by which the local clock is ahead.
	offsets []time.Duration
	alone   bool // No other broker is registered.
	// unsupported is true if a broker responded without its time, as Apache Kafka does.
	unsupported bool
}

// state decides whether the clock is trusted. It is immutable.
//
// Invariant: unless other brokers have shown a disagreement, the clock is trusted at the latest
// gracePeriod after its last jump. A single node therefore always resumes by itself.
type state struct {
	reading
	// settledOrigin is the origin before the jumps of the last gracePeriod, so a jump that is undone
	// leaves no trace.
	settledOrigin time.Time
	jumpedAt      time.Duration // Value of elapsed at the last jump, or at the start.
	// compared is true if a comparison has succeeded since jumpedAt. offset is its result.
	compared bool
	offset   time.Duration
	// resumedAt is the value of elapsed at the first reading after the last pause, or 0.
	resumedAt time.Duration
}

func newState(r reading) state {
	return state{reading: r, settledOrigin: r.origin, jumpedAt: r.elapsed}
}

// hasMoved reports whether the clock has jumped or was advanced between s and r.
func (s state) hasMoved(r reading) bool {
	return r.origin.Sub(s.origin).Abs() > tolerance || r.advance-s.advance > tolerance
}

// next returns the state after reading r and a comparison that started after it.
func (s state) next(r reading, c comparison) state {
	if r.origin.Sub(s.origin).Abs() > tolerance {
		s.jumpedAt = r.elapsed
		s.compared = false
		s.offset = 0
	}
	if r.elapsed-s.elapsed > minPause {
		s.resumedAt = r.elapsed
	}
	s.reading = r
	if s.jump() == 0 || s.isPastGracePeriod() {
		s.settledOrigin = r.origin
	}
	switch {
	case len(c.offsets) > 0:
		// The reference is the median of all clocks. Of two middle clocks it is the earlier, so that one
		// of two brokers continues, and it is the one that deletes less.
		offsets := slices.Sorted(slices.Values(append([]time.Duration{0}, c.offsets...)))
		s.offset = offsets[len(offsets)/2]
		s.compared = true
	case c.alone:
		s.offset = 0
		s.compared = true
	case c.unsupported:
		s.compared = true
	}
	return s
}

// jump returns the sum of the recent jumps, or 0 if it is within the tolerance.
func (s state) jump() time.Duration {
	if jump := s.origin.Sub(s.settledOrigin); jump.Abs() > tolerance {
		return jump
	}
	return 0
}

func (s state) isPastGracePeriod() bool { return s.elapsed-s.jumpedAt >= gracePeriod }

// fault describes the evidence against the clock, or returns "" if there is none.
func (s state) fault() string {
	switch {
	case s.offset > tolerance:
		return fmt.Sprintf("is %v ahead of the other nodes", s.offset.Round(time.Second))
	case s.offset < -tolerance:
		return fmt.Sprintf("is %v behind the other nodes", s.offset.Abs().Round(time.Second))
	case s.jump() != 0:
		return fmt.Sprintf("has jumped by %v", s.jump().Round(time.Second))
	}
	return ""
}

// reportedFault is like fault, but returns "" for a forward jump of a single node. That is how the sleep of a
// laptop or a virtual machine appears, and no other clock could tell it from a wrong step.
func (s state) reportedFault(isSingleNode bool) string {
	if isSingleNode && s.jump() > 0 {
		return ""
	}
	return s.fault()
}

func (s state) isTrusted() bool { return s.fault() == "" && (s.compared || s.isPastGracePeriod()) }

// wasRecentlyPaused reports whether a pause has ended within catchUpPeriod.
func (s state) wasRecentlyPaused() bool {
	return s.resumedAt > 0 && s.elapsed-s.resumedAt < catchUpPeriod
}
