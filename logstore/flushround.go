package logstore

import (
	"sync"
	"time"

	"minikafka/logstore/internal/journalfile"
)

// maxRoundBytes is the size from which a round leaves the remaining logs to the next one.
const maxRoundBytes = 1 << 20

// flushRound makes the appends of the waiting logs durable with one sync of their directory's journal.
type flushRound struct {
	journal *journal // Nil while the frame is empty.
	frame   journalfile.Frame
	// logs holds the logs with an entry in the frame, whose flushMu the round holds. flushes and ranges have the
	// same indexes.
	logs    []*Log
	flushes []queuedFlush
	ranges  []journaledRange

	done     []queuedFlush // The flushes whose records are durable.
	rejected []queuedFlush // The flushes of the logs that must sync their own files.
	results  []flushResult

	syncDuration time.Duration // Zero unless the frame was written.
}

// flushRounds recycles rounds, so that an idle directory keeps no buffer.
var flushRounds = sync.Pool{New: func() any { return new(flushRound) }} //nolint:gochecknoglobals // a pool

// runRound performs one round, for the logs that are waiting when it has copied the earlier ones.
func (q *flushQueue) runRound(started time.Duration) {
	r := flushRounds.Get().(*flushRound)
	defer r.release()
	for {
		f, ok := q.nextForRound(r)
		if !ok {
			break
		}
		r.add(q, f)
	}
	q.requeueForOwnSync(r)
	isRotated := r.commit()
	q.requeueForOwnSync(r)
	// Logs that were written during the sync are queued again before the next round starts.
	for _, f := range r.done {
		r.results = append(r.results, q.complete(f, nil))
	}
	q.mu.Lock()
	q.endRoundLocked(r.syncDuration)
	q.endLocked(started)
	q.mu.Unlock()
	for _, result := range r.results {
		result.notify()
	}
	if isRotated {
		r.journal.startCheckpoint((*journalfile.Writer).Rewind)
	}
}

// nextForRound returns the next log that r must copy, unless r is complete.
func (q *flushQueue) nextForRound(r *flushRound) (f queuedFlush, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.forRound) == 0 || r.frame.Size() >= maxRoundBytes {
		q.takeWaitersLocked()
		return f, false
	}
	f = q.forRound[0]
	q.forRound[0] = queuedFlush{}
	q.forRound = q.forRound[1:]
	return f, true
}

// requeueForOwnSync starts the flushes that the round has rejected so far.
func (q *flushQueue) requeueForOwnSync(r *flushRound) {
	if len(r.rejected) == 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.forOwnSync = append(q.forOwnSync, r.rejected...)
	r.rejected = emptied(r.rejected)
	q.startNextLocked()
}

// add copies the new bytes of a log to the frame, unless it has none or cannot use the journal of q's directory.
func (r *flushRound) add(q *flushQueue, f queuedFlush) {
	l := f.log
	l.flushRequest.begin()
	if l.durableEnd() >= l.leo.Load() && l.MayUseJournal() {
		r.done = append(r.done, f) // The previous flush has covered the append that requested this one.
		return
	}
	if !l.flushMu.TryLock() {
		r.rejected = append(r.rejected, f)
		return
	}
	if d := l.logDir(); &d.flushes == q { // Otherwise the log has moved.
		if journaled, ok := l.addJournalEntry(&r.frame); ok {
			r.journal = d.journal
			r.logs = append(r.logs, l)
			r.flushes = append(r.flushes, f)
			r.ranges = append(r.ranges, journaled)
			return
		}
	}
	l.flushMu.Unlock()
	r.rejected = append(r.rejected, f)
}

// commit writes the frame and unlocks its logs. If the write fails, their own flushes find or report the cause.
// isRotated is the result of journal.commit.
func (r *flushRound) commit() (isRotated bool) {
	if len(r.logs) == 0 {
		return false
	}
	start := time.Now()
	isRotated, err := r.journal.commit(&r.frame, r.logs)
	for i, l := range r.logs {
		if err == nil {
			l.markJournaled(r.ranges[i])
		}
		l.flushMu.Unlock()
	}
	if err == nil {
		r.syncDuration = time.Since(start)
		r.done = append(r.done, r.flushes...)
	} else {
		r.rejected = append(r.rejected, r.flushes...)
	}
	return isRotated
}

// release returns the round to the pool, without references to logs.
func (r *flushRound) release() {
	r.frame.Reset()
	*r = flushRound{
		frame: r.frame, logs: emptied(r.logs), flushes: emptied(r.flushes), ranges: emptied(r.ranges),
		done: emptied(r.done), rejected: r.rejected, results: emptied(r.results),
	}
	flushRounds.Put(r)
}

func emptied[T any](s []T) []T {
	clear(s)
	return s[:0]
}
