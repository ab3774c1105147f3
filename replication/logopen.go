package replication

import (
	"context"
	"fmt"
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
	// The log was lost or corrupt and is replicated again from the leader.
	refetch bool
	// isMissing and triedSalvage are the fields of recovery.Opened for the last attempt.
	isMissing, triedSalvage bool
	// lostLog is the last eligible log, if it has lost its topic ID and its records and is replaced.
	lostLog     *logstore.Log
	mustSalvage bool // See recovery.SalvageLog.
	hadPeer     bool // A complete peer existed when the salvage was decided, so it lacks the records too.
	// skippedStray is recovery.OpenPlan.SkipsStray, once an attempt has reached the stray log.
	skippedStray bool
	// loadState is the partition metadata with which the last attempt to open the log began.
	loadState *metadata.Partition
	// roleOpts are applied with Partition.state once the log is open. They are guarded by Partition.mu.
	roleOpts leadershipChangeOptions
}

// IsInitialized reports whether the log is open and, on a leader, the leader epoch has started. The
// next append then lands at the log end offset.
func (p *Partition) IsInitialized() bool {
	return !p.NeedsLogOpen() && !p.role.Load().needsEpochStart()
}

// applyReplicaUpdate applies a partition's new role, or defers it until the log is opened. It does
// no disk I/O.
func (m *Manager) applyReplicaUpdate(w *replicaUpdate, c leadershipChangeOptions) {
	if len(w.state.Replicas) > 1 {
		m.hostsReplicatedLog.Store(true)
	}
	var actions recovery.Action
	if p := w.partition; p != nil {
		if actions = p.applyState(w.state, c); !actions.Has(recovery.Reopen) {
			if !p.NeedsLogOpen() && p.role.Load().needsEpochStart() {
				m.runInBackground(func() { m.startLeaderEpoch(p) })
			}
			return
		}
		m.fetchers.removePartition(p)
		w.partition, w.expectLog = nil, true
	}
	p := &Partition{
		tp: w.tp, topicID: w.topic.id, config: &w.topic.config, manager: m, clock: m.o.Clock, logger: m.o.Logger,
	}
	p.pendingOpen.Store(&pendingOpen{
		oldLogDeleted: m.deletions.doneChan(w.tp),
		expectLog:     w.expectLog,
		mustSalvage:   actions.Has(recovery.SalvageLog),
		hadPeer:       recovery.HasCompletePeer(w.state, m.o.NodeID),
	})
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
		u.roleOpts, change = c, nil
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
	return p, u != nil && !u.expectLog && !m.o.Store.Unloaded(p.tp) && m.initialLogFor(p.tp) == nil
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
	// A leader does not skip its stray log, so a second attempt succeeds unless the state changes again.
	for isOpen := false; !isOpen; {
		err := m.openLog(p, u)
		if err != nil && u.isMissing && m.planOpen(u.loadState).RecoversFromPeer &&
			u.loadState.ReplicaDirectory(m.o.NodeID) != metadata.LostDirectory {
			m.o.Logger.Warn("log is missing; the replica is offline until it is replicated again",
				"topic", p.tp.Topic, "partition", p.tp.Partition)
		} else if err != nil {
			m.o.Logger.Error("failed to open log", "topic", p.tp.Topic, "partition", p.tp.Partition, "error", err)
		}
		isOpen = p.finishOpen(u, err)
	}
	if err := p.startLeaderEpochLocked(); err != nil {
		m.handleEpochStartError(p, err)
	}
}

// finishOpen applies the latest role and topic config after an attempt to open the log, which ended with err. It
// returns false, and applies no role, if the caller must open the log again.
func (p *Partition) finishOpen(u *pendingOpen, err error) bool {
	opened := recovery.Opened{
		PlannedFor: u.loadState, Failed: err != nil, IsNew: !u.expectLog, WasReplaced: u.refetch,
		IsMissing: u.isMissing, TriedSalvage: u.triedSalvage,
		SkippedStray: u.skippedStray, StrayEnd: p.manager.o.Store.Strays().End(p.tp, logstore.UUID(p.topicID)),
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.log != nil {
		p.applyConfigLocked()
	}
	c := u.roleOpts
	c.openErr = err
	if p.reconcileLocked(opened, &c).Has(recovery.Reopen) {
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

// openLog loads or creates the log. If it fails, requests to the partition return its error.
func (m *Manager) openLog(p *Partition, u *pendingOpen) error {
	if u.oldLogDeleted != nil {
		<-u.oldLogDeleted
	}
	if p.isOffline() {
		return nil
	}
	p.log, p.loadedEnd = nil, 0 // Nothing of an earlier attempt's log may remain.
	p.mu.RLock()
	state, c := p.state.Load(), p.config.Load().log
	r := logstore.Redundancy{IsCopy: u.roleOpts.mode.isCopy()}
	p.mu.RUnlock()
	r.IsReplicated = len(state.Replicas) > 1
	r.IsSoleReplica = !r.IsReplicated
	r.HasCompletePeer = recovery.HasCompletePeer(state, m.o.NodeID)
	r.MaySalvage = m.planOpen(state).MaySalvage || u.mustSalvage && (u.hadPeer || !r.HasCompletePeer)
	r.IsOutOfSync = m.planOpen(state).MayReplace
	m.o.Store.UnloadForRetry(p.tp, r)
	u.loadState, u.isMissing, u.triedSalvage = state, false, r.MaySalvage
	log := m.o.Store.LoadReplica(p.tp, c, r)
	if log != nil && metadata.UUID(log.TopicID()) != p.topicID && !mustKeepFailedLog(log, r) {
		if !r.HasCompletePeer && log.Condition().IsCorrupt && log.TopicID() == (logstore.UUID{}) {
			u.lostLog = log
		}
		if err := m.resolveTopicIDMismatch(p, log, state, u.expectLog); err != nil {
			return err
		}
	}
	if log != nil && log.Condition().IsCorrupt && m.planOpen(state).MayReplace {
		m.o.Logger.Warn("log is corrupt; marking it stray and replicating it again from the leader",
			"topic", p.tp.Topic, "partition", p.tp.Partition, "leader", state.Leader)
		if err := m.o.Store.MarkStray(p.tp); err != nil {
			return err
		}
		u.refetch = true
	}
	if u.skippedStray = m.planOpen(state).SkipsStray; !u.skippedStray {
		if err := m.restoreStray(p, c, r); err != nil {
			return err
		}
	}
	if log = m.o.Store.LoadReplica(p.tp, c, r); log != nil {
		p.log = log
		p.loadedEnd = log.LogEndOffset()
		p.reportLostEnd(state, r)
		return p.flushIfSoleReplica(state)
	}
	return m.createLog(p, u, state, c, r)
}

// planOpen is called for each decision, because a directory can fail while a log is loaded.
func (m *Manager) planOpen(state *metadata.Partition) recovery.OpenPlan {
	return recovery.PlanOpen(state, m.o.NodeID, m.anyDirOffline(), isStrict(m.o.Config()))
}

func isStrict(v *config.Values) bool { return config.Get(v, config.SoleReplicaStrictEnable) }

// restoreStray replaces a missing or empty log with its stray log, if there is one. That log loads without the
// checkpoints that revealed its damage, so the records beyond its valid end are set aside.
func (m *Manager) restoreStray(p *Partition, c logstore.Config, r logstore.Redundancy) error {
	store := m.o.Store
	replaced := store.LoadReplica(p.tp, c, r)
	validEnd := store.Strays().End(p.tp, logstore.UUID(p.topicID))
	if err := store.RestoreStray(p.tp, logstore.UUID(p.topicID)); err != nil {
		return err
	}
	log := store.LoadReplica(p.tp, c, r)
	if log == nil || log == replaced || validEnd == 0 || log.LogEndOffset() <= validEnd || log.Condition().IsCorrupt {
		return nil
	}
	return log.Truncate(validEnd, logstore.SetAside)
}

// reportLostEnd reports the records that a log that was just opened has lost, unless a mirror copies them again.
func (p *Partition) reportLostEnd(state *metadata.Partition, r logstore.Redundancy) {
	switch {
	case r.IsCopy:
	case p.log.CheckOnline() == nil && state.HasLostEpoch(p.log.LatestEpoch()):
		p.log.ReportLostEnd(p.log.LatestEpoch() + 1)
	default:
		p.log.ReportLostEnd(state.LeaderEpoch)
	}
}

// mustKeepFailedLog reports whether a log that lacks the partition's topic ID must stay offline under its name.
// An empty replacement could lead.
func mustKeepFailedLog(log *logstore.Log, r logstore.Redundancy) bool {
	if log.TopicID() != (logstore.UUID{}) {
		return false // It belongs to another topic.
	}
	if !r.HasCompletePeer && log.Condition().IsUnreadable {
		return true // It may be the only copy, and the next start loads it again.
	}
	// It has lost its topic ID together with its records, and is recovered from the peer like any corrupt log.
	return log.Condition().ReliesOnPeer
}

// createLog creates the log of a new replica, or of one that may replace its lost log.
func (m *Manager) createLog(
	p *Partition, u *pendingOpen, state *metadata.Partition, c logstore.Config, r logstore.Redundancy,
) error {
	var lost error
	plan := m.planOpen(state)
	path, end := m.o.Store.MissingLog(p.tp)
	if u.expectLog && !u.refetch {
		lost = m.checkLogNotLost(path, state)
	}
	if lost != nil {
		if u.isMissing = !plan.MayReplace && !plan.MayStartEmpty; u.isMissing {
			return fmt.Errorf("%w: %w", logstore.ErrStorage, lost)
		}
		if plan.MayReplace {
			m.o.Logger.Warn("log is missing; replicating it again from the leader",
				"topic", p.tp.Topic, "partition", p.tp.Partition, "leader", state.Leader)
		}
		m.o.Store.ClearMissing(p.tp)
		u.refetch = true
	}
	log, err := m.o.Store.CreateReplica(p.tp, p.topicID, c, r)
	p.log = log
	// An operator may have just restored the log, and a mirror copies its records again.
	if lost != nil && plan.MayStartEmpty && err == nil && log.LogEndOffset() == 0 && end >= 0 && !r.IsCopy {
		if len(state.Replicas) > 1 { // A replica that returned alone would follow the empty log.
			lost = fmt.Errorf("%w; if disks are only unmounted, stop all affected nodes, mount, then start them", lost)
		}
		err = log.StartAfterLoss(end, lost)
	}
	if u.lostLog != nil && err == nil {
		log.InheritLoss(u.lostLog)
		p.reportLostEnd(state, r)
	}
	if copied := m.initialLogFor(p.tp); copied != nil && err == nil {
		err = log.Populate(copied)
	}
	return err
}

// SetInitialLogs sets the log copies from which logs created from now on are restored before their
// first use. With nil, new logs start empty again.
func (m *Manager) SetInitialLogs(copies map[logstore.TopicPartition]*logstore.Contents) {
	m.initialLogs.Store(&copies)
}

func (m *Manager) initialLogFor(tp logstore.TopicPartition) *logstore.Contents {
	if copies := m.initialLogs.Load(); copies != nil {
		return (*copies)[tp]
	}
	return nil
}

// resolveTopicIDMismatch handles a log whose stored topic ID differs from the metadata. A power
// failure may have lost or torn partition.metadata, but may also have undone the deletion of a
// same-named topic. So if another replica leads, the records are replicated again instead of
// trusted.
func (m *Manager) resolveTopicIDMismatch(
	p *Partition, log *logstore.Log, state *metadata.Partition, expectLog bool,
) error {
	if restored, err := log.RestoreTopicID(p.topicID); restored || err != nil {
		return err
	}
	if log.LogEndOffset() == 0 || !m.planOpen(state).MayReplace {
		if adopted, err := log.AdoptTopicID(p.topicID); adopted || err != nil {
			return err
		}
	}
	// A log that this process created has no history. It is still here if its deletion has failed.
	if id := metadata.UUID(log.TopicID()); expectLog && id != (metadata.UUID{}) && m.wasNeverAssigned(p.tp, id) {
		m.markReplicaLost(p.tp)
		return nil
	}
	// The topic may have been deleted and recreated while this broker was down.
	m.markLogStray(p.tp, m.o.Store.MarkStray)
	return nil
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
