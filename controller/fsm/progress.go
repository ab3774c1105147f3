package fsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/privatetag"
	"minikafka/metadata"
)

// This file judges brokers by their progress instead of their heartbeats (ADR 0032). The evidence is
// the metadata offset and the metadata.ReplicaReport of each broker's latest heartbeat. It lives in
// the sessions and is not replicated. Missing evidence never causes an action.

// reportSupport is whether a broker sends replica reports.
type reportSupport int8

const (
	reportsUnknown     reportSupport = iota // No heartbeat has arrived in this session.
	reportsUnsupported                      // The broker is Apache Kafka or an older version.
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
}

// findTag returns the value of a tagged field.
func findTag(tags *kmsg.Tags, key uint32) (value []byte, found bool) {
	tags.Each(func(k uint32, v []byte) {
		if k == key {
			value, found = v, true
		}
	})
	return value, found
}

// recordReport stores the report of a heartbeat and reports whether it may allow an election.
func (s *brokerSession) recordReport(req *kmsg.BrokerHeartbeatRequest) (mayElect bool) {
	isFirst := s.report.support == reportsUnknown
	value, found := findTag(&req.UnknownTags, privatetag.ReplicaReport)
	r, err := metadata.DecodeReplicaReport(value)
	if !found || err != nil {
		s.report = brokerReport{support: reportsUnsupported}
		return isFirst
	}
	s.report = brokerReport{support: reportsSupported, suspected: r.Suspected, unreachable: r.Unreachable}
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
	image    *metadata.Image
	sessions map[int32]*brokerSession
}

func newEvidence(v View) *evidence {
	if v.Heartbeats == nil || !config.Get(v.Config, config.SelfRepairEnable) {
		return nil
	}
	return &evidence{v.Image, v.Heartbeats.brokers}
}

// report returns the report of a broker's current incarnation, or the zero value if there is none.
func (e *evidence) report(id int32) brokerReport {
	if e == nil {
		return brokerReport{}
	}
	if s, b := e.sessions[id], e.image.Broker(id); s != nil && b != nil && s.epoch == b.Epoch {
		return s.report
	}
	return brokerReport{}
}

// electFromReports returns the records that replace unreachable leaders and end unclean recoveries.
func electFromReports(v View) (records []metadata.Record) {
	e := newEvidence(v)
	for t := range sortedTopics(v.Image) {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			reportsLeader := func(id int32) bool { return slices.Contains(e.report(id).unreachable, p.Leader) }
			if !p.NeedsUncleanRecovery() && !slices.ContainsFunc(p.Replicas, reportsLeader) {
				continue
			}
			c := newPartitionChange(v, t, int32(i), func(id int32) bool { return v.Image.IsReplicaAvailable(p, id) })
			if len(p.ISR) == 1 && c.isUnreachable(p.Leader) && slices.ContainsFunc(p.ELR, c.isReachable) {
				// The leader has already removed its followers. The ELR has all committed records.
				c.removeFromISR(p.Leader)
			}
			if r := c.buildRecord(); r != nil && r.Leader != nil {
				records = append(records, r)
			}
		}
	}
	return records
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
// unreachable suspects every broker if the fault affects both directions, so it counts only if there
// is no other.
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
// If some safe candidate is reachable, then no suspected replica becomes the leader, and the current
// leader stays unless it is unreachable. Otherwise a change would gain nothing, and the reports are
// ignored.
func (c *partitionChange) chooseLeaderFromEvidence(old *metadata.Partition) int32 {
	if c.evidence == nil {
		return c.chooseLeader(old)
	}
	if c.elrEnabled && c.target.NeedsUncleanRecovery() {
		return c.recoverLeader(old)
	}
	candidates := c.target.ISR
	if len(candidates) == 0 {
		candidates = c.target.ELR
	}
	hasSuspicion := func(id int32) bool { return len(c.evidence.report(id).suspected) > 0 }
	if !slices.ContainsFunc(c.target.Replicas, hasSuspicion) || !slices.ContainsFunc(candidates, c.isReachable) {
		return c.chooseLeader(old)
	}
	restricted := *c
	restricted.isAvailable = func(id int32) bool {
		return c.isReachable(id) || id == old.Leader && c.isAvailable(id) && !c.isUnreachable(id)
	}
	return restricted.chooseLeader(old) // A safe candidate remains, so the election is clean.
}

// recoverLeader implements unclean recovery (KIP-966). It elects the replica whose last record has
// the highest leader epoch and then offset. That log contains every committed record that any
// replica has in an unbroken prefix.
//
// It waits for every replica that may have a log. One that left the ISR early is no exception: it
// may have flushed records that the others lost. An unclean election does not wait. If a broker cannot
// report, or the last known leader has no log, chooseLeader decides as Apache Kafka does.
func (c *partitionChange) recoverLeader(old *metadata.Partition) int32 {
	lastLeader := c.target.LastKnownELR[0]
	leader := int32(metadata.NoLeader)
	best := metadata.LogPosition{LastEpoch: -1, EndOffset: -1}
	waiting := false
	for _, id := range c.target.Replicas {
		report := c.evidence.report(id)
		position, reported := report.logs[partitionID{c.topic.ID, c.partition}]
		reported = reported && position.LeaderEpoch == old.LeaderEpoch && c.isAvailable(id)
		hasLog := c.mayHaveLog(id) && (!reported || position.EndOffset >= 0)
		order := cmp.Or(
			cmp.Compare(position.LastEpoch, best.LastEpoch), cmp.Compare(position.EndOffset, best.EndOffset),
		)
		switch {
		case report.support == reportsUnsupported, id == lastLeader && !hasLog:
			return c.chooseLeader(old)
		case !hasLog:
		case !reported:
			waiting = true
		case order > 0 || order == 0 && id == lastLeader:
			leader = id
			best = position
		}
	}
	switch {
	case waiting && c.election != electUnclean:
		return metadata.NoLeader
	case leader == metadata.NoLeader, !slices.Contains(c.target.Replicas, lastLeader):
		return c.chooseLeader(old)
	}
	c.uncleanLeader = true
	return leader
}

// mayHaveLog is false if a replica's broker was unregistered, or its directory has failed or is lost.
func (c *partitionChange) mayHaveLog(id int32) bool {
	b := c.evidence.image.Broker(id)
	return b != nil && (c.target.IsReplicaDirOnline(b) || c.target.HasResigned(id))
}

// minMetadataStall is the minimum time for which a broker must apply no metadata before it is fenced.
// One large metadata change can take many seconds to apply.
const minMetadataStall = 30 * time.Second

// hasStoppedApplying reports whether a broker must be fenced because its metadata offset has not
// advanced for three session timeouts, during which most brokers were ahead of it. A stall that all
// brokers share fences none. It must be called once for each heartbeat.
func (h *HeartbeatManager) hasStoppedApplying(v View, id int32) bool {
	s := h.brokers[id]
	ahead, total := 0, 1
	for other, session := range h.unfencedSessions(v.Image) {
		if other.ID == id {
			continue
		}
		total++
		if session.metadataOffset > s.metadataOffset {
			ahead++
		}
	}
	isBehind := s.metadataOffset < h.LastRecordOffset && 2*ahead > total
	if !isBehind || s.stuckSince.IsZero() || s.metadataOffset != s.stuckOffset {
		s.stuckSince = v.Now
		s.stuckOffset = s.metadataOffset
	}
	return v.Now.Sub(s.stuckSince) >= max(minMetadataStall, 3*h.timeout) &&
		config.Get(v.Config, config.SelfRepairEnable)
}
