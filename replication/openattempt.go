package replication

import (
	"fmt"

	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/replication/internal/recovery"
)

// This file makes one attempt to open a log. It gathers facts and carries out steps. The rules are
// in recovery.PlanOpen.

// openLog loads or creates the log, and records the attempt in *attempt. If it fails, requests to
// the partition return its error. The log can be non-nil even then. The caller holds diskMu.
func (p *Partition) openLog(u *pendingOpen, attempt *recovery.Opened) (*logstore.Log, error) {
	p.mu.RLock()
	state := p.state.Load()
	roleOpts := u.roleOpts
	config := p.config.Load().log
	p.mu.RUnlock()

	facts := p.facts(state, nil, &roleOpts)
	*attempt = recovery.BeginOpen(*attempt, facts)
	opener := logOpener{
		p:      p,
		store:  p.manager.o.Store,
		config: config,
		facts:  facts,
		redundancy: logstore.Redundancy{
			IsSoleReplica:   len(state.Replicas) == 1,
			IsReplicated:    len(state.Replicas) > 1,
			HasCompletePeer: recovery.HasCompletePeer(state, facts.Self),
			IsCopy:          facts.IsCopy,
			IsOutOfSync:     attempt.MayReplace,
			MaySalvage:      attempt.MaySalvage,
		},
	}
	step, err := opener.run(attempt)
	if step == recovery.AwaitPeer {
		p.manager.o.Logger.Warn("log is missing; the replica is offline until it is replicated again",
			"topic", p.tp.Topic, "partition", p.tp.Partition)
	} else if err != nil {
		p.manager.o.Logger.Error("failed to open log", "topic", p.tp.Topic, "partition", p.tp.Partition, "error", err)
	}
	p.loadedEnd = opener.loadedEnd
	return opener.result, err
}

// mayReplaceLog reports whether an attempt to open tp would now replace a missing log with an empty
// one that the leader fills.
func (m *Manager) mayReplaceLog(tp logstore.TopicPartition) bool {
	p := m.findPartition(tp.Topic, tp.Partition)
	if p == nil {
		return false
	}
	facts := p.facts(p.state.Load(), nil /* log */, nil /* change */)
	return recovery.BeginOpen(recovery.Opened{}, facts).MayReplace
}

// logOpener carries out the steps of one attempt to open a log.
type logOpener struct {
	p          *Partition
	store      *logstore.Store
	config     logstore.Config
	redundancy logstore.Redundancy
	facts      recovery.Facts // As of the last call of load.

	missingErr     error         // The evidence that a missing log has existed, or nil.
	missingEnd     int64         // The end offset from logstore.Store.MissingLog.
	withoutTopicID *logstore.Log // A log without a topic ID that this attempt has marked as stray.

	result    *logstore.Log // The log with which the attempt has ended, or nil.
	loadedEnd int64         // See Partition.loadedEnd.
}

// run carries out steps until one ends the attempt or fails, and returns the last one.
func (o *logOpener) run(attempt *recovery.Opened) (recovery.OpenStep, error) {
	o.store.UnloadForRetry(o.p.tp, o.redundancy)
	var step recovery.OpenStep
	for !step.IsLast() {
		log, err := o.load(attempt.IsNew)
		if err != nil {
			return step, err
		}
		*attempt, step = recovery.PlanOpen(*attempt, o.facts)
		if err := o.execute(step, log); err != nil {
			return step, err
		}
	}
	return step, nil
}

// load loads the log unless it is loaded, and updates the facts. The log is nil if there is none.
func (o *logOpener) load(isNew bool) (*logstore.Log, error) {
	p := o.p
	log := o.store.LoadReplica(p.tp, o.config, o.redundancy)
	if log != nil && metadata.UUID(log.TopicID()) != p.topicID {
		// This changes the ID only if the log's manifest shows that it belongs to this topic.
		if _, err := log.RestoreTopicID(p.topicID); err != nil {
			return nil, err
		}
	}
	o.facts.AnyDirOffline = p.manager.anyDirOffline() // A directory can fail during any step.
	o.facts.Log = logFacts(log)
	facts := &o.facts.Log
	if log != nil {
		id := metadata.UUID(log.TopicID())
		if other := metadata.UUID(log.ManifestTopicID()); id == (metadata.UUID{}) && other != p.topicID {
			id = other
		}
		facts.LacksTopicID = id == metadata.UUID{}
		facts.HasOtherTopicID = !facts.LacksTopicID && id != p.topicID
		facts.WasNeverAssigned = facts.HasOtherTopicID && p.manager.wasNeverAssigned(p.tp, id)
	} else if !isNew {
		var path string
		path, o.missingEnd = o.store.MissingLog(p.tp)
		o.missingErr = p.manager.checkLogNotLost(path, o.facts.Partition)
		facts.HasExisted = o.missingErr != nil
		facts.HadNoOffsets = o.missingEnd < 0 // 0 would mean that the end is unknown.
	}
	return log, nil
}

// execute carries out a step. log is the result of the last load.
func (o *logOpener) execute(step recovery.OpenStep, log *logstore.Log) error {
	p := o.p
	switch step {
	case recovery.MarkReplicaLost:
		p.manager.markReplicaLost(p.tp)
	case recovery.ReplaceLog:
		p.manager.o.Logger.Warn("log is corrupt; marking it stray and replicating it again from the leader",
			"topic", p.tp.Topic, "partition", p.tp.Partition, "leader", o.facts.Partition.Leader)
		return o.store.MarkStray(p.tp)
	case recovery.AdoptTopicID:
		_, err := log.AdoptTopicID(p.topicID)
		return err
	case recovery.MarkStray:
		if o.facts.Log.LacksTopicID {
			o.withoutTopicID = log
		}
		p.manager.markLogStray(p.tp, o.store.MarkStray)
	case recovery.RestoreStray:
		return o.restoreStray(log)
	case recovery.UseLog:
		o.result = log
		o.loadedEnd = log.LogEndOffset()
		o.reportLostEnd(log)
		return flushIfSoleReplica(log, o.facts.Partition)
	case recovery.RefetchLog:
		p.manager.o.Logger.Warn("log is missing; replicating it again from the leader",
			"topic", p.tp.Topic, "partition", p.tp.Partition, "leader", o.facts.Partition.Leader)
		o.store.ReleaseMissingLogs(p.tp, p.manager.mayReplaceLog)
		return o.create(step)
	case recovery.CreateLog, recovery.StartAfterLoss:
		return o.create(step)
	case recovery.AwaitPeer, recovery.StayOffline:
		return fmt.Errorf("%w: %w", logstore.ErrStorage, o.missingErr)
	}
	return nil
}

// restoreStray replaces current, if it is nil or empty, with a stray log. That log loads without
// the checkpoints that revealed its damage, so the records beyond its valid end are set aside.
func (o *logOpener) restoreStray(current *logstore.Log) error {
	tp := o.p.tp
	topicID := logstore.UUID(o.p.topicID)
	validEnd := o.store.Strays().End(tp, topicID)
	if err := o.store.RestoreStray(tp, topicID); err != nil {
		return err
	}
	log := o.store.LoadReplica(tp, o.config, o.redundancy)
	if log == nil || log == current || log.Condition().IsCorrupt() {
		return nil
	}
	if validEnd == 0 || log.LogEndOffset() <= validEnd {
		return nil
	}
	return log.Truncate(validEnd, logstore.SetAside)
}

// create creates the log for CreateLog, RefetchLog or StartAfterLoss.
func (o *logOpener) create(step recovery.OpenStep) error {
	p := o.p
	o.store.ClearMissing(p.tp)
	log, err := o.store.CreateReplica(p.tp, p.topicID, o.config, o.redundancy)
	if err != nil {
		return err
	}
	o.result = log
	// The log has records if an operator has just restored its directory.
	if step == recovery.StartAfterLoss && log.LogEndOffset() == 0 {
		cause := o.missingErr
		if o.redundancy.IsReplicated { // A replica that returned alone would follow the empty log.
			const advice = "if disks are only unmounted, stop all affected nodes, mount, then start them"
			cause = fmt.Errorf("%w; %s", cause, advice)
		}
		if err := log.StartAfterLoss(o.missingEnd, cause); err != nil {
			return err
		}
	}
	// This attempt has marked a corrupt log without a topic ID as stray, so its records are lost.
	if o.withoutTopicID != nil {
		log.InheritLoss(o.withoutTopicID)
		o.reportLostEnd(log)
	}
	return nil
}

// reportLostEnd writes a loss report if the log has lost its last records.
func (o *logOpener) reportLostEnd(log *logstore.Log) {
	o.facts.Log = logFacts(log)
	if epoch, ok := recovery.LostEndEpoch(o.facts); ok {
		log.ReportLostEnd(epoch)
	}
}
