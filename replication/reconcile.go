package replication

import (
	"log/slog"
	"maps"
	"slices"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/replication/internal/recovery"
)

// This file connects a Partition to its recovery state machine. It collects facts and carries out decisions. The rules
// are in package recovery (docs/internals/replica-recovery.md).

// reconcile is reconcileLocked for an event that does not change the metadata.
func (p *Partition) reconcile(event recovery.Event) recovery.Action {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reconcileLocked(event, nil)
}

// reconcileLocked applies an event to the recovery state, publishes the decision in the role and starts its actions.
// If change is not nil, it also derives the role from p.state. It does no I/O. The caller holds mu.
//
// The caller carries out Reopen, DiscardLog and TakeOffline, because it has their cause and the locks that they need.
func (p *Partition) reconcileLocked(event recovery.Event, change *leadershipChangeOptions) recovery.Action {
	var log *logstore.Log
	if _, isOpened := event.(recovery.Opened); isOpened || p.recovery.Log != recovery.Unopened {
		log = p.log // Until then it belongs to the goroutine that opens it.
	}
	state := p.state.Load()
	role := p.role.Load()
	facts := p.facts(state, log, change)
	next, d := recovery.Step(p.recovery, facts, event)
	if d.Actions.Has(recovery.Reopen) {
		// next is the zero State. The caller repeats the attempt to open the log, or replaces p.
		return d.Actions
	}
	p.recovery = next
	if d.Actions.Has(recovery.ConfirmEnd) {
		// Otherwise even a clean shutdown would leave the end of the log unconfirmed.
		log.ConfirmEnd()
	}
	if change != nil {
		p.applyStateLocked(state, *change, d.Status)
	} else if role != nil && role.recovery != d.Status {
		updated := *role
		updated.recovery = d.Status
		p.role.Store(&updated)
		if d.AwaitsPeer != role.recovery.AwaitsPeer {
			p.watchers.wake(nil /* actions */)
		}
	}
	if d.Notices != 0 {
		logNotices(p.logger.With("topic", p.tp.Topic, "partition", p.tp.Partition), d.Notices, &facts, event, log)
	}
	p.startActions(&d, event)
	return d.Actions
}

// startActions runs under mu, so the directory assignments are queued in the order of their decisions.
func (p *Partition) startActions(d *recovery.Decision, event recovery.Event) {
	m := p.manager
	if d.Actions.Has(recovery.ScheduleTick) {
		m.needsTick.Store(true)
	}
	if d.Actions.Has(recovery.RaiseEpoch) {
		p.logger.Warn("log has a higher leader epoch than its partition; asking the controller to raise the epoch",
			"topic", p.tp.Topic, "partition", p.tp.Partition,
			"logEpoch", d.LostEpoch, "leaderEpoch", p.role.Load().leaderEpoch)
		m.startISRTasks()
		m.alterPartition.enqueue(p)
	}
	if d.Actions.Has(recovery.RefreshFetcher) {
		m.runAction(func() { m.fetchers.refreshPartition(p) })
	}
	if d.Actions.Has(recovery.RetireStrays) {
		m.runAction(func() { m.o.Store.Strays().Retire(p.tp, logstore.UUID(p.topicID)) })
	}
	if d.Actions.Has(recovery.FetchFromFollowers) {
		m.runInBackground(p.repairFromFollowers)
	}
	if d.Actions.Has(recovery.ReportPowerLoss) {
		logEnd := p.log.LogEndOffset()
		lastEpoch := d.PowerLossEpoch
		m.runAction(func() { p.log.ReportPowerLoss(logEnd, lastEpoch) })
	}
	if id, ok := m.directoryID(p.tp, d.Directory); ok && m.o.AssignDirs != nil {
		_, isTick := event.(recovery.Tick)
		m.o.AssignDirs([]DirAssignment{
			{Topic: p.topicID, Partition: p.tp.Partition, Directory: id, IsRepeated: isTick},
		})
	}
}

// runAction runs action in the background, or directly in a simulation.
func (m *Manager) runAction(action func()) {
	if !m.runInBackground(action) && m.simulated {
		action()
	}
}

// directoryID returns the ID to report for a replica. ok is false if there is none.
func (m *Manager) directoryID(tp logstore.TopicPartition, directory recovery.Directory) (id metadata.UUID, ok bool) {
	switch directory {
	case recovery.RealDirectory:
		dirID, exists := m.o.Store.PartitionDirID(tp)
		return metadata.UUID(dirID), exists
	case recovery.DegradedDirectory:
		return metadata.DegradedDirectory, true
	case recovery.ResignedDirectory:
		return metadata.ResignedDirectory, true
	case recovery.LostDirectory:
		return metadata.LostDirectory, true
	case recovery.NoAssignment:
	}
	return id, false
}

// onCorruptionChange implements logstore.ReplicaHooks.OnCorruptionChange. It runs under the log's locks, for which a
// holder of mu may be waiting.
func (m *Manager) onCorruptionChange(log *logstore.Log) {
	tp := log.TopicPartition()
	p := m.findPartition(tp.Topic, tp.Partition)
	if p == nil {
		return
	}
	if !p.mu.TryLock() {
		m.runInBackground(func() { p.reconcile(recovery.LogChanged{}) })
		return
	}
	defer p.mu.Unlock()
	p.reconcileLocked(recovery.LogChanged{}, nil)
}

// CheckReplicas resigns unfit replicas, returns recovered ones, and repeats each directory assignment that the metadata
// does not reflect yet. It must be called periodically. It performs no I/O, and is cheap while all replicas are
// healthy.
func (m *Manager) CheckReplicas() {
	unhealthy := map[logstore.UUID]recovery.Tick{}
	var uncreated recovery.Tick // The creation of a log may be blocked by any directory that is still in use.
	for _, d := range m.o.Store.DirStatuses() {
		condition := dirCondition(d.State, d.WritesBlocked, d.Full, d.WritesSlow)
		if d.SyncsSlow {
			condition = max(condition, recovery.Slow)
		}
		if condition != recovery.Healthy {
			unhealthy[d.ID] = recovery.Tick{Dir: condition, IsDirStalled: d.State == logstore.DirStalled}
		}
		if condition != recovery.Failed {
			uncreated.Dir = max(uncreated.Dir, condition)
		}
	}
	if !m.needsTick.Swap(false) && len(unhealthy) == 0 {
		return
	}
	topics := m.hostedTopics()
	for _, name := range slices.Sorted(maps.Keys(topics)) { // Keep simulations deterministic.
		for _, p := range *topics[name].partitions.Load() {
			if p == nil {
				continue
			}
			tick := uncreated
			if dirID, exists := m.o.Store.PartitionDirID(p.tp); exists {
				tick = unhealthy[dirID] // The zero Tick stands for a healthy directory.
			}
			p.reconcile(tick)
		}
	}
}

// dirCondition returns the condition that a log directory imposes on its replicas.
func dirCondition(state logstore.DirState, writesBlocked, full, slow bool) recovery.Condition {
	switch {
	case state == logstore.DirFailed:
		return recovery.Failed
	case writesBlocked:
		return recovery.Blocked
	case full:
		return recovery.ReadOnly
	case state == logstore.DirStalled, slow:
		return recovery.Degraded
	}
	return recovery.Healthy
}

func isStrict(v *config.Values) bool { return config.Get(v, config.SoleReplicaStrictEnable) }

// facts returns the input of recovery.Step. log is nil if it is missing or not open yet. change may be nil.
func (p *Partition) facts(
	state *metadata.Partition, log *logstore.Log, change *leadershipChangeOptions,
) recovery.Facts {
	var role replicaRole
	if current := p.role.Load(); current != nil {
		role = *current
	}
	if change != nil {
		role.mode = change.mode
	}
	m := p.manager
	c := p.config.Load()
	return recovery.Facts{
		Self:                  m.o.NodeID,
		Partition:             state,
		Log:                   logFacts(log),
		Now:                   p.now(),
		IsOffline:             role.offlineErr != nil,
		AnyDirOffline:         m.anyDirOffline(),
		IsStrict:              isStrict(m.o.Config()),
		SelfRepair:            m.selfRepairEnabled(),
		MinISR:                int(c.minInsync),
		AllowsUncleanElection: c.allowsUncleanElection,
		MayEndWithGap:         role.mode.rejectsWrites(),
		IsCopy:                role.mode.isCopy(),
	}
}

func logFacts(log *logstore.Log) recovery.LogFacts {
	if log == nil {
		return recovery.LogFacts{}
	}
	return recovery.LogFacts{
		Condition:     log.Condition(),
		Exists:        true,
		IsOnline:      log.CheckOnline() == nil,
		End:           log.LogEndOffset(),
		HighWatermark: log.HighWatermark(),
		LatestEpoch:   log.LatestEpoch(),
	}
}

// peerFetched returns the event for a follower's fetch. The caller holds mu.
func (p *Partition) peerFetched(f FollowerFetch) recovery.PeerFetched {
	e := recovery.PeerFetched{Replica: f.Replica, Offset: f.Offset, LastEpoch: f.LastEpoch, Retained: f.Retained}
	if p.isr != nil {
		e.IsLeading = true
		e.IsPrefix = p.isFollowerLogPrefix(f)
		e.ElectedEnd = min(p.isr.epochStart, p.log.LogEndOffset())
		e.ElectedEpoch = p.log.EpochAt(e.ElectedEnd - 1)
	}
	return e
}

// logNotices logs the notices of one decision. log may be nil.
func logNotices(
	logger *slog.Logger, notices recovery.Notice, f *recovery.Facts, event recovery.Event, log *logstore.Log,
) {
	fetch, _ := event.(recovery.PeerFetched)
	ends := []any{"logEndOffset", f.Log.End, "replica", fetch.Replica, "replicaLogEndOffset", fetch.Offset}
	peers := []any{"replicas", recovery.CompletePeers(f.Partition, f.Self)}
	for rest := notices; rest != 0; rest &= rest - 1 {
		switch lowest := rest & -rest; lowest {
		case recovery.NoticeResigning:
			logger.Warn("resigning replica", "error", log.Condition().Corruption)
		case recovery.NoticeRepairBlocked:
			logger.Warn("suspending the repair of the log until a replica is healthy and the disk has space",
				"lacksSpace", f.Log.LacksRepairSpace)
		case recovery.NoticeLogLost:
			logger.Warn("local log is lost; recovering from other replicas")
		case recovery.NoticeRebuilt:
			logger.Info("rebuilt replica rejoined the ISR")
		case recovery.NoticeUnreadable:
			logger.Error("the last eligible log is unreadable; giving up leadership until a restart")
		case recovery.NoticeLongerThanLastCopy:
			logger.Error("another replica may have records that this corrupt log lacks; see minikafka cluster health",
				"validEnd", f.Log.ValidEnd, "replica", fetch.Replica)
		case recovery.NoticeLongerIneligible:
			logger.Warn("a replica that is not eligible has a longer log after an unclean shutdown", ends...)
		case recovery.NoticeYielding:
			logger.Warn(
				"giving up leadership to an eligible replica whose log has another end after an unclean shutdown",
				ends...)
		case recovery.NoticeAwaitingPeer:
			logger.Warn("partition is offline until an eligible replica confirms the end of the log after an unclean "+
				"shutdown; start one of these brokers or repair its disk, or run an unclean leader election if their "+
				"data is lost", peers...)
		case recovery.NoticeAwaitingComparison:
			logger.Warn("partition is offline until the controller compares the logs of its replicas; check that this "+
				"broker receives metadata, and that the controller has the same unclean.leader.election.enable",
				peers...)
		case recovery.NoticeLeadingUnconfirmed:
			logger.Warn(
				"no eligible replica has confirmed the end of the log after an unclean shutdown; leading without it",
				peers...)
		}
	}
}
