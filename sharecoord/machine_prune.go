package sharecoord

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"minikafka/coordinator"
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
type pruneState struct {
	next time.Time
	// redundant is the offset below which all records were superseded at the previous check.
	// Pruning lags by one interval so that the superseding snapshots have reached the disk.
	redundant int64
	pruned    int64 // Offset of the last PruneAction.
	// checkedEnd is the log end offset at the previous check.
	checkedEnd int64
}

// OnLoaded implements coordinator.Machine.
func (m *Machine) OnLoaded(now time.Time) coordinator.Result {
	// The load counts as a check. Otherwise a coordinator that lasts less than two intervals would never prune.
	m.pruning = pruneState{next: now.Add(pruneInterval), redundant: m.logEndOffset, checkedEnd: m.logEndOffset}
	for _, p := range m.partitions {
		m.pruning.redundant = min(m.pruning.redundant, p.snapshotOffset)
	}
	if len(m.partitions) > 0 {
		m.topicsDeletedAt = now
	}
	m.meter.MarkChanged()
	m.meter.Update(now, m.measure, m.compact)
	return coordinator.Result{}
}

// NextDeadline implements coordinator.Machine.
func (m *Machine) NextDeadline() time.Time {
	next := m.meter.Deadline(m.pruning.next)
	if !m.topicsDeletedAt.IsZero() && m.topicsDeletedAt.Before(next) {
		return m.topicsDeletedAt
	}
	return next
}

// Tick deletes the state of deleted topics and prunes the log.
func (m *Machine) Tick(now time.Time) (out coordinator.Result) {
	switch {
	case !m.topicsDeletedAt.IsZero() && !now.Before(m.topicsDeletedAt):
		out = m.removeDeletedTopics(now)
	case !now.Before(m.pruning.next):
		out = m.prune(now)
	}
	m.meter.Update(now, m.measure, m.compact)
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
		if !mostlySuperseded || p.snapshotOffset >= s.checkedEnd || !m.fitsInBatch(key, len(p.Batches)) {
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
