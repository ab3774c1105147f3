package sharefetch

import (
	"cmp"
	"slices"
	"sync/atomic"
)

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
	Group, Topic string
	Partition    int32
	// StartOffset is the first offset that is not final, and EndOffset the first never read.
	StartOffset, EndOffset int64
	// Acquired, AwaitingRedelivery and AwaitingDeadLetter count the offsets in those states.
	Acquired, AwaitingRedelivery, AwaitingDeadLetter int64
	// Events counts since this broker loaded the share partition.
	Events EventCounts
}

// Stats returns the current statistics. The receiver may be nil.
func (m *Manager) Stats() (s Stats) {
	if m == nil {
		return s
	}
	sessions, partitions := m.snapshot()
	c := &m.counters
	s = Stats{Sessions: len(sessions), FailedWrites: c.failedWrites.Load(), FailedLoads: c.failedLoads.Load(), FailedDeadLetterWrites: c.failedDeadLetterWrites.Load()}
	for e := range s.Events {
		s.Events[e] = c.events[e].Load()
	}
	for _, p := range partitions {
		if stats, ok := p.stats(); ok {
			s.Partitions = append(s.Partitions, stats)
		}
	}
	slices.SortFunc(s.Partitions, func(a, b PartitionStats) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return s
}

// stats returns false if the state is not loaded.
func (p *Partition) stats() (PartitionStats, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.machine
	if m == nil {
		return PartitionStats{}, false
	}
	counts := m.countInFlight()
	return PartitionStats{
		Group: p.key.Group, Topic: p.replica.TopicPartition().Topic, Partition: p.key.Partition, StartOffset: m.start, EndOffset: m.end,
		Acquired: counts.acquired, AwaitingRedelivery: counts.available, AwaitingDeadLetter: counts.archiving, Events: p.events,
	}, true
}
