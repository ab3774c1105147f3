package sim

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
	"time"

	"minikafka/internal/clock"
	"minikafka/internal/vfs"
)

// world is time and chance. Everything that happens is an event of it, one after the other.
type world struct {
	chance
	now    time.Duration // since the story began
	events events
	order  int    // of the events of one moment
	steps  int    // events that happened
	digest uint64 // of when they did: the same again for the same seed

	trace  [traceLines]string
	traced int
	failed error // the first promise that was broken
}

// traceLines is how much of its past a story that fails can tell.
const traceLines = 60

type event struct {
	at    time.Duration
	order int
	do    func()
}

type events []event

func (e events) Len() int { return len(e) }
func (e events) Less(i, j int) bool {
	return e[i].at < e[j].at || e[i].at == e[j].at && e[i].order < e[j].order
}
func (e events) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e *events) Push(x any)   { *e = append(*e, x.(event)) }
func (e *events) Pop() any {
	last := len(*e) - 1
	x := (*e)[last]
	(*e)[last] = event{}
	*e = (*e)[:last]
	return x
}

// after has something happen in a while.
func (w *world) after(d time.Duration, do func()) {
	w.order++
	heap.Push(&w.events, event{w.now + max(d, 0), w.order, do})
}

// mostPerSecond is four times what happens in a usual story.
const mostPerSecond = 1000

// run lets time go on until an hour, or until a promise is broken.
func (w *world) run(until time.Duration) {
	for w.failed == nil && len(w.events) > 0 && w.events[0].at <= until {
		e := heap.Pop(&w.events).(event)
		w.now = e.at
		w.steps++
		w.digest = (w.digest ^ uint64(e.at)) * 1099511628211 // FNV
		e.do()
		if w.steps > 100_000+mostPerSecond*int(w.now/time.Second) {
			w.fail("%d things have happened in %v: the nodes do nothing but talk", w.steps, w.now)
		}
	}
	w.now = max(w.now, until)
}

// chance is what is drawn by lot.
type chance struct{ random *rand.Rand }

// between is a time.
func (c chance) between(least, most time.Duration) time.Duration {
	return least + time.Duration(c.random.Int64N(int64(most-least)+1))
}

// happens is true so often in a thousand.
func (c chance) happens(perMille int) bool { return c.random.IntN(1000) < perMille }

// tell notes what happened, for the case that the story fails.
func (w *world) tell(format string, args ...any) {
	w.trace[w.traced%traceLines] = fmt.Sprintf("%10.3fs  ", w.now.Seconds()) + fmt.Sprintf(format, args...)
	w.traced++
}

// fail ends the story: a promise is broken.
func (w *world) fail(format string, args ...any) {
	if w.failed == nil {
		w.failed = fmt.Errorf(format, args...)
		w.tell("BROKEN: %v", w.failed)
	}
}

// past are the last lines of the trace.
func (w *world) past() (lines []string) {
	for i := max(0, w.traced-traceLines); i < w.traced; i++ {
		lines = append(lines, w.trace[i%traceLines])
	}
	return lines
}

// machine is where a node's processes run, one after the other: what is left when one ends is its disk.
type machine struct {
	id    int32
	disk  *vfs.Mem
	clock *driftingClock
	// slow is how much longer its disk takes.
	slow time.Duration
}

// crash leaves of the disk what a killed process leaves, or a machine that lost its power.
func (m *machine) crash(w *world, unsynced vfs.Unsynced) {
	m.disk = m.disk.CrashClone(vfs.CrashOptions{Unsynced: unsynced, Seed: w.random.Uint64()})
}

// process is one life of a node.
type process struct {
	*world
	*machine
	ended bool
	// stopped: by SIGSTOP. What happens to it waits.
	stopped bool
	held    []func()
	settle  func() // does what follows from an event, and checks the promises
}

// do has something happen to the process.
func (p *process) do(f func()) {
	switch {
	case p.ended || p.failed != nil:
	case p.stopped:
		p.held = append(p.held, f)
	default:
		f()
		if !p.ended {
			p.settle()
		}
	}
}

// in is do, in a while.
func (p *process) in(d time.Duration, f func()) { p.after(d, func() { p.do(f) }) }

// resume lets a stopped process go on.
func (p *process) resume() {
	p.stopped = false
	for len(p.held) > 0 && !p.stopped {
		f := p.held[0]
		p.held = p.held[1:]
		p.do(f)
	}
}

// driftingClock is a machine's clock: it runs a little faster or slower than others. The process that reads it gets its
// timers as events.
type driftingClock struct {
	w       *world
	set     time.Time     // what it showed
	at      time.Duration // when it was given its rate
	rate    float64
	process *process // that has it now
}

// Now implements clock.Clock.
func (c *driftingClock) Now() time.Time {
	return c.set.Add(time.Duration(float64(c.w.now-c.at) * c.rate))
}

// drift has the clock run at another rate.
func (c *driftingClock) drift(rate float64) { c.set, c.at, c.rate = c.Now(), c.w.now, rate }

// until is how long it takes until the clock shows a time.
func (c *driftingClock) until(t time.Time) time.Duration {
	return time.Duration(float64(t.Sub(c.Now()))/c.rate) + time.Nanosecond
}

// NewTimer implements clock.Clock. It never fires: whoever waits for one is a goroutine, and there is none.
func (c *driftingClock) NewTimer(time.Duration) clock.Timer {
	return &eventTimer{clock: c, f: func() {}}
}

// AfterFunc implements clock.Clock.
func (c *driftingClock) AfterFunc(d time.Duration, f func()) clock.Timer {
	t := &eventTimer{clock: c, f: f}
	t.Reset(d)
	return t
}

type eventTimer struct {
	clock   *driftingClock
	f       func()
	runs    bool
	started int // how often; an event of an earlier start does nothing
}

func (t *eventTimer) C() <-chan time.Time { return nil }

func (t *eventTimer) Stop() bool {
	ran := t.runs
	t.runs = false
	return ran
}

func (t *eventTimer) Reset(d time.Duration) bool {
	ran, start := t.runs, t.started+1
	t.runs, t.started = true, start
	t.clock.process.in(time.Duration(float64(d)/t.clock.rate), func() {
		if t.started == start && t.Stop() {
			t.f()
		}
	})
	return ran
}
