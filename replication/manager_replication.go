package replication

import (
	"maps"
	"slices"
	"time"

	"minikafka/config"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
)

// This file holds the Manager's work for replicated partitions: fetcher assignment and periodic ISR
// checks.

// IsReplicaAvailable reports whether, according to image, a broker's replica of this partition may
// join the ISR. It is false if image does not have the partition.
func (p *Partition) IsReplicaAvailable(image *metadata.Image, broker int32) bool {
	t := image.TopicByID(p.topicID)
	if t == nil || int(p.tp.Partition) >= len(t.Partitions) {
		return false
	}
	return image.IsReplicaAvailable(&t.Partitions[p.tp.Partition], broker)
}

// isrEligibility returns a predicate that reports whether a broker's replica may join the ISR.
func (p *Partition) isrEligibility(image *metadata.Image) func(id int32) bool {
	return func(id int32) bool { return p.IsReplicaAvailable(image, id) }
}

// startISRTasks starts sending AlterPartition requests and shrinking ISRs, unless that has started.
func (m *Manager) startISRTasks() {
	m.startISR.Do(func() {
		m.runInBackground(func() { m.alterPartition.run(m.closing) })
		m.runInBackground(m.runISRShrinkLoop)
	})
}

// updateFetchers starts or stops fetching for each changed partition.
func (m *Manager) updateFetchers(image *metadata.Image, updates []replicaUpdate) {
	for i := range updates {
		w := &updates[i]
		p := *w.slot
		leader := image.Broker(w.state.Leader)
		if len(w.state.Replicas) > 1 {
			m.startISRTasks()
		}
		if len(w.state.Replicas) > 1 || p.flushesByCount() {
			m.startProgressChecks()
		}
		if leader == nil || leader.ID == m.o.NodeID {
			m.fetchers.removePartition(p)
			continue
		}
		m.fetchers.addPartition(p, leader, w.state.LeaderEpoch)
	}
}

// applyBrokers applies broker registration changes. Unavailable replicas outside the ISR stop
// holding back high watermarks, and fetchers reconnect to leaders whose address changed.
func (m *Manager) applyBrokers(image *metadata.Image, delta *metadata.Delta) {
	for _, id := range slices.Sorted(maps.Keys(delta.Brokers)) {
		if b := image.Broker(id); b != nil && id != m.o.NodeID {
			m.fetchers.updateLeaderAddress(b)
		}
	}
	m.forEachReplicatedLeader(func(p *Partition) {
		p.isr.setEligible(p.isrEligibility(image))
		if p.isr.advanceHighWatermark(p.now()) {
			p.publishHighWatermark(p.isr.highWatermark, nil)
		}
		// Recheck delayed DeleteRecords requests, which do not wait for fenced brokers.
		p.watchers.wake(nil)
	})
}

// forEachReplicatedLeader calls f, with p.mu held, for each open leader partition that has
// followers.
func (m *Manager) forEachReplicatedLeader(f func(p *Partition)) {
	m.forEachLeader(func(p *Partition) bool { return !p.role.Load().soleReplica }, f)
}

// forEachLeader calls f, with p.mu held, for each open leader partition that selects accepts without the lock.
func (m *Manager) forEachLeader(selects func(p *Partition) bool, f func(p *Partition)) {
	m.mu.RLock()
	lists := make([][]*Partition, 0, len(m.topics))
	for _, t := range m.topics {
		lists = append(lists, *t.partitions.Load())
	}
	m.mu.RUnlock()
	for _, list := range lists {
		for _, p := range list {
			if p == nil || p.pendingOpen.Load() != nil {
				continue
			}
			if p.role.Load().isLeader && selects(p) {
				p.withLeaderLock(f)
			}
		}
	}
}

func (p *Partition) withLeaderLock(f func(*Partition)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isr != nil {
		f(p)
	}
}

// runISRShrinkLoop removes lagging followers from ISRs every replica.lag.time.max.ms / 2.
func (m *Manager) runISRShrinkLoop() {
	for m.closing.Err() == nil {
		m.sleep(config.Get(m.o.Config(), config.ReplicaLagTimeMaxMs) / 2)
		m.maybeShrinkISRs()
	}
}

// maxPostponedShrinks consecutive ISR checks span the default log.dir.failure.timeout.ms.
const maxPostponedShrinks = 2

func (m *Manager) maybeShrinkISRs() {
	// A slow disk on the leader makes healthy followers lag. Removing them would leave no replica
	// to take over if the disk turns out to be stalled. The delay is limited, so that a
	// disk that is always slow does not keep dead followers in the ISR.
	slow := slices.ContainsFunc(m.o.Store.DirStatuses(), func(d logstore.DirStatus) bool { return d.Slow })
	if slow && m.postponedShrinks < maxPostponedShrinks {
		m.postponedShrinks++
		return
	}
	m.postponedShrinks = 0
	m.forEachReplicatedLeader(func(p *Partition) {
		now := p.now()
		if !p.log.WritesBlocked() && p.isr.maybeShrink(now) != nil {
			m.alterPartition.changes.Shrinks.Add(1)
			m.alterPartition.enqueue(p)
		}
		// A replica that was about to join the ISR may have stopped fetching.
		if p.isr.advanceHighWatermark(now) {
			p.publishHighWatermark(p.isr.highWatermark, nil)
		}
	})
}

func (m *Manager) sleep(d time.Duration) {
	timer := m.o.Clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C():
	case <-m.closing.Done():
	}
}
