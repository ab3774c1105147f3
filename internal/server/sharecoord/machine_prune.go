package sharecoord

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"minikafka/internal/server/coordinator"
)

// pruneInterval is the default of Kafka's internal configs
// share.coordinator.state.topic.prune.interval.ms and
// share.coordinator.cold.partition.snapshot.interval.ms.
const pruneInterval = 5 * time.Minute

// PruneAction asks for the log start offset to be advanced. All earlier records are superseded by
// committed snapshots or tombstones.
type PruneAction struct{ Offset int64 }

// pruneState tracks the deletion of superseded records. The topic has neither retention nor
// compaction, so nothing else bounds its size.
//
// A load recovers the previous check from the timestamps of the snapshots, so a coordinator change does not
// restart the interval. Invariant: the records that supersede those below redundant were written at least one
// interval before next. Clock skew between coordinators shortens or lengthens only this delay.
type pruneState struct {
	next time.Time // The time of the next check; zero during the load.
	// redundant is the offset below which all records were superseded at the previous check.
	// Pruning lags by one interval so that the superseding snapshots have reached the disk.
	redundant int64
	pruned    int64 // Offset of the last PruneAction.
	// checkedEnd is the log end offset at the previous check.
	checkedEnd int64

	// replayedAt is the time of the latest check that the load has recovered, in Unix milliseconds, or 0.
	replayedAt int64
	// isReplayingCheck is true while the load replays that check's snapshots, after which it sets redundant.
	isReplayingCheck bool
}

// replayCheck recovers the checks of earlier coordinators. It must be called before a snapshot is applied. A
// snapshot counts as a check if an interval has passed since the previous check, or if the clock was set back.
func (m *Machine) replayCheck(offset, writtenAt int64) {
	s := &m.pruning
	if !s.next.IsZero() || writtenAt == s.replayedAt {
		return
	}
	m.finishReplayedCheck()
	if elapsed := writtenAt - s.replayedAt; max(elapsed, -elapsed) >= pruneInterval.Milliseconds() {
		s.replayedAt = writtenAt
		s.checkedEnd = offset
		s.isReplayingCheck = true
	}
}

// finishReplayedCheck must be called before a snapshot or tombstone that may be newer than the check is applied.
func (m *Machine) finishReplayedCheck() {
	s := &m.pruning
	if !s.isReplayingCheck {
		return
	}
	s.isReplayingCheck = false
	s.redundant = m.logEndOffset
	for _, p := range m.partitions {
		s.redundant = min(s.redundant, p.snapshotOffset)
	}
}

// OnLoaded implements coordinator.Machine.
func (m *Machine) OnLoaded(now time.Time) coordinator.Result {
	m.finishReplayedCheck()
	delay := pruneInterval
	if at := m.pruning.replayedAt; at != 0 {
		delay -= min(max(now.Sub(time.UnixMilli(at)), 0), pruneInterval)
	}
	m.pruning.next = now.Add(delay)
	if len(m.partitions) > 0 {
		m.topicsDeletedAt = now
	}
	m.meter.MarkChanged()
	m.meter.Update(now, m.measure, m.compact)
	return coordinator.Result{}
}

// TopicsDeleted replies with nil and makes the next Tick delete the state of deleted topics.
func (m *Machine) TopicsDeleted(now time.Time, from coordinator.Token) coordinator.Result {
	if len(m.partitions) > 0 {
		m.topicsDeletedAt = now
	}
	return coordinator.Result{Replies: []coordinator.Reply{{Token: from}}}
}

// NextDeadline implements coordinator.Machine.
func (m *Machine) NextDeadline() time.Time {
	if !m.topicsDeletedAt.IsZero() {
		return m.topicsDeletedAt
	}
	return m.meter.Deadline(m.pruning.next)
}

// Tick deletes the state of deleted topics and prunes the log.
func (m *Machine) Tick(now time.Time) (out coordinator.Result) {
	switch {
	case !m.topicsDeletedAt.IsZero():
		m.topicsDeletedAt = time.Time{}
		out = m.removeDeletedTopics()
	case !now.Before(m.pruning.next):
		out = m.prune(now)
	}
	m.meter.Update(now, m.measure, m.compact)
	return out
}

// removeDeletedTopics returns tombstones for the share partitions whose topics no longer exist.
func (m *Machine) removeDeletedTopics() (out coordinator.Result) {
	image := m.settings.Image()
	for _, key := range m.sortedKeys() {
		if image.TopicByID(key.TopicID) == nil && m.fitsInBatch(key, 0) {
			out.Records = append(out.Records, coordinator.Record{Key: encodeKey(keySnapshot, key)})
			m.meter.MarkChanged()
		}
	}
	return out
}

// prune emits a PruneAction for the records that were redundant at the previous check. It also
// snapshots the share partitions whose old snapshots block pruning, once most of the log is
// superseded records. An idle log therefore stops growing.
func (m *Machine) prune(now time.Time) (out coordinator.Result) {
	s := &m.pruning
	if s.redundant > s.pruned {
		s.pruned = s.redundant
		out.Actions = []any{PruneAction{s.redundant}}
	}
	mostlySuperseded := m.logEndOffset-s.redundant > 2*int64(len(m.partitions))
	s.redundant = m.logEndOffset
	for _, key := range m.sortedKeys() {
		p := m.partitions[key]
		// A check that wrote no snapshot cannot be recovered, so checkedEnd may be older than one interval.
		isCold := p.snapshotOffset < s.checkedEnd || now.Sub(time.UnixMilli(p.writtenAt)) >= pruneInterval
		if !mostlySuperseded || !isCold || !m.fitsInBatch(key, len(p.Batches)) {
			s.redundant = min(s.redundant, p.snapshotOffset)
			continue
		}
		v := p.recordValue
		v.snapshotEpoch, v.writtenAt = v.snapshotEpoch+1, now.UnixMilli()
		out.Records = append(out.Records, encodeRecord(keySnapshot, key, &v))
	}
	s.next = now.Add(pruneInterval)
	s.checkedEnd = m.logEndOffset
	return out
}

// sortedKeys returns the keys in a deterministic order.
func (m *Machine) sortedKeys() []Key {
	return slices.SortedFunc(maps.Keys(m.partitions), func(a, b Key) int {
		return cmp.Or(
			cmp.Compare(a.Group, b.Group),
			slices.Compare(a.TopicID[:], b.TopicID[:]),
			cmp.Compare(a.Partition, b.Partition),
		)
	})
}
