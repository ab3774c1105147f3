package broker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"minikafka/config"
	"minikafka/controller"
	"minikafka/internal/clock"
	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/replication"
)

// Bounds of the interval between directory checks, which is a tenth of log.dir.failure.timeout.ms.
const minDirCheckInterval, maxDirCheckInterval = 50 * time.Millisecond, 2 * time.Second

// startDirMonitor starts checking the directories and acting on their states (ADR 0013). It returns
// a function that stops the checks.
func (b *Broker) startDirMonitor() (stop func()) {
	timeout := config.Get(b.opts.Config, config.LogDirFailureTimeoutMs)
	interval := min(max(timeout/10, minDirCheckInterval), maxDirCheckInterval)
	ctx, cancel := context.WithCancel(context.Background())
	// Sending has its own goroutine, so that an unreachable controller does not delay the checks.
	checked, checksDone, sendsDone := make(chan struct{}, 1), make(chan struct{}), make(chan struct{})
	go func() {
		defer close(checksDone)
		defer close(checked)
		timer := clock.WithoutOffset(b.opts.Clock).NewTimer(interval)
		defer timer.Stop()
		stalledChecks := map[string]int{}
		for unreported := time.Duration(0); ; timer.Reset(interval) {
			select {
			case <-timer.C():
			case <-ctx.Done():
				return
			}
			b.store.CheckDirs(interval, timeout)
			b.handleStalledDirs(stalledChecks)
			if dir := b.reportDirStates(); dir == "" {
				unreported = 0
			} else if unreported += interval; unreported > timeout {
				b.handleFatalError(fmt.Errorf("failed to report offline log directory %s to the controller within %s=%d",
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
			b.sendResignations(ctx)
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
func (b *Broker) handleStalledDirs(stalledChecks map[string]int) {
	for _, d := range b.store.DirStatuses() {
		stalled := d.State == logstore.DirStalled
		if c, ok := b.cluster.(*controller.Controller); ok && d.Metadata {
			c.ResignIfDiskHung(d.Overdue, stalled)
		}
		if !stalled {
			delete(stalledChecks, d.Path)
			continue
		}
		// A request that is blocked on the disk also blocks its connection, and librdkafka waits 60 s
		// before it refreshes its metadata. By the second check, the leaderships have moved.
		if stalledChecks[d.Path]++; stalledChecks[d.Path] == 2 && b.hasOtherUnfencedBroker() {
			if n := b.network.Broker.CloseConnections(); n > 0 {
				b.opts.Logger.Warn("closed client connections because a directory is stalled", "dir", d.Path, "connections", n)
			}
		}
	}
}

func (b *Broker) hasOtherUnfencedBroker() bool {
	for other := range b.cluster.Image().Brokers() {
		if other.ID != b.nodeID && !other.Fenced {
			return true
		}
	}
	return false
}

// reportDirStates asks to be fenced while the metadata directory is stalled, because the broker
// then cannot learn of leader changes. It returns a failed directory that the controller still
// considers online, or "".
func (b *Broker) reportDirStates() (unreported string) {
	l := b.lifecycle.Load()
	if l == nil {
		return ""
	}
	registration := b.cluster.Image().Broker(b.nodeID)
	for _, d := range b.store.DirStatuses() {
		if d.Metadata && !b.standalone { // A stalled sole controller cannot commit the fencing.
			l.SetMetadataStalled(d.State == logstore.DirStalled)
		}
		if d.State == logstore.DirFailed && registration != nil && slices.Contains(registration.Directories, metadata.UUID(d.ID)) {
			unreported = d.Path
		}
	}
	return unreported
}

// sendResignations reports resigning and returning replicas to the controller. The next check
// repeats a failed request.
func (b *Broker) sendResignations(ctx context.Context) {
	l := b.lifecycle.Load()
	if l == nil || l.MetadataStalled() {
		return
	}
	assignments := b.partitions.ReconcileResignations(b.cluster.Image())
	if len(assignments) == 0 {
		return
	}
	err := b.sendDirAssignments(ctx, l.Epoch(), assignments)
	switch {
	case ctx.Err() != nil:
	case err != nil:
		b.opts.Logger.Warn("failed to report resigning or returning replicas to the controller; retrying", "replicas", len(assignments), "error", err)
	default:
		total := len(assignments)
		returned := len(slices.DeleteFunc(assignments, func(a replication.DirAssignment) bool { return a.Directory == metadata.ResignedDirectory }))
		b.opts.Logger.Info("reported replica availability to the controller", "resigned", total-returned, "returned", returned)
	}
}
