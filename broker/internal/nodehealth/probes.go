package nodehealth

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"minikafka/broker/internal/httpserver"
	"minikafka/config"
	"minikafka/controller"
	"minikafka/internal/server/lifecycle"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/health"
	"minikafka/logstore"
)

// This file implements the liveness (/livez), readiness (/readyz), startup (/startupz) and
// restart (/restartz) probes.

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
func (m *Monitor) Health() Health {
	current := m.opts.Progress.Phase()
	h := Health{Reasons: []string{}, Phase: current.String(), Started: current == PhaseRunning}
	if current != PhaseRunning {
		h.Reasons = append(h.Reasons, "node is in phase "+current.String())
	}
	if (current == PhaseLoadingPartitions || current == PhaseRunning) && config.IsBroker(m.opts.StaticConfig) {
		m.addBrokerHealth(&h)
	}
	if c, ok := m.dedicatedController(current); ok {
		if leader, _ := c.Leader(); leader < 0 {
			h.Reasons = append(h.Reasons, "no controller quorum")
		}
	}
	if h.Started && m.opts.TasksStarting() {
		h.Started = false
		h.Reasons = append(h.Reasons, "a background task is starting")
	}
	h.Ready = len(h.Reasons) == 0
	return h
}

// dedicatedController returns the controller of a running node that has no broker role.
func (m *Monitor) dedicatedController(current Phase) (*controller.Controller, bool) {
	if current != PhaseRunning || config.IsBroker(m.opts.StaticConfig) {
		return nil, false
	}
	c, ok := m.node.Quorum.(*controller.Controller)
	return c, ok
}

// addBrokerHealth adds the log loading, lifecycle and availability status to h.
func (m *Monitor) addBrokerHealth(h *Health) {
	h.Logs.Total, h.Logs.Opened = m.node.Partitions.LoadProgress()
	if remaining := h.Logs.Total - h.Logs.Opened; remaining > 0 && h.Logs.Opened > 0 {
		h.Logs.SecondsLeft = time.Since(time.Unix(0, m.opts.Progress.loadStart.Load())).
			Seconds() * float64(remaining) / float64(h.Logs.Opened)
	}
	if l := m.opts.Lifecycle(); l != nil {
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
		h.Reasons = append(h.Reasons, m.unavailabilityReasons()...)
	}
}

// unavailabilityReasons returns the reasons why a running broker cannot serve clients.
func (m *Monitor) unavailabilityReasons() (reasons []string) {
	image := m.node.Quorum.Image()
	if r := image.Broker(m.opts.NodeID); r != nil && r.Fenced {
		reasons = append(reasons, "broker is fenced")
	}
	if !m.caughtUp.Load() {
		m.caughtUp.CompareAndSwap(false, !m.hasOutOfSyncReplica(image, m.stuckReplicas()))
	}
	if !m.caughtUp.Load() {
		reasons = append(reasons, "replicas are catching up after startup")
	}
	if reason := m.storageFault(); reason != "" {
		reasons = append(reasons, reason)
	}
	if n := m.countBlockedPartitions(); n > 0 {
		reasons = append(reasons, fmt.Sprintf("controller is unreachable and partitions cannot commit writes: %d", n))
	}
	return reasons
}

// stuckReplicas returns the replicas that cannot catch up before a restart, and so must not keep clients
// from the other partitions. They have a name that cannot be stored or are in a failed directory.
func (m *Monitor) stuckReplicas() map[logstore.TopicPartition]bool {
	failed := map[logstore.UUID]bool{}
	for _, d := range m.node.Store.DirStatuses() {
		if d.State == logstore.DirFailed {
			failed[d.ID] = true
		}
	}
	stuck := map[logstore.TopicPartition]bool{}
	for _, l := range m.node.Partitions.UnavailableLogs() {
		// While any directory is offline, no missing log is created again.
		stuck[l.TopicPartition] = len(failed) > 0 || errors.Is(l.Err, logstore.ErrUnusableName)
	}
	for _, tp := range m.node.Store.Partitions() {
		if dirID, _ := m.node.Store.PartitionDirID(tp); failed[dirID] {
			stuck[tp] = true
		}
	}
	return stuck
}

// storageFault describes a disk fault that affects the whole broker, or returns "". One faulty
// directory among several affects only its own replicas. A stalled fsync alone does not keep the
// broker from serving, and shared storage can cause it on all nodes at once.
func (m *Monitor) storageFault() string {
	dirs := m.node.Store.DirStatuses()
	if slices.ContainsFunc(dirs, func(d logstore.DirStatus) bool {
		return d.Metadata && m.opts.Lifecycle().MetadataStalled()
	}) {
		return "metadata directory is stalled"
	}
	dirs = dirs[:len(config.Get(m.opts.StaticConfig, config.LogDirs))] // Omit a separate metadata directory.
	if slices.ContainsFunc(dirs, func(d logstore.DirStatus) bool {
		return d.State != logstore.DirFailed && !d.WritesBlocked && !d.Full
	}) {
		return ""
	}
	return "no log directory is writable; the first one is " + dirs[0].State.String()
}

// countBlockedPartitions returns the number of local partitions that cannot commit writes until the
// controller is reachable, because an ISR member is out of contact and cannot be removed.
func (m *Monitor) countBlockedPartitions() (n int) {
	if !m.opts.Lifecycle().MayBeFenced() {
		return 0
	}
	for _, p := range m.node.Partitions.Partitions() {
		if m.node.Partitions.CheckConfirmed(p) != nil {
			n++
		}
	}
	return n
}

// TrackInitialCatchUp is a metadata.Subscriber that records when the broker has first caught up.
// Readiness waits for that, because Kubernetes stops the next pod once the restarted one is ready.
func (m *Monitor) TrackInitialCatchUp(image *metadata.Image, _ *metadata.Delta) {
	if !m.caughtUp.Load() && !m.hasOutOfSyncReplica(image, nil) {
		m.caughtUp.Store(true)
	}
}

// hasOutOfSyncReplica reports whether a local replica is outside the ISR. It ignores replicas that
// a reassignment is adding, those that have no leader to catch up with, and those in ignored.
func (m *Monitor) hasOutOfSyncReplica(image *metadata.Image, ignored map[logstore.TopicPartition]bool) bool {
	for t := range image.Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if ignored[logstore.TopicPartition{Topic: t.Name, Partition: int32(i)}] {
				continue
			}
			if p.Leader >= 0 &&
				slices.Contains(p.Replicas, m.opts.NodeID) &&
				!slices.Contains(p.ISR, m.opts.NodeID) &&
				!slices.Contains(p.Adding, m.opts.NodeID) {
				return true
			}
		}
	}
	return false
}

// serveRestartCheck serves /restartz. The port is unauthenticated, so it omits topic names.
func (m *Monitor) serveRestartCheck(w http.ResponseWriter, r *http.Request) {
	c := &health.RestartCheck{Node: m.opts.NodeID}
	if current := m.opts.Progress.Phase(); current == PhaseRunning {
		query := r.URL.Query()
		c = health.CheckRestart(m.ClientSnapshot(r.Context(), false), m.opts.NodeID, health.RestartOptions{
			AllowUnavoidable: query.Has("allow-unavoidable"), AllowTLSProblems: query.Has("allow-tls-problems"),
		})
	} else {
		c.Reasons = []health.RestartReason{{Message: "node is in phase " + current.String()}}
	}
	for i := range c.Reasons {
		c.Reasons[i].Examples = nil
	}
	writeHealthResponse(w, c.Safe, c)
}

// Mount adds the probes to mux.
func (m *Monitor) Mount(mux *http.ServeMux) {
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) {
		writeHealthResponse(w, true, map[string]bool{"alive": true})
	})
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		h := m.Health()
		if r.URL.Query().Has("verbose") {
			writeHealthResponse(w, h.Ready, h)
			return
		}
		writeHealthResponse(w, h.Ready, struct {
			Ready   bool     `json:"ready"`
			Reasons []string `json:"reasons"`
		}{h.Ready, h.Reasons})
	})
	mux.HandleFunc("GET /restartz", m.serveRestartCheck)
	mux.HandleFunc("GET /startupz", func(w http.ResponseWriter, _ *http.Request) {
		h := m.Health()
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
