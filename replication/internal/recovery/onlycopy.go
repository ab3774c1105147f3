package recovery

import (
	"slices"

	"minikafka/internal/server/metadata"
)

// A replica stays offline only to protect a copy that may exist. If there is none, it salvages a damaged log
// or replaces a missing one while it opens it. For damage that is found later, and when Facts.IsStrict is turned off,
// it acts as in LossShared with no peer to ask: it gives up leadership, and then opens the log again.

// LossConfirmed means that every follower has shown the leader of LeaderEpoch that it lacks all offsets of the leader's
// damaged ranges. The leader then acts as the only copy, and the followers repair their logs from its salvaged one.
type LossConfirmed struct{ LeaderEpoch int32 }

func (e LossConfirmed) applyTo(s *stepper) {
	s.isLossShared = s.f.isLeader() && e.LeaderEpoch == s.f.Partition.LeaderEpoch
}

// isOnlyCopy reports whether all other replicas are being added by a reassignment, and none has caught up.
func isOnlyCopy(p *metadata.Partition, self int32) bool {
	return len(p.Replicas)-len(p.Adding) == 1 && !slices.Contains(p.Adding, self) && !HasCompletePeer(p, self)
}

// mayContinueAlone reports whether the partition has one replica, which may give up lost records.
func (f *Facts) mayContinueAlone() bool { return !f.IsStrict && len(f.Partition.Replicas) == 1 }

// mayStartEmpty reports whether a missing log may be replaced with an empty one that leads.
func (f *Facts) mayStartEmpty() bool {
	if f.IsStrict || f.AnyDirOffline {
		return false
	}
	return len(f.Partition.Replicas) == 1 || isLostOnAllReplicas(f.Partition, f.Self)
}

// isLostOnAllReplicas reports whether every replica that counts has reported its log as lost, and
// self would be elected.
func isLostOnAllReplicas(p *metadata.Partition, self int32) bool {
	hasLog := func(id int32) bool {
		counts := id == self || !isOnlyCopy(p, self)
		return counts && p.ReplicaDirectory(id) != metadata.LostDirectory
	}
	isElectable := isEligible(p, self) || len(p.LastKnownELR) == 0 || slices.Contains(p.LastKnownELR, self)
	return !slices.ContainsFunc(p.Replicas, hasLog) && !HasCompletePeer(p, self) && isElectable
}

// blocksEmptyStart reports whether the replica has replaced a missing log with one that is still empty, and all
// eligible peers have since reported theirs as lost. It must do the same, or mayStartEmpty would wait for it.
func (s *stepper) blocksEmptyStart() bool {
	hasLog := func(id int32) bool { return s.f.Partition.ReplicaDirectory(id) != metadata.LostDirectory }
	hasNoRecords := !s.replacement.hasStray && s.f.Log.End == 0
	if s.f.IsStrict || !s.replacement.isRebuilding || !hasNoRecords {
		return false
	}
	return s.f.hasCompletePeer() && !slices.ContainsFunc(CompletePeers(s.f.Partition, s.f.Self), hasLog)
}

// mustYieldToContinue reports whether the replica must be assigned to LostDirectory, so that it can continue without
// the records that it has lost. The first case wins:
//
//  1. It is strict, a read has failed, or a salvage has failed recently: never.
//  2. Its log is missing: if neither a failed directory nor a peer can have it.
//  3. Its log is offline and corrupt: if the partition has no other replica.
//  4. Its log is online with corrupt ranges: if no other replica can have their records.
func (s *stepper) mustYieldToContinue() bool {
	f := &s.f
	awaitsSalvageRetry := f.Now.Before(s.replacement.salvageRetry) && !f.Log.HasSalvageSpace
	switch {
	case f.IsStrict || f.Log.IsUnreadable || awaitsSalvageRetry:
		return false
	case s.replacement.isMissing:
		return !f.AnyDirOffline && !f.hasCompletePeer()
	case f.Log.IsCorrupt():
		return len(f.Partition.Replicas) == 1
	case f.Log.HasCorruptRange() && f.Log.IsOnline:
		// A replica that a reassignment is adding would stop at the corrupt range.
		return s.isLossShared || isOnlyCopy(f.Partition, f.Self)
	}
	return false
}

// mustReopenToContinue reports whether the replica has yielded, and opening its log again would let it continue.
func (s *stepper) mustReopenToContinue() bool {
	hasYielded := s.mustYieldToContinue() && s.f.directory() == metadata.LostDirectory
	if !hasYielded {
		return false
	}
	return !s.replacement.isMissing || s.f.mayStartEmpty()
}

// yieldToContinue follows every event of an open log.
func (s *stepper) yieldToContinue() {
	if s.f.Now.Before(s.replacement.salvageRetry) {
		s.do(ScheduleTick)
	}
	mustYield := s.mustYieldToContinue() || s.blocksEmptyStart()
	if mustYield && s.f.directory() != metadata.LostDirectory {
		s.out.Directory = LostDirectory
	}
}
