package replication

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/logstore"
	"minikafka/replication/internal/recovery"
)

// A replica with corrupt records resigns. As a follower it then fetches from the first corrupt
// offset instead of its log end offset, and overwrites the corrupt batches. If that is impossible,
// its log is marked stray and replicated again. The last in-sync replica keeps leading. If that
// replica has a fault too and cannot supply the records, no replica is better off: the follower
// keeps its log and rejoins the ISR as a degraded replica. See ADR 0014.

// IntegrityState classifies an IntegrityProblem.
type IntegrityState string

// The states of a replica with an integrity problem.
const (
	// ReplicaCorrupt means that the log has corrupt records or is offline because of them.
	ReplicaCorrupt IntegrityState = "corrupt"
	// ReplicaRebuilding means that the log was replaced and has not rejoined the ISR yet.
	ReplicaRebuilding IntegrityState = "rebuilding"
	// ReplicaUncleanable means that compaction has failed and is not being retried.
	ReplicaUncleanable IntegrityState = "uncleanable"
)

// IntegrityProblem describes a local replica whose data needs attention.
type IntegrityProblem struct {
	logstore.TopicPartition
	State IntegrityState
	// LastCopy is true if no other replica is known to have all committed records.
	LastCopy bool
	Detail   string
	// LongerReplica, if not nil, is a broker that may have records beyond the valid part of this leader's log.
	LongerReplica *int32
}

// IntegrityProblems returns the corrupt, rebuilding and uncleanable replicas, sorted by topic and
// partition. It performs no I/O.
func (m *Manager) IntegrityProblems() (problems []IntegrityProblem) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, t := range m.topics {
		for _, p := range *t.partitions.Load() {
			if p == nil || p.NeedsLogOpen() || p.log == nil {
				continue
			}
			if state, detail := p.integrityState(); state != "" {
				problems = append(problems, IntegrityProblem{
					p.tp, state, !p.role.Load().hasPeer, detail, p.lostEnd.longerReplica(),
				})
			}
		}
	}
	slices.SortFunc(problems, func(a, b IntegrityProblem) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return problems
}

func (p *Partition) integrityState() (state IntegrityState, detail string) {
	switch c := p.log.Condition().Corruption; {
	case p.log.Condition().IsCorrupt:
		return ReplicaCorrupt, p.log.CheckOnline().Error()
	case c != nil:
		return ReplicaCorrupt, c.Error()
	case p.rebuilding.Load():
		return ReplicaRebuilding, fmt.Sprintf("%d records behind the leader", p.Lag())
	case p.log.Uncleanable():
		return ReplicaUncleanable, "compaction failed; see the broker log"
	}
	return "", ""
}

// partitionOf returns the open partition that owns log, or nil.
func (m *Manager) partitionOf(log *logstore.Log) *Partition {
	tp := log.TopicPartition()
	if p := m.findPartition(tp.Topic, tp.Partition); p != nil && !p.NeedsLogOpen() && p.log == log {
		return p
	}
	return nil
}

// onCorruptionChange implements logstore.ReplicaHooks.OnCorruptionChange.
func (m *Manager) onCorruptionChange(log *logstore.Log) {
	p := m.partitionOf(log)
	if p != nil {
		p.shadowStep(recovery.LogChanged{})
	}
	switch {
	case p == nil: // openPartition checks the log once it is open.
	case !log.Condition().IsCorrupt:
		m.resignIfCorrupt(p)
	case p.role.Load().hasPeer:
		m.scheduleLostLogReport(p)
	default:
		m.yieldIfUnreadable(p)
	}
}

// yieldIfUnreadable gives up the leadership of a last eligible replica that cannot read its log, because a leader
// prevents an unclean election. The replica keeps its files and stays eligible, so it leads again after a restart
// with a readable disk. A leader with a lost end stays, to compare the fetch offsets (lostend.go).
func (m *Manager) yieldIfUnreadable(p *Partition) {
	if p.leadsWithUnreadableLog(m.o.NodeID) {
		m.o.Logger.Error("the last eligible log is unreadable; giving up leadership until a restart",
			"topic", p.tp.Topic, "partition", p.tp.Partition)
		m.yieldFunc(p)()
	}
}

// leadsWithUnreadableLog is the condition of yieldIfUnreadable.
func (p *Partition) leadsWithUnreadableLog(self int32) bool {
	if p.NeedsLogOpen() || p.log == nil || p.lostEnd != nil || !p.log.Condition().IsUnreadable {
		return false
	}
	r := p.role.Load()
	return r.leader == self && !r.hasPeer && !r.soleReplica // isLeader is false if the epoch has failed to start.
}

// resignIfCorrupt makes p resign while its log has corrupt records, and return afterwards.
func (m *Manager) resignIfCorrupt(p *Partition) {
	var cause error
	if c := p.log.Condition().Corruption; c != nil {
		cause = c
	}
	m.Resign(p, cause)
	m.fetchers.refreshPartition(p) // The fetch position has changed.
	if cause != nil && p.role.Load().soleReplica {
		m.runInBackground(func() { _ = p.log.AcceptSuspectedGaps() }) // The store logs its errors.
	}
}

// isFullyReplicated implements logstore.ReplicaHooks.IsFullyReplicated. A tombstone expires
// delete.retention.ms after it was committed, so every replica has it if the ISR has been complete
// at any time since. The local metadata only has to be newer than that.
func (m *Manager) isFullyReplicated(log *logstore.Log) bool {
	p := m.partitionOf(log)
	if p == nil {
		return false
	}
	r := p.role.Load()
	return r.soleReplica || r.fullISR && (m.o.MayBeFenced == nil || !m.o.MayBeFenced())
}

// ConsumerLogStart returns the first offset that consumers can read. If the first segments are lost
// and no replica is better off, consumers continue after them, as they would in Kafka. The log start
// offset stays, so that the loss is still reported and no replica deletes records because of it.
func (p *Partition) ConsumerLogStart() int64 {
	if r := p.role.Load(); r.soleReplica || r.fullISR && !r.hasHealthyPeer {
		return p.log.Condition().MissingPrefixEnd
	}
	return p.log.LogStartOffset()
}

// A leader that cannot supply records resigns within seconds if a peer can take over. If it keeps
// failing for repairFailureTimeout, the ISR has no healthy replica, even if the metadata shows one: a
// recalled replica does not report its fault. The repair is tried again after repairRetryInterval.
const (
	repairFailureTimeout = 10 * time.Second
	repairRetryInterval  = 10 * time.Minute
)

// repairFailure records since when a leader has responded to repair fetches with a storage error.
type repairFailure struct {
	leaderEpoch int32
	since       time.Time
}

// applies reports whether f, which may be nil, is recent and concerns the leader of leaderEpoch.
func (f *repairFailure) applies(leaderEpoch int32, now time.Time) bool {
	return f != nil && f.leaderEpoch == leaderEpoch && now.Sub(f.since) < repairRetryInterval
}

// leaderCannotRepair reports whether the current leader has persistently failed to supply records.
func (p *Partition) leaderCannotRepair() bool {
	f, now := p.repairFailure.Load(), p.now()
	return f.applies(p.role.Load().leaderEpoch, now) && now.Sub(f.since) >= repairFailureTimeout
}

// errRepairPending delays the next fetch of a corrupt replica that cannot be repaired yet.
var errRepairPending = errors.New("waiting for the leader to send the records that are corrupt on this replica")

// repairAsFollower applies the response to a fetch from the first corrupt offset.
func (p *Partition) repairAsFollower(requested fetchPosition, resp *kmsg.FetchResponseTopicPartition) error {
	p.diskMu.Lock()
	defer p.diskMu.Unlock()
	if err := p.checkFollowing(requested.leaderEpoch); err != nil ||
		requested != p.currentFetchPosition(requested.leaderEpoch) {
		return err
	}
	corruption := p.log.Condition().Corruption
	if resp.ErrorCode != kerr.KafkaStorageError.Code {
		p.repairFailure.Store(nil)
	} else if now := p.now(); !p.repairFailure.Load().applies(requested.leaderEpoch, now) {
		p.repairFailure.Store(&repairFailure{leaderEpoch: requested.leaderEpoch, since: now})
	}
	event, discards := recovery.RepairFetched{LeaderEpoch: requested.leaderEpoch}, false
	compare := sync.OnceFunc(func() {
		if p.shadowStep(event).Actions.Has(recovery.DiscardLog) != discards {
			p.disagree("discard", discards, !discards)
		}
	})
	defer compare()
	switch err := kerr.ErrorForCode(resp.ErrorCode); {
	case corruption == nil:
		return nil
	case errors.Is(err, kerr.OffsetOutOfRange): // The leader does not have these records.
	case err != nil:
		if errors.Is(err, kerr.KafkaStorageError) {
			event.Result = recovery.LeaderFailed
			p.blockRepairWithoutHealthyPeer()
		}
		return err
	case resp.DivergingEpoch.Epoch >= 0, len(resp.RecordBatches) == 0 && requested.logEndOffset >= resp.HighWatermark:
	default:
		repairable, err := p.log.Repair(resp.RecordBatches)
		if err == nil && len(resp.RecordBatches) == 0 {
			err = errRepairPending
		}
		if repairable {
			return err
		}
	}
	event.Result = recovery.Irreparable
	// An ISR member keeps its log online, because the leader may be resigning at the same time.
	if p.role.Load().inISR || p.blockRepairWithoutHealthyPeer() {
		return errRepairPending
	}
	discards = true
	compare()
	p.log.MarkCorrupt(corruption)
	return p.log.CheckOnline()
}

// blockRepairWithoutHealthyPeer suspends a failed repair if every other ISR member has reported a
// fault or the leader keeps failing, and reports whether it did. ReconcileResignations resumes the
// repair.
func (p *Partition) blockRepairWithoutHealthyPeer() bool {
	if p.role.Load().hasHealthyPeer && !p.leaderCannotRepair() {
		return false
	}
	if !p.repairBlocked.Swap(true) {
		p.logger.Warn("failed to repair corrupt records because no replica is healthy; replicating without the repair",
			"topic", p.tp.Topic, "partition", p.tp.Partition)
	}
	return true
}

// tombstoneRisk records whether a compacted follower log may hold records whose tombstones or abort
// markers the leader has removed.
type tombstoneRisk int8

const (
	riskUnknown tombstoneRisk = iota
	riskPresent
	riskAbsent
)

// mayResurrectRecords reports whether appending batches could leave deleted or aborted records in
// the log: the log was older than delete.retention.ms when it was opened, and the leader has
// compacted records that it lacks. Leaders retain tombstones for replicas outside the ISR, but that
// does not cover a restored backup or an Apache Kafka leader. The caller holds diskMu.
func (p *Partition) mayResurrectRecords(batches []byte) (bool, error) {
	if p.tombstoneRisk == riskAbsent {
		return false, nil
	}
	if p.tombstoneRisk == riskUnknown {
		old, err := p.log.OlderThanDeleteRetention()
		if err != nil {
			return false, err
		}
		if p.tombstoneRisk = riskAbsent; old {
			p.tombstoneRisk = riskPresent
		}
	}
	return p.tombstoneRisk == riskPresent && logstore.HasCompactedRecords(batches, p.log.LogEndOffset()), nil
}

// appendFetched appends batches fetched at the log end offset. highWatermark and logStart are the
// leader's. The caller holds diskMu.
func (p *Partition) appendFetched(leaderEpoch int32, batches []byte, highWatermark, logStart int64) error {
	end := p.log.LogEndOffset()
	if end >= highWatermark {
		p.tombstoneRisk = riskAbsent // Compaction does not pass the high watermark.
	}
	stale, err := p.mayResurrectRecords(batches)
	if err != nil {
		return err
	}
	if stale {
		p.logger.Warn("replica is older than delete.retention.ms and may have missed tombstones; replicating it again from the leader",
			"topic", p.tp.Topic, "partition", p.tp.Partition, "logEndOffset", end)
		if err := p.truncateLocked(logStart, true); err != nil {
			return err
		}
		p.tombstoneRisk = riskAbsent
		p.rebuilding.Store(true)
		p.shadowStep(recovery.Emptied{})
		return nil
	}
	// The leader verifies a read from the high watermark or above only if the fetch is repeated. So
	// reject an offset gap once, and accept it if the leader sends it again.
	opts := logstore.AppendOptions{
		Origin:     logstore.OriginReplication,
		Contiguous: end >= highWatermark && !p.lastAppendFailed,
		InSync:     end >= highWatermark,
		CanRetry:   true,
	}
	if p.role.Load().isCopy() {
		opts.Contiguous = false // The leader appends the gaps of a compacted source.
	}
	_, err = p.log.AppendWithOptions(opts, batches, leaderEpoch, -1)
	p.lastAppendFailed = err != nil
	return err
}

// mustVerifyRead reports whether the batches at offset must be verified before they are sent to a
// follower. In-sync followers fetch records that were just validated and written, so these are
// verified only after a follower has failed to append them.
func (p *Partition) mustVerifyRead(offset int64) bool {
	return offset < p.highWatermark.Load() || offset+1 == p.repeatedFetch.Load() || p.log.Condition().Corruption != nil
}
