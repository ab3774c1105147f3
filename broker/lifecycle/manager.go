package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/controller"
	"minikafka/internal/clock"
	"minikafka/metadata"
)

// Controller gives access to the active controller and to the broker's copy of the metadata.
type Controller interface {
	Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error)
	Image() *metadata.Image
}

// Options configures a Manager. All fields are required.
type Options struct {
	Controller Controller
	// Standalone means that the only controller runs in this process. It needs no periodic
	// heartbeats, and its errors are returned instead of waiting for a retry.
	Standalone        bool
	HeartbeatInterval time.Duration // broker.heartbeat.interval.ms
	SessionTimeout    time.Duration // broker.session.timeout.ms
	// CordonDirs applies cordoned.log.dirs and returns the IDs of the cordoned log directories.
	CordonDirs func() [][16]byte
	// OnRegistered is called with the broker epoch after each successful registration.
	OnRegistered func(epoch int64)
	// Fatal is called if another process registers with this broker's node ID.
	Fatal  func(error)
	Clock  clock.Clock
	Logger *slog.Logger
}

// Manager drives a Machine: its goroutine sends registration and heartbeat requests when they are
// due. It is safe for concurrent use.
type Manager struct {
	opts   Options
	clock  clock.Clock
	cancel context.CancelFunc
	ended  chan struct{}

	mu      sync.Mutex
	machine *Machine
	lease   lease
	changed chan struct{} // Closed and replaced whenever machine changes.
	err     error         // Error of the most recent request.
}

// New returns a Manager that immediately starts registering the broker. Call Shutdown to stop it.
func New(registration kmsg.BrokerRegistrationRequest, opts Options) *Manager {
	interval := opts.HeartbeatInterval
	// The session timeout is a controller config. A broker with a long heartbeat interval may not
	// have it set to match, and without this lower bound its lease would never be valid.
	session := max(opts.SessionTimeout, 2*interval)
	if opts.Standalone {
		interval = math.MaxInt64
	}
	ctx, cancel := context.WithCancel(context.Background())
	l := &Manager{
		opts: opts, clock: clock.Steady(opts.Clock), cancel: cancel, ended: make(chan struct{}),
		machine: NewMachine(registration, interval), lease: lease{session: session}, changed: make(chan struct{}),
	}
	l.machine.Cordoned(opts.CordonDirs())
	go l.run(ctx)
	return l
}

// Done returns a channel that is closed when the manager has stopped sending requests.
func (l *Manager) Done() <-chan struct{} { return l.ended }

// SetOfflineDirs reports the IDs of all failed log directories to the controller.
func (l *Manager) SetOfflineDirs(dirs []metadata.UUID) {
	l.change(func(m *Machine) { m.Offline(dirs) })
}

// RefreshCordonedDirs calls Options.CordonDirs and reports the result to the controller.
func (l *Manager) RefreshCordonedDirs() {
	l.change(func(m *Machine) { m.Cordoned(l.opts.CordonDirs()) })
}

// run sends requests until the broker may stop.
func (l *Manager) run(stop context.Context) {
	defer close(l.ended)
	timer := l.clock.NewTimer(0)
	defer timer.Stop()
	for {
		l.mu.Lock()
		state, due, changed := l.machine.State(), l.machine.Due(), l.changed
		l.mu.Unlock()
		if state == BrokerShuttingDown {
			return
		}
		if wait := due.Sub(l.clock.Now()); wait > 0 {
			timer.Reset(wait)
			select {
			case <-timer.C():
			case <-changed:
			case <-stop.Done():
				return
			}
			continue
		}
		l.mu.Lock()
		req := l.machine.Next()
		l.mu.Unlock()
		asked := l.clock.Now()
		resp, err := l.opts.Controller.Request(stop, req)
		if r, ok := resp.(*kmsg.BrokerRegistrationResponse); ok && err == nil && r.ErrorCode == 0 {
			l.opts.OnRegistered(r.BrokerEpoch)
		}
		l.change(func(m *Machine) {
			if l.err = m.Answer(l.clock.Now(), resp, err); l.err == nil {
				l.lease.answered(renewal{asked, controller.Applied(resp)}, l.opts.Controller.Image().Offset)
			}
		})
		if stop.Err() != nil {
			return
		}
	}
}

// change changes the machine, and has everybody look at it.
func (l *Manager) change(f func(*Machine)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(l.machine)
	close(l.changed)
	l.changed = make(chan struct{})
}

// await returns when the broker has reached a point of its life.
func (l *Manager) await(ctx context.Context, reached func(*Machine) bool) error {
	for {
		l.mu.Lock()
		done, err, changed := reached(l.machine), l.err, l.changed
		l.mu.Unlock()
		switch {
		case done:
			return nil
		case l.opts.Standalone && err != nil:
			return err
		}
		select {
		case <-changed:
		case <-l.ended: // perhaps because it has reached that point
			l.mu.Lock()
			defer l.mu.Unlock()
			if reached(l.machine) {
				return nil
			}
			return errors.New("the broker stops")
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		}
	}
}

// cutOff says whether the controller may have fenced this broker without its knowledge.
func (l *Manager) MayBeFenced() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.opts.Standalone && !l.lease.holds(l.clock.Now(), l.opts.Controller.Image().Offset)
}

// epoch is the broker's epoch; -1 before it is registered.
func (l *Manager) Epoch() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.machine.Epoch()
}

// state is where the broker stands, and whether an operator has taken it out of the cluster.
func (l *Manager) State() (s BrokerState, unregistered bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.machine.State(), l.machine.Unregistered()
}

// registrationTimeout is Kafka's initial.broker.registration.timeout.ms.
const registrationTimeout = time.Minute

// register makes the broker known; its partitions have no leader from then on.
func (l *Manager) AwaitRegistration(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, registrationTimeout)
	defer cancel()
	if err := l.await(ctx, func(m *Machine) bool { return m.Epoch() >= 0 }); err != nil {
		return fmt.Errorf("registering the broker: %w", err)
	}
	return nil
}

// serve asks for the broker's partitions, and returns when it may serve.
func (l *Manager) Unfence(ctx context.Context) error {
	l.change((*Machine).Ready)
	if err := l.await(ctx, (*Machine).Serves); err != nil {
		return fmt.Errorf("unfencing the broker: %w", err)
	}
	return nil
}

// leave gives the leaderships to others, and returns when the broker may stop.
func (l *Manager) Shutdown(ctx context.Context) error {
	l.change((*Machine).Stop)
	err := l.await(ctx, func(m *Machine) bool { return m.State() == BrokerShuttingDown })
	l.cancel()
	<-l.ended
	if l.machine.Abandoned() {
		l.opts.Logger.Warn("no controller answers: the broker stops without giving up its leaderships")
	}
	if err != nil {
		return fmt.Errorf("giving up leaderships: %w", err)
	}
	return nil
}

// errReplaced: two processes must not lead under one id.
var errReplaced = errors.New("another process has registered with this node.id")

// published is a metadata.Subscriber.
func (l *Manager) Apply(image *metadata.Image, _ *metadata.Delta) {
	l.change(func(m *Machine) {
		before := m.Unregistered()
		m.Published(image)
		if m.Replaced() {
			l.opts.Fatal(errReplaced)
		}
		if m.Unregistered() && !before {
			l.opts.Logger.Warn("this broker was unregistered: it is no part of the cluster until it is started again")
		}
	})
}
