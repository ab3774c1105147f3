package recovery

import (
	"slices"

	"minikafka/internal/server/metadata"
)

// A replica stays offline only to protect a copy that may exist (ADR 0052). If there is none, it salvages a damaged log
// or replaces a missing one while it opens it. For damage that is found later, and when Facts.IsStrict is turned off,
// it acts as in LossShared with no peer to ask: it gives up leadership, and then opens the log again.

// LossConfirmed means that every follower has shown the leader of LeaderEpoch that it lacks all offsets of the leader's
// damaged ranges. The leader then acts as the only copy, and the followers repair their logs from its salvaged one.
type LossConfirmed struct{ LeaderEpoch int32 }

func (e LossConfirmed) applyTo(s *step) {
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
		return p.ReplicaDirectory(id) != metadata.LostDirectory && (id == self || !isOnlyCopy(p, self))
	}
	isElectable := isEligible(p, self) || len(p.LastKnownELR) == 0 || slices.Contains(p.LastKnownELR, self)
	return !slices.ContainsFunc(p.Replicas, hasLog) && !HasCompletePeer(p, self) && isElectable
}

// blocksEmptyStart reports whether the replica has replaced a missing log with one that is still empty, and all
// eligible peers have since reported theirs as lost. It must do the same, or mayStartEmpty would wait for it.
func (s *step) blocksEmptyStart() bool {
	hasLog := func(id int32) bool { return s.f.Partition.ReplicaDirectory(id) != metadata.LostDirectory }
	isEmpty := s.replacement.isRebuilding && !s.replacement.hasStray && s.f.Log.End == 0 && !s.f.IsStrict
	return isEmpty && s.f.hasCompletePeer() && !slices.ContainsFunc(CompletePeers(s.f.Partition, s.f.Self), hasLog)
}

// mustYieldToContinue reports whether the replica must be assigned to LostDirectory, so that it can continue without
// the records that it has lost.
func (s *step) mustYieldToContinue() bool {
	switch f := &s.f; {
	case f.IsStrict || f.Log.IsUnreadable || f.Now.Before(s.replacement.salvageRetry) && !f.Log.HasSalvageSpace:
		return false
	case s.replacement.isMissing:
		return !f.AnyDirOffline && !f.hasCompletePeer()
	case f.Log.IsCorrupt:
		return len(f.Partition.Replicas) == 1
	}
	// A replica that a reassignment is adding would stop at the corrupt range.
	return s.f.Log.HasCorruptRange && s.f.Log.IsOnline && (s.isLossShared || isOnlyCopy(s.f.Partition, s.f.Self))
}

// mustReopenToContinue reports whether the replica has yielded, and opening its log again would let it continue.
func (s *step) mustReopenToContinue() bool {
	hasYielded := s.mustYieldToContinue() && s.f.directory() == metadata.LostDirectory
	return hasYielded && (!s.replacement.isMissing || s.f.mayStartEmpty())
}

// yieldToContinue follows every event of an open log.
func (s *step) yieldToContinue() {
	if s.f.Now.Before(s.replacement.salvageRetry) {
		s.do(ScheduleTick)
	}
	if (s.mustYieldToContinue() || s.blocksEmptyStart()) && s.f.directory() != metadata.LostDirectory {
		s.out.Directory = LostDirectory
	}
}
