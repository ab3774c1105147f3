package recovery

import "minikafka/internal/server/metadata"

// A log has a higher leader epoch than its partition if the controllers have lost leader changes. As a leader, the
// replica would then append records whose epoch decreases, which recovery treats as corruption. As a follower, it could
// not find the offset at which it diverges from the leader. So it does neither, and asks the controller to raise the
// epoch with an AlterPartition request (docs/design/quorum.md). Each metadata update repeats the check.
//
// A leader that lacks the follower's lost epoch may have reused the epochs before it for other records, so a comparison
// of epochs would miss a divergence. That follower truncates its log as usual and then replaces it, which also repairs
// a corrupt epoch. A follower that opens its log after the raise does not know of the loss, and only truncates.

// EpochRaiseRejected means that the controller does not support RaiseEpoch.
type EpochRaiseRejected struct{}

// Truncated means that a follower has truncated its log because the leader reported a divergence.
type Truncated struct {
	LastEpoch      int32 // The last leader epoch in the follower's fetch.
	DivergingEpoch int32 // From the leader's response.
}

type lostEpoch struct {
	current int32 // See Status.LostEpoch.
	last    int32 // The last value of current that was not 0.
}

func (s *stepper) updateLostEpoch() {
	f := &s.f
	s.lostEpoch.current = 0
	// Without a leader no log changes, and a raise would interrupt a comparison of the logs.
	if f.IsOffline || f.Partition.Leader == metadata.NoLeader || !f.Log.IsOnline {
		return
	}
	if epoch := f.Log.LatestEpoch; f.Partition.HasLostEpoch(epoch) {
		s.lostEpoch = lostEpoch{current: epoch, last: epoch}
		s.do(RaiseEpoch)
	}
}

func (EpochRaiseRejected) applyTo(s *stepper) {
	if s.lostEpoch.current == 0 || s.f.IsOffline {
		return
	}
	if s.f.isLeader() {
		s.do(TakeOffline)
		return
	}
	s.lostEpoch.current = 0 // If the leader serves, it lacks the epoch, and this log is replaced.
}

// applyTo replaces the log if it ended in a lost epoch that the leader lacks. The truncation has removed the evidence,
// so only an election of this replica cancels the replacement.
func (e Truncated) applyTo(s *stepper) {
	lost := s.lostEpoch.last
	isLeading := s.f.isLeader() && s.lostEpoch.current == 0 && !s.f.IsOffline
	endedInLostEpoch := lost != 0 && e.LastEpoch == lost
	if endedInLostEpoch && e.DivergingEpoch < lost && !isLeading {
		s.do(DiscardLog)
	}
}
