package recovery

import "time"

// A replica with corrupt records resigns. As a follower it then fetches from the first corrupt
// offset instead of its log end offset, and overwrites or restores the batches. If that is impossible,
// its log is marked stray and replicated again. The last in-sync replica keeps leading. If that
// replica has a fault too and cannot supply the records, no replica is better off: the follower
// keeps its log and rejoins the ISR as a degraded replica. See docs/design/recovery.md.

// A leader that cannot supply records resigns within seconds if a peer can take over. If it keeps
// failing for repairFailureTimeout, the ISR has no healthy replica, even if the metadata shows one: a
// recalled replica does not report its fault. The repair is tried again after repairRetryInterval.
const (
	repairFailureTimeout = 10 * time.Second
	repairRetryInterval  = 10 * time.Minute
)

// RepairResult classifies the response to a fetch from the first corrupt offset.
type RepairResult uint8

// The values of RepairFetched.Result.
const (
	RepairContinues RepairResult = iota // Records were repaired, or a later fetch may repair them.
	LeaderFailed                        // The leader had a storage error, or has deleted the missing records.
	Irreparable                         // The leader lacks the records, or has others.
)

// RepairFetched means that the leader of LeaderEpoch has responded to a fetch from the first corrupt offset.
type RepairFetched struct {
	LeaderEpoch int32
	Result      RepairResult
}

// repairFailure records since when a leader has responded to repair fetches with a storage error.
type repairFailure struct {
	leaderEpoch int32
	since       time.Time // Zero unless the last repair fetch failed.
}

// applies reports whether the failure is recent and concerns the leader of leaderEpoch.
func (r repairFailure) applies(leaderEpoch int32, now time.Time) bool {
	return !r.since.IsZero() && r.leaderEpoch == leaderEpoch && now.Sub(r.since) < repairRetryInterval
}

// applyTo decides whether the repair continues. The first case wins:
//
//  1. It makes progress, and the disk has space: it continues.
//  2. It is impossible, but the replica is in the ISR: it keeps its log online, because the leader
//     may be resigning at the same time.
//  3. No peer can repair the log now: RepairBlocked.
//  4. It is impossible: DiscardLog. After a failure of the leader, the next fetch tries again.
func (e RepairFetched) applyTo(s *stepper) {
	if e.Result != LeaderFailed || !s.f.hasHealthyPeer() { // A leader that has reported its fault may recover.
		s.repair = repairFailure{}
	} else if !s.repair.applies(e.LeaderEpoch, s.f.Now) {
		s.repair = repairFailure{leaderEpoch: e.LeaderEpoch, since: s.f.Now}
	}
	if e.Result == RepairContinues && !s.f.Log.LacksRepairSpace {
		return
	}
	if e.Result == Irreparable && s.f.inISR() {
		return
	}
	switch {
	case !s.canPeerRepair():
		if s.Log == Repairing {
			s.Log = RepairBlocked
			s.notice(NoticeRepairBlocked)
		}
	case e.Result == Irreparable:
		s.do(DiscardLog)
	}
}

// canPeerRepair reports whether another ISR member has reported no fault, the leader does not keep failing, and the
// disk has space for the records.
func (s *stepper) canPeerRepair() bool {
	keepsFailing := s.repair.applies(s.f.Partition.LeaderEpoch, s.f.Now) &&
		s.f.Now.Sub(s.repair.since) >= repairFailureTimeout
	return s.f.hasHealthyPeer() && !keepsFailing && !s.f.Log.LacksRepairSpace
}

func (s *stepper) resumeRepair() {
	if s.Log == RepairBlocked && s.canPeerRepair() {
		s.Log = Repairing
		s.do(RefreshFetcher)
	}
}

// repairAsLeader makes a leader that cannot leave its repair to a successor ask its followers for the records.
func (s *stepper) repairAsLeader() {
	keepsLeading := s.f.isLeader() && s.out.Directory != ResignedDirectory
	mayAskFollowers := len(s.f.Partition.Replicas) > 1 && s.f.SelfRepair
	if keepsLeading && s.f.Log.HasCorruptRange() && mayAskFollowers {
		s.do(FetchFromFollowers)
	}
}
