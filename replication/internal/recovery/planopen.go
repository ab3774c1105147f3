package recovery

import "minikafka/internal/server/metadata"

// An attempt to open a log begins with BeginOpen. The caller then loads the log, passes the facts
// to PlanOpen and carries out its step, until a step ends the attempt. It sends the result to Step,
// which may ask for another attempt.
//
// A log is replaced only while it is opened, and only by a follower that cannot be elected. Its
// files become a stray log. A replica whose log is lost therefore first reports
// metadata.LostDirectory, which removes it from the ISR and ELR, and then opens the log again.

// Opened records an attempt to open a log. It is the event for the end of that attempt, and the
// next attempt of the same replica begins with it.
type Opened struct {
	// IsNew is true if the replica was assigned while this broker was running.
	IsNew bool
	// SalvageFor is the metadata for which Step returned SalvageLog, or nil if it has not.
	SalvageFor *metadata.Partition

	// MaySalvage is true if the load continues with the intact records of a damaged log.
	// BeginOpen sets it.
	MaySalvage bool
	// MayReplace is true if the leader supplies any records that the log lacks. BeginOpen sets it.
	MayReplace bool

	// Failed is true if the attempt has ended with an error. The caller sets it.
	Failed bool
	// StrayEnd is logstore.StrayLogs.End after the attempt. The caller sets it.
	StrayEnd int64

	plannedFor   *metadata.Partition // The metadata of the attempt, or nil if it did not begin.
	lastStep     OpenStep
	wasReplaced  bool // This or an earlier attempt has given up a log that had existed.
	skippedStray bool // A stray log was not restored, because the leader has the records.
}

// OpenStep is a step of an attempt to open a log.
type OpenStep uint8

// The results of PlanOpen. Each step of an attempt is greater than the previous one.
const (
	// MarkReplicaLost marks the log as stray, and reports that the metadata has lost its replica.
	MarkReplicaLost OpenStep = iota + 1
	// ReplaceLog marks the log as stray, so that its records are fetched again.
	ReplaceLog
	// AdoptTopicID writes the partition's topic ID to the log.
	AdoptTopicID
	// MarkStray marks the log as stray. If it lacks a topic ID, a new log inherits its loss.
	MarkStray
	// RestoreStray replaces a missing or empty log with its stray log, if there is one.
	RestoreStray

	// UseLog ends the attempt with the loaded log, which may be offline.
	UseLog
	// CreateLog ends the attempt with an empty log, and reports nothing.
	CreateLog
	// RefetchLog ends the attempt with an empty log, which the leader fills again.
	RefetchLog
	// StartAfterLoss ends the attempt with an empty log and a loss report.
	StartAfterLoss
	// AwaitPeer ends the attempt without a log. A later attempt ends with RefetchLog.
	AwaitPeer
	// StayOffline ends the attempt without a log.
	StayOffline
)

// IsLast reports whether the step ends its attempt.
func (s OpenStep) IsLast() bool { return s >= UseLog }

// BeginOpen returns the record of a new attempt. previous is that of the last attempt, or has only
// IsNew and SalvageFor. f.Partition must be the same for all steps of the attempt.
//
// Unless the replica is strict, a damaged log is salvaged if the partition has no other replica. It
// is also salvaged if Step has found that no replica has the records, unless the first complete
// peer has appeared since.
func BeginOpen(previous Opened, f Facts) Opened {
	maySalvage := f.mayContinueAlone()
	if decided := previous.SalvageFor; decided != nil {
		hasNewPeer := f.hasCompletePeer() && !HasCompletePeer(decided, f.Self)
		maySalvage = maySalvage || !hasNewPeer
	}
	return Opened{
		IsNew:       previous.IsNew,
		SalvageFor:  previous.SalvageFor,
		MaySalvage:  maySalvage,
		MayReplace:  f.mayReplaceLog(),
		plannedFor:  f.Partition,
		wasReplaced: previous.wasReplaced,
	}
}

// PlanOpen returns the next step of an attempt, and the attempt's record after that step. f.Log
// describes the result of loading the log now. The first case that applies decides.
//
// If a log exists, at most one of these cases applies to it:
//
//  1. It belongs to a topic that the metadata has never assigned to this broker: MarkReplicaLost.
//  2. It is corrupt, or has records and no topic ID, and the leader can replace it: ReplaceLog. A
//     power failure can lose a topic ID, but can also undo the deletion of a topic with this name.
//  3. It has no topic ID and is online: AdoptTopicID. If it was never synced and the name may have
//     been reused, the caller has marked it as stray before.
//  4. It belongs to another topic, which was deleted while the broker was down: MarkStray. The same
//     holds for a last copy that has lost its topic ID and is corrupt, unless a read has failed.
//     Any other offline log keeps its name, because an empty replacement could lead.
//
// Then, once:
//
//  5. The replica is no out-of-sync follower: RestoreStray. In a compacted topic, a follower's
//     stray log could resurrect keys whose tombstones have been removed.
//
// The last step is one of these:
//
//  6. A log exists: UseLog.
//  7. No log has existed, or it was replaced: CreateLog.
//  8. The leader can replace the missing log: RefetchLog.
//  9. No other copy exists: StartAfterLoss. It is CreateLog if the log had no offsets, or if a
//     mirror copies them again.
//  10. A complete peer exists: AwaitPeer. Otherwise StayOffline.
//
// As in Apache Kafka, no log is replaced while a directory is offline, because it may have the log.
func PlanOpen(o Opened, f Facts) (Opened, OpenStep) {
	step := o.planExistingLog(&f)
	if step == UseLog && o.lastStep < RestoreStray {
		o.skippedStray = f.isOutOfSyncFollower()
		if !o.skippedStray {
			step = RestoreStray
		}
	}
	if step == UseLog && !f.Log.Exists {
		step = o.planMissingLog(&f)
	}
	o.lastStep = step
	return o, step
}

// planExistingLog has the cases 1 to 4 of PlanOpen. It returns UseLog if none applies.
func (o *Opened) planExistingLog(f *Facts) OpenStep {
	log := &f.Log
	if !log.Exists || o.lastStep != 0 {
		return UseLog
	}
	hasDoubtfulRecords := log.LacksTopicID && log.End > 0
	isUnusable := log.IsCorrupt() || hasDoubtfulRecords
	isLostLastCopy := log.LacksTopicID && log.IsCorrupt() && !log.IsUnreadable && !f.hasCompletePeer()
	switch {
	case log.WasNeverAssigned && !o.IsNew:
		// A new replica can find a log that this process has created and failed to delete.
		return MarkReplicaLost
	case isUnusable && f.mayReplaceLog():
		o.wasReplaced = true
		return ReplaceLog
	case log.LacksTopicID && log.IsOnline:
		return AdoptTopicID
	case log.HasOtherTopicID, isLostLastCopy:
		return MarkStray
	}
	return UseLog
}

// planMissingLog has the cases 7 to 10 of PlanOpen.
func (o *Opened) planMissingLog(f *Facts) OpenStep {
	switch {
	case o.IsNew, o.wasReplaced, !f.Log.HasExisted:
		return CreateLog
	case f.mayReplaceLog():
		o.wasReplaced = true
		return RefetchLog
	case f.mayStartEmpty():
		o.wasReplaced = true
		if f.Log.HadNoOffsets || f.IsCopy {
			return CreateLog
		}
		return StartAfterLoss
	case f.hasCompletePeer() && !f.AnyDirOffline:
		return AwaitPeer
	}
	return StayOffline
}

// isMissing reports whether the attempt has found no log although one has existed.
func (o *Opened) isMissing() bool { return o.lastStep == AwaitPeer || o.lastStep == StayOffline }

// mayReplaceLog reports whether the replica may give up its log and fetch the records again.
func (f *Facts) mayReplaceLog() bool { return f.isOutOfSyncFollower() && !f.AnyDirOffline }

// LostEndEpoch returns the argument of logstore.Log.ReportLostEnd for a log that was just opened:
// the lowest leader epoch in which it can have lost no records. ok is false if no loss is reported,
// because a mirror copies the records again.
func LostEndEpoch(f Facts) (epoch int32, ok bool) {
	if f.Log.IsOnline && f.Partition.HasLostEpoch(f.Log.LatestEpoch) {
		return f.Log.LatestEpoch + 1, !f.IsCopy
	}
	return f.Partition.LeaderEpoch, !f.IsCopy
}
