package recovery

import (
	"math"
	"slices"

	"minikafka/logstore"
)

// A broker that was killed keeps its place in the ELR, because the page cache survives. If its log has
// nevertheless lost its last records, or is an older version, no local file need show that: checkpoints
// lag by seconds, and can be as old as the log. Only another replica has the evidence (docs/design/recovery.md).
//
// So when such a replica is elected and another one has all committed records, it waits for a fetch
// from that peer before it accepts writes, admits other followers, or reports where its log ends:
//
//   - If the peer's log extends no further, this log is complete.
//   - Otherwise it gives up leadership, and the controller elects the peer. That is a clean election
//     even if the additional records were never committed, so no proof of a loss is needed.
//
// The wait has no limit, because nothing else can show that the log is complete: a replica outside the ELR
// may be as short. It is no outage that Apache Kafka would not have, whose controller removes a killed
// broker from the ELR and then waits for the same peer.
//
// No replica is provably complete if the last peer leaves the ELR during the wait, if the topic or an operator
// asks for an unclean election, or if the last eligible log has provably lost its end. The leader then still
// serves nothing, and the controller compares the logs of the replicas (controller/fsm/comparison.go).
// That wait has no limit either: the controller may be unreachable, or may have elected another replica in metadata
// that this broker has not applied yet. The leader continues by itself only if self-repair is turned off, or if
// heartbeat responses show that the active controller compares no logs (ProgressChecked).
//
// A clean shutdown proves nothing about an earlier kill, so the check continues after it
// (logstore.Condition.EndUnconfirmed).

const (
	// warnAfterChecks is the number of progress checks after which a wait is logged. A shorter one is an ordinary
	// part of restarting several brokers.
	warnAfterChecks = 10
	// MaxComparisonChecks is the number of progress checks for which a leader waits for a comparison although the
	// active controller compares no logs. Meanwhile a peer may return, or another controller may become active.
	MaxComparisonChecks = 10
)

// UnknownRetained is the value of PeerFetched.Retained if the number is unknown or too large.
const UnknownRetained = math.MaxInt32

// PeerFetched means that a follower has reported its log end offset, in the current leader epoch.
type PeerFetched struct {
	Replica   int32
	Offset    int64
	LastEpoch int32 // Leader epoch of the record before Offset, or -1.
	// Retained is the number of offsets from Offset onward that the follower may have in a stray or corrupt log.
	Retained int32

	// The other fields describe the local log, and are set only if IsLeading is.
	IsLeading bool
	// ElectedEnd is the end of the log when this replica was elected, and ElectedEpoch that of its last record.
	ElectedEnd   int64
	ElectedEpoch int32
	IsPrefix     bool // The follower's log is a prefix of the local one.
}

// ProgressChecked is sent to a leader about once a second while Status.AwaitsPeer is true.
type ProgressChecked struct {
	// ControllerIgnoresLogs is true if the active controller is known not to compare logs.
	ControllerIgnoresLogs bool
}

// endCheck holds the details of an End other than Confirmed.
type endCheck struct {
	// needsComparison is true if the replica must not lead even without peers, until it is elected uncleanly.
	needsComparison bool
	checks          int32 // The number of progress checks for which it has waited in this leader epoch.
	// ignoredChecks is the number of those checks at which a comparison was due and could not come.
	ignoredChecks int32
	longer        []int32 // The replicas for which NoticeLongerIneligible was given.
}

// IsComparisonDue reports whether the controller should compare the logs if the leader waits.
func IsComparisonDue(hasCompletePeer, allowsUncleanElection bool) bool {
	return !hasCompletePeer || allowsUncleanElection
}

// IsWaiting reports whether the leader waits for a peer or for the controller.
func (e EndState) IsWaiting() bool { return e == AwaitingPeer || e == AwaitingComparison }

func (s *stepper) awaitsPeer() bool { return s.End.IsWaiting() || s.End == Yielded }

func (s *stepper) startEndCheck(isNew bool) {
	log := &s.f.Log
	if !log.EndUnconfirmed && log.EndLoss != logstore.LostEnd {
		return
	}
	if isNew || !s.f.SelfRepair {
		s.confirmEnd()
		return
	}
	s.End = Unconfirmed
	s.endCheck.needsComparison = log.EndLoss == logstore.LostEnd
}

func (s *stepper) confirmEnd() {
	s.End = Confirmed
	s.endCheck = endCheck{}
	s.do(ConfirmEnd)
}

// updateEnd applies new metadata to an end that is not confirmed. The first case wins:
//
//  1. The replica has rejoined the ISR as a follower, or is the sole replica: Confirmed.
//  2. It has yielded in this leader epoch: it stays Yielded.
//  3. It follows, or leads with no reason to wait: Unconfirmed.
//  4. It leads, and a complete peer exists: AwaitingPeer. Without one: AwaitingComparison.
//
// An end is confirmed if the log lacks no committed record that another replica could supply. A
// complete peer is another member of the ISR or ELR.
func (s *stepper) updateEnd() {
	f := &s.f
	c := &s.endCheck
	if s.End == Confirmed {
		return
	}
	hasCaughtUp := !f.isLeader() && f.inISR() && !s.wasInISR
	if hasCaughtUp || f.isSoleReplica() {
		s.confirmEnd()
		return
	}
	isNewEpoch := f.Partition.LeaderEpoch != s.leaderEpoch
	if isNewEpoch {
		c.checks = 0
		c.ignoredChecks = 0
	}
	if f.isLeader() {
		// A restarted replica is elected as the only ISR member. Any other has since been admitted by it.
		isAlone := len(f.Partition.ISR) == 1
		isStillDue := c.needsComparison && !f.wasElectedUncleanly()
		mayLackRecords := f.hasCompletePeer() || isStillDue
		c.needsComparison = isAlone && mayLackRecords
	}
	if s.End == Yielded && !isNewEpoch {
		return
	}
	switch {
	case !f.isLeader() || !c.needsComparison:
		s.End = Unconfirmed
	case f.hasCompletePeer():
		s.End = AwaitingPeer
	default:
		s.End = AwaitingComparison
	}
}

// applyTo compares the follower's log with this one. The first case wins:
//
//  1. The local log has failed to load: see lastcopy.go.
//  2. The end is confirmed, or the leader has yielded: nothing changes.
//  3. The leader does not wait, and has no complete peer: Confirmed.
//  4. The follower cannot be elected: a longer log is only reported.
//  5. The follower may have records that this log lacks: Yielded. Otherwise: Confirmed.
func (e PeerFetched) applyTo(s *stepper) {
	if !e.IsLeading {
		s.compareWithLastCopy(e)
		return
	}
	if s.End == Confirmed || s.End == Yielded {
		return
	}
	switch {
	case s.End == Unconfirmed && !s.f.hasCompletePeer():
		s.confirmEnd()
	case e.Replica == s.f.Self || !isEligible(s.f.Partition, e.Replica):
		if s.lacksRecordsOf(e) && !slices.Contains(s.endCheck.longer, e.Replica) {
			s.endCheck.longer = with(s.endCheck.longer, e.Replica)
			s.notice(NoticeLongerIneligible)
		}
	case s.lacksRecordsOf(e), e.mayRetainMore(), s.hasUncommittedGap(e):
		s.End = Yielded
		s.notice(NoticeYielding)
		s.out.Directory = LostDirectory
	default:
		s.confirmEnd()
	}
}

// lacksRecordsOf reports whether a follower's log continues beyond the records that this leader had when it was
// elected. A longer log that ends in an older epoch has only records that a later leader has replaced.
func (s *stepper) lacksRecordsOf(e PeerFetched) bool {
	isFromLostRange := e.LastEpoch >= e.ElectedEpoch && e.LastEpoch < s.f.Partition.LeaderEpoch
	return e.Offset > e.ElectedEnd && isFromLostRange && !e.IsPrefix
}

// mayRetainMore is like lacksRecordsOf for a follower that fetches from its first corrupt record. The fetch does not
// tell in which epoch that log ends. Yielding is safe in either case, because an eligible replica has all committed
// records.
func (e PeerFetched) mayRetainMore() bool {
	return e.Retained > 0 && e.Retained != UnknownRetained && e.Offset > e.ElectedEnd-int64(e.Retained)
}

// hasUncommittedGap reports whether the last batch follows an offset gap although a complete peer lacks that batch.
// Compaction leaves gaps only before committed batches, so its base offset has changed.
func (s *stepper) hasUncommittedGap(e PeerFetched) bool {
	return s.f.Log.UnconfirmedTail.Start <= e.Offset && e.Offset < s.f.Log.UnconfirmedTail.End && !s.f.MayEndWithGap
}

// applyTo ends the wait if a comparison is due and cannot come, and otherwise logs it once in each leader epoch.
func (e ProgressChecked) applyTo(s *stepper) {
	if !s.End.IsWaiting() {
		return
	}
	c := &s.endCheck
	isDue := IsComparisonDue(s.f.hasCompletePeer(), s.f.AllowsUncleanElection)
	c.checks++
	if isDue && e.ControllerIgnoresLogs {
		c.ignoredChecks++
	}
	if !s.f.SelfRepair || c.ignoredChecks > MaxComparisonChecks {
		s.notice(NoticeLeadingUnconfirmed)
		s.confirmEnd()
		return
	}
	if c.checks != warnAfterChecks {
		return
	}
	if !isDue {
		s.notice(NoticeAwaitingPeer)
	} else if !e.ControllerIgnoresLogs {
		s.notice(NoticeAwaitingComparison)
	}
}
