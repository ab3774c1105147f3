package replication

import (
	"maps"
	"slices"
	"time"

	"minikafka/config"
	"minikafka/metadata"
)

// What a broker does for partitions that have replicas on other brokers, too.

// eligible says which brokers can join an ISR.
func eligible(image *metadata.Image) func(id int32) bool {
	return func(id int32) bool { b := image.Broker(id); return b != nil && b.Active() }
}

// followLeaders has each changed partition follow its leader, or nobody.
func (m *Manager) followLeaders(image *metadata.Image, work []placement) {
	for i := range work {
		w := &work[i]
		p, leader := *w.slot, image.Broker(w.state.Leader)
		if len(w.state.Replicas) > 1 {
			m.replicate.Do(func() {
				m.inBackground(func() { m.alter.run(m.closing) })
				m.inBackground(m.watchISRs)
			})
		}
		if leader == nil || leader.ID == m.o.NodeID {
			m.followers.leave(p)
			continue
		}
		m.followers.follow(p, leader, w.state.LeaderEpoch)
	}
}

// applyBrokers takes the news of other brokers. A fenced one holds up no high watermark. One that registered anew is
// followed where it is now.
func (m *Manager) applyBrokers(image *metadata.Image, delta *metadata.Delta) {
	for _, id := range slices.Sorted(maps.Keys(delta.Brokers)) {
		if b := image.Broker(id); b != nil && id != m.o.NodeID {
			m.followers.moved(b)
		}
	}
	can := eligible(image)
	m.eachLed(func(p *Partition) {
		p.isr.setEligible(can)
		if p.isr.advance(p.now()) {
			p.publish(p.isr.highWatermark, nil)
		}
		p.watchers.wake(nil) // DeleteRecords waits for live replicas alone
	})
}

// eachLed calls f with each open partition that is led here and has other replicas, write-locked.
func (m *Manager) eachLed(f func(p *Partition)) {
	m.mu.RLock()
	lists := make([][]*Partition, 0, len(m.topics))
	for _, t := range m.topics {
		lists = append(lists, *t.partitions.Load())
	}
	m.mu.RUnlock()
	for _, list := range lists {
		for _, p := range list {
			if p == nil || p.unopened.Load() != nil {
				continue
			}
			if r := p.role.Load(); r.isLeader && !r.alone {
				p.locked(f)
			}
		}
	}
}

func (p *Partition) locked(f func(*Partition)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isr != nil {
		f(p)
	}
}

// watchISRs has members leave their ISR that do not keep up, twice in replica.lag.time.max.ms.
func (m *Manager) watchISRs() {
	for m.closing.Err() == nil {
		m.pause(config.Get(m.o.Config(), config.ReplicaLagTimeMaxMs) / 2)
		m.checkISRs()
	}
}

func (m *Manager) checkISRs() {
	m.eachLed(func(p *Partition) {
		now := p.now()
		if p.isr.checkShrink(now) != nil {
			m.alter.changes.Shrinks.Add(1)
			m.alter.add(p)
		}
		if p.isr.advance(now) { // a replica that was about to join may have fallen silent
			p.publish(p.isr.highWatermark, nil)
		}
	})
}

func (m *Manager) pause(d time.Duration) {
	timer := m.o.Clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C():
	case <-m.closing.Done():
	}
}
