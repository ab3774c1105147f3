package replication

import (
	"fmt"
	"slices"

	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/replication/internal/recovery"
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
// The wait has no limit, because nothing else can show that the log is complete: a replica outside the ELR
// may be as short. It is no outage that Apache Kafka would not have, whose controller removes a killed
// broker from the ELR and then waits for the same peer.
//
// No replica is provably complete if the last peer leaves the ELR during the wait, if the topic or an operator
// asks for an unclean election, or if the last eligible log has provably lost its end. The leader then still
// serves nothing, and the controller compares the logs of the replicas (controller/fsm/comparison.go).
// That wait has no limit either: the controller may be unreachable, or may have elected another replica in metadata
// that this broker has not applied yet. The leader continues by itself only if self-repair is turned off, or if
// heartbeat responses show that the active controller compares no logs (Options.ControllerIgnoresLogs).
//
// A clean shutdown proves nothing about an earlier kill, so the check continues after it
// (logstore.Condition.EndUnconfirmed).

var errAwaitingPeer = fmt.Errorf(
	"%w: no eligible replica has confirmed the end of the log since the unclean shutdown", ErrNotLeader)

// tailCheckWarnAfter is the number of progress checks after which a wait is logged. A shorter one is an
// ordinary part of restarting several brokers.
const tailCheckWarnAfter = 10

// maxComparisonChecks is the number of progress checks for which a leader waits for a comparison although the active
// controller compares no logs. Meanwhile a peer may return, or another controller may become active.
const maxComparisonChecks = 10

// leaderRecovering is the metadata.Partition.LeaderRecoveryState after an unclean election (KIP-704).
const leaderRecovering = 1

// tailCheck is the state of a replica whose log no peer has confirmed since an unclean shutdown. It is
// guarded by Partition.mu.
type tailCheck struct {
	peers   []int32 // The other members of the ISR and ELR.
	checks  int     // The number of progress checks for which it has waited in this leader epoch.
	yielded bool    // A peer has a longer log, and this leader epoch is about to end.
	// needsComparison is true if the replica must not serve even without peers, until it is elected uncleanly.
	needsComparison bool
	// comparisonChecks is the number of those checks at which a comparison was due and could not come.
	comparisonChecks int
	// longer holds the replicas outside peers that were logged as having a longer log.
	longer []int32
	// yield asks the controller to elect another replica. It must not block.
	yield func()
}

// newTailCheck returns the check for a log that was just opened, or nil if it needs none.
func (m *Manager) newTailCheck(p *Partition, u *pendingOpen) *tailCheck {
	if p.log == nil || !p.log.Condition().EndUnconfirmed && !p.log.Condition().HasLostEnd {
		return nil
	}
	if !u.expectLog || !m.selfRepairEnabled() {
		p.log.ConfirmEnd()
		return nil
	}
	return &tailCheck{yield: m.yieldFunc(p), needsComparison: p.log.Condition().HasLostEnd}
}

// yieldFunc returns a non-blocking function that gives up p's leadership. Unlike a resignation, it also takes
// effect if the successor is only in the ELR, or if there is none. applyReplicaUpdate reverts the assignment.
func (m *Manager) yieldFunc(p *Partition) func() {
	return func() {
		p.shadow.oldSent.Store(uint32(recovery.LostDirectory))
		m.resignationsDirty.Store(true)
		m.reportInBackground(func() { m.assignToLostDirectory(p) })
	}
}

// updateTailCheck applies a change from role old, which may be nil, to role next. It reports whether the
// replica must wait for a peer. The caller holds mu.
func (p *Partition) updateTailCheck(old, next *replicaRole, state *metadata.Partition, self int32) bool {
	c := p.tailCheck
	if c == nil {
		return false
	}
	hasCaughtUp := !next.isLeader && next.inISR && old != nil && !old.inISR
	if hasCaughtUp || next.soleReplica {
		p.tailCheck = nil
		p.log.ConfirmEnd()
		return false
	}
	if old != nil && old.leaderEpoch != next.leaderEpoch {
		c.yielded = false
		c.checks = 0
		c.comparisonChecks = 0
	}
	return c.applyState(state, self)
}

// applyState reports whether replica self must wait in state.
func (c *tailCheck) applyState(state *metadata.Partition, self int32) (waits bool) {
	c.peers = slices.DeleteFunc(slices.Concat(state.ISR, state.ELR), func(id int32) bool { return id == self })
	if state.Leader != self {
		return false
	}
	// A restarted replica is elected as the only ISR member. Any other has since been admitted by it.
	isAlone := len(state.ISR) == 1
	wasElectedUncleanly := state.LeaderRecoveryState == leaderRecovering
	c.needsComparison = isAlone && (len(c.peers) > 0 || c.needsComparison && !wasElectedUncleanly)
	return c.yielded || c.needsComparison
}

// checkTail compares the leader's log with the fetch of a follower. It returns errAwaitingPeer if the
// follower must neither replicate nor truncate yet. The caller holds mu.
func (p *Partition) checkTail(f FollowerFetch) error {
	c := p.tailCheck
	if c != nil || p.shadow.status.ComparesLogs {
		defer p.shadowStepLocked(p.peerFetched(f))
	}
	switch {
	case c == nil:
	case c.yielded:
	case len(c.peers) == 0 && !c.needsComparison:
		p.endTailCheck()
	case !slices.Contains(c.peers, f.Replica):
		if p.lacksRecordsOf(f) && !slices.Contains(c.longer, f.Replica) {
			c.longer = append(c.longer, f.Replica)
			p.logger.Warn("a replica that is not eligible has a longer log after an unclean shutdown",
				"topic", p.tp.Topic, "partition", p.tp.Partition, "logEndOffset", p.log.LogEndOffset(),
				"replica", f.Replica, "replicaLogEndOffset", f.Offset)
		}
	case p.lacksRecordsOf(f), p.mayLackRetainedRecordsOf(f), p.hasUncommittedGap(f):
		p.logger.Warn("giving up leadership to an eligible replica whose log has another end after an unclean shutdown",
			"topic", p.tp.Topic, "partition", p.tp.Partition, "logEndOffset", p.log.LogEndOffset(),
			"replica", f.Replica, "replicaLogEndOffset", f.Offset)
		c.yielded = true
		p.setAwaitsPeer(true)
		c.yield()
	default:
		p.endTailCheck()
	}
	if p.role.Load().awaitsPeer {
		return errAwaitingPeer
	}
	return nil
}

// ConfirmLogEnd compares the log of a leader that waits for a peer with that of a follower that cannot fetch.
// It records no progress. The caller must have authorized the follower and checked its broker epoch.
func (p *Partition) ConfirmLogEnd(f FollowerFetch, currentLeaderEpoch int32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if role := p.role.Load(); role.awaitsPeer && role.isLeader && role.leaderEpoch == currentLeaderEpoch {
		_ = p.checkTail(f) // The request fails anyway if the wait continues.
	}
}

// lacksRecordsOf reports whether a follower's log continues beyond the records that this leader had
// when it was elected. A longer log that ends in an older epoch has only records that a later leader
// has replaced.
func (p *Partition) lacksRecordsOf(f FollowerFetch) bool {
	end := min(p.isr.epochStart, p.log.LogEndOffset())
	return f.Offset > end && f.LastEpoch >= p.log.EpochAt(end-1) && f.LastEpoch < p.isr.leaderEpoch &&
		!p.isFollowerLogPrefix(f)
}

// mayLackRetainedRecordsOf is like lacksRecordsOf for a follower that fetches from its first corrupt record.
// The fetch does not tell in which epoch that log ends. Yielding is safe in either case, because an eligible
// replica has all committed records.
func (p *Partition) mayLackRetainedRecordsOf(f FollowerFetch) bool {
	end := min(p.isr.epochStart, p.log.LogEndOffset())
	return f.Retained > 0 && f.Retained != unknownRetained && f.Offset > end-int64(f.Retained)
}

// hasUncommittedGap reports whether the last batch follows an offset gap although a complete peer lacks
// that batch. Compaction leaves gaps only before committed batches, so its base offset has changed.
func (p *Partition) hasUncommittedGap(f FollowerFetch) bool {
	tail := p.log.Condition().UnconfirmedTail
	return tail.Start <= f.Offset && f.Offset < tail.End && p.role.Load().mirror == nil
}

// isComparisonDue reports whether the controller should compare the logs if this leader waits for peers.
func (p *Partition) isComparisonDue(peers []int32) bool {
	return len(peers) == 0 || p.config.Load().allowsUncleanElection
}

// checkTailWait runs with each progress check of a leader. It ends the wait if a comparison is due and cannot come,
// and otherwise logs the wait once in each leader epoch. The caller holds mu.
func (p *Partition) checkTailWait(selfRepairEnabled, controllerIgnoresLogs bool) {
	defer p.shadowStepLocked(recovery.ProgressChecked{ControllerIgnoresLogs: controllerIgnoresLogs})
	c := p.tailCheck
	if !p.role.Load().awaitsPeer || c.yielded {
		return
	}
	c.checks++
	isDue := p.isComparisonDue(c.peers)
	if isDue && controllerIgnoresLogs {
		c.comparisonChecks++
	}
	switch {
	case !selfRepairEnabled || c.comparisonChecks > maxComparisonChecks:
		p.logger.Warn(
			"no eligible replica has confirmed the end of the log after an unclean shutdown; leading without it",
			"topic", p.tp.Topic, "partition", p.tp.Partition, "replicas", c.peers)
		p.endTailCheck()
	case c.checks == tailCheckWarnAfter && isDue && !controllerIgnoresLogs:
		p.logger.Warn("partition is offline until the controller compares the logs of its replicas; check that this "+
			"broker receives metadata, and that the controller has the same unclean.leader.election.enable",
			"topic", p.tp.Topic, "partition", p.tp.Partition, "replicas", c.peers)
	case c.checks == tailCheckWarnAfter && !isDue:
		p.logger.Warn("partition is offline until an eligible replica confirms the end of the log after an unclean "+
			"shutdown; start one of these brokers or repair its disk, or run an unclean leader election if their "+
			"data is lost",
			"topic", p.tp.Topic, "partition", p.tp.Partition, "replicas", c.peers)
	}
}

// endTailCheck lets a leader rely on the end of its log. The caller holds mu.
func (p *Partition) endTailCheck() {
	p.tailCheck = nil
	p.log.ConfirmEnd()
	p.setAwaitsPeer(false)
}

// AwaitingPeer returns the partitions that this broker leads but cannot serve because their logs may be
// incomplete, and the sorted IDs of the eligible replicas for which they wait.
func (m *Manager) AwaitingPeer() (list []logstore.TopicPartition, peers []int32) {
	m.forEachReplicatedLeader(func(p *Partition) {
		if p.role.Load().awaitsPeer {
			list = append(list, p.tp)
			peers = append(peers, p.tailCheck.peers...)
		}
	})
	slices.Sort(peers)
	return list, slices.Compact(peers)
}

// AwaitedPeers returns the eligible replicas for which this leader waits. waits is false if it serves or is
// about to yield. A leader that waits without peers waits for the controller to compare the logs.
func (p *Partition) AwaitedPeers() (peers []int32, waits bool) {
	if p.NeedsLogOpen() || !p.role.Load().awaitsPeer {
		return nil, false
	}
	p.mu.RLock()
	defer p.mu.RUnlock()
	if c := p.tailCheck; c != nil && !c.yielded {
		return slices.Clone(c.peers), true
	}
	return nil, false
}

func (p *Partition) setAwaitsPeer(awaits bool) {
	role := *p.role.Load()
	role.awaitsPeer = awaits
	p.role.Store(&role)
	p.watchers.wake(nil)
}
