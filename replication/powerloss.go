package replication

import "minikafka/internal/server/metadata"

// After a power failure, a log can end below its checkpointed high watermark. That is ordinary if another replica
// has the records. They are lost only if the replica still lacks them once it has all that the partition has: when
// it serves as the leader, or has rejoined the ISR. The replica then writes a loss report (ADR 0031).
//
// The check only reports. It has no effect on elections, which compare the logs in any case.

// powerLossCheck is the state of a replica for which Condition.EndsBelowCheckpoint is true. It is guarded by
// Partition.mu.
type powerLossCheck struct {
	// lastEpoch is the leader epoch in which the log was opened. The missing records are from no later epoch.
	lastEpoch int32
	// hasLeftISR is true once the metadata has shown the replica outside the ISR, or as its only member. An
	// earlier ISR may predate the power failure.
	hasLeftISR bool
	// report calls logstore.Log.ReportPowerLoss. It must not block.
	report func(logEnd int64, lastEpoch int32)
}

// newPowerLossCheck returns the check for a log that was just opened, or nil if it needs none.
func (m *Manager) newPowerLossCheck(p *Partition) *powerLossCheck {
	log := p.log
	if log == nil || !log.Condition().EndsBelowCheckpoint {
		return nil
	}
	return &powerLossCheck{report: func(logEnd int64, lastEpoch int32) {
		m.reportInBackground(func() { log.ReportPowerLoss(logEnd, lastEpoch) })
	}}
}

// updatePowerLossCheck applies a change from role old, which may be nil, to role next. The caller holds mu.
func (p *Partition) updatePowerLossCheck(old, next *replicaRole, state *metadata.Partition) {
	c := p.powerLoss
	if c == nil || next.offlineErr != nil {
		return
	}
	if old == nil {
		c.lastEpoch = max(state.LeaderEpoch, p.log.LatestEpoch()) // See lostepoch.go.
	}
	c.hasLeftISR = c.hasLeftISR || !next.inISR || len(state.ISR) == 1
	switch {
	case next.isCopy(), next.isTruncating(): // A mirror copies the records again, or removes them on purpose.
		p.powerLoss = nil
	case c.hasLeftISR && next.inISR && state.Leader != metadata.NoLeader && !next.awaitsPeer:
		p.powerLoss = nil
		c.report(p.log.LogEndOffset(), c.lastEpoch)
	}
}
