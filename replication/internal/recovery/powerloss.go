package recovery

import (
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
)

// After a power failure, a log can end below its checkpointed high watermark. That is ordinary if another replica
// has the records. They are lost only if the replica still lacks them once it has all that the partition has: when
// it serves as the leader, or has rejoined the ISR. The replica then writes a loss report (docs/design/recovery.md).
//
// The check only reports. It has no effect on elections, which compare the logs in any case.

type powerLossCheck struct {
	isPending bool
	// hasLeftISR is true once the metadata has shown the replica outside the ISR, or as its only member. An
	// earlier ISR may predate the power failure.
	hasLeftISR bool
	// lastEpoch is the leader epoch in which the log was opened. The missing records are from no later epoch.
	lastEpoch int32
}

func (s *stepper) startPowerLossCheck() {
	s.powerLoss = powerLossCheck{
		isPending: s.f.Log.EndLoss == logstore.EndsBelowCheckpoint,
		lastEpoch: max(s.f.Partition.LeaderEpoch, s.f.Log.LatestEpoch), // See lostepoch.go.
	}
}

// updatePowerLoss applies new metadata, after updateEnd has.
func (s *stepper) updatePowerLoss() {
	f := &s.f
	c := &s.powerLoss
	if !c.isPending || f.IsOffline {
		return
	}
	c.hasLeftISR = c.hasLeftISR || !f.inISR() || len(f.Partition.ISR) == 1
	isServed := f.Partition.Leader != metadata.NoLeader && !s.awaitsPeer()
	switch {
	case f.IsCopy:
		c.isPending = false
	case c.hasLeftISR && f.inISR() && isServed:
		c.isPending = false
		s.do(ReportPowerLoss)
		s.out.PowerLossEpoch = c.lastEpoch
	}
}
