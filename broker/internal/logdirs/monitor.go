// Package logdirs connects a node's log directories to the cluster. It reacts to full, stalled and
// failed disks, and reports to the controller which directory holds each replica.
package logdirs

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/controller"
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/lifecycle"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/protocol"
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
	// IsDurable reports whether the broker currently syncs records before it acknowledges them.
	IsDurable func() bool
	// Standalone is true if this node is the only controller.
	Standalone bool
	Store      *logstore.Store
	Image      func() *metadata.Image
	// Controller is nil on a broker-only node.
	Controller *controller.Controller
	// Lifecycle and Partitions are nil on a dedicated controller.
	Lifecycle  *lifecycle.Manager
	Partitions *replication.Manager
	// Listener is the inter-broker listener, and Dial opens an authenticated connection to it.
	Listener string
	Dial     func(ctx context.Context, network, address string) (net.Conn, error)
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
	// wantsFence is true while the broker asks to be fenced because it cannot apply metadata.
	wantsFence atomic.Bool
	// hasResignedAsSlow is true once the controller has resigned, until the metadata directory's syncs are prompt.
	hasResignedAsSlow bool
}

// StartMonitor starts checking the directories and acting on their states (docs/design/replication.md). It returns
// a function that stops the checks.
func StartMonitor(opts MonitorOptions) (stop func()) {
	m := &monitor{opts: opts}
	timeout := config.Get(m.opts.Config, config.LogDirFailureTimeoutMs)
	interval := min(max(timeout/10, minDirCheckInterval), maxDirCheckInterval)
	ctx, cancel := context.WithCancel(context.Background())
	// Acting has its own goroutine, so that unreachable peers do not delay the checks.
	checked := make(chan struct{}, 1)
	checksDone := make(chan struct{})
	actionsDone := make(chan struct{})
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
			m.compareSyncLatency(interval)
			if m.opts.SelfRepair() {
				m.handleStalledDirs(stalledChecks)
				m.resignControllerIfSlow()
			}
			dir := m.reportDirStates()
			unreported += interval
			if dir == "" {
				unreported = 0
			} else if unreported > timeout {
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
		defer close(actionsDone)
		for range checked {
			switch l := m.opts.Lifecycle; {
			case l == nil:
			case !m.wantsFence.Load():
				m.opts.Partitions.CheckReplicas()
			case !l.MetadataStalled() && m.isFencedAccordingToPeers(ctx):
				l.SetFenced()
			}
		}
	}()
	return func() {
		cancel()
		<-checksDone
		<-actionsDone
	}
}

// compareSyncLatency reports the broker's sync latency to the controller, and compares its log directories with
// those of the other brokers.
func (m *monitor) compareSyncLatency(interval time.Duration) {
	if m.opts.Lifecycle == nil {
		return
	}
	peers := m.opts.Lifecycle.ExchangeSyncLatency(m.opts.Store.SyncLatency())
	if !m.opts.IsDurable() {
		peers = 0 // Writes do not wait for syncs, which take long on any disk that has much to write back.
	}
	m.opts.Store.CompareSyncLatency(peers, interval)
}

// resignControllerIfSlow moves the active controller away from a disk with slow syncs, for which every metadata
// change waits. It does so only once, because the other voters may be slow too.
func (m *monitor) resignControllerIfSlow() {
	isSlow := slices.ContainsFunc(m.opts.Store.DirStatuses(), func(d logstore.DirStatus) bool {
		return d.Metadata && d.SyncsSlow
	})
	switch {
	case !isSlow || m.opts.Controller == nil:
		m.hasResignedAsSlow = false
	case !m.hasResignedAsSlow:
		m.hasResignedAsSlow = m.opts.Controller.ResignForSlowDisk()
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
		stalledChecks[d.Path]++
		if stalledChecks[d.Path] == 2 && m.hasOtherUnfencedBroker() {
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
			isControllerBlocked := m.opts.Controller != nil && d.Overdue >= logstore.OverdueWarning
			blocked := d.WriteOverdue > 0 || isControllerBlocked
			m.wantsFence.Store(m.cannotApplyMetadata(d) && m.opts.SelfRepair() && !m.mustKeepServing())
			l.SetMetadataStalled(blocked, m.wantsFence.Load())
		}
		if d.State == logstore.DirFailed &&
			registration != nil &&
			slices.Contains(registration.Directories, metadata.UUID(d.ID)) {
			unreported = d.Path
		}
	}
	return unreported
}

// mustKeepServing reports whether fencing would take a partition offline that the broker can still serve.
func (m *monitor) mustKeepServing() bool {
	// DirStatuses lists a separate metadata directory last.
	logDirs := m.opts.Store.DirStatuses()[:len(config.Get(m.opts.Config, config.LogDirs))]
	isStalled := func(d logstore.DirStatus) bool { return d.State == logstore.DirStalled }
	return !slices.ContainsFunc(logDirs, isStalled) &&
		!m.opts.Lifecycle.IsFenced() &&
		m.opts.Image().LeadsWithoutSuccessor(m.opts.NodeID)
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

// peerTimeout limits the requests of isFencedAccordingToPeers.
const peerTimeout = 2 * time.Second

// isFencedAccordingToPeers reports whether another broker omits this one from its Metadata response. A
// controller with a stalled disk cannot follow elections, so its broker may get no heartbeat response.
func (m *monitor) isFencedAccordingToPeers(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	var fenced atomic.Bool
	var requests sync.WaitGroup
	for b := range m.opts.Image().Brokers() {
		endpoint, ok := b.Endpoint(m.opts.Listener)
		if !ok || b.ID == m.opts.NodeID {
			continue
		}
		requests.Go(func() {
			client := protocol.Client{
				ID:      fmt.Sprintf("broker-%d-probe", m.opts.NodeID),
				Address: net.JoinHostPort(endpoint.Host, strconv.Itoa(int(endpoint.Port))),
				Dial:    m.opts.Dial,
			}
			defer client.Close()
			resp, err := client.Do(ctx, &kmsg.MetadataRequest{Version: 1, Topics: []kmsg.MetadataRequestTopic{}})
			isSelf := func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == m.opts.NodeID }
			if err == nil && !slices.ContainsFunc(resp.(*kmsg.MetadataResponse).Brokers, isSelf) {
				fenced.Store(true)
				cancel()
			}
		})
	}
	requests.Wait()
	return fenced.Load()
}
