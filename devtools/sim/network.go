package sim

import (
	"errors"
	"math/rand/v2"
	"time"
)

// network delivers messages between nodes. Messages are delayed independently, so they can be
// reordered. Some are duplicated or lost with a connection reset.
type network struct {
	*scheduler
	nodes map[int32]node
	// blocked maps each blocked link to the messages that are delivered once it is restored, as TCP
	// retransmission would do.
	blocked map[link][]func()
	// linkRNGs has one random source per link, so that a run does not depend on the order in which
	// a node responds to different peers. That order can come from map iteration.
	linkRNGs map[link]*rand.Rand
	seed     uint64
	// lossPerMille is the number of messages lost per thousand.
	lossPerMille int
	// maxExtraLatency bounds the additional delay of each message.
	maxExtraLatency time.Duration
	// connections maps each link with an established connection to the processes at its ends.
	connections map[link]connection
	// withoutDNS is the process that cannot resolve host names, or nil.
	withoutDNS *process
}

func newNetwork(w *scheduler, nodes map[int32]node, seed uint64) *network {
	return &network{
		scheduler: w, nodes: nodes, blocked: map[link][]func(){}, connections: map[link]connection{},
		linkRNGs: map[link]*rand.Rand{}, seed: seed, lossPerMille: 1,
	}
}

// connection is valid until one of its processes exits or a message is lost.
type connection struct{ from, to *process }

// node is a broker or controller attached to the network.
type node interface {
	// currentProcess returns the running process, or nil if the node is down.
	currentProcess() *process
	// serve handles a request. It may call reply immediately or in a later event.
	serve(request any, reply func(response any))
}

// link is a one-way connection between two nodes.
type link struct{ from, to int32 }

var (
	errConnRefused = errors.New("connection refused")
	errConnReset   = errors.New("connection reset")
	errNoSuchHost  = errors.New("no such host")
	errTimeout     = errors.New("timed out")
)

// sendRequest sends a request and calls done once, in the sending process, with the response or an
// error.
func (n *network) sendRequest(
	from *process, to int32, request any, timeout time.Duration, done func(response any, err error),
) {
	finished := false
	finish := func(response any, err error) {
		if !finished {
			finished = true
			if response == nil && err == nil {
				err = errNoActiveController
			}
			from.execute(func() { done(response, err) })
		}
	}
	n.after(timeout, func() { finish(nil, errTimeout) })
	if !n.connect(from, to) {
		n.after(time.Millisecond, func() { finish(nil, errNoSuchHost) })
		return
	}
	reset := func() {
		delete(n.connections, link{from.id, to})
		n.after(n.linkRNG(link{to, from.id}).randomDuration(time.Millisecond, time.Second), func() {
			finish(nil, errConnReset)
		})
	}
	n.transmit(link{from.id, to}, func() {
		target := n.nodes[to]
		if target.currentProcess() == nil {
			n.transmit(link{to, from.id}, func() { finish(nil, errConnRefused) }, reset)
			return
		}
		target.currentProcess().execute(func() {
			target.serve(request, func(response any) {
				n.transmit(link{to, from.id}, func() { finish(response, nil) }, reset)
			})
		})
	}, reset)
}

// connect reports whether a process has a connection to a node or can resolve its name to open one.
// Real nodes also try the last known address, so this models a node that has none.
func (n *network) connect(from *process, to int32) bool {
	l := link{from.id, to}
	c := connection{from, n.nodes[to].currentProcess()}
	if from == n.withoutDNS {
		return c.to != nil && n.connections[l] == c
	}
	n.connections[l] = c
	return true
}

// transmit sends one message. It calls lost if the message is dropped, except on a blocked link,
// which drops or holds messages silently.
func (n *network) transmit(l link, deliver, lost func()) {
	random := n.linkRNG(l)
	if waiting, blocked := n.blocked[l]; blocked {
		if random.chancePerMille(500) {
			n.blocked[l] = append(waiting, deliver)
		}
		return
	}
	if random.chancePerMille(n.lossPerMille) {
		lost()
		return
	}
	if random.chancePerMille(5) { // Duplicate the message, as a retrying sender would.
		delay := 200 * time.Millisecond
		if random.chancePerMille(300) {
			delay = 10 * time.Second
		}
		n.after(n.messageLatency(random)+random.randomDuration(0, delay), deliver)
	}
	n.after(n.messageLatency(random), deliver)
}

func (n *network) linkRNG(l link) rng {
	r := n.linkRNGs[l]
	if r == nil {
		r = rand.New(rand.NewPCG(n.seed, uint64(l.from)<<32|uint64(l.to))) //nolint:gosec // must be deterministic
		n.linkRNGs[l] = r
	}
	return rng{r}
}

func (n *network) messageLatency(random rng) time.Duration {
	d := random.randomDuration(50*time.Microsecond, time.Millisecond)
	if random.chancePerMille(10) {
		d += random.randomDuration(0, 300*time.Millisecond)
	}
	if n.maxExtraLatency > 0 {
		d += random.randomDuration(0, n.maxExtraLatency)
	}
	return d
}

// blockLink stops delivery on a link.
func (n *network) blockLink(l link) {
	if _, blocked := n.blocked[l]; !blocked {
		n.blocked[l] = nil
	}
}

// unblockLink restores a link and delivers the messages held while it was blocked.
func (n *network) unblockLink(l link) {
	waiting := n.blocked[l]
	delete(n.blocked, l)
	for _, deliver := range waiting {
		n.after(n.messageLatency(n.linkRNG(l)), deliver)
	}
}
