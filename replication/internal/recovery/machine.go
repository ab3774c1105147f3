// Package recovery decides how one replica recovers from a damaged log, an unclean shutdown or an unhealthy disk.
//
// It is a pure state machine without locks, clocks or I/O. Package replication collects the Facts, calls Step for
// each Event and carries out the Actions. docs/internals/replica-recovery.md shows the states and transitions, and
// docs/design/recovery.md gives the reasons.
package recovery

import (
	"time"

	"minikafka/internal/server/metadata"
	"minikafka/logstore"
)

// LogState tells whether a replica's records are usable, and how it gets them back.
type LogState uint8

// The values of State.Log.
const (
	Unopened           LogState = iota // The log has not been loaded or created yet.
	Intact                             // No damage is known. The directory may have failed.
	Repairing                          // The log is online, and its corrupt records are fetched again.
	RepairBlocked                      // No replica can supply the records, or the disk has no space for them.
	Lost                               // The log is missing, or offline because of its contents.
	LastCopyCorrupt                    // The log failed to load without a complete peer.
	LossShared                         // No replica has more than the valid part of that log.
	LastCopyUnreadable                 // The replica leads without a complete peer, and cannot read its log.
)

// EndState tells whether a replica may rely on the end of its log.
type EndState uint8

// The values of State.End.
const (
	Confirmed          EndState = iota // The log lacks no committed record that another replica could supply.
	Unconfirmed                        // It may lack some, but the replica has no reason to wait.
	AwaitingPeer                       // The leader waits for the fetch of a complete peer.
	AwaitingComparison                 // The leader waits for the controller to compare the logs.
	Yielded                            // A peer has a longer log, and the leader epoch is about to end.
)

// State is the recovery state of one replica, from the opening of its log until that log is replaced or opened
// again. Faults combine, so it has several variables. The zero value is the initial state. Step never modifies a
// slice, so a copy is independent.
type State struct {
	Log LogState
	End EndState

	// wasInISR and the epochs are from the last metadata that was applied to the open log.
	wasInISR                    bool
	leaderEpoch, partitionEpoch int32

	endCheck     endCheck
	lastCopy     lastCopyCheck
	replacement  replacement
	repair       repairFailure
	lostEpoch    lostEpoch
	powerLoss    powerLossCheck
	assignment   assignmentHistory
	isLossShared bool // True from LossConfirmed until the leader epoch or the damage changes.
}

// Facts is what a replica knows at the time of an event.
type Facts struct {
	Self      int32
	Partition *metadata.Partition // The latest metadata.
	Log       LogFacts            // Zero until the log is opened.
	Now       time.Time

	// IsOffline is true if the replica is permanently out of service.
	IsOffline bool
	// AnyDirOffline is true if a log directory of this broker has failed. It may hold a log that seems to be lost.
	AnyDirOffline bool

	IsStrict              bool // minikafka.sole.replica.strict.enable
	SelfRepair            bool // minikafka.self.repair.enable
	MinISR                int  // The topic's min.insync.replicas.
	AllowsUncleanElection bool // The topic's unclean.leader.election.enable.
	// MayEndWithGap is true if the last batch may follow an offset gap before it is committed, as in a mirror.
	MayEndWithGap bool
	// IsCopy is true if a mirror copies lost records again, or removes them on purpose.
	IsCopy bool
}

// LogFacts describes a replica's log.
type LogFacts struct {
	logstore.Condition
	Exists, IsOnline   bool
	End, HighWatermark int64
	LatestEpoch        int32

	// The remaining fields are set only for PlanOpen.

	LacksTopicID    bool // The log's topic ID is missing, malformed or unreadable.
	HasOtherTopicID bool // The log belongs to another topic with the same name.
	// WasNeverAssigned is true if the metadata has never given this broker that topic's replica.
	WasNeverAssigned bool
	// HasExisted is true if a checkpoint or the metadata shows that a missing log has existed.
	HasExisted bool
	// HadNoOffsets is true if a missing log is known to have ended at offset 0.
	HadNoOffsets bool
}

// Event is an input of Step.
type Event interface{ applyTo(*stepper) }

// MetadataChanged means that Facts.Partition, another partition of the topic or a config has changed.
type MetadataChanged struct{}

// LogChanged means that corruption was found or repaired.
type LogChanged struct{}

// Decision is the output of Step.
type Decision struct {
	Status
	Actions Action
	Notices Notice
	// Directory is the assignment to send to the controller now.
	Directory Directory
	// PowerLossEpoch is the last leader epoch that the records of ReportPowerLoss can have.
	PowerLossEpoch int32
}

// Status is the part of a Decision that holds until the next one. Requests and fetchers read it without a lock.
type Status struct {
	// DrainUntil, if not zero, is the time until which the leader rejects appends because it is about to yield.
	DrainUntil time.Time
	// StrayEnd is the offset up to which a stray log of this replica may have records, or 0.
	StrayEnd int64
	// LostEpoch, if not 0, is the log's last leader epoch, which exceeds the partition's. The replica must not lead.
	LostEpoch int32

	// AwaitsPeer is true if the leader must neither accept writes nor tell where its log ends.
	AwaitsPeer bool
	// ComparesLogs is false if PeerFetched has no effect.
	ComparesLogs bool
	// IsSettled is true if MetadataChanged has no effect unless this partition has changed.
	IsSettled bool
	// StopsFetchingAt is the least severe condition of its directory in which a follower must not fetch.
	StopsFetchingAt Condition
	// FetchesCorruptRange is true if a follower fetches from its first corrupt offset instead of its log end.
	FetchesCorruptRange bool
	// IsRebuilding is true from the replacement of the log's records until the replica rejoins the ISR.
	IsRebuilding bool
}

// Action is a set of things that the caller of Step must do.
type Action uint16

// The members of an Action.
const (
	// Reopen discards this State and opens the log again, according to PlanOpen. Only SalvageLog can
	// accompany it.
	Reopen             Action = 1 << iota
	SalvageLog                // With Reopen, continue with the intact records of the log.
	DiscardLog                // Take the log offline as corrupt, so that it is replaced.
	ConfirmEnd                // Record in the log that its end is confirmed.
	RetireStrays              // Never restore the replica's stray logs.
	FetchFromFollowers        // Fetch missing records from them, and find out which damaged ranges all lack.
	ReportPowerLoss           // Write a loss report if the log still ends below its checkpoint.
	RaiseEpoch                // Ask the controller to raise the leader epoch above Status.LostEpoch.
	TakeOffline               // Take the replica out of service, because its leader epoch cannot be raised.
	RefreshFetcher            // Make the fetcher read the Status again.
	ScheduleTick              // Send a Tick at the next check, even if all directories are healthy.
)

// Has reports whether a includes member.
func (a Action) Has(member Action) bool { return a&member != 0 }

// Notice is a set of things that the caller of Step logs.
type Notice uint16

// The members of a Notice.
const (
	NoticeResigning          Notice = 1 << iota // The log has corrupt records.
	NoticeRepairBlocked                         // Log has become RepairBlocked.
	NoticeLogLost                               // The log is reported as lost.
	NoticeRebuilt                               // Status.IsRebuilding has ended.
	NoticeUnreadable                            // A replica in LastCopyUnreadable gives up leadership.
	NoticeLongerThanLastCopy                    // The peer may have more than the valid part of this log.
	NoticeLongerIneligible                      // The peer has a longer log, but cannot be elected.
	NoticeYielding                              // End has become Yielded.
	NoticeAwaitingPeer                          // The wait for a peer has lasted long.
	NoticeAwaitingComparison                    // The wait for a comparison has lasted long.
	NoticeLeadingUnconfirmed                    // The wait has ended without a confirmation.
)

// Step returns the state after an event, and what the replica must do.
func Step(state State, facts Facts, event Event) (State, Decision) {
	s := stepper{State: state, f: facts}
	event.applyTo(&s)
	if s.out.Actions.Has(Reopen) {
		return State{}, Decision{Actions: s.out.Actions & (Reopen | SalvageLog)}
	}
	if s.Log != Unopened {
		s.yieldToContinue()
	}
	if s.out.Directory != NoAssignment {
		s.do(ScheduleTick) // The assignment is repeated until the metadata reflects it.
	}
	s.out.Status = s.status()
	return s.State, s.out
}

// stepper holds the input and output of one call of Step. Its methods are the rules.
type stepper struct {
	State
	f   Facts
	out Decision
}

func (s *stepper) do(a Action)     { s.out.Actions |= a }
func (s *stepper) notice(n Notice) { s.out.Notices |= n }

func (s *stepper) status() Status {
	isRepairSuspended := s.Log == RepairBlocked && !s.f.isLeader()
	status := Status{
		StrayEnd:            s.replacement.strayEnd,
		AwaitsPeer:          s.awaitsPeer(),
		ComparesLogs:        s.End != Confirmed || s.Log == LastCopyCorrupt,
		IsSettled:           s.Log == Intact && s.replacement.strayEnd == 0,
		StopsFetchingAt:     s.stopsFetchingAt(),
		FetchesCorruptRange: s.f.Log.HasCorruptRange() && !isRepairSuspended,
		IsRebuilding:        s.replacement.isRebuilding,
	}
	if !s.f.IsOffline {
		status.LostEpoch = s.lostEpoch.current
	}
	if start := s.assignment.drainStart; !start.IsZero() {
		status.DrainUntil = start.Add(drainTimeout)
	}
	return status
}

// applyTo has these cases for an open log, of which the first wins:
//
//  1. No other copy has the lost records, and the replica has yielded: Reopen with SalvageLog.
//  2. Another attempt would give it a better log: Reopen.
//  3. The partition has changed: each variable is updated.
func (MetadataChanged) applyTo(s *stepper) {
	p := s.f.Partition
	if isFaultMarker(s.f.directory()) {
		s.do(ScheduleTick)
	}
	if s.Log == Unopened {
		return // Opened applies the latest metadata.
	}
	switch {
	case s.mustSalvageSharedLoss(), s.mustReopenToContinue():
		s.do(SalvageLog | Reopen)
	case s.mustReopen():
		s.do(Reopen)
	case p.PartitionEpoch != s.partitionEpoch || p.LeaderEpoch != s.leaderEpoch:
		s.applyMetadata()
		s.yieldIfUnreadable()
		if s.mustRevertLostDirectory() {
			s.revertLostDirectory()
		}
	}
}

// applyMetadata updates each variable of an open log for new metadata.
func (s *stepper) applyMetadata() {
	s.isLossShared = s.isLossShared && s.f.Partition.LeaderEpoch == s.leaderEpoch
	s.updateLog()
	s.updateReplacement()
	s.updateEnd()
	s.updatePowerLoss()
	s.restartLastCopyCheck()
	s.updateLostEpoch()
	if s.f.directory() == metadata.LostDirectory {
		s.assignment.isLossPending = false
	}
	s.wasInISR = s.f.inISR()
	s.leaderEpoch = s.f.Partition.LeaderEpoch
	s.partitionEpoch = s.f.Partition.PartitionEpoch
}

func (LogChanged) applyTo(s *stepper) {
	if s.Log == Unopened {
		return
	}
	s.isLossShared = false
	s.updateLog()
	switch {
	case !s.f.Log.IsCorrupt():
		s.do(RefreshFetcher | ScheduleTick)
	case s.f.hasCompletePeer():
		s.reportLoss()
	default:
		s.yieldIfUnreadable()
	}
}

// updateLog makes Log agree with the facts.
func (s *stepper) updateLog() {
	if s.isLastCopyCorrupt() {
		return // Only Reopen ends these states.
	}
	log := &s.f.Log
	leadsWithLastCopy := s.f.isLeader() && !s.f.hasCompletePeer() && !s.f.isSoleReplica()
	switch {
	case log.IsUnreadable && leadsWithLastCopy:
		s.Log = LastCopyUnreadable
	case log.isLost():
		s.Log = Lost
	case !log.HasCorruptRange():
		s.Log = Intact
	case s.Log != Repairing && s.Log != RepairBlocked:
		s.Log = Repairing
		s.notice(NoticeResigning)
	}
}
