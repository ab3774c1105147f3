// Package logdirs connects a node's log directories to the cluster. It reacts to full, stalled and
// failed disks, and reports to the controller which directory holds each replica.
package logdirs

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"minikafka/broker/lifecycle"
	"minikafka/config"
	"minikafka/controller"
	"minikafka/internal/clock"
	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/replication"
)

// Bounds of the interval between directory checks, which is a tenth of log.dir.failure.timeout.ms.
const minDirCheckInterval, maxDirCheckInterval = 50 * time.Millisecond, 2 * time.Second

// MonitorOptions configures StartMonitor.
type MonitorOptions struct {
	NodeID int32
	// Config is the node's static configuration.
	Config *config.Values
	// SelfRepair returns the current value of minikafka.self.repair.enable.
	SelfRepair func() bool
	// Standalone is true if this node is the only controller.
	Standalone bool
	Store      *logstore.Store
	Image      func() *metadata.Image
	// Controller is nil on a broker-only node.
	Controller *controller.Controller
	// Lifecycle, Partitions and Assignments are nil on a dedicated controller.
	Lifecycle   *lifecycle.Manager
	Partitions  *replication.Manager
	Assignments *AssignmentsManager
	// CloseConnections closes the connections to the broker listeners and returns their number.
	CloseConnections func() int
	// Fatal stops the node.
	Fatal  func(error)
	Clock  clock.Clock
	Logger *slog.Logger
}

// monitor acts on the states of a node's directories.
type monitor struct {
	opts MonitorOptions
	// checksBehind counts the consecutive checks at which the metadata fsync was stalled and the node
	// was behind the active controller.
	checksBehind int
}

// StartMonitor starts checking the directories and acting on their states (ADR 0013). It returns
// a function that stops the checks.
func StartMonitor(opts MonitorOptions) (stop func()) {
	m := &monitor{opts: opts}
	timeout := config.Get(m.opts.Config, config.LogDirFailureTimeoutMs)
	interval := min(max(timeout/10, minDirCheckInterval), maxDirCheckInterval)
	ctx, cancel := context.WithCancel(context.Background())
	// Sending has its own goroutine, so that an unreachable controller does not delay the checks.
	checked := make(chan struct{}, 1)
	checksDone := make(chan struct{})
	sendsDone := make(chan struct{})
	go func() {
		defer close(checksDone)
		defer close(checked)
		timer := clock.WithoutOffset(m.opts.Clock).NewTimer(interval)
		defer timer.Stop()
		stalledChecks := map[string]int{}
		for unreported := time.Duration(0); ; timer.Reset(interval) {
			select {
			case <-timer.C():
			case <-ctx.Done():
				return
			}
			m.opts.Store.CheckDirs(interval, timeout)
			if m.opts.SelfRepair() {
				m.handleStalledDirs(stalledChecks)
			}
			if dir := m.reportDirStates(); dir == "" {
				unreported = 0
			} else if unreported += interval; unreported > timeout {
				m.opts.Fatal(fmt.Errorf("failed to report offline log directory %s to the controller within %s=%d",
					dir, config.LogDirFailureTimeoutMs.Name(), timeout.Milliseconds()))
			}
			select {
			case checked <- struct{}{}:
			default:
			}
		}
	}()
	go func() {
		defer close(sendsDone)
		for range checked {
			m.sendResignations(ctx)
		}
	}()
	return func() {
		cancel()
		<-checksDone
		<-sendsDone
	}
}

// handleStalledDirs moves the controller role and the clients away from a stalled disk.
// stalledChecks counts the consecutive checks for which each directory has been stalled.
func (m *monitor) handleStalledDirs(stalledChecks map[string]int) {
	for _, d := range m.opts.Store.DirStatuses() {
		stalled := d.State == logstore.DirStalled
		if c := m.opts.Controller; c != nil && d.Metadata {
			c.ResignIfDiskHung(d.Overdue, stalled)
		}
		if !stalled {
			delete(stalledChecks, d.Path)
			continue
		}
		// A request that is blocked on the disk also blocks its connection, and librdkafka waits 60 s
		// before it refreshes its metadata. By the second check, the leaderships have moved.
		if stalledChecks[d.Path]++; stalledChecks[d.Path] == 2 && m.hasOtherUnfencedBroker() {
			if n := m.opts.CloseConnections(); n > 0 {
				m.opts.Logger.Warn("closed client connections because a directory is stalled",
					"dir", d.Path, "connections", n)
			}
		}
	}
}

func (m *monitor) hasOtherUnfencedBroker() bool {
	for other := range m.opts.Image().Brokers() {
		if other.ID != m.opts.NodeID && !other.Fenced {
			return true
		}
	}
	return false
}

// reportDirStates asks to be fenced while the metadata directory is stalled, because the broker
// then cannot learn of leader changes. It returns a failed directory that the controller still
// considers online, or "".
func (m *monitor) reportDirStates() (unreported string) {
	l := m.opts.Lifecycle
	if l == nil {
		return ""
	}
	registration := m.opts.Image().Broker(m.opts.NodeID)
	for _, d := range m.opts.Store.DirStatuses() {
		if d.Metadata && !m.opts.Standalone { // A stalled sole controller cannot commit the fencing.
			l.SetMetadataStalled(m.cannotApplyMetadata(d) && m.opts.SelfRepair())
		}
		if d.State == logstore.DirFailed &&
			registration != nil &&
			slices.Contains(registration.Directories, metadata.UUID(d.ID)) {
			unreported = d.Path
		}
	}
	return unreported
}

// checksBehindToFence is the number of checks after which a node that is behind asks to be fenced.
const checksBehindToFence = 3

// cannotApplyMetadata reports whether the state of the metadata directory keeps the broker from
// learning of leader changes. It must be called once per check.
func (m *monitor) cannotApplyMetadata(d logstore.DirStatus) bool {
	// A controller syncs metadata records before it applies them. An observer only writes them.
	fsyncStalled := m.opts.Controller != nil && d.State == logstore.DirStalled
	switch {
	case !fsyncStalled:
		m.checksBehind = 0
	case m.checksBehind >= checksBehindToFence: // Stay fenced until the disk recovers.
	case m.opts.Lifecycle.IsBehindController():
		m.checksBehind++
	default:
		// The node has missed nothing. If all controllers have the fault, no metadata is committed.
		m.checksBehind = 0
	}
	return d.WritesBlocked || m.checksBehind >= checksBehindToFence
}

// sendResignations reports resigning and returning replicas to the controller. The next check
// repeats a failed request.
func (m *monitor) sendResignations(ctx context.Context) {
	l := m.opts.Lifecycle
	if l == nil || l.MetadataStalled() {
		return
	}
	assignments := m.opts.Partitions.ReconcileResignations(m.opts.Image())
	if len(assignments) == 0 {
		return
	}
	err := m.opts.Assignments.Send(ctx, l.Epoch(), assignments)
	switch {
	case ctx.Err() != nil:
	case err != nil:
		m.opts.Logger.Warn("failed to report resigning or returning replicas to the controller; retrying",
			"replicas", len(assignments), "error", err)
	default:
		total := len(assignments)
		returned := len(slices.DeleteFunc(assignments, func(a replication.DirAssignment) bool {
			return a.Directory == metadata.ResignedDirectory || a.Directory == metadata.DegradedDirectory
		}))
		m.opts.Logger.Info("reported replica availability to the controller",
			"resigned", total-returned, "returned", returned)
	}
}
