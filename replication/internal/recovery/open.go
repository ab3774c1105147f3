package recovery

import (
	"math"
	"time"

	"minikafka/internal/server/metadata"
)

// A log is replaced only while it is opened, and only by a follower that cannot be elected. Its files become a stray
// log. A replica whose log is lost therefore first reports metadata.LostDirectory, which removes it from the ISR and
// ELR, and then opens the log again.

// OpenPlan tells what a replica may do while it opens its log.
type OpenPlan struct {
	// MayReplace is true if a missing or corrupt log is replaced with an empty one and fetched again.
	MayReplace bool
	// RecoversFromPeer is true if such a log is replaced now or later. Otherwise only an operator may discard records.
	RecoversFromPeer bool
	// SkipsStray is true if a missing or empty log must not be replaced with its stray log. In a compacted topic,
	// that could resurrect keys whose tombstones have been removed.
	SkipsStray bool
	// MaySalvage is true if a damaged log continues with its intact records, because no other copy exists.
	MaySalvage bool
	// MayStartEmpty is true if a missing log is replaced with an empty one that leads, for the same reason.
	MayStartEmpty bool
}

// PlanOpen returns the plan for replica self. As in Kafka, no log is recreated while a directory is offline.
func PlanOpen(p *metadata.Partition, self int32, anyDirOffline, isStrict bool) OpenPlan {
	hasPeer, isOutOfSync := HasCompletePeer(p, self), isOutOfSyncFollower(p, self)
	return OpenPlan{
		MayReplace:       isOutOfSync && !anyDirOffline,
		RecoversFromPeer: hasPeer && !anyDirOffline,
		SkipsStray:       isOutOfSync,
		MaySalvage:       !isStrict && len(p.Replicas) == 1,
		MayStartEmpty:    !isStrict && !anyDirOffline && (len(p.Replicas) == 1 || mayStartEmpty(p, self)),
	}
}

func (f *Facts) planOpen() OpenPlan {
	return PlanOpen(f.Partition, f.Self, f.AnyDirOffline, f.IsStrict)
}

// Opened means that an attempt to open the log has ended.
type Opened struct {
	// PlannedFor is the metadata that was passed to PlanOpen. It may be nil if the replica is offline.
	PlannedFor *metadata.Partition
	Failed     bool
	// IsNew is true if the replica was assigned while this broker was running.
	IsNew        bool
	IsMissing    bool  // The log has existed, and was not replaced.
	WasReplaced  bool  // See OpenPlan.MayReplace and OpenPlan.MayStartEmpty.
	TriedSalvage bool  // See OpenPlan.MaySalvage.
	SkippedStray bool  // See OpenPlan.SkipsStray.
	StrayEnd     int64 // See logstore.StrayLogs.End.
}

// Emptied means that a follower has discarded its records, and fetches all of them again.
type Emptied struct{}

// replacement is the state of a replica that replaces its records, or has a stray log.
type replacement struct {
	strayEnd     int64 // Opened.StrayEnd until the replica is in the ISR, and then 0.
	hasStray     bool  // True until RetireStrays.
	skippedStray bool
	isRebuilding bool
	isMissing    bool
	salvageRetry time.Time // When a failed salvage is repeated, unless LogFacts.HasSalvageSpace is set earlier.
}

func (e Opened) applyTo(s *step) {
	s.replacement = replacement{
		strayEnd: e.StrayEnd, hasStray: e.StrayEnd > 0, skippedStray: e.SkippedStray, isRebuilding: e.WasReplaced,
		isMissing: e.IsMissing,
	}
	if e.TriedSalvage && (s.f.Log.IsCorrupt || s.f.Log.HasCorruptRange) {
		s.replacement.salvageRetry = s.f.Now.Add(repairRetryInterval)
	}
	if s.isObsolete(e) {
		s.do(Reopen)
		return
	}
	s.f.IsOffline = s.f.IsOffline || e.Failed
	s.wasInISR = s.f.inISR()
	s.startLastCopyCheck()
	s.startEndCheck(e.IsNew)
	s.startPowerLossCheck()
	s.applyMetadata()

	// If the last complete peer was lost during the load, the report causes the update that repeats it.
	hasFailed := e.Failed || s.f.Log.IsCorrupt
	if hasFailed && s.f.hasCompletePeer() || s.f.Log.ReliesOnPeer || s.mustRestoreStray() {
		s.reportLoss()
	} else if s.f.Log.HasCorruptRange {
		s.do(ScheduleTick) // It decides whether the replica resigns.
	}
	s.yieldIfUnreadable()
	// The last replica may have reported its log lost before it loaded it again without a peer. No further
	// metadata update need follow, and it cannot be elected until it reports its directory.
	if e.WasReplaced && s.f.Log.Exists || s.mustRevertLostDirectory() {
		s.revertLostDirectory()
	}
}

func (Emptied) applyTo(s *step) { s.replacement.isRebuilding = true }

// isObsolete reports whether the metadata has changed during an attempt to open the log, in a way that requires
// another one.
func (s *step) isObsolete(e Opened) bool {
	f := &s.f
	switch {
	case f.IsOffline:
		return false
	case f.Log.isLost() && !isOutOfSyncFollower(e.PlannedFor, f.Self) && isOutOfSyncFollower(f.Partition, f.Self):
		return true // If the log is already reported as lost, no further update would replace it.
	case e.Failed:
		return e.IsMissing && f.planOpen().MayStartEmpty
	case s.mustLoadWithoutPeer() && HasCompletePeer(e.PlannedFor, f.Self):
		return true // A comparison of the logs would ignore this one.
	}
	// A replica that was elected uncleanly while it replaced its log must not lead with the empty replacement.
	return f.isLeader() && s.mustRestoreStray()
}

// mustRefetch reports whether the replica has no usable log, and may replace it.
func (s *step) mustRefetch() bool {
	return s.f.Log.isLost() && s.f.planOpen().MayReplace
}

// mustLoadWithoutPeer reports whether the log was opened in reliance on a peer that is gone. If all replicas have the
// same damage, each relies on the others, and the last must do without.
func (s *step) mustLoadWithoutPeer() bool { return s.f.Log.ReliesOnPeer && !s.f.hasCompletePeer() }

// mustRestoreStray reports whether the replica has replaced a log that failed to load, has fetched nothing since, and
// must now take part in a comparison of the logs or was elected uncleanly without one. The valid part of its stray
// log may be the longest.
func (s *step) mustRestoreStray() bool {
	r := &s.replacement
	isNeeded := s.f.Partition.NeedsUncleanRecovery() || s.f.wasElectedUncleanly()
	isEmpty := s.f.Log.Exists && s.f.Log.End == 0
	hasKnownEnd := r.strayEnd > 0 && r.strayEnd < math.MaxInt64
	return isNeeded && isEmpty && r.skippedStray && hasKnownEnd
}

// MayReportPosition reports whether the controller may compare the end of the open log with those of other replicas.
func (s State) MayReportPosition(f Facts) bool { return !(&step{State: s, f: f}).mustRestoreStray() }

// updateReplacement ends a rebuild once the replica is in the ISR. It retires the stray logs once the log is in sync
// with another replica, or is the only replica and has records: a restoration would resurrect deleted records.
func (s *step) updateReplacement() {
	r, p := &s.replacement, s.f.Partition
	if !s.f.inISR() {
		return
	}
	if r.isRebuilding {
		s.notice(NoticeRebuilt)
	}
	r.strayEnd, r.isRebuilding = 0, false
	isSuperseded := len(p.ISR) > 1 || len(p.Replicas) == 1 && s.f.Log.End > 0
	if r.hasStray && s.f.Log.IsOnline && isSuperseded {
		r.hasStray = false
		s.do(RetireStrays)
	}
}
