package replication

import (
	"cmp"
	"math"
	"slices"
	"time"

	"minikafka/internal/lib/invariant"
	"minikafka/internal/spec/minisr"
)

// This file and isr_shrink_expand.go implement the leader's side of replication (Kafka's Partition).
// controller/fsm/alterpartition.go is the controller's side.
//
// A record is committed once the high watermark has passed it. Only then do consumers see it and
// acks=all producers get their response. The controller elects leaders from the ISR without looking
// at any log, so safety rests on one property:
//
//	Every replica that the controller could elect cleanly has all records below the high watermark.
//
// The leader owns the high watermark and the controller owns the ISR. The leader can only propose a
// change (KIP-497), and learns the outcome late or, if a response is lost, only from the metadata
// log. These rules preserve the property in the meantime:
//
//   - The high watermark is at most the lowest log end offset in the maximal ISR, the union of the
//     committed and the proposed ISR. An added replica counts before the request is sent, because
//     the controller may elect it as soon as it commits. A removed replica counts until the leader
//     knows of the commit, because the controller may elect it until then.
//   - At most one proposal is pending, so there are only two possible ISRs. It is withdrawn only on
//     an error that proves that it was not applied. A timeout is retried. Otherwise the proposal
//     stays pending until a newer partition epoch arrives, after which the controller rejects it.
//   - A follower is proposed only at or above both the high watermark and the leader epoch start
//     offset. A new leader's high watermark can lag its predecessor's, but its epoch start offset
//     cannot, because it was electable itself.
//   - A fetch offset counts as progress only if the follower's log is a prefix of the leader's
//     (isFollowerLogPrefix). A diverged follower has other records at the same offsets.
//   - A proposal names the broker epoch in which each follower had caught up, so that the controller
//     rejects a follower that has since restarted, possibly with an empty disk (KIP-903).
//   - The high watermark does not advance while the committed ISR is below min.insync.replicas. The
//     replicas that leave it then keep all committed records, and stay electable as the ELR (KIP-966).
//     Adding replicas are exempt from that minimum only while the leader knows the ELR to be empty.
//   - Nor does it advance while there is an ELR. The controller puts each broker that stops there, in case the
//     others have stopped with it. A running leader proposes its unchanged ISR, which clears the ELR.
//
// The same rules fence a leader that was replaced in a clean election without knowing it. Its
// successor no longer fetches from it, and the controller rejects its proposals. Either the successor
// is in its maximal ISR, or the successor came from the ELR and the old leader knows that it is below
// min.insync.replicas or has an ELR. In both cases it cannot commit anything that the successor lacks.
//
// The remaining rules provide progress. A member that has not caught up for replica.lag.time.max.ms
// is proposed for removal. A follower outside the ISR that has caught up within that time holds back
// the high watermark, or under steady writes it might never reach it and join.
//
// Partition calls the tracker with mu held, and publishes the high watermark before it releases mu.
// A fetch that proposes a follower and an append that advances the high watermark past that follower
// therefore cannot interleave.

// isrState records whether an ISR change is pending at the controller.
type isrState int8

const (
	isrCommitted     isrState = iota // The ISR matches the controller's.
	isrPendingExpand                 // An ISR expansion is in flight.
	isrPendingShrink                 // An ISR shrink is in flight.
)

// followerState is the leader's record of a follower's progress, derived from its fetches.
type followerState struct {
	id           int32
	logEndOffset int64 // Last fetch offset; -1 before the first fetch.
	logStart     int64 // Log start offset; -1 before the first fetch.
	brokerEpoch  int64 // Broker epoch of the last fetch; -1 if unknown.
	// proposedEpoch is the follower's broker epoch at the time of the last ISR proposal. A later
	// incarnation may have lost the records (KIP-903).
	proposedEpoch int64
	// eligible is false while the replica is unavailable and so cannot join the ISR.
	eligible bool

	lastFetch          time.Time
	lastFetchLeaderEnd int64     // The leader's log end offset at lastFetch.
	lastCaughtUp       time.Time // Last time the follower was fully caught up.

	lastContact    time.Time // Last fetch or poll in this leader epoch.
	inContactSince time.Time // First contact after the last gap longer than confirmationWindow.

	delay delayCounter
	slow  bool // The follower was removed from the ISR as slow and has not recovered.
}

// isCaughtUp reports whether the follower is at the leader's log end offset, or was within maxLag.
func (f *followerState) isCaughtUp(leaderEnd int64, now time.Time, maxLag time.Duration) bool {
	return f.logEndOffset == leaderEnd || now.Sub(f.lastCaughtUp) <= maxLag
}

// resetCaughtUp stops an out-of-sync follower from holding back the high watermark until it fetches
// again.
func (f *followerState) resetCaughtUp() {
	f.lastCaughtUp = time.Time{}
	f.lastFetch = time.Time{}
}

// isrTracker is the leader's state machine for follower progress, the ISR and the high watermark.
// It is pure: time is an argument and ISR proposals are return values.
//
// Invariants:
//   - The high watermark never decreases.
//   - Every member of the maximal ISR has all records below the high watermark.
//   - The high watermark does not advance while the committed ISR is smaller than
//     min.insync.replicas (KIP-966), except to a high watermark of an earlier leader.
type isrTracker struct {
	self        int32
	maxLag      time.Duration // Value of replica.lag.time.max.ms.
	minInsync   int32         // Configured min.insync.replicas.
	leaderEpoch int32
	epochStart  int64 // Leader epoch start offset, or epochNotStarted.

	partitionEpoch int32
	committed      []int32 // The ISR committed by the controller.
	state          isrState
	proposed       []int32         // The proposed ISR while a change is pending.
	proposalSeq    int             // Proposal sequence number, used to ignore stale responses.
	followers      []followerState // All replicas except the leader.
	// exempt is metadata.Partition.ExemptReplicas, or 0 while the ELR of the committed ISR is unknown.
	exempt int
	// hasELR is true from metadata that has an ELR until the controller changes the ISR on this leader's proposal.
	hasELR bool

	// logEnd excludes the leader's records that await a flush, so followers can be ahead of it.
	logEnd, highWatermark int64

	// flushLatency is the latency of the leader's last flush, or 0 if the topic does not flush.
	flushLatency time.Duration

	sample      progressSample
	commitDelay delayCounter
}

// isrTrackerOptions holds the partition state at the start of a leader epoch.
type isrTrackerOptions struct {
	self                        int32
	replicas, isr               []int32
	leaderEpoch, partitionEpoch int32
	logEnd                      int64
	minInsync                   int32
	exempt                      int
	maxLag                      time.Duration
	// Reports whether a broker's replica is available.
	eligible func(id int32) bool
	now      time.Time
}

// epochNotStarted is the epoch start offset until the leader epoch is recorded in the log. No
// follower can reach it, so none can join the ISR.
const epochNotStarted = math.MaxInt64

// newISRTracker returns the tracker for a new leader epoch. ISR members count as caught up; the
// progress of other replicas is unknown. The high watermark does not advance until startEpoch,
// because an append from the previous epoch may be in flight.
func newISRTracker(opts isrTrackerOptions) *isrTracker {
	s := &isrTracker{
		self:           opts.self,
		maxLag:         opts.maxLag,
		minInsync:      opts.minInsync,
		exempt:         opts.exempt,
		leaderEpoch:    opts.leaderEpoch,
		epochStart:     epochNotStarted,
		partitionEpoch: opts.partitionEpoch,
		committed:      slices.Clone(opts.isr),
		logEnd:         opts.logEnd,
	}
	for _, id := range opts.replicas {
		if id == opts.self {
			continue
		}
		f := followerState{id: id, logEndOffset: -1, logStart: -1, brokerEpoch: -1, eligible: opts.eligible(id)}
		if slices.Contains(opts.isr, id) {
			f.lastCaughtUp = opts.now
		}
		s.followers = append(s.followers, f)
	}
	return s
}

// startEpoch starts the leader epoch at logEnd, with the last known high watermark. Follower
// offsets are capped at logEnd, because a truncation for the previous leader may have just removed
// records that the followers reported. The records from flushed onward await a flush and onAppend.
func (s *isrTracker) startEpoch(logEnd, flushed, highWatermark int64, now time.Time) {
	s.epochStart = logEnd
	s.highWatermark = min(highWatermark, logEnd)
	s.logEnd = max(flushed, s.highWatermark)
	for i := range s.followers {
		f := &s.followers[i]
		f.logEndOffset = min(f.logEndOffset, logEnd)
	}
	s.advanceHighWatermark(now)
}

// effectiveMinISR returns min.insync.replicas, capped at the replication factor.
func (s *isrTracker) effectiveMinISR() int {
	return minisr.Effective(int(s.minInsync), len(s.followers)+1, s.exempt)
}

// underMinISR reports whether acks=all writes must be rejected.
func (s *isrTracker) underMinISR() bool { return len(s.committed) < s.effectiveMinISR() }

// mustClearELR reports whether only the ELR keeps the high watermark from advancing.
func (s *isrTracker) mustClearELR() bool { return s.hasELR && len(s.committed) >= s.effectiveMinISR() }

// mayCommit reports whether the controller can elect no replica outside the maximal ISR cleanly.
func (s *isrTracker) mayCommit() bool { return !s.underMinISR() && !s.mustClearELR() }

// inMaximalISR reports whether a replica is in the ISR under either outcome of the pending
// proposal. An added replica counts immediately; a removed one counts until the change is
// committed.
func (s *isrTracker) inMaximalISR(id int32) bool {
	isBeingAdded := s.state == isrPendingExpand && slices.Contains(s.proposed, id)
	return slices.Contains(s.committed, id) || isBeingAdded
}

// advanceHighWatermark raises the high watermark to the lowest log end offset among the maximal ISR
// and the eligible, caught-up followers about to join it. It reports whether the high watermark
// advanced.
func (s *isrTracker) advanceHighWatermark(now time.Time) bool {
	if !s.mayCommit() || s.epochStart == epochNotStarted {
		return false
	}
	hw := s.logEnd
	for i := range s.followers {
		f := &s.followers[i]
		if f.logEndOffset >= hw {
			continue
		}
		if s.inMaximalISR(f.id) || s.isAboutToJoin(f, now) {
			hw = f.logEndOffset
		}
	}
	if hw <= s.highWatermark {
		return false
	}
	if invariant.Enabled {
		s.assertCommittable(hw)
	}
	s.highWatermark = hw
	return true
}

// assertCommittable checks that every replica that the controller could elect cleanly has the records below offset.
func (s *isrTracker) assertCommittable(offset int64) {
	if s.hasELR || len(s.committed) < s.effectiveMinISR() {
		invariant.Check(false, "committing offset %d with ISR %v, min.insync.replicas %d and ELR=%t",
			offset, s.committed, s.effectiveMinISR(), s.hasELR)
	}
	for i := range s.followers {
		f := &s.followers[i]
		isElectable := slices.Contains(s.committed, f.id) || slices.Contains(s.proposed, f.id)
		if isElectable && f.logEndOffset < offset {
			invariant.Check(false, "committing offset %d while replica %d of ISR %v or proposal %v ends at %d",
				offset, f.id, s.committed, s.proposed, f.logEndOffset)
		}
	}
}

// isAboutToJoin reports whether a follower outside the ISR may join it and has recently caught up.
func (s *isrTracker) isAboutToJoin(f *followerState, now time.Time) bool {
	return f.eligible && f.isCaughtUp(s.logEnd, now, s.maxLag)
}

// adoptHighWatermark raises the high watermark to one of an earlier leader epoch, and reports whether it did. That
// is necessary only below min.insync.replicas.
func (s *isrTracker) adoptHighWatermark(offset int64) bool {
	if !s.underMinISR() || s.epochStart == epochNotStarted {
		return false
	}
	if offset <= s.highWatermark || offset > min(s.epochStart, s.logEnd) {
		return false
	}
	s.highWatermark = offset
	return true
}

// onAppend records the leader's new log end offset and reports whether the high watermark advanced.
func (s *isrTracker) onAppend(logEnd int64, now time.Time) bool {
	s.logEnd = max(s.logEnd, logEnd)
	return s.advanceHighWatermark(now)
}

// followerProgress describes a follower's fetch. offset is the follower's log end offset.
type followerProgress struct {
	replica     int32
	offset      int64
	logStart    int64
	brokerEpoch int64 // -1 if the request has no broker epoch.
	// eligible is true if the replica is available and its broker is registered with brokerEpoch.
	eligible bool
	now      time.Time
}

// onFetch updates a follower's progress and returns the expanded ISR to propose, if any. If the
// replica is not assigned or its broker epoch is stale, known is false and nothing changes.
func (s *isrTracker) onFetch(r followerProgress) (proposal []int32, known bool) {
	f := s.findFollower(r.replica)
	if f == nil || f.brokerEpoch > r.brokerEpoch {
		return nil, false
	}
	// Under steady writes a follower is never at the log end offset. Reaching the log end offset of
	// its previous fetch shows that it was caught up as of that fetch.
	switch {
	case r.offset >= s.logEnd:
		f.lastCaughtUp = maxTime(f.lastCaughtUp, r.now)
	case r.offset >= f.lastFetchLeaderEnd && !f.lastFetch.IsZero():
		f.lastCaughtUp = maxTime(f.lastCaughtUp, f.lastFetch)
	}
	f.recordContact(r.now)
	f.logEndOffset = r.offset
	f.logStart = r.logStart
	// A restarted broker no longer counts as slow.
	f.slow = f.slow && f.brokerEpoch == r.brokerEpoch
	f.brokerEpoch = r.brokerEpoch
	f.eligible = r.eligible && !s.excludesAsSlow(f)
	f.lastFetchLeaderEnd = max(s.logEnd, f.lastFetchLeaderEnd)
	f.lastFetch = r.now
	// Propose first, so that the follower is in the maximal ISR before the high watermark moves.
	proposal = s.maybeExpand(f)
	s.advanceHighWatermark(r.now)
	return proposal, true
}

func maxTime(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func (s *isrTracker) findFollower(id int32) *followerState {
	for i := range s.followers {
		if s.followers[i].id == id {
			return &s.followers[i]
		}
	}
	return nil
}

// selectReadReplica returns the ISR follower with the highest log end offset among those that
// pass filter and whose offset range includes offset, or -1. Out-of-sync followers are excluded
// because they would delay their consumers.
func (s *isrTracker) selectReadReplica(offset int64, filter func(id int32) bool) int32 {
	best := &followerState{id: -1, logEndOffset: -1}
	for i := range s.followers {
		f := &s.followers[i]
		hasOffset := f.logStart <= offset && offset <= f.logEndOffset
		if !hasOffset || f.compareProgress(best) <= 0 {
			continue
		}
		if slices.Contains(s.committed, f.id) && filter(f.id) {
			best = f
		}
	}
	return best.id
}

// compareProgress orders followers by log end offset, then last caught-up time, then ID.
func (f *followerState) compareProgress(other *followerState) int {
	return cmp.Or(
		cmp.Compare(f.logEndOffset, other.logEndOffset),
		f.lastCaughtUp.Compare(other.lastCaughtUp),
		cmp.Compare(f.id, other.id),
	)
}

// lowWatermark returns the minimum of the leader's logStart and the log start offsets of the live
// followers.
func (s *isrTracker) lowWatermark(logStart int64) int64 {
	for i := range s.followers {
		if f := &s.followers[i]; f.eligible {
			logStart = min(logStart, f.logStart)
		}
	}
	return logStart
}

// setMinISR updates min.insync.replicas and reports whether the high watermark advanced.
func (s *isrTracker) setMinISR(n int32, now time.Time) bool {
	s.minInsync = n
	return s.advanceHighWatermark(now)
}

// setReplicas applies a new replica assignment, keeping the progress of retained replicas. Added
// replicas are ineligible until setEligible is called.
func (s *isrTracker) setReplicas(replicas []int32) {
	var updated []followerState
	for _, id := range replicas {
		if f := s.findFollower(id); f != nil {
			updated = append(updated, *f)
		} else if id != s.self {
			updated = append(updated, followerState{id: id, logEndOffset: -1, logStart: -1, brokerEpoch: -1})
		}
	}
	s.followers = updated
}

// setEligible updates which followers may join the ISR.
func (s *isrTracker) setEligible(eligible func(id int32) bool) {
	for i := range s.followers {
		f := &s.followers[i]
		wasEligible := f.eligible
		f.eligible = eligible(f.id) && !s.excludesAsSlow(f)
		// A newly unfenced broker may not have opened the log yet, so it must not hold back the
		// high watermark until it fetches.
		if f.eligible && !wasEligible && !s.inMaximalISR(f.id) {
			f.resetCaughtUp()
		}
	}
}
