package replication

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/replication/internal/recovery"
)

// pendingOpen holds the state of a partition whose log is not loaded or created yet.
type pendingOpen struct {
	// Closed once the log of a deleted same-named partition is removed. Nil if there is none.
	oldLogDeleted <-chan struct{}
	expectLog     bool
	salvageFor    *metadata.Partition // See recovery.Opened.SalvageFor.
	// roleOpts are applied with Partition.state once the log is open. They are guarded by Partition.mu.
	roleOpts leadershipChangeOptions
}

// IsInitialized reports whether the log is open and, on a leader, the leader epoch has started. The
// next append then lands at the log end offset.
func (p *Partition) IsInitialized() bool {
	return !p.NeedsLogOpen() && !p.role.Load().needsEpochStart()
}

// applyReplicaUpdate applies a partition's new role, or defers it until the log is opened. It does
// no disk I/O. It creates a Partition for a new replica, and for one that must open its log again.
func (m *Manager) applyReplicaUpdate(w *replicaUpdate, c leadershipChangeOptions) {
	if len(w.state.Replicas) > 1 {
		m.hostsReplicatedLog.Store(true)
	}
	var actions recovery.Action
	if p := w.partition; p != nil {
		actions = p.applyState(w.state, c)
		if !actions.Has(recovery.Reopen) {
			if !p.NeedsLogOpen() && p.role.Load().needsEpochStart() {
				m.runInBackground(func() { m.startLeaderEpoch(p) })
			}
			return
		}
		// applyState has taken p offline. A new Partition replaces it and opens the log again.
		m.fetchers.removePartition(p)
		w.partition = nil
		w.expectLog = true
	}
	p := &Partition{
		tp: w.tp, topicID: w.topic.id, config: &w.topic.config, manager: m, clock: m.o.Clock, logger: m.o.Logger,
	}
	pending := &pendingOpen{oldLogDeleted: m.deletions.doneChan(w.tp), expectLog: w.expectLog}
	if actions.Has(recovery.SalvageLog) {
		pending.salvageFor = w.state
	}
	p.pendingOpen.Store(pending)
	p.applyState(w.state, c)
	*w.slot = p
}

// applyState applies state, or stores it until the log is open. If the result has recovery.Reopen, it has taken the
// partition out of service instead, and a new one must open the log. In-flight requests may still reference this one.
func (p *Partition) applyState(state *metadata.Partition, c leadershipChangeOptions) recovery.Action {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state.Store(state)
	change := &c
	if u := p.pendingOpen.Load(); u != nil {
		u.roleOpts = c
		change = nil
	} else if p.role.Load().reflects(state) {
		change = nil
	}
	actions := p.reconcileLocked(recovery.MetadataChanged{}, change)
	if actions.Has(recovery.Reopen) {
		p.markOfflineLocked(errLogLost)
	}
	return actions
}

// startLeaderEpoch starts p's leader epoch, waiting for appends of the previous epoch. On failure
// it takes p offline.
func (m *Manager) startLeaderEpoch(p *Partition) {
	if err := p.startLeaderEpoch(); err != nil {
		m.handleEpochStartError(p, err)
	}
}

func (m *Manager) handleEpochStartError(p *Partition, err error) {
	m.o.Logger.Error("failed to start leader epoch; taking partition offline",
		"topic", p.tp.Topic, "partition", p.tp.Partition, "error", err)
	p.markOffline(err)
}

// Lookup is like Partition but does not open the log. isNew reports that the log has not been
// created yet and has never had records.
func (m *Manager) Lookup(name string, partition int32) (p *Partition, isNew bool) {
	p = m.findPartition(name, partition)
	if p == nil {
		return nil, false
	}
	u := p.pendingOpen.Load()
	if u == nil || u.expectLog {
		return p, false
	}
	return p, !m.o.Store.Unloaded(p.tp)
}

// NeedsLogOpen reports whether the partition's log still has to be loaded or created.
func (p *Partition) NeedsLogOpen() bool { return p.pendingOpen.Load() != nil }

// awaitsLogDeletion reports whether the log of a deleted same-named topic blocks log creation.
func (p *Partition) awaitsLogDeletion() bool {
	u := p.pendingOpen.Load()
	if u == nil || u.oldLogDeleted == nil {
		return false
	}
	select {
	case <-u.oldLogDeleted:
		return false
	default:
		return true
	}
}

// openPartition loads or creates the log and applies the partition's role, once. It returns when
// the partition is usable or offline.
func (m *Manager) openPartition(p *Partition) {
	if !p.NeedsLogOpen() {
		return
	}
	p.diskMu.Lock()
	defer p.diskMu.Unlock()
	u := p.pendingOpen.Load()
	if u == nil {
		return
	}
	if u.oldLogDeleted != nil {
		<-u.oldLogDeleted
	}
	// An attempt is repeated only if the metadata or the config has changed during it.
	attempt := recovery.Opened{IsNew: !u.expectLog, SalvageFor: u.salvageFor}
	for isOpen := false; !isOpen; {
		var err error
		if !p.isOffline() {
			p.log, err = p.openLog(u, &attempt)
		}
		isOpen = p.finishOpen(u, attempt, err)
	}
	if err := p.startLeaderEpochLocked(); err != nil {
		m.handleEpochStartError(p, err)
	}
}

// finishOpen applies the latest role and topic config after an attempt to open the log, which ended with err. It
// returns false, and applies no role, if the caller must open the log again.
func (p *Partition) finishOpen(u *pendingOpen, attempt recovery.Opened, err error) bool {
	attempt.Failed = err != nil
	attempt.StrayEnd = p.manager.o.Store.Strays().End(p.tp, logstore.UUID(p.topicID))
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.log != nil {
		p.applyConfigLocked()
	}
	c := u.roleOpts
	c.openErr = err
	if p.reconcileLocked(attempt, &c).Has(recovery.Reopen) {
		return false
	}
	p.pendingOpen.Store(nil)
	return true
}

// isOffline reports whether the partition is permanently out of service. It may be called before
// the role is set.
func (p *Partition) isOffline() bool {
	r := p.role.Load()
	return r != nil && r.offlineErr != nil
}

// OpenAll opens all unopened logs in the background and resumes log directory moves. Call it only after the broker
// has registered: earlier images describe its previous incarnation, whose leader epochs must not be restarted.
func (m *Manager) OpenAll() {
	m.resumeLogDirMoves()
	pending := m.unopenedPartitions()
	next := new(atomic.Int64)
	for range min(recoveryThreads(m.o.Config(), len(pending)), len(pending)) {
		m.runInBackground(func() { m.runOpenWorker(m.closing, pending, next) })
	}
}

// recoveryThreads returns num.recovery.threads.per.data.dir, whose default grows with the number of logs. With a
// cold page cache, loading a log waits for about eight small reads in sequence.
func recoveryThreads(v *config.Values, logs int) int {
	const logsPerThread, maxThreads = 2500, 16
	threads := int(config.Get(v, config.NumRecoveryThreadsPerDataDir))
	if _, isSet := v.Raw(config.NumRecoveryThreadsPerDataDir.Name()); isSet {
		return threads
	}
	return max(threads, min(logs/logsPerThread, maxThreads))
}

// logOpenConcurrency is the number of logs that OpenAndWait or a fetcher opens in parallel.
const logOpenConcurrency = 8

// OpenAndWait opens the logs of the given partitions, or of all partitions if only is nil. It
// returns when they are open or ctx is done.
func (m *Manager) OpenAndWait(ctx context.Context, only map[logstore.TopicPartition]bool) {
	var pending []*Partition
	for tp := range only {
		if p := m.findPartition(tp.Topic, tp.Partition); p != nil && p.NeedsLogOpen() {
			pending = append(pending, p)
		}
	}
	if only == nil {
		pending = m.unopenedPartitions()
	}
	var next atomic.Int64
	var workers sync.WaitGroup
	for range min(logOpenConcurrency, len(pending)) {
		workers.Go(func() { m.runOpenWorker(ctx, pending, &next) })
	}
	workers.Wait()
}

// maxLogOpenWait limits how long a fetcher blocks on opening logs. It is also the interval at which
// the fetcher polls logs that are still opening.
const maxLogOpenWait = 50 * time.Millisecond

// openFollowerLogs opens the logs of follower partitions. It waits at most maxLogOpenWait, because
// a log may need recovery.
func (m *Manager) openFollowerLogs(logs []*Partition) {
	ready := logs[:0:0]
	// A partition that waits for its old log to be deleted gets its own goroutine, so that it does
	// not block the workers that open the other logs.
	for _, p := range logs {
		if !p.awaitsLogDeletion() || !m.runInBackground(func() { m.openPartition(p) }) {
			ready = append(ready, p)
		}
	}
	var next atomic.Int64
	done := make(chan struct{}, logOpenConcurrency)
	open := func() {
		m.runOpenWorker(m.closing, ready, &next)
		done <- struct{}{}
	}
	workers := min(logOpenConcurrency, len(ready))
	for range workers {
		if !m.runInBackground(open) {
			open()
		}
	}
	timer := m.o.Clock.NewTimer(maxLogOpenWait)
	defer timer.Stop()
	for range workers {
		select {
		case <-done:
		case <-timer.C():
			return
		}
	}
}

func (m *Manager) unopenedPartitions() []*Partition {
	m.mu.RLock()
	defer m.mu.RUnlock()
	var pending []*Partition
	for _, t := range m.topics {
		for _, p := range *t.partitions.Load() {
			if p != nil && p.pendingOpen.Load() != nil {
				pending = append(pending, p)
			}
		}
	}
	return pending
}

// LoadProgress returns the number of local partitions and how many of them are loaded. New
// partitions count as loaded, because only logs that existed at startup are slow to open.
func (m *Manager) LoadProgress() (total, opened int) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, t := range m.topics {
		for _, p := range *t.partitions.Load() {
			if p == nil {
				continue
			}
			total++
			if u := p.pendingOpen.Load(); u == nil || !u.expectLog {
				opened++
			}
		}
	}
	return total, opened
}

// scheduleLogCreation creates the logs of new partitions after logCreationDelay, unless they are
// used earlier, and then reports their directories if unassigned is set.
func (m *Manager) scheduleLogCreation(partitions []*Partition, unassigned bool) {
	if len(partitions) == 0 {
		return
	}
	m.runInBackground(func() {
		timer := m.o.Clock.NewTimer(logCreationDelay)
		defer timer.Stop()
		select {
		case <-timer.C():
			m.runOpenWorker(m.closing, partitions, new(atomic.Int64))
			if unassigned {
				m.reportDirAssignments(partitions)
			}
		case <-m.closing.Done():
		}
	})
}

// runInBackground runs f on a goroutine that Close waits for. It returns false without running f
// after Close or in a simulation.
func (m *Manager) runInBackground(f func()) bool {
	m.backgroundMu.Lock()
	defer m.backgroundMu.Unlock()
	if m.closing.Err() != nil || m.simulated {
		return false
	}
	m.background.Go(f)
	return true
}

// runOpenWorker opens partitions until none remain. Concurrent workers share the index next.
func (m *Manager) runOpenWorker(ctx context.Context, partitions []*Partition, next *atomic.Int64) {
	for i := next.Add(1) - 1; int(i) < len(partitions) && ctx.Err() == nil; i = next.Add(1) - 1 {
		m.openPartition(partitions[i])
	}
}
