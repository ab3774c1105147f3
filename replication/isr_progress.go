package replication

import (
	"slices"
	"time"
)

// This file detects followers that delay every commit without ever lagging for
// replica.lag.time.max.ms, and partitions whose commits are slow (docs/design/replication.md).
//
// Each check samples the leader's log end offset, and the next one looks at who has reached it.
// Checks are counted instead of timed, so a leader that was paused blames no follower.

const (
	// progressCheckInterval is the time between two checks.
	progressCheckInterval = time.Second
	// minSlowFollowerChecks is the minimum number of delayed checks before a follower is removed.
	minSlowFollowerChecks = 10
	// slowCommitChecks is the number of delayed checks from which commits are reported as slow.
	slowCommitChecks = 10
	// checksBetweenSlowWrites is the number of checks that can find no delay although every write is
	// slow: one sees a write complete, and the next has a sample from before the following write.
	checksBetweenSlowWrites = 2
)

// delayCounter counts the checks that found a delay, as long as the delay keeps recurring.
type delayCounter struct {
	delayed int // Checks with a delay.
	quiet   int // Consecutive checks without one.
}

// observe records one check. hadWork is true if new records were due at it. The count restarts at
// such a check, unless it falls between two slow writes. Without work it restarts after limit checks.
func (d *delayCounter) observe(delayed, hadWork bool, limit int) {
	if delayed {
		d.delayed++
		d.quiet = 0
		return
	}
	d.quiet++
	hadFastWrite := hadWork && d.quiet > checksBetweenSlowWrites
	if hadFastWrite || d.quiet >= limit {
		d.delayed = 0
	}
}

// progressSample is the leader's log end offset at the previous check.
type progressSample struct {
	logEnd  int64
	hadWork bool // The log had grown since the check before.
	writing bool // An append or its flush was in progress.
}

// checkProgress runs one check. writing is true if the leader is appending to its log or flushing
// it. It returns the followers that were delayed at the check.
func (s *isrTracker) checkProgress(now time.Time, writing bool) (delayed []int32) {
	sample := s.sample // From the previous check.
	s.sample = progressSample{logEnd: s.logEnd, hadWork: s.logEnd > sample.logEnd, writing: writing}
	if s.epochStart == epochNotStarted {
		return nil
	}
	leaderDelays := writing && sample.writing && s.logEnd == sample.logEnd
	followersDelay := s.highWatermark < sample.logEnd && s.mayCommit()
	s.commitDelay.observe(leaderDelays || followersDelay, sample.hadWork, slowCommitChecks/2)
	limit := s.slowFollowerChecks()
	for i := range s.followers {
		f := &s.followers[i]
		// A follower under heavy load is behind too, but it keeps fetching. It does not fetch during a
		// flush, which is no fault unless it takes much longer than the leader's.
		isBehind := f.logEndOffset >= 0 && f.logEndOffset < sample.logEnd
		isDelayed := isBehind && now.Sub(f.lastFetch) >= progressCheckInterval+2*s.flushLatency
		if f.slow || slices.Contains(s.committed, f.id) {
			f.delay.observe(isDelayed, sample.hadWork, limit)
		} else {
			f.delay = delayCounter{}
		}
		if isDelayed {
			delayed = append(delayed, f.id)
		}
		// A follower that was removed as slow may return after limit checks without a delay.
		f.slow = f.slow && f.delay.quiet < limit
	}
	return delayed
}

// checkSoleProgress is checkProgress for a sole replica, whose appends bypass the tracker. flushing is true
// if records wait for a flush.
func (s *isrTracker) checkSoleProgress(highWatermark int64, flushing bool) {
	sample := s.sample
	s.sample = progressSample{logEnd: highWatermark, hadWork: highWatermark > sample.logEnd, writing: flushing}
	delayed := flushing && sample.writing && highWatermark == sample.logEnd
	s.commitDelay.observe(delayed, sample.hadWork, slowCommitChecks/2)
}

// slowFollowerChecks returns the number of delayed checks after which a follower is removed from the
// ISR. It may return after as many consecutive checks without a delay.
func (s *isrTracker) slowFollowerChecks() int {
	return max(int(s.maxLag/2/progressCheckInterval), minSlowFollowerChecks)
}

// maybeRemoveSlowFollower proposes an ISR without one persistently slow follower, and returns its ID.
// The remaining ISR satisfies min.insync.replicas and has a follower that is not delayed. Without one,
// the leader or the network may be the cause.
func (s *isrTracker) maybeRemoveSlowFollower() (id int32, ok bool) {
	if s.state != isrCommitted {
		return 0, false
	}
	var slowest *followerState
	healthy := 1 // The leader.
	for i := range s.followers {
		f := &s.followers[i]
		if !slices.Contains(s.committed, f.id) {
			continue
		}
		// delayed counts the checks that found a delay, and survives a few checks without one.
		// quiet counts the checks since the last delay. Both are 0 before the first check.
		switch {
		case f.delay.delayed == 0 && f.delay.quiet > 0:
			healthy++
		case f.delay.delayed >= s.slowFollowerChecks() && f.delay.quiet == 0:
			slowest = f // Any such follower will do, so the last one wins.
		}
	}
	if slowest == nil || healthy < max(s.effectiveMinISR(), 2) {
		return 0, false
	}
	slowest.slow = true
	slowest.eligible = false
	keep := slices.DeleteFunc(slices.Clone(s.committed), func(id int32) bool { return id == slowest.id })
	s.propose(isrPendingShrink, keep)
	return slowest.id, true
}

// excludesAsSlow reports whether f must stay out of the ISR. A slow follower is better than a
// partition that rejects acks=all.
func (s *isrTracker) excludesAsSlow(f *followerState) bool { return f.slow && !s.underMinISR() }

// readmitSlowFollowers lets followers that were removed as slow join the ISR with their next fetch.
func (s *isrTracker) readmitSlowFollowers() {
	for i := range s.followers {
		s.followers[i].slow = false
	}
}

// hasSlowCommits reports whether records have persistently taken more than a check interval to commit.
func (s *isrTracker) hasSlowCommits() bool { return s.commitDelay.delayed >= slowCommitChecks }
