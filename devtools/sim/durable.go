package sim

import (
	"time"

	"minikafka/internal/lib/vfs"
)

// MinDurableSeed is the seed from which scenarios with one site keep the default of flushing each write.
// Any number of their nodes may lose power at once, and the invariants of check.go must still hold.
const MinDurableSeed = 500_000

// scheduleFlush performs the next requested flush after the disk's latency. Other events run in between,
// so records are replicated and processes fail while they are unflushed.
func (b *brokerNode) scheduleFlush() {
	if b.flushScheduled || !b.scenario.durable || b.store.FlushStats()[0].Pending == 0 {
		return
	}
	b.flushScheduled = true
	latency := b.scenario.randomDuration(0, 10*time.Millisecond)
	if b.scenario.chancePerMille(50) {
		latency = b.scenario.randomDuration(0, 500*time.Millisecond)
	}
	b.process.schedule(latency+b.extraDiskLatency/10, func() {
		b.flushScheduled = false
		b.store.RunNextFlush()
	})
}

// scheduleOutages arms a power failure of all nodes at random intervals until the given virtual time.
func (s *scenario) scheduleOutages(until time.Duration) {
	s.after(s.randomDuration(20*time.Second, time.Minute), func() {
		if s.now < until {
			s.outageArmedUntil = until
			s.scheduleOutages(until)
		}
	})
}

// maybeCutAllPower runs when a broker acknowledges a batch. If an outage is armed and some broker still has
// a flush pending, all nodes lose power. At a random time, the logs would almost always be flushed.
func (s *scenario) maybeCutAllPower() {
	if s.now >= s.outageArmedUntil || !s.hasPendingFlush() {
		return
	}
	s.outageArmedUntil = 0
	s.after(0, func() {
		s.tracef("all nodes lost power")
		s.outages++
		for id := range int32(brokerCount) {
			if b := s.brokers[id+1]; b.process != nil {
				b.kill(s.randomPowerLoss())
				s.after(s.randomDuration(10*time.Millisecond, 5*time.Second), b.start)
			}
		}
		for _, c := range s.controllers {
			if c.process != nil {
				c.kill(s.randomPowerLoss())
				s.after(s.randomDuration(10*time.Millisecond, 5*time.Second), c.start)
			}
		}
	})
}

func (s *scenario) hasPendingFlush() bool {
	for _, b := range s.brokers {
		if b.process != nil && b.flushScheduled {
			return true
		}
	}
	return false
}

// randomPowerLoss returns which unflushed writes survive a power failure.
func (s *scenario) randomPowerLoss() vfs.Unsynced {
	return []vfs.Unsynced{vfs.KeepNone, vfs.KeepRandom}[s.random.IntN(2)]
}
