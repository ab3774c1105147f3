package recovery

import (
	"slices"

	"minikafka/internal/server/metadata"
	"minikafka/logstore"
)

// The last eligible replica may fail to load its log because flushed records are missing or corrupt. It
// then leads without serving, and compares the valid part of its log with the fetch offsets of all other
// replicas, any of which may have committed records (docs/design/recovery.md):
//
//   - If none has more, all replicas share the fault. The leader salvages the intact records of its log and
//     continues. It gives up leadership meanwhile, because coordinators load a
//     partition only once in each leader epoch.
//   - While a replica has more or does not fetch, nothing is truncated anywhere, and health reports the
//     corrupt log. The files are unchanged, so a restart repeats the comparison.
//
// The fetch offset alone understates what a follower has: one whose own log failed to load has marked it
// stray and fetches from 0, and one that repairs its log fetches from the first corrupt record. So each
// fetch also reports the records that the follower retains beyond its offset.

// lastCopyCheck holds the details of LastCopyCorrupt.
type lastCopyCheck struct {
	pending []int32 // The replicas that may have more.
	longer  []int32 // The replicas for which NoticeLongerThanLastCopy was given.
}

// LongerReplica returns the last replica that was found to have more than the valid part of this log, or nil.
func (s State) LongerReplica() *int32 {
	if n := len(s.lastCopy.longer); n > 0 {
		return new(s.lastCopy.longer[n-1])
	}
	return nil
}

func (s *stepper) isLastCopyCorrupt() bool { return s.Log == LastCopyCorrupt || s.Log == LossShared }

func (s *stepper) startLastCopyCheck() {
	if s.f.Log.State == logstore.PartlyValid && s.f.SelfRepair {
		s.Log = LastCopyCorrupt
	}
}

// restartLastCopyCheck forgets the fetches, because the followers' logs can change with the metadata.
func (s *stepper) restartLastCopyCheck() {
	if !s.isLastCopyCorrupt() {
		return
	}
	s.Log = LastCopyCorrupt
	s.lastCopy.pending = nil
	if s.f.isLeader() {
		s.lastCopy.pending = without(s.f.Partition.Replicas, s.f.Self)
	}
}

// compareWithLastCopy moves to LossShared once every replica has shown that it has no more records.
func (s *stepper) compareWithLastCopy(e PeerFetched) {
	c := &s.lastCopy
	if !slices.Contains(c.pending, e.Replica) {
		return
	}
	mayHaveMore := e.Retained == UnknownRetained || e.Offset > s.f.Log.ValidEnd-int64(e.Retained)
	if mayHaveMore {
		if !slices.Contains(c.longer, e.Replica) {
			c.longer = with(c.longer, e.Replica)
			s.notice(NoticeLongerThanLastCopy)
		}
		return
	}
	c.pending = without(c.pending, e.Replica)
	if len(c.pending) == 0 {
		s.Log = LossShared
		s.out.Directory = LostDirectory
	}
}

// mustSalvageSharedLoss reports whether no other replica has more records, and this one has given up leadership.
func (s *stepper) mustSalvageSharedLoss() bool {
	return s.Log == LossShared && s.f.Partition.Leader == metadata.NoLeader && !s.f.hasCompletePeer()
}

// yieldIfUnreadable gives up the leadership of a last eligible replica that cannot read its log, because a leader
// prevents an unclean election. The replica keeps its files and stays eligible, so it leads again after a restart
// with a readable disk.
func (s *stepper) yieldIfUnreadable() {
	if s.Log == LastCopyUnreadable {
		s.notice(NoticeUnreadable)
		s.out.Directory = LostDirectory
	}
}
