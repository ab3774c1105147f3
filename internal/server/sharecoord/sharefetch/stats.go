package sharefetch

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"minikafka/internal/spec/sharestats"
)

// faultRetention is the time for which a fault is reported.
const faultRetention = 5 * time.Minute

// counters holds a broker's totals, which outlive the share partitions.
type counters struct {
	events                    [eventCount]atomic.Int64
	failedWrites, failedLoads atomic.Int64
	failedDeadLetterWrites    atomic.Int64
}

// Stats describes the share sessions and share partitions of a broker.
type Stats struct {
	Sessions int
	// Partitions is sorted by group, topic and partition.
	Partitions []PartitionStats
	// The remaining fields count since the broker started.
	Events EventCounts
	// FailedWrites and FailedLoads count operations on the share coordinator.
	FailedWrites, FailedLoads int64
	FailedDeadLetterWrites    int64
}

// PartitionStats describes a loaded share partition.
type PartitionStats struct {
	Group string
	sharestats.Partition
}

// Stats returns the current statistics. The receiver may be nil.
func (m *Manager) Stats() (s Stats) {
	if m == nil {
		return s
	}
	sessions, partitions := m.snapshot()
	c := &m.counters
	s = Stats{
		Sessions:               len(sessions),
		FailedWrites:           c.failedWrites.Load(),
		FailedLoads:            c.failedLoads.Load(),
		FailedDeadLetterWrites: c.failedDeadLetterWrites.Load(),
	}
	for e := range s.Events {
		s.Events[e] = c.events[e].Load()
	}
	s.Partitions = collectStats(partitions)
	return s
}

// GroupStats returns the statistics of a group's loaded share partitions, sorted by topic and
// partition.
func (m *Manager) GroupStats(groupID string) []PartitionStats {
	var partitions []*Partition
	m.mu.Lock()
	if g := m.groups[groupID]; g != nil {
		partitions = slices.Collect(maps.Values(g.partitions))
	}
	m.mu.Unlock()
	return collectStats(partitions)
}

func collectStats(partitions []*Partition) (all []PartitionStats) {
	for _, p := range partitions {
		if stats, ok := p.stats(); ok {
			all = append(all, PartitionStats{p.key.Group, stats})
		}
	}
	slices.SortFunc(all, func(a, b PartitionStats) int {
		return cmp.Or(
			cmp.Compare(a.Group, b.Group),
			cmp.Compare(a.Topic, b.Topic),
			cmp.Compare(a.Partition.Partition, b.Partition.Partition),
		)
	})
	return all
}

// stats returns false if the state is not loaded.
func (p *Partition) stats() (s sharestats.Partition, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.machine
	if m == nil {
		return s, false
	}
	counts := m.countInFlight()
	e := &p.events
	s = sharestats.Partition{
		Topic:              p.replica.TopicPartition().Topic,
		Partition:          p.key.Partition,
		StartOffset:        m.start,
		EndOffset:          m.end,
		MaxRecordLocks:     m.limits.maxInFlight,
		Acquired:           counts.acquired,
		AwaitingRedelivery: counts.available,
		AwaitingDeadLetter: counts.archiving,
		CountedSinceMs:     p.createdAt.UnixMilli(),
		Accepted:           e[Accepted],
		Rejected:           e[Rejected],
		Redelivered:        e[Redelivered],
		LockExpired:        e[LockExpired],
		LimitReached:       e[LimitReached],
		DeadLettered:       e[DeadLettered],
	}
	for fault, last := range p.faults {
		if p.manager.now()-last < faultRetention {
			s.Faults = append(s.Faults, fault)
		}
	}
	if p.skipped != nil {
		s.Faults = append(s.Faults, sharestats.SkipsRecords)
	}
	slices.Sort(s.Faults)
	return s, true
}

// SkippedRecords describes one of the loaded share partitions that have the fault sharestats.SkipsRecords, or returns
// "" if there is none. The receiver may be nil.
func (m *Manager) SkippedRecords() (description string) {
	if m == nil {
		return ""
	}
	_, partitions := m.snapshot()
	for _, p := range partitions {
		p.mu.Lock()
		skipped := p.skipped
		p.mu.Unlock()
		if skipped != nil { // The maximum does not depend on the order of the partitions.
			description = max(description, fmt.Sprintf(
				"share group %q skips new records at offsets %d to %d of %s, which it had finished before the log had "+
					"them; stop its consumers and run minikafka group reset",
				p.key.Group, skipped.first, skipped.last, p.replica.TopicPartition()))
		}
	}
	return description
}

// recordFault notes that fault has just occurred. The caller must hold mu.
func (p *Partition) recordFault(fault sharestats.Fault) {
	if p.faults == nil {
		p.faults = map[sharestats.Fault]time.Duration{}
	}
	p.faults[fault] = p.manager.now()
}
