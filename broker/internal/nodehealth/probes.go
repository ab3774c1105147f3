package broker

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"minikafka/broker/internal/httpserver"
	"minikafka/broker/lifecycle"
	"minikafka/config"
	"minikafka/controller"
	"minikafka/health"
	"minikafka/logstore"
	"minikafka/metadata"
)

// This file implements the liveness (/livez), readiness (/readyz), startup (/startupz) and
// restart (/restartz) probes.

// nodePhase is a stage of a node's startup or shutdown.
type nodePhase int32

const (
	phaseNew nodePhase = iota
	phaseOpeningLogDirs
	phaseWaitingForMetadata
	phaseLoadingPartitions
	phaseRunning
	phaseStopping
)

// String returns the phase's name as reported in Health.Phase.
func (p nodePhase) String() string {
	return [...]string{
		"new", "opening_log_dirs", "waiting_for_metadata",
		"loading_partitions", "running", "stopping",
	}[p]
}

// startupProgress tracks the current phase. Only Start and Stop write it. A goroutine that observes
// a phase may read the Broker fields that were set before that phase began.
type startupProgress struct {
	phase     atomic.Int32
	loadStart atomic.Int64 // When partition loading started, in Unix nanoseconds.
}

func (p *startupProgress) currentPhase() nodePhase { return nodePhase(p.phase.Load()) }

func (p *startupProgress) setPhase(next nodePhase) {
	if next == phaseLoadingPartitions {
		p.loadStart.Store(time.Now().UnixNano())
	}
	p.phase.Store(int32(next))
}

// Health is a node's health status, as returned by /startupz and /readyz?verbose.
type Health struct {
	Ready   bool     `json:"ready"`
	Reasons []string `json:"reasons"` // Why the node is not ready; empty if it is ready.
	Started bool     `json:"started"`
	Phase   string   `json:"phase"` // Startup phase, such as "loading_partitions" or "running".
	// Kafka's BrokerState name; empty on a dedicated controller.
	State string `json:"state,omitempty"`
	// Logs reports the progress of log loading. After an unclean shutdown, logs are recovered while
	// clients are served; a request waits only for the logs it needs.
	Logs LogsHealth `json:"logs"`
}

// LogsHealth reports how many of the broker's partition logs have been opened.
type LogsHealth struct {
	Total  int `json:"total"`
	Opened int `json:"opened"`
	// SecondsLeft estimates the remaining loading time from the rate so far. It is 0 once all logs
	// are open.
	SecondsLeft float64 `json:"secondsLeft"`
}

// Health returns the node's current health. It may be called at any time, from any goroutine.
func (b *Broker) Health() Health {
	current := b.progress.currentPhase()
	h := Health{Reasons: []string{}, Phase: current.String(), Started: current == phaseRunning}
	if current != phaseRunning {
		h.Reasons = append(h.Reasons, "node is in phase "+current.String())
	}
	if (current == phaseLoadingPartitions || current == phaseRunning) && config.IsBroker(b.opts.Config) {
		b.addBrokerHealth(&h)
	}
	if c, ok := b.dedicatedController(current); ok {
		if leader, _ := c.Leader(); leader < 0 {
			h.Reasons = append(h.Reasons, "no controller quorum")
		}
	}
	if h.Started && b.tasks.starting.Load() {
		h.Started, h.Reasons = false, append(h.Reasons, "a background task is starting")
	}
	h.Ready = len(h.Reasons) == 0
	return h
}

// dedicatedController returns the controller of a running node that has no broker role.
func (b *Broker) dedicatedController(current nodePhase) (*controller.Controller, bool) {
	if current != phaseRunning || config.IsBroker(b.opts.Config) {
		return nil, false
	}
	c, ok := b.cluster.(*controller.Controller)
	return c, ok
}

// AwaitBrokers blocks until this node's metadata shows at least n unfenced brokers, or ctx is done.
// It is useful because other nodes learn of a broker slightly after its Start has returned. It is
// valid after Start.
func (b *Broker) AwaitBrokers(ctx context.Context, n int) error {
	for {
		unfenced := 0
		for registration := range b.cluster.Image().Brokers() {
			if !registration.Fenced {
				unfenced++
			}
		}
		if unfenced >= n {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("node %d sees only %d of %d brokers unfenced: %w", b.nodeID, unfenced, n, context.Cause(ctx))
		case <-time.After(time.Millisecond):
		}
	}
}

// addBrokerHealth adds the log loading, lifecycle and availability status to h.
func (b *Broker) addBrokerHealth(h *Health) {
	h.Logs.Total, h.Logs.Opened = b.partitions.LoadProgress()
	if remaining := h.Logs.Total - h.Logs.Opened; remaining > 0 && h.Logs.Opened > 0 {
		h.Logs.SecondsLeft = time.Since(time.Unix(0, b.progress.loadStart.Load())).Seconds() * float64(remaining) / float64(h.Logs.Opened)
	}
	if l := b.lifecycle.Load(); l != nil {
		state, unregistered := l.State()
		h.State = state.String()
		switch {
		case unregistered:
			h.Reasons = append(h.Reasons, "broker was unregistered; restart it to rejoin the cluster")
		case state != lifecycle.BrokerRunning:
			h.Reasons = append(h.Reasons, "broker is not RUNNING; its state is "+h.State)
		}
	}
	if h.Started {
		h.Reasons = append(h.Reasons, b.unavailabilityReasons()...)
	}
}

// unavailabilityReasons returns the reasons why a running broker cannot serve clients.
func (b *Broker) unavailabilityReasons() (reasons []string) {
	image := b.cluster.Image()
	if r := image.Broker(b.nodeID); r != nil && r.Fenced {
		reasons = append(reasons, "broker is fenced")
	}
	if !b.health.caughtUp.Load() && b.hasOutOfSyncReplica(image) {
		reasons = append(reasons, "replicas are catching up after startup")
	}
	if reason := b.storageFault(); reason != "" {
		reasons = append(reasons, reason)
	}
	if n := b.countBlockedPartitions(); n > 0 {
		reasons = append(reasons, fmt.Sprintf("controller is unreachable and partitions cannot commit writes: %d", n))
	}
	return reasons
}

// storageFault describes a disk fault that affects the whole broker, or returns "". One faulty
// directory among several affects only its own replicas.
func (b *Broker) storageFault() string {
	dirs := b.store.DirStatuses()
	if slices.ContainsFunc(dirs, func(d logstore.DirStatus) bool { return d.Metadata && d.State == logstore.DirStalled }) {
		return "metadata directory is stalled"
	}
	dirs = dirs[:len(config.Get(b.opts.Config, config.LogDirs))] // Omit a separate metadata directory.
	if slices.ContainsFunc(dirs, func(d logstore.DirStatus) bool { return d.State == logstore.DirOK }) {
		return ""
	}
	return "no log directory is writable; the first one is " + dirs[0].State.String()
}

// countBlockedPartitions returns the number of local partitions that cannot commit writes until the
// controller is reachable, because an ISR member is out of contact and cannot be removed.
func (b *Broker) countBlockedPartitions() (n int) {
	if !b.lifecycle.Load().MayBeFenced() {
		return 0
	}
	for _, p := range b.partitions.Partitions() {
		if b.partitions.CheckConfirmed(p) != nil {
			n++
		}
	}
	return n
}

// trackInitialCatchUp is a metadata.Subscriber that records when the broker has first caught up.
// Readiness waits for that, because Kubernetes stops the next pod once the restarted one is ready.
func (b *Broker) trackInitialCatchUp(image *metadata.Image, _ *metadata.Delta) {
	if !b.health.caughtUp.Load() && !b.hasOutOfSyncReplica(image) {
		b.health.caughtUp.Store(true)
	}
}

// hasOutOfSyncReplica reports whether a local replica is outside the ISR. It ignores replicas that
// a reassignment is adding, and those that have no leader to catch up with.
func (b *Broker) hasOutOfSyncReplica(image *metadata.Image) bool {
	for t := range image.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if p.Leader >= 0 && slices.Contains(p.Replicas, b.nodeID) && !slices.Contains(p.ISR, b.nodeID) && !slices.Contains(p.Adding, b.nodeID) {
				return true
			}
		}
	}
	return false
}

// serveRestartCheck serves /restartz. The port is unauthenticated, so it omits topic names.
func (b *Broker) serveRestartCheck(w http.ResponseWriter, r *http.Request) {
	c := &health.RestartCheck{Node: b.nodeID}
	if current := b.progress.currentPhase(); current == phaseRunning {
		c = health.CheckRestart(b.healthSnapshot(r.Context()), b.nodeID, r.URL.Query().Has("allow-unavoidable"))
	} else {
		c.Reasons = []health.RestartReason{{Message: "node is in phase " + current.String()}}
	}
	for i := range c.Reasons {
		c.Reasons[i].Examples = nil
	}
	writeHealthResponse(w, c.Safe, c)
}

func (b *Broker) mountHealth(mux *http.ServeMux) {
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) {
		writeHealthResponse(w, true, map[string]bool{"alive": true})
	})
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		h := b.Health()
		if r.URL.Query().Has("verbose") {
			writeHealthResponse(w, h.Ready, h)
			return
		}
		writeHealthResponse(w, h.Ready, struct {
			Ready   bool     `json:"ready"`
			Reasons []string `json:"reasons"`
		}{h.Ready, h.Reasons})
	})
	mux.HandleFunc("GET /restartz", b.serveRestartCheck)
	mux.HandleFunc("GET /startupz", func(w http.ResponseWriter, _ *http.Request) {
		h := b.Health()
		writeHealthResponse(w, h.Started, h)
	})
}

func writeHealthResponse(w http.ResponseWriter, ok bool, body any) {
	status := http.StatusOK
	if !ok {
		status = http.StatusServiceUnavailable
	}
	httpserver.WriteJSON(w, status, body)
}
