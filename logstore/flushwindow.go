package logstore

import (
	"slices"
	"time"
)

// A round that starts as soon as one request waits splits clients into groups. Those that a round has acknowledged
// return a moment after the next one has started, and so each waits for two syncs. On a slow disk, a round therefore
// first waits for them, like PostgreSQL's commit_delay. The wait has two phases:
//
//  1. Gathering. The round waits for clients, and followers receive no new records. A follower does not fetch while
//     it syncs, so the first record alone would make the others miss its round.
//  2. Collecting. Followers receive the records, and the round waits for those of the other leaders. Their arrival
//     also ends the first phase, which keeps the rounds of all nodes in step.
//
// Clients with acks=all return only when the followers have synced too. If the nodes share a disk that performs one
// sync at a time, that is two syncs later, so the time for gathering counts from the commit.
//
// The round starts as soon as it has as many waiters as the recent rounds had. The window only changes when
// records are synced and fetched, and never what is acknowledged.

const (
	// minWindowSync is the duration of a sync below which there is no window. Timers are too coarse for it.
	minWindowSync = 3 * time.Millisecond
	// maxWindowSync is the duration of a sync above which the window grows no further.
	maxWindowSync = 25 * time.Millisecond

	// The following durations are in ticks.
	ticksPerSync = 5
	gatherTicks  = 2
	collectTicks = 1
	// releaseTicks is how long followers may still read after a round has started, so that woken fetches succeed.
	releaseTicks = 1
	// stallTicks is how long a round may run before followers read without waiting for the next one.
	stallTicks = 4 * ticksPerSync
	// returnTicks is how long after a round its clients are still expected.
	returnTicks = 3 * ticksPerSync

	// maxWindowMisses is the excess of windows that miss most of their waiters, at which the window pauses.
	maxWindowMisses = 12
	// A pause ends at a multiple of windowPausePeriod on the wall clock, so that all nodes try again together.
	windowPausePeriod = 2 * time.Second
	// replicatedMemory is how long after a follower's append the directory expects more of them.
	replicatedMemory = time.Second
)

// windowPhase is what the next round of a directory is waiting for.
type windowPhase int8

const (
	phaseIdle       windowPhase = iota // No log waits for a round.
	phaseGathering                     // The round waits for clients.
	phaseCollecting                    // The round waits for the records of other leaders.
	phaseSyncing                       // A round is running.
)

// flushWindow decides when the next round of a directory starts. It performs no I/O and reads no clock.
type flushWindow struct {
	phase windowPhase
	since time.Time // The start of the phase.

	roundEnd time.Time
	// awaitsCommit is set until the window has seen that the last round's clients can return.
	awaitsCommit bool

	syncs [2]time.Duration // The durations of the last syncs. The shorter one counts, so one slow sync changes nothing.
	// crowds holds the number of waiters at the end of each recent round, including those that it served.
	// It is 1 if they may all be from one request, because a lone client must not wait.
	crowds [4]int
	rounds int

	waiters        Waiters // Those that no round has taken yet.
	served         Waiters // The waiters of the running round.
	initialWaiters int     // The value of waiters.Count when the window opened.

	lastReplicated time.Time // The time of the last append as a follower.
	// isPrompted is set if another leader has released its records since the last round.
	isPrompted bool

	misses      int
	pausedUntil time.Time
}

func (w *flushWindow) isDiskSlow() bool { return slices.Min(w.syncs[:]) >= minWindowSync }

func (w *flushWindow) ticks(n int) time.Duration {
	return time.Duration(n) * min(slices.Min(w.syncs[:]), maxWindowSync) / ticksPerSync
}

func (w *flushWindow) expected() int { return slices.Max(w.crowds[:]) }

// isActive reports whether waiting can gain anything.
func (w *flushWindow) isActive(now time.Time) bool {
	haveClientsLeft := w.phase == phaseIdle && w.remaining(now, returnTicks) == 0
	return w.isDiskSlow() && w.expected() > 1 && !haveClientsLeft && !now.Before(w.pausedUntil)
}

// remaining returns the time until the phase has lasted for the given ticks.
func (w *flushWindow) remaining(now time.Time, ticks int) time.Duration {
	return max(0, w.ticks(ticks)-now.Sub(w.since))
}

func (w *flushWindow) enter(now time.Time, phase windowPhase) { w.phase, w.since = phase, now }

// addWaiters counts requests that are about to wait for a round.
func (w *flushWindow) addWaiters(now time.Time, waiters Waiters) {
	w.waiters.Count += waiters.Count
	w.waiters.MinRequests += waiters.MinRequests
	if waiters.IsReplicated {
		w.lastReplicated = now
		w.isPrompted = true
	}
}

// tryStart is called while logs wait and no round runs. It starts a round, or returns the time after which it
// must be called again. isCommitPending is set while clients of the last round wait for followers.
func (w *flushWindow) tryStart(now time.Time, isCommitPending bool) (wait time.Duration) {
	if w.phase == phaseIdle {
		if !w.isActive(now) || w.waiters.Count == 0 || w.waiters.Count >= w.expected() {
			w.enter(now, phaseSyncing)
			return 0
		}
		w.enter(now, phaseGathering)
		w.initialWaiters = w.waiters.Count
		w.awaitsCommit = isCommitPending
	}
	if w.phase == phaseGathering && w.awaitsCommit {
		w.since = now
		w.awaitsCommit = isCommitPending && now.Sub(w.roundEnd) < w.ticks(returnTicks-gatherTicks)
	}
	if w.waiters.Count < w.expected() {
		if wait := w.advance(now); wait > 0 {
			return wait
		}
	}
	w.scoreWindow(now)
	w.enter(now, phaseSyncing)
	return 0
}

// advance returns the rest of the open window's phase, after moving to the second one if that is due.
func (w *flushWindow) advance(now time.Time) time.Duration {
	if w.phase == phaseGathering {
		// A prompt also ends the wait for a commit, because the other leader's commit depends on this round.
		if wait := w.remaining(now, gatherTicks); wait > 0 && !w.isPrompted {
			return wait
		}
		if now.Sub(w.lastReplicated) > replicatedMemory {
			return 0
		}
		w.enter(now, phaseCollecting)
	}
	return w.remaining(now, collectTicks)
}

// scoreWindow pauses the window if clients do not return in time, as when they are distant or independent.
func (w *flushWindow) scoreWindow(now time.Time) {
	gathered := w.waiters.Count - w.initialWaiters
	missing := w.expected() - w.waiters.Count
	if gathered >= missing {
		w.misses = max(0, w.misses-1)
		return
	}
	w.misses++
	if w.misses == maxWindowMisses {
		w.misses = maxWindowMisses / 2 // The next attempt is shorter.
		// Adding to now keeps the monotonic clock, so that a step of the wall clock cannot prolong the pause.
		elapsed := time.Duration(now.UnixNano()) % windowPausePeriod
		w.pausedUntil = now.Add(windowPausePeriod - elapsed)
	}
}

// takeWaiters records that the running round has copied the records of all waiters so far.
func (w *flushWindow) takeWaiters() { w.served, w.waiters = w.waiters, Waiters{} }

// endRound ends the running round. sync is the duration of its sync, or zero if it made none.
func (w *flushWindow) endRound(now time.Time, sync time.Duration) {
	w.enter(now, phaseIdle)
	w.roundEnd = now
	w.isPrompted = false
	if sync == 0 {
		return
	}
	w.rounds++
	w.syncs[w.rounds%len(w.syncs)] = sync
	crowd := 1
	if w.served.MinRequests+w.waiters.MinRequests > 1 {
		crowd = w.served.Count + w.waiters.Count
	}
	w.crowds[w.rounds%len(w.crowds)] = crowd
}

// withholdsFor returns the longest time for which followers must not read, or zero if they may read now.
func (w *flushWindow) withholdsFor(now time.Time) time.Duration {
	if !w.isActive(now) {
		return 0
	}
	switch w.phase {
	case phaseIdle: // The first client to return appends before it opens the window.
		return w.remaining(now, returnTicks)
	case phaseGathering:
		return w.remaining(now, gatherTicks)
	case phaseSyncing:
		if w.remaining(now, releaseTicks) == 0 {
			return w.remaining(now, stallTicks)
		}
	case phaseCollecting:
	}
	return 0
}
