package sim

import (
	"errors"
	"math/rand/v2"
	"time"
)

// network carries messages between nodes. Each takes its own time, so later ones may come first; now and then one comes
// twice, or its connection breaks.
type network struct {
	*world
	nodes map[int32]node
	cut   map[way][]func() // a way that is cut: what waits for its end, as TCP does
	// fates decide what becomes of the messages of one way, so that nothing depends on the order in which a node answers
	// several others: Go's maps have none.
	fates map[way]*rand.Rand
	seed  uint64
	// lossy is how many messages in a thousand are lost.
	lossy int
	// slow is how much longer messages take at most.
	slow time.Duration
}

// node is what listens at an address.
type node interface {
	// life is the process that runs; nil: none does.
	life() *process
	// serve answers a request, now or later.
	serve(request any, reply func(answer any))
}

// way is one direction between two nodes.
type way struct{ from, to int32 }

var (
	errRefused = errors.New("connection refused")
	errReset   = errors.New("connection reset")
	errTimeout = errors.New("timed out")
)

// ask sends a request and brings back the answer. done is called once, by the process that asked.
func (n *network) ask(from *process, to int32, request any, timeout time.Duration, done func(answer any, err error)) {
	over := false
	finish := func(answer any, err error) {
		if !over {
			over = true
			if answer == nil && err == nil {
				err = errNotActive
			}
			from.do(func() { done(answer, err) })
		}
	}
	n.after(timeout, func() { finish(nil, errTimeout) })
	reset := func() {
		n.after(n.fate(way{to, from.id}).between(time.Millisecond, time.Second), func() { finish(nil, errReset) })
	}
	n.carry(way{from.id, to}, func() {
		there := n.nodes[to]
		if there.life() == nil {
			n.carry(way{to, from.id}, func() { finish(nil, errRefused) }, reset)
			return
		}
		there.life().do(func() {
			there.serve(request, func(answer any) {
				n.carry(way{to, from.id}, func() { finish(answer, nil) }, reset)
			})
		})
	}, reset)
}

// carry brings one message over; lost is told when it never arrives, but not while the way is cut.
func (n *network) carry(on way, arrive, lost func()) {
	fate := n.fate(on)
	if waiting, cut := n.cut[on]; cut {
		if fate.happens(500) {
			n.cut[on] = append(waiting, arrive)
		}
		return
	}
	if fate.happens(n.lossy) {
		lost()
		return
	}
	if fate.happens(5) { // sent again by a sender that was not sure
		late := 200 * time.Millisecond
		if fate.happens(300) {
			late = 10 * time.Second
		}
		n.after(n.delay(fate)+fate.between(0, late), arrive)
	}
	n.after(n.delay(fate), arrive)
}

func (n *network) fate(on way) chance {
	r := n.fates[on]
	if r == nil {
		r = rand.New(rand.NewPCG(n.seed, uint64(on.from)<<32|uint64(on.to))) //nolint:gosec // the same again is the point
		n.fates[on] = r
	}
	return chance{r}
}

func (n *network) delay(fate chance) time.Duration {
	d := fate.between(50*time.Microsecond, time.Millisecond)
	if fate.happens(10) {
		d += fate.between(0, 300*time.Millisecond)
	}
	if n.slow > 0 {
		d += fate.between(0, n.slow)
	}
	return d
}

// sever cuts a way.
func (n *network) sever(w way) {
	if _, cut := n.cut[w]; !cut {
		n.cut[w] = nil
	}
}

// heal mends a way: what was sent again and again meanwhile arrives.
func (n *network) heal(w way) {
	waiting := n.cut[w]
	delete(n.cut, w)
	for _, arrive := range waiting {
		n.after(n.delay(n.fate(w)), arrive)
	}
}
