package fsm

import (
	"slices"
	"time"

	"minikafka/internal/server/metadata"
)

// A leader that was killed does not serve until an ELR member has confirmed the end of its log
// (recovery.AwaitingPeer), and reports its log while it waits. If the wait must end without that
// confirmation, no replica is provably complete. The controller then compares the logs of the
// replicas before any of them truncates (docs/design/recovery.md):
//
//  1. It empties the ISR and ELR and makes the leader the last known leader. The partition now
//     needs unclean recovery, so every replica reports its log, and no log can shrink.
//  2. recoverLeader elects the longest log that extends the leader's. As after a power loss, it
//     waits for every replica that may have a log. If the topic or an operator asks for an unclean
//     election, it waits only for the running brokers, and at most for comparisonTimeout.
//
// An unclean election in a partition without a leader takes the same steps. The replica that Apache
// Kafka would elect then takes the place of the leader.
//
// For an unclean election, step 1 also makes the partition LeaderRecovering, by which a new active
// controller recognizes the request. The only other way into that state is an unclean shutdown of
// an uncleanly elected leader that has not recovered yet. No other replica has been in sync with
// it, so the shorter wait suits it too.

// comparisonTimeout limits the wait for a running broker that does not report its log.
const comparisonTimeout = 10 * time.Second

// logComparison is an unclean recovery that startComparison or deferUncleanElection began.
type logComparison struct {
	leaderEpoch int32 // The epoch in which the partition has no leader.
	deadline    time.Time
	// isResumed is true if a previous controller began it. A fenced broker may then run without a
	// session.
	isResumed bool
}

// resumeComparisons gives each unclean election in image that awaits a comparison a full
// comparisonTimeout.
func (h *HeartbeatManager) resumeComparisons(image *metadata.Image, now time.Time) {
	for t := range image.Topics() {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; p.NeedsUncleanRecovery() && p.LeaderRecoveryState == LeaderRecovering {
				h.comparisons[partitionID{t.ID, int32(i)}] = logComparison{
					leaderEpoch: p.LeaderEpoch, deadline: now.Add(comparisonTimeout), isResumed: true,
				}
			}
		}
	}
}

// leaderAwaitsPeer reports whether a partition's leader does not serve, because its log may be
// incomplete. To an operator, such a partition has no leader.
func (e *evidence) leaderAwaitsPeer(t *metadata.Topic, partition int32) bool {
	p := &t.Partitions[partition]
	if p.LeaderRecoveryState == LeaderRecovering && len(p.ELR) == 0 {
		return false // startComparison can end a wait within its leader epoch, so the report may be stale.
	}
	position, reported := e.report(p.Leader).logs[partitionID{t.ID, partition}]
	return reported && position.LeaderEpoch == p.LeaderEpoch && len(p.ISR) == 1
}

// dropsAwaitedReplica reports whether the change removes a replica from the ELR whose fetch the
// leader may be waiting for. The leader epoch must then end. Otherwise a leader that has not
// applied the change yet would accept the fetch of that replica's shortened or replaced log as a
// confirmation.
func (c *partitionChange) dropsAwaitedReplica(old *metadata.Partition) bool {
	if c.evidence == nil || len(old.ISR) != 1 || !slices.Equal(old.ISR, c.target.ISR) {
		return false
	}
	return slices.ContainsFunc(c.uncleanShutdown, func(id int32) bool { return slices.Contains(old.ELR, id) })
}

// unneededPeers returns the stopped ELR members that must leave the ELR with a leader that has
// yielded to a running one. Two logs have then been compared, and the successor would otherwise
// wait for a third. An ELR that is no larger than Apache Kafka's is left as it is.
func (c *partitionChange) unneededPeers() []int32 {
	p := &c.topic.Partitions[c.partition]
	hasYielded := len(p.ISR) == 1 && len(c.target.ISR) == 0
	isEnlarged := len(p.ELR) >= p.EffectiveMinISR(c.minISR)
	if c.evidence == nil || !hasYielded || !isEnlarged {
		return nil
	}
	if !slices.ContainsFunc(p.ELR, c.isRunning) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(p.ELR), c.isRunning)
}

// carryOverWait keeps the report of a waiting leader valid in leaderEpoch, which it is about to
// lead as well. The wait continues there, and an operator must be able to end it before the leader
// reports again.
func (e *evidence) carryOverWait(t *metadata.Topic, partition, leaderEpoch int32) {
	if e.leaderAwaitsPeer(t, partition) {
		logs := e.report(t.Partitions[partition].Leader).logs
		id := partitionID{t.ID, partition}
		position := logs[id]
		position.LeaderEpoch = leaderEpoch
		logs[id] = position
	}
}

// mustCompareLogs reports whether a leader waits although no replica can confirm its log, or
// although its topic prefers availability.
func (e *evidence) mustCompareLogs(v View, t *metadata.Topic, partition int32) bool {
	if !e.leaderAwaitsPeer(t, partition) {
		return false
	}
	return len(t.Partitions[partition].ELR) == 0 || uncleanElectionEnabled(v, t.Name)
}

// isLastUnconfirmedReplica reports whether broker id is a waiting leader whose ELR is empty. If it
// stops, it must not enter the ELR: a restart ends its wait, and it would be elected and serve
// without a comparison.
func (e *evidence) isLastUnconfirmedReplica(t *metadata.Topic, partition, id int32) bool {
	p := &t.Partitions[partition]
	return p.Leader == id && len(p.ELR) == 0 && e.leaderAwaitsPeer(t, partition)
}

// startComparison returns the record that ends the wait of a leader for which leaderAwaitsPeer is
// true. Normally that is step 1 above. Without the ELR feature, or in an unclean election without
// another running replica, nothing is compared and the leader is elected uncleanly.
func (c *partitionChange) startComparison() *metadata.PartitionChangeRecord {
	p := &c.topic.Partitions[c.partition]
	isUnclean := c.election == electUnclean
	hasNothingToCompare := c.elrEnabled && isUnclean && len(c.runningPeers(p.Leader)) == 0
	if !c.elrEnabled || hasNothingToCompare {
		c.uncleanLeader = true // The leader stays, and serves once it is LeaderRecovering.
		return c.buildRecord()
	}

	c.recordComparison()
	r := &metadata.PartitionChangeRecord{
		TopicID:                c.topic.ID,
		PartitionID:            c.partition,
		Leader:                 new(metadata.NoLeader),
		ISR:                    []int32{},
		EligibleLeaderReplicas: []int32{},
		LastKnownELR:           []int32{p.Leader},
		LeaderRecoveryState:    new(int8),
	}
	if isUnclean {
		*r.LeaderRecoveryState = LeaderRecovering
	}
	return r
}

// deferUncleanElection replaces an unclean election that has ignored the logs with a comparison, if
// another replica runs and all running replicas can report. It reports whether it did. The leader
// epoch must then end.
func (c *partitionChange) deferUncleanElection(old *metadata.Partition) bool {
	if c.evidence == nil || !c.elrEnabled {
		return false
	}
	candidate := c.target.Leader
	ignoredLogs := c.election == electUnclean && c.uncleanLeader && !c.hasComparedLogs
	isLastKnownLeader := old.NeedsUncleanRecovery() && slices.Contains(old.LastKnownELR, candidate)
	if !ignoredLogs || candidate == old.Leader || isLastKnownLeader {
		return false
	}
	if _, isRepeated := c.evidence.comparison(c.topic, c.partition); isRepeated {
		return false // This leader epoch has a comparison, and another would restart its deadline.
	}

	peers := c.runningPeers(candidate)
	cannotReport := func(id int32) bool { return c.evidence.report(id).support == reportsUnsupported }
	allCanReport := c.evidence.report(candidate).support == reportsSupported &&
		!slices.ContainsFunc(peers, cannotReport)
	if len(peers) == 0 || !allCanReport {
		return false
	}

	c.recordComparison()
	c.target.Leader = metadata.NoLeader
	c.target.ISR = nil
	// The candidate acts as the last known leader, whose log the winner's must extend.
	c.target.LastKnownELR = []int32{candidate}
	return true
}

// recordComparison notes that the logs are compared in the partition's next leader epoch.
func (c *partitionChange) recordComparison() {
	c.evidence.heartbeats.comparisons[partitionID{c.topic.ID, c.partition}] = logComparison{
		leaderEpoch: c.topic.Partitions[c.partition].LeaderEpoch + 1,
		deadline:    c.evidence.now.Add(comparisonTimeout),
	}
}

// runningPeers returns the running replicas other than self.
func (c *partitionChange) runningPeers(self int32) []int32 {
	return slices.DeleteFunc(slices.Clone(c.target.Replicas), func(id int32) bool {
		return id == self || !c.isRunning(id)
	})
}

// comparison returns the comparison of a partition's logs in its current leader epoch.
func (e *evidence) comparison(t *metadata.Topic, partition int32) (comparison logComparison, found bool) {
	if e == nil {
		return comparison, false
	}
	comparison, found = e.heartbeats.comparisons[partitionID{t.ID, partition}]
	return comparison, found && comparison.leaderEpoch == t.Partitions[partition].LeaderEpoch
}

// isRunning reports whether a replica's broker is active after this change, whatever the state of
// its directory, or is fenced but has a session. The registration that empties the ELR precedes the
// unfencing of its broker.
func (c *partitionChange) isRunning(id int32) bool {
	image := c.evidence.image
	if b := image.Broker(id); b != nil && b.Fenced && c.evidence.heartbeats.isAlive(b, c.evidence.now) {
		return true
	}
	if c.isAvailable(id) {
		return true
	}
	// If only the directory makes the replica unavailable, its broker still runs.
	return isBrokerActive(image, id) && !image.IsReplicaAvailable(&c.target, id)
}

// isAlive reports whether b has an unexpired session and its process is not known to have exited.
func (h *HeartbeatManager) isAlive(b *metadata.Broker, now time.Time) bool {
	return h.hasValidSession(b.ID, b.Epoch, now) && !h.brokers[b.ID].exited
}

// delaysComparison reports whether a running replica has yet to report its log, to be unfenced, or
// to revert the directory assignment with which it resigned or reported that log as lost.
func (c *partitionChange) delaysComparison(id int32) bool {
	if !c.isRunning(id) {
		return false
	}
	position, reported := c.evidence.report(id).logs[partitionID{c.topic.ID, c.partition}]
	if !reported || position.LeaderEpoch != c.target.LeaderEpoch {
		return true
	}
	hasUsableLog := position.EndOffset >= 0
	return hasUsableLog && !c.isAvailable(id)
}

// hasComparisons forgets the comparisons that have ended, and reports whether any remain.
func (h *HeartbeatManager) hasComparisons(image *metadata.Image) bool {
	for id, comparison := range h.comparisons {
		if t := image.TopicByID(id.topic); t == nil || t.Partitions[id.index].LeaderEpoch > comparison.leaderEpoch {
			delete(h.comparisons, id)
		}
	}
	return len(h.comparisons) > 0
}
