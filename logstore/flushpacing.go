package logstore

import (
	"sync/atomic"
	"time"
)

// This file connects a flushQueue to its flushWindow. It uses the system's clock, because a disk's speed is real.
//
// Invariant: while a round waits or a log is withheld, the timer is set. Neither depends on a further request.

// Waiters describes the requests behind a call of RequestFlush, so that a round can wait for as many to return.
type Waiters struct {
	// Count is 1 for a client's request, however many logs it writes. For a follower, it is the number of batches.
	Count int
	// MinRequests is the number of requests that there are at least. A follower cannot tell whether the batches
	// of different partitions are from one request.
	MinRequests int
	// IsReplicated is set if the records come from a leader.
	IsReplicated bool
	// AwaitsFollowers is set if the request is answered only after followers have synced its records.
	AwaitsFollowers bool
}

// ReleaseListener is notified when the records that Log.Withhold has kept from a follower may be read.
type ReleaseListener interface {
	// OnRelease is called without locks.
	OnRelease()
}

// flushPacing is the part of a flushQueue that only slow disks need. flushQueue.mu guards all but isDiskSlow.
type flushPacing struct {
	isDiskSlow atomic.Bool // A copy of window.isDiskSlow, which keeps fast disks from taking the lock.
	window     flushWindow
	timer      *time.Timer
	withheld   map[ReleaseListener]struct{}
	// committing is a log whose clients of the last round wait for followers, and nextCommitting one for the next
	// round. One log stands for all, because the followers sync them together. Both may be nil.
	committing, nextCommitting *Log
}

// CountsWaiters reports whether the log's directory has a use for AddWaiters.
func (l *Log) CountsWaiters() bool { return l.logDir().flushes.isDiskSlow.Load() }

// AddWaiters tells the log's directory who waits for the calls of RequestFlush that follow. It does not block.
func (l *Log) AddWaiters(waiters Waiters) {
	q := &l.logDir().flushes
	q.mu.Lock()
	defer q.mu.Unlock()
	q.window.addWaiters(time.Now(), waiters)
	if waiters.AwaitsFollowers {
		q.nextCommitting = l
	} else if !waiters.IsReplicated {
		q.committing = nil // A client with acks=1 must not wait for followers.
	}
}

// takeWaitersLocked records that the running round has copied the records of all waiters so far.
func (q *flushQueue) takeWaitersLocked() {
	q.window.takeWaiters()
	q.committing, q.nextCommitting = q.nextCommitting, nil
}

// Withhold reports whether a follower that reads from offset must wait, so that it syncs the records of the next
// round together. If so, listener is notified within a few syncs, and the follower must ask again. A follower that
// is more than one flush behind never waits. Withhold does not block, and listener must be comparable.
func (l *Log) Withhold(offset int64, listener ReleaseListener) bool {
	q := &l.logDir().flushes
	if !q.isDiskSlow.Load() {
		return false
	}
	// A follower that has missed one release waits for the next, although the records may be durable here. Serving
	// it in between would start its round out of step with the other nodes.
	isBehind := offset < max(l.HighWatermark(), l.flushRequest.previousEnd.Load())
	if isBehind || !l.IsDurable() || !l.MayUseJournal() {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	hold := q.window.withholdsFor(time.Now())
	if hold == 0 {
		return false
	}
	if q.withheld == nil {
		q.withheld = map[ReleaseListener]struct{}{}
	}
	q.withheld[listener] = struct{}{}
	q.setTimerLocked(hold) // If the window is open, this is the end of its phase.
	return true
}

// paceLocked reports whether a round starts now, and releases the withheld logs if followers may read.
func (q *flushQueue) paceLocked() (startsRound bool) {
	mayStart := len(q.forRound) > 0 && !q.isRoundRunning
	if !mayStart && len(q.withheld) == 0 {
		return false
	}
	now := time.Now()
	var wait time.Duration
	if mayStart {
		isCommitPending := q.committing != nil && q.committing.HighWatermark() < q.committing.durableEnd()
		wait = q.window.tryStart(now, isCommitPending)
		startsRound = wait == 0
	}
	if len(q.withheld) > 0 {
		if hold := q.window.withholdsFor(now); hold > 0 {
			wait = hold
		} else {
			go release(q.withheld)
			q.withheld = nil
		}
	}
	if wait > 0 {
		q.setTimerLocked(wait)
	}
	return startsRound
}

func release(listeners map[ReleaseListener]struct{}) {
	for listener := range listeners {
		listener.OnRelease()
	}
}

// setTimerLocked makes the queue reconsider after d. A timer that fires needlessly is harmless.
func (q *flushQueue) setTimerLocked(d time.Duration) {
	if q.timer == nil {
		q.timer = time.AfterFunc(d, q.startNext)
	} else {
		q.timer.Reset(d)
	}
}

// endRoundLocked tells the window that the running round has ended, with a sync of the given duration.
func (q *flushQueue) endRoundLocked(sync time.Duration) {
	q.isRoundRunning = false
	if !q.manual { // A simulation must not depend on the host's speed.
		q.window.endRound(time.Now(), sync)
		q.isDiskSlow.Store(q.window.isDiskSlow())
	}
}
