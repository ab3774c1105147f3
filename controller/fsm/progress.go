package fsm

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/privatetag"
)

// This file judges brokers by their progress instead of their heartbeats (docs/design/replication.md). The evidence
// is the metadata offset and the metadata.ReplicaReport of each broker's latest heartbeat. It lives
// in the sessions and is not replicated. Missing evidence never causes an action.

// reportSupport is whether a broker sends replica reports.
type reportSupport int8

const (
	reportsUnknown     reportSupport = iota // No heartbeat has arrived in this session.
	reportsUnsupported                      // The broker is Apache Kafka.
	reportsSupported
)

type partitionID struct {
	topic metadata.UUID
	index int32
}

// brokerReport is the latest metadata.ReplicaReport of a session.
type brokerReport struct {
	support                reportSupport
	suspected, unreachable []int32
	logs                   map[partitionID]metadata.LogPosition
	metadataBlocked        bool
	syncLatency            time.Duration // Zero if it is unknown.
}

// recordReport stores the report of a heartbeat and reports whether it may allow an election.
func (s *brokerSession) recordReport(req *kmsg.BrokerHeartbeatRequest) (mayElect bool) {
	isFirst := s.report.support == reportsUnknown
	value, found, _ := privatetag.ReplicaReport.Get(&req.UnknownTags)
	r, err := metadata.DecodeReplicaReport(value)
	if !found || err != nil {
		s.report = brokerReport{support: reportsUnsupported}
		return isFirst
	}
	syncLatency, _, _ := privatetag.SyncLatency.Request().Get(&req.UnknownTags)
	s.report = brokerReport{
		support:         reportsSupported,
		suspected:       r.Suspected,
		unreachable:     r.Unreachable,
		metadataBlocked: r.MetadataBlocked,
		syncLatency:     time.Duration(syncLatency),
	}
	if len(r.Logs) > 0 {
		s.report.logs = make(map[partitionID]metadata.LogPosition, len(r.Logs))
	}
	for _, position := range r.Logs {
		s.report.logs[partitionID{position.Topic, position.Partition}] = position
	}
	return len(r.Unreachable)+len(r.Logs) > 0
}

// evidence gives elections access to the brokers' reports. A nil *evidence disables their use.
type evidence struct {
	image      *metadata.Image
	heartbeats *HeartbeatManager
	now        time.Time
}

func newEvidence(v View) *evidence {
	if v.Heartbeats == nil || !config.Get(v.Config, config.SelfRepairEnable) {
		return nil
	}
	return &evidence{v.Image, v.Heartbeats, v.Now}
}

// report returns the report of a broker's current incarnation, or the zero value if there is none.
func (e *evidence) report(id int32) brokerReport {
	if e == nil {
		return brokerReport{}
	}
	session := e.heartbeats.brokers[id]
	b := e.image.Broker(id)
	if session != nil && b != nil && session.epoch == b.Epoch {
		return session.report
	}
	return brokerReport{}
}

// maxELRAge is how long after its removal from the ISR a replica may replace a leader that is still
// running.
const maxELRAge = time.Minute

// recordISRChange notes the replicas of p that its leader removes by proposing isr.
func (e *evidence) recordISRChange(p *metadata.Partition, isr []int32, now time.Time) {
	if e == nil {
		return
	}
	for _, id := range p.ISR {
		if session := e.heartbeats.brokers[id]; session != nil && !slices.Contains(isr, id) {
			if session.leftISR == nil {
				session.leftISR = map[int32]time.Time{}
			}
			session.leftISR[p.Leader] = now
		}
	}
}

// leftISRRecently reports whether leader has removed broker id from an ISR within maxELRAge and
// within the broker's current session.
func (e *evidence) leftISRRecently(id, leader int32, now time.Time) bool {
	session := e.heartbeats.brokers[id]
	if session == nil {
		return false
	}
	left, ok := session.leftISR[leader]
	return ok && now.Sub(left) <= maxELRAge
}

// electFromReports returns the records that replace unreachable leaders, start comparisons of logs
// and end unclean recoveries.
func electFromReports(v View) (records []metadata.Record) {
	e := newEvidence(v)
	for t := range sortedTopics(v.Image) {
		for i := range t.Partitions {
			records = appendPartitionChange(records, e.electFromReports(v, t, int32(i)))
		}
	}
	return records
}

// electFromReports returns the record for one partition, or nil. It acts in three cases:
//
//   - The leader awaits a peer and mustCompareLogs is true: a comparison starts.
//   - The partition needs unclean recovery: the reported logs may now suffice to elect a leader.
//   - A replica cannot reach the leader: a reachable one may replace it.
func (e *evidence) electFromReports(v View, t *metadata.Topic, partition int32) *metadata.PartitionChangeRecord {
	p := &t.Partitions[partition]
	mustCompare := e.mustCompareLogs(v, t, partition)
	reportsLeader := func(id int32) bool { return slices.Contains(e.report(id).unreachable, p.Leader) }
	if !mustCompare && !p.NeedsUncleanRecovery() && !slices.ContainsFunc(p.Replicas, reportsLeader) {
		return nil
	}

	c := newPartitionChange(v, t, partition, func(id int32) bool { return v.Image.IsReplicaAvailable(p, id) })
	if mustCompare {
		return c.startComparison()
	}

	isSuccessor := func(id int32) bool { return c.isReachable(id) && e.leftISRRecently(id, p.Leader, v.Now) }
	if len(p.ISR) == 1 && c.isUnreachable(p.Leader) && slices.ContainsFunc(p.ELR, isSuccessor) {
		// The leader has already removed its followers. The ELR has all committed records, but
		// lacks what the leader has acknowledged with acks=1 since then.
		c.removeFromISR(p.Leader)
	}
	if r := c.buildRecord(); r != nil && r.Leader != nil {
		return r
	}
	return nil
}

// witnesses returns the available ISR and ELR members other than id.
func (c *partitionChange) witnesses(id int32) []int32 {
	return slices.DeleteFunc(slices.Concat(c.target.ISR, c.target.ELR), func(other int32) bool {
		return other == id || !c.isAvailable(other)
	})
}

// isUnreachable reports whether id has witnesses and none of them can reach it.
func (c *partitionChange) isUnreachable(id int32) bool {
	witnesses := c.witnesses(id)
	return len(witnesses) > 0 && !slices.ContainsFunc(witnesses, func(w int32) bool {
		return !slices.Contains(c.evidence.report(w).unreachable, id)
	})
}

// isReachable reports whether id is available and no witness suspects it. A witness that is itself
// unreachable suspects every broker if the fault affects both directions, so it counts only if
// there is no other.
func (c *partitionChange) isReachable(id int32) bool {
	witnesses := c.witnesses(id)
	if reliable := slices.DeleteFunc(slices.Clone(witnesses), c.isUnreachable); len(reliable) > 0 {
		witnesses = reliable
	}
	return c.isAvailable(id) && !slices.ContainsFunc(witnesses, func(w int32) bool {
		return slices.Contains(c.evidence.report(w).suspected, id)
	})
}

// chooseLeaderFromEvidence is chooseLeader, refined by the brokers' reports.
//
// If some safe candidate is reachable, then no suspected replica becomes the leader, and the
// current leader stays unless it is unreachable. Otherwise a change would gain nothing, and the
// reports are ignored. A broker suspects a peer that has not responded to it for a few seconds, and
// reports it as unreachable after a longer silence.
func (c *partitionChange) chooseLeaderFromEvidence(old *metadata.Partition) int32 {
	if c.evidence == nil { // Self-repair is disabled, or there are no broker sessions.
		return c.chooseLeader(old)
	}
	if c.elrEnabled && c.target.NeedsUncleanRecovery() {
		if len(c.target.LastKnownELR) == 0 { // The last leader's disk was wiped or rolled back.
			return c.recoverWithoutLastLeader(old)
		}
		return c.recoverLeader(old)
	}

	candidates := c.safeReplicas()
	hasSuspicion := func(id int32) bool { return len(c.evidence.report(id).suspected) > 0 }
	if !slices.ContainsFunc(c.target.Replicas, hasSuspicion) || !slices.ContainsFunc(candidates, c.isReachable) {
		return c.chooseLeader(old)
	}
	restricted := *c
	restricted.isAvailable = func(id int32) bool {
		if c.isReachable(id) {
			return true
		}
		return id == old.Leader && c.isAvailable(id) && !c.isUnreachable(id)
	}
	return restricted.chooseLeader(old) // A safe candidate remains, so the election is clean.
}

// recoverLeader implements unclean recovery (KIP-966). Before the power loss, the last known leader
// had every committed record. A log that does not extend what remains of that one has fewer of
// them, even if its last record has a higher epoch: a leader also commits the records of earlier
// epochs (figure 8 of the Raft paper). Among the logs that do, the highest last epoch and then end
// offset wins. The result therefore keeps every record that Apache Kafka's election of the last
// known leader keeps.
//
// comparison.go describes the comparisons that a waiting leader or an unclean election starts.
func (c *partitionChange) recoverLeader(old *metadata.Partition) int32 {
	lastLeader := c.target.LastKnownELR[0]
	logs, complete, canReport := c.reportedLogs(old.LeaderEpoch)
	_, isReported := logs[lastLeader]
	isLost := c.lacksLog(lastLeader)
	comparison, isComparison := c.evidence.comparison(c.topic, c.partition)
	isUnclean := c.election == electUnclean
	// wasUnclean is true if an earlier request for an unclean election started this comparison.
	wasUnclean := isComparison && old.LeaderRecoveryState == LeaderRecovering

	// The first matching case decides. chooseLeader decides as Apache Kafka does.
	switch {
	case !canReport, !slices.Contains(c.target.Replicas, lastLeader):
		// The logs cannot be compared.
		return c.chooseLeader(old)
	case isLost && !isUnclean && !wasUnclean:
		// The last known leader has no usable log. Only an unclean election may count it as empty.
		return c.chooseLeader(old)
	case isComparison && c.isComparisonPending(comparison, complete):
		// A running replica is about to report.
		return metadata.NoLeader
	case isUnclean && !isReported && !isLost && c.isAvailable(lastLeader):
		// The last known leader can lead, and no log is known to extend its log.
		return c.chooseLeader(old)
	case isUnclean, wasUnclean && (isReported || isLost):
		// An unclean election does not wait for stopped replicas.
		isUnavailable := func(id int32) bool { return !c.isAvailable(id) }
		return c.electLongestExtension(old, logs, slices.DeleteFunc(slices.Clone(c.target.Replicas), isUnavailable))
	case !complete:
		// Any replica may have flushed records that the others lost, even one that left the ISR early.
		// flush.messages is no evidence to the contrary: it may have changed since the records were written.
		return metadata.NoLeader
	}
	return c.electLongestExtension(old, logs, c.target.Replicas)
}

// electLongestExtension returns the replica whose log is the longest of those that extend the last known leader's,
// or NoLeader while that replica is unavailable. It considers only the given replicas.
func (c *partitionChange) electLongestExtension(
	old *metadata.Partition, logs map[int32]metadata.LogPosition, replicas []int32,
) int32 {
	lastLeader := c.target.LastKnownELR[0]
	lastLeaderLog := logs[lastLeader] // It is empty if the log is lost or was not reported.
	candidates := slices.DeleteFunc(slices.Clone(replicas), func(id int32) bool {
		log, reported := logs[id]
		return !reported || !log.Extends(&lastLeaderLog)
	})
	if len(candidates) == 0 {
		return c.chooseLeaderWithLog(old, len(logs) > 0)
	}
	leader := c.longestLog(candidates, logs)
	if !c.isAvailable(leader) {
		return metadata.NoLeader
	}
	c.uncleanLeader = true
	// Without the last known leader's log, deferUncleanElection must wait for the other running
	// replicas.
	c.hasComparedLogs = !c.lacksLog(lastLeader) || !slices.ContainsFunc(c.target.Replicas, c.delaysComparison)
	return leader
}

// isComparisonPending reports whether a comparison is before its deadline and still expects a
// report. complete is the result of reportedLogs.
func (c *partitionChange) isComparisonPending(comparison logComparison, complete bool) bool {
	if !c.evidence.now.Before(comparison.deadline) {
		return false
	}
	if comparison.isResumed && !complete {
		return true
	}
	return slices.ContainsFunc(c.target.Replicas, c.delaysComparison)
}

// recoverWithoutLastLeader elects the longest log of a partition whose last leader has returned
// with an older disk. That log may end in records that were since replaced, so the others need not
// extend it.
//
// It waits until all brokers are active. A returning broker reports its directories before it is
// unfenced, and until then its replicas seem to have no log.
func (c *partitionChange) recoverWithoutLastLeader(old *metadata.Partition) int32 {
	isInactive := func(id int32) bool {
		b := c.evidence.image.Broker(id)
		return b != nil && !b.Active()
	}
	logs, complete, _ := c.reportedLogs(old.LeaderEpoch)
	if !complete || len(logs) == 0 || slices.ContainsFunc(c.target.Replicas, isInactive) {
		return c.chooseLeader(old)
	}

	leader := c.longestLog(slices.Sorted(maps.Keys(logs)), logs)
	if !c.isAvailable(leader) {
		return c.chooseLeader(old)
	}
	c.uncleanLeader = true
	c.hasComparedLogs = true
	return leader
}

// chooseLeaderWithLog is chooseLeader, but passes over the replicas that lack a usable log. One of
// those leads only if no other replica can and none has reported a usable log (see
// recovery.LastCopyCorrupt).
func (c *partitionChange) chooseLeaderWithLog(old *metadata.Partition, isLogReported bool) int32 {
	restricted := *c
	restricted.isAvailable = func(id int32) bool { return c.isAvailable(id) && !c.lacksLog(id) }
	leader := restricted.chooseLeader(old)
	if leader == metadata.NoLeader && !isLogReported {
		return c.chooseLeader(old)
	}
	c.uncleanLeader = restricted.uncleanLeader
	return leader
}

// longestLog returns the candidate with the highest last epoch and then end offset. Among equal
// logs, an available replica comes first, and then the last known leader.
func (c *partitionChange) longestLog(candidates []int32, logs map[int32]metadata.LogPosition) int32 {
	preference := func(id int32) int {
		switch {
		case !c.isAvailable(id):
			return 0
		case !slices.Contains(c.target.LastKnownELR, id):
			return 1
		}
		return 2
	}
	return slices.MaxFunc(candidates, func(a, b int32) int {
		return cmp.Or(
			cmp.Compare(logs[a].LastEpoch, logs[b].LastEpoch),
			cmp.Compare(logs[a].EndOffset, logs[b].EndOffset),
			cmp.Compare(preference(a), preference(b)),
		)
	})
}

// reportedLogs returns the usable logs that the replicas have reported in leaderEpoch. complete is
// false if a replica that may have a log has not reported. ok is false if a broker sends no
// reports.
func (c *partitionChange) reportedLogs(leaderEpoch int32) (logs map[int32]metadata.LogPosition, complete, ok bool) {
	logs = map[int32]metadata.LogPosition{}
	complete = true
	for _, id := range c.target.Replicas {
		report := c.evidence.report(id)
		if report.support == reportsUnsupported {
			return nil, false, false
		}
		if c.lacksLog(id) {
			continue
		}
		position, reported := report.logs[partitionID{c.topic.ID, c.partition}]
		if reported && position.LeaderEpoch == leaderEpoch {
			logs[id] = position
		} else {
			complete = false
		}
	}
	return logs, complete, true
}

// lacksLog reports whether a replica cannot have a log, or has reported an unusable one in this
// leader epoch.
func (c *partitionChange) lacksLog(id int32) bool {
	position, reported := c.evidence.report(id).logs[partitionID{c.topic.ID, c.partition}]
	isReportedUnusable := reported && position.LeaderEpoch == c.target.LeaderEpoch && position.EndOffset < 0
	return isReportedUnusable || !c.mayHaveLog(id)
}

// mayHaveLog is false if a replica's broker was unregistered, or its directory has failed or is
// lost.
func (c *partitionChange) mayHaveLog(id int32) bool {
	b := c.evidence.image.Broker(id)
	if b == nil {
		return false
	}
	return c.target.IsReplicaDirOnline(b) || c.target.HasResigned(id)
}

// minMetadataStall is the minimum time for which a broker must apply no metadata before it is
// fenced. One large metadata change can take many seconds to apply.
const minMetadataStall = 30 * time.Second

// mustFence reports whether a broker must be or stay fenced, given the WantFence field of its
// heartbeat. It must be called once for each heartbeat.
//
// Fencing a broker that cannot apply metadata helps only if the new leaders can. Its own request is
// therefore granted only if at least half of the brokers do not have the fault. Without its request,
// it keeps serving if a partition would be left without a leader.
func (h *HeartbeatManager) mustFence(v View, b *metadata.Broker, wantFence bool) bool {
	if wantFence && !b.Fenced && h.brokers[b.ID].report.metadataBlocked {
		wantFence = h.areHalfBetter(v.Image, b.ID, func(peer *brokerSession) bool {
			return !peer.report.metadataBlocked
		})
	}
	isStuck := h.hasStoppedApplying(v, b.ID)
	return wantFence || isStuck && !v.Image.LeadsWithoutSuccessor(b.ID)
}

// areHalfBetter reports whether at least half of the unfenced brokers, counting id, are peers of id
// that satisfy isBetter. The in-process broker always does, because it sends no periodic
// heartbeats.
func (h *HeartbeatManager) areHalfBetter(image *metadata.Image, id int32, isBetter func(*brokerSession) bool) bool {
	better := 0
	total := 1
	for peer, session := range h.unfencedSessions(image) {
		if peer.ID == id {
			continue
		}
		total++
		if peer.ID == h.localBroker || isBetter(session) {
			better++
		}
	}
	return 2*better >= total
}

// peerSyncLatency returns the median sync latency of the unfenced brokers other than id, or zero if none has
// reported one. Of two middle values it returns the higher. As in areHalfBetter, a broker that is far slower than
// the result is thus far slower than at least half of the brokers, counting itself.
func (h *HeartbeatManager) peerSyncLatency(image *metadata.Image, id int32) time.Duration {
	var latencies []time.Duration
	for peer, session := range h.unfencedSessions(image) {
		if peer.ID != id && session.report.syncLatency > 0 {
			latencies = append(latencies, session.report.syncLatency)
		}
	}
	if len(latencies) == 0 {
		return 0
	}
	slices.Sort(latencies)
	return latencies[len(latencies)/2]
}

// hasStoppedApplying reports whether a broker's metadata offset has not advanced for three session
// timeouts, during which at least half of the brokers were ahead of it and applying. A stall that
// all brokers share fences none, even if they stop at different offsets. An Apache Kafka broker is
// exempt, because its offset also stalls while it creates many logs.
func (h *HeartbeatManager) hasStoppedApplying(v View, id int32) bool {
	session := h.brokers[id]
	limit := max(minMetadataStall, 3*h.timeout)
	isApplying := session.metadataOffset >= h.LastRecordOffset || session.metadataOffset != session.stuckOffset
	session.stuckOffset = session.metadataOffset
	if isApplying {
		session.lastApplying = v.Now
	}

	isBehind := !isApplying && h.areHalfBetter(v.Image, id, func(peer *brokerSession) bool {
		return peer.metadataOffset > session.metadataOffset && v.Now.Sub(peer.lastApplying) < limit/2
	})
	if !isBehind || session.stuckSince.IsZero() || session.report.support != reportsSupported {
		session.stuckSince = v.Now
	}
	return v.Now.Sub(session.stuckSince) >= limit && config.Get(v.Config, config.SelfRepairEnable)
}
