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
	// The log was lost or corrupt and is replicated again from the leader.
	refetch bool
	// isMissing is true if the log is missing, and is replicated again once the replica has left the ISR and ELR.
	isMissing bool
	// lostLog is the last eligible log, if it has lost its topic ID and its records and is replaced.
	lostLog *logstore.Log
	// isLossShared is true if the log must be truncated first; see lostend.go.
	isLossShared bool
	// loadState is the partition metadata with which the last attempt to open the log began.
	loadState *metadata.Partition
	// state is the latest partition metadata, applied with roleOpts once the log is open. Both are
	// guarded by Partition.mu.
	state    *metadata.Partition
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
	if isFaultMarker(w.state.ReplicaDirectory(m.o.NodeID)) {
		m.resignationsDirty.Store(true)
	}
	if len(w.state.Replicas) > 1 {
		m.hostsReplicatedLog.Store(true)
	}
	p := w.partition
	// The log may have been opened after the update was planned.
	if p != nil && (!p.applyState(w.state, c) || m.mustRefetchLog(p, w.state)) {
		m.retirePartition(p)
		w.partition = nil
		w.expectLog = true
	}
	if w.partition == nil {
		p = &Partition{
			manager:        m,
			tp:             w.tp,
			topicID:        w.topic.id,
			config:         &w.topic.config,
			clock:          m.o.Clock,
			clockSkew:      m.o.ClockSkew,
			logger:         m.o.Logger,
			alterPartition: m.alterPartition,
			throttles:      m.throttles,
		}
		p.shadow.metadata = w.state
		p.pendingOpen.Store(&pendingOpen{
			oldLogDeleted: m.deletions.doneChan(w.tp),
			expectLog:     w.expectLog,
			isLossShared:  w.isLossShared,
			state:         w.state,
			roleOpts:      c,
		})
		*w.slot = p
		return
	}
	if !p.NeedsLogOpen() && p.role.Load().needsEpochStart() {
		m.runInBackground(func() { m.startLeaderEpoch(p) })
	}
	if !p.NeedsLogOpen() {
		m.requestEpochRaise(p)
	}
	if p.mustRevertLostDirectory(w.state, m.o.NodeID) {
		// The replica has given up leadership, or its log was replaced before the report took effect.
		m.revertLostDirectory(p)
	}
	m.yieldIfUnreadable(p)
	m.retireStraysIfInSync(p, w.state)
}

// applyState applies state, or stores it until the log is open. It does neither and returns false if the log must be
// opened again.
func (p *Partition) applyState(state *metadata.Partition, c leadershipChangeOptions) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if u := p.pendingOpen.Load(); u != nil {
		u.state, u.roleOpts = state, c
		p.shadow.metadata = state
		return true
	}
	if p.mustReopen(state, c.nodeID) {
		return false
	}
	p.applyStateLocked(state, c)
	return true
}

// mustReopen reports whether a log was opened in reliance on another replica, and state needs its own records. If
// all replicas have the same damage, each relies on the others, and the last must do without.
func (p *Partition) mustReopen(state *metadata.Partition, self int32) bool {
	return p.reliesOnPeer() && !hasCompletePeer(state, self) || p.mustRestoreStray(state, self)
}

// mustRefetchLog reports whether p has been opened without a usable log, and state allows it to replace that log.
func (m *Manager) mustRefetchLog(p *Partition, state *metadata.Partition) bool {
	return !p.NeedsLogOpen() && p.isLogLost() && m.canRefetchLog(state)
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
	if u.isLossShared && !p.isOffline() {
		m.truncateSharedLoss(p)
	}
	var state *metadata.Partition
	var err error
	// A leader does not skip its stray log, so a second attempt succeeds unless the state changes again.
	for state == nil {
		if err = m.openLog(p, u); err != nil && u.isMissing {
			m.o.Logger.Warn("log is missing; the replica is offline until it is replicated again",
				"topic", p.tp.Topic, "partition", p.tp.Partition)
		} else if err != nil {
			m.o.Logger.Error("failed to open log", "topic", p.tp.Topic, "partition", p.tp.Partition, "error", err)
		}
		p.rebuilding.Store(u.refetch)
		p.strayEnd.Store(m.o.Store.Strays().End(p.tp, logstore.UUID(p.topicID)))
		p.hasStray.Store(p.strayEnd.Load() > 0)
		p.lostEnd = m.newLostEndCheck(p)
		p.powerLoss = m.newPowerLossCheck(p)
		state = m.finishOpen(p, u, m.newTailCheck(p, u), err)
	}
	if err := p.startLeaderEpochLocked(); err != nil {
		m.handleEpochStartError(p, err)
	}
	m.requestEpochRaise(p)
	// If the last complete peer was lost during the load, the report causes the update that repeats it.
	hasFailed := err != nil || p.log != nil && p.log.Condition().IsCorrupt
	if hasFailed && m.canRecoverFromPeers(state) || p.reliesOnPeer() ||
		p.mustRestoreStray(state, m.o.NodeID) {
		m.scheduleLostLogReport(p)
	} else if p.log != nil && p.log.Condition().Corruption != nil {
		m.resignIfCorrupt(p)
	}
	m.yieldIfUnreadable(p)
	m.retireStraysIfInSync(p, state)
	// The last replica may have reported its log lost before it loaded it again without a peer. No further
	// metadata update need follow, and it cannot be elected until it reports its directory.
	if u.refetch || p.mustRevertLostDirectory(state, m.o.NodeID) {
		m.revertLostDirectory(p)
	}
}

// mustRepeatOpen reports whether the partition's state has changed during an attempt to open the log, in a way that
// makes the result obsolete. err is the error of that attempt. The caller holds p.mu.
func (m *Manager) mustRepeatOpen(p *Partition, u *pendingOpen, err error) bool {
	self := m.o.NodeID
	switch {
	case p.isOffline():
		return false
	case p.isLogLost() && !m.isOutOfSyncFollower(u.loadState) && m.isOutOfSyncFollower(u.state):
		return true // If the log is already reported as lost, no further update would replace it.
	case err != nil:
		return false
	case p.reliesOnPeer() && hasCompletePeer(u.loadState, self) && !hasCompletePeer(u.state, self):
		return true // A comparison of the logs would ignore this one.
	}
	// A replica that was elected uncleanly while it replaced its log must not lead with the empty replacement.
	return u.state.Leader == self && p.mustRestoreStray(u.state, self)
}

// finishOpen applies the latest role and topic config after the log was opened. It returns nil, and applies
// nothing, if the caller must open the log again.
func (m *Manager) finishOpen(p *Partition, u *pendingOpen, check *tailCheck, err error) *metadata.Partition {
	p.mu.Lock()
	defer p.mu.Unlock()
	opened := recovery.Opened{
		PlannedFor: u.loadState, Failed: err != nil, IsNew: !u.expectLog, WasReplaced: u.refetch,
		SkippedStray: p.skippedStray, StrayEnd: p.strayEnd.Load(),
	}
	p.compareReopen(u.state, opened, m.mustRepeatOpen(p, u, err), false)
	if m.mustRepeatOpen(p, u, err) {
		return nil
	}
	p.shadow.opened, p.shadow.hadPowerLoss = &opened, p.powerLoss != nil
	if err != nil && !p.isOffline() {
		p.markOfflineLocked(err)
	}
	if p.log != nil {
		p.applyConfigLocked()
	}
	p.tailCheck = check
	p.applyStateLocked(u.state, u.roleOpts)
	p.pendingOpen.Store(nil)
	return u.state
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
	p.mu.RLock()
	state, c := u.state, p.config.Load().log
	r := logstore.Redundancy{IsCopy: u.roleOpts.mirror != nil && u.roleOpts.mirror.State.IsCopy()}
	p.mu.RUnlock()
	r.IsReplicated = len(state.Replicas) > 1
	r.IsSoleReplica = !r.IsReplicated
	if r.HasCompletePeer = hasCompletePeer(state, m.o.NodeID); !r.HasCompletePeer {
		m.o.Store.UnloadIfReliesOnPeer(p.tp)
	}
	u.loadState = state
	log := m.o.Store.LoadReplica(p.tp, c, r)
	if log != nil && metadata.UUID(log.TopicID()) != p.topicID && !mustKeepFailedLog(log, r) {
		if !r.HasCompletePeer && log.Condition().IsCorrupt && log.TopicID() == (logstore.UUID{}) {
			u.lostLog = log
		}
		if err := m.resolveTopicIDMismatch(p, log, state, u.expectLog); err != nil {
			return err
		}
	}
	if log != nil && log.Condition().IsCorrupt && m.canRefetchLog(state) {
		m.o.Logger.Warn("log is corrupt; marking it stray and replicating it again from the leader",
			"topic", p.tp.Topic, "partition", p.tp.Partition, "leader", state.Leader)
		if err := m.o.Store.MarkStray(p.tp); err != nil {
			return err
		}
		u.refetch = true
	}
	// An out-of-sync follower must not restore a stray log: in a compacted topic it could resurrect
	// keys whose tombstones have been removed.
	if p.skippedStray = m.isOutOfSyncFollower(state); !p.skippedStray {
		if err := m.restoreStray(p, c, r); err != nil {
			return err
		}
	}
	if log = m.o.Store.LoadReplica(p.tp, c, r); log != nil {
		p.log = log
		p.loadedEnd = log.LogEndOffset()
		p.highWatermark.Store(log.HighWatermark())
		p.reportLostEnd(state, r)
		return p.flushIfSoleReplica(state)
	}
	return m.createLog(p, u, state, c, r)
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

// createLog creates the log of a new replica, or of one that may fetch its lost log again.
func (m *Manager) createLog(
	p *Partition, u *pendingOpen, state *metadata.Partition, c logstore.Config, r logstore.Redundancy,
) error {
	if u.expectLog && !u.refetch {
		if err := m.checkLogNotLost(p, state); err != nil {
			if !m.canRefetchLog(state) {
				u.isMissing = m.canRecoverFromPeers(state) &&
					state.ReplicaDirectory(m.o.NodeID) != metadata.LostDirectory
				return m.explainLostLog(p, state, err)
			}
			m.o.Logger.Warn("log is missing; replicating it again from the leader",
				"topic", p.tp.Topic, "partition", p.tp.Partition, "leader", state.Leader)
			m.o.Store.ClearMissing(p.tp)
			u.refetch = true
		}
	}
	log, err := m.o.Store.CreateReplica(p.tp, p.topicID, c, r)
	p.log = log
	if u.lostLog != nil && err == nil {
		log.InheritLoss(u.lostLog)
		p.reportLostEnd(state, r)
	}
	if copied := m.initialLogFor(p.tp); copied != nil && err == nil {
		err = log.Populate(copied)
		p.highWatermark.Store(log.HighWatermark())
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
	if log.LogEndOffset() == 0 || !m.canRefetchLog(state) {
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

// OpenAll opens all unopened logs on num.recovery.threads.per.data.dir background goroutines and
// resumes log directory moves. Call it only after the broker has registered: earlier images
// describe its previous incarnation, whose leader epochs must not be restarted.
func (m *Manager) OpenAll() {
	m.resumeLogDirMoves()
	pending := m.unopenedPartitions()
	next := new(atomic.Int64)
	for range min(int(config.Get(m.o.Config(), config.NumRecoveryThreadsPerDataDir)), len(pending)) {
		m.runInBackground(func() { m.runOpenWorker(m.closing, pending, next) })
	}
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
