package controller

import "time"

// This file decides when a quorum leader that raft considers healthy must resign (docs/design/replication.md). Its
// raft goroutine can keep sending heartbeats while the metadata loader or the active controller is
// blocked.

// minLeaderStall is the minimum time for which a leader must make no progress before it resigns.
const minLeaderStall = 15 * time.Second

// leaderProgress is the state of a quorum leader's pipeline at one raft tick.
type leaderProgress struct {
	applied     int64 // All subscribers have applied the log below this offset.
	peerApplied int64 // The highest such offset among the other voters.
	// eventsStarted counts the events that the active controller has begun to process, and
	// eventsWaiting is true if its queue has more.
	eventsStarted int64
	eventsWaiting bool
}

// leaderWatchdog counts the ticks without progress. Ticks are counted instead of timed, so a pause
// of the process is not evidence. The zero value is ready to use.
type leaderWatchdog struct {
	last                    leaderProgress
	loaderTicks, eventTicks int
}

// observe records one tick and reports whether the leader has made no progress for limit. A loader
// counts as blocked only while another voter is ahead, so a stall that all voters share moves
// nothing.
func (w *leaderWatchdog) observe(p leaderProgress, limit time.Duration) (mustResign bool) {
	w.loaderTicks++
	if p.applied != w.last.applied || p.applied >= p.peerApplied {
		w.loaderTicks = 0
	}
	w.eventTicks++
	if p.eventsStarted != w.last.eventsStarted || !p.eventsWaiting {
		w.eventTicks = 0
	}
	w.last = p
	return time.Duration(max(w.loaderTicks, w.eventTicks))*tickInterval >= limit
}
