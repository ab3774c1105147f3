package replication

import (
	"fmt"
	"slices"
	"time"

	"minikafka/metadata"
)

// A broker that was killed keeps its place in the ELR, because the page cache survives. If its log has
// nevertheless lost its last records, or is an older version, no local file need show that: checkpoints
// lag by seconds, and can be as old as the log. Only another replica has the evidence (ADR 0031).
//
// So when such a replica is elected and another one has all committed records, it waits for a fetch
// from that peer before it accepts writes, admits other followers, or reports where its log ends:
//
//   - If the peer's log extends no further, this log is complete.
//   - Otherwise it gives up leadership, and the controller elects the peer. That is a clean election
//     even if the additional records were never committed, so no proof of a loss is needed.
//
// The wait ends after replica.lag.time.max.ms, because the peer may never return. Apache Kafka would
// wait for it without a limit. A peer that returns later is still compared, as long as it is in the ELR.
// If it then takes over, the records written since the wait ended (only acks=0 and acks=1 are possible
// below the minimum ISR) are set aside.
//
// The wait has no limit if the log is empty and there is a sign that it was not: its segments were missing
// at startup, or any follower has records. A partition that is seconds old has no other evidence.

var errAwaitingPeer = fmt.Errorf(
	"%w: no eligible replica has confirmed the end of the log since the unclean shutdown", ErrNotLeader)

// tailCheck is the state of a replica whose log no peer has confirmed since an unclean shutdown. It is
// guarded by Partition.mu.
type tailCheck struct {
	peers   []int32 // The other members of the ISR and ELR.
	waited  time.Duration
	expired bool // The wait has ended without a fetch from a peer.
	yielded bool // A peer has a longer log, and this leader epoch is about to end.
	// followerHasRecords is true once a follower has fetched from an offset above 0.
	followerHasRecords bool
	// yield asks the controller to elect another replica. It must not block.
	yield func()
}

// newTailCheck returns the check for a log that was just opened, or nil if it needs none.
func (m *Manager) newTailCheck(p *Partition, u *pendingOpen) *tailCheck {
	if !u.expectLog || p.log == nil || p.log.HadCleanShutdown() || !m.selfRepairEnabled() {
		return nil
	}
	// Unlike a resignation, this assignment also takes effect if the successor is only in the ELR.
	// applyReplicaUpdate reverts it.
	return &tailCheck{yield: func() { m.reportInBackground(func() { m.assignToLostDirectory(p) }) }}
}

// updateTailCheck applies a change from role old, which may be nil, to role next. It reports whether the
// replica must wait for a peer. The caller holds mu.
func (p *Partition) updateTailCheck(old, next *replicaRole, state *metadata.Partition, self int32) bool {
	c := p.tailCheck
	if c == nil {
		return false
	}
	if !next.isLeader && next.inISR && old != nil && !old.inISR { // It has caught up with a leader.
		p.tailCheck = nil
		return false
	}
	c.yielded = c.yielded && old.leaderEpoch == next.leaderEpoch
	c.peers = slices.DeleteFunc(slices.Concat(state.ISR, state.ELR), func(id int32) bool { return id == self })
	// A restarted replica is elected as the only ISR member. Any other has since been admitted by it.
	return next.isLeader && (c.yielded || len(state.ISR) == 1 && len(c.peers) > 0 && !c.expired)
}

// checkTail compares the leader's log with the fetch of a follower. It returns errAwaitingPeer if the
// follower must neither replicate nor truncate yet. The caller holds mu.
func (p *Partition) checkTail(f FollowerFetch) error {
	c := p.tailCheck
	switch {
	case c == nil:
	case c.yielded:
	case !slices.Contains(c.peers, f.Replica):
		c.followerHasRecords = c.followerHasRecords || f.Offset > 0
		if len(c.peers) == 0 {
			p.tailCheck = nil
		}
	case p.lacksRecordsOf(f), p.hasUncommittedGap(f):
		p.logger.Warn("giving up leadership to an eligible replica whose log has another end after an unclean shutdown",
			"topic", p.tp.Topic, "partition", p.tp.Partition, "logEndOffset", p.log.LogEndOffset(),
			"replica", f.Replica, "replicaLogEndOffset", f.Offset)
		c.yielded = true
		if p.log.LogEndOffset() > p.isr.epochStart {
			p.yieldedWithWrites.Store(true)
		}
		p.setAwaitsPeer(true)
		c.yield()
	default:
		p.tailCheck = nil
		p.setAwaitsPeer(false)
	}
	if p.role.Load().awaitsPeer {
		return errAwaitingPeer
	}
	return nil
}

// lacksRecordsOf reports whether a follower's log continues beyond the records that this leader had
// when it was elected. A longer log that ends in an older epoch has only records that a later leader
// has replaced.
func (p *Partition) lacksRecordsOf(f FollowerFetch) bool {
	end := min(p.isr.epochStart, p.log.LogEndOffset())
	return f.Offset > end && f.LastEpoch >= p.log.EpochAt(end-1) && f.LastEpoch < p.isr.leaderEpoch &&
		!p.isFollowerLogPrefix(f)
}

// hasUncommittedGap reports whether the last batch follows an offset gap although a complete peer lacks
// that batch. Compaction leaves gaps only before committed batches, so its base offset has changed.
func (p *Partition) hasUncommittedGap(f FollowerFetch) bool {
	start, end := p.log.UnconfirmedTail()
	return start <= f.Offset && f.Offset < end && p.role.Load().mirror == nil
}

// expireTailCheck counts one progress check of a leader toward the limit of its wait. The caller holds mu.
func (p *Partition) expireTailCheck() {
	c := p.tailCheck
	if !p.role.Load().awaitsPeer || c.yielded {
		return
	}
	wasOverdue := c.waited >= p.isr.maxLag
	c.waited += progressCheckInterval
	switch {
	case c.waited < p.isr.maxLag:
	case p.log.LogEndOffset() == 0 && (p.log.HadNoSegments() || c.followerHasRecords):
		if !wasOverdue {
			p.logger.Error("log is empty after an unclean shutdown and may be lost; waiting for an eligible replica",
				"topic", p.tp.Topic, "partition", p.tp.Partition, "replicas", c.peers,
				"remedy", "start one of these brokers, or restart this broker to continue without their records")
		}
	default:
		p.logger.Warn(
			"no eligible replica has confirmed the end of the log after an unclean shutdown; leading without it",
			"topic", p.tp.Topic, "partition", p.tp.Partition, "replicas", c.peers)
		c.expired = true
		p.setAwaitsPeer(false)
	}
}

func (p *Partition) setAwaitsPeer(awaits bool) {
	role := *p.role.Load()
	role.awaitsPeer = awaits
	p.role.Store(&role)
	p.watchers.wake(nil)
}
