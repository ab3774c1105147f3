package replication

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// isrState says whether the controller has been asked to change the ISR.
type isrState int8

const (
	isrCommitted     isrState = iota // what we have is what the controller has
	isrPendingExpand                 // a proposal with one more member is under way
	isrPendingShrink                 // a proposal with fewer members is under way
)

// follower is what the leader knows of another replica, from its fetches.
type follower struct {
	id           int32
	logEndOffset int64 // the offset it last fetched at; -1 before its first fetch
	logStart     int64 // as it said with that fetch; -1 before it
	brokerEpoch  int64 // -1 unknown
	// proposedEpoch is its broker epoch when the last proposal was made: a later life of it may have lost the records (KIP-903).
	proposedEpoch int64
	// eligible is false while the replica is fenced or shutting down: it cannot join the ISR.
	eligible bool

	lastFetch          time.Time
	lastFetchLeaderEnd int64     // the leader's log end offset at that fetch
	lastCaughtUp       time.Time // when it last had all that the leader had
}

// caughtUp says that the replica has everything, or had it not longer ago than lagMax.
func (f *follower) caughtUp(leaderEnd int64, now time.Time, lagMax time.Duration) bool {
	return f.logEndOffset == leaderEnd || now.Sub(f.lastCaughtUp) <= lagMax
}

// forgetProgress: the replica is not about to join, and holds up no high watermark, until it fetches again.
func (f *follower) forgetProgress() { f.lastCaughtUp, f.lastFetch = time.Time{}, time.Time{} }

// isr is the leader's view of its followers: progress, in-sync replicas, high watermark. It is pure:
// time comes in as an argument, a wish to change the ISR goes out as a result.
//
// Invariants: highWatermark never falls; every member of the maximal ISR has all records below it; while
// the committed ISR is smaller than min.insync.replicas it stands still (KIP-966).
type isr struct {
	self        int32
	lagMax      time.Duration // replica.lag.time.max.ms
	minInsync   int32         // min.insync.replicas as configured
	leaderEpoch int32
	epochStart  int64 // log end offset when this leadership began; notBegun before that

	partitionEpoch int32
	committed      []int32 // as the controller has it
	state          isrState
	proposed       []int32    // while pending
	proposal       int        // counts proposals, so that a late answer is not taken for a newer one's
	followers      []follower // all other replicas

	logEnd, highWatermark int64
}

// leadership is how a term as leader begins.
type leadership struct {
	self                        int32
	replicas, isr               []int32
	leaderEpoch, partitionEpoch int32
	logEnd                      int64
	minInsync                   int32
	lagMax                      time.Duration
	eligible                    func(id int32) bool // alive and not shutting down
	now                         time.Time
}

// notBegun is an offset that nobody reaches: so nobody joins the ISR.
const notBegun = math.MaxInt64

// lead takes over. Members of the ISR are taken to be caught up now; of the others nothing is known. The high watermark
// stands still until begin says where the log ends: an append of the term before may be under way.
func lead(l leadership) *isr {
	s := &isr{
		self: l.self, lagMax: l.lagMax, minInsync: l.minInsync, leaderEpoch: l.leaderEpoch,
		epochStart: notBegun, partitionEpoch: l.partitionEpoch, committed: slices.Clone(l.isr), logEnd: l.logEnd,
	}
	for _, id := range l.replicas {
		if id == l.self {
			continue
		}
		f := follower{id: id, logEndOffset: -1, logStart: -1, brokerEpoch: -1, eligible: l.eligible(id)}
		if slices.Contains(l.isr, id) {
			f.lastCaughtUp = l.now
		}
		s.followers = append(s.followers, f)
	}
	return s
}

// begin begins the term at the log's end. highWatermark is the last one that is known. Until now records may have been cut off, as
// the leader before had told this broker: that a follower had them counts for nothing.
func (s *isr) begin(logEnd, highWatermark int64, now time.Time) {
	s.epochStart, s.logEnd, s.highWatermark = logEnd, logEnd, min(highWatermark, logEnd)
	for i := range s.followers {
		f := &s.followers[i]
		f.logEndOffset = min(f.logEndOffset, logEnd)
	}
	s.advance(now)
}

// effectiveMin is min.insync.replicas, but not more than there are replicas.
func (s *isr) effectiveMin() int { return min(int(s.minInsync), len(s.followers)+1) }

// underMin says that a write with acks=all cannot be accepted.
func (s *isr) underMin() bool { return len(s.committed) < s.effectiveMin() }

// inMaximal says whether a replica is in the ISR or might be, whatever the controller decides: a pending
// member counts at once, one that is to leave counts until it has left.
func (s *isr) inMaximal(id int32) bool {
	return slices.Contains(s.committed, id) || s.state == isrPendingExpand && slices.Contains(s.proposed, id)
}

// advance raises the high watermark to what every replica that counts has, and says whether it moved.
// Beside the maximal ISR a replica counts that is caught up and about to join.
func (s *isr) advance(now time.Time) bool {
	if s.underMin() || s.epochStart == notBegun {
		return false
	}
	hw := s.logEnd
	for i := range s.followers {
		f := &s.followers[i]
		if f.logEndOffset >= hw {
			continue
		}
		if s.inMaximal(f.id) || f.eligible && f.caughtUp(s.logEnd, now, s.lagMax) {
			hw = f.logEndOffset
		}
	}
	if hw <= s.highWatermark {
		return false
	}
	s.highWatermark = hw
	return true
}

// onAppend tells of the leader's new log end offset, and says whether the high watermark moved.
func (s *isr) onAppend(logEnd int64, now time.Time) bool {
	s.logEnd = max(s.logEnd, logEnd)
	return s.advance(now)
}

// followerFetch is a fetch of another replica: Offset is its log end.
type followerFetch struct {
	replica     int32
	offset      int64
	logStart    int64
	brokerEpoch int64 // -1: not told
	// eligible: alive, not shutting down, and of the broker epoch that the metadata knows.
	eligible bool
	now      time.Time
}

// onFetch takes a follower's report. proposal is the ISR to ask the controller for, nil for none; known
// is false when the replica is not in the assignment or an older broker epoch than before is reported:
// then nothing changes.
func (s *isr) onFetch(r followerFetch) (proposal []int32, known bool) {
	f := s.follower(r.replica)
	if f == nil || f.brokerEpoch > r.brokerEpoch {
		return nil, false
	}
	switch {
	case r.offset >= s.logEnd:
		f.lastCaughtUp = later(f.lastCaughtUp, r.now)
	case r.offset >= f.lastFetchLeaderEnd && !f.lastFetch.IsZero():
		f.lastCaughtUp = later(f.lastCaughtUp, f.lastFetch)
	}
	f.logEndOffset, f.logStart, f.brokerEpoch, f.eligible = r.offset, r.logStart, r.brokerEpoch, r.eligible
	f.lastFetchLeaderEnd, f.lastFetch = max(s.logEnd, f.lastFetchLeaderEnd), r.now
	proposal = s.expand(f)
	s.advance(r.now)
	return proposal, true
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func (s *isr) follower(id int32) *follower {
	for i := range s.followers {
		if s.followers[i].id == id {
			return &s.followers[i]
		}
	}
	return nil
}

// furthest is the follower in the ISR that has most of the log, among those for which admits says true and whose log reaches from below offset
// to it; -1: there is none. Followers out of sync may be far behind, and their readers would wait.
func (s *isr) furthest(offset int64, admits func(id int32) bool) int32 {
	best := &follower{id: -1, logEndOffset: -1}
	for i := range s.followers {
		f := &s.followers[i]
		if f.logStart <= offset && offset <= f.logEndOffset && f.compare(best) > 0 && slices.Contains(s.committed, f.id) && admits(f.id) {
			best = f
		}
	}
	return best.id
}

// compare says who has more of the log, or had all of it later.
func (f *follower) compare(other *follower) int {
	return cmp.Or(cmp.Compare(f.logEndOffset, other.logEndOffset), f.lastCaughtUp.Compare(other.lastCaughtUp), cmp.Compare(f.id, other.id))
}

// expand proposes a replica that has reached the high watermark and this term's first offset.
func (s *isr) expand(f *follower) []int32 {
	if s.state != isrCommitted || slices.Contains(s.committed, f.id) || !f.eligible ||
		f.logEndOffset < s.highWatermark || f.logEndOffset < s.epochStart {
		return nil
	}
	s.propose(isrPendingExpand, append(slices.Clone(s.committed), f.id))
	return s.proposed
}

// checkShrink proposes the ISR without the members that are too far behind; nil when all keep up or a
// proposal is under way. It is called every replica.lag.time.max.ms / 2.
func (s *isr) checkShrink(now time.Time) []int32 {
	if s.state != isrCommitted {
		return nil
	}
	keep := make([]int32, 0, len(s.committed))
	for _, id := range s.committed {
		f := s.follower(id)
		if id == s.self || f != nil && f.caughtUp(s.logEnd, now, s.lagMax) {
			keep = append(keep, id)
		}
	}
	if len(keep) == len(s.committed) {
		return nil
	}
	s.propose(isrPendingShrink, keep)
	return keep
}

func (s *isr) propose(state isrState, members []int32) {
	s.state, s.proposed = state, members
	s.proposal++
	for i := range s.followers {
		s.followers[i].proposedEpoch = s.followers[i].brokerEpoch
	}
}

// commit takes the ISR that the controller has, from its answer or from the metadata log. What is not
// newer than what we have changes nothing.
func (s *isr) commit(members []int32, partitionEpoch int32, now time.Time) {
	if partitionEpoch <= s.partitionEpoch {
		return
	}
	for i := range s.followers {
		if f := &s.followers[i]; slices.Contains(s.committed, f.id) && !slices.Contains(members, f.id) { // its disk may be broken
			f.forgetProgress()
		}
	}
	s.committed, s.partitionEpoch = slices.Clone(members), partitionEpoch
	s.state, s.proposed = isrCommitted, nil
	s.advance(now)
}

// refuse takes the controller's no: the committed ISR stands (OPERATION_NOT_ATTEMPTED, INELIGIBLE_REPLICA).
// After other answers the proposal stays pending until the metadata log tells the outcome.
func (s *isr) refuse(now time.Time) {
	s.state, s.proposed = isrCommitted, nil
	s.advance(now)
}

// lowWatermark is the lowest log start of the replicas that are alive; own is the leader's.
func (s *isr) lowWatermark(own int64) int64 {
	for i := range s.followers {
		if f := &s.followers[i]; f.eligible {
			own = min(own, f.logStart)
		}
	}
	return own
}

// setMinInsync takes a changed min.insync.replicas.
func (s *isr) setMinInsync(n int32, now time.Time) bool {
	s.minInsync = n
	return s.advance(now)
}

// setReplicas takes a changed assignment: what is known of replicas that stay is kept. New ones are not
// eligible until setEligible says so.
func (s *isr) setReplicas(replicas []int32) {
	var kept []follower
	for _, id := range replicas {
		if f := s.follower(id); f != nil {
			kept = append(kept, *f)
		} else if id != s.self {
			kept = append(kept, follower{id: id, logEndOffset: -1, logStart: -1, brokerEpoch: -1})
		}
	}
	s.followers = kept
}

// setEligible takes the metadata's word on which replicas could join the ISR.
func (s *isr) setEligible(eligible func(id int32) bool) {
	for i := range s.followers {
		f := &s.followers[i]
		was := f.eligible
		if f.eligible = eligible(f.id); f.eligible && !was && !s.inMaximal(f.id) { // its broker is back, and its log may not even be open
			f.forgetProgress()
		}
	}
}
