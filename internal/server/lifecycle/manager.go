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
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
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
	done   chan struct{}

	mu      sync.Mutex
	machine *Machine
	lease   lease
	changed chan struct{} // Closed and replaced whenever machine changes.
	err     error         // Error of the most recent request.
	// sent counts the requests. acknowledged is the number of the last successful one, and
	// acknowledgedOffset the leaseRenewal.offset of its response.
	sent, acknowledged, acknowledgedOffset int64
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
	mgr := &Manager{
		opts: opts, clock: clock.WithoutOffset(opts.Clock), cancel: cancel, done: make(chan struct{}),
		machine: NewMachine(registration, interval), lease: lease{session: session}, changed: make(chan struct{}),
	}
	mgr.machine.SetCordonedDirs(opts.CordonDirs())
	go mgr.run(ctx)
	return mgr
}

// Done returns a channel that is closed when the manager has stopped sending requests.
func (mgr *Manager) Done() <-chan struct{} { return mgr.done }

// SetOfflineDirs reports the IDs of all failed log directories to the controller.
func (mgr *Manager) SetOfflineDirs(dirs []metadata.UUID) {
	mgr.updateMachine(func(m *Machine) { m.SetOfflineDirs(dirs) })
}

// SetMetadataStalled calls Machine.SetMetadataStalled.
func (mgr *Manager) SetMetadataStalled(blocked, stalled bool) {
	mgr.updateMachine(func(m *Machine) { m.SetMetadataStalled(blocked, stalled) })
}

// ExchangeSyncLatency calls Machine.ExchangeSyncLatency.
func (mgr *Manager) ExchangeSyncLatency(latency time.Duration) (peers time.Duration) {
	mgr.updateMachine(func(m *Machine) {
		peers = m.ExchangeSyncLatency(latency)
		// A standalone broker sends no periodic heartbeats, so both latencies would become stale.
		if mgr.opts.Standalone && mgr.hasOtherBroker() {
			m.dirty = true
		}
	})
	return peers
}

func (mgr *Manager) hasOtherBroker() bool {
	for b := range mgr.opts.Controller.Image().Brokers() {
		if b.ID != mgr.machine.registration.BrokerID {
			return true
		}
	}
	return false
}

// MetadataStalled reports whether the metadata directory is stalled and the broker is known to be fenced,
// so that other brokers have newer metadata. If they have the same fault, the broker is not fenced.
func (mgr *Manager) MetadataStalled() bool {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	return mgr.machine.metadataStalled && mgr.machine.fenced
}

// IsFenced reports whether the broker is known to be fenced.
func (mgr *Manager) IsFenced() bool {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	return mgr.machine.fenced
}

// SetFenced records that the broker is fenced, until a heartbeat response shows otherwise.
func (mgr *Manager) SetFenced() { mgr.updateMachine(func(m *Machine) { m.fenced = true }) }

// SetReport sets the report that heartbeats carry to the controller.
func (mgr *Manager) SetReport(r metadata.ReplicaReport) {
	mgr.updateMachine(func(m *Machine) {
		m.SetReport(r)
		// The controller acts on reported logs only in a heartbeat, and a config change can make a comparison due
		// without changing the report. A standalone broker sends no periodic heartbeats.
		if mgr.opts.Standalone && len(r.Logs) > 0 {
			m.dirty = true
		}
	})
}

// ControllerIgnoresLogs reports whether no comparison of the replicas' logs can come: the active controller starts
// none, and the broker's image would show one that a previous controller has started. An Apache Kafka controller
// reports no offset, so there the image is only known to be that of an unfenced broker.
func (mgr *Manager) ControllerIgnoresLogs() bool {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	return mgr.machine.ControllerIgnoresLogs() && mgr.opts.Controller.Image().Offset >= mgr.acknowledgedOffset
}

// IsBehindController reports whether the controller has applied metadata that this broker has not,
// according to an acknowledged heartbeat. It is false under an Apache Kafka controller.
func (mgr *Manager) IsBehindController() bool {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	mgr.lease.applyPendingRenewal(mgr.opts.Controller.Image().Offset)
	return mgr.lease.pending != nil
}

// RefreshCordonedDirs calls Options.CordonDirs and reports the result to the controller.
func (mgr *Manager) RefreshCordonedDirs() {
	mgr.updateMachine(func(m *Machine) { m.SetCordonedDirs(mgr.opts.CordonDirs()) })
}

// cordonTimeout limits AwaitCordonedDirs, which normally needs only one heartbeat.
const cordonTimeout = 2 * time.Second

// AwaitCordonedDirs blocks until the broker's registration in its image has the cordoned log directories
// of the last RefreshCordonedDirs, for at most cordonTimeout. After that, later heartbeats report them.
//
// It logs a failure instead of returning it: the config change is committed, so its request has succeeded.
func (mgr *Manager) AwaitCordonedDirs(ctx context.Context) {
	waitCtx, cancel := context.WithTimeout(ctx, cordonTimeout)
	defer cancel()
	// Apply triggers a check after each change of the image.
	err := mgr.awaitCondition(waitCtx, func(m *Machine) bool { return !m.isCordonPending(mgr.opts.Controller.Image()) })
	if err != nil && ctx.Err() == nil {
		mgr.opts.Logger.Warn("failed to confirm that the controller has recorded cordoned.log.dirs; "+
			"replica placement may use the previous value until minikafka cluster info shows the new one",
			"timeout", cordonTimeout, "error", err)
	}
}

// run sends requests until the state is BrokerShuttingDown or ctx is canceled.
func (mgr *Manager) run(ctx context.Context) {
	defer close(mgr.done)
	timer := mgr.clock.NewTimer(0)
	defer timer.Stop()
	for {
		mgr.mu.Lock()
		state := mgr.machine.State()
		due := mgr.machine.NextRequestTime()
		changed := mgr.changed
		mgr.mu.Unlock()
		if state == BrokerShuttingDown {
			return
		}
		if wait := due.Sub(mgr.clock.Now()); wait > 0 {
			timer.Reset(wait)
			select {
			case <-timer.C():
			case <-changed:
			case <-ctx.Done():
				return
			}
			continue
		}
		mgr.mu.Lock()
		req := mgr.machine.NextRequest()
		mgr.sent++
		mgr.mu.Unlock()
		sentAt := mgr.clock.Now()
		resp, err := mgr.opts.Controller.Request(ctx, req)
		if r, ok := resp.(*kmsg.BrokerRegistrationResponse); ok && err == nil && r.ErrorCode == 0 {
			mgr.opts.OnRegistered(r.BrokerEpoch)
		}
		mgr.updateMachine(func(m *Machine) {
			mgr.err = m.HandleResponse(mgr.clock.Now(), resp, err)
			if mgr.err == nil {
				mgr.acknowledged = mgr.sent
				mgr.acknowledgedOffset = controller.AppliedOffset(resp)
				mgr.lease.addRenewal(leaseRenewal{sentAt, mgr.acknowledgedOffset}, mgr.opts.Controller.Image().Offset)
			}
		})
		if ctx.Err() != nil {
			return
		}
	}
}

// updateMachine calls f with the lock held and wakes all goroutines waiting for a state change.
func (mgr *Manager) updateMachine(f func(*Machine)) {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	f(mgr.machine)
	close(mgr.changed)
	mgr.changed = make(chan struct{})
}

// awaitCondition blocks until reached returns true, the manager stops or ctx is done.
func (mgr *Manager) awaitCondition(ctx context.Context, reached func(*Machine) bool) error {
	for {
		mgr.mu.Lock()
		done := reached(mgr.machine)
		err := mgr.err
		changed := mgr.changed
		mgr.mu.Unlock()
		switch {
		case done:
			return nil
		case mgr.opts.Standalone && err != nil:
			return err
		}
		select {
		case <-changed:
		case <-mgr.done: // The manager has stopped; check the condition one last time.
			mgr.mu.Lock()
			defer mgr.mu.Unlock()
			if reached(mgr.machine) {
				return nil
			}
			return errors.New("broker is shutting down")
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		}
	}
}

// MayBeFenced reports whether the lease is invalid, so that the controller may have fenced this
// broker without the broker knowing.
func (mgr *Manager) MayBeFenced() bool {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	return !mgr.opts.Standalone && !mgr.lease.valid(mgr.clock.Now(), mgr.opts.Controller.Image().Offset)
}

// minHeartbeatGrace is the minimum time by which a heartbeat must be late to count as missed.
const minHeartbeatGrace = time.Second

// metadataPollInterval is how often ConfirmMetadata checks the image. Subscribers do not see control
// records.
const metadataPollInterval = 5 * time.Millisecond

// ConfirmMetadata reports whether the broker's image includes every change that the controller had
// applied when the call began, like raft's ReadIndex. The lease cannot show this, because the controller
// also moves leadership without fencing. An Apache Kafka controller reports no offset, so there it shows
// only that the controller is reachable.
//
// It sends a heartbeat, which concurrent calls share, and blocks for at most about 1.5 heartbeat
// intervals. It returns false immediately if the broker has already missed a heartbeat.
func (mgr *Manager) ConfirmMetadata() bool {
	if mgr.opts.Standalone {
		return true
	}
	interval := mgr.opts.HeartbeatInterval
	timeout := interval + max(interval/2, minHeartbeatGrace)
	var request int64
	mgr.updateMachine(func(m *Machine) {
		if mgr.lease.renewedWithin(timeout, mgr.clock.Now(), mgr.opts.Controller.Image().Offset) {
			request = mgr.sent + 1
			m.dirty = true
		}
	})
	if request == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	var offset int64
	err := mgr.awaitCondition(ctx, func(*Machine) bool {
		offset = mgr.acknowledgedOffset
		return mgr.acknowledged >= request
	})
	for ; err == nil && mgr.opts.Controller.Image().Offset < offset; err = ctx.Err() {
		time.Sleep(metadataPollInterval)
	}
	return err == nil
}

// Epoch returns the broker epoch, or -1 before registration.
func (mgr *Manager) Epoch() int64 {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	return mgr.machine.Epoch()
}

// State returns the lifecycle state, and whether an operator has unregistered the broker.
func (mgr *Manager) State() (s BrokerState, unregistered bool) {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	return mgr.machine.State(), mgr.machine.Unregistered()
}

// registrationLogDelay is how long a registration may be pending before it is logged.
const registrationLogDelay = 3 * time.Second

// AwaitRegistration blocks until the broker is registered, for at most timeout. The broker is then
// fenced and leads no partitions.
func (mgr *Manager) AwaitRegistration(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	logTimer := time.AfterFunc(registrationLogDelay, func() {
		mgr.opts.Logger.Info("waiting for the controller to register this broker; "+
			"after an address change or a crash this can take broker.session.timeout.ms, and it fails while another process uses this node.id",
			"timeout", timeout)
	})
	defer logTimer.Stop()
	if err := mgr.awaitCondition(ctx, func(m *Machine) bool { return m.Epoch() >= 0 }); err != nil {
		return fmt.Errorf("failed to register broker: %w", err)
	}
	return nil
}

// Unfence asks the controller to unfence the broker and blocks until it has done so.
func (mgr *Manager) Unfence(ctx context.Context) error {
	mgr.updateMachine((*Machine).SetReadyToUnfence)
	if err := mgr.awaitCondition(ctx, (*Machine).IsUnfenced); err != nil {
		return fmt.Errorf("failed to unfence broker: %w", err)
	}
	return nil
}

// Stop stops sending heartbeats without a controlled shutdown.
func (mgr *Manager) Stop() {
	mgr.cancel()
	<-mgr.done
}

// Shutdown performs a controlled shutdown, which moves partition leaderships to other brokers. It
// stops the manager even if it returns an error.
func (mgr *Manager) Shutdown(ctx context.Context) error {
	mgr.updateMachine((*Machine).BeginControlledShutdown)
	err := mgr.awaitCondition(ctx, func(m *Machine) bool { return m.State() == BrokerShuttingDown })
	mgr.Stop()
	if mgr.machine.ControlledShutdownAborted() {
		mgr.opts.Logger.Warn("controller unreachable; stopping without controlled shutdown")
	}
	if err != nil {
		return fmt.Errorf("controlled shutdown failed: %w", err)
	}
	return nil
}

// errReplaced is fatal because two processes must not lead partitions under the same node ID.
var errReplaced = errors.New("another process has registered with this node.id")

// Apply is a metadata.Subscriber. It detects that the broker was unfenced, unregistered or
// replaced.
func (mgr *Manager) Apply(image *metadata.Image, _ *metadata.Delta) {
	mgr.updateMachine(func(m *Machine) {
		wasUnregistered := m.Unregistered()
		m.ApplyImage(image)
		if m.Replaced() {
			mgr.opts.Fatal(errReplaced)
		}
		if m.Unregistered() && !wasUnregistered {
			mgr.opts.Logger.Warn("broker was unregistered; restart it to rejoin the cluster")
		}
	})
}
