package replication

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/replication/internal/recovery"
)

// This file runs the periodic progress checks (docs/design/replication.md). They perform no disk I/O.

// startProgressChecks starts the checks, unless they are running.
func (m *Manager) startProgressChecks() {
	m.startProgress.Do(func() { m.runInBackground(m.runProgressChecks) })
}

func (m *Manager) runProgressChecks() {
	timer := clock.WithoutOffset(m.o.Clock).NewTimer(progressCheckInterval)
	defer timer.Stop()
	for checks := 1; ; checks++ {
		select {
		case <-timer.C():
		case <-m.closing.Done():
			return
		}
		for _, b := range m.checkProgress() {
			m.probeBroker(b)
		}
		if checks%checksPerSuccessorProbe == 0 {
			m.probeSuccessor()
		}
		timer.Reset(progressCheckInterval)
	}
}

// checkProgress runs each check once and returns the brokers to probe.
func (m *Manager) checkProgress() (probe []*metadata.Broker) {
	m.applyMu.Lock()
	image := m.lastImage
	m.maybeSplitFetchersByDir(image)
	m.applyMu.Unlock()

	m.checkFollowers()
	ids, report := m.checkReachability(image)
	report.Logs = m.logPositions(image)
	if previous := m.UnreachableBrokers(); !slices.Equal(previous, report.Unreachable) {
		m.unreachable.Store(&report.Unreachable)
		if len(report.Unreachable) > 0 {
			m.o.Logger.Warn("brokers do not respond on the inter-broker listener; check the network and their limits",
				"brokers", report.Unreachable)
		} else {
			m.o.Logger.Info("brokers are no longer reported as unreachable", "brokers", previous)
		}
	}
	if m.o.OnReport != nil {
		m.o.OnReport(report)
	}
	for _, id := range ids {
		probe = append(probe, image.Broker(id))
	}
	return probe
}

func (m *Manager) selfRepairEnabled() bool { return config.Get(m.o.Config(), config.SelfRepairEnable) }

// commitsMayWait reports whether a leader's commits depend on followers or on flushes.
func (p *Partition) commitsMayWait() bool { return !p.role.Load().soleReplica || p.flushesByCount() }

// checkFollowers detects slow commits of the local leaders, and removes persistently slow followers from
// their ISRs.
func (m *Manager) checkFollowers() {
	enabled := m.selfRepairEnabled()
	controllerIgnoresLogs := m.o.ControllerIgnoresLogs != nil && m.o.ControllerIgnoresLogs()
	delayed := map[int32]bool{}
	removed := map[int32]int{}
	m.forEachLeader((*Partition).commitsMayWait, func(p *Partition) {
		if p.role.Load().soleReplica {
			p.isr.checkSoleProgress(p.log.HighWatermark(), p.needsFlush())
			return
		}
		if p.role.Load().recovery.AwaitsPeer {
			p.reconcileLocked(recovery.ProgressChecked{ControllerIgnoresLogs: controllerIgnoresLogs}, nil)
		}
		p.maybeClearELR() // The wait for a peer may have ended, or the controller may have rejected a proposal.
		p.isr.flushLatency = 0
		if p.flushesByCount() {
			p.isr.flushLatency = time.Duration(p.flushLatency.Load())
		}
		for _, id := range p.isr.checkProgress(p.now(), !p.logIsIdle() || p.needsFlush()) {
			delayed[id] = true
		}
		if !enabled {
			p.isr.readmitSlowFollowers()
		} else if id, ok := p.isr.maybeRemoveSlowFollower(); ok {
			removed[id]++
			m.alterPartition.changes.Shrinks.Add(1)
			m.alterPartition.enqueue(p)
		}
	})
	for id := range delayed {
		// If the leader cannot reach the follower either, then exchanging their roles would not help.
		// This makes checkReachability count the follower's silence, and probe it.
		m.fetchers.contactWith(id).waiting.Store(true)
	}
	for id, partitions := range removed {
		m.o.Logger.Warn("removing a follower that delays commits from the ISR; check its disk and network",
			"follower", id, "partitions", partitions)
	}
}

// maxReportedLogs limits the size of a heartbeat to about 500 KB.
const maxReportedLogs = 4000

// logPositions returns the ends of the open local logs whose partitions need unclean recovery,
// or whose leader is this broker and waits for a peer.
//
// All brokers use the same order, in which partitions that wait for an inactive broker come last. The
// first partition that can be recovered is thus in the report of each replica, despite the limit. A wait for
// a comparison does not depend on an inactive broker, and ends only if it is reported.
func (m *Manager) logPositions(image *metadata.Image) []metadata.LogPosition {
	var ready, blocked []metadata.LogPosition
	isInactive := func(id int32) bool { return image.Broker(id) != nil && !image.Broker(id).Active() }
	for t := range image.Topics() {
		for i := range t.Partitions {
			state := &t.Partitions[i]
			waits, awaitsComparison := m.leaderWaits(t, int32(i))
			if !state.NeedsUncleanRecovery() && !waits {
				continue
			}
			position, ok := m.logPosition(t, int32(i))
			if !ok {
				continue
			}
			if !awaitsComparison && slices.ContainsFunc(state.Replicas, isInactive) {
				blocked = append(blocked, position)
			} else {
				ready = append(ready, position)
			}
		}
	}
	compare := func(a, b metadata.LogPosition) int {
		return cmp.Or(bytes.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.Partition, b.Partition))
	}
	slices.SortFunc(ready, compare)
	slices.SortFunc(blocked, compare)
	all := slices.Concat(ready, blocked)
	return all[:min(len(all), maxReportedLogs)]
}

// leaderWaits reports whether this broker leads a partition but does not serve it, and whether the controller should
// end that wait with a comparison of the logs.
func (m *Manager) leaderWaits(t *metadata.Topic, partition int32) (waits, awaitsComparison bool) {
	if state := &t.Partitions[partition]; state.Leader != m.o.NodeID || len(state.ISR) == len(state.Replicas) {
		return false, false
	}
	p := m.findPartition(t.Name, partition)
	if p == nil {
		return false, false
	}
	peers, waits := p.AwaitedPeers()
	return waits, waits && recovery.IsComparisonDue(len(peers) > 0, p.config.Load().allowsUncleanElection)
}

// logPosition returns the end of a local log. ok is false if there is no replica, or its log is not
// open yet, is being written or is about to be replaced with its stray log.
func (m *Manager) logPosition(t *metadata.Topic, partition int32) (position metadata.LogPosition, ok bool) {
	p := m.findPartition(t.Name, partition)
	if p == nil || p.topicID != t.ID || m.o.BrokerEpoch() < 0 {
		return position, false
	}
	if m.simulated {
		m.openPartition(p) // Otherwise OpenAll does.
	}
	if p.NeedsLogOpen() || !p.logIsIdle() {
		return position, false
	}
	p.mu.RLock()
	mayReport := p.recovery.MayReportPosition(p.facts(&t.Partitions[partition], p.log, nil /* change */))
	p.mu.RUnlock()
	if !mayReport {
		return position, false
	}
	position = metadata.LogPosition{
		Topic:       t.ID,
		Partition:   partition,
		LeaderEpoch: t.Partitions[partition].LeaderEpoch,
		LastEpoch:   -1,
		EndOffset:   -1,
	}
	if p.isLogUnusable() {
		return position, true
	}
	position.EndOffset = p.log.LogEndOffset()
	end := position.EndOffset
	for i := 0; i < len(position.Epochs) && end > p.log.LogStartOffset(); i++ {
		epoch, start := p.log.EpochStartAt(end - 1)
		position.Epochs[i] = metadata.EpochRange{Epoch: epoch, Start: start, End: end}
		end = start
	}
	// LatestEpoch may be an epoch without records, which says nothing about the records before it.
	switch {
	case position.EndOffset > p.log.LogStartOffset():
		position.LastEpoch = position.Epochs[0].Epoch
	case position.EndOffset > 0: // Retention has deleted all records.
		position.LastEpoch = p.log.LatestEpoch()
	}
	return position, true
}

// dirStallToSplit is how long a write must be outstanding before fetchers are split by directory.
const dirStallToSplit = 3 * time.Second

// maybeSplitFetchersByDir gives each log directory its own fetchers once one of them stalls. A fetcher
// appends on its own goroutine, so a blocked write stops all of its partitions. Splitting only on
// demand spares healthy brokers the additional connections. The caller holds applyMu.
func (m *Manager) maybeSplitFetchersByDir(image *metadata.Image) {
	dirs := m.o.Store.DirStatuses()
	dirs = dirs[:min(len(dirs), len(config.Get(m.o.Config(), config.LogDirs)))] // Omit a metadata directory.
	isStalled := func(d logstore.DirStatus) bool {
		return d.Overdue >= dirStallToSplit || d.WritesBlocked || d.WritesSlow || d.SyncsSlow
	}
	if len(dirs) < 2 || !slices.ContainsFunc(dirs, isStalled) {
		return
	}
	s := m.fetchers
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dirSlots == nil {
		s.dirSlots = map[logstore.UUID]int32{}
		for i, d := range dirs {
			s.dirSlots[d.ID] = int32(i) + 1
		}
	}
	s.redistributeLocked(image) // Logs may have been opened or moved since the last call.
}

// UnreachableBrokers returns the active brokers that do not respond to this broker, sorted by ID.
func (m *Manager) UnreachableBrokers() []int32 {
	if ids := m.unreachable.Load(); ids != nil {
		return *ids
	}
	return nil
}

// SlowCommits returns the partitions that this broker leads and whose records persistently take more
// than a second to commit.
func (m *Manager) SlowCommits() (list []logstore.TopicPartition) {
	m.forEachLeader((*Partition).commitsMayWait, func(p *Partition) {
		if p.isr.hasSlowCommits() {
			list = append(list, p.tp)
		}
	})
	return list
}

// hangingTxnMargin is the time that a coordinator gets to abort an expired transaction.
const hangingTxnMargin = 30 * time.Second

// HangingTransactions returns the partitions that this broker leads and whose last stable offset has
// been held back by one transaction for longer than transaction.max.timeout.ms. It omits mirror
// topics, whose transactions end only when the mirror makes progress.
func (m *Manager) HangingTransactions() (list []logstore.TopicPartition) {
	limit := config.Get(m.o.Config(), config.TransactionMaxTimeoutMs) + hangingTxnMargin
	for _, t := range m.hostedTopics() {
		for _, p := range *t.partitions.Load() {
			if p == nil || p.NeedsLogOpen() || p.log == nil {
				continue
			}
			if role := p.role.Load(); role.isLeader && !role.mode.rejectsWrites() && p.log.OldestTxnAge() > limit {
				list = append(list, p.tp)
			}
		}
	}
	return list
}
