package replication

import (
	"math"
	"slices"
	"sync/atomic"

	"minikafka/internal/server/metadata"
	"minikafka/logstore"
)

// The last eligible replica may fail to load its log because flushed records are missing or corrupt. It
// then leads without serving, and compares the valid part of its log with the fetch offsets of all other
// replicas, any of which may have committed records (ADR 0031):
//
//   - If none has more, all replicas share the fault. The leader sets aside the rest of its log and
//     continues, as Apache Kafka would. It gives up leadership meanwhile, because coordinators load a
//     partition only once in each leader epoch.
//   - While a replica has more or does not fetch, nothing is truncated anywhere, and health reports the
//     corrupt log. The files are unchanged, so a restart repeats the comparison.
//
// The fetch offset alone understates what a follower has: one whose own log failed to load has marked it
// stray and fetches from 0, and one that repairs its log fetches from the first corrupt record. So each
// fetch also reports the records that the follower retains beyond its offset.

// lostEndCheck is the state of that comparison.
type lostEndCheck struct {
	validEnd int64
	// pending holds the replicas that may have more. It is guarded by Partition.mu.
	pending []int32
	// longer holds the replicas that were logged as having more. It is guarded by Partition.mu.
	longer []int32
	// lastLonger is the last element of longer, or nil.
	lastLonger atomic.Pointer[int32]
	// isShared is set once pending is empty.
	isShared atomic.Bool
	// yield asks the controller to end the leader epoch. It must not block.
	yield func()
}

// newLostEndCheck returns the check for a log that was just opened, or nil if it needs none.
func (m *Manager) newLostEndCheck(p *Partition) *lostEndCheck {
	if p.log == nil || p.log.Condition().ReliesOnPeer || !m.selfRepairEnabled() {
		return nil
	}
	if c := p.log.Condition(); c.HasValidEnd {
		return &lostEndCheck{validEnd: c.ValidEnd, yield: m.yieldFunc(p)}
	}
	return nil
}

// reset restarts the comparison after a change of the partition's state. c may be nil.
func (c *lostEndCheck) reset(state *metadata.Partition, self int32) {
	if c == nil {
		return
	}
	c.isShared.Store(false)
	c.pending = nil
	if state.Leader == self {
		c.pending = slices.DeleteFunc(slices.Clone(state.Replicas), func(id int32) bool { return id == self })
	}
}

// longerReplica returns a replica that may have more than this one, or nil. c may be nil.
func (c *lostEndCheck) longerReplica() *int32 {
	if c == nil {
		return nil
	}
	return c.lastLonger.Load()
}

// retainedEnd returns the offset up to which a follower that fetches at position may have records.
func (p *Partition) retainedEnd(position fetchPosition) int64 {
	if position.repair {
		return max(p.strayEnd.Load(), p.log.LogEndOffset())
	}
	return p.strayEnd.Load()
}

// checkLostEnd records a fetch in the current leader epoch. The caller holds mu.
func (p *Partition) checkLostEnd(f FollowerFetch) {
	c := p.lostEnd
	if c == nil {
		return
	}
	i := slices.Index(c.pending, f.Replica)
	if i < 0 {
		return
	}
	if f.Retained == unknownRetained || f.Offset > c.validEnd-int64(f.Retained) {
		if !slices.Contains(c.longer, f.Replica) {
			c.longer = append(c.longer, f.Replica)
			c.lastLonger.Store(new(f.Replica))
			p.logger.Error("another replica may have records that this corrupt log lacks; the partition stays "+
				"offline until this log is replaced with that replica's log or stray log",
				"topic", p.tp.Topic, "partition", p.tp.Partition, "validEnd", c.validEnd, "replica", f.Replica)
		}
		return
	}
	if c.pending = slices.Delete(c.pending, i, i+1); len(c.pending) == 0 {
		c.isShared.Store(true)
		c.yield()
	}
}

// mustTruncateSharedLoss reports whether p, which may be nil, has found that no other replica has more
// records, and has given up leadership in state.
func (p *Partition) mustTruncateSharedLoss(state *metadata.Partition, self int32) bool {
	return p != nil && !p.NeedsLogOpen() && p.lostEnd != nil && p.lostEnd.isShared.Load() &&
		state.Leader == metadata.NoLeader && !hasCompletePeer(state, self)
}

// mustRevertLostDirectory reports whether an open replica that is assigned to LostDirectory must report its
// real directory. The last eligible replica does so even with a lost end, because the other replicas fetch
// only from a leader.
func (p *Partition) mustRevertLostDirectory(state *metadata.Partition, self int32) bool {
	if state.ReplicaDirectory(self) != metadata.LostDirectory || p.NeedsLogOpen() {
		return false
	}
	return !p.isLogUnusable() || p.lostEnd != nil && len(state.Replicas) > 1 && awaitsElection(state, self)
}

// truncateSharedLoss truncates p's log before it is opened. After an error the log fails to load again, and
// the comparison is repeated.
func (m *Manager) truncateSharedLoss(p *Partition) {
	if err := m.o.Store.TruncateCorruptLog(p.tp); err != nil {
		m.o.Logger.Error("failed to truncate a log whose end is lost on all replicas; the partition stays offline",
			"topic", p.tp.Topic, "partition", p.tp.Partition, "error", err)
	}
}

// mustRestoreStray reports whether an open replica has replaced a log that failed to load, has fetched nothing
// since, and must now take part in a comparison of the logs or was elected uncleanly without one. The valid part
// of its stray log may be the longest.
func (p *Partition) mustRestoreStray(state *metadata.Partition, self int32) bool {
	isUncleanLeader := state.Leader == self && state.LeaderRecoveryState == leaderRecovering
	if !state.NeedsUncleanRecovery() && !isUncleanLeader || !p.skippedStray || p.log == nil ||
		p.log.LogEndOffset() > 0 {
		return false
	}
	end := p.strayEnd.Load()
	return end > 0 && end < math.MaxInt64
}

// retireStraysIfInSync retires p's stray logs once its log is in sync with another replica, or is the only replica
// and has records. That log supersedes them, and a restoration would resurrect deleted records.
func (m *Manager) retireStraysIfInSync(p *Partition, state *metadata.Partition) {
	if p.NeedsLogOpen() || !p.hasStray.Load() || p.isLogUnusable() || !slices.Contains(state.ISR, m.o.NodeID) {
		return
	}
	isSuperseded := len(state.ISR) > 1 || len(state.Replicas) == 1 && p.log.LogEndOffset() > 0
	if isSuperseded && p.hasStray.Swap(false) {
		m.reportInBackground(func() { m.o.Store.Strays().Retire(p.tp, logstore.UUID(p.topicID)) })
	}
}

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
