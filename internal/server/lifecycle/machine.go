package lifecycle

import (
	"bytes"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/privatetag"
)

// BrokerState is a broker's lifecycle state, named as in Apache Kafka's BrokerState.
type BrokerState int8

// The lifecycle states, in order.
const (
	BrokerStarting           BrokerState = iota // Registering with the controller.
	BrokerRecovery                              // Registered but still fenced.
	BrokerRunning                               // Unfenced and serving requests.
	BrokerControlledShutdown                    // Waiting for partition leaderships to move.
	BrokerShuttingDown                          // The broker sends no more heartbeats and may exit.
)

// String returns Apache Kafka's name for the state.
func (s BrokerState) String() string {
	return [...]string{"STARTING", "RECOVERY", "RUNNING", "PENDING_CONTROLLED_SHUTDOWN", "SHUTTING_DOWN"}[s]
}

// Intervals between requests to the controller.
const (
	// retryBackoff is the delay before retrying a failed registration or shutdown heartbeat.
	// Registration can fail until the session of the broker's previous incarnation expires.
	retryBackoff              = 100 * time.Millisecond
	catchUpHeartbeatInterval  = 10 * time.Millisecond
	shutdownHeartbeatInterval = 20 * time.Millisecond // The maximum of Machine.shutdownBackoff.
	// shutdownControllerTimeout is how long controlled shutdown retries an unreachable controller.
	// When a whole cluster is stopped, the controller may exit first, and process supervisors often
	// send SIGKILL after ten seconds.
	shutdownControllerTimeout = 2 * time.Second
)

// Machine is the broker side of the registration and heartbeat protocol. It decides which request
// is due and processes the responses. It performs no I/O: the caller sends the requests, one at a
// time. The controller side is in package controller/fsm.
type Machine struct {
	registration kmsg.BrokerRegistrationRequest
	interval     time.Duration // broker.heartbeat.interval.ms

	state    BrokerState
	epoch    int64 // Broker epoch; -1 until registered.
	caughtUp bool
	ready    bool  // The broker is ready to be unfenced.
	stopping bool  // Controlled shutdown was requested.
	offset   int64 // Offset of the last published metadata image.
	replaced bool  // Another process has registered with this broker's ID.
	// unreachableSince is when requests started to fail during controlled shutdown. It is zero
	// after a successful request.
	unreachableSince time.Time
	shutdownAborted  bool
	// shutdownBackoff is the delay before the next heartbeat of a controlled shutdown. It starts at zero,
	// because the controller can approve as soon as the other brokers have the new leaders.
	shutdownBackoff time.Duration
	// unregistered is set if an operator has unregistered the broker. As in Apache Kafka, the
	// broker does not register again until it restarts.
	unregistered    bool
	unfencedInImage bool // The local metadata image shows this broker as unfenced.
	metadataStalled bool // The broker cannot apply metadata, so it asks to be fenced.
	offline         []metadata.UUID
	cordoned        [][16]byte
	supportsCordons bool // The last image's metadata.version can record cordoned.
	report          metadata.ReplicaReport
	fenced          bool      // According to the last heartbeat response, or Manager.SetFenced.
	due             time.Time // Time of the next request.
	// syncLatency is this broker's, and peerSyncLatency that of the others in the last heartbeat response.
	// Each is zero if it is unknown.
	syncLatency, peerSyncLatency time.Duration
	// ignoresLogs is true if the last request was a heartbeat whose response lacked privatetag.ComparesLogs.
	ignoresLogs bool
	// State has changed since the last request, so the next one is due immediately.
	dirty bool
}

// NewMachine returns a Machine that sends registration and then a heartbeat every interval.
func NewMachine(registration kmsg.BrokerRegistrationRequest, interval time.Duration) *Machine {
	return &Machine{registration: registration, interval: interval, epoch: -1, offset: -1}
}

// State returns the current lifecycle state.
func (m *Machine) State() BrokerState { return m.state }

// Epoch returns the broker epoch, or -1 before registration.
func (m *Machine) Epoch() int64 { return m.epoch }

// NextRequestTime returns when the next request is due. The zero time means immediately.
func (m *Machine) NextRequestTime() time.Time {
	if m.dirty {
		return time.Time{}
	}
	return m.due
}

// SetReadyToUnfence makes subsequent heartbeats ask the controller to unfence the broker.
func (m *Machine) SetReadyToUnfence() { m.ready, m.dirty = true, true }

// BeginControlledShutdown makes subsequent heartbeats request controlled shutdown.
func (m *Machine) BeginControlledShutdown() {
	m.stopping = true
	m.dirty = true
	if m.epoch < 0 || m.unregistered {
		m.state = BrokerShuttingDown // An unregistered broker has no leaderships to move.
	}
}

// SetOfflineDirs sets the failed log directories to report in heartbeats.
func (m *Machine) SetOfflineDirs(dirs []metadata.UUID) { m.offline, m.dirty = dirs, true }

// SetMetadataStalled sets the state of the metadata directory. blocked is true if it has not accepted
// writes for a few seconds. While stalled is true, heartbeats ask the controller to fence the broker.
// The controller compares blocked among the brokers, so it must become true well before stalled.
func (m *Machine) SetMetadataStalled(blocked, stalled bool) {
	blocked = blocked || stalled
	m.dirty = m.dirty || stalled != m.metadataStalled || blocked != m.report.MetadataBlocked
	m.metadataStalled = stalled
	m.report.MetadataBlocked = blocked
}

// SetReport sets the report to send in heartbeats, except for its MetadataBlocked field. A change is
// sent immediately.
func (m *Machine) SetReport(r metadata.ReplicaReport) {
	r.MetadataBlocked = m.report.MetadataBlocked
	m.dirty = m.dirty || !bytes.Equal(r.Encode(), m.report.Encode())
	m.report = r
}

// ExchangeSyncLatency sets the sync latency to send in the next heartbeats. It returns that of the other brokers,
// according to the last response. Zero means unknown.
func (m *Machine) ExchangeSyncLatency(latency time.Duration) (peers time.Duration) {
	m.syncLatency = latency
	return m.peerSyncLatency
}

// ControllerIgnoresLogs reports whether the last response came from a controller that does not compare the
// replicas' logs, and did not show the broker as fenced. It is false after a failed request, because another
// controller may be active.
func (m *Machine) ControllerIgnoresLogs() bool { return m.ignoresLogs && !m.fenced }

// SetCordonedDirs sets the log directories to report as accepting no new partitions.
func (m *Machine) SetCordonedDirs(dirs [][16]byte) { m.cordoned, m.dirty = dirs, true }

// isCordonPending reports whether image can record the cordoned log directories, but has different ones.
func (m *Machine) isCordonPending(image *metadata.Image) bool {
	b := image.Broker(m.registration.BrokerID)
	if b == nil || !image.SupportsCordonedDirs() {
		return false
	}
	isMissing := func(id [16]byte) bool { return !slices.Contains(b.CordonedDirectories, id) }
	return len(b.CordonedDirectories) != len(m.cordoned) || slices.ContainsFunc(m.cordoned, isMissing)
}

// Replaced reports whether another process has registered with this broker's ID. The broker must
// then stop, or both processes would act as partition leader.
func (m *Machine) Replaced() bool { return m.replaced }

// ControlledShutdownAborted reports whether the broker is stopping without having moved its
// leaderships, because no controller was reachable.
func (m *Machine) ControlledShutdownAborted() bool { return m.shutdownAborted }

// Unregistered reports whether the broker was unregistered while running.
func (m *Machine) Unregistered() bool { return m.unregistered }

// IsUnfenced reports whether the broker is unfenced according to both the controller and the local
// metadata image that its clients see.
func (m *Machine) IsUnfenced() bool { return m.state == BrokerRunning && m.unfencedInImage }

// ApplyImage processes a new metadata image. If the broker's registration in it lists no log
// directories, the broker registers again without restarting; that is how a new controller requests
// a full registration.
func (m *Machine) ApplyImage(image *metadata.Image) {
	m.offset = image.Offset
	if supported := image.SupportsCordonedDirs(); supported != m.supportsCordons {
		// The controller has ignored the cordon so far, and an in-process broker sends no periodic heartbeats.
		m.supportsCordons = supported
		m.dirty = m.dirty || len(m.cordoned) > 0
	}
	if m.epoch < 0 || image.Offset < m.epoch {
		return
	}
	b := image.Broker(m.registration.BrokerID)
	if b != nil && b.Epoch > m.epoch && b.IncarnationID != m.registration.IncarnationID {
		m.replaced = true
		m.state = BrokerShuttingDown
		return
	}
	m.unfencedInImage = b != nil && !b.Fenced
	switch {
	case b == nil:
		m.unregistered = true
		if m.stopping {
			m.state = BrokerShuttingDown
		}
	case len(b.Directories) == 0:
		m.epoch = -1
		m.caughtUp = false
		m.state = min(m.state, BrokerStarting)
	}
	m.dirty = m.dirty || !m.caughtUp
}

// NextRequest returns the BrokerRegistration or BrokerHeartbeat request to send now.
func (m *Machine) NextRequest() kmsg.Request {
	m.dirty = false
	if m.epoch < 0 {
		req := m.registration
		return &req
	}
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	req.Version = 2
	req.BrokerID = m.registration.BrokerID
	req.BrokerEpoch = m.epoch
	req.CurrentMetadataOffset = m.offset
	isStarting := !m.ready && !m.stopping
	req.WantFence = isStarting || m.metadataStalled
	req.WantShutdown = m.stopping
	privatetag.ReplicaReport.Set(&req.UnknownTags, m.report.Encode())
	if m.syncLatency > 0 {
		privatetag.SyncLatency.Request().Set(&req.UnknownTags, int64(m.syncLatency))
	}
	for _, d := range m.offline {
		req.OfflineLogDirs = append(req.OfflineLogDirs, d)
	}
	// The heartbeat that unfences the broker can precede the first response with IsCaughtUp. It must
	// carry the cordon, or the broker would accept new replicas until the next heartbeat. In any other
	// heartbeat, even an empty cordon would cost the startup one more sync of the metadata log.
	isCaughtUp := m.caughtUp || m.offset >= m.epoch
	if m.ready && (isCaughtUp || len(m.cordoned) > 0) {
		req.CordonedLogDirs = append([][16]byte{}, m.cordoned...)
	}
	return req
}

// HandleResponse processes the result of the last request and schedules the next one. It returns
// err, or the error in resp.
func (m *Machine) HandleResponse(now time.Time, resp kmsg.Response, err error) error {
	m.ignoresLogs = false
	m.peerSyncLatency = 0
	if err == nil {
		switch r := resp.(type) {
		case *kmsg.BrokerRegistrationResponse:
			err = m.handleRegistrationResponse(now, r)
		case *kmsg.BrokerHeartbeatResponse:
			err = m.handleHeartbeatResponse(now, r)
		}
		if err == nil {
			m.unreachableSince = time.Time{}
			return nil
		}
	}
	m.due = now.Add(m.interval)
	if m.epoch < 0 || m.stopping {
		m.due = now.Add(min(retryBackoff, m.interval))
	}
	if m.stopping {
		m.maybeAbortControlledShutdown(now)
	}
	return err
}

// maybeAbortControlledShutdown stops waiting for the controller once it has been unreachable for
// shutdownControllerTimeout.
func (m *Machine) maybeAbortControlledShutdown(now time.Time) {
	if m.unreachableSince.IsZero() {
		m.unreachableSince = now
	}
	if now.Sub(m.unreachableSince) >= shutdownControllerTimeout {
		m.state = BrokerShuttingDown
		m.shutdownAborted = true
	}
}

func (m *Machine) handleRegistrationResponse(now time.Time, r *kmsg.BrokerRegistrationResponse) error {
	if r.ErrorCode != 0 {
		return kerr.ErrorForCode(r.ErrorCode)
	}
	m.epoch = r.BrokerEpoch
	m.due = now
	m.state = max(m.state, BrokerRecovery)
	return nil
}

func (m *Machine) handleHeartbeatResponse(now time.Time, r *kmsg.BrokerHeartbeatResponse) error {
	if r.ErrorCode != 0 {
		return kerr.ErrorForCode(r.ErrorCode)
	}
	m.caughtUp = m.caughtUp || r.IsCaughtUp
	m.fenced = r.IsFenced
	m.ignoresLogs = !privatetag.ComparesLogs.IsSet(&r.UnknownTags)
	peerSyncLatency, _, _ := privatetag.SyncLatency.Response().Get(&r.UnknownTags)
	m.peerSyncLatency = time.Duration(peerSyncLatency)
	m.due = now.Add(m.interval)
	switch {
	case r.ShouldShutdown:
		m.state = BrokerShuttingDown
	case m.stopping:
		m.state, m.due = BrokerControlledShutdown, now.Add(min(m.shutdownBackoff, m.interval))
		m.shutdownBackoff = min(2*m.shutdownBackoff+time.Millisecond, shutdownHeartbeatInterval)
	case !r.IsFenced:
		m.state = BrokerRunning
	case m.ready && !m.caughtUp:
		m.due = now.Add(min(catchUpHeartbeatInterval, m.interval))
	}
	return nil
}
