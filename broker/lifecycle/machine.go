package lifecycle

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
)

// BrokerState is where a broker stands in its life under a controller, with Kafka's names.
type BrokerState int8

// The states of a broker's life, in their order.
const (
	BrokerStarting           BrokerState = iota // it registers
	BrokerRecovery                              // registered and fenced: it gets ready
	BrokerRunning                               // unfenced: it serves
	BrokerControlledShutdown                    // its leaderships go to others
	BrokerShuttingDown                          // it may stop
)

// String is Kafka's name of the state.
func (s BrokerState) String() string {
	return [...]string{"STARTING", "RECOVERY", "RUNNING", "PENDING_CONTROLLED_SHUTDOWN", "SHUTTING_DOWN"}[s]
}

// Pauses of a broker between its requests to the controller.
const (
	registerAgain   = 100 * time.Millisecond // a session of its last life may have to end first
	catchUpInterval = 10 * time.Millisecond
	shutdownPause   = 20 * time.Millisecond
	// shutdownAlone is how long a broker that wants to stop asks a controller that does not answer. Where a whole cluster
	// is stopped, the controller may be gone already, and whoever is not done in ten seconds is often killed.
	shutdownAlone = 2 * time.Second
)

// Machine is a broker's half of its life under a controller: it says which request is due, and learns from the
// answers. It is pure; its shell sends the requests, one at a time. The controller's half is in sessions.go.
type Machine struct {
	registration kmsg.BrokerRegistrationRequest
	interval     time.Duration // broker.heartbeat.interval.ms

	state    BrokerState
	epoch    int64 // -1 before it is registered
	caughtUp bool
	ready    bool  // the broker can serve
	stopping bool  // it wants to stop
	offset   int64 // of its published image
	replaced bool  // another process is this broker now
	// alone is since when a broker that wants to stop gets no answer; zero: it gets one.
	alone     time.Time
	abandoned bool
	// unregistered: an operator has taken the broker out of the cluster. As Apache Kafka's, it stays out until it is started anew.
	unregistered bool
	visible      bool // its own image says that it serves
	offline      []metadata.UUID
	cordoned     [][16]byte
	due          time.Time // when the next request is
	news         bool      // the controller has to hear of something that the last request did not say
}

// NewMachine begins with the request by which the broker registers.
func NewMachine(registration kmsg.BrokerRegistrationRequest, interval time.Duration) *Machine {
	return &Machine{registration: registration, interval: interval, epoch: -1, offset: -1}
}

// State is where the broker stands.
func (m *Machine) State() BrokerState { return m.state }

// Epoch is the broker's epoch; -1 before it is registered.
func (m *Machine) Epoch() int64 { return m.epoch }

// CaughtUp says that the controller has seen the broker know its own registration: its image is not an old one.
func (m *Machine) CaughtUp() bool { return m.caughtUp }

// Due is when the next request is to be sent; zero: now.
func (m *Machine) Due() time.Time {
	if m.news {
		return time.Time{}
	}
	return m.due
}

// Ready says that the broker can serve.
func (m *Machine) Ready() { m.ready, m.news = true, true }

// Stop says that it wants to stop.
func (m *Machine) Stop() {
	m.stopping, m.news = true, true
	if m.epoch < 0 || m.unregistered {
		m.state = BrokerShuttingDown // nobody knows of it
	}
}

// Offline says which of its directories are broken.
func (m *Machine) Offline(dirs []metadata.UUID) { m.offline, m.news = dirs, true }

// Cordoned says which of its directories take no new partitions.
func (m *Machine) Cordoned(dirs [][16]byte) { m.cordoned, m.news = dirs, true }

// Replaced says that another process has registered as this broker: two must not lead under one id.
func (m *Machine) Replaced() bool { return m.replaced }

// Abandoned says that the broker stops without leave: no controller took its leaderships.
func (m *Machine) Abandoned() bool { return m.abandoned }

// Unregistered says that the broker was taken out of the cluster while it ran.
func (m *Machine) Unregistered() bool { return m.unregistered }

// Serves says that the broker may serve, and that its clients see it among the others.
func (m *Machine) Serves() bool { return m.state == BrokerRunning && m.visible }

// Published takes the broker's image. One that knows no more of its registration than the id makes it register again, in
// place: a new controller asks so for it.
func (m *Machine) Published(image *metadata.Image) {
	m.offset = image.Offset
	if m.epoch < 0 || image.Offset < m.epoch {
		return
	}
	b := image.Broker(m.registration.BrokerID)
	if b != nil && b.Epoch > m.epoch && b.IncarnationID != m.registration.IncarnationID {
		m.replaced, m.state = true, BrokerShuttingDown
		return
	}
	m.visible = b != nil && !b.Fenced
	switch {
	case b == nil:
		if m.unregistered = true; m.stopping {
			m.state = BrokerShuttingDown
		}
	case len(b.Directories) == 0:
		m.epoch, m.caughtUp, m.state = -1, false, min(m.state, BrokerStarting)
	}
	m.news = m.news || !m.caughtUp
}

// Next is the request that is due now.
func (m *Machine) Next() kmsg.Request {
	m.news = false
	if m.epoch < 0 {
		req := m.registration
		return &req
	}
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	req.Version = 2
	req.BrokerID, req.BrokerEpoch, req.CurrentMetadataOffset = m.registration.BrokerID, m.epoch, m.offset
	req.WantFence, req.WantShutdown = !m.ready && !m.stopping, m.stopping
	for _, d := range m.offline {
		req.OfflineLogDirs = append(req.OfflineLogDirs, d)
	}
	if m.caughtUp {
		req.CordonedLogDirs = append([][16]byte{}, m.cordoned...)
	}
	return req
}

// Answer takes the answer to the last request, or why there is none.
func (m *Machine) Answer(now time.Time, resp kmsg.Response, err error) error {
	if err == nil {
		switch r := resp.(type) {
		case *kmsg.BrokerRegistrationResponse:
			err = m.registered(now, r)
		case *kmsg.BrokerHeartbeatResponse:
			err = m.heard(now, r)
		}
		if err == nil {
			m.alone = time.Time{}
			return nil
		}
	}
	m.due = now.Add(m.interval)
	if m.epoch < 0 || m.stopping {
		m.due = now.Add(min(registerAgain, m.interval))
	}
	if m.stopping {
		m.stopAlone(now)
	}
	return err
}

// stopAlone ends the wait for a controller that is not there.
func (m *Machine) stopAlone(now time.Time) {
	if m.alone.IsZero() {
		m.alone = now
	}
	if now.Sub(m.alone) >= shutdownAlone {
		m.state, m.abandoned = BrokerShuttingDown, true
	}
}

func (m *Machine) registered(now time.Time, r *kmsg.BrokerRegistrationResponse) error {
	if r.ErrorCode != 0 {
		return kerr.ErrorForCode(r.ErrorCode)
	}
	m.epoch, m.due, m.state = r.BrokerEpoch, now, max(m.state, BrokerRecovery)
	return nil
}

func (m *Machine) heard(now time.Time, r *kmsg.BrokerHeartbeatResponse) error {
	if r.ErrorCode != 0 {
		return kerr.ErrorForCode(r.ErrorCode)
	}
	m.caughtUp = m.caughtUp || r.IsCaughtUp
	m.due = now.Add(m.interval)
	switch {
	case r.ShouldShutdown:
		m.state = BrokerShuttingDown
	case m.stopping:
		m.state, m.due = BrokerControlledShutdown, now.Add(min(shutdownPause, m.interval))
	case !r.IsFenced:
		m.state = BrokerRunning
	case m.ready && !m.caughtUp:
		m.due = now.Add(min(catchUpInterval, m.interval))
	}
	return nil
}
