package network

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/controller"
	"minikafka/handlers"
)

// An element of a request takes up to a kilobyte, decoded and answered. Requests with a thousand and more share requestPoolBytes. Some
// answers are large although their requests are small: handlers.Handlers.AnswerMemory knows them, and they share responsePoolBytes. All others
// wait for neither. There is a second budget of each size for what coordinators are asked, as they may have to wait for their disks and for
// other brokers: server.asking and server.listing.
const (
	elementMemory = 1 << 10
	// encodedName is about what a group or transaction takes in an answer if there is nothing to say about it.
	encodedName = 64
	// madeToEncoded is how many times its length on the wire an answer takes while it is made.
	madeToEncoded = 8
	// coordinatorsPatience is how long answers that hold such memory wait for coordinators. It is less than others wait for the memory.
	coordinatorsPatience = 15 * time.Second
	// controllerPatience is how long a large request waits for memory that others have who wait for the controller.
	controllerPatience = 200 * time.Millisecond
)

// largeWork is what a large request has of a budget. nil is of a small one.
type largeWork struct {
	of    *budget
	share share
	// lane keeps half of the processors free. While all are busy, Go looks at the network late, and every small request waits.
	// An answer that takes long lets the others go on: it may be waiting for a disk.
	lane lane
}

// heldMemory is what a request takes until its answer is encoded.
type heldMemory struct {
	named  *largeWork // by what it names; where the answer comes later, only until the handler has returned, unless asked
	asked  bool       // coordinators are asked about what it names: they keep it until they have answered
	answer *largeWork // beyond that
	// encoded is about how long the answer is; of one that may turn out short, a megabyte at most: a client that names a topic again and
	// again gets it once. 0: not long, or not known.
	encoded int
}

type heldMemoryKey struct{}

// buffer is for the answer. One that has to grow takes five times as much until it is large enough.
func (m *heldMemory) buffer() []byte { return buffer(max(m.encoded, smallBuffer))[:0] }

// later is what is kept when the handler has returned without an answer. The rest is given back.
func (m *heldMemory) later() heldMemory {
	kept := *m
	if !m.asked {
		kept.named = nil
		m.named.end()
	}
	*m = heldMemory{}
	return kept
}

func (m *heldMemory) end() {
	m.named.end()
	m.answer.end()
	*m = heldMemory{}
}

// moveTo has all of it counted in another budget from now on.
func (m *heldMemory) moveTo(ctx context.Context, other *budget) error {
	if err := m.named.moveTo(ctx, other); err != nil {
		return err
	}
	return m.answer.moveTo(ctx, other)
}

// newLargeWork waits until there is room for so many bytes.
func newLargeWork(ctx context.Context, of *budget, bytes int, timeout time.Duration) (*largeWork, error) {
	w := &largeWork{of: of}
	return w, of.enlarge(ctx, &w.share, bytes, timeout)
}

// end may come more than once, and for work that is not large.
func (w *largeWork) end() {
	if w != nil {
		w.lane.works() // so it is not taken for slow
		w.lane.leave()
		w.of.giveBack(&w.share)
	}
}

func (w *largeWork) moveTo(ctx context.Context, other *budget) error {
	if w == nil || w.of == other {
		return nil
	}
	next, err := newLargeWork(ctx, other, w.share.bytes, controllerPatience)
	if err != nil {
		return err
	}
	w.end()
	*w = *next
	return nil
}

// patientController counts the memory of requests to the controller apart: while no controller answers, the requests that need none
// are served.
type patientController struct {
	handlers.Controller
	waiting *budget
}

// WrapController returns a controller client that moves a request's memory reservations to a
// separate pool while the request waits for c.
func (g *ListenerGroup) WrapController(c handlers.Controller) handlers.Controller {
	return &patientController{Controller: c, waiting: g.pools[controllerWaitPool]}
}

// Request implements handlers.Controller.
func (p *patientController) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if m, large := ctx.Value(heldMemoryKey{}).(*heldMemory); large {
		if err := m.moveTo(ctx, p.waiting); err != nil {
			return nil, controller.ErrTimedOut
		}
	}
	return p.Controller.Request(ctx, req)
}
